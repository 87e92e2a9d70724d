//! The traits [`Disk`] and [`File`], through which storage uses a disk.
//!
//! They promise only what every real file system does. So code that relies on nothing else works
//! everywhere:
//!
//! 1. A write is durable after [`File::sync`] of that file has returned, not before. Until then any
//!    part of it may be on the disk, in any order, torn at sectors of 512 bytes.
//! 2. A created, renamed or removed file is durable after [`Disk::sync_dir`] of its directory has
//!    returned. Syncing a file does not make its name durable.
//! 3. After a failed sync it is not known what is durable, and a retry does not help: the system
//!    may report success for pages that it has dropped. Stop, reopen, and trust only checksums.
//!
//! All methods block; async callers use [`Env::blocking`](super::Env::blocking).
//!
//! **Not supported:** memory maps, links, a choice of permissions.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::encryption::Keyring;
use super::instant::Instant;

/// The zeros that [`File::fill_with_zeros`] writes at once.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    Write,
    /// For reading and writing; created if missing, emptied if not.
    Create,
}

/// Who else can have the lock of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Others that share it too.
    Shared,
    /// No other holder.
    Exclusive,
}

/// The counters of a disk since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskStats {
    /// Calls of [`File::write_at`].
    pub writes: u64,
    /// Calls of [`File::sync`] and [`Disk::sync_dir`].
    pub syncs: u64,
    /// The total time of these calls; zero on a simulated disk.
    pub sync_time: Duration,
    /// Bytes written.
    pub bytes_written: u64,
}

/// The size of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The size of the whole disk, in bytes.
    pub total_bytes: u64,
    /// The part of it that is free, in bytes.
    pub free_bytes: u64,
}

impl Space {
    /// The room that stays free for work that must never stop: 256 MiB, or a sixteenth of a small
    /// disk.
    pub fn reserve_bytes(self) -> u64 {
        (self.total_bytes / 16).min(256 << 20)
    }
}

/// Whether an error means that there is no room: the disk is full, or this user's quota is used up.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Files and directories.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Creates a directory and its parents, durably. Does nothing if they exist.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Returns a disk on which `path` always means the directory that is there now, also after it
    /// was moved or another has got its path. Other paths and the counters are those of this disk.
    ///
    /// Once a file in there was [locked](Disk::lock) through the new disk, calls and syncs in the
    /// directory of that file fail if the file is removed. Root gives what it creates in there to
    /// the owner of the directory, and follows no link in the directory of another user.
    ///
    /// The default implementation returns `None`: paths of this disk never change their meaning.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such directory, or the error of the operating system.
    fn hold_dir(&self, _path: &Path) -> io::Result<Option<Arc<dyn Disk>>> {
        Ok(None)
    }

    /// The names in a directory, sorted.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such directory, or the error of the operating system.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Opens a file.
    ///
    /// # Errors
    ///
    /// `NotFound` when the file or its directory does not exist and must, or the error of the
    /// operating system.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Renames a file, replacing the target, atomically within one directory.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such file, or the error of the operating system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is no such file, or the error of the operating system.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    ///
    /// The error of the operating system; see rule 3 of the module.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Whether there is a file or directory at `path`.
    fn exists(&self, path: &Path) -> bool;

    /// Locks the lock file at `path` until the returned guard is dropped. Creates the file if it
    /// does not exist. The system releases the lock when the process ends, even after a crash.
    ///
    /// # Errors
    ///
    /// `WouldBlock` when it is held, by this process or another. Its text is the number of that
    /// process, if it is known.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;

    /// Takes the lock at `path` again if its file was removed, and creates its directory if that is
    /// gone too. This needs the lock of the directory above. Returns `None` if nothing was done.
    ///
    /// # Errors
    ///
    /// As for [`Disk::lock`].
    fn renew_lock(&self, _path: &Path) -> io::Result<Option<Box<dyn Send + Sync>>> {
        Ok(None)
    }

    /// Locks an existing file as [`Disk::lock`] does, but does not change it. A shared lock needs
    /// no right to write.
    ///
    /// # Errors
    ///
    /// `WouldBlock` when a lock of another holder is in the way, `NotFound`, or the error of the
    /// operating system. The default implementation returns `Unsupported`.
    fn lock_existing(&self, _path: &Path, _sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The size and the free space of the disk on which `path` is.
    ///
    /// # Errors
    ///
    /// `NotFound` when there is nothing at `path`, or the error of the operating system.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// How many bytes are claimed: files on this disk will need them, but have not written them
    /// yet. [`Disk::space`] counts them as free, so subtract them there. All callers share this
    /// number.
    ///
    /// The default implementation returns a new counter to each caller.
    fn claimed(&self) -> Arc<AtomicU64> {
        Arc::default()
    }

    /// How much longer each piece of blocking work on this disk takes in a simulation.
    fn latency(&self) -> Duration {
        Duration::ZERO
    }

    /// The keys of the encrypted directory that this disk is used for.
    fn keyring(&self) -> Option<&Arc<Keyring>> {
        None
    }

    /// The counters since this disk was created.
    fn stats(&self) -> DiskStats;
}

/// An open file. Every read and write has an offset; there is no cursor.
pub trait File: Debug + Send + Sync {
    /// Reads up to `buffer.len()` bytes at `offset`, and returns how many. Near the end of the file
    /// there are fewer, and 0 at the end or after it.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Fills `buffer` from `offset` on, if the operating system has these bytes in memory. Returns
    /// whether it did. It never waits for the disk.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Writes all of `data` at `offset`. The file grows if necessary, and a gap is read as zeros.
    ///
    /// # Errors
    ///
    /// The error of the operating system. Any part of `data` may have been written then.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;

    /// Lets the disk begin to store `len` bytes that were just written at `offset`, without waiting
    /// for it. Returns whether the caller has time for some work now. Only [`File::sync`] makes
    /// the bytes durable, and reports an error.
    fn begin_sync(&self, _offset: u64, _len: usize) -> bool {
        false
    }

    /// Makes the content and the length durable.
    ///
    /// # Errors
    ///
    /// The error of the operating system; see rule 3 of the module.
    fn sync(&self) -> io::Result<()>;

    /// The length in bytes.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has no bytes.
    ///
    /// # Errors
    ///
    /// As [`File::len`].
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Whether `path` has stopped leading to this file, as far as the disk can tell. The system
    /// lets a process write and sync a file that was removed or replaced.
    fn has_lost_name(&self, _path: &Path) -> bool {
        false
    }

    /// Cuts the file to `len` bytes, or extends it with zeros.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Writes zeros from `from` to below `to`. The file grows if necessary.
    ///
    /// A later write there needs no new blocks of the disk. So its sync is faster, because the
    /// length and the blocks of the file have not changed. The zeros themselves are not synced.
    ///
    /// # Errors
    ///
    /// As for [`File::write_at`].
    fn fill_with_zeros(&self, from: u64, to: u64) -> io::Result<()> {
        let mut at = from;
        while at < to {
            let size = (to - at).min(ZEROS.len() as u64);
            self.write_at(&ZEROS[..size as usize], at)?;
            at += size;
        }
        Ok(())
    }

    /// Reads exactly `buffer.len()` bytes at `offset`.
    ///
    /// # Errors
    ///
    /// `UnexpectedEof` when the file ends earlier, or the error of the operating system.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(&mut buffer[filled..], offset + filled as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => filled += n,
            }
        }
        Ok(())
    }
}

/// The counters of a disk, and the bytes claimed on it. The disk and its files share them.
#[derive(Debug, Default)]
pub(super) struct Counters {
    writes: AtomicU64,
    syncs: AtomicU64,
    sync_nanos: AtomicU64,
    bytes_written: AtomicU64,
    pub(super) claimed: Arc<AtomicU64>,
}

impl Counters {
    pub(super) fn count_write(&self, bytes: usize) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.bytes_written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn count_sync(&self) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs `sync`, and counts it and its time. Returns its result and that time.
    pub(super) fn time_sync<T>(&self, sync: impl FnOnce() -> T) -> (T, Duration) {
        self.count_sync();
        let begun = Instant::now();
        let synced = sync();
        let took = Instant::now().elapsed_since(begun);
        self.sync_nanos.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
        (synced, took)
    }

    pub(super) fn stats(&self) -> DiskStats {
        DiskStats {
            writes: self.writes.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
            sync_time: Duration::from_nanos(self.sync_nanos.load(Ordering::Relaxed)),
            bytes_written: self.bytes_written.load(Ordering::Relaxed),
        }
    }
}
