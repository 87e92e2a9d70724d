//! Leftovers: the room that interrupted writes still take, and that a start on a full disk needs.
//!
//! | file | what is not needed |
//! |---|---|
//! | a page file | what is behind the pages of both its checkpoints |
//! | `.part`: a page file or a snapshot without its name | all of it |
//! | `.tmp`: the spare of the log | all of it |
//!
//! Invariant: nothing is cut off that recovery could read.

use std::io;
use std::path::Path;

use super::Store;
use crate::env::{Disk, OpenMode};
use crate::storage::LOG_TARGET;

/// Cuts up to `max_bytes` off the leftovers in `folder`. The caller holds the lock of the folder,
/// and none of its files is in use.
pub fn cut_leftovers(disk: &dyn Disk, folder: &Path, mut max_bytes: u64) {
    for name in disk.list(folder).unwrap_or_default() {
        let path = folder.join(name);
        let needed_bytes = match path.extension().and_then(|ending| ending.to_str()) {
            Some("psdb") => Store::reach(disk, &path).map(|(_, end)| end),
            Some("part" | "tmp") => Some(0),
            _ => None,
        };
        let Some(needed_bytes) = needed_bytes else { continue };
        match cut(disk, &path, needed_bytes, max_bytes) {
            Ok(freed_bytes) => max_bytes -= freed_bytes,
            Err(error) => {
                tracing::debug!(
                    target: LOG_TARGET, path = %path.display(), %error,
                    "could not cut a file"
                );
            }
        }
    }
}

/// Returns how many bytes it has cut off.
fn cut(disk: &dyn Disk, path: &Path, needed_bytes: u64, max_bytes: u64) -> io::Result<u64> {
    let file = disk.open(path, OpenMode::Write)?;
    let length = file.len()?;
    let freed_bytes = length.saturating_sub(needed_bytes).min(max_bytes);
    if freed_bytes > 0 {
        file.set_len(length - freed_bytes)?;
        // Some file systems reuse the blocks only after a sync.
        file.sync()?;
    }
    Ok(freed_bytes)
}
