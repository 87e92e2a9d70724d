//! The operating system's files behind [`Disk`].
//!
//! [`File::sync`] is `fdatasync`. It makes the content and the length durable, but not the access
//! time. Directories are synced with `fsync` on the directory itself. New directories are created
//! and synced one by one, from the top. So no file can be durable in a directory that is not.
//!
//! Data directories and backups have documents and hashes of passwords. So only the owner can use a
//! new directory or file. One that exists keeps its mode, and so does a file that is replaced.
//!
//! Invariant: no operation runs while the caller holds a lock that must not be held then
//! (`lock::before_io`).
//!
//! **Not supported:** systems other than Unix, whose positioned reads and directory syncs differ.

use std::fs::{self, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::disk::{Counters, Disk, DiskStats, File, OpenMode, Space};
use super::lock::before_io;

/// The mode of a new directory.
const DIRECTORY_MODE: u32 = 0o700;
/// The mode of a new file.
const FILE_MODE: u32 = 0o600;

/// The operating system's files.
#[derive(Debug, Default)]
pub struct RealDisk {
    counters: Arc<Counters>,
}

impl RealDisk {
    /// A disk whose counters are zero.
    pub fn new() -> RealDisk {
        RealDisk::default()
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        before_io();
        if path.as_os_str().is_empty() || path.is_dir() {
            return Ok(());
        }
        if let Some(parent) = path.parent() {
            self.create_dir_all(parent)?;
        }
        match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            Err(error) => Err(error),
            Ok(()) => self.sync_dir(parent_of(path)),
        }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        before_io();
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            // PSDB has no names that are not UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        before_io();
        let mut options = fs::OpenOptions::new();
        options.read(true).mode(FILE_MODE);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(true);
            }
        }
        Ok(Arc::new(RealFile { file: options.open(path)?, counters: self.counters.clone() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        before_io();
        if let Ok(replaced) = fs::metadata(to) {
            // Some file systems refuse this. The file is then only closed to others.
            let _unchanged = fs::set_permissions(from, replaced.permissions());
        }
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        before_io();
        fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        before_io();
        self.counters.time_sync(|| fs::File::open(path)?.sync_all())
    }

    fn exists(&self, path: &Path) -> bool {
        before_io();
        // If the system does not say, assume that the file exists, so that it is not overwritten.
        path.try_exists().unwrap_or(true)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        before_io();
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(FILE_MODE);
        let mut file = options.open(path)?;
        match file.try_lock() {
            Ok(()) => {
                // The number only helps to find this process. So it does not matter if it is lost.
                let number = std::process::id().to_string();
                let _unwritten = file.set_len(0).and_then(|()| file.write_all(number.as_bytes()));
                Ok(Box::new(file))
            }
            Err(TryLockError::WouldBlock) => {
                let mut owner = String::new();
                let _unread = file.read_to_string(&mut owner);
                Err(io::Error::new(io::ErrorKind::WouldBlock, owner))
            }
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        before_io();
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { total_bytes: bytes(found.f_blocks), free_bytes: bytes(found.f_bavail) })
    }

    fn claimed(&self) -> Arc<AtomicU64> {
        self.counters.claimed.clone()
    }

    fn stats(&self) -> DiskStats {
        self.counters.stats()
    }
}

/// The directory that contains `path`. For a name without a directory it is the current one.
fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    counters: Arc<Counters>,
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        before_io();
        loop {
            match self.file.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        before_io();
        self.counters.count_write(data.len());
        self.file.write_all_at(data, offset)
    }

    fn sync(&self) -> io::Result<()> {
        before_io();
        self.counters.time_sync(|| self.file.sync_data())
    }

    fn len(&self) -> io::Result<u64> {
        before_io();
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        before_io();
        self.file.set_len(len)
    }
}
