//! Locks, and the one order in which threads take them.
//!
//! Two threads that take the same two locks in different orders can wait for each other, and then
//! both wait forever. So every lock has a rank. The list of all ranks is in [`rank`]. A thread
//! takes a lock only if its rank is further down in that list than the ranks of all locks that it
//! holds:
//!
//! ```text
//! held.lock() ─► running.lock()     in order
//! running.lock() ─► held.lock()     out of order: panics in debug builds, and names both
//! ```
//!
//! Debug builds check this each time a lock is taken, even if no other thread uses the lock. So a
//! test finds a wrong order as soon as it runs through that code once. Release builds have the
//! locks of `parking_lot`, and only count the threads that wait (`fork`).
//!
//! Debug builds also panic when a disk is used while the caller holds a lock, because every thread
//! that needs this lock then waits for the disk. Locks that may be held during disk work are marked
//! in the list.
//!
//! A guard often lives longer than expected: in `match x.lock().get()`, in a struct literal, in a
//! tuple and among the arguments of a call it lives until the whole expression ends. Read the value
//! in a `let` of its own.
//!
//! Invariants:
//! 1. No thread takes a lock whose rank is equal to, or above, a rank that it holds.
//!    [`RwLock::read_some`] is the only exception, and has an order of its own.
//! 2. No thread waits on a [`Condvar`] while it holds a second lock.
//!
//! **Not supported:** locks that are held across an `await`. Use those of tokio, which have no
//! rank. They are always taken before the locks of the list, because no guard of the list can be
//! held across an `await`. Two of them are nested: a master's lock for writing its peer records is
//! taken before that of `storage::directory`, and the lock of a snapshot that arrives is taken
//! before the `checkpoint_turn` of its replica.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::time::Duration;

use super::fork::{acquire, unless_forking};

/// Defines a type for every rank. The place of a rank is its position in the list.
macro_rules! order_of_locks {
    ($($name:ident $(+ $during:ident)?: $what:literal,)*) => {
        /// The order of locks, outermost first: a lock may be held while one below it is taken.
        pub mod rank {
            enum Place {
                $($name,)*
            }

            $(
                #[doc = $what]
                #[derive(Clone, Copy, Debug)]
                pub enum $name {}

                impl super::Rank for $name {
                    const PLACE: usize = Place::$name as usize;
                    const NAME: &str = stringify!($name);
                    $(const $during: bool = true;)?
                }
            )*
        }
    };
}

// `+ DURING_IO` marks a lock that may be held while a disk is used.
order_of_locks! {
    // Tests of applications.
    History: "The operations that the clients of a test have recorded.",
    Disturbances: "The tasks that cause the faults of a world.",
    WorldClusters: "The clusters of a world.",
    Applications: "The applications of a world that may crash.",
    FaultCounts: "How often each class of faults has happened in a world.",

    // The shell.
    ImportBatch: "The documents of an import that are not sent yet.",
    ImportCopy + DURING_IO: "What an import has read of a pipe, or a file that it reads in parts.",
    ImportRemarks: "What an import noticed about a file.",
    PartialFiles + DURING_IO: "The files that exports have not finished.",

    // Servers and their clients.
    ServedRequests: "The requests that a server has answered, for its metrics.",
    RequestStage: "The progress of one request in a server.",
    OpenTransactions: "The transactions that clients have begun at a server.",
    SeedFailures: "Why the seeds of a client did not answer.",
    SeedNodes: "Which node answers at which seed of a client.",
    Links: "The connections of a dialler.",
    OwnerReplies: "The reader of the replies from the owner of a directory.",
    UnsentFrames: "The frames that wait for the socket of a shared directory.",
    WaitingCalls: "The calls that wait for a reply on one stream.",
    AddressBook: "The nodes that a process knows.",
    DatabaseNames: "The names of databases, as a server knows them.",
    QueryDatabases: "The databases of the queries that clients have begun at a server.",
    Guesses: "The wrong passwords of a short time ago.",

    // Masters.
    MasterLife: "The task that runs everything a master does by itself.",
    MoveRound: "The round of moves that is in progress.",
    MoveState: "What a master knows of the moves of replicas.",
    Health: "When each worker last sent a heartbeat to a master.",
    WorkerConditions: "The problems that workers have reported.",
    AccessFollowers: "The nodes that follow the rules for users.",
    LeaseCount: "Since when a master counts the time of leases.",
    RecoveryNews: "What a surviving master has heard, and what it waits for.",
    Introduction: "The progress of a master in joining the other masters.",
    RollPage: "What a master knows of the other masters.",

    // Workers.
    WorkerTasks: "The tasks of a worker.",
    LatestSlowQueries: "The slow queries that a worker remembers.",
    WorkerHeard: "When the masters last accepted a heartbeat of a worker.",
    WorkerMasters: "The addresses at which a worker reaches the masters.",
    WorkerReplicas: "The replicas that run on a worker.",
    UnusableReplicas: "Why replicas of a worker could not be started.",
    UnusedShards: "The shards of a worker whose replicas are not created yet.",
    PlacedAt: "When a worker received its first shard map.",
    ObeyedMap: "The shard map that a worker follows.",
    Fence: "For each shard, the epoch of the newest map that has set its members.",
    Freshness: "How old the state of each replica may be.",
    WaitingChanges: "The changes that the leaders of shards have to compute.",
    Holds: "The documents whose writers have to wait.",
    PinnedStates: "The states of shards that snapshots read.",
    ExpiryBatches: "The databases in which a worker deletes expired documents.",
    HeldCursors: "Queries whose next page has not been fetched yet.",
    RunningQueries: "Queries that run.",
    ClosedQueries: "Queries that were closed a short time ago.",
    QueryLag: "A delay that a test adds to queries.",

    // Clients.
    TransactionState: "What a transaction has read and will write.",
    QueryShards: "The shards that work for a query.",
    ClientMasters: "The addresses at which a client reaches the masters.",
    FeedPolls: "The requests for records that the readers of a client share.",
    FeedReaders: "The readers of feeds that a client has.",
    IdleReader: "What a reader of a feed has fetched, between two of its calls.",
    SharedSnapshots: "The consistent snapshots that the callers of a client wait for.",
    PageKey: "The key that signs page tokens.",
    Session: "The numbers of a client's writes.",
    ClientMap: "The shard map by which a client finds shards.",
    Routes: "The databases that a client knows.",
    NewestBatches: "The single requests that a client will send together.",

    // Transport.
    KnownLeaders: "The last known leader of each group.",
    NetworkNodes: "The nodes and the faults of a network within a process.",
    OpenBundles: "Messages that will be sent together.",
    Traffic: "How much the replicas of each group have sent to each other.",

    // Groups and their replicas.
    Beats: "The intervals at which groups send heartbeats.",
    BeatMembers: "The groups that send heartbeats at one interval.",
    MemberAccounts: "What the members of a group have reported about themselves.",
    MemberRoom: "Which members of a group have room on their disks.",
    Intake: "What a follower with little room knows of the needs of its leader.",
    MemberAddresses: "The present addresses of the members of groups.",
    KnownGroups: "What a process knows of the replicas that share its log.",
    PageFileUse + DURING_IO: "Whether the page file of a replica may still be used.",
    HomeLock: "The lock that keeps other processes from the page files.",
    LogHolds: "The log entries that are kept for a replica which received a snapshot.",
    WriteAhead + DURING_IO: "Held while pages of a replica are written ahead of its checkpoint.",
    Replica + DURING_IO: "The state of a replica.",
    ShownState: "The state of a replica before the change that is in progress.",
    ReplicaView + DURING_IO: "What readers see of a replica's state.",
    RecentChanges: "The changes against which a shard tests the reads of transactions.",
    LastCheckpoint: "The last durable checkpoint of a replica.",
    GroupLog: "The newest entries of a group's log.",
    LocalValue: "A command on its way to the applier, or its response on the way back.",
    SoloReports: "Where the engine of a group with one member reports its status.",
    LeaderContact: "When a replica has last heard from its leader.",

    // Queries.
    Programs: "Lambdas that were compiled.",
    Variants: "The programs of one lambda.",
    IndexedLambdas: "The compiled lambdas of the indexes that a query may use.",
    AccessPaths: "How the documents of a lambda are found.",
    IndexOrders: "Which indexes have the order that a lambda sorts by.",

    // Storage.
    Identity: "The node and the cluster that a data directory belongs to.",
    DirectoryLock: "The lock that keeps other processes from a data directory.",
    WalQueue: "The records that wait for the writer of a write-ahead log.",
    WalLedger: "The streams of a write-ahead log.",
    WalStats: "The counters of a write-ahead log.",
    Headroom: "How much room was free on a disk at the last look.",
    Checkpoints: "Which checkpoints of a store are durable.",
    Eras: "Which snapshots of a store are in use.",
    PageWriting + DURING_IO: "Held while pages of a file are written.",
    PageChecksums: "The checksums of recently written pages.",
    PagerFailure: "Why a page file cannot be trusted any more.",
    CacheShard: "A part of the page cache.",
    PageMap: "Where the pages of a file are.",

    // The environment.
    BorrowingTask: "Whether a thread polls a task that may run on the thread of a caller.",
    PrivateFile + DURING_IO: "The blocks of an encrypted temporary file.",
    Keyring: "The data keys of a directory.",
    HeldDirectories: "The directories that a real disk reaches through descriptors.",
    SimDisk: "The names and the faults of a simulated disk.",
    SimFile: "The content of a simulated file.",
    LastId: "The last document id that was generated.",
    Random: "The generator of random numbers.",
    Trace: "The recorded events of a simulation.",
}

/// A place in the order of locks.
pub trait Rank {
    /// The number of ranks above this one.
    const PLACE: usize;
    /// The name of the rank, for messages.
    const NAME: &str;
    /// Whether a disk may be used while the lock is held.
    const DURING_IO: bool = false;
}

/// One of the locks that a thread holds.
struct HeldLock {
    place: usize,
    name: &'static str,
    during_io: bool,
    taken_at: &'static Location<'static>,
}

thread_local! {
    /// The locks that this thread holds; always empty in release builds.
    static HELD_LOCKS: RefCell<Vec<HeldLock>> = const { RefCell::new(Vec::new()) };
}

/// Keeps a lock in [`HELD_LOCKS`] until it is dropped. It cannot be sent to another thread.
#[derive(Debug)]
struct Registration<R: Rank>(PhantomData<(R, *const ())>);

impl<R: Rank> Registration<R> {
    /// Checks the order and registers a lock, before the thread waits for it.
    #[inline]
    #[track_caller]
    fn new() -> Registration<R> {
        if cfg!(debug_assertions) {
            panic_if_held(|held| held.place >= R::PLACE, || format!("{} was taken", R::NAME));
            Registration::<R>::add(Location::caller());
        }
        Registration(PhantomData)
    }

    /// As [`Registration::new`], but the thread may hold locks of the same rank.
    #[inline]
    #[track_caller]
    fn beside_equal_rank() -> Registration<R> {
        if cfg!(debug_assertions) {
            panic_if_held(|held| held.place > R::PLACE, || format!("{} was taken", R::NAME));
            Registration::<R>::add(Location::caller());
        }
        Registration(PhantomData)
    }

    fn add(taken_at: &'static Location<'static>) {
        let lock = HeldLock { place: R::PLACE, name: R::NAME, during_io: R::DURING_IO, taken_at };
        with_held_locks(|all| all.push(lock));
    }
}

impl<R: Rank> Drop for Registration<R> {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            with_held_locks(|all| {
                let last = all.iter().rposition(|held| held.place == R::PLACE);
                all.remove(last.expect("it was added when the lock was taken"));
            });
        }
    }
}

/// Returns `None` on a thread that is ending and has lost its list. Its locks are not checked.
fn with_held_locks<T>(work: impl FnOnce(&mut Vec<HeldLock>) -> T) -> Option<T> {
    HELD_LOCKS.try_with(|all| work(&mut all.borrow_mut())).ok()
}

/// Panics if the thread holds a lock for which `is_wrong` returns true. `event` is what happens
/// now, for the message.
#[track_caller]
fn panic_if_held(is_wrong: impl Fn(&HeldLock) -> bool, event: impl Fn() -> String) {
    // A second panic would end the process and hide the first.
    if std::thread::panicking() {
        return;
    }

    let wrong = with_held_locks(|all| {
        let wrong = all.iter().find(|held| is_wrong(held));
        wrong.map(|held| format!("{} was held, taken at {}", held.name, held.taken_at))
    });
    if let Some(wrong) = wrong.flatten() {
        panic!("{} while {wrong}; see the order of locks in env/lock.rs", event());
    }
}

/// Disks call this before any operation that can take long.
///
/// # Panics
///
/// In debug builds, when the caller holds a lock that is not marked with `DURING_IO`.
#[inline]
#[track_caller]
pub(super) fn before_io() {
    if cfg!(debug_assertions) {
        panic_if_held(|held| !held.during_io, || "a disk was used".to_owned());
    }
}

/// A lock with a rank; otherwise that of `parking_lot`.
pub struct Mutex<T, R> {
    lock: parking_lot::Mutex<T>,
    rank: PhantomData<fn() -> R>,
}

impl<T, R: Rank> Mutex<T, R> {
    /// A lock that no thread holds.
    #[inline]
    pub const fn new(value: T) -> Mutex<T, R> {
        Mutex { lock: parking_lot::Mutex::new(value), rank: PhantomData }
    }

    /// Waits until no other thread holds the lock, and takes it.
    ///
    /// # Panics
    ///
    /// In debug builds, when the thread holds a lock whose rank is not above this one.
    #[inline]
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T, R> {
        let registration = Registration::new();
        Guard { guard: acquire(|| self.lock.try_lock(), || self.lock.lock()), registration }
    }

    /// The value. No lock is taken, because the caller has the only reference.
    #[inline]
    pub fn get_mut(&mut self) -> &mut T {
        self.lock.get_mut()
    }
}

impl<T: Default, R: Rank> Default for Mutex<T, R> {
    fn default() -> Mutex<T, R> {
        Mutex::new(T::default())
    }
}

impl<T: fmt::Debug, R> fmt::Debug for Mutex<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lock.fmt(f)
    }
}

/// A lock with a rank that many readers may hold at once; otherwise that of `parking_lot`.
pub struct RwLock<T, R> {
    lock: parking_lot::RwLock<T>,
    rank: PhantomData<fn() -> R>,
}

impl<T, R: Rank> RwLock<T, R> {
    /// A lock that no thread holds.
    #[inline]
    pub const fn new(value: T) -> RwLock<T, R> {
        RwLock { lock: parking_lot::RwLock::new(value), rank: PhantomData }
    }

    /// Waits until no thread writes, and takes the lock together with other readers.
    ///
    /// # Panics
    ///
    /// As for [`Mutex::lock`]. A thread that reads must not read again: it would wait for a writer
    /// that waits for it.
    #[inline]
    #[track_caller]
    pub fn read(&self) -> RwLockReadGuard<'_, T, R> {
        let registration = Registration::new();
        Guard { guard: acquire(|| self.lock.try_read(), || self.lock.read()), registration }
    }

    /// Waits until no other thread holds the lock, and takes it alone.
    ///
    /// # Panics
    ///
    /// As for [`Mutex::lock`].
    #[inline]
    #[track_caller]
    pub fn write(&self) -> RwLockWriteGuard<'_, T, R> {
        let registration = Registration::new();
        Guard { guard: acquire(|| self.lock.try_write(), || self.lock.write()), registration }
    }

    /// As [`RwLock::read`], but returns `None` instead of waiting.
    ///
    /// # Panics
    ///
    /// As for [`RwLock::read`].
    #[inline]
    #[track_caller]
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T, R>> {
        let registration = Registration::new();
        self.lock.try_read().map(|guard| Guard { guard, registration })
    }

    /// As [`RwLock::read`], but returns `None` after `timeout`.
    ///
    /// # Panics
    ///
    /// As for [`RwLock::read`].
    #[inline]
    #[track_caller]
    pub fn try_read_for(&self, timeout: Duration) -> Option<RwLockReadGuard<'_, T, R>> {
        let registration = Registration::new();
        let guard = acquire(|| self.lock.try_read().map(Some), || self.lock.try_read_for(timeout));
        guard.map(|guard| Guard { guard, registration })
    }

    /// As [`RwLock::write`], but returns `None` after `timeout`.
    ///
    /// # Panics
    ///
    /// As for [`RwLock::write`].
    #[inline]
    #[track_caller]
    pub fn try_write_for(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, T, R>> {
        let registration = Registration::new();
        let guard =
            acquire(|| self.lock.try_write().map(Some), || self.lock.try_write_for(timeout));
        guard.map(|guard| Guard { guard, registration })
    }

    /// Takes several locks of one rank for reading, and returns each with its position in `all`.
    ///
    /// `places` are positions in `all`. They must ascend, so that all threads take the locks in the
    /// same order. A thread that writes to one of these locks must hold no other of them.
    ///
    /// # Panics
    ///
    /// As for [`Mutex::lock`], and in debug builds when `places` do not ascend.
    #[inline]
    pub fn read_some<'a>(
        all: &'a [RwLock<T, R>],
        places: &'a [usize],
    ) -> impl Iterator<Item = (usize, RwLockReadGuard<'a, T, R>)> {
        debug_assert!(places.is_sorted_by(|a, b| a < b), "{places:?} are not in their order");
        places.iter().map(|place| {
            let registration = Registration::beside_equal_rank();
            let lock = &all[*place].lock;
            (*place, Guard { guard: acquire(|| lock.try_read(), || lock.read()), registration })
        })
    }
}

impl<T: Default, R: Rank> Default for RwLock<T, R> {
    fn default() -> RwLock<T, R> {
        RwLock::new(T::default())
    }
}

impl<T: fmt::Debug, R> fmt::Debug for RwLock<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lock.fmt(f)
    }
}

/// Access to the value of a [`Mutex`]. Dropping it releases the lock.
pub type MutexGuard<'a, T, R> = Guard<parking_lot::MutexGuard<'a, T>, R>;
/// Access to the value of a [`RwLock`] for one of several readers. Dropping it releases the lock.
pub type RwLockReadGuard<'a, T, R> = Guard<parking_lot::RwLockReadGuard<'a, T>, R>;
/// Access to the value of a [`RwLock`] for its only writer. Dropping it releases the lock.
pub type RwLockWriteGuard<'a, T, R> = Guard<parking_lot::RwLockWriteGuard<'a, T>, R>;

/// Holds a lock until it is dropped.
#[must_use = "the lock is free again once this is dropped"]
#[derive(Debug)]
pub struct Guard<G, R: Rank> {
    guard: G,
    #[allow(dead_code, reason = "only its drop has an effect")]
    registration: Registration<R>,
}

impl<G: Deref, R: Rank> Deref for Guard<G, R> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut, R: Rank> DerefMut for Guard<G, R> {
    #[inline]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

impl<T, R: Rank> RwLockWriteGuard<'_, T, R> {
    /// Releases the lock and hands it to a thread that waits for it. After a plain drop this thread
    /// could take it again first.
    #[inline]
    pub fn unlock_fair(self) {
        parking_lot::RwLockWriteGuard::unlock_fair(self.guard);
    }
}

/// Lets a thread that holds a [`Mutex`] wait for a change that another makes.
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

impl Condvar {
    /// Wakes one of the threads that wait.
    #[inline]
    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    /// Releases the lock, waits for a notification or for `timeout`, and takes the lock again. It
    /// may also return earlier without a notification.
    ///
    /// # Panics
    ///
    /// In debug builds, when the thread holds another lock: other threads would wait for it as
    /// long.
    #[inline]
    #[track_caller]
    pub fn wait_for<T, R: Rank>(&self, guard: &mut MutexGuard<'_, T, R>, timeout: Duration) {
        if cfg!(debug_assertions) {
            panic_if_held(|held| held.place != R::PLACE, || format!("{} was waited on", R::NAME));
        }
        unless_forking(|| self.0.wait_for(&mut guard.guard, timeout));
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a lock taken out of order causes a panic that names it, even if no other thread
    //! uses the lock, and that locks taken in order do not.

    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::path::Path;

    use super::rank::{HeldCursors, Replica, RunningQueries};
    use super::*;
    use crate::env::{Disk, OpenMode, RealDisk, SimDisk};

    /// The text of the panic that `work` causes; empty if it does not panic.
    fn panic_text<T>(work: impl FnOnce() -> T) -> String {
        match catch_unwind(AssertUnwindSafe(|| drop(work()))) {
            Ok(()) => String::new(),
            Err(panic) => *panic.downcast::<String>().expect("the panic has a text"),
        }
    }

    #[test]
    fn a_lock_taken_out_of_order_is_found_and_named() {
        let outer = Mutex::<_, HeldCursors>::new(1);
        let inner = Mutex::<_, RunningQueries>::new(2);
        assert_eq!(panic_text(|| (outer.lock(), inner.lock())), "");

        let text = panic_text(|| (inner.lock(), outer.lock()));
        let expected = "HeldCursors was taken while RunningQueries was held, taken at ";
        assert!(text.starts_with(expected) && text.contains("env/lock.rs:"), "{text}");

        // One after the other is always right.
        let one_by_one = || {
            drop(inner.lock());
            drop(outer.lock());
        };
        assert_eq!(panic_text(one_by_one), "");
    }

    #[test]
    fn readers_and_writers_keep_to_the_order_as_well() {
        let outer = RwLock::<_, HeldCursors>::new(1);
        let inner = RwLock::<_, RunningQueries>::new(2);
        assert_eq!(panic_text(|| (outer.read(), inner.write())), "");
        assert_eq!(panic_text(|| (outer.write(), inner.read())), "");

        let expected = "HeldCursors was taken while RunningQueries was held";
        assert!(panic_text(|| (inner.read(), outer.read())).starts_with(expected));
        assert!(panic_text(|| (inner.read(), outer.write())).starts_with(expected));
        assert!(panic_text(|| (inner.write(), outer.read())).starts_with(expected));

        // A writer between the two would wait for the first reader, and the second reader for the
        // writer.
        let again = panic_text(|| (outer.read(), outer.read()));
        assert!(again.starts_with("HeldCursors was taken while HeldCursors was held"), "{again}");
    }

    #[test]
    fn guards_may_be_dropped_in_any_order() {
        let outer = Mutex::<_, HeldCursors>::new(1);
        let inner = Mutex::<_, RunningQueries>::new(2);
        let first = outer.lock();
        let second = inner.lock();
        drop(first);
        assert!(panic_text(|| outer.lock()).starts_with("HeldCursors was taken"));
        drop(second);
        assert_eq!(panic_text(|| outer.lock()), "");
    }

    #[test]
    fn some_of_one_rank_are_read_in_their_order() {
        let all: Vec<_> = (0..5).map(RwLock::<usize, RunningQueries>::new).collect();
        let read: Vec<_> = RwLock::read_some(&all, &[0, 2, 3]).collect();
        assert!(read.iter().all(|(place, guard)| *place == **guard));
        drop(read);

        let text = panic_text(|| RwLock::read_some(&all, &[2, 0]).count());
        assert!(text.starts_with("[2, 0] are not in their order"), "{text}");
        let outer = Mutex::<_, HeldCursors>::new(1);
        let text = panic_text(|| (RwLock::read_some(&all, &[1]).next(), outer.lock()));
        assert!(text.starts_with("HeldCursors was taken while RunningQueries"), "{text}");
    }

    #[test]
    fn no_thread_waits_while_it_holds_a_second_lock() {
        let condition = Condvar::default();
        let timeout = Duration::from_millis(1);
        let outer = Mutex::<_, HeldCursors>::new(1);
        let inner = Mutex::<_, RunningQueries>::new(2);
        assert_eq!(panic_text(|| condition.wait_for(&mut inner.lock(), timeout)), "");
        let text = panic_text(|| {
            let _second = outer.lock();
            condition.wait_for(&mut inner.lock(), timeout);
        });
        assert!(text.starts_with("RunningQueries was waited on while HeldCursors"), "{text}");
    }

    #[test]
    fn disks_work_only_under_locks_that_are_meant_for_it() {
        let place = tempfile::tempdir().unwrap();
        let short = Mutex::<_, HeldCursors>::new(1);
        let long = Mutex::<_, Replica>::new(2);
        let check = |disk: &dyn Disk, dir: &Path| {
            let file = disk.open(&dir.join("file"), OpenMode::Create).unwrap();
            let write = || file.write_at(b"text", 0).unwrap();
            assert_eq!(panic_text(|| (long.lock(), write())), "");
            let text = panic_text(|| (short.lock(), write()));
            assert!(text.starts_with("a disk was used while HeldCursors was held"), "{text}");
        };
        check(&SimDisk::new(), Path::new("/"));
        check(&RealDisk::new(), place.path());
    }
}
