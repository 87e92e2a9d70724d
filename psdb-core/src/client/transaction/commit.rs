//! The commit: one `Prepare` for each shard that the transaction has read or writes, all at once.
//!
//! ```text
//! all yes              committed; the shards are told in the background
//! all yes, but late    committed; the leaders ask each other, since a vote may be lost by now
//! a certain no         not applied; the others are told
//! a vote is missing    unknown; the leaders decide by themselves
//! ```
//! Invariant: the client trusts only votes. It never aborts because time has passed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};

use super::state::{AttemptState, End};
use super::{Name, Transaction};
use crate::client::route::read_locks::ReadLock;
use crate::client::route::router::Router;
use crate::client::route::shard_write::WriteCall;
use crate::env::Instant;
use crate::protocol::{
    FeedOrder, ReadFrom, Receipt, RequestOwner, Seen, ShardResponse, TransactionId,
    TransactionPart, TransactionRequest, TransactionResponse, Votes, Writes, shard_calls,
};
use crate::sorted::SortedMap;
use crate::transport::{BoxFuture, SmallWork};
use crate::types::{DatabaseId, Error, LogIndex, Outcome, PlantedBug, Result, ShardId, is_planted};

/// How long leaders wait for the client before they decide a small transaction themselves.
const PATIENCE: Duration = Duration::from_secs(1);
/// This long after their patience, a shard that has voted may have been recovered from a replica
/// without that vote. A commit from the client would then apply only the other parts.
const LATE_AFTER: Duration = Duration::from_secs(1);
/// For each of these bytes leaders wait as long again.
const BYTES_PER_PATIENCE: usize = 2 << 20;

/// The parts of a transaction, and what their requests need.
struct PrepareRound {
    router: Arc<Router>,
    id: TransactionId,
    holder: u64,
    owner: Option<RequestOwner>,
    deadline: Instant,
    parts: SortedMap<ShardId, TransactionPart>,
}

impl Transaction {
    /// Commits, and keeps `note` with the idempotency key of the transaction.
    #[inline(never)]
    pub(crate) fn commit_noting(&self, note: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let _turn = match self.turn().await {
                Ok(turn) => turn,
                Err(error) => {
                    let end = self.0.state.lock().end.clone();
                    return match end {
                        Some(End::Committed(result)) => result,
                        Some(End::Committing) => Err(stopped()),
                        _ => Err(error),
                    };
                }
            };
            let prepare_round = match self.prepare_round(note).await {
                Ok(prepare_round) => prepare_round,
                // Its unique values may be taken by an earlier transaction with the same
                // idempotency key.
                Err(error) => return Err(self.fail(self.check_name().await.err().unwrap_or(error))),
            };

            // From here on the outcome does not depend on this future. If it is dropped, the next
            // call says so.
            {
                let mut state = self.0.state.lock();
                if state.end.is_some() {
                    drop(state);
                    return self.check_open();
                }
                state.end = Some(End::Committing);
            }
            let voters: Vec<ShardId> = prepare_round.parts.keys().copied().collect();
            let result = match voters.len() {
                0 => Ok(()),
                1 => match prepare_round.vote_at_once().await {
                    Some(vote) => vote.map(drop),
                    None => Box::pin(prepare_round.run()).await,
                },
                _ => {
                    let task = self.router().env().spawn(prepare_round.run()).keep_running();
                    task.await.unwrap_or_else(|_| Err(stopped()))
                }
            };

            let result = result
                .map_err(|error| self.as_conflict(&error).unwrap_or_else(|| self.naming(error)));
            let mut held = self.0.state.lock().finish(End::Committed(result.clone()));
            held.retain(|shard| !voters.contains(shard));
            self.0.release(held);
            result
        })
    }

    /// The same error, with the names of the databases if it is about one of them.
    fn naming(&self, error: Error) -> Error {
        let (user, verb, is_read) = match error {
            Error::CommitDenied { user, verb, is_read } => (user, verb, is_read),
            Error::Unsettled { cause } => {
                return Error::Unsettled { cause: Box::new(self.naming(*cause)) };
            }
            error => return error,
        };

        let state = self.0.state.lock();
        let is_meant = |name: &&String| is_read || state.writes_to(name).next().is_some();
        let names = state.routes.keys().filter(is_meant);
        let names: Vec<String> = names.map(|name| format!("'{name}'")).collect();
        let action = match &names[..] {
            [only] => format!("{verb} database {only}"),
            names => format!("{verb} one of the databases {}", names.join(", ")),
        };
        Error::PermissionDenied { user, action }
    }

    /// Makes the parts. There are none if the transaction has only read.
    async fn prepare_round(&self, note: Bytes) -> Result<PrepareRound> {
        self.claim_all().await?;
        let (router, name) = (self.router().clone(), self.0.name);
        let deadline = router.deadline(self.0.client.timeout);
        let id =
            u128::from(router.env().random_u64()) << 64 | u128::from(router.env().random_u64());
        let receipt = match name {
            Some(name) => Some((Box::pin(name.home(&router, deadline)).await?, name.receipt(note))),
            None => None,
        };

        let mut parts = parts_of(&mut self.0.state.lock(), id, receipt);
        router.read_locks.wait(router.env(), &parts, PATIENCE.min(self.0.client.timeout / 2)).await;
        if parts.len() > 1 {
            // A shard that has given up waiting for an earlier transaction refuses older positions.
            let unread = parts.iter().filter(|(_, part)| part.seen.reads.is_empty());
            let unread: Vec<ShardId> = unread.map(|(shard, _)| *shard).collect();
            let position = |shard: &ShardId| {
                let request = ReadFrom::Unchanged(Seen::default()).alone();
                router.read_state((*shard, None), request, None, deadline)
            };
            let states =
                try_join_all(unread.iter().map(position)).await.map_err(Error::not_applied)?;
            for (shard, (since, ..)) in unread.iter().zip(states) {
                parts.get_mut(shard).into_iter().for_each(|part| part.seen.since = since);
            }
            let all: Vec<_> = parts.iter().map(|(shard, part)| (*shard, part.seen.since)).collect();
            for (shard, part) in parts.iter_mut() {
                part.others = all.iter().copied().filter(|(other, _)| other != shard).collect();
            }
        }
        // A large part needs longer to get its vote, and so may one that was given up before.
        let bytes: usize = parts.values().map(TransactionPart::size_bytes).sum();
        let patience = PATIENCE * (1 + (bytes / BYTES_PER_PATIENCE) as u32 + self.0.attempt / 4);
        for part in parts.values_mut() {
            part.patience = patience;
        }
        let owner = name.map(|name| name.key.owner());
        Ok(PrepareRound { router, id, holder: self.0.holder, owner, deadline, parts })
    }
}

impl Name {
    fn receipt(self, note: Bytes) -> Receipt {
        Receipt { name: self.key.hash(), note }
    }
}

fn parts_of(
    state: &mut AttemptState,
    id: TransactionId,
    receipt: Option<(ShardId, Receipt)>,
) -> SortedMap<ShardId, TransactionPart> {
    let empty = || {
        let (writes, others) = (Vec::new(), Vec::new());
        TransactionPart {
            id,
            seen: Seen::default(),
            writes,
            receipt: None,
            others,
            patience: Duration::ZERO,
        }
    };
    let mut parts = SortedMap::new();
    let is_undo = state.is_undo;
    let written = state.writes.iter().filter_map(|((database, id), write)| {
        Some((write.shard, *database, write.commit(id, is_undo)?))
    });
    for (shard, database, commit) in written.chain(std::mem::take(&mut state.unread)) {
        let writes = &mut parts.entry(shard).or_insert_with(empty).writes;
        match writes.last_mut().filter(|writes| writes.database == database) {
            Some(writes) => writes.commits.push(commit),
            None => {
                let route = state.routes.values().filter(|route| route.info.id == database);
                let claimed =
                    route.flat_map(|route| &*route.unique).map(|it| it.identity).collect();
                writes.push(Writes { database, commits: vec![commit], claimed });
            }
        }
    }
    if let Some((home, receipt)) = receipt {
        parts.entry(home).or_insert_with(empty).receipt = Some(receipt);
    }

    if !parts.is_empty() {
        for (shard, seen) in &state.seen {
            if parts.contains_key(shard) || !is_planted(PlantedBug::ReadShardsNotPrepared) {
                parts.entry(*shard).or_insert_with(empty).seen = seen.clone();
            }
        }
    }
    parts
}

/// The order that a shard proposes with its yes, and the entry of that vote.
type Yes = (FeedOrder, LogIndex);

impl PrepareRound {
    async fn run(mut self) -> Result<()> {
        let parts = std::mem::take(&mut self.parts);
        let shards: Vec<ShardId> = parts.keys().copied().collect();
        let patience = parts.values().next().map_or(Duration::ZERO, |part| part.patience);
        let late = self.router.deadline(patience + LATE_AFTER);
        let locks: Vec<_> = parts.iter().map(|(shard, part)| ReadLock::of(*shard, part)).collect();
        let writes_documents =
            |part: &TransactionPart| part.writes.iter().any(|it| !it.database.is_hidden());
        let writers: Vec<_> =
            parts.iter().filter(|it| writes_documents(it.1)).map(|it| *it.0).collect();
        let votes = join_all(parts.into_iter().map(|(shard, part)| self.vote(shard, part))).await;

        let commits = votes.iter().all(Result::is_ok);
        let tells = if commits { !self.router.has_passed(late) } else { votes.iter().any(is_no) };
        if shards.len() > 1 && tells {
            let (mut order, mut entries) = (FeedOrder::default(), Votes::default());
            for (shard, vote) in shards.iter().zip(&votes) {
                if let Ok((proposed, index)) = vote {
                    order.join(*shard, proposed);
                    if writers.len() > 1 && writers.contains(shard) {
                        entries.add(*shard, *index);
                    }
                }
            }
            for ((shard, lock), _) in
                shards.iter().zip(locks).zip(&votes).filter(|(_, vote)| !is_no(vote))
            {
                let (order, votes) = (order.clone(), entries.clone());
                let finish = TransactionRequest::Finish { id: self.id, commits, order, votes };
                self.router.notify_ending(*shard, None, finish, lock);
            }
        }

        // A certain no says most, and one that another attempt would also get says more.
        let errors = votes.into_iter().filter_map(Result::err);
        let weight = |error: &Error| match error {
            Error::TransactionApplied => 0,
            Error::TransactionConflict { .. } => 2,
            error if error.outcome() == Outcome::NotApplied => 1,
            _ => 3,
        };
        errors.min_by_key(weight).map_or(Ok(()), Err)
    }

    async fn vote(&self, shard: ShardId, part: TransactionPart) -> Result<Yes> {
        let call = WriteCall::without_key(self.deadline);
        let mut write =
            self.router.begin_write((shard, DatabaseId(0)), call, 1).owned_by(self.owner);
        let prepare =
            TransactionRequest::Prepare { request: write.id(), holder: self.holder, part };
        vote_in(shard, write.send(prepare.into()).await?)
    }

    /// The vote on the only part, if it needs no message.
    async fn vote_at_once(&self) -> Option<Result<Yes>> {
        let (shard, part) = self.parts.iter().next()?;
        let call = WriteCall::without_key(self.deadline);
        let response = self.router.write_at_once((*shard, &call), SmallWork::Vote(part)).await?;
        Some(response.and_then(|response| vote_in(*shard, response)))
    }
}

fn stopped() -> Error {
    let reason = "its commit was dropped before the answer; only a name can tell the outcome";
    Error::TransactionEnded { reason: reason.into() }.unsettled()
}

/// Whether a shard has certainly not voted yes.
fn is_no(vote: &Result<Yes>) -> bool {
    match vote {
        Ok(_) => false,
        Err(Error::TransactionApplied) => true,
        Err(error) => error.outcome() == Outcome::NotApplied,
    }
}

/// A yes, or the reason of a no.
fn vote_in(shard: ShardId, response: ShardResponse) -> Result<Yes> {
    match response {
        ShardResponse::Transaction(TransactionResponse::Voted { refusal, order, index }) => {
            refusal.map_or(Ok((order, index)), Err)
        }
        _ => Err(shard_calls::unexpected(shard)),
    }
}
