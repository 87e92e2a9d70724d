//! Applies committed entries to a group's replica, and makes its state durable.
//!
//! ```text
//! apply            locks the replica for a few entries; pages are written ahead in between
//! build_snapshot   locks the replica to freeze its trees; writes the checkpoint without the lock
//! readers          take a view in O(1), and delay nothing
//! ```
//! For the engine a *snapshot* is the last durable checkpoint: its meta data, and the trees at that
//! moment. They become bytes only when a follower needs them.
//!
//! What a slow disk may delay:
//!
//! - The page file is written, synced and shortened without the replica's lock, on blocking
//!   threads. If entries arrive faster than the disk takes pages, only the next entries wait. One
//!   entry that changes more pages than half the cache holds is the exception: its pages are
//!   written ahead while it is applied.
//! - Applying an entry may have to *read* pages while it holds the lock. That happens on a blocking
//!   thread. Meanwhile readers get the state from before the change, so [`Applier::view_at`] does
//!   not wait for the disk. Pages that a view shows must be copied before they are changed. So the
//!   earlier state is kept only if there was a reader since the last change, and if the cache has
//!   room for more dirty pages.
//! - A caller that has lent its thread (`env::lending`) reads the pages of one small entry there.
//! - A reader that finds no earlier state, or that needs the state machine itself
//!   ([`Applier::look`]), waits until the current entry is applied. It does not wait for the next.
//! - Some numbers are kept outside the lock ([`Applier::applied`], [`Applier::needs_compaction`]).
//!
//! Invariants:
//! 1. An error of the state machine, of storage or of decoding stops the replica. But after a
//!    damaged page, a replica with peers only *halts* (`integrity`): the engine goes on, and its
//!    entries stay in the log until [`Applier::replace`] applies them to a new page file.
//! 2. A snapshot is reported as built or installed only when its checkpoint is durable.
//! 3. The log is purged only up to the older of the two checkpoints that recovery could choose.
//! 4. One checkpoint is written at a time, and none while a snapshot is installed.
//! 5. All work on the page file holds the lock of the [`LogHome`](crate::raft::LogHome). After
//!    [`Applier::close`] there is no such work.
//! 6. A checkpoint for which the disk has no space is left out. The log keeps its entries.
//!
//! **See also:** when checkpoints are taken. The engine counts entries, `start` watches their
//! bytes, `give_back` needs some on a nearly full disk, and `group` takes one at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{AnyError, OptionalSend, RaftSnapshotBuilder, StorageIOError};
use tokio::sync::{Mutex as Turn, Notify, watch};

use super::compactor::{compact_closed, shrink_in_memory};
use super::give_back;
use super::home_lock::HomeLock;
use super::integrity::{Grade, Integrity};
use super::log_clock::LogClock;
use super::machine::{Machine, MachineKind, MachineView};
use super::panic_guard::PanicGuard;
use super::replica::{
    CompactionNeed, Digests, FrozenState, ReplicaPlace, ReplicaState, UpgradeRound,
};
use super::scope::ScopedId;
use super::sessions::{Recall, SessionLimits};
use super::state_machine::StateError;
use crate::env::Instant;
use crate::env::lending::is_thread_lent;
use crate::env::lock::{Mutex, RwLock, RwLockReadGuard, rank};
use crate::raft::engine::snapshot_file::{SnapshotBody, Temporary};
use crate::raft::engine::{
    Answers, Engine, EngineError, Entry, EntrySize as _, LogId, Membership, Snapshot, SnapshotMeta,
};
use crate::raft::log::store::LogStore;
use crate::storage::store::{PageUse, ScrubPosition};
use crate::storage::{self, DiskRoom, FileRoom, StorageError, Store, fits_above_floor};
use crate::types::{Error, Feature, LogIndex, Timestamp};

/// After this many changes in a row that read no page, the next change probably reads none.
const CHANGES_WITHOUT_READS: u32 = 64;
/// The largest entry that may read its pages on the thread of its caller.
const LENT_ENTRY_BYTES: usize = 2 << 10;
/// How long an async thread waits for a lock before it looks for another way.
const LOCK_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1);

/// Freezes the trees for a checkpoint, if one is needed.
type Freeze = fn(&mut ReplicaState) -> Result<Option<FrozenState>, StateError>;

struct Shared {
    replica: RwLock<ReplicaState, rank::Replica>,
    /// The state from before the change that is under way, if that change may wait for the disk.
    earlier_state: Mutex<Option<(LogIndex, MachineView)>, rank::ShownState>,
    /// Whether there was a reader since `earlier_state` was last set.
    had_reader: AtomicBool,
    numbers: ReplicaNumbers,
    /// How many callers wait for the entry that is being applied.
    waiting_callers: AtomicUsize,
    /// Held while pages are written ahead.
    write_ahead_lock: Mutex<(), rank::WriteAhead>,
    /// Whether all work on the page file has ended. Such work holds this lock for reading.
    is_closed: RwLock<bool, rank::PageFileUse>,
    /// The last durable checkpoint, and the trees at that moment.
    last_checkpoint: Mutex<Option<(SnapshotMeta, storage::Snapshot)>, rank::LastCheckpoint>,
    /// Held while a checkpoint is written or a snapshot is installed.
    checkpoint_turn: Arc<Turn<()>>,
    /// The last entry in the newest snapshot that the engine was given.
    snapshots: watch::Sender<LogIndex>,
    /// Notified when a checkpoint is due because of its bytes.
    checkpoint_due: Notify,
    /// Notified when the page file should be compacted.
    compaction_due: Notify,
    kind: MachineKind,
    place: ReplicaPlace,
    limits: SessionLimits,
    log: LogStore,
    log_clock: LogClock,
    /// The disk space into which the page file grows.
    file_room: Arc<FileRoom>,
    /// How many bytes of entries came on a nearly full disk, since they last caused a checkpoint.
    paced_bytes: AtomicU64,
    home_lock: HomeLock,
    /// Why the replica stopped, if its storage failed.
    failure: watch::Sender<Option<Error>>,
    panic_guard: PanicGuard,
    integrity: Arc<Integrity>,
    /// The last entry that the engine has passed, applied or not. Locked while entries are applied.
    passed: Arc<Turn<Option<LogId>>>,
    /// Whether the engine runs. Damage that is found before makes the start fail.
    is_running: AtomicBool,
    /// While this has clones, checkpoints let no more of the log go.
    log_hold: Arc<()>,
}

/// Numbers of the replica after its last change, for readers without the lock.
#[derive(Default)]
struct ReplicaNumbers {
    applied: AtomicU64,
    checkpointed: AtomicU64,
    /// A [`CompactionNeed`].
    compaction_need: AtomicU8,
    unwritten_pages: AtomicUsize,
    /// The fields of a [`PageUse`].
    page_use: [AtomicU64; 4],
    pages_read: AtomicU64,
    level: AtomicU32,
    has_deadlines: AtomicBool,
    /// How many changes in a row have read no page.
    changes_without_reads: AtomicU32,
}

impl ReplicaNumbers {
    /// Copies the numbers of a replica that the caller has locked.
    fn update(&self, replica: &mut ReplicaState) {
        self.compaction_need.store(replica.compaction_need() as u8, Ordering::Relaxed);
        self.unwritten_pages.store(replica.trees().unwritten_pages(), Ordering::Relaxed);
        let PageUse { all, available, retired, held } = replica.trees().page_use();
        for (number, pages) in self.page_use.iter().zip([all, available, retired, held]) {
            number.store(pages, Ordering::Relaxed);
        }
        self.level.store(replica.level(), Ordering::Relaxed);
        self.has_deadlines.store(replica.machine().has_deadlines(), Ordering::Relaxed);

        let pages_read = replica.trees().stats().pages_read;
        if self.pages_read.swap(pages_read, Ordering::Relaxed) == pages_read {
            self.changes_without_reads.fetch_add(1, Ordering::Relaxed);
        } else {
            self.changes_without_reads.store(0, Ordering::Relaxed);
        }

        // This comes last: a reader that sees the new index finds a state that is at least as new.
        self.applied.store(index_of(replica.applied()).0, Ordering::Release);
    }

    /// Stores how far the last durable checkpoint reaches.
    fn set_checkpointed(&self, checkpointed: Option<LogId>) {
        self.checkpointed.store(index_of(checkpointed).0, Ordering::Relaxed);
    }
}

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

/// Held during work on the page file.
struct FileUse<'a> {
    _open: RwLockReadGuard<'a, bool, rank::PageFileUse>,
    /// The next owner of the directory waits until this is dropped.
    _home: Arc<dyn Send + Sync>,
}

/// A group's state on this node.
#[derive(Clone)]
pub(crate) struct Applier(Arc<Shared>);

impl Applier {
    /// Opens the group's page file at its last checkpoint, or begins with the first state.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] with file and offset, or [`Error::Storage`].
    pub(crate) async fn load(
        kind: MachineKind,
        place: ReplicaPlace,
        home_lock: HomeLock,
        limits: SessionLimits,
        log: LogStore,
    ) -> Result<Self, Error> {
        let env = place.env.clone();
        let place_to_open = place.clone();
        let lock = home_lock.clone();
        let opened = env.blocking(move || {
            let _home = lock.hold()?;
            let mut replica = ReplicaState::open(kind, &place_to_open)?;
            replica.trees().leave_surplus();
            Ok((replica.opened_at(), replica.purgeable_up_to()?, replica.checkpointed()?, replica))
        });
        let opened: Result<_, StateError> = opened.await;
        let (last_checkpoint, purgeable, checkpointed, mut replica) =
            opened.map_err(|error| public_error(&place, &error))?;
        log.allow_purge(purgeable)?;
        let file_room = Arc::new(log.file_room());
        replica.trees().grow_into(&file_room);

        let numbers = ReplicaNumbers::default();
        numbers.update(&mut replica);
        numbers.set_checkpointed(checkpointed);
        if replica.draft.is_some() {
            // All pages of a new file are in memory.
            numbers.changes_without_reads.store(CHANGES_WITHOUT_READS, Ordering::Relaxed);
        }

        let integrity = Arc::<Integrity>::default();
        integrity.begin_file(replica.trees());
        Ok(Applier(Arc::new(Shared {
            integrity,
            passed: Arc::new(Turn::new(replica.applied())),
            is_running: AtomicBool::new(false),
            log_hold: Arc::default(),
            replica: RwLock::new(replica),
            earlier_state: Mutex::new(None),
            had_reader: AtomicBool::new(false),
            numbers,
            waiting_callers: AtomicUsize::new(0),
            write_ahead_lock: Mutex::new(()),
            is_closed: RwLock::new(false),
            last_checkpoint: Mutex::new(last_checkpoint),
            checkpoint_turn: Arc::new(Turn::new(())),
            snapshots: watch::Sender::new(index_of(checkpointed)),
            checkpoint_due: Notify::new(),
            compaction_due: Notify::new(),
            kind,
            place,
            limits,
            file_room,
            paced_bytes: AtomicU64::new(0),
            log_clock: LogClock::new(&env, log.last_index()),
            log,
            home_lock,
            failure: watch::Sender::new(None),
            panic_guard: PanicGuard::default(),
        })))
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn applied(&self) -> LogIndex {
        LogIndex(self.0.numbers.applied.load(Ordering::Acquire))
    }

    /// Returns the level of the group: by which rules entries are applied.
    pub(crate) fn level(&self) -> u32 {
        self.0.numbers.level.load(Ordering::Relaxed)
    }

    /// Returns by how many milliseconds a clock that shows `time` has jumped ahead since the last
    /// entry, if the group takes note of jumps.
    pub(crate) fn clock_jump(&self, time: Timestamp, now: Instant) -> Option<u64> {
        self.0.log_clock.jump(time, now).filter(|_| Feature::ClockJumps.exists_at(self.level()))
    }

    /// Returns whether the state has deadlines, without a lock.
    pub(crate) fn has_deadlines(&self) -> bool {
        self.0.numbers.has_deadlines.load(Ordering::Relaxed)
    }

    /// Returns the state in O(1), and the log index at which it was reached. While entries are
    /// applied, it may be the state from before them.
    pub(crate) fn view_at(&self) -> (LogIndex, MachineView) {
        let shared = &*self.0;
        if !shared.had_reader.load(Ordering::Relaxed) {
            shared.had_reader.store(true, Ordering::Relaxed);
        }

        if let Some(replica) = shared.replica.try_read() {
            return replica.view_at();
        }
        if let Some(earlier) = shared.earlier_state() {
            return earlier;
        }
        shared.wait(|| {
            loop {
                if let Some(replica) = shared.replica.try_read_for(LOCK_ATTEMPT_TIMEOUT) {
                    return replica.view_at();
                }
                // A change that has just begun may have stored the earlier state only now.
                if let Some(earlier) = shared.earlier_state() {
                    return earlier;
                }
            }
        })
    }

    /// Calls `look` with the state machine. Returns its result and the log index of the state.
    /// Waits for the entry that is being applied.
    pub(crate) fn look<R>(&self, look: impl FnOnce(&dyn Machine) -> R) -> (LogIndex, R) {
        let free_replica = self.0.replica.try_read();
        let replica = free_replica.unwrap_or_else(|| self.0.wait(|| self.0.replica.read()));
        (index_of(replica.applied()), look(replica.machine()))
    }

    /// Returns the first answer to `request`, if it was applied and its answer is remembered,
    /// together with the last applied entry.
    pub(crate) fn answer_to(
        &self,
        request: &ScopedId,
        recall: Recall,
    ) -> Result<Option<(LogId, Bytes)>, Error> {
        let answer = self.0.wait(|| self.0.replica.read()).answer_to(request, recall);
        answer.map_err(|error| public_error(&self.0.place, &error))
    }

    /// Returns an index up to which everything was applied before `time`.
    pub(crate) fn index_before(&self, time: Timestamp) -> LogIndex {
        self.0.wait(|| self.0.replica.read()).index_before(time)
    }

    /// Returns the last applied entry and the members, as they were when the replica was opened.
    pub(crate) fn opened(&self) -> (Option<LogId>, Membership) {
        let replica = self.0.replica.read();
        (replica.applied(), replica.membership())
    }

    /// Returns how many entries have been applied since the last durable checkpoint.
    pub(crate) fn entries_since_checkpoint(&self) -> u64 {
        let checkpointed = self.0.numbers.checkpointed.load(Ordering::Relaxed);
        self.applied().0.saturating_sub(checkpointed)
    }

    pub(crate) fn place(&self) -> &ReplicaPlace {
        &self.0.place
    }

    /// Returns why the replica stopped, if its storage failed.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.0.failure.borrow().clone()
    }

    /// Waits for [`Applier::failure`]. The engine of an idle group would not notice it.
    pub(crate) async fn failed(&self) -> Error {
        let mut failure = self.0.failure.subscribe();
        let failure = failure.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        failure.expect("the sender lives in `self`")
    }

    /// Waits for a panic of the state machine.
    pub(crate) async fn panicked(&self) {
        self.0.panic_guard.panicked().await;
    }

    /// Returns a watch of the last entry in the newest snapshot that the engine was given.
    pub(crate) fn snapshots(&self) -> watch::Receiver<LogIndex> {
        self.0.snapshots.subscribe()
    }

    /// Waits until a checkpoint is due because of its bytes.
    pub(crate) async fn checkpoint_due(&self) {
        self.0.checkpoint_due.notified().await;
    }

    /// Returns whether the page file has enough free space to be worth a compaction.
    pub(crate) fn needs_compaction(&self) -> bool {
        self.0.needs_compaction()
    }

    /// Waits until an entry was applied after which the page file should be compacted.
    pub(crate) async fn compaction_due(&self) {
        self.0.compaction_due.notified().await;
    }

    /// Makes the compactor look at the page file again.
    pub(crate) fn review_compaction(&self) {
        self.0.compaction_due.notify_one();
    }

    /// Returns the free disk space.
    pub(crate) fn room(&self) -> DiskRoom {
        self.0.log.room()
    }

    /// Counts the pages of the page file, without a lock.
    pub(crate) fn page_use(&self) -> PageUse {
        let numbers = self.0.numbers.page_use.each_ref();
        let [all, available, retired, held] = numbers.map(|pages| pages.load(Ordering::Relaxed));
        PageUse { all, available, retired, held }
    }

    /// Returns whether changed pages stay in memory, because the disk has no space for them.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.0.file_room.is_denied()
    }

    /// Makes the old places of copied pages available, except those that readers still use.
    pub(crate) async fn give_back(&self) -> Result<(), StateError> {
        self.checkpoint_again(2).await?;
        let take_back = |trees: &mut Store| {
            trees.take_back();
            Ok(())
        };
        self.move_pages(take_back).await.map(drop)
    }

    /// Returns whether the disk is so full that only deletions are allowed.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.0.log.is_disk_full()
    }

    /// Runs a step that only changes where pages are. Returns `None` if the replica has stopped.
    pub(crate) async fn move_pages<R: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Store) -> Result<R, StorageError> + Send + 'static,
    ) -> Result<Option<R>, StateError> {
        self.move_pages_then(step, Ok).await
    }

    /// As [`Applier::move_pages`]. `finish` then does the rest of the work on the file, while
    /// entries are applied again.
    pub(crate) async fn move_pages_then<T, R: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Store) -> Result<T, StorageError> + Send + 'static,
        finish: impl FnOnce(T) -> Result<R, StorageError> + Send + 'static,
    ) -> Result<Option<R>, StateError> {
        let shared = self.0.clone();
        let work = move || {
            let _guard = shared.panic_guard.guard();
            let Ok(_file_use) = shared.begin_file_use() else { return Ok(None) };
            shared.write_ahead()?;
            let stepped = shared.change_slowly(|replica| replica.move_pages(step))?;
            Ok(stepped.map(finish).transpose()?)
        };
        self.0.place.env.blocking(work).await
    }

    /// Takes `times` checkpoints, even if nothing has changed.
    pub(crate) async fn checkpoint_again(&self, times: usize) -> Result<(), StateError> {
        for _ in 0..times {
            match self.checkpoint(ReplicaState::freeze_again).await {
                Err(StateError::Storage(StorageError::Closed)) => return Ok(()),
                done => done?,
            }
        }
        Ok(())
    }

    /// Ends this replica: nothing is applied any more. If `with_checkpoint` is set, the present
    /// state is made durable first. When this returns, there is no work on the page file.
    pub(crate) async fn close(&self, with_checkpoint: bool) -> Result<(), Error> {
        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let work = move || {
            let _turn = turn;
            // The replica closes whatever the checkpoint returns, and also if it panics.
            let _closing = CloseOnDrop(&shared);
            if with_checkpoint { shared.last_checkpoints() } else { Ok(()) }
        };
        let result = self.0.place.env.blocking(work).await;
        result.map_err(|error| public_error(&self.0.place, &error))
    }

    /// Waits for its turn, then writes the checkpoint that `freeze` returns, if it returns one.
    async fn checkpoint(&self, freeze: Freeze) -> Result<(), StateError> {
        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let work = move || {
            // If the caller gives up, the work goes on. So the work itself holds the turn.
            let _turn = turn;
            shared.checkpoint(freeze)
        };
        self.0.place.env.blocking(work).await
    }

    /// Halts the replica after damage that its peers can repair, and returns true. Otherwise stores
    /// why it stops.
    pub(crate) fn note_error(&self, error: &StateError) -> bool {
        let is_damage = match error {
            StateError::Storage(StorageError::Corrupt { .. }) => true,
            StateError::Storage(
                StorageError::Poisoned | StorageError::Io { action: "read", .. },
            ) => self.0.integrity.grade() != Grade::Whole,
            _ => false,
        };
        let error = public_error(&self.0.place, error);
        let halts = is_damage
            && self.0.is_running.load(Ordering::Relaxed)
            && self.failure().is_none()
            && self.opened().1.nodes().count() > 1;
        if halts {
            self.halt(error);
        } else {
            self.fail(error);
        }
        halts
    }

    /// Stores why the replica stops. The first reason stays.
    fn fail(&self, error: Error) {
        self.0.failure.send_modify(|failure| {
            failure.get_or_insert(error);
        });
    }

    /// Stops applying entries and answering requests, until the page file is replaced.
    pub(crate) fn halt(&self, error: Error) {
        self.0.change(|replica| {
            self.0.integrity.halt(error);
            replica.halt();
        });
    }

    /// Notes that the engine has applied the log that it started with.
    pub(crate) fn engine_runs(&self) {
        self.0.is_running.store(true, Ordering::Relaxed);
    }

    pub(crate) fn integrity(&self) -> &Arc<Integrity> {
        &self.0.integrity
    }

    /// Returns the digests of the present state and of some earlier ones.
    pub(crate) fn digests(&self) -> Digests {
        self.0.wait(|| self.0.replica.read()).digests()
    }

    /// Returns the last durable checkpoint.
    pub(crate) fn last_checkpoint(&self) -> Option<(SnapshotMeta, storage::Snapshot)> {
        self.0.last_checkpoint.lock().clone()
    }

    /// Takes one step of a scrub on the last checkpoint; see [`storage::Snapshot::scrub`].
    pub(crate) async fn scrub(
        &self,
        from: ScrubPosition,
        pages: u64,
    ) -> Result<(u64, Option<ScrubPosition>), StorageError> {
        let Some((_, trees)) = self.last_checkpoint() else { return Ok((0, None)) };
        let shared = self.0.clone();
        let work = move || shared.begin_file_use().and_then(|_use| trees.scrub(&from, pages));
        self.0.place.env.blocking(work).await
    }

    /// Reads the superblocks and their lists, between two checkpoints.
    pub(crate) async fn scrub_header(&self) -> Result<(), StorageError> {
        let _turn = self.0.checkpoint_turn.lock().await;
        let Some((_, trees)) = self.last_checkpoint() else { return Ok(()) };
        let shared = self.0.clone();
        let work = move || shared.begin_file_use().and_then(|_use| trees.scrub_header());
        self.0.place.env.blocking(work).await
    }

    /// Returns whether the page file was deleted while this replica has it open.
    pub(crate) async fn is_file_deleted(&self) -> bool {
        let shared = self.0.clone();
        self.0.place.env.blocking(move || shared.is_file_deleted()).await
    }

    /// Writes a deleted page file again, from the one that is still open.
    pub(crate) async fn restore_file(&self) -> Result<(), StateError> {
        let _hold = self.hold_log();
        let shared = self.0.clone();
        let (copy, _file) = self.0.place.env.blocking(move || shared.copy("restoring")).await?;
        self.replace(copy).await
    }

    /// Keeps the log that is there now, until the result is dropped.
    pub(crate) fn hold_log(&self) -> Arc<()> {
        self.0.log_hold.clone()
    }

    /// Applies this replica's log to a state from another replica, and then replaces the page file
    /// and the state with it. The engine must have passed the last entry of `new`. It sees nothing
    /// of this, because the new state ends at the entry that it has passed last.
    pub(crate) async fn replace(&self, mut new: ReplicaState) -> Result<(), StateError> {
        let env = &self.0.place.env;

        // Most entries are applied while the engine goes on, and only the last ones while it waits.
        let passed = *self.0.passed.lock().await;
        new = self.catch_up(new, passed).await?;
        let passed = self.0.passed.clone().lock_owned().await;
        new = self.catch_up(new, *passed).await?;

        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let work = move || {
            let _turns = (passed, turn);
            let _file_use = shared.begin_file_use()?;
            shared.switch_to(new)
        };
        env.blocking(work).await
    }

    /// Applies entries, and pauses between them for the checkpoints that a nearly full disk needs.
    async fn apply_paced(&self, entries: Vec<Entry>) -> Result<UpgradeRound, (LogId, StateError)> {
        let mut room = self.room();
        if room.is_nearly_full() {
            self.0.limit_log(&entries, room);
        }

        let mut is_brief = self.0.is_likely_in_memory() || self.0.suits_lender(&entries);
        let mut round = UpgradeRound::new(entries);
        while let Some(next) = round.next() {
            if give_back::is_due(room, self.page_use()) {
                Box::pin(self.give_back()).await.map_err(|error| (next, error))?;
            }

            let pages = give_back::step_pages(room, self.page_use());
            if std::mem::take(&mut is_brief) {
                // If no entry waits long for the disk, this is faster than another thread.
                self.0.apply_in_memory(&mut round, pages)?;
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
    async fn catch_up(
        &self,
        mut new: ReplicaState,
        last: Option<LogId>,
    ) -> Result<ReplicaState, StateError> {
        while new.applied() != last {
            let next = new.applied().map_or(0, |id| id.index + 1);
            let entries = self.0.log.committed_entries(next..index_of(last).0 + 1).await;
            if entries.first().is_none_or(|first| first.log_id.index != next) {
                let reason = format!("the log lacks entry {next}, which follows the snapshot");
                return Err(StorageError::Refused { reason }.into());
            }
            let limits = self.0.limits;
            let work = move || new.apply(entries, limits).map(|_answers| new).map_err(|(_, it)| it);
            new = self.0.place.env.blocking(work).await?;
        }
        Ok(new)
    }
}

/// When dropped, ends the applying of entries and waits for the work on the page file.
struct CloseOnDrop<'a>(&'a Shared);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.change(ReplicaState::close);
        *self.0.is_closed.write() = true;
    }
}

impl Shared {
    /// Begins work on the page file. The caller holds the result until the work is done.
    fn begin_file_use(&self) -> Result<FileUse<'_>, StorageError> {
        // Only closing locks it for writing.
        let open = self.is_closed.try_read().filter(|is_closed| !**is_closed);
        let open = open.ok_or(StorageError::Closed)?;
        Ok(FileUse { _open: open, _home: self.home_lock.hold()? })
    }

    /// Runs `wait`, which waits for the replica's lock. The lock is released after the entry that
    /// is being applied.
    fn wait<R>(&self, wait: impl FnOnce() -> R) -> R {
        self.waiting_callers.fetch_add(1, Ordering::Relaxed);
        let result = wait();
        self.waiting_callers.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// Returns the state that readers get during a slow change.
    fn earlier_state(&self) -> Option<(LogIndex, MachineView)> {
        self.earlier_state.lock().clone()
    }

    /// Makes a short change that does not wait for the disk.
    fn change<R>(&self, change: impl FnOnce(&mut ReplicaState) -> R) -> R {
        let mut replica = self.replica.write();
        let changed = change(&mut replica);
        self.numbers.update(&mut replica);
        changed
    }

    /// Makes a change that may have to read pages. If there are readers, they get the state from
    /// before the change meanwhile.
    fn change_slowly<R>(&self, change: impl FnOnce(&mut ReplicaState) -> R) -> R {
        let mut replica = self.replica.write();
        let had_reader = self.had_reader.swap(false, Ordering::Relaxed);
        if had_reader && !self.place.cache.is_too_dirty() {
            let earlier = replica.view_at();
            *self.earlier_state.lock() = Some(earlier);
        }

        let changed = change(&mut replica);

        let earlier = self.earlier_state.lock().take();
        drop(earlier);
        self.numbers.update(&mut replica);
        // Callers that wait get the lock before the next change does.
        replica.unlock_fair();
        changed
    }

    fn needs_compaction(&self) -> bool {
        let compaction_need = self.numbers.compaction_need.load(Ordering::Relaxed);
        compaction_need == CompactionNeed::High as u8
            || (compaction_need == CompactionNeed::Low as u8 && self.log.is_disk_full())
    }

    /// Writes pages ahead of the next checkpoint until the cache holds few enough. The replica is
    /// locked only to choose the pages, and to release them afterwards.
    fn write_ahead(&self) -> Result<(), StorageError> {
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

    /// Writes the checkpoint that `freeze` returns, if it returns one. The caller has the turn.
    fn checkpoint(&self, freeze: Freeze) -> Result<(), StateError> {
        let _guard = self.panic_guard.guard();
        let _file_use = self.begin_file_use()?;

        // Freeze the trees. Only this step stops entries from being applied.
        let Some(frozen) = self.change_slowly(freeze)? else {
            // Nothing has changed since the last checkpoint, or there is no disk space.
            return if self.file_room.is_denied() { self.mirror() } else { Ok(()) };
        };

        // Write the pages while entries are applied.
        let before = self.numbers.checkpointed.load(Ordering::Relaxed);
        let entries = index_of(frozen.meta.last_log_id).0.saturating_sub(before);
        frozen.checkpoint.write_beside_log(entries)?;

        // A new replica's file gets its name only now that it has a durable checkpoint.
        let draft = self.change(|replica| replica.draft.take());
        if let Some(draft) = draft {
            draft.publish()?;
        }

        // From here on followers are sent this checkpoint.
        let former = self.last_checkpoint.lock().replace((frozen.meta, frozen.trees));
        drop(former);

        // The log before it may go, and the page file takes less new space.
        let (purgeable, checkpointed, unallocated_bytes) = self.change(|replica| {
            (replica.purgeable_up_to(), replica.checkpointed(), replica.unallocated_bytes())
        });
        self.file_room.claim(unallocated_bytes);
        self.numbers.set_checkpointed(checkpointed?);
        self.allow_purge(purgeable?)
    }

    /// Gives up the older checkpoint, so that its log frees space for the next one. The caller has
    /// the turn.
    fn mirror(&self) -> Result<(), StateError> {
        let mirror = self.change(|replica| replica.move_pages(|trees| Ok(trees.mirror())))?;
        let Some(mirror) = mirror.flatten() else { return Ok(()) };
        mirror.write()?;
        let purgeable = self.change(|replica| replica.purgeable_up_to())?;
        self.allow_purge(purgeable)
    }

    fn allow_purge(&self, up_to: Option<LogId>) -> Result<(), StateError> {
        if Arc::strong_count(&self.log_hold) == 1 {
            self.log.allow_purge(up_to)?;
        }
        Ok(())
    }

    /// Makes the last state durable. If no other member may need entries, it is written to both
    /// superblocks, so that the whole log can go, and a small page file is compacted. The caller
    /// has the turn.
    fn last_checkpoints(&self) -> Result<(), StateError> {
        let is_alone = self.replica.read().membership().nodes().count() == 1;
        let room = self.log.room();
        if is_alone && room.is_nearly_full() {
            // A program that only deletes and ends gives the compactor no time.
            let _file_use = self.begin_file_use()?;
            self.change(|replica| replica.move_pages(shrink_in_memory))?;
        }

        self.checkpoint(ReplicaState::freeze)?;
        if !is_alone {
            if self.is_file_deleted() {
                let (mut copy, _file) = self.copy("closing")?;
                let _file_use = self.begin_file_use()?;
                copy.publish()?;
            }
            return Ok(());
        }
        self.checkpoint(ReplicaState::freeze)?;
        self.log.purge_all()?;

        // The pages of a snapshot could not be cut off.
        let last = self.last_checkpoint.lock().take();
        drop(last);
        let _file_use = self.begin_file_use()?;
        self.change(|replica| {
            // If a checkpoint was left out, the note of the file is not that of these trees.
            if replica.purgeable_up_to()? != replica.applied() {
                return Ok(());
            }
            replica.move_pages(|trees| compact_closed(trees, room)).map(drop)
        })
    }

    fn is_file_deleted(&self) -> bool {
        let had_name = self.last_checkpoint.lock().is_some();
        had_name && !self.place.env.disk().exists(&self.place.path())
    }

    /// Copies the last checkpoint into a new page file, which is removed unless it gets its name.
    fn copy(&self, ending: &str) -> Result<(ReplicaState, Temporary), StateError> {
        let _file_use = self.begin_file_use()?;
        let (_, trees) = self.last_checkpoint.lock().clone().ok_or(StorageError::Closed)?;
        let disk = self.place.env.disk().clone();
        if !fits_above_floor(&*disk, &self.place.dir, trees.file_bytes()) {
            let reason = "this disk has no room for the copy".to_owned();
            return Err(StorageError::Refused { reason }.into());
        }
        let file = Temporary { disk, path: self.place.part(ending) };
        Ok((ReplicaState::copy(self.kind, (&self.place, ending), &trees)?, file))
    }

    /// Returns whether entries can probably be applied without waiting for the disk.
    fn is_likely_in_memory(&self) -> bool {
        let unwritten = self.numbers.unwritten_pages.load(Ordering::Relaxed);
        self.numbers.changes_without_reads.load(Ordering::Relaxed) >= CHANGES_WITHOUT_READS
            && !self.needs_disk(unwritten)
    }

    /// Returns whether a caller that has lent its thread applies `entries` there: they are small,
    /// so they read few pages, and none has to be written first.
    fn suits_lender(&self, entries: &[Entry]) -> bool {
        let unwritten = self.numbers.unwritten_pages.load(Ordering::Relaxed);
        is_thread_lent()
            && matches!(entries, [entry] if entry.size_bytes() <= LENT_ENTRY_BYTES)
            && self.place.cache.surplus(unwritten) == 0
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
    /// they have changed `pages` pages.
    fn apply_in_memory(
        &self,
        round: &mut UpgradeRound,
        pages: u64,
    ) -> Result<(), (LogId, StateError)> {
        let _guard = self.panic_guard.guard();
        let _file_use = self.begin_file_use().map_err(|error| failed_before(round, error))?;
        let Some(mut replica) = self.replica.try_write_for(LOCK_ATTEMPT_TIMEOUT) else {
            return Ok(());
        };

        let limit = replica.trees().changed_pages() + pages;
        let must_pause = |trees: &Store| {
            trees.changed_pages() >= limit || self.needs_disk(trees.unwritten_pages())
        };
        let applied = replica.apply_some(round, self.limits, &must_pause);

        self.numbers.update(&mut replica);
        let due = DueWork::of(&replica);
        drop(replica);
        self.announce(&due);
        applied
    }

    /// Applies entries on a blocking thread, until they have changed `pages` pages.
    fn apply(&self, round: &mut UpgradeRound, mut pages: u64) -> Result<(), (LogId, StateError)> {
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

    /// Replaces the state with a snapshot that came from another replica.
    fn install(&self, meta: &SnapshotMeta, body: &SnapshotBody) -> Result<(), StateError> {
        let _guard = self.panic_guard.guard();
        let SnapshotBody::Received(received) = body else {
            let reason = "a replica cannot install its own snapshot".to_owned();
            return Err(StorageError::Refused { reason }.into());
        };
        let _file_use = self.begin_file_use()?;

        // Make the new page file, and remove the received one.
        let replica = ReplicaState::load(self.kind, (&self.place, "installing"), meta, received)?;
        let disk = self.place.env.disk();
        if let Err(error) = disk.remove(&received.path) {
            tracing::debug!(%error, "could not remove an installed snapshot; a restart will");
        }

        self.switch_to(replica)?;
        self.snapshots.send_replace(index_of(meta.last_log_id));
        Ok(())
    }

    /// Replaces the page file, and then the state in memory. The caller has the turn.
    fn switch_to(&self, mut replica: ReplicaState) -> Result<(), StateError> {
        replica.publish()?;
        replica.trees().leave_surplus();
        replica.trees().grow_into(&self.file_room);

        let opened_at = replica.opened_at();
        let purgeable = replica.purgeable_up_to()?;
        let checkpointed = replica.checkpointed()?;
        let former = std::mem::replace(&mut *self.last_checkpoint.lock(), opened_at);
        drop(former);
        let old = self.change(|present| {
            self.integrity.begin_file(replica.trees());
            std::mem::replace(present, replica)
        });
        self.numbers.set_checkpointed(checkpointed);
        if let Some(Err(error)) = old.draft.map(storage::Draft::discard) {
            tracing::debug!(%error, "could not remove a page file; a restart will");
        }
        self.log.allow_purge(purgeable)?;
        Ok(())
    }
}

/// An error that happened before the next entry of a round.
fn failed_before(round: &UpgradeRound, error: StorageError) -> (LogId, StateError) {
    (round.next().unwrap_or_default(), error.into())
}

fn index_of(id: Option<LogId>) -> LogIndex {
    LogIndex(id.map_or(0, |id| id.index))
}

/// Converts an error of a replica into what clients and operators see.
fn public_error(place: &ReplicaPlace, error: &StateError) -> Error {
    match error {
        StateError::Storage(_) | StateError::Snapshot { .. } => error.to_public(),
        StateError::Decode { .. } => Error::Corrupt {
            path: place.path().display().to_string(),
            offset: 0,
            reason: error.to_string(),
        },
        StateError::Newer { .. } => Error::NewerFormat {
            path: place.dir.parent().unwrap_or(&place.dir).display().to_string(),
            reason: error.to_string(),
        },
    }
}

impl RaftStateMachine<Engine> for Applier {
    type SnapshotBuilder = Applier;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), EngineError> {
        let replica = self.0.replica.read();
        Ok((replica.applied(), replica.membership()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Answers>, EngineError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut passed = self.0.passed.lock().await;
        *passed = entries.last().map(|entry| entry.log_id).or(*passed);
        self.0.log_clock.set(&entries, self.0.place.env.instant());
        // The proposer takes an entry without answers for one with an unknown outcome.
        let count = entries.len();
        let unanswered = || vec![Answers::default(); count];
        if self.0.integrity.grade() == Grade::Halted {
            return Ok(unanswered());
        }

        match self.apply_paced(entries).await {
            Ok(round) => Ok(round.into_answers()),
            Err((_, error)) if self.note_error(&error) => Ok(unanswered()),
            Err((log_id, error)) => {
                Err(StorageIOError::apply(log_id, AnyError::new(&error)).into())
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Applier {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotBody>, EngineError> {
        let unused = std::io::Error::other("only snapshot::transfer receives snapshots");
        Err(StorageIOError::write_snapshot(None, AnyError::new(&unused)).into())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        received: Box<SnapshotBody>,
    ) -> Result<(), EngineError> {
        let mut passed = self.0.passed.lock().await;
        *passed = meta.last_log_id;
        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let received_meta = meta.clone();
        let work = move || {
            let _turn = turn;
            shared.install(&received_meta, &received)
        };
        self.0.place.env.blocking(work).await.map_err(|error| {
            self.fail(public_error(&self.0.place, &error));
            StorageIOError::write_snapshot(Some(meta.signature()), AnyError::new(&error)).into()
        })
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, EngineError> {
        let last = self.0.last_checkpoint.lock().clone();
        Ok(last
            .map(|(meta, trees)| Snapshot { meta, snapshot: Box::new(SnapshotBody::Kept(trees)) }))
    }
}

impl RaftSnapshotBuilder<Engine> for Applier {
    async fn build_snapshot(&mut self) -> Result<Snapshot, EngineError> {
        let is_halted = || self.0.integrity.grade() == Grade::Halted;
        if !is_halted()
            && let Err(error) = self.checkpoint(ReplicaState::freeze).await
            && !self.note_error(&error)
        {
            return Err(StorageIOError::write_snapshot(None, AnyError::new(&error)).into());
        }

        // A halted replica has no new checkpoint, or none at all. The engine ignores such a one.
        let none = || (SnapshotMeta::default(), self.0.change(|it| it.trees().snapshot()));
        let (meta, trees) = self.last_checkpoint().unwrap_or_else(none);
        self.0.snapshots.send_replace(index_of(meta.last_log_id));
        Ok(Snapshot { meta, snapshot: Box::new(SnapshotBody::Kept(trees)) })
    }
}
