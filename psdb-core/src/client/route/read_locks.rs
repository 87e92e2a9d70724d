//! Knows the read locks that the ended transactions of a client still have.
//!
//! A commit returns before its shards have heard the outcome. Until then they lock what it has
//! read, and vote no on any transaction that writes it. A read waits only for written documents.
//! So the next commit of the same client waits here. Otherwise a client could conflict with itself.
//!
//! Invariant: a commit waits only for transactions that had ended before, so there is no deadlock.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::env::Env;
use crate::protocol::{Commit, Reads, TransactionPart, key_of};
use crate::sorted::SortedMap;
use crate::types::{DatabaseId, ShardId};

/// What one transaction has read on a shard, and does not write.
pub(crate) struct ReadLock {
    shard: ShardId,
    reads: Vec<Reads>,
}

/// The locks whose shards are being told the outcome.
#[derive(Default)]
pub(crate) struct EndingReadLocks(watch::Sender<Vec<Arc<ReadLock>>>);

/// Lists a lock until this is dropped.
pub(crate) struct EndingReadLock {
    all: watch::Sender<Vec<Arc<ReadLock>>>,
    lock: Arc<ReadLock>,
}

impl ReadLock {
    /// The lock that a yes to `part` takes, if there is one.
    pub(crate) fn of(shard: ShardId, part: &TransactionPart) -> Option<ReadLock> {
        let only_read = |reads: &Reads| {
            let written =
                Reads::of_keys(reads.database, written_keys(part, reads.database).collect());
            let mut reads = reads.by_ids();
            reads.keys.retain(|key| written.keys.binary_search(key).is_err());
            (reads.is_whole || !reads.keys.is_empty()).then_some(reads)
        };
        let locked = part.seen.reads.iter().filter(|_| !part.others.is_empty());
        let reads: Vec<_> = locked.filter_map(only_read).collect();
        (!reads.is_empty()).then_some(ReadLock { shard, reads })
    }

    fn may_refuse(&self, part: &TransactionPart) -> bool {
        self.reads.iter().any(|reads| {
            written_keys(part, reads.database)
                .any(|key| reads.is_whole || reads.keys.binary_search(&key).is_ok())
        })
    }
}

impl EndingReadLocks {
    pub(crate) fn add(&self, lock: ReadLock) -> EndingReadLock {
        let lock = Arc::new(lock);
        self.0.send_modify(|all| all.push(lock.clone()));
        EndingReadLock { all: self.0.clone(), lock }
    }

    /// Waits at most `longest` for the end of the present locks that may refuse one of `parts`.
    pub(crate) async fn wait(
        &self,
        env: &Env,
        parts: &SortedMap<ShardId, TransactionPart>,
        longest: Duration,
    ) {
        let mut awaited = self.0.borrow().clone();
        awaited.retain(|lock| parts.get(&lock.shard).is_some_and(|part| lock.may_refuse(part)));
        if awaited.is_empty() {
            return;
        }

        let is_awaited = |lock: &Arc<ReadLock>| awaited.iter().any(|it| Arc::ptr_eq(it, lock));
        let mut all = self.0.subscribe();
        let ended = async { all.wait_for(|all| !all.iter().any(is_awaited)).await.is_ok() };
        let _ended_or_slow = Box::pin(env.timeout(longest, ended)).await;
    }
}

impl Drop for EndingReadLock {
    fn drop(&mut self) {
        self.all.send_modify(|all| all.retain(|lock| !Arc::ptr_eq(lock, &self.lock)));
    }
}

fn written_keys(part: &TransactionPart, database: DatabaseId) -> impl Iterator<Item = u64> {
    let writes = part.writes.iter().filter(move |writes| writes.database == database);
    writes.flat_map(|writes| &writes.commits).flat_map(Commit::ids).map(key_of)
}
