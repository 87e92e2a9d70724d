//! The state of one replica: its state machine, its Raft state and its page file.
//!
//! ```text
//! entries ─▶ apply ─▶ sessions ─▶ machine ─▶ trees of the store      in memory
//!                                              │ freeze: flush, begin a checkpoint, snapshot
//!                                              ▼
//!                                            the page file           durable, named by its note
//! ```
//! All changes of one entry are in the trees before the next entry begins. The trees are frozen for
//! a checkpoint between two entries. So a page file has the state after a whole number of entries.
//!
//! Invariants:
//! 1. After an error, no entry is applied and no checkpoint is begun any more: an entry may have
//!    been applied in part.
//! 2. The group's time (`RaftState::time`) never goes back, whatever the proposers' clocks do.
//! 3. After [`ReplicaState::hide_changes`], views show the earlier state and its last entry.
//!
//! **See also:** `applier` for locking, for writing pages ahead and for writing checkpoints.

use std::path::PathBuf;

use bytes::Bytes;
use openraft::EntryPayload;

use super::compactor::{ONE_HALF, ONE_SIXTEENTH};
use super::level::clock_jump;
use super::machine::{Machine, MachineKind, MachineView};
use super::raft_state::{RaftState, applied_of};
use super::scope::ScopedId;
use super::sessions::{Recall, SessionLimits};
use super::state_machine::{Position, StateError};
use super::{label, tree_stream};
use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::raft::engine::snapshot_file::SnapshotFile;
use crate::raft::engine::{Answers, Batch, Entry, LogId, SnapshotMeta, snapshot_file};
use crate::storage::{Checkpoint, Draft, PAGE_BYTES, PageCache, Snapshot, StorageError, Store};
use crate::types::{Feature, GroupId, LogIndex, Term, Timestamp};

/// How many pages of dropped trees are freed before each checkpoint, and at most with a round of
/// entries. A round frees as many as it has copied, and leaves the rest to the compactor.
const FREED_PER_ROUND: usize = 64;

/// A checkpoint is due after this many bytes of log.
const CHECKPOINT_BYTES: u64 = 32 << 20;

/// A replica keeps its digest after each entry whose index is a multiple of this. So replicas that
/// are never at the same entry can be compared, too.
const DIGEST_INTERVAL: u64 = 1_024;
/// How many such digests it keeps.
const KEPT_DIGESTS: usize = 8;

/// Digests of a state, each with its log index.
pub(crate) type Digests = Vec<(u64, u64)>;

/// The ending of a page file until its first checkpoint ([`ReplicaPlace::part`]).
pub(crate) const NEW_FILE: &str = "new";

/// Where a group's page file is.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaPlace {
    pub(crate) env: Env,
    pub(crate) dir: PathBuf,
    pub(crate) group: GroupId,
    pub(crate) cache: PageCache,
}

impl ReplicaPlace {
    /// Returns the path of the page file.
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(snapshot_file::page_file(self.group))
    }

    /// Makes an empty page file without its final name. `ending` tells the purposes of such files
    /// apart. It is compressed from the beginning if the group's present file is.
    pub(crate) fn draft(&self, ending: &str) -> Result<(Store, Draft), StorageError> {
        let disk = self.env.disk();
        let (mut trees, draft) =
            Store::draft(disk, &self.part(ending), &self.path(), self.cache.clone())?;
        if Store::is_file_compressed(&**disk, &self.path()) {
            trees.compress().inspect_err(|_| draft.abandon())?;
        }
        Ok((trees, draft))
    }

    /// Returns the path of an incomplete file of the group. The next start removes it.
    pub(crate) fn part(&self, ending: &str) -> PathBuf {
        self.dir.join(format!("g{}-{ending}.part", self.group.0))
    }
}

/// How much a compaction of the page file would help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompactionNeed {
    None,
    /// The free space is worth the work only while the disk is nearly full.
    Low,
    /// The free space is worth the work at any time.
    High,
}

/// The state of one replica.
pub(crate) struct ReplicaState {
    place: ReplicaPlace,
    machine: Box<dyn Machine>,
    raft_state: RaftState,
    trees: Store,
    /// Gives a new page file its final name; `None` once it has that name.
    pub(crate) draft: Option<Draft>,
    /// How many bytes of commands were applied since the last checkpoint was begun.
    command_bytes: u64,
    /// Whether a step has failed or is under way.
    is_broken: bool,
    /// Whether an entry has failed or is under way, so that it may be applied in part.
    is_torn: bool,
    digests: Digests,
    /// The present state, if there was a reader since the last change.
    view: Mutex<Option<MachineView>, rank::ReplicaView>,
    /// The last entry and the state that readers get, while later changes are hidden.
    shown: Option<(Option<LogId>, MachineView)>,
}

/// The entries that are still to be applied, in order, and the answers of those that were applied.
#[derive(Default)]
pub(crate) struct ApplyRound {
    left: std::vec::IntoIter<Entry>,
    answers: Vec<Answers>,
}

impl ApplyRound {
    pub(crate) fn new(entries: Vec<Entry>) -> ApplyRound {
        let answers = Vec::with_capacity(entries.len());
        ApplyRound { left: entries.into_iter(), answers }
    }

    /// Returns the id of the next entry.
    pub(crate) fn next(&self) -> Option<LogId> {
        self.left.as_slice().first().map(|entry| entry.log_id)
    }

    pub(crate) fn into_answers(self) -> Vec<Answers> {
        self.answers
    }
}

/// A checkpoint that was begun. Its trees do not change any more.
pub(crate) struct FrozenState {
    pub(crate) meta: SnapshotMeta,
    pub(crate) checkpoint: Checkpoint,
    /// The trees at the moment of the checkpoint.
    pub(crate) trees: Snapshot,
}

impl ReplicaState {
    /// Opens the group's page file at its last checkpoint, or begins a new one.
    pub(crate) fn open(
        kind: MachineKind,
        place: &ReplicaPlace,
    ) -> Result<ReplicaState, StateError> {
        let disk = place.env.disk();
        snapshot_file::remove_leftovers(&**disk, &place.dir, place.group)
            .map_err(|error| StorageError::io("remove leftovers in", &place.dir, error))?;
        if !snapshot_file::has_page_file(&**disk, &place.dir, place.group)? {
            let (trees, draft) = place.draft(NEW_FILE)?;
            return ReplicaState::assemble(kind, place, trees, Some(draft));
        }

        let path = place.path();
        let (trees, opened) = Store::open_with(&**disk, &path, &place.cache, true)?;
        for damage in &opened.damage {
            tracing::warn!(group = %place.group, %damage, "recovery skipped a damaged checkpoint");
        }
        ReplicaState::assemble(kind, place, trees, None)
    }

    /// Makes a page file from a snapshot of another replica. It has the name for `ending` until
    /// [`ReplicaState::publish`].
    pub(crate) fn load(
        kind: MachineKind,
        (place, ending): (&ReplicaPlace, &str),
        meta: &SnapshotMeta,
        received: &SnapshotFile,
    ) -> Result<ReplicaState, StateError> {
        // Load the trees, and check that they are the state that the snapshot promises.
        let (mut trees, draft) = place.draft(ending)?;
        let mut inspector = (kind.inspector)();
        let mut inspect =
            |tree: &[u8], key: &[u8], value: &Bytes| inspector.entry(tree, key, value);
        let read = received.read_body(|body| tree_stream::load(body, &mut trees, &mut inspect));
        let (_, loaded) = read.map_err(|source| StateError::Snapshot { action: "read", source })?;
        loaded?;
        let mut replica = ReplicaState::assemble(kind, place, trees, Some(draft))?;
        inspector.finish(&*replica.machine)?;
        if replica.raft_state.applied != meta.last_log_id {
            let [found, wanted] =
                [replica.applied(), meta.last_log_id].map(Option::unwrap_or_default);
            let reason = format!("it ends at entry {found}, not at {wanted}");
            return Err(StateError::Decode { what: "a snapshot", reason });
        }

        let note = replica.raft_state.note();
        replica.trees.checkpoint(&note)?;
        Ok(replica)
    }

    /// As [`ReplicaState::load`], from a checkpoint of this replica.
    pub(crate) fn copy(
        kind: MachineKind,
        (place, ending): (&ReplicaPlace, &str),
        checkpoint: &Snapshot,
    ) -> Result<ReplicaState, StateError> {
        let (mut trees, draft) = place.draft(ending)?;
        if checkpoint.is_compressed() {
            trees.compress()?;
        }
        for tree in checkpoint.trees() {
            for entry in checkpoint.iter(tree) {
                let (key, value) = entry?;
                trees.insert(tree, &key, &value)?;
            }
        }
        ReplicaState::assemble(kind, place, trees, Some(draft))
    }

    /// Builds the state that is in `trees`, after a check of all their entries.
    pub(crate) fn inspect(
        kind: MachineKind,
        place: &ReplicaPlace,
        (trees, draft): (Store, Draft),
    ) -> Result<ReplicaState, StateError> {
        let mut inspector = (kind.inspector)();
        let snapshot = trees.snapshot();
        for tree in snapshot.trees() {
            for entry in snapshot.iter(tree) {
                let (key, value) = entry?;
                inspector.entry(tree, &key, &value)?;
            }
        }
        drop(snapshot);
        let replica = ReplicaState::assemble(kind, place, trees, Some(draft))?;
        inspector.finish(&*replica.machine)?;
        Ok(replica)
    }

    /// Replaces the group's page file with the loaded one, durably and in one step.
    pub(crate) fn publish(&mut self) -> Result<(), StateError> {
        // With two checkpoints of this state, neither superblock needs the log before it.
        while let Some(frozen) = self.freeze()? {
            frozen.checkpoint.write()?;
        }
        Ok(self.draft.take().map_or(Ok(()), |draft| draft.publish())?)
    }

    /// Builds the state that is in `trees`.
    pub(crate) fn assemble(
        kind: MachineKind,
        place: &ReplicaPlace,
        trees: Store,
        draft: Option<Draft>,
    ) -> Result<ReplicaState, StateError> {
        let snapshot = trees.snapshot();
        label::check(&snapshot, place)?;
        let mut machine = (kind.open)(&snapshot)?;
        let raft_state = RaftState::open(&snapshot)?;
        if raft_state.level > 0 {
            machine.raise(raft_state.level, raft_state.time);
        }
        Ok(ReplicaState {
            place: place.clone(),
            machine,
            raft_state,
            trees,
            draft,
            command_bytes: 0,
            is_broken: false,
            is_torn: false,
            digests: Digests::new(),
            view: Mutex::new(None),
            shown: None,
        })
    }

    pub(crate) fn applied(&self) -> Option<LogId> {
        self.raft_state.applied
    }

    pub(crate) fn membership(&self) -> crate::raft::engine::Membership {
        self.raft_state.membership.clone()
    }

    pub(crate) fn machine(&self) -> &dyn Machine {
        &*self.machine
    }

    /// Returns the present state.
    pub(crate) fn view(&self) -> MachineView {
        let mut view =
            self.view.lock().get_or_insert_with(|| self.machine.view(&self.trees)).clone();
        view.is_torn = self.is_torn;
        view
    }

    /// Returns the present state and its log index.
    pub(crate) fn view_at(&self) -> (LogIndex, MachineView) {
        let view = self.shown.as_ref().map_or_else(|| self.view(), |(_, view)| view.clone());
        (self.shown_index(), view)
    }

    /// Returns the last entry that readers see.
    fn last_shown(&self) -> Option<LogId> {
        self.shown.as_ref().map_or(self.raft_state.applied, |(last, _)| *last)
    }

    /// Returns the index of the last entry that readers see.
    pub(crate) fn shown_index(&self) -> LogIndex {
        LogIndex(self.last_shown().map_or(0, |id| id.index))
    }

    /// Lets readers have the present state until [`ReplicaState::show_changes`]. Pages that are
    /// changed meanwhile have to be copied.
    pub(crate) fn hide_changes(&mut self) {
        self.shown = Some((self.raft_state.applied, self.view()));
    }

    /// Lets readers have the newest state again.
    pub(crate) fn show_changes(&mut self) {
        self.shown = None;
    }

    /// Applies entries in order.
    pub(crate) fn apply(
        &mut self,
        entries: Vec<Entry>,
        limits: SessionLimits,
    ) -> Result<Vec<Answers>, (LogId, StateError)> {
        let mut round = ApplyRound::new(entries);
        self.apply_some(&mut round, limits, &|_| false)?;
        Ok(round.answers)
    }

    /// Applies the next entry of a round, and more entries until `must_pause` returns true.
    pub(crate) fn apply_some(
        &mut self,
        round: &mut ApplyRound,
        limits: SessionLimits,
        must_pause: &dyn Fn(&Store) -> bool,
    ) -> Result<(), (LogId, StateError)> {
        // Without this view, pages that no reader uses are changed in place.
        *self.view.get_mut() = None;

        let changed_before = self.trees.changed_pages();
        for entry in round.left.by_ref() {
            let log_id = entry.log_id;
            self.check_usable().map_err(|error| (log_id, error))?;
            self.is_torn = true;
            let before = self.raft_state.applied;
            let applied = self.run_or_break(|replica| replica.apply_entry(entry, limits));
            if applied.is_err() {
                // No reader may conclude that the state has all of this entry.
                self.raft_state.applied = before;
            }
            round.answers.push(applied.map_err(|error| (log_id, error))?);
            self.is_torn = false;
            if log_id.index.is_multiple_of(DIGEST_INTERVAL) {
                self.digests = self.digests();
                self.digests.drain(..self.digests.len().saturating_sub(KEPT_DIGESTS));
            }
            if must_pause(&self.trees) {
                break;
            }
        }

        let copied = self.trees.changed_pages().saturating_sub(changed_before) as usize;
        let pages = copied.min(FREED_PER_ROUND);
        let freed = self.run_or_break(|replica| replica.trees.free_dropped(pages));
        freed.map_err(|error| (self.raft_state.applied.unwrap_or_default(), error.into()))?;
        Ok(())
    }

    fn check_usable(&self) -> Result<(), StateError> {
        if self.is_broken { Err(StorageError::Poisoned.into()) } else { Ok(()) }
    }

    /// Runs a step. If it fails, this replica applies no entry and begins no checkpoint any more.
    /// The replica also counts as broken while the step is under way, because a panic leaves the
    /// step half done.
    fn run_or_break<T, E>(
        &mut self,
        step: impl FnOnce(&mut ReplicaState) -> Result<T, E>,
    ) -> Result<T, E> {
        self.is_broken = true;
        let done = step(self);
        self.is_broken = done.is_err();
        done
    }

    /// Until its group has the level, a page file stays readable for the release before.
    fn compress_if_permitted(&mut self) -> Result<(), StorageError> {
        if Feature::Compression.exists_at(self.level()) { self.trees.compress() } else { Ok(()) }
    }

    fn apply_entry(&mut self, entry: Entry, limits: SessionLimits) -> Result<Answers, StateError> {
        self.raft_state.applied = Some(entry.log_id);
        self.compress_if_permitted()?;
        match entry.payload {
            EntryPayload::Blank => Ok(Answers::default()),
            EntryPayload::Membership(membership) => {
                self.raft_state.membership =
                    crate::raft::engine::Membership::new(Some(entry.log_id), membership);
                Ok(Answers::default())
            }
            EntryPayload::Normal(batch) => self.apply_batch(entry.log_id, &batch, limits),
        }
    }

    fn apply_batch(
        &mut self,
        log_id: LogId,
        batch: &Batch,
        limits: SessionLimits,
    ) -> Result<Answers, StateError> {
        if let Some(millis) = clock_jump(batch) {
            self.raft_state.skip_time(millis);
        }
        self.raft_state.advance_time(&mut self.trees, LogIndex(log_id.index), batch.time)?;
        let position = Position {
            term: Term(log_id.leader_id.term),
            index: LogIndex(log_id.index),
            // By the rules of level 0, a clock that was ahead once determines all later times.
            time: if self.raft_state.level == 0 { self.raft_state.time } else { batch.time },
        };
        let answers = batch.requests.iter().map(|request| {
            self.command_bytes += request.command.len() as u64;
            self.machine.answer((&mut self.raft_state, &mut self.trees), position, request, limits)
        });
        Ok(Answers(answers.collect::<Result<_, _>>()?))
    }

    /// Returns the first answer to `request`, if it was applied and its answer is remembered,
    /// together with the last applied entry.
    pub(crate) fn answer_to(
        &self,
        request: &ScopedId,
        recall: Recall,
    ) -> Result<Option<(LogId, Bytes)>, StateError> {
        if self.is_torn {
            return Ok(None);
        }
        let answer = self.raft_state.answer_to(&self.trees, request, recall)?;
        Ok(self.last_shown().zip(answer))
    }

    /// Returns an index up to which everything was applied before `time`.
    pub(crate) fn index_before(&self, time: Timestamp) -> LogIndex {
        self.raft_state.index_before(time).min(self.shown_index())
    }

    /// Returns the level of the group: by which rules entries are applied.
    pub(crate) fn level(&self) -> u32 {
        self.raft_state.level
    }

    /// Begins a checkpoint, unless both superblocks of the page file already have this state.
    pub(crate) fn freeze(&mut self) -> Result<Option<FrozenState>, StateError> {
        self.check_usable()?;
        let newest = self.trees.note();
        let older = self.trees.older_note();
        if !newest.is_empty() && newest == older && applied_of(&newest)? == self.raft_state.applied
        {
            return Ok(None);
        }
        self.run_or_break(ReplicaState::freeze_now)
    }

    /// Begins a checkpoint even if nothing has changed, since each checkpoint frees pages. Returns
    /// `None` if this replica has stopped.
    pub(crate) fn freeze_again(&mut self) -> Result<Option<FrozenState>, StateError> {
        if self.is_broken {
            return Ok(None);
        }
        self.run_or_break(ReplicaState::freeze_now)
    }

    /// Runs a step that only changes where pages are. Returns `None` if this replica has stopped.
    pub(crate) fn move_pages<R>(
        &mut self,
        step: impl FnOnce(&mut Store) -> Result<R, StorageError>,
    ) -> Result<Option<R>, StateError> {
        if self.is_broken {
            return Ok(None);
        }
        // The pages of a view could not be moved.
        *self.view.get_mut() = None;
        Ok(Some(self.run_or_break(|replica| step(&mut replica.trees))?))
    }

    /// Returns how much a compaction of the page file would help.
    pub(crate) fn compaction_need(&self) -> CompactionNeed {
        let trees = &self.trees;
        if self.is_broken {
            CompactionNeed::None
        } else if trees.has_dropped() || trees.is_roomy(ONE_HALF) {
            CompactionNeed::High
        } else if trees.is_roomy(ONE_SIXTEENTH) {
            CompactionNeed::Low
        } else {
            CompactionNeed::None
        }
    }

    /// Returns the trees, so that some of their pages can be written ahead.
    pub(crate) fn trees(&mut self) -> &mut Store {
        &mut self.trees
    }

    /// Returns by how many bytes the page file will grow when all its pages are written.
    pub(crate) fn unallocated_bytes(&self) -> u64 {
        self.trees.missing_bytes()
    }

    /// Writes what the state machine keeps in memory into the trees.
    pub(crate) fn flush_machine(&mut self) -> Result<(), StateError> {
        *self.view.get_mut() = None;
        self.machine.flush(&mut self.trees)
    }

    /// Begins a checkpoint, unless the disk has no space for it.
    fn freeze_now(&mut self) -> Result<Option<FrozenState>, StateError> {
        self.compress_if_permitted()?;
        self.trees.free_dropped(FREED_PER_ROUND)?;
        self.machine.flush(&mut self.trees)?;
        self.raft_state.flush(&mut self.trees)?;
        label::complete(&mut self.trees, &self.place)?;
        if !self.trees.secure_room() {
            return Ok(None);
        }
        let checkpoint = self.trees.begin_checkpoint(&self.raft_state.note())?;
        self.command_bytes = 0;
        Ok(Some(FrozenState { meta: self.meta(), checkpoint, trees: self.trees.snapshot() }))
    }

    /// Returns the snapshot that the page file held when it was opened. A page file without a
    /// checkpoint has none.
    pub(crate) fn opened_at(&self) -> Option<(SnapshotMeta, Snapshot)> {
        let has_checkpoint = !self.trees.note().is_empty();
        has_checkpoint.then(|| (self.meta(), self.trees.snapshot()))
    }

    fn meta(&self) -> SnapshotMeta {
        let index = self.raft_state.applied.map_or(0, |id| id.index);
        SnapshotMeta {
            last_log_id: self.raft_state.applied,
            last_membership: self.raft_state.membership.clone(),
            snapshot_id: index.to_string(),
        }
    }

    /// Returns the last entry that is in both checkpoints. Recovery could choose either of them, so
    /// the log is needed only after this entry.
    pub(crate) fn purgeable_up_to(&self) -> Result<Option<LogId>, StateError> {
        applied_of(&self.trees.older_note())
    }

    /// Returns the last entry in the newest checkpoint.
    pub(crate) fn checkpointed(&self) -> Result<Option<LogId>, StateError> {
        applied_of(&self.trees.note())
    }

    /// Whether a checkpoint is due because of its size.
    ///
    /// The log since the last checkpoint is limited, since a restart applies it again. Changed
    /// pages are limited by their memory only. Entries in random order change the same pages again
    /// and again, so fewer checkpoints write each page less often.
    pub(crate) fn is_checkpoint_due(&self) -> bool {
        let most_pages = (CHECKPOINT_BYTES / PAGE_BYTES as u64).max(self.trees.dirty_share());
        self.command_bytes >= CHECKPOINT_BYTES || self.trees.distinct_changed_pages() >= most_pages
    }

    /// Returns the digests that were kept, and that of the present state.
    pub(crate) fn digests(&self) -> Digests {
        if self.is_torn {
            return Digests::new();
        }
        let present = self.raft_state.applied.map(|id| id.index).zip(self.machine.digest());
        self.digests.iter().copied().chain(present).collect()
    }

    /// As [`ReplicaState::close`], and no request is answered from this state any more.
    pub(crate) fn halt(&mut self) {
        self.is_broken = true;
        self.is_torn = true;
    }

    /// After this, no entry is applied and no checkpoint is begun any more.
    pub(crate) fn close(&mut self) {
        self.is_broken = true;
    }
}
