//! Notes outside the segments how far the log is durable.
//!
//! ```text
//! end: | segment u64 | sequence of the next batch u64 | crc32 u32 |
//! ```
//! A log whose last segment was deleted, cut or zeroed looks like one that ended there. The mark
//! tells them apart. It is written after each sync, and is never synced itself. So it is exact
//! after the end of a process, and may be behind or missing after a power loss.
//!
//! Invariant: the mark is never ahead of an undamaged log.

use std::io;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::path::Path;
use std::sync::Arc;

use crate::env::{Disk, File, OpenMode};
use crate::storage::StorageError;

const FILE_NAME: &str = "end";
const BYTES: usize = 20;

/// The end of a log. A log that replaces another begins its sequences again, in a later segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EndMark {
    pub(super) segment: u64,
    pub(super) sequence: u64,
}

impl EndMark {
    /// Reads the mark of the log in `dir`; `None` if there is no valid one.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Option<EndMark> {
        let file = disk.open(&dir.join(FILE_NAME), OpenMode::Read).ok()?;
        let read = || {
            let mut bytes = [0; BYTES];
            file.read_exact_at(&mut bytes, 0).ok()?;
            let word = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_le_bytes);
            let mark = EndMark { segment: word(0)?, sequence: word(8)? };
            (mark.encode() == bytes).then_some(mark)
        };
        // One wrong read must hide nothing.
        read().or_else(read)
    }

    /// Writes this over the last mark. `file` keeps the file open. Without a descriptor or disk
    /// space for it, the mark stays behind and the log goes on.
    pub(super) fn write(
        self,
        disk: &dyn Disk,
        dir: &Path,
        file: &mut Option<Arc<dyn File>>,
    ) -> Result<(), StorageError> {
        if file.is_none() {
            *file = disk.open(&dir.join(FILE_NAME), OpenMode::Create).ok();
        }
        match file.as_ref().map(|file| file.write_at(&self.encode(), 0)) {
            Some(Err(error)) if !matches!(error.kind(), StorageFull | QuotaExceeded) => {
                Err(StorageError::io("write", &dir.join(FILE_NAME), error))
            }
            _ => Ok(()),
        }
    }

    /// Removes the mark of an earlier log, durably.
    pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let path = dir.join(FILE_NAME);
        let remove = || -> io::Result<()> { disk.remove(&path).and_then(|()| disk.sync_dir(dir)) };
        let removed = if disk.exists(&path) { remove() } else { Ok(()) };
        removed.map_err(|error| StorageError::io("remove", &path, error))
    }

    fn encode(self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[..8].copy_from_slice(&self.segment.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.sequence.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..16]);
        bytes[16..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }
}
