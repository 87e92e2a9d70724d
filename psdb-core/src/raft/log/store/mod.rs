//! The Raft log of one group, stored in the write-ahead log of the process.
//!
//! The engine appends entries here. Their records become part of the next batch of the shared log,
//! and the engine's callback runs when that batch is durable. Truncations, purges and votes go
//! through the same queue, so their order on disk is the order of the calls.
//!
//! ```text
//! purged | in the segments only .......... | tail: in memory, too ......... last |
//!                                          ^ moves right when the tail exceeds its bound
//! ```
//! The *tail* is the newest entries, as many as fit into a bound. It serves the applier and the
//! followers that keep up. Older entries are read from the segments when a slow follower needs
//! them, one message at a time. Only a leader with followers keeps the entries of earlier commits.
//!
//! Invariants:
//! 1. Entries are consecutive: the first follows `purged`, and appending follows the last.
//! 2. Votes are answered, and entries are acknowledged, only when they are durable.
//! 3. An entry is purged only when no checkpoint that recovery could choose needs it, even if the
//!    engine requests more ([`LogStore::allow_purge`]).
//! 4. The commit index is queued, and no caller waits for it: it is written with the next records.
//!    That is safe because a restarted replica serves no read before its leader has confirmed a
//!    later commit index.
//! 5. An entry leaves the tail only when it is durable, so the segments have it.
//!
//! **Not supported:** a bound on the entries that the engine reads at once when it applies them
//! after a restart.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader, StorageIOError};
use tokio::sync::{oneshot, watch};

use crate::codec::frame;
use crate::env::lock::{Mutex, rank};
use crate::raft::engine::{Engine, EngineError, Entry, EntrySize, LogId, Membership, Vote, cause};
use crate::storage::{DiskRoom, FileRoom, Record, RecoveredStream, StorageError, Wal};
use crate::transport::BoxFuture;
use crate::types::{GroupId, LogIndex, NodeId, PlantedBug, is_planted};

/// The slot of the vote in the group's stream of the write-ahead log.
pub(crate) const VOTE_SLOT: u8 = 0;
pub(crate) const COMMITTED_SLOT: u8 = 1;
/// The replica's number in Raft, if that is not the number of its node (`home`).
pub(crate) const REPLICA_SLOT: u8 = 2;

/// A replica that lacks more bytes of the log is far behind, however few entries these are.
const CATCH_UP_BYTES: u64 = 16 << 20;

#[derive(Debug, Default)]
struct Log {
    vote: Option<Vote>,
    /// The last known leader, which may be this replica, and its term.
    leader: Option<(u64, NodeId)>,
    /// The last change of members that was in the log when it was read.
    members: Option<Membership>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// The engine wants entries up to this one purged.
    purge_requested: Option<LogId>,
    /// No checkpoint needs entries up to this one.
    purge_allowed: Option<LogId>,
    /// The last entry, which may be purged.
    last: Option<LogId>,
    /// The last entry before a truncation, until the next entry is appended.
    truncated: Option<u64>,
    /// The newest entries. If some are missing here, they are durable.
    tail: BTreeMap<u64, Entry>,
    tail_bytes: usize,
    /// Entries below this index are durable.
    durable_below: u64,
    /// Whether entries were read for a follower since the last vote.
    has_followers: bool,
}

/// What other replicas are told about a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogSummary {
    /// The newest term in which this replica has voted.
    pub(crate) term: u64,
    /// The last known leader, which may be this replica, and its term.
    pub(crate) leader: Option<(u64, NodeId)>,
    pub(crate) last: Option<LogId>,
    pub(crate) committed: Option<LogId>,
}

/// The bounds of a group's log, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogBounds {
    /// The entries in one message to a follower.
    pub(crate) message: usize,
    /// The entries in memory.
    pub(crate) tail: usize,
}

/// The log of one group.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    stream: u64,
    wal: Wal,
    log: Arc<Mutex<Log, rank::GroupLog>>,
    bounds: LogBounds,
    /// The last entry that a follower needs, and that cannot be read.
    damaged_entry: watch::Sender<Option<u64>>,
}

impl LogStore {
    /// Rebuilds the log of `group` from its recovered records, and checks them.
    pub(crate) fn new(
        group: GroupId,
        wal: Wal,
        recovered: &RecoveredStream,
        bounds: LogBounds,
    ) -> Result<LogStore, frame::FrameError> {
        let mut log = Log::default();
        if let Some(bytes) = recovered.slots.get(&VOTE_SLOT) {
            log.set_vote(frame::decode(bytes)?);
        }
        if let Some(bytes) = recovered.slots.get(&COMMITTED_SLOT) {
            log.committed = Some(frame::decode(bytes)?);
        }
        if let Some((_, note)) = &recovered.floor {
            log.purged = Some(frame::decode(note)?);
        }
        log.last = log.purged;

        for (index, payload) in &recovered.entries {
            let entry: Entry = frame::decode(payload)?;
            if let EntryPayload::Membership(members) = &entry.payload {
                log.members = Some(Membership::new(Some(entry.log_id), members.clone()));
            }
            log.push(entry);
            log.durable_below = index + 1;
            log.trim_tail(bounds.tail);
        }

        // Bring the commit index between the purged and the last entry. If a torn batch has lost
        // committed entries, they were never acknowledged. Purged entries are always committed.
        let last = log.last;
        log.committed = log.committed.filter(|_| last.is_some()).min(last).max(log.purged);
        let (log, damaged_entry) = (Arc::new(Mutex::new(log)), watch::Sender::new(None));
        Ok(LogStore { stream: group.0, wal, log, bounds, damaged_entry })
    }

    /// Returns the last entry that a follower needs, and that cannot be read. The task that purges
    /// it resets this.
    pub(crate) fn damaged_entry(&self) -> watch::Sender<Option<u64>> {
        self.damaged_entry.clone()
    }

    /// Returns the last change of members that was in the log when it was read; `None` if it was
    /// purged.
    pub(crate) fn recovered_members(&self) -> Option<Membership> {
        self.log.lock().members.clone()
    }

    /// Makes this replica start as a follower, even if it was the leader. It may have lost its last
    /// entries, so it must not continue to lead in the same term.
    pub(crate) fn step_down(&self) {
        if let Some(vote) = &mut self.log.lock().vote {
            vote.committed = false;
        }
    }

    /// Returns whether `node` has won the election of the last vote.
    pub(crate) fn has_led(&self, node: NodeId) -> bool {
        self.log
            .lock()
            .vote
            .is_some_and(|vote| vote.committed && vote.leader_id.voted_for == Some(node))
    }

    /// Returns what other replicas are told about this log.
    pub(crate) fn summary(&self) -> LogSummary {
        let log = self.log.lock();
        let term = log.vote.map_or(0, |vote| vote.leader_id.term);
        LogSummary { term, leader: log.leader, last: log.last, committed: log.committed }
    }

    /// Returns the index of the last entry, even if it is purged.
    pub(crate) fn last_index(&self) -> Option<u64> {
        self.log.lock().last.map(|last| last.index)
    }

    /// As [`LogStore::last_index`], but entries count until they are replaced. The engine may
    /// truncate committed ones before it installs a snapshot that has them.
    pub(crate) fn reached(&self) -> Option<LogIndex> {
        let log = self.log.lock();
        log.last.map(|last| last.index).max(log.truncated).map(LogIndex)
    }

    /// Returns the first of the `count` entries up to `last` from which on all of them have at most
    /// `limit` bytes together; 0 if all `count` entries fit.
    pub(crate) fn first_within(&self, last: LogIndex, count: u64, limit: u64) -> LogIndex {
        let indexes = last.0.saturating_sub(count.saturating_sub(1))..=last.0;
        LogIndex(self.wal.within(self.stream, indexes, limit))
    }

    /// Returns whether the entries after `matched` have more than [`CATCH_UP_BYTES`].
    pub(crate) fn is_far_after(&self, matched: LogIndex) -> bool {
        let last = self.last_index().unwrap_or(0);
        // The last entry does not count: a large one is under way for a while, and that is no lag.
        let before_last = last.saturating_sub(1);
        matched.0 < before_last
            && self.wal.within(self.stream, matched.0 + 1..=before_last, CATCH_UP_BYTES) > 0
    }

    /// Returns whether the log's disk is so full that only deletions are allowed.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.room().is_nearly_full()
    }

    /// Returns the free space on the log's disk.
    pub(crate) fn room(&self) -> DiskRoom {
        self.wal.room()
    }

    /// Returns the space for the group's page file, which is on the log's disk.
    pub(crate) fn file_room(&self) -> FileRoom {
        self.wal.file_room()
    }

    /// Allows entries up to `applied` to be purged: all checkpoints that recovery could choose have
    /// them.
    ///
    /// If the engine has already requested it, they are purged now.
    pub(crate) fn allow_purge(&self, applied: Option<LogId>) -> Result<(), StorageError> {
        self.log.lock().purge_allowed = applied;
        self.purge_if_allowed()
    }

    /// Returns the last entry that is purged, or may be purged at any moment.
    pub(crate) fn may_begin_after(&self) -> LogIndex {
        let log = self.log.lock();
        LogIndex(log.purged.max(log.purge_allowed).map_or(0, |id| id.index))
    }

    /// Returns whether the last writes to the shared log were all of this group.
    pub(crate) fn is_only_writer(&self) -> bool {
        self.wal.is_only_writer(self.stream)
    }

    /// Returns the first entries of a range, as many as one message has. The first one has to be
    /// there.
    pub(crate) async fn some_entries(&self, range: Range<u64>) -> Result<Vec<Entry>, EngineError> {
        let first = range.start;
        let entries = self.entries(range, self.bounds.message).await?;
        if entries.first().is_none_or(|entry| entry.log_id.index != first) {
            return Err(read_failed(&io::Error::other(format!("the log lacks entry {first}"))));
        }
        Ok(entries)
    }

    /// Appends an entry now. The result waits until it is durable.
    pub(crate) fn append_one(
        &self,
        entry: Entry,
    ) -> impl Future<Output = Result<(), EngineError>> + use<> {
        let (done, durable) = oneshot::channel();
        self.submit([entry], move |result| drop(done.send(result)));
        async move {
            let result = durable.await.unwrap_or(Err(StorageError::Closed));
            result.map_err(|error| write_failed(&error))
        }
    }

    /// Makes an entry durable on this thread, if that takes little time. All earlier entries must
    /// be durable. After `None` nothing was appended. `meanwhile` is as for [`Wal::write_at_once`].
    pub(crate) fn append_at_once(
        &self,
        entry: &Entry,
        meanwhile: &mut dyn FnMut(),
    ) -> Option<Result<(), EngineError>> {
        if let Err(error) = self.wal.write_at_once(vec![self.record_of(entry)], meanwhile)? {
            return Some(Err(write_failed(&error)));
        }
        // Its caller applies it, so the tail need not have it.
        let mut log = self.log.lock();
        if !log.tail.is_empty() {
            log.set_tail(BTreeMap::new());
        }
        (log.last, log.truncated) = (Some(entry.log_id), None);
        log.durable_below = entry.log_id.index + 1;
        Some(Ok(()))
    }

    /// Sets the commit index in memory only. That is enough for an only member, whose whole log is
    /// committed.
    pub(crate) fn note_committed(&self, committed: Option<LogId>) {
        self.log.lock().set_committed(committed);
    }

    /// Purges all entries that no checkpoint needs. The engine must have stopped.
    pub(crate) fn purge_all(&self) -> Result<(), StorageError> {
        {
            let mut log = self.log.lock();
            log.purge_requested = log.purge_allowed;
        }
        self.purge_if_allowed()
    }

    /// Returns whether the checkpoints allow to purge the entry at `index`.
    pub(crate) fn may_purge(&self, index: u64) -> bool {
        self.log.lock().purge_allowed.is_some_and(|allowed| allowed.index >= index)
    }

    /// Purges the entries that neither the engine nor a checkpoint needs.
    fn purge_if_allowed(&self) -> Result<(), StorageError> {
        // The engine and a checkpoint may purge at the same time. The lock is held until the record
        // is queued, because the shared log refuses a lower floor after a higher one.
        let mut log = self.log.lock();
        let Some(through) = log.purge_requested.min(log.purge_allowed) else { return Ok(()) };
        if Some(through) <= log.purged {
            return Ok(());
        }
        let kept = log.tail.split_off(&(through.index + 1));
        log.set_tail(kept);
        log.purged = Some(through);
        log.last = log.last.max(log.purged);

        // No caller waits for this record. If a power loss destroys it, the next start replays
        // more.
        let note = frame::encode(&through);
        let purge = Record::Purge { stream: self.stream, through: through.index, note };
        self.wal.submit_lazy(vec![purge])
    }

    /// Appends entries, and calls `done` when they are durable.
    fn submit(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        done: impl FnOnce(Result<(), StorageError>) + Send + 'static,
    ) {
        let mut records = Vec::new();
        let mut next = 0;
        {
            let mut log = self.log.lock();
            for entry in entries {
                records.push(self.record_of(&entry));
                next = entry.log_id.index + 1;
                log.push(entry);
            }
        }

        let log = self.log.clone();
        let limit = self.bounds.tail;
        self.wal.submit(records, move |result| {
            if result.is_ok() {
                let mut log = log.lock();
                log.durable_below = log.durable_below.max(next);
                log.trim_tail(limit);
            }
            done(result);
        });
    }

    fn record_of(&self, entry: &Entry) -> Record {
        let payload = frame::encode_sized(frame::VERSION, entry, entry.size_bytes());
        Record::Append { stream: self.stream, index: entry.log_id.index, payload }
    }

    fn slot(&self, slot: u8, payload: Bytes) -> Vec<Record> {
        vec![Record::Slot { stream: self.stream, slot, payload }]
    }

    /// Returns the entries of a range that exist, up to `limit` bytes but at least one.
    #[inline(never)]
    fn entries(
        &self,
        range: Range<u64>,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<Entry>, EngineError>> {
        Box::pin(async move {
            let mut entries = Vec::new();
            let mut bytes = 0;
            let mut next = range.start;
            loop {
                // Finish with the tail, or find out which entries are only in the segments.
                let older = {
                    let log = self.log.lock();
                    let tail = log.tail_start();
                    // The segments may still have entries that are purged here.
                    next = next.max(log.purged.map_or(0, |purged| purged.index + 1));
                    if next >= tail {
                        let tail = log.tail.range(next..range.end.max(next));
                        let tail = tail.map(|(_, entry)| entry.clone());
                        extend_within(&mut entries, &mut bytes, limit, tail);
                        return Ok(entries);
                    }
                    next..tail.min(range.end)
                };
                if older.is_empty() || bytes >= limit {
                    return Ok(entries);
                }

                let read = self.wal.read(self.stream, older, limit - bytes).await;
                let read = read.map_err(|error| read_failed(&error))?;
                if read.is_empty() {
                    return Ok(entries);
                }
                for (index, payload) in read {
                    let entry: Entry =
                        frame::decode(&payload).map_err(|error| read_failed(&error))?;
                    extend_within(&mut entries, &mut bytes, limit, [entry]);
                    if bytes > limit {
                        return Ok(entries);
                    }
                    next = index + 1;
                }
            }
        })
    }
}

/// Appends `more` entries as long as all have at most `limit` bytes together, but at least one.
fn extend_within(
    entries: &mut Vec<Entry>,
    bytes: &mut usize,
    limit: usize,
    more: impl IntoIterator<Item = Entry>,
) {
    for entry in more {
        *bytes = bytes.saturating_add(entry.size_bytes());
        if *bytes > limit && !entries.is_empty() {
            break;
        }
        entries.push(entry);
    }
}

impl Log {
    /// Returns the index of the first entry in memory, or the next index if there is none.
    fn tail_start(&self) -> u64 {
        let next = self.last.map_or(0, |last| last.index + 1);
        self.tail.first_key_value().map_or(next, |(first, _)| *first)
    }

    fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
        self.has_followers = false;
        if vote.committed {
            self.leader = vote.leader_id.voted_for.map(|leader| (vote.leader_id.term, leader));
        }
    }

    fn set_committed(&mut self, committed: Option<LogId>) {
        // The applier has got the entries that were committed before.
        if let Some(before) = std::mem::replace(&mut self.committed, committed)
            && !self.has_followers
        {
            self.trim_tail_below(before.index + 1, 0);
        }
    }

    fn push(&mut self, entry: Entry) {
        (self.last, self.truncated) = (Some(entry.log_id), None);
        self.tail_bytes += entry.size_bytes();
        self.tail.insert(entry.log_id.index, entry);
    }

    /// Drops the oldest durable entries of the tail until it has no more than `limit` bytes.
    fn trim_tail(&mut self, limit: usize) {
        self.trim_tail_below(u64::MAX, limit);
    }

    /// As [`Log::trim_tail`], but keeps the entries from `index` on.
    fn trim_tail_below(&mut self, index: u64, limit: usize) {
        let kept = index.min(self.durable_below);
        while self.tail_bytes > limit {
            let Some(oldest) = self.tail.first_entry().filter(|oldest| *oldest.key() < kept) else {
                break;
            };
            self.tail_bytes -= oldest.remove().size_bytes();
        }
    }

    /// Replaces the tail.
    fn set_tail(&mut self, tail: BTreeMap<u64, Entry>) {
        self.tail_bytes = tail.values().map(EntrySize::size_bytes).sum();
        self.tail = tail;
    }
}

fn read_failed(error: &(impl std::error::Error + 'static)) -> EngineError {
    StorageIOError::read_logs(cause(error)).into()
}

fn write_failed(error: &StorageError) -> EngineError {
    StorageIOError::write_logs(cause(error)).into()
}

impl RaftLogReader<Engine> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, EngineError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.entries(start..end, usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, EngineError> {
        self.log.lock().has_followers = true;
        if let Ok(entries) = self.entries(start..end, self.bounds.message).await {
            return Ok(entries);
        }
        // A later entry may be the damaged one, or one read was wrong.
        let first = self.entries(start..start + 1, usize::MAX).await;
        if first.is_err() {
            self.damaged_entry.send_modify(|last| *last = Some(start).max(*last));
        }
        Ok(first.unwrap_or_default())
    }
}

impl RaftLogStorage<Engine> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<Engine>, EngineError> {
        let log = self.log.lock();
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: log.last })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), EngineError> {
        let records = self.slot(VOTE_SLOT, frame::encode(vote));
        if is_planted(PlantedBug::VoteNotSynced) {
            self.log.lock().set_vote(*vote);
            return self.wal.submit_lazy(records).map_err(|error| write_failed(&error));
        }
        self.wal.write(records).await.map_err(|error| StorageIOError::write_vote(cause(&error)))?;
        self.log.lock().set_vote(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, EngineError> {
        Ok(self.log.lock().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), EngineError> {
        if let Some(committed) = committed {
            self.wal
                .submit_lazy(self.slot(COMMITTED_SLOT, frame::encode(&committed)))
                .map_err(|error| write_failed(&error))?;
        }
        self.note_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, EngineError> {
        Ok(self.log.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<Engine>,
    ) -> Result<(), EngineError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.submit(entries, move |result| {
            callback.log_io_completed(result.map_err(|error| io::Error::other(error.to_string())));
        });
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), EngineError> {
        // The new last entry is in the tail or in the segments, or it is purged.
        let before = match log_id.index.checked_sub(1) {
            Some(before) => self.entries(before..log_id.index, usize::MAX).await?.pop(),
            None => None,
        };
        {
            let mut log = self.log.lock();
            log.tail.split_off(&log_id.index);
            let kept = std::mem::take(&mut log.tail);
            log.set_tail(kept);
            log.truncated = log.truncated.max(log.last.map(|last| last.index));
            log.last = before.map(|entry| entry.log_id).or(log.purged);
        }

        let record = Record::Truncate { stream: self.stream, from: log_id.index };
        self.wal.write(vec![record]).await.map_err(|error| write_failed(&error))?;

        // All entries that were appended before the truncation have been written by now.
        let mut log = self.log.lock();
        log.durable_below = log.durable_below.min(log_id.index);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), EngineError> {
        {
            let mut log = self.log.lock();
            log.purge_requested = log.purge_requested.max(Some(log_id));
        }
        self.purge_if_allowed().map_err(|error| write_failed(&error))
    }
}

#[cfg(test)]
mod tests;
