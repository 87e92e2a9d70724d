//! How the answers of several shards show that they have whole transactions only.
//!
//! ```text
//! shard 1   ── prepare ── finish ──► state     needs: shard 2 up to entry 40
//! shard 2   ──► state at 38 ── prepare at 40   is behind
//! ```
//! A transaction is applied nowhere before all its shards have prepared it, and a read waits for a
//! prepared one. So a query sees half of it only if a state is from before the vote of its shard.
//!
//! **See also:** `client::read::scatter`, which reads again.

use serde::{Deserialize, Serialize};

use crate::types::{LogIndex, ShardId};

/// For some shards, an entry at or after their vote on transactions. It is sorted by shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Votes(Vec<(ShardId, LogIndex)>);

/// What the state from which a shard has answered says about transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// Its last entry.
    pub applied: LogIndex,
    /// The votes on the transactions that it has applied.
    pub needs: Votes,
}

impl Votes {
    /// Keeps the later entry of a shard.
    pub(crate) fn add(&mut self, shard: ShardId, index: LogIndex) {
        match self.0.binary_search_by_key(&shard, |(shard, _)| *shard) {
            Ok(at) => self.0[at].1 = self.0[at].1.max(index),
            Err(at) => self.0.insert(at, (shard, index)),
        }
    }

    pub(crate) fn join(&mut self, other: &Votes) {
        other.0.iter().for_each(|(shard, index)| self.add(*shard, *index));
    }

    /// The entry of a shard; 0 if it has none.
    pub(crate) fn of(&self, shard: ShardId) -> LogIndex {
        let found = self.0.binary_search_by_key(&shard, |(shard, _)| *shard);
        found.map_or(LogIndex(0), |at| self.0[at].1)
    }

    /// How many shards it has.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
