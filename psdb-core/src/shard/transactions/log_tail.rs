//! Compares the last transactions of surviving replicas, whose logs may end at different moments.
//!
//! | one shard has | another one has | result |
//! |---|---|---|
//! | the commit | the vote, but no decision | that one gets the commit, too |
//! | the commit | no vote | the transaction is partly there, which is reported |
//! | the commit | a vote that may be uncommitted | it may be partly there, which is reported |
//! | only the vote | no vote | it is aborted |
//! | only the vote | only the vote | the leaders decide it as usual |
//!
//! The first case cannot be left to the leaders, since a shard forgets a commit when all others
//! have it. Nor can the fourth: its client may still run, and send the commit. In the third case
//! the entry may be that of a leader that was cut off, and be a no when it is applied.
//!
//! **Not supported:** comparing with the shards of other workers, or with entries that are purged.

use serde::{Deserialize, Serialize};

use super::{TransactionStep, Transactions, is_tested};
use crate::protocol::{Commit, TransactionId, TransactionPart};
use crate::raft::StateError;
use crate::shard::Command;
use crate::sorted::{Sort as _, SortedMap, SortedSet};
use crate::storage::Snapshot;
use crate::types::{DatabaseId, DocumentId, LogIndex, ShardId, Timestamp};

/// A committed transaction of which a shard has lost its part, or may have lost it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartialTransaction {
    /// When it was committed.
    pub time: Timestamp,
    /// The documents that it has written, as far as the surviving replicas know them.
    pub documents: Vec<(DatabaseId, DocumentId)>,
    /// The shards that lack it.
    pub missing_on: Vec<ShardId>,
    /// If false, these shards have its part in the uncommitted end of their logs. They lack it only
    /// if that end comes from a leader that was cut off, and conflicts with it.
    pub is_certain: bool,
}

/// A decision that a shard lacks.
#[derive(Serialize, Deserialize)]
pub(crate) struct Settlement {
    pub(crate) shard: ShardId,
    pub(crate) step: TransactionStep,
    /// The decision holds only if this other shard continues from its surviving replica.
    pub(crate) depends_on: Option<ShardId>,
}

/// The result of [`LogTail::compare`].
#[derive(Default)]
pub(crate) struct Comparison {
    pub(crate) settlements: Vec<Settlement>,
    pub(crate) partial: Vec<PartialTransaction>,
    /// The shards whose logs end before the transactions that all others still know.
    pub(crate) unchecked: Vec<ShardId>,
}

/// What one replica still knows of transactions over several shards.
pub(crate) struct LogTail {
    /// The log has all entries after this one.
    begins_after: LogIndex,
    /// The last entry that is known to be committed.
    committed: LogIndex,
    /// The replica has all entries up to this time.
    time: Timestamp,
    /// Transactions up to this time may be purged, wholly or in part.
    purged_until: Option<Timestamp>,
    votes: SortedMap<TransactionId, Vote>,
    /// The commits in the log, each with its time.
    commits: SortedMap<TransactionId, (Timestamp, TransactionStep)>,
    /// The attempts that are committed or aborted here.
    decided: SortedSet<TransactionId>,
}

/// The part on which a shard has voted.
struct Vote {
    /// The other shards, each with an entry that is before its own vote.
    others: Vec<(ShardId, LogIndex)>,
    documents: Vec<(DatabaseId, DocumentId)>,
    /// Its entry.
    index: LogIndex,
}

impl LogTail {
    /// Begins with a checkpoint. The commands of the log follow with [`LogTail::add`].
    pub(crate) fn new(
        checkpoint: Option<&Snapshot>,
        begins_after: LogIndex,
        (committed, time): (LogIndex, Timestamp),
    ) -> Result<LogTail, StateError> {
        let stored = checkpoint.map(Transactions::open).transpose()?.unwrap_or_default();
        let votes = stored.intents.iter().map(|intent| {
            let documents = intent.stored.writes.iter().map(|it| (it.0, it.1.clone())).collect();
            let (others, index) = (intent.stored.others.clone(), intent.stored.index);
            (intent.stored.id, Vote { others, documents, index })
        });
        let (votes, decided) = (votes.collect(), stored.committed.into_keys().collect());
        let commits = SortedMap::new();
        Ok(LogTail { begins_after, committed, time, purged_until: None, votes, commits, decided })
    }

    /// Takes the next command of the log, which is in the entry `index`.
    pub(crate) fn add(&mut self, (index, time): (LogIndex, Timestamp), command: Command) {
        if self.begins_after > LogIndex(0) {
            self.purged_until.get_or_insert(time);
        }
        let Command::Transaction(step) = command else { return };
        match *step {
            TransactionStep::Prepare { part, tested }
                if !part.others.is_empty() && is_tested(&part.seen, tested, index) =>
            {
                self.votes.entry(part.id).or_insert(Vote::of(part, index));
            }
            TransactionStep::Finish { id, commits: false, .. } => drop(self.decided.insert(id)),
            step @ (TransactionStep::Finish { id, .. } | TransactionStep::FinishAt { id, .. }) => {
                if !self.votes.contains_key(&id) {
                    self.purged_until = self.purged_until.map(|until| until.max(time));
                }
                self.note_commit(id, time, step);
            }
            TransactionStep::Forget(ids) => {
                for id in ids {
                    self.note_commit(id, time, TransactionStep::finish(id, true));
                }
            }
            _ => {}
        }
    }

    fn note_commit(&mut self, id: TransactionId, time: Timestamp, step: TransactionStep) {
        self.decided.insert(id);
        self.commits.entry(id).or_insert((time, step));
    }

    /// Compares the replicas of one worker.
    pub(crate) fn compare(tails: &SortedMap<ShardId, LogTail>) -> Comparison {
        let mut found = Comparison::default();
        let ids: SortedSet<_> = tails.values().flat_map(|tail| tail.votes.keys()).collect();
        for id in ids {
            let voted = || tails.iter().filter_map(|(at, it)| Some((*at, it, it.votes.get(id)?)));
            let commit = tails.values().find_map(|tail| tail.commits.get(id));
            let time = commit.map(|(time, _)| *time);
            let lacks = |(other, since): &&(ShardId, LogIndex)| {
                tails.get(other).is_some_and(|other| other.lacks_vote(*id, *since, time))
            };
            let missing_on = voted().flat_map(|(.., vote)| &vote.others).filter(lacks);
            let missing_on: SortedSet<ShardId> = missing_on.map(|(other, _)| *other).collect();

            for (shard, ..) in voted().filter(|(_, tail, _)| !tail.decided.contains(id)) {
                let settle = |step, depends_on| Settlement { shard, step, depends_on };
                let abort = TransactionStep::finish(*id, false);
                match commit {
                    Some((_, step)) => found.settlements.push(settle(step.clone(), None)),
                    None => found
                        .settlements
                        .extend(missing_on.iter().map(|it| settle(abort.clone(), Some(*it)))),
                }
            }

            let Some(time) = time else { continue };
            let doubtful = voted().filter(|(_, tail, vote)| vote.index > tail.committed);
            let doubtful: Vec<ShardId> = doubtful.map(|(shard, ..)| shard).collect();
            let lacking = [(missing_on.into_iter().collect(), true), (doubtful, false)];
            for (missing_on, is_certain) in lacking.into_iter().filter(|it| !it.0.is_empty()) {
                let documents = voted().flat_map(|(.., vote)| &vote.documents);
                let documents = documents.filter(|it| !it.0.is_hidden()).cloned().collect();
                found.partial.push(PartialTransaction { time, documents, missing_on, is_certain });
            }
        }
        found.partial.sort_small_by_key(|partial| partial.time);

        for (shard, tail) in tails {
            let mut others = tails.iter().filter(|(other, _)| *other != shard);
            found.unchecked.extend(others.any(|(_, it)| it.has_purged(tail.time)).then_some(shard));
        }
        found
    }

    /// Whether transactions of this time, or of a later one, may be purged.
    fn has_purged(&self, time: Timestamp) -> bool {
        self.begins_after > LogIndex(0) && time <= self.purged_until.unwrap_or(self.time)
    }

    /// Whether the log ends before a vote that comes after the entry `since`, and before the time
    /// of its commit, if that is known.
    fn lacks_vote(&self, id: TransactionId, since: LogIndex, commit: Option<Timestamp>) -> bool {
        // A decision alone proves no vote: a leader that was cut off logs all that it is sent.
        let is_past = self.decided.contains(&id) || commit.is_some_and(|at| at < self.time);
        let may_be_purged = since < self.begins_after && is_past;
        !self.votes.contains_key(&id) && !may_be_purged
    }
}

impl Vote {
    fn of(part: TransactionPart, index: LogIndex) -> Vote {
        let documents = part.writes.iter().flat_map(|writes| {
            let ids = writes.commits.iter().flat_map(Commit::ids);
            ids.map(|id| (writes.database, id.clone()))
        });
        Vote { documents: documents.collect(), others: part.others, index }
    }
}
