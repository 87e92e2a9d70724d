//! The bytes that processes write to the disk.

use std::fs;

/// The bytes that this process has written so far, all threads together.
pub fn written_bytes() -> u64 {
    written_bytes_of("self")
}

/// As [`written_bytes`], of the process with this id.
///
/// The kernel counts a whole folio of its cache whenever a write makes it dirty. A folio can have
/// many pages, of which the disk receives only those that have changed. So this can be far more
/// than reaches the disk. The journal of the file system is left out.
pub fn written_bytes_of(process: &str) -> u64 {
    let counters = fs::read_to_string(format!("/proc/{process}/io")).expect("the process runs");
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    bytes.and_then(|bytes| bytes.parse().ok()).expect("the kernel counts written bytes")
}
