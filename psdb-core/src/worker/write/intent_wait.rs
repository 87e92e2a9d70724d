//! Makes requests wait for the prepared transactions that are in their way.
//!
//! A prepared transaction may be committed already, and its client may have its answer. So a read
//! needs a state in which none writes what it reads, and a write that meets a lock is proposed
//! again when the lock is gone. On a shard without prepared transactions this is one test for
//! emptiness.
//!
//! A request that has to wait repeatedly takes a place in the wait queue, so that no new
//! transaction gets in its way.

use std::time::Duration;

use super::wait_queues::{QueueOwner, QueuePlace, WaitQueues};
use crate::env::{Env, Instant};
use crate::protocol::{Reads, ShardEnvelope, ShardRequest, TransactionLock};
use crate::raft::Group;
use crate::shard::{ReadSet, Shard, ShardView};
use crate::types::{Error, LogIndex, Outcome, PlantedBug, ShardId, is_planted};
use crate::worker::service::Answer;

/// How long one message waits at most. Then its client sends it again.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// After waiting for this many transactions, a read takes a place in the wait queue.
const WAITS_WITHOUT_HOLD: u32 = 2;

/// The state of a replica, with its last entry.
pub(in crate::worker) type IndexedView = (LogIndex, ShardView);

/// The documents that the answer to a request depends on.
pub(in crate::worker) fn reads_of(request: &ShardEnvelope) -> Vec<Reads> {
    match request.request {
        ShardRequest::CountWords { database, .. } => vec![Reads::whole(database)],
        _ => Reads::of_request(request).into_iter().collect(),
    }
}

/// The entry of a prepared transaction that writes what is read.
pub(in crate::worker) fn writer_of(state: &ShardView, reads: &ReadSet) -> Option<LogIndex> {
    state.intents().iter().find(|record| record.writes(reads)).map(|record| record.stored.index)
}

/// Waits for intents on the shards of one worker.
#[derive(Clone)]
pub(in crate::worker) struct IntentWait {
    env: Env,
    wait_queues: WaitQueues,
}

impl IntentWait {
    pub(in crate::worker) fn new(env: Env, wait_queues: WaitQueues) -> IntentWait {
        IntentWait { env, wait_queues }
    }

    /// The present state, as soon as no prepared transaction writes the documents of `reads`.
    pub(in crate::worker) async fn state_without_intents(
        &self,
        shard: ShardId,
        replica: &Group<Shard>,
        reads: &(dyn Fn() -> Vec<Reads> + Sync),
        timeout: Duration,
    ) -> Answer<IndexedView> {
        let state = replica.whole_state_at()?;
        if state.1.intents().is_empty() || is_planted(PlantedBug::ReadsDoNotWait) {
            return Ok(state);
        }
        Box::pin(self.wait_for_intents(shard, replica, state, ReadSet::new(reads()), timeout)).await
    }

    async fn wait_for_intents(
        &self,
        shard: ShardId,
        replica: &Group<Shard>,
        mut state: IndexedView,
        reads: ReadSet,
        timeout: Duration,
    ) -> Answer<IndexedView> {
        let deadline = self.end_of_wait(timeout);
        let (mut waits, mut _hold) = (0, None);
        while let Some(record) = writer_of(&state.1, &reads) {
            if waits == WAITS_WITHOUT_HOLD {
                let documents = reads.reads().iter().map(Reads::by_ids).collect();
                _hold = Some(self.wait_queues.queue(shard, QueueOwner::Waiter, documents));
            }
            waits += 1;
            drop(state);
            state = self.after_intent(shard, replica, record, deadline).await?;
        }
        Ok(state)
    }

    /// Until when a message waits for transactions.
    pub(in crate::worker) fn end_of_wait(&self, timeout: Duration) -> Instant {
        self.env.instant() + MAX_WAIT.min(timeout / 2)
    }

    /// Waits until a lock is gone. The place in the wait queue keeps further transactions from its
    /// documents.
    pub(in crate::worker) async fn after_lock(
        &self,
        shard: ShardId,
        replica: &Group<Shard>,
        TransactionLock { record, database, key }: TransactionLock,
        deadline: Instant,
    ) -> Answer<QueuePlace> {
        let documents = database.map(|database| match key {
            Some(key) => Reads::of_keys(database, vec![key]),
            None => Reads::whole(database),
        });
        let hold =
            self.wait_queues.queue(shard, QueueOwner::Waiter, documents.into_iter().collect());
        self.after_intent(shard, replica, record, deadline).await?;
        Ok(hold)
    }

    /// The first state without the transactions that were prepared in the entry `record`.
    pub(in crate::worker) async fn after_intent(
        &self,
        shard: ShardId,
        replica: &Group<Shard>,
        record: LogIndex,
        deadline: Instant,
    ) -> Answer<IndexedView> {
        let mut status = replica.watch();
        loop {
            let (applied, state) = replica.whole_state_at()?;
            if applied >= record && state.intents().iter().all(|it| it.stored.index != record) {
                return Ok((applied, state));
            }
            // A view would make the next entry copy each page that it changes.
            drop(state);
            let left = deadline.elapsed_since(self.env.instant());
            if !matches!(self.env.timeout(left, status.applied_after(applied)).await, Ok(Some(())))
            {
                return Err(still_locked(shard).into());
            }
        }
    }
}

/// The error of a request that could not wait any longer.
pub(in crate::worker) fn still_locked(shard: ShardId) -> Error {
    Error::Unavailable {
        what: format!("shard {shard}"),
        reason: "an undecided transaction locks the documents; another of its shards may be down"
            .into(),
        outcome: Outcome::NotApplied,
    }
}
