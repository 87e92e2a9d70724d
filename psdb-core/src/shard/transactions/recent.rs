//! The recent changes of a shard, against which the reads of transactions are tested.
//!
//! A replica always lists the changes of its newest entry. It keeps earlier ones only while
//! transactions read here. If they take too much memory it drops their documents first, and then
//! the oldest changes. Reads from before the beginning of the list count as changed.
//!
//! Invariant: only the changes of the newest entry are equal on all replicas, so `apply` looks at
//! no others.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::conflict::{Change, KEPT_BYTES, MAX_RUNS, ReadSet};
use crate::env::lock::{Mutex, rank};
use crate::raft::Position;
use crate::shard::database::Effect;
use crate::types::{DatabaseId, Limits, LogIndex, PlantedBug, Timestamp, is_planted};

/// The most bytes of documents from earlier entries.
const MAX_BYTES: usize = 8 << 20;
/// The most changes of earlier entries; they take 10 MiB.
const MAX_CHANGES: usize = 250_000;

/// The recent changes of one replica. Clones share them. No lambda runs under the lock, and a
/// public `Shard` has to stay `UnwindSafe`.
#[derive(Clone, Default)]
pub(crate) struct Recent(Arc<AssertUnwindSafe<Mutex<List, rank::RecentChanges>>>);

#[derive(Default)]
struct List {
    changes: VecDeque<(LogIndex, Change)>,
    /// It has all changes after this entry; `None` before the first use.
    complete_after: Option<LogIndex>,
    /// The newest entry with a change.
    newest: LogIndex,
    /// How many more bytes of documents that entry may keep.
    room: usize,
    /// How many of the oldest changes have no documents any more.
    stripped: usize,
    bytes: usize,
    /// Whether earlier entries are needed, and whether their documents are.
    changes_wanted: Wanted,
    documents_wanted: Wanted,
}

/// Whether a transaction that has read here may still be open.
#[derive(Default)]
struct Wanted {
    has_read: bool,
    until: Timestamp,
}

impl Wanted {
    fn at(&mut self, time: Timestamp) -> bool {
        if std::mem::take(&mut self.has_read) {
            let kept_millis = Limits::TRANSACTION_TIME.as_millis() as u64;
            self.until = Timestamp(time.0.saturating_add(kept_millis));
        }
        time < self.until
    }
}

impl Recent {
    /// Lists the effects of a commit.
    pub(in crate::shard) fn note(&self, at: Position, database: DatabaseId, effects: &[Effect]) {
        let mut list = self.0.lock();
        list.begin(at);
        for effect in effects.iter().filter(|effect| effect.before != effect.after) {
            let change = Change::of(database, effect, &mut list.room);
            list.bytes += change.size_bytes();
            list.changes.push_back((at.index, change));
        }
    }

    /// Lists a change of all documents of a database.
    pub(in crate::shard) fn note_all(&self, at: Position, database: DatabaseId) {
        let mut list = self.0.lock();
        list.begin(at);
        list.changes.push_back((at.index, Change::of_all(database)));
    }

    /// Keeps the changes after the entry `applied`, for as long as a transaction may take. Only
    /// filters need their documents.
    pub(crate) fn watch(&self, applied: LogIndex, has_filters: bool) {
        let mut list = self.0.lock();
        list.complete_after.get_or_insert(applied);
        list.changes_wanted.has_read = true;
        list.documents_wanted.has_read |= has_filters;
    }

    /// Whether it is certain that no change after the entry `since` meets the reads, up to the
    /// entry `applied` at least.
    pub(crate) fn is_unchanged(&self, reads: &ReadSet, since: LogIndex, applied: LogIndex) -> bool {
        since >= applied || reads.reads().is_empty() || self.passes(reads, since, true)
    }

    /// Whether no change of the entry that is being applied meets the reads.
    pub(super) fn is_unchanged_in(&self, reads: &ReadSet, entry: LogIndex) -> bool {
        self.passes(reads, LogIndex(entry.0.saturating_sub(1)), false)
    }

    fn passes(&self, reads: &ReadSet, since: LogIndex, needs_earlier_entries: bool) -> bool {
        let list = self.0.lock();
        if needs_earlier_entries
            && list.complete_after.is_none_or(|first| first > since)
            && !is_planted(PlantedBug::ShortListAccepted)
        {
            return false;
        }

        let (mut to_filter, mut runs) = (Vec::new(), 0);
        for (_, change) in list.changes.iter().rev().take_while(|(index, _)| *index > since) {
            let filters = reads.filters_on(change.database);
            runs += filters;
            if reads.meets_by_id(change) || runs > MAX_RUNS {
                return false;
            }
            to_filter.extend((filters > 0).then(|| change.clone()));
        }
        drop(list);
        !to_filter.iter().any(|change| reads.meets(change))
    }
}

impl List {
    /// Drops what is too old, if a new entry begins.
    fn begin(&mut self, Position { index, time, .. }: Position) {
        if index == self.newest {
            return;
        }
        let before = LogIndex(index.0.saturating_sub(1));
        self.complete_after.get_or_insert(before);
        (self.newest, self.room) = (index, KEPT_BYTES);

        if !self.changes_wanted.at(time) {
            self.changes.clear();
            self.changes.shrink_to(1_024);
            (self.complete_after, self.stripped, self.bytes) = (Some(before), 0, 0);
        }

        let max_bytes = if self.documents_wanted.at(time) { MAX_BYTES } else { 0 };
        while self.bytes > max_bytes
            && let Some((_, change)) = self.changes.get_mut(self.stripped)
        {
            self.bytes -= change.size_bytes();
            change.documents = None;
            self.stripped += 1;
        }
        while self.changes.len() > MAX_CHANGES
            && let Some((index, change)) = self.changes.pop_front()
        {
            self.bytes -= change.size_bytes();
            self.stripped = self.stripped.saturating_sub(1);
            self.complete_after = self.complete_after.max(Some(index));
        }
    }
}
