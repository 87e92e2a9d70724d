//! Decides which workers hold a shard, and which shards hold a new database.
//!
//! These are pure functions. The reconciler and the masters' service use what they return.
//!
//! [`place_shards`] walks a ring of workers from each shard's place and takes the first ones that
//! are not full. So every worker gets a fair number of replicas, and similar lists of workers lead
//! to similar placements. For the last shards too few *distinct* workers may have room. Then a
//! replica that was placed earlier moves to another worker:
//!
//! ```text
//!   shard 5 goes to c; a and b are full        a: 0 1 2 3 4   b: 0 1 2 3 4   c: 5
//!   shard 0 of a is not on c, so it moves      a:   1 2 3 4   b: 0 1 2 3 4   c: 5 0
//!   shard 5 takes the room                     a: 5 1 2 3 4   b: 0 1 2 3 4   c: 5 0
//! ```
//!
//! Such a shard always exists: `a` is full and `c` is not, so `a` carries more shards than `c`.
//!
//! Invariants of a placement:
//! 1. Every shard has exactly `replicas` workers, all distinct.
//! 2. No worker carries more than a quarter above its fair share, rounded up.
//! 3. It depends neither on the order of the workers nor on anything but the arguments.
//!
//! **See also:** `master/rebalance/mod.rs` for zones, capacities, and moves after the placement.

use std::collections::BTreeMap;

use crate::sharding::{HashRing, Placement, RingSpec, bounded_capacity, shard_name};
use crate::sorted::{Gather as _, Sort as _, SortedMap, SortedSet};
use crate::types::{Address, NodeId, ShardId};

/// Why shards cannot be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// A shard's replicas live on distinct workers. Start more workers, or ask for fewer replicas.
    #[error("{replicas} replicas need as many workers, but there are {workers}")]
    TooFewWorkers {
        /// How many replicas each shard should have.
        replicas: usize,
        /// How many workers there are.
        workers: usize,
    },
    /// A shard without replicas would hold nothing. Ask for one replica or more.
    #[error("a shard needs at least one replica")]
    NoReplicas,
}

/// What one shard carries, over all databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardLoadSummary {
    /// Which shard.
    pub shard: ShardId,
    /// How many documents it holds.
    pub documents: u64,
    /// How many bytes their encoded forms have.
    pub bytes: u64,
    /// How many databases have documents on it.
    pub databases: u64,
}

/// Places `shards` shards, numbered from 0, on `replicas` distinct workers each.
///
/// No worker gets more than [`bounded_capacity`] of all replicas.
///
/// # Errors
///
/// [`PlacementError::TooFewWorkers`] when there are fewer workers than replicas, and
/// [`PlacementError::NoReplicas`].
pub fn place_shards(
    shards: u32,
    replicas: usize,
    workers: &[(NodeId, Address)],
    spec: RingSpec,
) -> Result<BTreeMap<ShardId, Placement>, PlacementError> {
    let addresses: BTreeMap<_, _> = workers.iter().cloned().collect();
    if replicas == 0 {
        return Err(PlacementError::NoReplicas);
    }
    if addresses.len() < replicas {
        return Err(PlacementError::TooFewWorkers { replicas, workers: addresses.len() });
    }

    let names: Vec<_> = addresses.keys().map(|worker| format!("worker/{worker}")).collect();
    let mut ring = HashRing::new(spec);
    ring.add_all(addresses.keys().copied().zip(names.iter().map(String::as_str)));

    let all = u64::from(shards) * replicas as u64;
    let mut placed =
        PartialPlacement::new(&addresses, bounded_capacity(all, addresses.len() as u64));
    for shard in (0..shards).map(ShardId) {
        let preference: Vec<_> = ring.successors(shard_name(shard).as_bytes()).copied().collect();
        placed.place(shard, replicas, &preference);
    }
    Ok(placed.into_placements(&addresses, shards))
}

/// The replicas placed so far.
struct PartialPlacement {
    /// The shards that each worker holds.
    held: SortedMap<NodeId, SortedSet<ShardId>>,
    /// The most shards that one worker may hold.
    capacity: usize,
}

impl PartialPlacement {
    fn new(workers: &BTreeMap<NodeId, Address>, capacity: u64) -> Self {
        let held = workers.keys().map(|worker| (*worker, SortedSet::new())).collect();
        Self { held, capacity: usize::try_from(capacity).unwrap_or(usize::MAX) }
    }

    /// Places `shard` on the first workers of `preference` that have room. `preference` has all
    /// workers.
    fn place(&mut self, shard: ShardId, replicas: usize, preference: &[NodeId]) {
        for _ in 0..replicas {
            let others: Vec<_> =
                preference.iter().filter(|worker| !self.held[worker].contains(&shard)).collect();
            let with_room = others.iter().find(|worker| self.held[worker].len() < self.capacity);
            let first = others.first().expect("there are as many workers as replicas");
            let chosen = **with_room.unwrap_or(first);
            if with_room.is_none() {
                self.make_room(chosen);
            }
            self.held.entry(chosen).or_default().insert(shard);
        }
    }

    /// Moves one shard from a full worker to the worker that holds the fewest.
    fn make_room(&mut self, full: NodeId) {
        let least = self.held.iter().min_by_key(|(_, shards)| shards.len());
        let (least, its_shards) = least.expect("there are workers");
        let least = *least;
        let moved = self.held[&full].difference(its_shards).next().copied();
        let moved = moved.expect("the full worker carries more shards than the one with room");
        self.held.entry(full).or_default().remove(&moved);
        self.held.entry(least).or_default().insert(moved);
    }

    fn into_placements(
        self,
        addresses: &BTreeMap<NodeId, Address>,
        shards: u32,
    ) -> BTreeMap<ShardId, Placement> {
        let mut replicas: BTreeMap<_, BTreeMap<_, _>> =
            (0..shards).map(|shard| (ShardId(shard), BTreeMap::new())).gather();
        for (worker, held) in self.held {
            for shard in held {
                replicas.entry(shard).or_default().insert(worker, addresses[&worker].clone());
            }
        }
        replicas.into_iter().map(|(shard, held)| (shard, Placement::founded(held))).gather()
    }
}

/// The shards that a new database gets: the `count` ones with the least load, in ascending order.
///
/// Shards with fewer bytes come first, then those with fewer documents, with fewer databases, and
/// with the lower number. If there are fewer than `count` shards, all of them are returned.
pub fn home_shards(count: usize, loads: &[ShardLoadSummary]) -> Vec<ShardId> {
    let mut loads: Vec<_> = loads.iter().collect();
    loads.sort_small_by_key(|load| (load.bytes, load.documents, load.databases, load.shard));

    let mut homes: Vec<_> = loads.into_iter().take(count).map(|load| load.shard).collect();
    homes.sort_small();
    homes
}

#[cfg(test)]
mod tests;
