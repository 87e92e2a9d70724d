//! A disk that stops: each write and sync waits until the test lets it pass.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use psdb_core::env::SimDisk;
use psdb_core::internal::env::{Disk, DiskStats, File, OpenMode, Space};

const TIMEOUT: Duration = Duration::from_mins(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Lets the writes and syncs of some files pass one at a time while it is shut.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct GateState {
    is_shut: bool,
    /// How many operations wait at the gate.
    waiting: usize,
    /// How many operations may pass.
    permits: usize,
    /// How many operations have arrived, also while the gate was open.
    arrived: usize,
}

impl Gate {
    /// Waits until the gate is open or lets one operation pass.
    fn pass(&self) {
        let mut state = self.state.lock();
        state.arrived += 1;
        state.waiting += 1;
        self.changed.notify_all();

        self.changed.wait_while(&mut state, |state| state.is_shut && state.permits == 0);
        state.permits = state.permits.saturating_sub(1);
        state.waiting -= 1;
        self.changed.notify_all();
    }

    pub(crate) fn shut(&self) {
        self.state.lock().is_shut = true;
    }

    pub(crate) fn open(&self) {
        self.state.lock().is_shut = false;
        self.changed.notify_all();
    }

    pub(crate) fn let_one_pass(&self) {
        let mut state = self.state.lock();
        let waiting = state.waiting;
        state.permits += 1;
        self.changed.notify_all();

        // Wait until the operation has passed. Otherwise the next call would count it again.
        let is_there = |state: &mut GateState| state.permits > 0 && state.waiting >= waiting;
        self.changed.wait_while_for(&mut state, is_there, TIMEOUT);
    }

    /// Returns `true` once an operation waits at the gate, or `false` if `is_over` is true before.
    pub(crate) fn wait_for_operation(&self, is_over: impl Fn() -> bool) -> bool {
        let mut state = self.state.lock();
        for _ in 0..TIMEOUT.as_millis() / CHECK_INTERVAL.as_millis() {
            if state.waiting > 0 {
                return true;
            }
            if is_over() {
                return false;
            }
            self.changed.wait_for(&mut state, CHECK_INTERVAL);
        }
        panic!("no operation arrives, and the work is not over");
    }

    pub(crate) fn arrived(&self) -> usize {
        self.state.lock().arrived
    }
}

/// A disk with one directory behind a gate.
#[derive(Debug)]
pub(crate) struct GatedDisk {
    pub(crate) disk: SimDisk,
    pub(crate) gate: Arc<Gate>,
    pub(crate) behind: &'static str,
}

#[derive(Debug)]
struct GatedFile {
    file: Arc<dyn File>,
    gate: Arc<Gate>,
}

impl Disk for GatedDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(path, mode)?;
        let gated = || Arc::new(GatedFile { file: file.clone(), gate: self.gate.clone() });
        Ok(if path.starts_with(self.behind) { gated() } else { file })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.disk.space(path)
    }

    fn stats(&self) -> DiskStats {
        self.disk.stats()
    }
}

impl File for GatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.gate.pass();
        self.file.write_at(data, offset)
    }

    fn begin_sync(&self, offset: u64, len: usize) -> bool {
        self.file.begin_sync(offset, len)
    }

    fn sync(&self) -> io::Result<()> {
        self.gate.pass();
        self.file.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.gate.pass();
        self.file.set_len(len)
    }
}
