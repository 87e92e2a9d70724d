//! An open file of a simulated disk.
//!
//! Every operation first checks that the disk has not lost power since the file was opened. Then it
//! applies the planned faults, and changes the file's image.
//!
//! **See also:** `image`, which decides what a power loss leaves of the file.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::Rng;

use super::directory::Node;
use super::fault::Operation;
use super::{SimDisk, SimDiskState, no_power};
use crate::env::File;
use crate::env::lock::{MutexGuard, rank};

/// Looks at the bytes of a write.
type WriteObserver = fn(&[u8]);

thread_local! {
    static OBSERVER: Cell<Option<WriteObserver>> = const { Cell::new(None) };
}

impl SimDisk {
    /// Calls `observer` with each write of this thread to any simulated disk, from now on.
    pub fn observe_writes(observer: WriteObserver) {
        OBSERVER.set(Some(observer));
    }
}

/// An open file. It works until the next power loss.
pub(super) struct SimFile {
    disk: SimDisk,
    node: Arc<Node>,
    /// The generation of the disk in which it was opened.
    generation: u64,
    writable: bool,
}

impl SimFile {
    pub(super) fn new(disk: SimDisk, node: Arc<Node>, generation: u64, writable: bool) -> SimFile {
        node.handles.fetch_add(1, Ordering::Relaxed);
        SimFile { disk, node, generation, writable }
    }

    fn live_state(&self) -> io::Result<MutexGuard<'_, SimDiskState, rank::SimDisk>> {
        let state = self.disk.live_state()?;
        if state.generation == self.generation { Ok(state) } else { Err(no_power()) }
    }

    /// The largest length, up to `requested`, that the file can have on this disk.
    fn possible_len(&self, state: &SimDiskState, requested: u64) -> u64 {
        let len = self.node.image.lock().len();
        if requested <= len {
            requested
        } else {
            requested.min(len.saturating_add(state.free_bytes()))
        }
    }

    fn writable_state(&self) -> io::Result<MutexGuard<'_, SimDiskState, rank::SimDisk>> {
        if self.writable { self.live_state() } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.live_state()?;
        let read = self.node.image.lock().read(buffer, offset);
        if read > 0 && state.is_damaged_read() {
            let damaged = state.rng.gen_range(0..read);
            buffer[damaged] ^= 1 << state.rng.gen_range(0..8);
        }
        Ok(read)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        OBSERVER.get().inspect(|observer| observer(data));
        let mut state = self.writable_state()?;
        self.disk.shared.counters.count_write(data.len());
        let tracked = state.survives_power_loss;
        let fits = self.possible_len(&state, offset + data.len() as u64).saturating_sub(offset);
        state.perform(
            Operation::Write,
            |_| {
                let part = &data[..data.len().min(fits as usize)];
                self.node.image.lock().write(part, offset, tracked)?;
                if part.len() < data.len() {
                    Err(io::ErrorKind::StorageFull.into())
                } else {
                    Ok(())
                }
            },
            |state| {
                let written = state.rng.gen_range(0..=data.len());
                // The caller gets the injected error, not the result of this write.
                drop(self.node.image.lock().write(&data[..written], offset, tracked));
            },
        )
    }

    fn begin_sync(&self, _offset: u64, _len: usize) -> bool {
        self.live_state().is_ok_and(|state| state.survives_power_loss)
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.live_state()?;
        self.disk.shared.counters.count_sync();
        state.perform(
            Operation::Sync,
            |_| {
                self.node.image.lock().sync();
                Ok(())
            },
            |state| self.node.image.lock().fail_sync(&mut state.rng),
        )
    }

    fn len(&self) -> io::Result<u64> {
        let _live = self.live_state()?;
        Ok(self.node.image.lock().len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.writable_state()?;
        let tracked = state.survives_power_loss;
        if self.possible_len(&state, len) < len {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.perform(Operation::Write, |_| self.node.image.lock().set_len(len, tracked), |_| ())
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let state = self.disk.lock_state();
        self.node.handles.fetch_sub(1, Ordering::Relaxed);
        state.drop_unreachable(&self.node);
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimFile").field("node", &self.node.id).finish_non_exhaustive()
    }
}
