//! Reads what is certain in a log that does not open, and replaces that log.
//!
//! ```text
//! | segment | segment ░░ damage ░░ | checkpoint, segment |    complete: the checkpoint has all slots
//! | segment | checkpoint, segment ░░ damage ░░           |    incomplete: any record may be missing
//! ```
//! Nothing is known about the records in a damaged part. So the replay begins again at the next
//! checkpoint. Live entries from before it count as damaged, since they may have been replaced.
//! Without such a checkpoint, the result is the log as it was before the damage.
//!
//! Invariant: after a crash during [`Wal::replace`], the log is the old one, the new one, or one
//! whose salvage is the new one.
//!
//! **See also:** `raft::home::log_damage`, which decides what the groups do with the result.

use std::collections::BTreeMap;
use std::path::Path;

use super::batch::Chain;
use super::encryption::decrypt_streams;
use super::end_mark::EndMark;
use super::recovery::{Replay, SegmentFile, make};
use super::segment::{file_name, number_of};
use super::{RecoveredStream, Wal};
use crate::env::{Disk, Env, OpenMode};
use crate::sorted::Sort as _;
use crate::storage::StorageError;

/// What could be read of a damaged log.
#[derive(Debug, Default)]
pub struct SalvagedLog {
    /// What each stream holds. A lost entry has an empty payload.
    pub streams: BTreeMap<u64, RecoveredStream>,
    /// What the streams held before the first damage.
    pub before: BTreeMap<u64, RecoveredStream>,
    /// Whether `streams` has the last slots, floors and indexes. Otherwise it is an earlier state.
    pub is_complete: bool,
    segments: Vec<u64>,
    damaged: Vec<u64>,
}

impl Wal {
    /// Reads a log that may be damaged, and changes nothing. The log must not be open.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`], [`StorageError::NewerFormat`].
    pub fn salvage(disk: &dyn Disk, dir: &Path) -> Result<SalvagedLog, StorageError> {
        let names = disk.list(dir).map_err(|error| StorageError::io("list", dir, error))?;
        let mut segments: Vec<u64> = names.iter().filter_map(|name| number_of(name)).collect();
        segments.sort_small();
        let open = |number: u64| {
            let open = || SegmentFile::open(disk, dir, number, OpenMode::Read);
            unless_damaged(open().or_else(|_| open()))
        };

        let mut log = SalvagedLog::default();
        let end_mark = EndMark::read(disk, dir);
        let mut replay = Replay::until(end_mark);
        for number in &segments {
            let Some(segment) = open(*number)? else {
                log.note_damage(*number, &replay);
                continue;
            };
            let has_next = segments.contains(&(number + 1));
            let next = if has_next { open(number + 1)? } else { None };
            let end: Option<Chain> = next.map(|next| next.header.chain);

            let mut fresh = Replay::until(end_mark);
            let target = if log.is_complete { &mut replay } else { &mut fresh };
            let is_intact = unless_damaged(target.segment(segment, end))?.is_some();
            if fresh.has_begun() {
                replay = fresh;
            }
            log.is_complete = true;
            if !is_intact {
                log.note_damage(*number, &replay);
            } else if end.is_none() && Some(number) != segments.last() {
                log.note_damage(number + 1, &replay);
            }
        }
        if let Some(last) = segments.last().copied().filter(|_| log.is_complete)
            && replay.unreached_mark(last).is_some()
        {
            log.note_damage(last, &replay);
        }
        let mut streams = replay.contents();
        decrypt_streams(disk, &mut streams);
        decrypt_streams(disk, &mut log.before);
        Ok(SalvagedLog { streams, segments, ..log })
    }

    /// Replaces the log in `dir` by one that holds the streams of `log`. The damaged segments stay,
    /// with `.damaged` at the end of their names. The log must not be open.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    pub fn replace(env: &Env, dir: &Path, log: &SalvagedLog) -> Result<(), StorageError> {
        // The gap in the numbers keeps the log from opening until the old segments are gone.
        let last = log.segments.last().copied().unwrap_or(0);
        make(env, dir, last.saturating_add(2), &log.streams)?;

        let disk = env.disk();
        for number in &log.segments {
            let path = dir.join(file_name(*number));
            let done = if log.damaged.contains(number) {
                disk.rename(&path, &path.with_extension("log.damaged"))
            } else {
                disk.remove(&path)
            };
            done.map_err(|error| StorageError::io("remove", &path, error))?;
        }
        disk.sync_dir(dir).map_err(|error| StorageError::io("sync", dir, error))
    }
}

impl SalvagedLog {
    fn note_damage(&mut self, segment: u64, replay: &Replay) {
        if self.before.is_empty() {
            self.before = replay.contents();
        }
        self.damaged.push(segment);
        self.is_complete = false;
    }
}

fn unless_damaged<T>(result: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
    match result {
        Err(StorageError::Corrupt { .. }) => Ok(None),
        result => result.map(Some),
    }
}
