//! Wait queues: they make the writers of busy documents wait, so that a slow caller gets through.
//!
//! | holder | why | plain writes | transactions of others |
//! |---|---|---|---|
//! | a planned change, a transaction, a snapshot | it had a conflict | wait | get a no |
//! | a request that waits for prepared transactions | new ones keep coming | go on | get a no |
//!
//! A worker has one queue. Transactions and snapshots wait for the places before theirs, so the
//! writers of a busy document take turns. A client's place ends by itself: when its turn is over,
//! and when the client stops asking for it.
//!
//! A client may pass clients that wait for other documents too, if its own documents are free. So
//! more transactions have their turn at once, and share a sync.
//!
//! A place for a filter or a whole database keeps plain writes waiting only during its turn. A
//! write waits for a filter only if its document matches before or after.
//!
//! Invariants:
//! 1. A place in the queue only decides who waits. Conditions and votes decide what is applied.
//! 2. A caller waits only for places that exist when it arrives, and for those that pass them. Each
//!    is passed at most [`MAX_PASSES`] times, so no caller starves.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant};
use crate::protocol::{Reads, WriteOp, key_of};
use crate::raft::{Commands, Group, ProposeError};
use crate::shard::{ReadSet, Shard};
use crate::types::{DatabaseId, DocumentId, ShardId};

/// How long one request waits in the queue at most.
pub(in crate::worker) const MAX_WAIT: Duration = Duration::from_secs(5);
/// With this many places, or this many bytes in them, a worker has no room for those of clients.
const MAX_HOLDS: usize = 4_096;
const MAX_BYTES: usize = 32 << 20;
/// How often a place lets a later one go first.
const MAX_PASSES: u32 = 16;

/// The wait queue of a worker. Clones share it.
#[derive(Clone, Default)]
pub(in crate::worker) struct WaitQueues(Arc<HoldList>);

#[derive(Default)]
struct HoldList {
    /// The length of `held`, so that a write needs no lock if the queue is empty.
    count: AtomicUsize,
    held: Mutex<Vec<Held>, rank::Holds>,
}

/// Who has a place in the queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::worker) enum QueueOwner {
    /// A change that the leader plans.
    Change,
    /// The transaction or the snapshot with this number.
    Client(u64),
    /// A request that waits for prepared transactions.
    Waiter,
}

struct Held {
    shard: ShardId,
    holder: QueueOwner,
    documents: Vec<Reads>,
    bytes: usize,
    end: watch::Sender<()>,
    /// Only the places of clients have it.
    lease: Option<Lease>,
}

struct Lease {
    until: watch::Sender<Instant>,
    stage: Stage,
    /// Tells its client that it no longer waits.
    advanced: watch::Sender<()>,
    /// The documents with their filters compiled, if there are any.
    filters: Option<Arc<ReadSet>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waits {
        passes: u32,
    },
    /// No place before it has any of its documents.
    First,
    HasTurn,
}

/// Where a client is in the queue.
pub(in crate::worker) enum Standing {
    HasTurn,
    /// Its turn can begin.
    First,
    /// It should look again when this changes.
    Behind(watch::Receiver<()>),
    /// It has no place.
    Outside,
}

impl Held {
    fn overlaps(&self, shard: ShardId, documents: &[Reads]) -> bool {
        let overlaps = |own: &Reads| documents.iter().any(|other| own.overlaps(other));
        self.shard == shard && self.documents.iter().any(overlaps)
    }

    /// Whether a later place has to wait for it. Two filters may match the same documents.
    fn precedes(&self, later: &Held) -> bool {
        let have_filters = |own: &Reads| {
            let is_rival = |other: &Reads| other.database == own.database && other.is_wide();
            own.is_wide() && later.documents.iter().any(is_rival)
        };
        self.holder != later.holder
            && (self.overlaps(later.shard, &later.documents)
                || self.shard == later.shard && self.documents.iter().any(have_filters))
    }

    fn stage(&self) -> Option<Stage> {
        self.lease.as_ref().map(|lease| lease.stage)
    }

    /// How often it was passed, if it is a client's place that waits for named documents.
    fn passes(&self) -> Option<u32> {
        let Stage::Waits { passes } = self.stage()? else { return None };
        (!self.documents.iter().any(Reads::is_wide)).then_some(passes)
    }

    fn is_of_client(&self, shard: ShardId, holder: u64) -> bool {
        self.shard == shard && self.holder == QueueOwner::Client(holder)
    }

    /// Whether it is a client's place for a whole database, and its turn has not begun.
    fn awaits_whole(&self, database: DatabaseId) -> bool {
        self.stage().is_some_and(|stage| stage != Stage::HasTurn)
            && self.documents.iter().any(|it| it.database == database && it.is_whole)
    }
}

/// A place in the queue for some documents. It lasts until it is dropped or released.
pub(in crate::worker) struct QueuePlace {
    wait_queues: WaitQueues,
    ended: watch::Receiver<()>,
}

/// The places for which a caller has to wait.
pub(in crate::worker) struct InTheWay(Vec<watch::Receiver<()>>);

impl WaitQueues {
    /// Takes a place in the queue for the documents of a planned change.
    pub(in crate::worker) fn take(
        &self,
        (shard, database): (ShardId, DatabaseId),
        ids: &[DocumentId],
    ) -> QueuePlace {
        let documents = vec![Reads::of_keys(database, ids.iter().map(key_of).collect())];
        self.queue(shard, QueueOwner::Change, documents)
    }

    /// Adds a place to the queue.
    pub(in crate::worker) fn queue(
        &self,
        shard: ShardId,
        holder: QueueOwner,
        documents: Vec<Reads>,
    ) -> QueuePlace {
        self.add(shard, holder, documents, None)
    }

    fn add(
        &self,
        shard: ShardId,
        holder: QueueOwner,
        documents: Vec<Reads>,
        lease: Option<Lease>,
    ) -> QueuePlace {
        let (end, ended) = watch::channel(());
        let mut held = self.0.held.lock();
        held.push(Held { shard, holder, bytes: size_of_all(&documents), documents, end, lease });
        advance(&mut held);
        self.0.count.store(held.len(), Ordering::Relaxed);
        QueuePlace { wait_queues: self.clone(), ended }
    }

    /// Adds a place for a client that lasts `until` then, unless it has one or there is no room.
    pub(in crate::worker) fn enter(
        &self,
        env: &Env,
        (shard, holder): (ShardId, u64),
        documents: &[Reads],
        until: Instant,
    ) {
        {
            let held = self.0.held.lock();
            let bytes = held.iter().map(|held| held.bytes).sum::<usize>() + size_of_all(documents);
            let is_full = held.len() >= MAX_HOLDS || bytes > MAX_BYTES;
            if is_full || held.iter().any(|held| held.is_of_client(shard, holder)) {
                return;
            }
        }

        let has_filters = documents.iter().any(|reads| !reads.filters.is_empty());
        let filters = has_filters.then(|| Arc::new(ReadSet::new(documents.to_vec())));
        let (until, mut end) = watch::channel(until);
        let stage = Stage::Waits { passes: 0 };
        let lease = Some(Lease { until, stage, advanced: watch::Sender::new(()), filters });
        let place = self.add(shard, QueueOwner::Client(holder), documents.to_vec(), lease);

        let own_env = env.clone();
        let lapse = async move {
            let _place = place;
            loop {
                let left = end.borrow_and_update().elapsed_since(own_env.instant());
                if left.is_zero()
                    || matches!(own_env.timeout(left, end.changed()).await, Ok(Err(_)))
                {
                    return;
                }
            }
        };
        env.spawn(lapse).detach();
    }

    /// Returns where a client is. Unless it has its turn, its place now lasts `until` then.
    pub(in crate::worker) fn standing(
        &self,
        (shard, holder): (ShardId, u64),
        until: Instant,
    ) -> Standing {
        let held = self.0.held.lock();
        let own = held.iter().find(|held| held.is_of_client(shard, holder));
        let Some(lease) = own.and_then(|own| own.lease.as_ref()) else { return Standing::Outside };
        if lease.stage == Stage::HasTurn {
            return Standing::HasTurn;
        }
        lease.last_until(until);
        if lease.stage == Stage::First {
            return Standing::First;
        }
        Standing::Behind(lease.advanced.subscribe())
    }

    /// Lets a client have its turn `until` then.
    pub(in crate::worker) fn grant_turn(&self, (shard, holder): (ShardId, u64), until: Instant) {
        let mut held = self.0.held.lock();
        let own = held.iter_mut().find(|held| held.is_of_client(shard, holder));
        if let Some(lease) = own.and_then(|own| own.lease.as_mut()) {
            lease.stage = Stage::HasTurn;
            lease.last_until(until);
        }
    }

    /// How many places there are.
    pub(in crate::worker) fn count(&self) -> usize {
        self.0.count.load(Ordering::Relaxed)
    }

    /// The places for which a plain write of these documents waits. Without ids, those for the
    /// whole database.
    pub(in crate::worker) fn on<'i>(
        &self,
        (shard, database): (ShardId, DatabaseId),
        ids: impl Iterator<Item = &'i DocumentId>,
    ) -> InTheWay {
        if self.count() == 0 {
            return InTheWay(Vec::new());
        }
        let documents = [Reads::of_keys(database, ids.map(key_of).collect())];
        let held = self.0.held.lock();
        let (mut waiters, mut before): (Vec<&Held>, _) = (Vec::new(), Vec::new());
        for held in held.iter() {
            let overlaps = held.overlaps(shard, &documents);
            let waits = || waiters.iter().any(|waiter| waiter.overlaps(shard, &held.documents));
            match held.holder {
                QueueOwner::Waiter if !overlaps => waiters.push(held),
                _ if !overlaps || held.awaits_whole(database) => {}
                // The places behind a waiter wait for it, and it may be this very write.
                holder if holder == QueueOwner::Waiter || waits() => break,
                _ => before.push(held),
            }
        }
        InTheWay::of(before.into_iter())
    }

    /// The places that have their turn, and whose filters these mutations meet. For the transaction
    /// `holder`, only those before its own count.
    pub(in crate::worker) async fn on_matches(
        &self,
        env: &Env,
        (shard, replica): (ShardId, &Group<Shard>),
        (database, holder): (DatabaseId, Option<u64>),
        mutations: impl FnOnce() -> Vec<WriteOp>,
    ) -> InTheWay {
        let places = self.with_filters(shard, database, holder);
        let view =
            (!places.is_empty()).then(|| replica.whole_state().ok()?.database(database).ok());
        let Some(view) = view.flatten() else { return InTheWay(Vec::new()) };

        let (mutations, now) = (mutations(), env.now());
        let test = move || {
            let met = places.into_iter().filter(|(it, _)| it.filters_meet(&view, &mutations, now));
            InTheWay(met.map(|(_, end)| end).collect())
        };
        Box::pin(env.blocking(test)).await
    }

    fn with_filters(
        &self,
        shard: ShardId,
        database: DatabaseId,
        holder: Option<u64>,
    ) -> Vec<(Arc<ReadSet>, watch::Receiver<()>)> {
        if self.count() == 0 {
            return Vec::new();
        }
        let held = self.0.held.lock();
        let before =
            held.iter().take_while(|it| holder.is_none_or(|own| !it.is_of_client(shard, own)));
        let filters = |held: &Held| {
            let is_on = |reads: &Reads| reads.database == database && !reads.filters.is_empty();
            let has_turn = held.shard == shard && held.stage() == Some(Stage::HasTurn);
            let lease = held.lease.as_ref().filter(|_| has_turn)?;
            let filters = lease.filters.clone().filter(|_| held.documents.iter().any(is_on))?;
            Some((filters, held.end.subscribe()))
        };
        before.filter_map(filters).collect()
    }

    /// Whether a client has its turn for a filter of a database, or for all of it.
    pub(in crate::worker) fn has_wide_turn(
        &self,
        (shard, database): (ShardId, DatabaseId),
    ) -> bool {
        let is_wide = |held: &Held| {
            held.shard == shard
                && held.stage() == Some(Stage::HasTurn)
                && held.documents.iter().any(|it| it.database == database && it.is_wide())
        };
        self.count() > 0 && self.0.held.lock().iter().any(is_wide)
    }

    /// Whether a transaction has to leave these documents to a holder that came before it.
    pub(in crate::worker) fn refuses(
        &self,
        shard: ShardId,
        holder: u64,
        documents: impl FnOnce() -> Vec<Reads>,
    ) -> bool {
        if self.count() == 0 {
            return false;
        }
        let documents = documents();
        let held = self.0.held.lock();
        let mut before = held.iter().take_while(|held| !held.is_of_client(shard, holder));
        before.any(|held| held.overlaps(shard, &documents))
    }

    /// Ends the places of a client on a shard.
    pub(in crate::worker) fn release(&self, shard: ShardId, holder: u64) {
        if self.count() > 0 {
            self.remove(&|held| held.is_of_client(shard, holder));
        }
    }

    fn remove(&self, is_over: &dyn Fn(&Held) -> bool) {
        let mut held = self.0.held.lock();
        let ended: Vec<Held> = held.extract_if(.., |held| is_over(held)).collect();
        self.0.count.store(held.len(), Ordering::Relaxed);
        for at in 0..held.len() {
            if ended.iter().any(|ended| ended.precedes(&held[at])) {
                advance(&mut held[..=at]);
            }
        }
    }
}

/// Ends the wait of the last of these places, if it may pass all that have any of its documents.
/// It then comes before them.
fn advance(places: &mut [Held]) {
    let Some((own, earlier)) = places.split_last_mut() else { return };
    let may_pass = own.passes().is_some();
    let lets_pass = |it: &Held| may_pass && it.passes().is_some_and(|count| count < MAX_PASSES);
    if !matches!(own.stage(), Some(Stage::Waits { .. }))
        || earlier.iter().any(|it| !lets_pass(it) && it.precedes(own))
    {
        return;
    }

    let mut first = earlier.len();
    for (at, passed) in earlier.iter_mut().enumerate().filter(|(_, it)| it.precedes(own)) {
        first = first.min(at);
        if let Some(Lease { stage: Stage::Waits { passes }, .. }) = &mut passed.lease {
            *passes += 1;
        }
    }
    if let Some(lease) = &mut own.lease {
        lease.stage = Stage::First;
        lease.advanced.send_replace(());
    }
    places[first..].rotate_right(1);
}

impl Lease {
    /// Sets its end. The task that ends it finds a later one by itself.
    fn last_until(&self, until: Instant) {
        self.until.send_if_modified(|end| until < std::mem::replace(end, until));
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        if self.ended.has_changed().is_ok() {
            self.wait_queues.remove(&|held| held.end.subscribe().same_channel(&self.ended));
        }
    }
}

impl InTheWay {
    pub(in crate::worker) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// These places and further ones.
    pub(in crate::worker) fn and(mut self, others: InTheWay) -> InTheWay {
        self.0.extend(others.0);
        self
    }

    /// The newest of these places. In a long queue they wait for the older ones.
    fn of<'h>(wait_queues: impl DoubleEndedIterator<Item = &'h Held>) -> InTheWay {
        const WATCHED: usize = 32;
        InTheWay(wait_queues.rev().take(WATCHED).map(|held| held.end.subscribe()).collect())
    }

    /// Waits until the places have ended, but at most for half of the request's time. Returns the
    /// time that is left.
    pub(in crate::worker) async fn pass(self, env: &Env, timeout: Duration) -> Duration {
        if self.0.is_empty() {
            return timeout;
        }
        let begun = env.instant();
        let ended = async {
            // The newest ends last, so this is woken about once.
            for mut hold in self.0 {
                let _ended = hold.changed().await;
            }
        };
        let _in_time = Box::pin(env.timeout(MAX_WAIT.min(timeout / 2), ended)).await;
        timeout.saturating_sub(env.instant().elapsed_since(begun))
    }
}

fn size_of_all(documents: &[Reads]) -> usize {
    documents.iter().map(Reads::size_bytes).sum()
}

/// Waits until the writes are applied that were proposed before a place was taken. Writes nothing.
pub(in crate::worker) async fn drain(
    replica: &Group<Shard>,
    timeout: Duration,
) -> Result<(), ProposeError> {
    // The first turn may be in the same entry as those writes, and comes before them there.
    for _ in 0..2 {
        let nothing = Commands::Late { bytes: 0, make: Box::new(|_| Vec::new()) };
        replica.propose_together(nothing, timeout).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! Proves that the places of clients are bounded in bytes, and that no write waits for itself.

    use super::*;

    #[test]
    fn a_search_that_was_put_off_does_not_wait_for_the_holds_behind_it() {
        let (wait_queues, shard, database) = (WaitQueues::default(), ShardId(0), DatabaseId(1));
        let in_the_way = || wait_queues.on((shard, database), std::iter::empty()).0.len();
        let whole = |holder| {
            wait_queues.queue(shard, QueueOwner::Client(holder), vec![Reads::whole(database)])
        };

        let _earlier = whole(1);
        let own =
            wait_queues.queue(shard, QueueOwner::Waiter, vec![Reads::of_keys(database, vec![7])]);
        let _later = whole(2);
        assert_eq!(in_the_way(), 1);
        drop(own);
        assert_eq!(in_the_way(), 2);
    }

    #[tokio::test]
    async fn large_holds_fill_the_room_until_one_ends() {
        let (wait_queues, env) = (WaitQueues::default(), Env::memory());
        let documents = vec![Reads::of_keys(DatabaseId(1), (0..20_000).collect())];
        let until = env.instant() + MAX_WAIT;
        let has_place = |holder| {
            wait_queues.enter(&env, (ShardId(0), holder), &documents, until);
            !matches!(wait_queues.standing((ShardId(0), holder), until), Standing::Outside)
        };
        let kept = (0..MAX_HOLDS as u64).take_while(|holder| has_place(*holder)).count();
        assert_eq!(kept, MAX_BYTES / size_of_all(&documents));
        wait_queues.release(ShardId(0), 0);
        assert!(has_place(u64::MAX));
    }
}
