//! A disk that has the keyring of one directory, so that all code which opens a file there has it.
//!
//! It encrypts nothing itself. Each format does that, since only it has room for nonces and tags.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::Keyring;
use crate::env::{Disk, DiskStats, File, OpenMode, Sharing, Space};

#[derive(Debug)]
struct KeyedDisk {
    disk: Arc<dyn Disk>,
    keyring: Arc<Keyring>,
}

/// Returns `disk` with a keyring, if there is one.
pub fn with_keyring(disk: &Arc<dyn Disk>, keyring: Option<Arc<Keyring>>) -> Arc<dyn Disk> {
    match keyring {
        Some(keyring) => Arc::new(KeyedDisk { disk: disk.clone(), keyring }),
        None => disk.clone(),
    }
}

// A default implementation would hide that of the inner disk.
#[deny(clippy::missing_trait_methods)]
impl Disk for KeyedDisk {
    fn keyring(&self) -> Option<&Arc<Keyring>> {
        Some(&self.keyring)
    }

    fn hold_dir(&self, path: &Path) -> io::Result<Option<Arc<dyn Disk>>> {
        Ok(self.disk.hold_dir(path)?.map(|disk| with_keyring(&disk, Some(self.keyring.clone()))))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, mode)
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

    fn renew_lock(&self, path: &Path) -> io::Result<Option<Box<dyn Send + Sync>>> {
        self.disk.renew_lock(path)
    }

    fn lock_existing(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock_existing(path, sharing)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.disk.space(path)
    }

    fn claimed(&self) -> Arc<AtomicU64> {
        self.disk.claimed()
    }

    fn latency(&self) -> Duration {
        self.disk.latency()
    }

    fn stats(&self) -> DiskStats {
        self.disk.stats()
    }
}
