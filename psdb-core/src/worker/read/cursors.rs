//! Cursors: queries that run, and queries whose next page the client has not requested yet.
//!
//! ```text
//! begin ─► running ─► keep ─► held ─► resume ─► running ─► done
//!             │ └─ takes long: put off ─► held ─► resume ─► its answer
//!             └─ closed or abandoned: stopped       └─ closed or idle: dropped
//! ```
//! A cursor owns a snapshot of its shard, which costs O(1). So all pages of a query show the same
//! state, and writes never wait for a query. Every few thousand steps a running query checks its
//! stop flag. The flag is set when the client closes the cursor, when the client has not asked for
//! the answer for [`ANSWER_TIMEOUT`], and when the request that runs the query is dropped.
//!
//! A client renews its cursors while it has them. One that it has not read for [`CURSOR_TIMEOUT`]
//! still ends if a new cursor needs its place.
//!
//! Invariants:
//! 1. A cursor is used by one request at a time: the request takes it out and puts it back.
//! 2. The held cursors and the running queries are within [`QueryBounds`]; more are refused.
//! 3. A cursor that is closed while its query runs is not held afterwards.
//! 4. After a handle is closed, no query begins under it: a request of the query may arrive after
//!    the request to close it, since the client does not wait for answers.
//!
//! If blocking work runs inline, on a runtime of one thread, only its fuel can stop a running
//! query.
//!
//! **See also:** `client::read::page_token` for queries that continue after a restart.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::backup::SnapshotScan;
use super::long_poll::PendingAnswer;
use super::query_bounds::QueryBounds;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant};
use crate::query::Execution;
use crate::query::pipeline::PartRun;
use crate::shard::DatabaseView;
use crate::types::{Address, DatabaseId, Error, Result, ShardId};

/// How long a cursor is kept that is neither read nor renewed.
const CURSOR_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a pending answer is kept while the client does not ask for it. A client without an
/// answer gives up earlier than this.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// For how long a closed handle is remembered. No request is on its way for longer.
const CLOSED_RETENTION: Duration = Duration::from_secs(5);
/// The assumed size of a pending answer: about one page of results.
const ANSWER_BYTES: u64 = 1 << 20;
/// How often a delayed query checks whether it was stopped.
const LAG_STEP: Duration = Duration::from_millis(10);

/// The source of further pages.
pub(in crate::worker) enum Work {
    Query {
        execution: Box<Execution<DatabaseView>>,
        /// The most bytes of results that it keeps.
        kept_bytes: u64,
        page_bytes: usize,
    },
    Pipeline(Box<PartRun<DatabaseView>>),
    /// The documents of a backup that are not sent yet.
    Backup(Box<SnapshotScan>),
}

/// What a client's request for the next page finds.
pub(in crate::worker) enum Resumed {
    /// The next page must be computed from this.
    Work(Work, Running),
    /// An earlier request started to compute the page. It may be ready.
    Answer(PendingAnswer),
}

struct Held {
    shard: ShardId,
    database: Option<DatabaseId>,
    kept: Kept,
    stop: Arc<AtomicBool>,
    used: Instant,
    /// When its client has last said that it still has the query.
    renewed: Instant,
}

enum Kept {
    Work(Work),
    Answer(PendingAnswer),
}

/// The key of a query, with the flag that stops it.
pub(in crate::worker) struct Place {
    key: Key,
    shard: ShardId,
    database: Option<DatabaseId>,
    stop: Arc<AtomicBool>,
}

/// The client's handle, and a random number of this worker. So a request that arrives twice runs
/// twice.
type Key = (u64, u64);

type Flags = Arc<Mutex<BTreeMap<Key, Arc<AtomicBool>>, rank::RunningQueries>>;

pub(in crate::worker) struct Cursors {
    env: Env,
    node: Address,
    bounds: QueryBounds,
    held: Mutex<BTreeMap<Key, Held>, rank::HeldCursors>,
    running: Flags,
    /// Handles that were closed, and when.
    closed: Mutex<BTreeMap<u64, Instant>, rank::ClosedQueries>,
    turns: Arc<Semaphore>,
    lag: Mutex<Duration, rank::QueryLag>,
}

/// A query while a request runs it. Dropping this stops the query, unless its cursor is kept.
pub(in crate::worker) struct Running {
    shard: ShardId,
    /// The database that it reads for a client; `None` for other work, such as a backup.
    database: Option<DatabaseId>,
    key: Key,
    stop: Arc<AtomicBool>,
    kept: bool,
    listed: Arc<Listed>,
}

/// An entry in the list of running queries, removed on drop.
struct Listed {
    key: Key,
    all: Flags,
}

/// The permission to compute, which a query holds while it does so.
pub(in crate::worker) struct Turn {
    _permit: Option<OwnedSemaphorePermit>,
    _listed: Arc<Listed>,
}

impl Cursors {
    pub(in crate::worker) fn new(env: Env, node: Address, bounds: QueryBounds) -> Cursors {
        let turns = Arc::new(Semaphore::new(bounds.computing));
        let held = Mutex::default();
        let running = Arc::default();
        let closed = Mutex::default();
        Cursors { env, node, bounds, held, running, closed, turns, lag: Mutex::default() }
    }

    /// Begins a query under its client's handle.
    pub(in crate::worker) fn begin(&self, handle: u64, shard: ShardId) -> Result<Running> {
        self.run((handle, self.env.random_u64()), shard, Arc::default())
    }

    /// Takes a cursor out; if there are more pages, the caller puts it back with [`Cursors::keep`].
    /// A pending answer stays, so that it can be requested again.
    pub(in crate::worker) fn resume(&self, key: Key, shard: ShardId) -> Result<Resumed> {
        let mut held = self.held.lock();
        let expired = || self.expired(shard);
        let found = held.get_mut(&key).filter(|held| held.shard == shard).ok_or_else(expired)?;
        found.used = self.env.instant();
        if let Kept::Answer(answer) = &found.kept {
            return Ok(Resumed::Answer(answer.clone()));
        }
        let running = self.run(key, shard, found.stop.clone())?.reading(found.database);
        let taken = held.remove(&key).map(|held| held.kept);

        // The client requests the next page, so it has the answers before. Drop them.
        let all = (key.0, 0)..=(key.0, u64::MAX);
        let is_answer =
            |_: &Key, held: &mut Held| held.shard == shard && matches!(held.kept, Kept::Answer(_));
        let got: Vec<_> = held.extract_if(all, is_answer).collect();
        drop(held);
        drop(got);

        match taken {
            Some(Kept::Work(work)) => Ok(Resumed::Work(work, running)),
            _ => Err(expired()),
        }
    }

    fn expired(&self, shard: ShardId) -> Error {
        Error::CursorExpired { what: format!("shard {shard} on {}", self.node.described()) }
    }

    fn run(&self, key: Key, shard: ShardId, stop: Arc<AtomicBool>) -> Result<Running> {
        let mut running = self.running.lock();
        if running.len() >= self.bounds.running {
            return Err(self.overloaded("queries", running.len(), self.bounds.running));
        }
        running.insert(key, stop.clone());
        drop(running);
        let listed = Arc::new(Listed { key, all: self.running.clone() });
        let running = Running { shard, database: None, key, stop, kept: false, listed };

        // Check this after the query is listed: `close` first marks the handle as closed and then
        // stops the listed queries, so one of the two finds the other.
        if self.closed.lock().contains_key(&key.0) {
            return Err(self.expired(shard));
        }
        Ok(running)
    }

    /// Waits until a query may compute.
    async fn turn(&self, running: &Running) -> Turn {
        // Tests can delay queries.
        let lag = *self.lag.lock();
        let begun = self.env.instant();
        while self.env.instant().elapsed_since(begun) < lag && !running.is_stopped() {
            self.env.sleep(LAG_STEP).await;
        }

        // The semaphore is never closed, so this does not fail.
        let permit = self.turns.clone().acquire_owned().await.ok();
        Turn { _permit: permit, _listed: running.listed.clone() }
    }

    /// Runs `work` on a blocking thread, after waiting for its turn.
    pub(in crate::worker) async fn in_turn<T: Send + 'static>(
        &self,
        running: &Running,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let turn = self.turn(running).await;
        let work = move || {
            // The work may continue for a moment after its request was dropped, and still counts as
            // running.
            let _turn = turn;
            work()
        };
        self.env.blocking(work).await
    }

    /// Whether a test delays queries.
    pub(in crate::worker) fn are_held_up(&self) -> bool {
        !self.lag.lock().is_zero()
    }

    /// Delays every query by `lag`, for tests.
    pub(in crate::worker) fn hold_up(&self, lag: Duration) {
        *self.lag.lock() = lag;
    }

    /// Keeps the source of further pages, and returns the cursor's number.
    pub(in crate::worker) fn keep(&self, mut running: Running, work: Work) -> Result<u64> {
        // A new number for each page, since the client may request the page before again.
        let key = (running.key.0, self.env.random_u64());
        self.hold(Place { key, ..running.place() }, Kept::Work(work))?;
        running.kept = true;
        Ok(key.1)
    }

    /// Keeps an answer that takes long, and returns its number.
    pub(in crate::worker) fn put_off(&self, place: Place, answer: PendingAnswer) -> Result<u64> {
        let number = place.key.1;
        self.hold(place, Kept::Answer(answer))?;
        Ok(number)
    }

    fn hold(&self, place: Place, kept: Kept) -> Result<()> {
        let Place { key, shard, database, stop } = place;
        // Dropped after the lock, as in `forget`.
        let mut evicted = Vec::new();
        let mut held = self.held.lock();
        let now = self.env.instant();
        while let Kept::Work(work) = &kept
            && let Err(full) = self.check_room(&held, work)
        {
            let unread = held.iter().filter(|(_, it)| now.elapsed_since(it.used) >= CURSOR_TIMEOUT);
            let oldest = unread.min_by_key(|(_, it)| it.used).map(|(key, _)| *key);
            evicted.extend(held.remove(&oldest.ok_or(full)?));
        }
        // `close` stops the running queries before it drops the held cursors. So if the handle is
        // closed at the same time, either the flag is set here, or `close` finds the cursor.
        if !stop.load(Ordering::Relaxed) {
            held.insert(key, Held { shard, database, kept, stop, used: now, renewed: now });
        }
        Ok(())
    }

    /// Returns an error if there are too many cursors or too many bytes of results. Pending answers
    /// need no limit of their own: they count as running queries.
    fn check_room(&self, held: &BTreeMap<Key, Held>, work: &Work) -> Result<()> {
        let mut cursors = 0;
        let mut bytes = work.bytes();
        for Held { kept, .. } in held.values() {
            match kept {
                Kept::Work(work) => (cursors, bytes) = (cursors + 1, bytes + work.bytes()),
                Kept::Answer(_) => bytes += ANSWER_BYTES,
            }
        }

        if cursors >= self.bounds.cursors {
            return Err(self.overloaded("open cursors", cursors, self.bounds.cursors));
        }
        let limit = self.bounds.cursor_bytes;
        if bytes <= limit || work.bytes() == 0 {
            return Ok(());
        }
        Err(Error::NoRoomForResults { node: self.node.to_string(), bytes, limit })
    }

    fn overloaded(&self, what: &str, waiting: usize, limit: usize) -> Error {
        Error::Overloaded {
            what: format!("{} ({what})", self.node),
            waiting: waiting as u64,
            limit: limit as u64,
        }
    }

    /// Keeps the cursors of a client's handle on a shard for longer.
    pub(in crate::worker) fn renew(&self, handle: u64, shard: ShardId) {
        let now = self.env.instant();
        for (_, held) in self.held.lock().range_mut((handle, 0)..=(handle, u64::MAX)) {
            if held.shard == shard && matches!(held.kept, Kept::Work(_)) {
                held.renewed = now;
            }
        }
    }

    /// Stops the running queries of a client's handle, and drops its cursors.
    pub(in crate::worker) fn close(&self, handle: u64) {
        let now = self.env.instant();
        self.closed.lock().insert(handle, now);
        let all = (handle, 0)..=(handle, u64::MAX);
        for (_, stop) in self.running.lock().range(all.clone()) {
            stop.store(true, Ordering::Relaxed);
        }
        self.forget(all, |_| true);
    }

    /// Stops all queries and drops all cursors. A running query holds a reference to its worker, so
    /// without this the worker's state would stay in memory after its end.
    pub(in crate::worker) fn close_all(&self) {
        for stop in self.running.lock().values() {
            stop.store(true, Ordering::Relaxed);
        }
        let forgotten = std::mem::take(&mut *self.held.lock());
        drop(forgotten);
    }

    /// How many queries run, and how many cursors are held.
    pub(in crate::worker) fn counts(&self) -> (usize, usize) {
        // Two statements: in one expression the first lock would be held while this waits for the
        // second. `resume` takes the two locks in the other order, so that could be a deadlock.
        let running = self.running.lock().len();
        let held = self.held.lock().len();
        (running, held)
    }

    /// Drops cursors and answers that clients have not requested for too long.
    pub(in crate::worker) fn sweep(&self) {
        let now = self.env.instant();
        self.forget(.., |held| {
            now.elapsed_since(held.used.max(held.renewed)) >= held.kept.timeout()
        });
        self.closed.lock().retain(|_, closed| now.elapsed_since(*closed) < CLOSED_RETENTION);
    }

    /// Drops the cursors in a range of keys that are `unwanted`.
    fn forget(&self, all: impl RangeBounds<Key>, unwanted: impl Fn(&Held) -> bool) {
        let mut held = self.held.lock();
        let forgotten: Vec<_> = held.extract_if(all, |_, held| unwanted(held)).collect();
        // Dropping the last snapshot of a state frees its pages. That takes a while, so unlock
        // first.
        drop(held);
        drop(forgotten);
    }
}

impl Work {
    /// The approximate size of the results that it keeps, in bytes.
    fn bytes(&self) -> u64 {
        match self {
            Work::Query { kept_bytes, .. } => *kept_bytes,
            Work::Pipeline(run) => run.kept_bytes(),
            // It keeps only its snapshot.
            Work::Backup(_) => 0,
        }
    }
}

impl Kept {
    /// How long it is kept without a request of the client.
    fn timeout(&self) -> Duration {
        match self {
            Kept::Work(_) => CURSOR_TIMEOUT,
            Kept::Answer(_) => ANSWER_TIMEOUT,
        }
    }
}

impl Running {
    /// The shard that it reads.
    pub(in crate::worker) fn shard(&self) -> ShardId {
        self.shard
    }

    /// Notes the database that it reads. Its cursor keeps that.
    pub(in crate::worker) fn reading(mut self, database: Option<DatabaseId>) -> Running {
        self.database = database;
        self
    }

    /// The database that it reads for a client.
    pub(in crate::worker) fn database(&self) -> Option<DatabaseId> {
        self.database
    }

    /// The flag that stops the query.
    pub(in crate::worker) fn stop(&self) -> Arc<AtomicBool> {
        self.stop.clone()
    }

    /// The key and stop flag of this query.
    pub(in crate::worker) fn place(&self) -> Place {
        Place { key: self.key, shard: self.shard, database: self.database, stop: self.stop.clone() }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.kept {
            self.stop.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.all.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    //! Proves that counting queries and cursors never blocks the requests that use them, and that a
    //! request that arrives after its query was closed does nothing.

    use std::sync::mpsc;
    use std::thread;

    use super::*;
    use crate::raft::Position;
    use crate::shard::Command;
    use crate::shard::testing::TestShard;
    use crate::types::{LogIndex, Term, Timestamp};

    const SHARD: ShardId = ShardId(1);
    const PAGES: usize = 300_000;
    const DEADLINE: Duration = Duration::from_mins(1);

    /// A query on an empty database.
    fn any_query() -> Work {
        let (mut shard, database) = (TestShard::default(), DatabaseId(1));
        let position = Position { term: Term(1), index: LogIndex(1), time: Timestamp(1) };
        shard.apply(position, Command::Open { database, indexes: Vec::new() }).expect("applies");
        let view = shard.database(database).expect("it is open");
        let execution = Box::new(Execution::new(view, None, None, None));
        Work::Query { execution, kept_bytes: 0, page_bytes: 0 }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_was_overtaken_by_the_end_of_its_query_begins_nothing() {
        let env = Env::memory();
        let cursors = Cursors::new(env.clone(), Address::from("w1"), QueryBounds::default());
        cursors.close(7);
        let late = cursors.begin(7, SHARD).err().expect("its handle was closed");
        assert!(matches!(late, Error::CursorExpired { .. }), "{late}");
        assert_eq!(cursors.counts(), (0, 0));
        drop(cursors.begin(8, SHARD).expect("another query"));

        env.sleep(CLOSED_RETENTION).await;
        cursors.sweep();
        assert!(cursors.closed.lock().is_empty(), "it is not remembered forever");
    }

    #[test]
    fn queries_are_counted_while_others_fetch_pages() {
        let bounds = QueryBounds::default();
        let cursors = Arc::new(Cursors::new(Env::memory(), Address::from("w1"), bounds));
        let (done, both) = mpsc::channel();

        let pages = cursors.clone();
        let fetched = done.clone();
        thread::spawn(move || {
            let mut running = pages.begin(7, SHARD).expect("is the only query");
            let mut work = any_query();
            for _ in 0..PAGES {
                let number = pages.keep(running, work).expect("is the only cursor");
                let resumed = pages.resume((7, number), SHARD).expect("is held");
                let Resumed::Work(same, next) = resumed else { panic!("no answer was put off") };
                (work, running) = (same, next);
            }
            pages.close(7);
            fetched.send("fetched")
        });
        thread::spawn(move || {
            for _ in 0..PAGES {
                let (running, held) = cursors.counts();
                assert!(running <= 2 && held <= 1, "{running} queries run, {held} cursors wait");
            }
            done.send("counted")
        });

        for _ in 0..2 {
            both.recv_timeout(DEADLINE).expect("neither thread waits for the other");
        }
    }
}
