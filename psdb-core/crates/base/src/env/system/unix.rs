//! The calls of Linux, macOS and other Unix systems.

mod directory;
mod inode;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::env::disk::Space;
#[cfg(target_vendor = "apple")]
pub(in crate::env) use apple::memory_bytes;
#[cfg(target_vendor = "apple")]
use apple::{highest_descriptor_limit, space, sync};
pub(in crate::env) use directory::{Directory, NamedFile};
#[cfg(not(target_vendor = "apple"))]
pub(in crate::env) use linux::memory_bytes;
#[cfg(not(target_vendor = "apple"))]
use linux::{highest_descriptor_limit, space, sync};

pub(in crate::env) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

#[cfg(target_os = "linux")]
pub(in crate::env) fn read_cached_at(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let length = buffer.len();
    let buffers = &mut [io::IoSliceMut::new(buffer)];
    rustix::io::preadv2(file, buffers, offset, rustix::io::ReadWriteFlags::NOWAIT) == Ok(length)
}

#[cfg(not(target_os = "linux"))]
pub(in crate::env) fn read_cached_at(_file: &File, _buffer: &mut [u8], _offset: u64) -> bool {
    false
}

pub(in crate::env) fn write_at(file: &File, data: &[u8], offset: u64) -> io::Result<usize> {
    file.write_at(data, offset)
}

/// The advice to drop bytes from memory starts their write, as `sync_file_range` would, for which
/// Rust has no safe function. It drops only whole pages, and trying that interrupts all cores. So
/// it is given only for less than a page.
#[cfg(target_os = "linux")]
pub(in crate::env) fn begin_sync(file: &File, offset: u64, len: usize) -> bool {
    const PAGE_BYTES: usize = 4 << 10;

    let Some(len) = std::num::NonZeroU64::new(len as u64).filter(|_| len < PAGE_BYTES) else {
        return false;
    };
    rustix::fs::fadvise(file, offset, Some(len), rustix::fs::Advice::DontNeed).is_ok()
}

#[cfg(not(target_os = "linux"))]
pub(in crate::env) fn begin_sync(_file: &File, _offset: u64, _len: usize) -> bool {
    false
}

pub(in crate::env) fn sync_file(file: &File) -> io::Result<()> {
    sync(file, File::sync_data)
}

pub(in crate::env) fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

pub(in crate::env) fn raise_descriptor_limit() -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = highest_descriptor_limit(maximum);
    if current.is_some_and(|current| current < highest) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(highest), maximum })?;
    }
    Ok(())
}

/// Linux, and the other systems that are not Apple's.
#[cfg(not(target_vendor = "apple"))]
mod linux {
    use super::{File, Path, Space, io};

    /// The limit for descriptors that is set if there is no hard limit.
    const DEFAULT_DESCRIPTORS: u64 = 1 << 20;

    pub(super) fn sync(file: &File, call: fn(&File) -> io::Result<()>) -> io::Result<()> {
        call(file)
    }

    /// The space of the disk of `open`, or else of `path`.
    pub(super) fn space(open: Option<&File>, path: &Path) -> io::Result<Space> {
        let found = open.map_or_else(|| rustix::fs::statvfs(path), rustix::fs::fstatvfs)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { total_bytes: bytes(found.f_blocks), free_bytes: bytes(found.f_bavail) })
    }

    pub(in crate::env) fn memory_bytes() -> Option<u64> {
        crate::env::system::memory::limit_bytes()
    }

    pub(super) fn highest_descriptor_limit(hard_limit: Option<u64>) -> u64 {
        hard_limit.unwrap_or(DEFAULT_DESCRIPTORS)
    }
}

#[cfg(target_vendor = "apple")]
mod apple {
    use rustix::io::{Errno, retry_on_intr};
    use sysctl::{Ctl, Sysctl as _};

    use super::{File, Path, Space, io};
    use crate::env::system::retry::has_code;

    /// The limit for descriptors that every version accepts.
    const OPEN_MAX: u64 = 10_240;

    /// Here `fsync` leaves the data in the cache of the drive. So the standard library uses
    /// `F_FULLFSYNC`, which some file systems do not have, such as SMB. Only they get `fsync`:
    /// after any other error, data may be lost.
    pub(super) fn sync(file: &File, call: fn(&File) -> io::Result<()>) -> io::Result<()> {
        let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
        match call(file) {
            Err(error) if has_code(&error, &unsupported.map(Errno::raw_os_error)) => {
                Ok(retry_on_intr(|| rustix::fs::fsync(file))?)
            }
            result => result,
        }
    }

    /// `statvfs` counts blocks with only 32 bits here, which is too few for a large disk.
    pub(super) fn space(open: Option<&File>, path: &Path) -> io::Result<Space> {
        let found = open.map_or_else(|| rustix::fs::statfs(path), rustix::fs::fstatfs)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_bsize.into());
        Ok(Space { total_bytes: bytes(found.f_blocks), free_bytes: bytes(found.f_bavail) })
    }

    pub(in crate::env) fn memory_bytes() -> Option<u64> {
        kernel_number("hw.memsize")
    }

    /// Usually there is no hard limit. But the kernel has a maximum, and some versions refuse a
    /// soft limit above it.
    pub(super) fn highest_descriptor_limit(hard_limit: Option<u64>) -> u64 {
        let maximum = kernel_number("kern.maxfilesperproc").unwrap_or(OPEN_MAX);
        hard_limit.map_or(maximum, |hard_limit| hard_limit.min(maximum))
    }

    fn kernel_number(name: &str) -> Option<u64> {
        Ctl::new(name).ok()?.value_string().ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the soft limit for descriptors is raised to the hard limit.

    use super::*;
    use crate::env::descriptors::{limit, raise_limit};

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_one() {
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        let low = maximum.map_or(512, |maximum| maximum.min(512));
        setrlimit(Resource::Nofile, Rlimit { current: Some(low), maximum }).unwrap();
        assert_eq!(limit(), low);

        let raised = raise_limit().unwrap();
        assert_eq!((raised, limit()), (highest_descriptor_limit(maximum), raised));
        if cfg!(target_os = "linux") {
            assert_eq!(Some(raised), maximum);
        }
    }
}
