//! Finds damage in a log that is in use, and replaces the segments that have it.
//!
//! The writer has all floors and slots in memory. So it can give up any segment: it begins a new
//! one, and repeats the live entries of the old ones at the end of the log. An entry that cannot be
//! read is repeated as a damaged entry. Its owner has to purge it.
//!
//! **See also:** `salvage`, for damage that is found when the log is opened.

use std::sync::atomic::Ordering;

use super::batch::{BatchReader, Found};
use super::recovery::read_header;
use super::segment::HEADER_BYTES;
use super::{Wal, WalCore};
use crate::env::OpenMode;
use crate::storage::StorageError;

/// Where a scrub of the log continues.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogPosition {
    segment: u64,
    offset: u64,
}

impl LogPosition {
    /// Whether the step that has returned this has finished a segment.
    pub fn begins_segment(self) -> bool {
        self.offset == 0
    }
}

/// A segment that a scrub has found damaged.
#[derive(Clone, Debug)]
pub struct DamagedSegment {
    number: u64,
    /// What is wrong, with file and offset.
    pub error: StorageError,
}

impl Wal {
    /// Reads about `bytes` bytes from `from` on. Returns how many it has read, and where to
    /// continue; `None` at the end of the log.
    ///
    /// # Errors
    ///
    /// The first segment that is damaged, or cannot be read.
    pub async fn scrub(
        &self,
        from: LogPosition,
        bytes: u64,
    ) -> Result<(u64, Option<LogPosition>), DamagedSegment> {
        let shared = self.handle.shared.clone();
        self.handle.shared.env.blocking(move || shared.scrub(from, bytes)).await
    }

    /// Takes one step towards removing a damaged segment, and all before it. Returns whether they
    /// are gone. There is no progress while the disk has no space for their live entries.
    ///
    /// # Errors
    ///
    /// As for [`Wal::submit`].
    pub async fn evacuate(&self, damaged: &DamagedSegment) -> Result<bool, StorageError> {
        let shared = &self.handle.shared;
        if shared.evacuated.load(Ordering::Relaxed) < damaged.number {
            // If the whole log was removed or replaced, the files there are not ours to remove.
            self.probe().await?;
            shared.evacuated.store(damaged.number, Ordering::Relaxed);
        }
        // The writer maintains the files after each batch, even an empty one.
        self.write(Vec::new()).await?;
        Ok(shared.streams.lock().oldest() > damaged.number)
    }
}

impl WalCore {
    fn scrub(
        &self,
        from: LogPosition,
        bytes: u64,
    ) -> Result<(u64, Option<LogPosition>), DamagedSegment> {
        let Some((number, end)) = self.streams.lock().segment_from(from.segment) else {
            return Ok((0, None));
        };
        let first = HEADER_BYTES as u64;
        let begin = if number == from.segment { from.offset.max(first) } else { first };
        let next_segment = LogPosition { segment: number + 1, offset: 0 };

        // A segment has its checkpoint, even if no other batch has ended in it.
        let until = end.min(begin + bytes).max(first + 1);
        let read = || self.verify(number, begin, until);
        match read().or_else(|_| read()) {
            Ok(offset) if offset < end => {
                Ok((offset - begin, Some(LogPosition { segment: number, offset })))
            }
            Ok(offset) => Ok((offset - begin, Some(next_segment))),
            Err(error) => {
                let streams = self.streams.lock();
                // The writer may have removed the file meanwhile.
                let is_gone = streams.oldest() > number || streams.removable() == Some(number);
                if is_gone {
                    Ok((0, Some(next_segment)))
                } else {
                    Err(DamagedSegment { number, error })
                }
            }
        }
    }

    /// Reads the batches of a segment that begin from `offset` to below `until`. Returns their end.
    fn verify(&self, number: u64, mut offset: u64, until: u64) -> Result<u64, StorageError> {
        let path = self.reader.path(number);
        let failed = |error| StorageError::io("read", &path, error);
        let file = self.env.disk().open(&path, OpenMode::Read).map_err(failed)?;
        let header = read_header(&*file, number).map_err(failed)?;
        let salt = header.map_err(|reason| StorageError::corrupt(&path, 0, reason))?.salt;

        let mut reader = BatchReader::new(&*file, salt).map_err(failed)?;
        while offset < until {
            match reader.read(offset).map_err(failed)? {
                Found::Batch(batch) => offset += batch.bytes.len() as u64,
                Found::End => {
                    return Err(StorageError::corrupt(&path, offset, "the file ends here"));
                }
                Found::Damage(reason) => return Err(StorageError::corrupt(&path, offset, reason)),
            }
        }
        Ok(offset)
    }
}
