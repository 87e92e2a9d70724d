//! The bytes that reach the disk.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use crate::scratch::scratch_place;

/// The kernel counts in this unit, whatever the disk has.
const SECTOR_BYTES: u64 = 512;

/// The bytes that the disk of the benchmarks has received so far, from all processes; `None` if the
/// file system has no disk of its own.
///
/// The counter of a process would be too high: it counts up to 64 KiB for each small write.
pub fn written_bytes() -> Option<u64> {
    let device = fs::metadata(scratch_place()).ok()?.dev();
    let (major, minor) = ((device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xfff00));
    let counters = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    Some(counters.split_whitespace().nth(6)?.parse::<u64>().ok()? * SECTOR_BYTES)
}
