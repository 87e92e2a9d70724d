//! Tells whether two names or descriptors mean the same file.
//!
//! This is asked after each sync of the log, so it must not read the times of the file. Once they
//! were read, Linux gives the next write a new time, which makes its sync slower.

use std::fs::File;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{AtFlags, Dev, Stat, fstat, statat};
use rustix::io::Result;

/// What tells a file from all others, for as long as it exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Inode {
    device: Dev,
    number: u64,
}

impl Inode {
    pub(super) fn of(file: &File) -> Result<Inode> {
        #[cfg(target_os = "linux")]
        if let Some(found) = without_times(file, Path::new(""), AtFlags::EMPTY_PATH) {
            return Ok(found);
        }
        Ok(Inode::from(&fstat(file)?))
    }

    pub(super) fn at(parent: BorrowedFd<'_>, name: &Path, flags: AtFlags) -> Result<Inode> {
        #[cfg(target_os = "linux")]
        if let Some(found) = without_times(parent, name, flags) {
            return Ok(found);
        }
        Ok(Inode::from(&statat(parent, name, flags)?))
    }
}

impl From<&Stat> for Inode {
    fn from(status: &Stat) -> Inode {
        Inode { device: status.st_dev, number: status.st_ino }
    }
}

/// `None` after any error: a sandbox can forbid `statx` at any time, and with any code.
#[cfg(target_os = "linux")]
fn without_times(at: impl std::os::fd::AsFd, name: &Path, flags: AtFlags) -> Option<Inode> {
    use rustix::fs::{StatxFlags, makedev, statx};

    let found = statx(at, name, flags, StatxFlags::INO).ok()?;
    Some(Inode { device: makedev(found.stx_dev_major, found.stx_dev_minor), number: found.stx_ino })
}
