//! Wait queues: they make the writers of busy documents wait, so that a slow caller gets through.
//!
//! | holder | why | plain writes | transactions of others |
//! |---|---|---|---|
//! | a planned change, a transaction, a snapshot | it had a conflict | wait | get a no |
//! | a request that waits for prepared transactions | new ones keep coming | go on | get a no |
//!
//! A worker has one queue. Transactions and snapshots wait for the places before theirs, so the
//! writers of a busy document take turns.
//!
//! Invariants:
//! 1. A place in the queue only decides who waits. Conditions and votes decide what is applied.
//! 2. A caller waits only for places that exist when it arrives, so it cannot starve.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::protocol::{Reads, key_of};
use crate::raft::{Commands, Group, ProposeError};
use crate::shard::Shard;
use crate::types::{DatabaseId, DocumentId, ShardId};

/// How long a caller waits in the queue at most.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// With this many places, or this many bytes in them, a worker has no room for those of clients.
const MAX_HOLDS: usize = 4_096;
const MAX_BYTES: usize = 32 << 20;

/// The wait queue of a worker. Clones share it.
#[derive(Clone, Default)]
pub(super) struct WaitQueues(Arc<HoldList>);

#[derive(Default)]
struct HoldList {
    /// The length of `held`, so that a write needs no lock if the queue is empty.
    count: AtomicUsize,
    held: Mutex<Vec<Held>, rank::Holds>,
}

/// Who has a place in the queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueOwner {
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
}

impl Held {
    fn overlaps(&self, shard: ShardId, documents: &[Reads]) -> bool {
        let overlaps = |own: &Reads| documents.iter().any(|other| own.overlaps(other));
        self.shard == shard && self.documents.iter().any(overlaps)
    }
}

/// A place in the queue for some documents. It lasts until it is dropped or released.
pub(super) struct QueuePlace {
    wait_queues: WaitQueues,
    ended: watch::Receiver<()>,
}

/// The places for which a caller has to wait.
pub(super) struct InTheWay(Vec<watch::Receiver<()>>);

impl WaitQueues {
    /// Takes a place in the queue for the documents of a planned change.
    pub(super) fn take(
        &self,
        (shard, database): (ShardId, DatabaseId),
        ids: &[DocumentId],
    ) -> QueuePlace {
        let documents = vec![Reads::of_keys(database, ids.iter().map(key_of).collect())];
        self.queue(shard, QueueOwner::Change, documents).0
    }

    /// Adds a place to the queue. Also returns the places of others before it.
    pub(super) fn queue(
        &self,
        shard: ShardId,
        holder: QueueOwner,
        documents: Vec<Reads>,
    ) -> (QueuePlace, InTheWay) {
        let (end, ended) = watch::channel(());
        let mut held = self.0.held.lock();
        let before = held.iter().filter(|it| it.holder != holder && it.overlaps(shard, &documents));
        let before = InTheWay::of(before);
        held.push(Held { shard, holder, bytes: size_of_all(&documents), documents, end });
        self.0.count.store(held.len(), Ordering::Relaxed);
        (QueuePlace { wait_queues: self.clone(), ended }, before)
    }

    /// Whether there is room for a client's place for these documents.
    pub(super) fn has_room(&self, documents: &[Reads]) -> bool {
        let held = self.0.held.lock();
        let bytes: usize = held.iter().map(|held| held.bytes).sum();
        held.len() < MAX_HOLDS && bytes + size_of_all(documents) <= MAX_BYTES
    }

    /// How many places there are.
    pub(super) fn count(&self) -> usize {
        self.0.count.load(Ordering::Relaxed)
    }

    /// The places for which a plain write of these documents waits. Without ids, those for the
    /// whole database.
    pub(super) fn on<'i>(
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
                _ if !overlaps => {}
                // The places behind a waiter wait for it, and it may be this very write.
                holder if holder == QueueOwner::Waiter || waits() => break,
                _ => before.push(held),
            }
        }
        InTheWay::of(before.into_iter())
    }

    /// Whether a transaction has to leave these documents to a holder that came before it.
    pub(super) fn refuses(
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
        let is_own = |held: &Held| held.shard == shard && held.holder == QueueOwner::Client(holder);
        held.iter().take_while(|held| !is_own(held)).any(|held| held.overlaps(shard, &documents))
    }

    /// Ends the places of a client on a shard.
    pub(super) fn release(&self, shard: ShardId, holder: u64) {
        if self.count() > 0 {
            self.remove(&|held| held.shard == shard && held.holder == QueueOwner::Client(holder));
        }
    }

    fn remove(&self, is_over: &dyn Fn(&Held) -> bool) {
        let mut held = self.0.held.lock();
        held.retain(|held| !is_over(held));
        self.0.count.store(held.len(), Ordering::Relaxed);
    }
}

impl QueuePlace {
    /// Waits until it is released.
    pub(super) async fn released(&mut self) {
        let _ended = self.ended.changed().await;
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
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The newest of these places. In a long queue they wait for the older ones.
    fn of<'h>(wait_queues: impl DoubleEndedIterator<Item = &'h Held>) -> InTheWay {
        const WATCHED: usize = 32;
        InTheWay(wait_queues.rev().take(WATCHED).map(|held| held.end.subscribe()).collect())
    }

    /// Waits until the places have ended, but at most for half of the request's time. Returns the
    /// time that is left.
    pub(super) async fn pass(self, env: &Env, timeout: Duration) -> Duration {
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
pub(super) async fn drain(replica: &Group<Shard>, timeout: Duration) -> Result<(), ProposeError> {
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

    #[test]
    fn large_holds_fill_the_room_until_one_ends() {
        let wait_queues = WaitQueues::default();
        let documents = vec![Reads::of_keys(DatabaseId(1), (0..20_000).collect())];
        let mut kept = Vec::new();
        while wait_queues.has_room(&documents) {
            let holder = QueueOwner::Client(kept.len() as u64);
            kept.push(wait_queues.queue(ShardId(0), holder, documents.clone()).0);
        }
        assert_eq!(kept.len(), MAX_BYTES / size_of_all(&documents));
        kept.pop();
        assert!(wait_queues.has_room(&documents));
    }
}
