//! The leader's part in transactions and snapshots.
//!
//! A worker keeps nothing for a transaction until it commits: each read brings along what was read
//! before. So a client that dies before its commit leaves at most a place in a wait queue, which
//! ends by itself.
//!
//! **See also:** `shard::transactions` for what entries do, `client::transaction` for the client.

mod dead_claims;
mod pinned;
mod queue;
pub(in crate::worker) mod recovery;
mod requests;
mod vote;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::intent_wait::{IndexedView, IntentWait, writer_of};
use super::wait_queues::{WaitQueues, drain};
use crate::env::Env;
use crate::protocol::{
    FeedOrder, Finding, Reads, RequestOwner, Seen, ShardEnvelope, Symptom, TransactionId,
    TransactionResponse, Votes,
};
use crate::raft::{Group, ScopedId};
use crate::shard::{ReadSet, Shard, TransactionStep};
use crate::types::{
    ClientId, DatabaseId, Error, Feature, Limits, LogIndex, RequestId, Result, ShardId,
};
use crate::worker::Worker;
use crate::worker::service::Answer;
use crate::worker::upkeep::expiry::{Caller, Expiry};
use pinned::PinnedStates;
use vote::step;

/// The most databases that one request names.
const MAX_DATABASES: usize = 10_000;

/// The transactions and snapshots of one worker.
pub(in crate::worker) struct Transactions {
    env: Env,
    wait_queues: WaitQueues,
    intents: IntentWait,
    expiry: Arc<Expiry>,
    /// How many states snapshots may pin.
    max_pinned: usize,
    pub(in crate::worker) pinned: PinnedStates,
    /// How often it has begun to apply a prepared part.
    pub(in crate::worker) finishes: AtomicU64,
    committed: AtomicU64,
    conflicts: AtomicU64,
    recovered: AtomicU64,
    /// How many intents its leaders have not been able to decide for some seconds.
    stuck: AtomicU64,
}

/// The transactions of the shards that a worker leads. A transaction counts on each of its shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionFigures {
    /// How many were committed since the worker began.
    pub committed: u64,
    /// How many attempts had a conflict.
    pub conflicts: u64,
    /// How many were decided without their clients.
    pub recovered: u64,
    /// How many are prepared now, and lock documents.
    pub prepared: u64,
}

impl TransactionFigures {
    /// The transactions of the shards that `worker` leads.
    pub fn of(worker: &Worker) -> TransactionFigures {
        let Transactions { committed, conflicts, recovered, .. } = &worker.core.writes.transactions;
        let [committed, conflicts, recovered] =
            [committed, conflicts, recovered].map(|count| count.load(Ordering::Relaxed));
        let led = worker.core.replicas.all().into_values().filter(Group::leads);
        let prepared = led.map(|replica| replica.state().intents().len() as u64).sum();
        TransactionFigures { committed, conflicts, recovered, prepared }
    }
}

impl Transactions {
    pub(in crate::worker) fn new(
        env: Env,
        wait_queues: WaitQueues,
        expiry: Arc<Expiry>,
        max_pinned: usize,
    ) -> Transactions {
        Transactions {
            intents: IntentWait::new(env.clone(), wait_queues.clone()),
            env,
            wait_queues,
            expiry,
            max_pinned,
            pinned: PinnedStates::default(),
            finishes: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            conflicts: AtomicU64::new(0),
            recovered: AtomicU64::new(0),
            stuck: AtomicU64::new(0),
        }
    }

    /// The intents that cannot be decided in words, if there are any.
    pub(in crate::worker) fn problem(&self) -> Option<Finding> {
        let stuck = self.stuck.load(Ordering::Relaxed);
        (stuck > 0).then(|| {
            Symptom::StuckTransactions.finding(format!(
                "and keep documents locked ({stuck}): another of their shards does not answer"
            ))
        })
    }

    fn count_conflict(&self) -> u64 {
        self.conflicts.fetch_add(1, Ordering::Relaxed)
    }

    /// The state for `request`, if the earlier reads of its transaction are unchanged in it.
    async fn if_unchanged(
        &self,
        place @ (_, replica): (ShardId, &Group<Shard>),
        Seen { since, reads }: Seen,
        request: Option<&ShardEnvelope>,
        timeout: Duration,
    ) -> Answer<IndexedView> {
        check_reads(&reads)?;
        replica.read_barrier(timeout).await?;
        let state = match request {
            Some(request) => {
                let caller = self.expiry.caller_of(place, &reads, request);
                self.expiry.state_to_read(place, request, caller, timeout).await?
            }
            None => replica.whole_state_at()?,
        };
        let has_filters = request.is_some_and(|it| it.request.query().is_some());
        if !watch_reads(&state, Seen { since, reads }, has_filters) {
            self.count_conflict();
            return Err(Error::changed_meanwhile().into());
        }
        Ok(state)
    }

    async fn finish(
        &self,
        replica: &Group<Shard>,
        id: TransactionId,
        (commits, order, votes): (bool, FeedOrder, Votes),
        timeout: Duration,
    ) -> Answer<()> {
        if order.parts.len().max(votes.len()) > Limits::TRANSACTION_DOCUMENTS {
            return Err(
                Error::InvalidRequest { reason: "this is no valid transaction".into() }.into()
            );
        }
        let votes = if replica.supports(Feature::Horizons) { votes } else { Votes::default() };
        let finish = if commits && !order.parts.is_empty() {
            TransactionStep::FinishAt { id, order, votes }
        } else {
            TransactionStep::Finish { id, commits, votes }
        };

        self.finishes.fetch_add(u64::from(commits), Ordering::SeqCst);
        replica.propose(None, &step(finish), timeout).await?;
        self.committed.fetch_add(u64::from(commits), Ordering::Relaxed);
        Ok(())
    }

    async fn pin(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        handle: u64,
        databases: Vec<DatabaseId>,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let reads: Vec<Reads> = databases.iter().copied().map(Reads::whole).collect();
        check_reads(&reads)?;
        replica.read_barrier(timeout).await?;
        for database in databases.iter().filter(|_| replica.has_deadlines()) {
            self.expiry.expire((shard, *database), replica, None, Caller::Holder, timeout).await?;
        }
        drain(replica, timeout).await?;
        let (applied, state) =
            self.intents.state_without_intents(shard, replica, &|| reads.clone(), timeout).await?;
        state.recent().watch(applied, false);
        databases.iter().try_for_each(|database| state.served(*database).map(drop))?;

        let (limit, now) = (self.max_pinned, self.env.instant());
        let kept = ((applied, state), databases);
        let (since, _) = self.pinned.pin((handle, shard), kept, limit, now)?;
        Ok(TransactionResponse::Read { since, response: None })
    }
}

/// Keeps the changes after `state` for a transaction that reads it. Returns whether what the
/// transaction has read before is unchanged in it.
fn watch_reads(
    (applied, state): &IndexedView,
    Seen { since, reads }: Seen,
    has_filters: bool,
) -> bool {
    state.recent().watch(*applied, has_filters);
    let reads = ReadSet::new(reads);
    writer_of(state, &reads).is_none() && state.recent().is_unchanged(&reads, since, *applied)
}

/// The idempotency key of a transaction, scoped to its user.
fn name_of(name: u64, owner: RequestOwner) -> u64 {
    let id =
        RequestId { client: ClientId(name), sequence: 0, settled_below: 0, observed: LogIndex(0) };
    ScopedId::new(id, owner, None).in_scope().client.0
}

/// Checks reads that have come over the network.
fn check_reads(reads: &[Reads]) -> Result<()> {
    if reads.len() <= MAX_DATABASES && reads.iter().all(Reads::is_bounded) {
        return Ok(());
    }
    let reason = format!("a transaction reads too much, or more than {MAX_DATABASES} databases");
    Err(Error::InvalidRequest { reason })
}
