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
//! 4. One checkpoint is written at a time, and none while a snapshot is installed. Those of the
//!    engine also wait for those of other replicas (`pacer`).
//! 5. All work on the page file holds the lock of the [`LogHome`](crate::raft::LogHome). After
//!    [`Applier::close`] there is no such work.
//! 6. A checkpoint for which the disk has no space is left out. The log keeps its entries.
//! 7. A checkpoint in a deleted page file lets no entry go.
//!
//! **See also:** when checkpoints are taken. The engine counts entries, `start` watches their
//! bytes, `give_back` needs some on a nearly full disk, and `group` takes one at the end.

mod apply;
mod at_once;
mod checkpoints;
mod engine;
mod page_file;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex as Turn, Notify, watch};

use super::home_lock::HomeLock;
use super::integrity::{Grade, Integrity};
use super::log_clock::LogClock;
use super::machine::{Machine, MachineKind, MachineView};
use super::pacer::Pacer;
use super::panic_guard::PanicGuard;
use super::replica::{CompactionNeed, Digests, ReplicaPlace, ReplicaState};
use super::scope::ScopedId;
use super::sessions::{Recall, SessionLimits};
use super::state_machine::StateError;
use crate::env::lock::{Mutex, RwLock, RwLockReadGuard, rank};
use crate::env::{Instant, until_set};
use crate::raft::engine::{LogId, Membership, SnapshotMeta};
use crate::raft::log::store::LogStore;
use crate::storage::store::PageUse;
use crate::storage::{self, DiskRoom, FileRoom, StorageError, Store};
use crate::types::{Error, Feature, LogIndex, PlantedBug, Timestamp, is_planted};

/// After this many changes in a row that read no page, the next change probably reads none.
const CHANGES_WITHOUT_READS: u32 = 64;
/// How long an async thread waits for a lock before it looks for another way.
const LOCK_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1);

struct ApplierCore {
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
    /// Notified when the page file was found deleted.
    file_missed: Notify,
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
    pacer: Pacer,
    /// Why the replica stopped, if its storage failed.
    failure: watch::Sender<Option<Error>>,
    panic_guard: PanicGuard,
    integrity: Arc<Integrity>,
    /// The last entry that the engine has passed, applied or not. Locked while entries are applied.
    passed: Arc<Turn<Option<LogId>>>,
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
    has_changed_pages: AtomicBool,
    page_use: SharedUse,
    space_use: SharedUse,
    pages_read: AtomicU64,
    level: AtomicU32,
    has_deadlines: AtomicBool,
    /// How many changes in a row have read no page.
    changes_without_reads: AtomicU32,
}

/// The fields of a [`PageUse`].
#[derive(Default)]
struct SharedUse([AtomicU64; 4]);

impl SharedUse {
    fn set(&self, PageUse { all, available, retired, held }: PageUse) {
        for (number, pages) in self.0.iter().zip([all, available, retired, held]) {
            number.store(pages, Ordering::Relaxed);
        }
    }

    fn get(&self) -> PageUse {
        let [all, available, retired, held] =
            self.0.each_ref().map(|pages| pages.load(Ordering::Relaxed));
        PageUse { all, available, retired, held }
    }
}

impl ReplicaNumbers {
    /// Copies the numbers of a replica that the caller has locked.
    fn update(&self, replica: &mut ReplicaState) {
        self.compaction_need.store(replica.compaction_need() as u8, Ordering::Relaxed);
        self.unwritten_pages.store(replica.trees().unwritten_pages(), Ordering::Relaxed);
        self.has_changed_pages.store(replica.trees().changed_pages() > 0, Ordering::Relaxed);
        self.page_use.set(replica.trees().page_use());
        self.space_use.set(replica.trees().space_use());
        self.level.store(replica.level(), Ordering::Relaxed);
        self.has_deadlines.store(replica.machine().has_deadlines(), Ordering::Relaxed);

        let pages_read = replica.trees().stats().pages_read;
        if self.pages_read.swap(pages_read, Ordering::Relaxed) == pages_read {
            self.changes_without_reads.fetch_add(1, Ordering::Relaxed);
        } else {
            self.changes_without_reads.store(0, Ordering::Relaxed);
        }

        // This comes last: a reader that sees the new index finds a state that is at least as new.
        self.applied.store(replica.shown_index().0, Ordering::Release);
    }

    /// Stores how far the last durable checkpoint reaches.
    fn set_checkpointed(&self, checkpointed: Option<LogId>) {
        self.checkpointed.store(index_of(checkpointed).0, Ordering::Relaxed);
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
pub(crate) struct Applier(Arc<ApplierCore>);

impl Applier {
    /// Opens the group's page file at its last checkpoint, or begins with the first state.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] with file and offset, or [`Error::Storage`].
    pub(crate) async fn load(
        kind: MachineKind,
        place: ReplicaPlace,
        (home_lock, pacer): (HomeLock, Pacer),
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
        Ok(Applier(Arc::new(ApplierCore {
            integrity,
            passed: Arc::new(Turn::new(replica.applied())),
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
            file_missed: Notify::new(),
            compaction_due: Notify::new(),
            kind,
            place,
            limits,
            file_room,
            paced_bytes: AtomicU64::new(0),
            log_clock: LogClock::new(&env, log.last_index()),
            log,
            home_lock,
            pacer,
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
    ///
    /// The state may have one write of documents that is not durable yet (`at_once`). So use it
    /// only for statistics, definitions, and proposals, which follow that write in the log.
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

    pub(crate) fn place(&self) -> &ReplicaPlace {
        &self.0.place
    }

    /// Returns why the replica stopped, if its storage failed.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.0.failure.borrow().clone()
    }

    /// Waits for [`Applier::failure`]. The engine of an idle group would not notice it.
    pub(crate) async fn failed(&self) -> Error {
        until_set(&self.0.failure).await
    }

    /// Waits for a panic of the state machine.
    pub(crate) async fn panicked(&self) {
        self.0.panic_guard.panicked().await;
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

    /// Returns whether the last checkpoint has all entries, and all pages at their present places.
    pub(crate) fn is_checkpointed(&self) -> bool {
        let has_changed_pages = self.0.numbers.has_changed_pages.load(Ordering::Relaxed);
        self.entries_since_checkpoint() == 0
            && (!has_changed_pages || is_planted(PlantedBug::ScrubMissesMoves))
    }

    /// Counts the pages of the page file, without a lock.
    pub(crate) fn page_use(&self) -> PageUse {
        self.0.numbers.page_use.get()
    }

    /// As [`Applier::page_use`] for the space in the file; see [`Store::space_use`].
    pub(crate) fn space_use(&self) -> PageUse {
        self.0.numbers.space_use.get()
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

    /// Returns the pacer of the node, unless its disk is so full that nothing may wait.
    pub(super) fn pacer(&self) -> Option<&Pacer> {
        (!self.is_disk_full()).then_some(&self.0.pacer)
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
        let halts = is_damage && self.failure().is_none() && self.opened().1.nodes().count() > 1;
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

    pub(crate) fn integrity(&self) -> &Arc<Integrity> {
        &self.0.integrity
    }

    /// Returns the digests of the present state and of some earlier ones.
    pub(crate) fn digests(&self) -> Digests {
        self.0.wait(|| self.0.replica.read()).digests()
    }
}

impl ApplierCore {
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
        StateError::Newer { .. } | StateError::NoStemmers => Error::NewerFormat {
            path: place.dir.parent().unwrap_or(&place.dir).display().to_string(),
            reason: error.to_string(),
        },
    }
}
