//! Prepares the *spare*: the file that the next segment will be written into.
//!
//! Syncing a file that grows is slower, because the file system must also make the new length and
//! the new blocks durable. So segments are written into files that already have their full length.
//! Such a file comes from one of two sources:
//!
//! ```text
//! 00000003.log, no live entry ─rename─▶ 00000008.log.tmp       an old segment with its old batches
//! zeros, some after each batch ───────▶ 00000008.log.tmp       if there is no such segment
//! ```
//!
//! The spare has the name of an unfinished segment, so opening a log removes it. Its old content is
//! never read as part of the log: every segment has its own salt, and old batches have another.
//!
//! The writer writes the zeros while the second half of the current segment fills up, always after
//! it has answered the callers. So the zeros need no thread of their own, and are written in a
//! fixed order. They are synced in small parts, so that no batch waits long.
//!
//! Each segment is twice as large as the one before, up to the full size. So a small log takes
//! little space.
//!
//! The segment that a log is opened with gets its zeros in growing steps, as it fills. So a log
//! that is opened for a few records writes few zeros.
//!
//! No zeros are written while the batches are large, as in an import. They would double the bytes
//! written, and the sync of a large batch gains little from them.
//!
//! Invariants:
//! 1. There is at most one spare, and only the writer uses it.
//! 2. A full disk is not an error here: the spare contains no data and is removed.
//!
//! **Not supported:** reserving space without writing. The file system converts reserved blocks
//! when they are first written, and this is the work that the spare avoids.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::segment::{file_name, unfinished_name};
use crate::env::disk::is_full;
use crate::env::{Disk, File, OpenMode};
use crate::storage::LOG_TARGET;
use crate::storage::StorageError;
use crate::storage::headroom::is_scarce;

/// The size of the first segment of a log: 64 KiB.
const FIRST_BYTES: u64 = 64 << 10;
/// How far opening prepares a segment beyond its last batch.
pub(super) const OPENING_BYTES: u64 = FIRST_BYTES;
/// How many zeros are written at once.
const WRITE_BYTES: u64 = 64 << 10;
/// After how many zeros they are synced, so that no sync takes long.
pub(super) const SYNC_BYTES: u64 = 1 << 20;

/// The intended size of segment `number`. `limit` is the full size of a segment.
pub(super) fn capacity(number: u64, limit: u64) -> u64 {
    let doublings = number.saturating_sub(1).min(40);
    limit.min(FIRST_BYTES << doublings)
}

/// Creates a file with the unfinished name of segment `number`, and fills it with up to `bytes`
/// zeros; fewer if the disk is full.
pub(super) fn prepared_file(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    bytes: u64,
) -> Result<Arc<dyn File>, StorageError> {
    let path = dir.join(unfinished_name(number));
    let created = disk.open(&path, OpenMode::Create);
    let file = created.map_err(|error| StorageError::io("create", &path, error))?;
    extend(&*file, &path, 0, ahead(disk, dir, bytes))?;
    Ok(file)
}

/// How many bytes of a segment are preallocated: all of its `capacity`, or none if the disk is
/// nearly full. There the log would take the room that checkpoints need.
pub(super) fn ahead(disk: &dyn Disk, dir: &Path, capacity: u64) -> u64 {
    if is_scarce(disk, dir, capacity) { 0 } else { capacity }
}

/// Writes zeros from `from` to below `to`. Stops early, without an error, if the disk is full.
pub(super) fn extend(file: &dyn File, path: &Path, from: u64, to: u64) -> Result<(), StorageError> {
    match file.fill_with_zeros(from, to) {
        Err(error) if !is_full(&error) => Err(StorageError::io("fill", path, error)),
        _ => Ok(()),
    }
}

/// A prepared file for a later segment.
#[derive(Debug)]
pub(super) struct SpareSegment {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The number of that segment.
    number: u64,
    /// How many bytes of the file have been written.
    filled: u64,
    /// How many of these are not synced.
    unsynced: u64,
}

/// Prepares, keeps and hands out the spare.
#[derive(Debug)]
pub(super) struct Preallocator {
    dir: PathBuf,
    spare: Option<SpareSegment>,
    /// The last segment for which the disk had no room. It gets no spare.
    given_up: u64,
}

impl Preallocator {
    pub(super) fn new(dir: &Path) -> Preallocator {
        Preallocator { dir: dir.to_owned(), spare: None, given_up: 0 }
    }

    /// Returns the file of the spare, if it is for segment `number`.
    pub(super) fn take(&mut self, number: u64) -> Option<Arc<dyn File>> {
        let spare = self.spare.take_if(|spare| spare.number == number)?;
        Some(spare.file)
    }

    /// Makes the old segment `segment` the spare of segment `number`. Returns false, and changes
    /// nothing, if there is a complete spare already or if the old segment is too small. The caller
    /// must sync the directory to make the new name durable.
    pub(super) fn recycle(
        &mut self,
        disk: &dyn Disk,
        segment: u64,
        number: u64,
        capacity: u64,
    ) -> Result<bool, StorageError> {
        if self.spare.as_ref().is_some_and(|spare| spare.filled >= capacity) {
            return Ok(false);
        }
        let old = self.dir.join(file_name(segment));
        let path = self.dir.join(unfinished_name(number));
        let failed = |action| {
            let old = &old;
            move |error| StorageError::io(action, old, error)
        };

        let file = disk.open(&old, OpenMode::Write).map_err(failed("open"))?;
        let filled = file.len().map_err(failed("look at"))?;
        if filled < capacity {
            return Ok(false);
        }

        disk.rename(&old, &path).map_err(failed("rename"))?;
        self.spare = Some(SpareSegment { file, path, number, filled, unsynced: 0 });
        Ok(true)
    }

    /// Whether the spare of segment `number` should get more zeros, to have `due` bytes.
    pub(super) fn lacks(&self, number: u64, due: u64) -> bool {
        self.filled() < due && self.given_up != number
    }

    /// How many bytes the spare has.
    pub(super) fn filled(&self) -> u64 {
        self.spare.as_ref().map_or(0, |spare| spare.filled)
    }

    /// Fills the spare of segment `number` until it has `due` bytes. Creates it if there is none.
    pub(super) fn fill(
        &mut self,
        disk: &dyn Disk,
        number: u64,
        due: u64,
    ) -> Result<(), StorageError> {
        if !self.lacks(number, due) {
            return Ok(());
        }
        let path = self.dir.join(unfinished_name(number));
        match self.try_fill(disk, &path, number, due) {
            Err(StorageError::Io { source, .. }) if is_full(&source) => {
                tracing::warn!(
                    target: LOG_TARGET, dir = %self.dir.display(),
                    "no room to prepare a log segment"
                );
                self.given_up = number;
                self.discard(disk)
            }
            result => result,
        }
    }

    fn try_fill(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        number: u64,
        due: u64,
    ) -> Result<(), StorageError> {
        let failed = |action| move |error| StorageError::io(action, path, error);
        if self.spare.is_none() {
            let file = disk.open(path, OpenMode::Create).map_err(failed("create"))?;
            let path = path.to_owned();
            self.spare = Some(SpareSegment { file, path, number, filled: 0, unsynced: 0 });
        }

        let Some(spare) = &mut self.spare else { return Ok(()) };
        while spare.filled < due {
            let size = WRITE_BYTES.min(due - spare.filled);
            let end = spare.filled + size;
            spare.file.fill_with_zeros(spare.filled, end).map_err(failed("fill"))?;
            spare.filled = end;
            spare.unsynced += size;
            if spare.unsynced >= SYNC_BYTES {
                spare.file.sync().map_err(failed("sync"))?;
                spare.unsynced = 0;
            }
        }
        Ok(())
    }

    /// Removes the spare.
    pub(super) fn discard(&mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        let Some(SpareSegment { path, .. }) = self.spare.take() else { return Ok(()) };
        disk.remove(&path).map_err(|error| StorageError::io("remove", &path, error))
    }
}

#[cfg(test)]
mod tests {
    //! Proves that sizes grow to the limit, and that a full disk costs only the spare.

    use std::io;

    use super::*;
    use crate::env::{Fault, SimDisk};

    #[test]
    fn sizes_double_up_to_the_limit() {
        let sizes: Vec<u64> = (1..=5).map(|number| capacity(number, 512 << 10)).collect();
        assert_eq!(sizes, [64 << 10, 128 << 10, 256 << 10, 512 << 10, 512 << 10]);
        assert_eq!(capacity(u64::MAX, 16 << 20), 16 << 20);
        assert_eq!(capacity(1, 600), 600);
    }

    #[test]
    fn a_full_disk_costs_the_spare_and_nothing_else() {
        let disk = SimDisk::new();
        let mut room = Preallocator::new(Path::new("/"));
        room.fill(&disk, 2, 100_000).unwrap();
        disk.fail_at(2, Fault::NoSpace);
        room.fill(&disk, 2, 300_000).unwrap();
        assert!(disk.list(Path::new("/")).unwrap().is_empty());
        room.fill(&disk, 2, 300_000).unwrap();
        assert!(room.take(2).is_none(), "it is not tried twice for one segment");
        room.fill(&disk, 3, 300_000).unwrap();
        assert_eq!(room.take(3).unwrap().len().unwrap(), 300_000);
        disk.fail_at(1, Fault::IoError);
        room.fill(&disk, 4, 1).unwrap_err();
    }

    /// A file that refuses every write with this error.
    #[derive(Debug)]
    struct RefusingFile(io::ErrorKind);

    impl File for RefusingFile {
        fn read_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
            Ok(0)
        }

        fn write_at(&self, _data: &[u8], _offset: u64) -> io::Result<()> {
            Err(self.0.into())
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn set_len(&self, _len: u64) -> io::Result<()> {
            Err(self.0.into())
        }
    }

    #[test]
    fn a_user_without_quota_has_a_full_disk() {
        for full in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            extend(&RefusingFile(full), Path::new("/f"), 0, 10).unwrap();
        }
        let denied = RefusingFile(io::ErrorKind::PermissionDenied);
        extend(&denied, Path::new("/f"), 0, 10).unwrap_err();
    }
}
