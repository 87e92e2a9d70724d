//! Answers the requests of transactions and snapshots.
//!
//! A worker keeps nothing for a transaction until it commits: each read brings along what was read
//! before. So a client that dies before its commit leaves at most a place in a wait queue, which
//! ends by itself.
//!
//! **See also:** `shard::transactions` for what entries do, `client::transaction` for the client.

mod dead_claims;
mod pinned;
pub(super) mod recovery;
mod vote;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::expiry::Caller;
use super::intent_wait::{State, reads_of, writer_of};
use super::service::Answer;
use super::wait_queues::{QueueOwner, drain};
use super::{Core, Worker};
use crate::protocol::{
    Envelope, FeedOrder, Finding, ReadFrom, Reads, RequestOwner, Seen, ShardEnvelope, ShardRequest,
    ShardResponse, Symptom, TransactionId, TransactionRequest, TransactionResponse,
};
use crate::raft::{Group, ProposeError, ScopedId};
use crate::shard::{Known, ReadSet, Response, Shard, ShardView, TransactionStep};
use crate::types::{ClientId, DatabaseId, Error, Limits, LogIndex, RequestId, Result, ShardId};
use pinned::PinnedStates;
use vote::step;

/// The longest time for which a place in a wait queue lasts.
const MAX_HOLD: Duration = Duration::from_secs(2);
/// The most databases that one request names.
const MAX_DATABASES: usize = 10_000;

/// What a worker has for transactions.
#[derive(Default)]
pub(super) struct Transactions {
    pub(super) pinned: PinnedStates,
    /// How often it has begun to apply a prepared part.
    pub(super) finishes: AtomicU64,
    committed: AtomicU64,
    conflicts: AtomicU64,
    recovered: AtomicU64,
    /// How many intents its leaders have not been able to decide for some seconds.
    stuck: AtomicU64,
}

impl Transactions {
    /// The intents that cannot be decided in words, if there are any.
    pub(super) fn problem(&self) -> Option<Finding> {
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

impl Worker {
    /// The transactions of the shards that this worker leads.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn transactions(&self) -> TransactionFigures {
        let Transactions { committed, conflicts, recovered, .. } = &self.core.transactions;
        let [committed, conflicts, recovered] =
            [committed, conflicts, recovered].map(|count| count.load(Ordering::Relaxed));
        let led = self.core.replicas.all().into_values().filter(Group::leads);
        let prepared = led.map(|replica| replica.state().intents().len() as u64).sum();
        TransactionFigures { committed, conflicts, recovered, prepared }
    }
}

impl Core {
    /// Answers a request of a transaction or a snapshot.
    pub(super) async fn transaction(
        self: &Arc<Self>,
        place @ (shard, replica): (ShardId, &Group<Shard>),
        owner: RequestOwner,
        request: TransactionRequest,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let done = |()| TransactionResponse::Done;
        match request {
            TransactionRequest::Read { seen, .. } => {
                Box::pin(self.read_from(place, ReadFrom::Unchanged(seen), None, timeout)).await
            }
            TransactionRequest::Hold { holder, documents, time, drains } => {
                Box::pin(self.hold(place, (holder, documents), (time, drains), timeout))
                    .await
                    .map(done)
            }
            TransactionRequest::Release { holder } => {
                self.wait_queues.release(shard, holder);
                Ok(TransactionResponse::Done)
            }
            TransactionRequest::Prepare { request, holder, part } => {
                // The shards of a transaction share a sync only if none is written at once.
                let may_lend = part.others.is_empty();
                let vote = Box::pin(self.vote(place, (request, owner, holder), part, timeout));
                if may_lend { self.write_locally(replica, vote).await } else { vote.await }
            }
            TransactionRequest::Finish { id, commits, order } => {
                Box::pin(self.finish(replica, id, (commits, order), timeout)).await.map(done)
            }
            TransactionRequest::Outcome { name, settles } => {
                Box::pin(outcome(replica, name_of(name, owner), settles, timeout)).await
            }
            TransactionRequest::HasForgotten => {
                replica.read_barrier(timeout).await?;
                Ok(TransactionResponse::HasForgotten(replica.whole_state()?.has_forgotten_names()?))
            }
            TransactionRequest::Inquire { id, since } => {
                let command = step(TransactionStep::Inquire { id, since });
                let applied = Box::pin(replica.propose(None, &command, timeout)).await?;
                let (refusal, order) = vote::vote_in(applied.response)?;
                Ok(TransactionResponse::Voted { index: applied.index, refusal, order })
            }
            TransactionRequest::Undecided => {
                replica.read_barrier(timeout).await?;
                let state = replica.whole_state()?;
                let ids = state.intents().iter().map(|record| record.stored.id);
                Ok(TransactionResponse::Undecided(ids.collect()))
            }
            TransactionRequest::Pin { handle, databases } => {
                Box::pin(self.pin(place, handle, databases, timeout)).await
            }
            TransactionRequest::Unpin { handle } => {
                self.transactions.pinned.unpin((handle, shard));
                Ok(TransactionResponse::Done)
            }
            TransactionRequest::At { handle, .. } => {
                Box::pin(self.read_from(place, ReadFrom::Pinned(handle), None, timeout)).await
            }
        }
    }

    /// Finds the state of a transaction or a snapshot, and answers `read` from it.
    pub(super) async fn read_from(
        self: &Arc<Self>,
        place @ (shard, _): (ShardId, &Group<Shard>),
        from: ReadFrom,
        read: Option<ShardEnvelope>,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let state = match from {
            ReadFrom::Unchanged(seen) => {
                self.if_unchanged(place, seen, read.as_ref(), timeout).await?
            }
            ReadFrom::Pinned(handle) => {
                let databases = match &read {
                    Some(Envelope {
                        request: ShardRequest::Snapshot { databases, .. }, ..
                    }) => databases.clone(),
                    Some(read) => reads_of(read).iter().map(|it| it.database).collect(),
                    None => Vec::new(),
                };
                self.transactions.pinned.get((handle, shard), &databases, self.env.instant())?
            }
        };
        self.read_in(place, state, read, timeout).await
    }

    /// The state for `request`, if the earlier reads of its transaction are unchanged in it.
    async fn if_unchanged(
        self: &Arc<Self>,
        place @ (_, replica): (ShardId, &Group<Shard>),
        Seen { since, reads }: Seen,
        request: Option<&ShardEnvelope>,
        timeout: Duration,
    ) -> Answer<State> {
        check_reads(&reads)?;
        replica.read_barrier(timeout).await?;
        let (applied, state) = match request {
            Some(request) => {
                let caller = self.caller_of(place, &reads, request);
                self.state_to_read(place, request, caller, timeout).await?
            }
            None => replica.whole_state_at()?,
        };
        state.recent().watch(applied, request.is_some_and(|it| it.request.query().is_some()));

        let reads = ReadSet::new(reads);
        if writer_of(&state, &reads).is_some()
            || !state.recent().is_unchanged(&reads, since, applied)
        {
            self.transactions.count_conflict();
            return Err(Error::changed_meanwhile().into());
        }
        Ok((applied, state))
    }

    /// Answers a read from one state.
    async fn read_in(
        self: &Arc<Self>,
        (shard, replica): (ShardId, &Group<Shard>),
        (since, state): State,
        read: Option<ShardEnvelope>,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let Some(read) = read else {
            return Ok(TransactionResponse::Read { since, response: None });
        };
        let response: ShardResponse = match read.request {
            ShardRequest::Snapshot { handle, databases, saved } => {
                self.snapshot(self.cursors.begin(handle, shard)?, &state, &databases, &saved)?
            }
            _ if reads_of(&read).is_empty() => {
                let reason = "only documents can be read in a transaction or a snapshot".into();
                return Err(Error::InvalidRequest { reason }.into());
            }
            _ if read.request.query().is_some() => {
                let running = self.running(shard, &read.request)?;
                Box::pin(self.begin(running, replica, state, read, timeout)).await?
            }
            request => self.read(replica, state, request).await?,
        };
        Ok(TransactionResponse::Read { since, response: Some(Box::new(response)) })
    }

    async fn hold(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        (holder, documents): (u64, Vec<Reads>),
        (time, drains): (Duration, bool),
        timeout: Duration,
    ) -> Answer<()> {
        check_reads(&documents)?;
        if !replica.leads() {
            replica.read_barrier(timeout).await?;
        }
        // Without a place in the wait queue, its caller only has to try more often.
        if !self.wait_queues.has_room(&documents) {
            return Ok(());
        }
        let (mut hold, before) =
            self.wait_queues.queue(shard, QueueOwner::Client(holder), documents.clone());
        let timeout = before.pass(&self.env, timeout).await;

        if drains {
            drain(replica, timeout).await?;
            let deadline = self.end_of_wait(timeout);
            let lock = |state: ShardView| {
                let mut records = state.intents().iter().rev();
                let found = records.find(|it| documents.iter().any(|held| it.may_lock(held)));
                found.map(|record| record.stored.index)
            };
            while let Some(record) = lock(replica.whole_state()?) {
                self.after_intent(shard, replica, record, deadline).await?;
            }
        }

        let env = self.env.clone();
        let keep = async move { drop(env.timeout(time.min(MAX_HOLD), hold.released()).await) };
        self.env.spawn(keep).detach();
        Ok(())
    }

    async fn finish(
        &self,
        replica: &Group<Shard>,
        id: TransactionId,
        (commits, order): (bool, FeedOrder),
        timeout: Duration,
    ) -> Answer<()> {
        if order.parts.len() > Limits::TRANSACTION_DOCUMENTS {
            return Err(
                Error::InvalidRequest { reason: "this is no valid transaction".into() }.into()
            );
        }
        let finish = if commits && !order.parts.is_empty() {
            TransactionStep::FinishAt { id, order }
        } else {
            TransactionStep::Finish { id, commits }
        };

        self.transactions.finishes.fetch_add(u64::from(commits), Ordering::SeqCst);
        replica.propose(None, &step(finish), timeout).await?;
        self.transactions.committed.fetch_add(u64::from(commits), Ordering::Relaxed);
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
            self.expire((shard, *database), replica, None, Caller::Holder, timeout).await?;
        }
        drain(replica, timeout).await?;
        let (applied, state) =
            self.state_without_intents(shard, replica, &|| reads.clone(), timeout).await?;
        state.recent().watch(applied, false);
        databases.iter().try_for_each(|database| state.database(*database).map(drop))?;

        let (limit, now) = (self.options.queries.cursors, self.env.instant());
        let kept = ((applied, state), databases);
        let (since, _) = self.transactions.pinned.pin((handle, shard), kept, limit, now)?;
        Ok(TransactionResponse::Read { since, response: None })
    }
}

async fn outcome(
    replica: &Group<Shard>,
    name: u64,
    settles: bool,
    timeout: Duration,
) -> Answer<TransactionResponse> {
    if settles {
        let applied = replica.propose(None, &step(TransactionStep::Settle(name)), timeout).await?;
        if let Response::PutOff(lock) = applied.response {
            return Err(ProposeError::PutOff(lock));
        }
    } else {
        replica.read_barrier(timeout).await?;
    }
    let state = replica.whole_state()?;
    if let Some(record) = state.intents().iter().find(|record| record.has_name(name)) {
        return Err(ProposeError::PutOff(record.lock()));
    }
    Ok(TransactionResponse::Outcome(match state.known_name(name)? {
        Known::Committed(note) => Some(note),
        Known::Nothing | Known::Aborted => None,
    }))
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
