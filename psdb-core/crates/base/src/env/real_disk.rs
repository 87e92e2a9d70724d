//! The operating system's files behind [`Disk`].
//!
//! [`File::sync`] makes the content and the length durable, but not the access time. New
//! directories are created and synced one by one, from the top. So no file can be durable in a
//! directory that is not.
//!
//! On Unix, only the owner can use a new directory or file. On Windows it inherits the rights of
//! the directory that contains it.
//!
//! A path is only a name: another directory can get it. So a disk can *hold* a directory
//! ([`Disk::hold_dir`]), and it also holds each directory in there whose lock it takes.
//!
//! ```text
//! data/wal/00000001.log ─► the descriptor of data/wal ─► is `lock` still the locked file? ─► call
//! ```
//! The lock file is checked because a directory can be emptied and used again, and because the
//! system lets a process write and sync a file that was removed.
//!
//! Invariants:
//! 1. No operation runs while the caller holds a lock that must not be held then
//!    (`lock::before_io`).
//! 2. In a held directory whose lock file is gone, no call with a path and no sync succeeds,
//!    until [`Disk::renew_lock`].
//!
//! **See also:** `system` has the calls of each operating system.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, fs, io};

use super::disk::{Counters, Disk, DiskStats, File, OpenMode, Sharing, Space};
use super::fork::FileLock;
use super::lock::{Mutex, before_io, rank};
use super::system::{self, Directory, NamedFile, retry};

/// The most bytes of a lock file that are read.
const MAX_HOLDER_BYTES: u64 = 32;
/// The most digits of the number of a process.
const PROCESS_DIGITS: usize = 10;
/// A faster sync has hardly waited for a disk, as in a file system in memory.
const WAITING_SYNC: Duration = Duration::from_micros(25);

/// Where a path begins that is in no held directory.
static CURRENT_DIRECTORY: Directory = Directory::current();

/// The operating system's files.
#[derive(Debug, Default)]
pub struct RealDisk {
    counters: Arc<Counters>,
    /// A panic leaves the list valid, and callers may rely on this type being unwind safe.
    held: AssertUnwindSafe<Mutex<Vec<Arc<HeldDirectory>>, rank::HeldDirectories>>,
}

/// An open directory, and the path that stands for it.
struct HeldDirectory {
    path: PathBuf,
    directory: Arc<Directory>,
    /// The file in it that was locked last. It stays when the lock is released, because work on
    /// the files may outlast the lock.
    lock_file: Option<NamedFile>,
    /// Whether the lock was taken again, after its file was removed.
    is_renewed: AtomicBool,
}

/// A path, relative to the innermost held directory that contains it.
struct Location<'p> {
    held: Option<Arc<HeldDirectory>>,
    path: &'p Path,
}

impl RealDisk {
    /// A disk whose counters are zero.
    pub fn new() -> RealDisk {
        RealDisk::default()
    }

    /// As [`Disk::hold_dir`], for a directory that the caller has opened at `path`.
    ///
    /// # Errors
    ///
    /// The error of the operating system.
    #[cfg(unix)]
    pub fn hold_open_dir(&self, path: &Path, directory: fs::File) -> io::Result<RealDisk> {
        Ok(self.holding(path, Arc::new(Directory::of(directory)?)))
    }

    fn holding(&self, path: &Path, directory: Arc<Directory>) -> RealDisk {
        let held = Arc::new(HeldDirectory::new(path, directory, None));
        RealDisk { counters: self.counters.clone(), held: AssertUnwindSafe(Mutex::new(vec![held])) }
    }

    /// Begins every call with a path. Fails if the path is in a held directory that is gone.
    fn locate<'p>(&self, path: &'p Path) -> io::Result<Location<'p>> {
        before_io();
        let within =
            |held: &Arc<HeldDirectory>| Some((held.clone(), path.strip_prefix(&held.path).ok()?));
        let innermost =
            self.held.lock().iter().filter_map(within).min_by_key(|it| it.1.as_os_str().len());
        let Some((held, rest)) = innermost else { return Ok(Location { held: None, path }) };

        held.check()?;
        Ok(Location { held: Some(held), path: or_current(rest) })
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if path.as_os_str().is_empty() {
            return Ok(());
        }
        let at = self.locate(path)?;
        let is_dir = || at.directory().is_dir(at.path);
        if is_dir().unwrap_or(false) {
            return Ok(());
        }

        if let Some(parent) = path.parent() {
            self.create_dir_all(parent)?;
        }
        match at.directory().create_dir(at.path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_dir()? => Ok(()),
            Err(error) => Err(error),
            Ok(()) => self.sync_dir(parent_of(path)),
        }
    }

    fn hold_dir(&self, path: &Path) -> io::Result<Option<Arc<dyn Disk>>> {
        let directory = self.locate(path)?.open_dir()?;
        Ok(Some(Arc::new(self.holding(path, directory))))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let at = self.locate(path)?;
        // PSDB has no names that are not UTF-8.
        let mut names = at.directory().list(at.path)?;
        names.sort_unstable();
        Ok(names)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let at = self.locate(path)?;
        let file = at.directory().open(at.path, mode)?;
        let (counters, name) = (self.counters.clone(), OnceLock::new());
        Ok(Arc::new(RealFile { file, held: at.held, counters, has_waited: false.into(), name }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = self.locate(from)?;
        let to = self.locate(to)?;
        from.directory().rename(from.path, to.directory(), to.path)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let at = self.locate(path)?;
        at.directory().remove(at.path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let at = self.locate(path)?;
        self.counters.time_sync(|| at.directory().sync_dir(at.path)).0
    }

    fn exists(&self, path: &Path) -> bool {
        let found = self.locate(path).and_then(|at| at.directory().is_dir(at.path));
        // If the system does not say, assume that the file exists, so that it is not overwritten.
        !found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let parent = self.locate(parent_of(path))?;
        let Some(name) = path.file_name().map(Path::new).filter(|_| parent.held.is_some()) else {
            return Ok(Box::new(FileLock::take(|| lock_file(&CURRENT_DIRECTORY, path))?));
        };

        let directory = parent.open_dir()?;
        let mut named = None;
        let lock = FileLock::take(|| {
            let file = lock_file(&directory, name)?;
            named = Some(directory.named(name, &file)?);
            Ok(file)
        })?;

        let locked = HeldDirectory::new(parent_of(path), directory, named);
        let mut held = self.held.lock();
        held.retain(|other| other.path != locked.path);
        held.push(Arc::new(locked));
        Ok(Box::new(lock))
    }

    fn renew_lock(&self, path: &Path) -> io::Result<Option<Box<dyn Send + Sync>>> {
        let dir = parent_of(path);
        let held = self.held.lock().iter().find(|held| held.path == dir).cloned();
        let Some(lost) = held.filter(|held| held.check().is_err()) else { return Ok(None) };
        // The lock of the outer directory has kept other processes away meanwhile.
        let outer = self.locate(parent_of(dir))?.held;
        if outer.is_none_or(|outer| outer.lock_file.is_none())
            || lost.is_renewed.swap(true, Ordering::SeqCst)
        {
            return Ok(None);
        }
        self.held.lock().retain(|held| held.path != dir);
        self.create_dir_all(dir)?;
        self.lock(path).map(Some)
    }

    fn lock_existing(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        let at = self.locate(path)?;
        let is_shared = sharing == Sharing::Shared;
        let lock = FileLock::take(|| {
            // NFS has exclusive locks only for files that are open for writing.
            let mode = if is_shared { OpenMode::Read } else { OpenMode::Write };
            let file = at.directory().open(at.path, mode)?;
            if is_shared { file.try_lock_shared() } else { file.try_lock() }?;
            Ok(file)
        })?;
        Ok(Box::new(lock))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let at = self.locate(path)?;
        at.directory().space(at.path)
    }

    fn claimed(&self) -> Arc<AtomicU64> {
        self.counters.claimed.clone()
    }

    fn stats(&self) -> DiskStats {
        self.counters.stats()
    }
}

impl HeldDirectory {
    fn new(path: &Path, directory: Arc<Directory>, lock_file: Option<NamedFile>) -> HeldDirectory {
        HeldDirectory { path: path.to_owned(), directory, lock_file, is_renewed: false.into() }
    }

    fn check(&self) -> io::Result<()> {
        let is_lost = self.lock_file.as_ref().is_some_and(|file| self.directory.has_lost(file));
        if !is_lost || self.is_renewed.load(Ordering::SeqCst) {
            return Ok(());
        }
        // Not `NotFound`: callers would conclude that a file is missing, and go on without it.
        Err(io::Error::other(
            "the directory or its lock file was removed or replaced while it was open; open it \
             again",
        ))
    }
}

impl fmt::Debug for HeldDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldDirectory").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Location<'_> {
    fn directory(&self) -> &Directory {
        self.held.as_ref().map_or(&CURRENT_DIRECTORY, |held| &held.directory)
    }

    /// Opens the directory at this location, unless it is held already.
    fn open_dir(&self) -> io::Result<Arc<Directory>> {
        match &self.held {
            Some(held) if self.path == Path::new(".") => Ok(held.directory.clone()),
            _ => self.directory().open_dir(self.path).map(Arc::new),
        }
    }
}

/// Locks a file, and writes the number of this process into it. A file with any other content is
/// that of a user, and stays as it is.
fn lock_file(directory: &Directory, path: &Path) -> io::Result<fs::File> {
    let holder = || {
        let read = |file| io::read_to_string(io::Read::take(file, MAX_HOLDER_BYTES));
        let is_number = |text: &String| text.bytes().all(|it| it.is_ascii_digit() || it == 0);
        directory.open(path, OpenMode::Read).and_then(read).ok().filter(is_number)
    };
    let file = directory.lock(path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => io::Error::new(error.kind(), holder().unwrap_or_default()),
        _ => error,
    })?;
    if holder().is_none_or(|number| number.len() > PROCESS_DIGITS) {
        return Ok(file);
    }

    // The number only helps to find this process. So it does not matter if it is lost.
    let number = std::process::id().to_string();
    // Emptying the file first would free its block, which takes longer than a sync.
    let written = write_at(&file, number.as_bytes(), 0);
    let _unwritten = written.and_then(|()| file.set_len(number.len() as u64));
    Ok(file)
}

/// The directory that contains `path`. For a name without a directory it is the current one.
fn parent_of(path: &Path) -> &Path {
    or_current(path.parent().unwrap_or(Path::new("")))
}

fn or_current(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

fn write_at(file: &fs::File, data: &[u8], offset: u64) -> io::Result<()> {
    retry::write_fully(data, offset, |part, at| system::write_at(file, part, at))
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    held: Option<Arc<HeldDirectory>>,
    counters: Arc<Counters>,
    /// Whether its last sync has waited for the disk.
    has_waited: AtomicBool,
    /// The first path that it was asked for, and this file under that name in the held directory.
    /// The log asks after each sync.
    name: OnceLock<(PathBuf, Option<NamedFile>)>,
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

    fn begin_sync(&self, offset: u64, len: usize) -> bool {
        before_io();
        self.has_waited.load(Ordering::Relaxed) && system::begin_sync(&self.file, offset, len)
    }

    fn sync(&self) -> io::Result<()> {
        before_io();
        let (synced, took) = self.counters.time_sync(|| system::sync_file(&self.file));
        synced?;
        self.has_waited.store(took >= WAITING_SYNC, Ordering::Relaxed);
        // A check before the sync would miss a removal during it.
        self.held.as_deref().map_or(Ok(()), HeldDirectory::check)
    }

    fn len(&self) -> io::Result<u64> {
        before_io();
        Ok(self.file.metadata()?.len())
    }

    fn has_lost_name(&self, path: &Path) -> bool {
        before_io();
        let Some(held) = &self.held else { return false };
        let name_of =
            |path: &Path| NamedFile::of_open(path.strip_prefix(&held.path).ok()?, &self.file).ok();
        let has_lost = |file: &NamedFile| held.directory.has_lost(file);
        match self.name.get_or_init(|| (path.to_owned(), name_of(path))) {
            (known, Some(file)) if known.as_os_str() == path.as_os_str() => has_lost(file),
            _ => name_of(path).iter().any(has_lost),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        before_io();
        self.file.set_len(len)
    }
}
