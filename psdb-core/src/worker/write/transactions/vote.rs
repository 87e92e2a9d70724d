//! The leader's half of a vote.
//!
//! It tests the reads against its recent changes while the entry is written, when all earlier
//! entries are applied. The replicas test the rest. A no is logged like a yes, so every message of
//! a request gets the same vote. Only a conflict that no other message and no other shard can ask
//! about is not logged.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Transactions, check_reads, name_of};
use crate::protocol::{
    Commit, FeedOrder, Reads, RequestOwner, TransactionPart, TransactionResponse, Writes, key_of,
};
use crate::raft::{Applied, Commands, Group, ProposeError, Rewrites, ScopedId};
use crate::shard::{Command, ReadSet, Response, Shard, TransactionStep};
use crate::sharding::ShardMap;
use crate::types::{
    Error, Limits, LogIndex, Outcome, PlantedBug, RequestId, Result, ShardId, is_planted,
};
use crate::worker::read::feed;
use crate::worker::service::Answer;
use crate::worker::write::commits::check_restored;
use crate::worker::write::small_writes::SMALL_BYTES;

/// The largest note of a receipt.
const NOTE_BYTES: usize = 8 << 20;

/// Who asks for a vote.
pub(super) struct Sender {
    pub(super) request: RequestId,
    pub(super) owner: RequestOwner,
    /// Its number in the wait queue.
    pub(super) holder: u64,
    /// Whether this is the only message of the request.
    pub(super) is_only_message: bool,
}

impl Transactions {
    /// Votes on a part.
    pub(super) async fn vote(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        map: &ShardMap,
        Sender { request, owner, holder, is_only_message }: Sender,
        mut part: TransactionPart,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        if let Some(receipt) = &mut part.receipt {
            receipt.name = name_of(receipt.name, owner);
        }
        if !part.others.is_empty() && map.shards.is_empty() {
            let (what, reason) = (format!("shard {shard}"), "its leader has just started".into());
            return Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied }.into());
        }
        let request = Some(ScopedId::new(request, owner, None));
        let is_alone = part.others.is_empty();
        let stored_bytes = if part.commits().any(Commit::grows) { part.size_bytes() } else { 0 };
        let (_room, refusal) = match replica.find_room(stored_bytes).await {
            Err(ProposeError::Failed(full @ Error::DiskFull { .. })) => (None, Some(full)),
            room => (room?, self.admit((shard, replica), map, holder, &part).await.err()),
        };
        // A logged no is final, and the next leader may have room.
        if let Some(passing @ Error::Unavailable { .. }) = refusal {
            return Err(passing.into());
        }
        let count = if refusal.is_none() { part.commits().count() } else { 0 };
        let rewrites = Rewrites { count, size_bytes: part.size_bytes() };
        let turn = replica.take_turn(rewrites, |shard| shard.pages_for_part(&part), timeout).await;
        let refusal = refusal.or_else(|| turn.as_ref().err().cloned());

        let logs_conflict = !(is_alone && is_only_message);
        let commands = match refusal {
            Some(conflict @ Error::TransactionConflict { .. }) if !logs_conflict => {
                return Ok(self.unlogged_no((shard, replica), holder, conflict));
            }
            Some(refusal) if is_planted(PlantedBug::VoteNotLogged) => {
                let index = replica.applied();
                return Ok(TransactionResponse::Voted {
                    index,
                    refusal: Some(refusal),
                    order: FeedOrder::default(),
                });
            }
            Some(refusal) => {
                Commands::Ready(vec![(request, step(TransactionStep::Refuse(refusal)))])
            }
            // It depends on no state, so it can be logged while an earlier entry is applied.
            None if part.seen.reads.is_empty() => {
                let prepare = TransactionStep::Prepare { part, tested: LogIndex(0) };
                Commands::WithRoom(vec![(request, step(prepare))])
            }
            None => {
                let (replica, bytes) = (replica.clone(), part.size_bytes());
                let make = move |_| match tested(&replica, part) {
                    TransactionStep::Refuse(_) if !logs_conflict => Vec::new(),
                    vote => vec![(request, step(vote))],
                };
                Commands::Late { bytes, make: Box::new(make) }
            }
        };
        let Some(applied) = replica.propose_together(commands, timeout).await?.pop() else {
            return Ok(self.unlogged_no((shard, replica), holder, Error::changed_meanwhile()));
        };
        let voted = self.voted(applied?, is_alone)?;
        self.wait_queues.release(shard, holder);
        Ok(voted)
    }

    /// Votes on the only part of a transaction on this thread (`small_writes`); `None` if that
    /// needs [`Transactions::vote`].
    pub(in crate::worker) fn vote_at_once(
        &self,
        replica: &Group<Shard>,
        part: &TransactionPart,
    ) -> Option<Result<TransactionResponse>> {
        if !part.others.is_empty() || part.receipt.is_some() || part.size_bytes() > SMALL_BYTES {
            return None;
        }
        check_part(part).ok()?;
        let make = |_| match tested(replica, part.clone()) {
            TransactionStep::Refuse(_) => None,
            vote => Some(step(vote)),
        };
        let applied = replica.propose_at_once(make, false)?;
        applied.map(|applied| self.voted(applied, true).ok()).transpose()
    }

    /// Counts a vote that was applied, and returns its response.
    fn voted(&self, applied: Applied<Response>, is_alone: bool) -> Answer<TransactionResponse> {
        let Applied { index, response, .. } = applied;
        let (refusal, order) = vote_in(response)?;
        match &refusal {
            None if is_alone => self.committed.fetch_add(1, Ordering::Relaxed),
            Some(Error::TransactionConflict { .. }) => self.count_conflict(),
            _ => 0,
        };
        Ok(TransactionResponse::Voted { index, refusal, order })
    }

    /// Refuses a part because of a conflict, without an entry.
    fn unlogged_no(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        holder: u64,
        conflict: Error,
    ) -> TransactionResponse {
        self.wait_queues.release(shard, holder);
        self.count_conflict();
        let (index, order) = (replica.applied(), FeedOrder::default());
        TransactionResponse::Voted { index, refusal: Some(conflict), order }
    }

    /// Checks what refuses a part whatever the documents are.
    async fn admit(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        map: &ShardMap,
        holder: u64,
        part: &TransactionPart,
    ) -> Result<()> {
        check_part(part)?;
        // Only the other shards can end an intent, so they must exist.
        if part.others.len() >= map.shards.len().max(1)
            || part.others.iter().any(|(other, _)| !map.shards.contains_key(other))
        {
            // This worker may not have heard yet of the shards that were added.
            let has_grown = replica.look(Shard::key_homes).1.is_some();
            return Err(if has_grown { Error::conflict("a shard is new") } else { invalid() });
        }
        if part.commits().any(Commit::grows) {
            replica.check_room()?;
        }
        part.writes.iter().try_for_each(|writes| feed::check_room(replica, writes.database))?;

        // With other shards, it also locks what it has read.
        let locked = || {
            let keys =
                |commits: &[Commit]| commits.iter().flat_map(Commit::ids).map(key_of).collect();
            let written =
                part.writes.iter().map(|it| Reads::of_keys(it.database, keys(&it.commits)));
            let read = part.seen.reads.iter().filter(|_| !part.others.is_empty());
            written.chain(read.map(Reads::by_ids)).collect()
        };
        let mut is_held = false;
        for Writes { database, commits, .. } in &part.writes {
            let mutations = || commits.iter().flat_map(|it| it.mutations.clone()).collect();
            let (place, writer) = ((shard, replica), (*database, Some(holder)));
            is_held |=
                !self.wait_queues.on_matches(&self.env, place, writer, mutations).await.is_empty();
        }
        if is_held || self.wait_queues.refuses(shard, holder, locked) {
            return Err(Error::conflict("others have waited for its documents"));
        }
        Ok(())
    }
}

/// Checks what refuses a part on any shard.
fn check_part(part: &TransactionPart) -> Result<()> {
    check_reads(&part.seen.reads)?;
    part.commits().flat_map(|commit| &commit.mutations).try_for_each(check_restored)?;
    if part.receipt.as_ref().is_some_and(|receipt| receipt.note.len() > NOTE_BYTES)
        || part.commits().any(|commit| commit.conditions.len() + commit.mutations.len() > 2)
        || part.commits().count() > Limits::TRANSACTION_DOCUMENTS * (1 + Limits::INDEXES)
    {
        return Err(invalid());
    }
    Ok(())
}

fn invalid() -> Error {
    Error::InvalidRequest { reason: "this is no valid transaction".into() }
}

/// The step for a part, after the test of its reads against the entries that are applied.
fn tested(replica: &Group<Shard>, mut part: TransactionPart) -> TransactionStep {
    let (tested, state) = replica.state_at();
    let reads = ReadSet::new(std::mem::take(&mut part.seen.reads));
    if state.recent().is_unchanged(&reads, part.seen.since, tested) {
        part.seen.reads = reads.into_reads();
        TransactionStep::Prepare { part, tested }
    } else {
        TransactionStep::Refuse(Error::changed_meanwhile())
    }
}

/// The reason of a no, and the order of a yes.
pub(super) fn vote_in(response: Response) -> Answer<(Option<Error>, FeedOrder)> {
    match response {
        Response::Changed { .. } => Ok((None, FeedOrder::default())),
        Response::Ordered(order) => Ok((None, order)),
        Response::Refused(refusal) => Ok((Some(refusal), FeedOrder::default())),
        Response::PutOff(lock) => Err(ProposeError::PutOff(lock)),
        _ => Err(Error::unexpected_response("a shard").into()),
    }
}

/// The command for a step.
pub(super) fn step(step: TransactionStep) -> Command {
    Command::Transaction(Box::new(step))
}
