//! The shard map: which workers hold which shard. Clients send requests by it, and workers start
//! and stop replicas by it.
//!
//! The masters own the map. All other nodes and clients have a copy with its epoch. If a client
//! uses an old copy, the worker answers that it does not hold the shard or does not lead it, and
//! the client fetches the map again. So an old copy costs time, but does no harm (decision 22).
//! Only orders that change the members of a shard's group contain the epoch. A worker refuses them
//! if it knows a later map.
//!
//! A replica moves in steps, and each step is a new map. So a new leader of the masters can
//! continue a move that another one has begun:
//!
//! ```text
//! {a b c}              moving: c -> d         {a b d}
//!    begin ──────────────► d starts, learns, votes; c leaves ──────► end: c is dropped
//!                            └ d dies first: cancelled, d is dropped
//! ```
//!
//! Invariants:
//! 1. Every change of placement raises the epoch; two maps of one epoch are equal.
//! 2. The shards of a database id never change, so a document always belongs to the same shard.
//! 3. A worker that gets a replica of the same shard again has another id in the Raft group.
//! 4. `founders` never changes. So every worker that founds the group, even a late one, uses the
//!    same members.
//!
//! **See also:** `master::placement`, which decides placements, and `ring`, which finds the shard
//! of a document.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::sorted::Gather as _;
use crate::types::{Address, Epoch, NodeId, ShardId};

/// How many shards an embedded database has.
pub(crate) const EMBEDDED_SHARDS: u32 = 4;

/// The replicas of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The workers whose replicas vote, and their addresses.
    pub replicas: BTreeMap<NodeId, Address>,
    /// The workers that founded the shard's group, and their addresses at that time.
    pub founders: BTreeMap<NodeId, Address>,
    /// For each replica that was moved to its worker: the epoch of the map that began the move.
    pub births: BTreeMap<NodeId, Epoch>,
    /// The move that is in progress.
    pub moving: Option<Move>,
}

/// The move of a replica from one worker to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The worker that loses its replica. If the shard gets one replica more, this is `to`.
    pub from: NodeId,
    /// The worker that gets a replica.
    pub to: NodeId,
    /// The address of the worker `to`.
    pub address: Address,
    /// The epoch of the map that began the move. The id of the new replica depends on it.
    pub birth: Epoch,
}

/// The placement of every shard at one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardMap {
    /// The version of this map; 0 before the cluster is founded.
    pub epoch: Epoch,
    /// The shards; empty until enough workers have joined.
    pub shards: BTreeMap<ShardId, Placement>,
}

impl Move {
    /// Whether no replica leaves, because the shard has too few.
    pub(crate) fn adds(&self) -> bool {
        self.from == self.to
    }
}

impl ShardMap {
    /// Selects for each shard the worker that founds its group and becomes the first leader. The
    /// workers get equal numbers of shards, as far as possible.
    pub fn preferred_founders(&self) -> BTreeMap<ShardId, NodeId> {
        let mut shard_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut preferred = BTreeMap::new();
        for (shard, placement) in &self.shards {
            let fewest = |node: &&NodeId| (shard_counts.get(node).copied().unwrap_or(0), **node);
            let Some(node) = placement.founders.keys().min_by_key(fewest).copied() else {
                continue;
            };
            *shard_counts.entry(node).or_default() += 1;
            preferred.insert(*shard, node);
        }
        preferred
    }
}

impl Placement {
    /// The placement of a new shard on these workers.
    pub fn founded(replicas: BTreeMap<NodeId, Address>) -> Placement {
        let births = BTreeMap::new();
        let founders = replicas.clone();
        Placement { replicas, founders, births, moving: None }
    }

    /// The Raft id of the replica on `worker`, also while a move brings it there; `None` if the
    /// worker has no replica of this shard.
    pub fn replica_of(&self, worker: NodeId) -> Option<NodeId> {
        if self.replicas.contains_key(&worker) {
            let birth = self.births.get(&worker).copied().unwrap_or_default();
            return Some(worker.replica(birth));
        }
        let incoming = self.moving.as_ref().filter(|moving| moving.to == worker)?;
        Some(worker.replica(incoming.birth))
    }

    /// The addresses of all replicas that may lead the shard. A replica that moves here is one of
    /// them, because it may lead before the move has ended.
    pub fn addresses(&self) -> Vec<Address> {
        let incoming = self.moving.iter().map(|moving| &moving.address);
        self.replicas.values().chain(incoming).cloned().collect()
    }

    /// The address of a worker that has a replica or gets one.
    pub fn address_of(&self, worker: NodeId) -> Option<&Address> {
        let incoming = self.moving.as_ref().filter(|moving| moving.to == worker);
        self.replicas.get(&worker).or(incoming.map(|moving| &moving.address))
    }

    /// The members of the shard's Raft group, by their ids there. During a move it is the members
    /// before the move.
    pub fn members(&self) -> BTreeMap<NodeId, Address> {
        let member = |(worker, address): (&NodeId, &Address)| {
            let birth = self.births.get(worker).copied().unwrap_or_default();
            (worker.replica(birth), address.clone())
        };
        self.replicas.iter().map(member).gather()
    }

    /// This placement after the end of its move. Without a move it is unchanged.
    #[must_use]
    pub fn moved(&self) -> Placement {
        let mut placement = self.clone();
        if let Some(Move { from, to, address, birth }) = placement.moving.take() {
            placement.replicas.remove(&from);
            placement.births.remove(&from);
            placement.replicas.insert(to, address);
            placement.births.insert(to, birth);
        }
        placement
    }
}
