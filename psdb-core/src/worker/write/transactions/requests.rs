//! Routes the requests of transactions and snapshots, and runs their reads as other queries run.

use std::sync::Arc;
use std::time::Duration;

use super::queue::Wanted;
use super::vote::{self, Sender, step};
use super::{check_reads, name_of, watch_reads};
use crate::protocol::{
    Envelope, ReadFrom, RequestOwner, ShardEnvelope, ShardRequest, ShardResponse,
    TransactionRequest, TransactionResponse,
};
use crate::raft::{Group, ProposeError};
use crate::shard::{Known, Response, Shard, TransactionStep};
use crate::transport::{Found, SmallRead};
use crate::types::{Error, LogIndex, PlantedBug, ShardId, is_planted};
use crate::worker::Core;
use crate::worker::read::fast_path::run_fast;
use crate::worker::service::{Answer, FIRST_BYTES, first_documents};
use crate::worker::write::intent_wait::{IndexedView, reads_of};

impl Core {
    /// Answers a request of a transaction or a snapshot.
    pub(in crate::worker) async fn transaction(
        self: &Arc<Self>,
        place @ (shard, replica): (ShardId, &Group<Shard>),
        (owner, is_only_message): (RequestOwner, bool),
        request: TransactionRequest,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let done = |()| TransactionResponse::Done;
        match request {
            TransactionRequest::Read { seen } => {
                Box::pin(self.read_from(place, ReadFrom::Unchanged(seen), None, timeout)).await
            }

            TransactionRequest::Queue { holder, documents, time, drains } => {
                let wanted = Wanted { holder, documents, time, drains };
                Box::pin(self.writes.transactions.queue(place, wanted, timeout)).await
            }
            TransactionRequest::Release { holder } => {
                self.writes.wait_queues.release(shard, holder);
                Ok(TransactionResponse::Done)
            }

            TransactionRequest::Prepare { request, holder, part } => {
                // The shards of a transaction share a sync only if none is written at once.
                let may_lend = part.others.is_empty();
                let sender = Sender { request, owner, holder, is_only_message };
                let map = self.replicas.map();
                let vote =
                    Box::pin(self.writes.transactions.vote(place, &map, sender, part, timeout));
                if may_lend { self.write_locally(replica, vote).await } else { vote.await }
            }
            TransactionRequest::Finish { id, commits, order, votes } => {
                let decision = (commits, order, votes);
                Box::pin(self.writes.transactions.finish(replica, id, decision, timeout))
                    .await
                    .map(done)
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
                Box::pin(self.writes.transactions.pin(place, handle, databases, timeout)).await
            }
            TransactionRequest::Unpin { handle } => {
                self.writes.transactions.pinned.unpin((handle, shard));
                Ok(TransactionResponse::Done)
            }
            TransactionRequest::At { handle } => {
                Box::pin(self.read_from(place, ReadFrom::Pinned(handle), None, timeout)).await
            }
        }
    }

    /// Finds the state of a transaction or a snapshot, and answers `read` from it.
    pub(in crate::worker) async fn read_from(
        self: &Arc<Self>,
        place @ (shard, replica): (ShardId, &Group<Shard>),
        from: ReadFrom,
        read: Option<ShardEnvelope>,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        let state = match from {
            ReadFrom::Unchanged(seen) => {
                self.writes.transactions.if_unchanged(place, seen, read.as_ref(), timeout).await?
            }
            ReadFrom::Pinned(handle) => {
                let databases = match &read {
                    Some(Envelope {
                        request: ShardRequest::Snapshot { databases, .. }, ..
                    }) => databases.clone(),
                    Some(read) => {
                        // A database may have moved since its state was pinned.
                        let (reads, present) = (reads_of(read), replica.state());
                        reads.iter().try_for_each(|it| present.check_accepts_reads(it.database))?;
                        reads.iter().map(|it| it.database).collect()
                    }
                    None => Vec::new(),
                };
                self.writes.transactions.pinned.get(
                    (handle, shard),
                    &databases,
                    self.env.instant(),
                )?
            }
        };
        self.read_in(place, state, read, timeout).await
    }

    /// See [`Handler::read_at_once`](crate::transport::Handler::read_at_once).
    pub(in crate::worker) fn read_at_once(
        &self,
        SmallRead { shard, database, ids, seen }: SmallRead<'_>,
    ) -> Option<(LogIndex, Vec<Found>)> {
        let replica = self.replicas.get(shard)?;
        if replica.reads_need_quorum() || replica.has_deadlines() {
            return None;
        }
        check_reads(&seen.reads).ok()?;
        let state = replica.whole_state_at().ok()?;
        let is_unchanged =
            watch_reads(&state, seen, false) || is_planted(PlantedBug::ReadAtOnceUnchecked);
        if !is_unchanged || !state.1.is_settled(database, None) {
            return None;
        }
        let view = state.1.readable(database).ok()?;
        let found = run_fast(&replica, || first_documents(&view, ids, FIRST_BYTES))?;
        Some((state.0, found.ok()?))
    }

    /// Answers a read from one state.
    async fn read_in(
        self: &Arc<Self>,
        (shard, replica): (ShardId, &Group<Shard>),
        (since, state): IndexedView,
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
                Box::pin(self.begin(running, replica, (since, state), read, timeout)).await?
            }
            request => self.read(replica, state, request).await?,
        };
        Ok(TransactionResponse::Read { since, response: Some(Box::new(response)) })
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
