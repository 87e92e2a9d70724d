//! Decides the transactions that shards have prepared and not finished, as the nodes would.
//!
//! | the directory has | the transaction is |
//! |---|---|
//! | a shard that has committed it, or the yes of all its shards | committed |
//! | fewer votes, and everything that was ever written | aborted |
//! | fewer votes, and damage or only a part of a cluster | undecided |
//!
//! In a cluster a missing vote proves nothing, even that of a shard whose replica is here: the
//! replica may be behind.

use std::collections::{BTreeMap, BTreeSet};

use psdb::ShardId;
use psdb::internal::raft::{Salvaged, StateError};
use psdb::internal::shard::{PreparedWrites, Shard, committed_transactions, prepared_writes};
use psdb::internal::storage::Snapshot;
use psdb::internal::types::GroupId;

use crate::output::Json;
use crate::output::simple::plural;

/// What the shards that were read know of unfinished transactions.
#[derive(Default)]
pub(super) struct Votes {
    /// For each prepared transaction, its shards and whether their yes was found.
    prepared: BTreeMap<u128, BTreeMap<ShardId, bool>>,
    committed: BTreeSet<u128>,
}

/// How many prepared transactions have each outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Outcomes {
    committed: u64,
    aborted: u64,
    undecided: u64,
}

impl Votes {
    /// Adds the votes in the trees of a shard, and returns what it has prepared.
    pub(super) fn add(
        &mut self,
        group: GroupId,
        trees: &Snapshot,
    ) -> Result<Vec<PreparedWrites>, StateError> {
        let Some(shard) = group.shard() else { return Ok(Vec::new()) };
        self.committed.extend(committed_transactions(trees)?);
        let records = prepared_writes(trees)?;
        for record in &records {
            let votes = self.prepared.entry(record.id).or_default();
            for other in &record.participants {
                votes.entry(*other).or_insert(false);
            }
            votes.insert(shard, true);
        }
        Ok(records)
    }

    pub(super) fn is_committed(&self, id: u128) -> bool {
        let all_voted = |votes: &BTreeMap<ShardId, bool>| votes.values().all(|is_yes| *is_yes);
        self.committed.contains(&id) || self.prepared.get(&id).is_some_and(all_voted)
    }

    /// Decides all of them. `is_whole` says that the votes are all that there have been.
    pub(super) fn outcomes(&self, is_whole: bool) -> Outcomes {
        let committed = self.prepared.keys().filter(|id| self.is_committed(**id)).count() as u64;
        let others = self.prepared.len() as u64 - committed;
        let (aborted, undecided) = if is_whole { (others, 0) } else { (0, others) };
        Outcomes { committed, aborted, undecided }
    }
}

impl Outcomes {
    /// A sentence for people; `None` if no transaction is prepared. `undecided` says what follows
    /// from those that cannot be decided.
    pub(super) fn line(self, undecided: &str) -> Option<String> {
        let all = self.committed + self.aborted + self.undecided;
        let mut line = format!(
            "{} not finished: {} committed, {} aborted",
            plural(all, "transactions"),
            self.committed,
            self.aborted
        );
        if self.undecided > 0 {
            let count = self.undecided;
            line = format!("{line}, {count} cannot be decided from this directory; {undecided}");
        }
        (all > 0).then_some(line)
    }

    pub(super) fn field(self) -> (&'static str, Json) {
        let counts = vec![
            ("committed", self.committed.into()),
            ("aborted", self.aborted.into()),
            ("undecided", self.undecided.into()),
        ];
        ("prepared", Json::Object(counts))
    }
}

/// The trees of a shard, with the log applied if that was possible.
pub(super) fn trees_of(shard: &Salvaged<Shard>) -> &Snapshot {
    match &shard.state {
        Ok(view) => view.trees(),
        Err((trees, _)) => trees,
    }
}
