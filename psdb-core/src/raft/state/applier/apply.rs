//! Applies entries in steps: on the async thread while that needs no disk, else on a blocking one.

use std::sync::atomic::Ordering;

use super::{Applier, ApplierCore, CHANGES_WITHOUT_READS, LOCK_ATTEMPT_TIMEOUT, index_of};
use crate::env::lending::is_thread_lent;
use crate::raft::engine::{Entry, EntrySize as _, LogId};
use crate::raft::state::give_back;
use crate::raft::state::replica::{ApplyRound, ReplicaState};
use crate::raft::state::state_machine::StateError;
use crate::storage::{DiskRoom, StorageError, Store};

/// The largest entry that may read its pages on the thread of its caller.
const LENT_ENTRY_BYTES: usize = 2 << 10;

/// What a replica needs after entries were applied.
struct DueWork {
    is_checkpoint_due: bool,
    /// By how many bytes the page file will grow.
    unallocated_bytes: u64,
}

impl DueWork {
    fn of(replica: &ReplicaState) -> DueWork {
        DueWork {
            is_checkpoint_due: replica.is_checkpoint_due(),
            unallocated_bytes: replica.unallocated_bytes(),
        }
    }
}

impl Applier {
    /// Applies entries, and pauses between them for the checkpoints that a nearly full disk needs.
    pub(super) async fn apply_paced(
        &self,
        entries: Vec<Entry>,
    ) -> Result<ApplyRound, (LogId, StateError)> {
        let mut room = self.room();
        if room.is_nearly_full() {
            self.0.limit_log(&entries, room);
        }

        let mut is_brief = self.0.is_likely_in_memory()
            || is_thread_lent() && matches!(&entries[..], [entry] if self.0.reads_few_pages(entry));
        let mut round = ApplyRound::new(entries);
        while let Some(next) = round.next() {
            if give_back::is_due(room, self.page_use()) {
                Box::pin(self.give_back()).await.map_err(|error| (next, error))?;
            }

            let pages = give_back::step_pages(room, self.page_use());
            if std::mem::take(&mut is_brief) {
                // If no entry waits long for the disk, this is faster than another thread.
                self.0.apply_in_memory(&mut round, pages, false)?;
            } else {
                let shared = self.0.clone();
                let step = move || shared.apply(&mut round, pages).map(|()| round);
                round = self.0.place.env.blocking(step).await?;
            }
            if round.next().is_some() {
                room = self.room();
            }
        }
        Ok(round)
    }

    /// Applies the entries of the log up to `last` to a state that is not the replica's yet.
    pub(super) async fn catch_up(
        &self,
        mut new: ReplicaState,
        last: Option<LogId>,
    ) -> Result<ReplicaState, StateError> {
        while new.applied() != last {
            let next = new.applied().map_or(0, |id| id.index + 1);
            let entries = self.0.log.some_entries(next..index_of(last).0 + 1).await;
            let entries = entries.map_err(|error| StorageError::Refused {
                reason: format!("the entries that follow the snapshot cannot be read: {error}"),
            })?;
            let limits = self.0.limits;
            let work = move || new.apply(entries, limits).map(|_answers| new).map_err(|(_, it)| it);
            new = self.0.place.env.blocking(work).await?;
        }
        Ok(new)
    }
}

impl ApplierCore {
    /// Returns whether entries can probably be applied without waiting for the disk.
    pub(super) fn is_likely_in_memory(&self) -> bool {
        let unwritten = self.numbers.unwritten_pages.load(Ordering::Relaxed);
        self.numbers.changes_without_reads.load(Ordering::Relaxed) >= CHANGES_WITHOUT_READS
            && !self.needs_disk(unwritten)
    }

    /// Returns whether `entry` may be applied on the thread of its caller: it is small, so it reads
    /// few pages, and none has to be written first.
    pub(super) fn reads_few_pages(&self, entry: &Entry) -> bool {
        let unwritten = self.numbers.unwritten_pages.load(Ordering::Relaxed);
        entry.size_bytes() <= LENT_ENTRY_BYTES && self.place.cache.surplus(unwritten) == 0
    }

    /// Returns whether a change may have to read pages, or has to write some ahead.
    fn needs_disk(&self, unwritten: usize) -> bool {
        self.place.cache.was_full() || self.place.cache.surplus(unwritten) > 0
    }

    /// Asks for a checkpoint whenever entries have taken a quarter of this replica's share.
    fn limit_log(&self, entries: &[Entry], room: DiskRoom) {
        let bytes = entries.iter().map(|entry| entry.size_bytes() as u64).sum();
        if self.paced_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > room.share_bytes() / 4 {
            self.paced_bytes.store(0, Ordering::Relaxed);
            self.checkpoint_due.notify_one();
        }
    }

    /// Applies entries on an async thread, as long as that does not wait for the disk, and until
    /// they have changed `pages` pages. With `hides`, readers keep the state from before them.
    pub(super) fn apply_in_memory(
        &self,
        round: &mut ApplyRound,
        pages: u64,
        hides: bool,
    ) -> Result<(), (LogId, StateError)> {
        let _guard = self.panic_guard.guard();
        let _file_use = self.begin_file_use().map_err(|error| failed_before(round, error))?;
        let Some(mut replica) = self.replica.try_write_for(LOCK_ATTEMPT_TIMEOUT) else {
            return Ok(());
        };
        if hides {
            replica.hide_changes();
        }

        let limit = replica.trees().changed_pages() + pages;
        let must_pause = |trees: &Store| {
            trees.changed_pages() >= limit || self.needs_disk(trees.unwritten_pages())
        };
        let applied = replica.apply_some(round, self.limits, &must_pause);
        if hides && applied.is_ok() {
            // The next write needs this view, and has no time to spare.
            drop(replica.view());
        }

        self.numbers.update(&mut replica);
        let due = DueWork::of(&replica);
        drop(replica);
        self.announce(&due);
        applied
    }

    /// Applies entries on a blocking thread, until they have changed `pages` pages.
    pub(super) fn apply(
        &self,
        round: &mut ApplyRound,
        mut pages: u64,
    ) -> Result<(), (LogId, StateError)> {
        let _guard = self.panic_guard.guard();
        let _file_use = self.begin_file_use().map_err(|error| failed_before(round, error))?;

        while round.next().is_some() && pages > 0 {
            self.write_ahead().map_err(|error| failed_before(round, error))?;
            let (applied, due) = self.change_slowly(|replica| {
                let limit = replica.trees().changed_pages() + pages;
                let must_pause = |trees: &Store| {
                    trees.changed_pages() >= limit
                        || self.waiting_callers.load(Ordering::Relaxed) > 0
                        || self.place.cache.surplus(trees.unwritten_pages()) > 0
                };
                let applied = replica.apply_some(round, self.limits, &must_pause);
                pages = limit.saturating_sub(replica.trees().changed_pages());
                (applied, DueWork::of(replica))
            });
            self.announce(&due);
            applied?;
        }
        Ok(())
    }

    /// Writes pages ahead of the next checkpoint until the cache holds few enough. The replica is
    /// locked only to choose the pages, and to release them afterwards.
    pub(super) fn write_ahead(&self) -> Result<(), StorageError> {
        let unwritten = self.numbers.unwritten_pages.load(Ordering::Relaxed);
        if self.place.cache.surplus(unwritten) == 0 {
            return Ok(());
        }
        let _write_ahead = self.write_ahead_lock.lock();
        loop {
            let surplus = self.change(|replica| replica.trees().surplus());
            let Some(mut surplus) = surplus else { return Ok(()) };
            surplus.write()?;
            self.change(|replica| replica.trees().let_go(surplus));
        }
    }

    /// Notifies the tasks whose work is due now that entries were applied.
    fn announce(&self, due: &DueWork) {
        if due.is_checkpoint_due {
            self.checkpoint_due.notify_one();
        }
        if self.needs_compaction() {
            self.compaction_due.notify_one();
        }
        self.file_room.claim(due.unallocated_bytes);
    }
}

/// An error that happened before the next entry of a round.
fn failed_before(round: &ApplyRound, error: StorageError) -> (LogId, StateError) {
    (round.next().unwrap_or_default(), error.into())
}
