//! The calls of Windows.
//!
//! The standard library opens a file so that it can be renamed, replaced and removed while it is
//! open. Virus scanners and indexers do not, and they open every new file for a moment. So a call
//! that meets such a program is repeated.
//!
//! A new file or directory inherits the rights of the directory that contains it.
//!
//! Files are reached by their paths. That is safe because a locked file cannot be removed or
//! renamed here, and neither can its directory.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::thread::sleep;

use super::retry::{has_code, while_busy};
use crate::env::disk::{OpenMode, Space};

const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;
const ERROR_LOCK_VIOLATION: i32 = 33;
const ERROR_NOT_SUPPORTED: i32 = 50;
const ERROR_INVALID_PARAMETER: i32 = 87;

const FILE_SHARE_READ: u32 = 0x1;
const FILE_ADD_FILE: u32 = 0x2;
const FILE_ADD_SUBDIRECTORY: u32 = 0x4;
/// Allows opening a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

/// The errors of opening a file that another program uses. `ERROR_ACCESS_DENIED` is not among them,
/// because opening a directory as a file returns it, too.
const BUSY_FILE: &[i32] = &[ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION];
/// The errors of renaming, replacing or removing such a file.
const BUSY_NAME: &[i32] = &[ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION, ERROR_ACCESS_DENIED];
/// The errors of a file system that cannot sync a directory.
const UNSUPPORTED: &[i32] = &[ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED, ERROR_INVALID_PARAMETER];

/// How many handles a process may have. This is not a setting.
const HANDLES: u64 = 1 << 24;

/// The directory in which relative paths begin.
pub(in crate::env) struct Directory(PathBuf);

/// An open file. Its name is not checked, since a locked file cannot lose it.
#[derive(Debug)]
pub(in crate::env) struct NamedFile;

impl NamedFile {
    #[expect(clippy::unnecessary_wraps, reason = "Unix needs it")]
    pub(in crate::env) fn of_open(_name: &Path, _file: &File) -> io::Result<NamedFile> {
        Ok(NamedFile)
    }
}

#[expect(clippy::unused_self, clippy::unnecessary_wraps, reason = "Unix needs both")]
impl Directory {
    /// The current directory of the process, whichever that is at the time of a call.
    pub(in crate::env) const fn current() -> Directory {
        Directory(PathBuf::new())
    }

    pub(in crate::env) fn open_dir(&self, path: &Path) -> io::Result<Directory> {
        if !self.is_dir(path)? {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        std::path::absolute(self.0.join(path)).map(Directory)
    }

    /// Fails with `NotFound` if there is nothing at `path`.
    pub(in crate::env) fn is_dir(&self, path: &Path) -> io::Result<bool> {
        Ok(fs::metadata(self.0.join(path))?.is_dir())
    }

    pub(in crate::env) fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(self.0.join(path))
    }

    /// The names that are UTF-8, in any order.
    pub(in crate::env) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.0.join(path))? {
            names.extend(entry?.file_name().into_string().ok());
        }
        Ok(names)
    }

    pub(in crate::env) fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let is_new = mode == OpenMode::Create;
        let mut options = OpenOptions::new();
        options.read(true).write(mode != OpenMode::Read).create(is_new).truncate(is_new);
        open(&self.0.join(path), &options)
    }

    /// Opens or creates a file so that no other handle can write to it. Fails with `WouldBlock` if
    /// one can already.
    ///
    /// `LockFileEx` would forbid reading, too. Then no other process could read who has the lock,
    /// and a copy of the directory would fail.
    pub(in crate::env) fn lock(&self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).share_mode(FILE_SHARE_READ);
        match options.open(self.0.join(path)) {
            Err(error) if has_code(&error, &[ERROR_SHARING_VIOLATION]) => {
                Err(io::ErrorKind::WouldBlock.into())
            }
            opened => opened,
        }
    }

    pub(in crate::env) fn rename(
        &self,
        from: &Path,
        target: &Directory,
        to: &Path,
    ) -> io::Result<()> {
        while_busy(BUSY_NAME, sleep, || fs::rename(self.0.join(from), target.0.join(to)))
    }

    pub(in crate::env) fn remove(&self, path: &Path) -> io::Result<()> {
        while_busy(BUSY_NAME, sleep, || fs::remove_file(self.0.join(path)))
    }

    pub(in crate::env) fn sync_dir(&self, path: &Path) -> io::Result<()> {
        sync_dir(&self.0.join(path))
    }

    pub(in crate::env) fn space(&self, path: &Path) -> io::Result<Space> {
        space(&self.0.join(path))
    }

    pub(in crate::env) fn named(&self, _name: &Path, _file: &File) -> io::Result<NamedFile> {
        Ok(NamedFile)
    }

    pub(in crate::env) fn has_lost(&self, _file: &NamedFile) -> bool {
        false
    }
}

fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
    while_busy(BUSY_FILE, sleep, || options.open(path))
}

/// This is one call with an offset, so threads can share the file. It also moves the cursor, which
/// nothing uses.
pub(in crate::env) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

pub(in crate::env) fn read_cached_at(_file: &File, _buffer: &mut [u8], _offset: u64) -> bool {
    false
}

/// Uses the offset and moves the cursor as [`read_at`] does.
pub(in crate::env) fn write_at(file: &File, data: &[u8], offset: u64) -> io::Result<usize> {
    file.seek_write(data, offset)
}

pub(in crate::env) fn begin_sync(_file: &File, _offset: u64, _len: usize) -> bool {
    false
}

pub(in crate::env) fn sync_file(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// A sync needs the right to add a file or the right to add a directory. In the root of the system
/// drive, users have only the second.
///
/// Network drives cannot sync a directory. Their server decides when a name is durable.
fn sync_dir(path: &Path) -> io::Result<()> {
    let open_with = |right| {
        open(path, OpenOptions::new().access_mode(right).custom_flags(FILE_FLAG_BACKUP_SEMANTICS))
    };
    let directory = match open_with(FILE_ADD_FILE) {
        Err(error) if has_code(&error, &[ERROR_ACCESS_DENIED]) => open_with(FILE_ADD_SUBDIRECTORY),
        opened => opened,
    };

    match directory?.sync_all() {
        Err(error) if has_code(&error, UNSUPPORTED) => Ok(()),
        result => result,
    }
}

/// The quota of the user limits both numbers.
fn space(path: &Path) -> io::Result<Space> {
    // The call accepts only a directory, and one on a network drive must end with a separator.
    let mut directory = std::path::absolute(path)?;
    if !fs::metadata(path)?.is_dir() {
        directory.pop();
    }
    directory.push("");
    let name = directory.to_str().ok_or(io::ErrorKind::InvalidFilename)?;

    let mut space = Space { total_bytes: 0, free_bytes: 0 };
    let Space { total_bytes, free_bytes } = &mut space;
    winsafe::GetDiskFreeSpaceEx(Some(name), Some(free_bytes), Some(total_bytes), None)
        .map_err(|code| io::Error::from_raw_os_error(code.raw() as i32))?;
    Ok(space)
}

pub(in crate::env) fn memory_bytes() -> Option<u64> {
    winsafe::GlobalMemoryStatusEx().ok().map(|status| status.ullTotalPhys)
}

pub(in crate::env) fn descriptor_limit() -> u64 {
    HANDLES
}

#[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
pub(in crate::env) fn raise_descriptor_limit() -> io::Result<()> {
    Ok(())
}
