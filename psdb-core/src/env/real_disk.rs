//! The operating system's files behind [`Disk`].
//!
//! [`File::sync`] makes the content and the length durable, but not the access time. New
//! directories are created and synced one by one, from the top. So no file can be durable in a
//! directory that is not.
//!
//! On Unix, only the owner can use a new directory or file. On Windows it inherits the rights of
//! the directory that contains it.
//!
//! Invariant: no operation runs while the caller holds a lock that must not be held then
//! (`lock::before_io`).
//!
//! **See also:** `system` has the calls of each operating system.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::disk::{Counters, Disk, DiskStats, File, OpenMode, Sharing, Space};
use super::fork::FileLock;
use super::lock::before_io;
use super::system::{self, retry};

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
        match system::create_dir(path) {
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
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(true);
            }
        }
        let file = system::open(path, &mut options)?;
        Ok(Arc::new(RealFile { file, counters: self.counters.clone() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        before_io();
        system::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        before_io();
        system::remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        before_io();
        self.counters.time_sync(|| system::sync_dir(path))
    }

    fn exists(&self, path: &Path) -> bool {
        before_io();
        // If the system does not say, assume that the file exists, so that it is not overwritten.
        path.try_exists().unwrap_or(true)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        before_io();
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let lock = FileLock::take(|| {
            let Some(file) = system::lock(path, &mut options)? else { return Ok(None) };

            // The number only helps to find this process. So it does not matter if it is lost.
            let number = std::process::id().to_string();
            // Emptying the file first would free its block, which takes longer than a sync.
            let written = write_at(&file, number.as_bytes(), 0);
            let _unwritten = written.and_then(|()| file.set_len(number.len() as u64));
            Ok(Some(file))
        })?;
        let Some(lock) = lock else {
            let owner = fs::read_to_string(path).unwrap_or_default();
            return Err(io::Error::new(io::ErrorKind::WouldBlock, owner));
        };
        Ok(Box::new(lock))
    }

    fn lock_existing(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        before_io();
        let is_shared = sharing == Sharing::Shared;
        let lock = FileLock::take(|| {
            // NFS has exclusive locks only for files that are open for writing.
            let file = system::open(path, fs::OpenOptions::new().read(true).write(!is_shared))?;
            if is_shared { file.try_lock_shared() } else { file.try_lock() }?;
            Ok(Some(file))
        })?;
        Ok(Box::new(lock))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        before_io();
        system::space(path)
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

fn write_at(file: &fs::File, data: &[u8], offset: u64) -> io::Result<()> {
    retry::write_fully(data, offset, |part, at| system::write_at(file, part, at))
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    counters: Arc<Counters>,
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        before_io();
        retry::read_fully(buffer, offset, |part, at| system::read_at(&self.file, part, at))
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        system::read_cached_at(&self.file, buffer, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        before_io();
        self.counters.count_write(data.len());
        write_at(&self.file, data, offset)
    }

    fn sync(&self) -> io::Result<()> {
        before_io();
        self.counters.time_sync(|| system::sync_file(&self.file))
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
