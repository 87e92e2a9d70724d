//! Compares the last transactions of surviving replicas, whose logs may end at different moments.
//!
//! | one shard has | another one has | result |
//! |---|---|---|
//! | the commit | the vote, but no decision | that one gets the commit, too |
//! | the commit | no vote | the transaction is partly there, which is reported |
//! | only the vote | anything but the commit | the leaders decide it as usual, all or nothing |
//!
//! The first case cannot be left to the leaders: a shard forgets a commit when all others have it.
//!
//! **Not supported:** comparing with the shards of other workers.

use serde::{Deserialize, Serialize};

use super::{TransactionStep, Transactions};
use crate::protocol::{Commit, TransactionId, TransactionPart};
use crate::raft::StateError;
use crate::shard::Command;
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::Snapshot;
use crate::types::{DatabaseId, DocumentId, LogIndex, ShardId, Timestamp};

/// A committed transaction of which a shard has lost its part.
#[cfg_attr(not(psdb_internals), doc(hidden))]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartialTransaction {
    /// When it was committed.
    pub time: Timestamp,
    /// The documents that it has written on the other shards.
    pub documents: Vec<(DatabaseId, DocumentId)>,
    /// The shards that lack it.
    pub missing_on: Vec<ShardId>,
}

/// What one replica still knows of transactions over several shards.
pub(crate) struct LogTail {
    /// The log has all entries after this one.
    begins_after: LogIndex,
    /// The time of the last entry.
    time: Timestamp,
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
}

impl LogTail {
    /// Begins with a checkpoint. The commands of the log follow with [`LogTail::add`].
    pub(crate) fn new(
        checkpoint: Option<&Snapshot>,
        begins_after: LogIndex,
        time: Timestamp,
    ) -> Result<LogTail, StateError> {
        let stored = checkpoint.map(Transactions::open).transpose()?.unwrap_or_default();
        let votes = stored.intents.iter().map(|intent| {
            let documents = intent.stored.writes.iter().map(|it| (it.0, it.1.clone())).collect();
            (intent.stored.id, Vote { others: intent.stored.others.clone(), documents })
        });
        let (votes, decided) = (votes.collect(), stored.committed.into_keys().collect());
        Ok(LogTail { begins_after, time, votes, commits: SortedMap::new(), decided })
    }

    pub(crate) fn add(&mut self, time: Timestamp, command: Command) {
        let Command::Transaction(step) = command else { return };
        match *step {
            TransactionStep::Prepare { part, .. } if !part.others.is_empty() => {
                self.votes.insert(part.id, Vote::of(part));
            }
            TransactionStep::Finish { id, commits: false } => drop(self.decided.insert(id)),
            step @ (TransactionStep::Finish { id, .. } | TransactionStep::FinishAt { id, .. }) => {
                self.decided.insert(id);
                self.commits.entry(id).or_insert((time, step));
            }
            _ => {}
        }
    }

    /// Returns the commits that each shard lacks, and the transactions that are partly there.
    pub(crate) fn compare(
        tails: &SortedMap<ShardId, LogTail>,
    ) -> (Vec<(ShardId, TransactionStep)>, Vec<PartialTransaction>) {
        let (mut steps, mut partial) = (Vec::new(), Vec::new());
        let mut seen = SortedSet::new();
        for (id, (time, step)) in tails.values().flat_map(|tail| &tail.commits) {
            if !seen.insert(*id) {
                continue;
            }
            let (mut documents, mut missing_on) = (Vec::new(), SortedSet::new());
            for (shard, tail) in tails {
                let Some(vote) = tail.votes.get(id) else { continue };
                steps.extend((!tail.decided.contains(id)).then(|| (*shard, step.clone())));
                documents.extend(vote.documents.iter().filter(|it| !it.0.is_hidden()).cloned());
                let lacks = |(other, since): &&(ShardId, LogIndex)| {
                    tails.get(other).is_some_and(|other| other.lacks_vote(*id, *since, *time))
                };
                missing_on.extend(vote.others.iter().filter(lacks).map(|(other, _)| *other));
            }
            if !missing_on.is_empty() {
                let missing_on = missing_on.into_iter().collect();
                partial.push(PartialTransaction { time: *time, documents, missing_on });
            }
        }
        (steps, partial)
    }

    /// Whether the log ends before a vote that comes after the entry `since`, and before `time`.
    fn lacks_vote(&self, id: TransactionId, since: LogIndex, time: Timestamp) -> bool {
        let may_be_purged = since < self.begins_after && time < self.time;
        !self.votes.contains_key(&id) && !self.decided.contains(&id) && !may_be_purged
    }
}

impl Vote {
    fn of(part: TransactionPart) -> Vote {
        let documents = part.writes.iter().flat_map(|writes| {
            let ids = writes.commits.iter().flat_map(Commit::ids);
            ids.map(|id| (writes.database, id.clone()))
        });
        Vote { documents: documents.collect(), others: part.others }
    }
}
