//! Trims a log that has little to do: returns the space that only speeds up later writes.
//!
//! A busy log keeps its last segments with all their purged entries, and a spare. A trim begins a
//! small segment and copies the live entries to it, so that all those files can go. The writer does
//! that in steps between batches, as it does for a damaged segment (`scrub`).
//!
//! Invariant: a segment is removed only after the copies of its live entries are durable.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Wal;
use crate::storage::StorageError;

/// The last trim, as the writer needs to know it.
#[derive(Default)]
pub(super) struct Trim {
    last_segment: AtomicU64,
    written_bytes: AtomicU64,
}

impl Trim {
    /// The segments up to this one have to go.
    pub(super) fn last_segment(&self) -> u64 {
        self.last_segment.load(Ordering::Relaxed)
    }

    /// How many of the log's `written_bytes` came after the trim began.
    pub(super) fn bytes_since(&self, written_bytes: u64) -> u64 {
        written_bytes.saturating_sub(self.written_bytes.load(Ordering::Relaxed))
    }
}

impl Wal {
    /// Shrinks the files to about their live entries, unless they are within `slack_bytes` of twice
    /// that size, or the disk has no room for the copies. Other writes go on meanwhile.
    ///
    /// # Errors
    ///
    /// As for [`Wal::submit`].
    pub async fn trim(&self, slack_bytes: u64) -> Result<(), StorageError> {
        let shared = &self.handle.shared;
        let stats = self.stats();
        // Reused files and the spare are as long as the segments that were written before them.
        let file_bytes = shared.streams.lock().bytes().max(shared.trim.bytes_since(stats.bytes));
        if file_bytes <= slack_bytes {
            return Ok(());
        }
        if stats.queued_bytes > 0 {
            // Purges wait in the queue for the next write.
            self.write(Vec::new()).await?;
        }
        let live_bytes = shared.streams.lock().live_bytes();
        let needed_bytes = 2 * live_bytes + slack_bytes;
        if file_bytes <= needed_bytes || self.room().surplus_bytes() <= needed_bytes {
            return Ok(());
        }
        self.rewrite().await.map(drop)
    }

    /// Copies the live entries, with the current key, and removes all present files. Returns
    /// whether the disk had room for that.
    ///
    /// # Errors
    ///
    /// As for [`Wal::submit`].
    pub async fn rewrite(&self) -> Result<bool, StorageError> {
        let shared = &self.handle.shared;
        let stats = self.stats();
        let live_bytes = shared.streams.lock().live_bytes();
        if self.room().surplus_bytes() <= live_bytes {
            return Ok(false);
        }

        // If the whole log was removed or replaced, the files there are not ours to remove.
        self.probe().await?;
        let last = shared.streams.lock().newest();
        shared.trim.written_bytes.store(stats.bytes, Ordering::Relaxed);
        shared.trim.last_segment.fetch_max(last, Ordering::Relaxed);

        let mut before = None;
        loop {
            // The writer takes a step after it has answered a batch, even an empty one.
            self.write(Vec::new()).await?;
            self.write(Vec::new()).await?;
            let oldest = shared.streams.lock().oldest();
            let progress = Some((oldest, self.stats().repeated));
            if oldest > last || progress == before {
                return Ok(oldest > last);
            }
            before = progress;
        }
    }
}
