//! The calls that differ between operating systems. No other module names a system.
//!
//! | | Linux | macOS | Windows |
//! |---|---|---|---|
//! | a file in a held directory | `openat` and its kin | the same | its path |
//! | read and write | `pread`, `pwrite` | the same | `ReadFile`, `WriteFile` with an offset |
//! | read without waiting | `preadv2` with `RWF_NOWAIT` | none | none |
//! | write without waiting | `posix_fadvise` with `DONTNEED` | none | none |
//! | sync of a file | `fdatasync` | `F_FULLFSYNC` | `FlushFileBuffers` |
//! | sync of a directory | `fsync` | `F_FULLFSYNC` | `FlushFileBuffers` |
//! | lock | `flock` | the same | a handle that lets others only read |
//! | rights of a new file | only the owner | the same | those of its directory |
//! | free space | `statvfs` | `statfs` | `GetDiskFreeSpaceEx` |
//! | memory | `/proc`, control groups | `hw.memsize` | `GlobalMemoryStatusEx` |
//!
//! `unix` and `windows` have the same items. The loops around their calls are in `retry`, which is
//! tested on every system. `.ci/other-systems` checks that the code for each system compiles.
//!
//! Space is preallocated by writing zeros, and the standard library reports a full disk with the
//! same error kinds everywhere. So neither needs code here.
//!
//! **Not supported:** file systems of Windows that cannot replace or remove an open file, such as
//! FAT. NTFS can, since Windows 10 version 1903.

#[cfg(all(unix, not(target_vendor = "apple")))]
mod memory;
pub(super) mod retry;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(super) use unix::*;
#[cfg(windows)]
pub(super) use windows::*;
