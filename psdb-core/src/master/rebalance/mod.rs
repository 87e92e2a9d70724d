//! Decides which replicas should move, and which shards should get another leader.
//!
//! Pure functions of what the masters know. [`plan_moves`] starts from the placement as it will be
//! when every move under way has ended, and improves it move by move:
//!
//! ```text
//! 0. grow     a shard that was recovered from one replica gets one more
//! 1. rescue   a replica moves off a worker that has long been dead, which repairs its shard;
//!             then replicas move off workers that are draining
//! 2. spread   of two replicas of a shard in one zone, one moves to another zone with room
//! 3. relieve  a worker above ceil(1.25 x its fair share) passes replicas to one with room
//! 4. fill     a worker below 0.75 x its fair share, rounded down, takes from the fullest
//! 5. level    a worker with more than 1.25 x its fair share of the data passes replicas to one
//!             with less, as long as both keep a number of replicas between these two
//! ```
//! So a worker that joins first gets its share of the replicas, and then its share of the bytes.
//!
//!
//! While a replica moves, its group needs a majority of its members with the old one and of those
//! with the new one. Where a member is missing already, one more loss would leave the group without
//! a leader. So in a shard that lacks a member only the missing replica moves
//! ([`plan_with_absence`]). A move that is under way when another member dies is cancelled
//! ([`course`]).
//!
//! Where several workers could take a replica, the hash ring of the workers decides: the first one
//! after the shard's place gets it. So equal situations give equal answers, and different shards
//! choose different workers. A replica moves only when it has to: when a worker joins, it takes its
//! share, and no other replica moves.
//!
//! Invariants:
//! 1. A shard never gets two replicas on one worker.
//! 2. A move for balance never brings two replicas of a shard into one zone.
//! 3. Applying the plan and planning again returns an empty plan, if all workers answer.
//! 4. A replica that answers stays where it is while another one of its shard does not.
//!
//! **See also:** `master/mover.rs`, which carries out the moves.

use std::collections::{BTreeMap, BTreeSet};

use crate::protocol::WorkerTraits;
use crate::sharding::{HashRing, Placement, RingSpec, shard_name};
use crate::sorted::{Sort as _, SortedMap, SortedSet};
use crate::types::{NodeId, ShardId};

/// The most replicas that move at the same time.
const MOVES_AT_ONCE: usize = 3;
/// The least gain for which a replica moves to balance the data: how many bytes fewer the fullest
/// worker then has, for each unit of its capacity.
const LEVELLED_BYTES: u64 = 64 << 20;

/// What the placement of replicas needs to know of a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seat {
    /// Its zone and capacity.
    pub traits: WorkerTraits,
    /// Whether it may hold replicas: it is not draining, and not dead for long.
    pub usable: bool,
}

/// Why a replica moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Its worker has long been dead, is draining, or was removed.
    Rescue,
    /// Another replica of its shard is in the same zone.
    Spread,
    /// Its worker holds too many replicas, or too much data.
    Relieve,
    /// Another worker holds too few replicas.
    Fill,
}

/// One replica that should move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The shard of the replica.
    pub shard: ShardId,
    /// The worker it leaves; `to` if the shard gets one replica more.
    pub from: NodeId,
    /// The worker it goes to.
    pub to: NodeId,
    /// Why it moves.
    pub reason: Reason,
}

/// The workers and replicas that a move cannot rely on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Absence {
    /// Workers that became silent a moment ago and may soon be back.
    pub(super) suspect: BTreeSet<NodeId>,
    /// Workers that have been silent for longer.
    pub(super) dead: BTreeSet<NodeId>,
    /// Workers that started a moment ago. They get no replicas yet, since they may soon stop again.
    pub(super) new: BTreeSet<NodeId>,
    /// Replicas that do not run although their workers answer.
    pub(super) unusable: SortedSet<(ShardId, NodeId)>,
    /// Shards that have fewer replicas than the cluster keeps.
    pub(super) short: SortedSet<ShardId>,
}

impl Absence {
    fn answers(&self, worker: NodeId) -> bool {
        !self.suspect.contains(&worker) && !self.dead.contains(&worker)
    }

    /// Whether the worker's replica of a shard runs and answers.
    pub(super) fn runs(&self, shard: ShardId, worker: NodeId) -> bool {
        self.answers(worker) && !self.unusable.contains(&(shard, worker))
    }

    /// Whether the worker's replica of a shard is lost: it will not run again by itself, so moving
    /// it repairs the shard.
    pub(super) fn is_lost(&self, shard: ShardId, worker: NodeId) -> bool {
        self.dead.contains(&worker) || self.unusable.contains(&(shard, worker))
    }

    /// Whether a majority of the shard's replicas on these workers runs, so that its group can
    /// commit.
    pub(super) fn leaves_majority<'a>(
        &self,
        shard: ShardId,
        workers: impl Iterator<Item = &'a NodeId>,
    ) -> bool {
        let mut all = 0;
        let mut running = 0;
        for worker in workers {
            all += 1;
            running += usize::from(self.runs(shard, *worker));
        }
        2 * running > all
    }
}

/// How a move that is under way continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// The new replica replaces the old one.
    Onward,
    /// Nothing changes until a suspect worker sends a heartbeat again, or is dead.
    Wait,
    /// The move is cancelled: the group gets its earlier members back.
    Back,
}

/// Decides how the move of a shard's replica from one worker to another continues.
///
/// The move repairs the shard if the old replica is lost. Any other move is cancelled when a worker
/// with another replica of the shard dies, so that the dead worker's replica is replaced first.
pub(super) fn course(
    workers: &BTreeMap<NodeId, Seat>,
    absence: &Absence,
    (shard, placement): (ShardId, &Placement),
    (from, to): (NodeId, NodeId),
) -> Course {
    let repairs = absence.is_lost(shard, from);
    let others = || placement.replicas.keys().filter(|node| **node != from && !repairs);
    let target_is_usable =
        workers.get(&to).is_some_and(|seat| seat.usable) && !absence.dead.contains(&to);

    if !target_is_usable || others().any(|node| absence.dead.contains(node)) {
        Course::Back
    } else if absence.answers(to) && others().all(|node| absence.answers(*node)) {
        Course::Onward
    } else {
        Course::Wait
    }
}

/// The moves that place `shards` well on `workers`, the most urgent first.
///
/// All workers count as answering. A replica that no usable worker can take stays where it is until
/// one can.
pub fn plan_moves(
    workers: &BTreeMap<NodeId, Seat>,
    shards: &BTreeMap<ShardId, Placement>,
) -> Vec<PlannedMove> {
    plan_with_absence(workers, &Absence::default(), shards, &SortedMap::new())
}

/// As [`plan_moves`], where some workers do not answer: in a shard that lacks a member only lost
/// replicas move, and replicas go only to workers that answer. `bytes` has the size of each shard,
/// as far as it is known.
pub(super) fn plan_with_absence(
    workers: &BTreeMap<NodeId, Seat>,
    absence: &Absence,
    shards: &BTreeMap<ShardId, Placement>,
    bytes: &SortedMap<ShardId, u64>,
) -> Vec<PlannedMove> {
    let mut planner = Planner::new(workers, absence, shards, bytes);
    planner.grow();
    planner.rescue(true);
    planner.rescue(false);
    planner.spread();
    planner.relieve();
    planner.fill();
    planner.level();
    planner.moves
}

/// The moves to begin now: the first planned ones, up to the limit.
///
/// At most [`MOVES_AT_ONCE`] moves are under way. For a repair only other repairs count, so that it
/// never waits for a move of another kind. So there may be twice as many moves until the others
/// have ended.
pub(super) fn next_moves(
    workers: &BTreeMap<NodeId, Seat>,
    absence: &Absence,
    shards: &BTreeMap<ShardId, Placement>,
    bytes: &SortedMap<ShardId, u64>,
) -> Vec<PlannedMove> {
    // A group without a majority copies nothing, so its move does not count.
    let has_majority = |shard: ShardId, placement: &Placement| {
        absence.leaves_majority(shard, placement.replicas.keys())
            && absence.leaves_majority(shard, placement.moved().replicas.keys())
    };
    let moving = shards.iter().filter(|(shard, placement)| has_majority(**shard, placement));
    // Of each move under way: whether it is a repair.
    let mut under_way: Vec<bool> = moving
        .filter_map(|(shard, p)| Some(absence.is_lost(*shard, p.moving.as_ref()?.from)))
        .collect();

    let mut not_moving: SortedSet<ShardId> = shards
        .iter()
        .filter(|(_, placement)| placement.moving.is_none())
        .map(|(shard, _)| *shard)
        .collect();

    let mut next = plan_with_absence(workers, absence, shards, bytes);
    next.retain(|planned| {
        let is_repair = absence.is_lost(planned.shard, planned.from);
        let before_it = under_way.iter().filter(|other| **other || !is_repair).count();
        let begins = not_moving.remove(&planned.shard) && before_it < MOVES_AT_ONCE;
        if begins {
            under_way.push(is_repair);
        }
        begins
    });
    next
}

/// The placement while it is planned, and the moves that lead to it.
struct Planner<'a> {
    workers: &'a BTreeMap<NodeId, Seat>,
    absence: &'a Absence,
    /// The size of each shard.
    bytes: &'a SortedMap<ShardId, u64>,
    /// The workers that hold each shard's replicas.
    holders: SortedMap<ShardId, SortedSet<NodeId>>,
    /// How many replicas each usable worker holds.
    replica_counts: SortedMap<NodeId, u64>,
    ring: HashRing<NodeId>,
    moves: Vec<PlannedMove>,
}

impl<'a> Planner<'a> {
    fn new(
        workers: &'a BTreeMap<NodeId, Seat>,
        absence: &'a Absence,
        shards: &BTreeMap<ShardId, Placement>,
        bytes: &'a SortedMap<ShardId, u64>,
    ) -> Self {
        let holders: SortedMap<ShardId, SortedSet<NodeId>> = shards
            .iter()
            .map(|(shard, placement)| (*shard, placement.moved().replicas.into_keys().collect()))
            .collect();

        let usable = workers.iter().filter(|(_, seat)| seat.usable).map(|(node, _)| *node);
        let usable: Vec<NodeId> = usable.collect();
        let names: Vec<_> = usable.iter().map(|node| format!("worker/{node}")).collect();
        let mut ring = HashRing::new(RingSpec::default());
        ring.add_all(usable.iter().copied().zip(names.iter().map(String::as_str)));

        let count = |node: &NodeId| holders.values().filter(|held| held.contains(node)).count();
        let replica_counts = usable.iter().map(|node| (*node, count(node) as u64)).collect();
        Planner { workers, absence, bytes, holders, replica_counts, ring, moves: Vec::new() }
    }

    fn zone(&self, node: NodeId) -> Option<&str> {
        self.workers.get(&node)?.traits.zone.as_deref()
    }

    fn capacity(&self, node: NodeId) -> u64 {
        self.workers.get(&node).map_or(1, |seat| u64::from(seat.traits.capacity.max(1)))
    }

    /// A worker's fair share of all replicas, as a fraction: numerator and denominator.
    fn fair_share(&self, node: NodeId) -> (u64, u64) {
        let replicas: u64 = self.holders.values().map(|held| held.len() as u64).sum();
        let capacities: u64 = self.replica_counts.keys().map(|node| self.capacity(*node)).sum();
        (replicas * self.capacity(node), capacities.max(1))
    }

    /// The most replicas a worker should hold: a quarter above its fair share, rounded up.
    fn max_replicas(&self, node: NodeId) -> u64 {
        let (share, of) = self.fair_share(node);
        (5 * share).div_ceil(4 * of)
    }

    /// The fewest replicas a worker should hold: three quarters of its fair share, rounded down.
    fn min_replicas(&self, node: NodeId) -> u64 {
        let (share, of) = self.fair_share(node);
        3 * share / (4 * of)
    }

    /// Whether another replica of the shard is in the zone of `node`. The one on `leaving` does not
    /// count.
    fn shares_zone(&self, shard: ShardId, node: NodeId, leaving: NodeId) -> bool {
        let Some(zone) = self.zone(node) else { return false };
        self.holders[&shard]
            .iter()
            .any(|other| *other != leaving && *other != node && self.zone(*other) == Some(zone))
    }

    /// Whether every replica of the shard runs. Only then may one of them be moved.
    fn is_whole(&self, shard: ShardId) -> bool {
        self.holders[&shard].iter().all(|node| self.absence.runs(shard, *node))
    }

    /// The workers that can take a replica of the shard now, in the order of the ring.
    fn candidates(&self, shard: ShardId) -> Vec<NodeId> {
        let holders = &self.holders[&shard];
        let places = self.ring.successors(shard_name(shard).as_bytes()).copied();
        let takes = |node: &NodeId| {
            !holders.contains(node)
                && self.absence.answers(*node)
                && !self.absence.new.contains(node)
        };
        places.filter(takes).collect()
    }

    /// Adds a move to the plan.
    fn apply(&mut self, shard: ShardId, from: NodeId, to: NodeId, reason: Reason) {
        if let Some(holders) = self.holders.get_mut(&shard) {
            holders.remove(&from);
            holders.insert(to);
        }
        if let Some(held) = self.replica_counts.get_mut(&from).filter(|_| from != to) {
            *held -= 1;
        }
        *self.replica_counts.entry(to).or_default() += 1;
        self.moves.push(PlannedMove { shard, from, to, reason });
    }

    /// Moves replicas off unusable workers: those that are `lost`, which repairs their shards, or
    /// those that run.
    fn rescue(&mut self, lost: bool) {
        let shards: Vec<ShardId> = self.holders.keys().copied().collect();
        for shard in shards {
            let holders = &self.holders[&shard];
            // Without a majority a group cannot change its members. It has to wait for its workers.
            let may_change = if lost {
                self.absence.leaves_majority(shard, holders.iter())
            } else {
                self.is_whole(shard)
            };
            let stranded: Vec<NodeId> = holders
                .iter()
                .copied()
                .filter(|node| !self.replica_counts.contains_key(node))
                .filter(|node| may_change && self.absence.is_lost(shard, *node) == lost)
                .collect();

            for from in stranded {
                if let Some(to) = self.best_place(shard, Some(from)) {
                    self.apply(shard, from, to, Reason::Rescue);
                }
            }
        }
    }

    /// Adds one replica to each shard that has too few.
    fn grow(&mut self) {
        for shard in &self.absence.short {
            if let Some(to) = self.best_place(*shard, None).filter(|_| self.is_whole(*shard)) {
                self.apply(*shard, to, to, Reason::Rescue);
            }
        }
    }

    /// The worker for a new replica of a shard, in place of the one on `leaving`.
    fn best_place(&self, shard: ShardId, leaving: Option<NodeId>) -> Option<NodeId> {
        // A zone without a replica of the shard counts most, then room, then the ring.
        let best = self.candidates(shard).into_iter().enumerate().min_by_key(|(rank, node)| {
            let full = self.replica_counts[node] >= self.max_replicas(*node);
            (self.shares_zone(shard, *node, leaving.unwrap_or(*node)), full, *rank)
        });
        best.map(|(_, node)| node)
    }

    /// Moves replicas of one shard to different zones.
    fn spread(&mut self) {
        let shards: Vec<ShardId> = self.holders.keys().copied().collect();
        for shard in shards {
            if !self.is_whole(shard) {
                continue;
            }

            let crowded: Vec<NodeId> = self.holders[&shard]
                .iter()
                .copied()
                .filter(|node| self.shares_zone(shard, *node, *node))
                .collect();
            // The replica on the fullest worker moves, so that spreading also balances.
            let from =
                crowded.iter().copied().max_by_key(|node| (self.replica_counts.get(node), *node));
            let Some(from) = from else { continue };

            let free = |node: &&NodeId| {
                !self.shares_zone(shard, **node, from)
                    && self.replica_counts[*node] < self.max_replicas(**node)
            };
            let to = self.candidates(shard).iter().find(free).copied();
            if let Some(to) = to {
                self.apply(shard, from, to, Reason::Spread);
            }
        }
    }

    /// Moves replicas off workers that hold too many.
    fn relieve(&mut self) {
        let workers: Vec<NodeId> = self.replica_counts.keys().copied().collect();
        for from in workers {
            while self.replica_counts[&from] > self.max_replicas(from) {
                let room = |node: &NodeId| self.replica_counts[node] < self.max_replicas(*node);
                let Some((shard, to)) = self.best_move(from, room) else { break };
                self.apply(shard, from, to, Reason::Relieve);
            }
        }
    }

    /// Moves replicas to workers that hold too few.
    fn fill(&mut self) {
        let workers: Vec<NodeId> = self.replica_counts.keys().copied().collect();
        for to in workers {
            while self.replica_counts[&to] < self.min_replicas(to) {
                // A worker that passes on a replica must not fall below its own minimum.
                let mut sources: Vec<NodeId> = self.replica_counts.keys().copied().collect();
                sources.retain(|node| {
                    self.replica_counts[node] > self.min_replicas(*node) && *node != to
                });
                sources.sort_small_by_key(|node| (std::cmp::Reverse(self.fullness(*node)), *node));

                let best = sources
                    .iter()
                    .find_map(|from| Some((*from, self.best_move(*from, |node| *node == to)?)));
                let Some((from, (shard, to))) = best else { break };
                self.apply(shard, from, to, Reason::Fill);
            }
        }
    }

    /// Moves replicas from workers with much data to workers with little.
    fn level(&mut self) {
        // This ends, since each move makes the fuller one of two workers smaller.
        while let Some((shard, from, to)) = self.best_levelling_move() {
            self.apply(shard, from, to, Reason::Relieve);
        }
    }

    /// The move that makes the fullest worker smallest, counting only the two workers of the move.
    /// `None` if no worker has too much data, or if no move helps enough.
    fn best_levelling_move(&self) -> Option<(ShardId, NodeId, NodeId)> {
        let stored = |node: NodeId| {
            let held = self.holders.iter().filter(|(_, holders)| holders.contains(&node));
            held.map(|(shard, _)| self.size(*shard)).sum::<u64>()
        };
        let stored: SortedMap<NodeId, u64> =
            self.replica_counts.keys().map(|node| (*node, stored(*node))).collect();
        let capacities: u64 = stored.keys().map(|node| self.capacity(*node)).sum();
        let fair_level = stored.values().sum::<u64>() / capacities.max(1);
        let level = |node: NodeId, bytes: u64| bytes / self.capacity(node);

        // The fullest worker that can pass on a replica.
        let mut sources: Vec<(u64, NodeId)> =
            stored.iter().map(|(node, bytes)| (level(*node, *bytes), *node)).collect();
        sources.retain(|(level, node)| {
            *level > fair_level + fair_level / 4
                && self.replica_counts[node] > self.min_replicas(*node)
        });
        sources.sort_small_by_key(|(level, node)| (std::cmp::Reverse(*level), *node));

        sources.into_iter().find_map(|(highest, from)| {
            let mine = self
                .holders
                .iter()
                .filter(|(shard, holders)| holders.contains(&from) && self.is_whole(**shard));
            let moves = mine.flat_map(|(shard, _)| {
                let candidates = self.candidates(*shard).into_iter().enumerate();
                let fitting = candidates.filter(|(_, to)| {
                    self.replica_counts[to] < self.max_replicas(*to)
                        && !self.shares_zone(*shard, *to, from)
                });
                let size = self.size(*shard);
                let levelled = fitting.map(|(rank, to)| {
                    let left = level(from, stored[&from].saturating_sub(size));
                    let grown = level(to, stored[&to] + size);
                    (left.max(grown), rank, *shard, to)
                });
                levelled.collect::<Vec<_>>()
            });
            let (fuller, _, shard, to) = moves.min()?;
            (fuller + LEVELLED_BYTES <= highest).then_some((shard, from, to))
        })
    }

    fn size(&self, shard: ShardId) -> u64 {
        self.bytes.get(&shard).copied().unwrap_or(0)
    }

    /// The best move of a replica from `from` to a worker that `takes` accepts. The emptiest worker
    /// gets it. Of several shards, the one moves from whose place on the ring that worker comes
    /// first.
    fn best_move(
        &self,
        from: NodeId,
        takes: impl Fn(&NodeId) -> bool,
    ) -> Option<(ShardId, NodeId)> {
        let mine = self
            .holders
            .iter()
            .filter(|(shard, holders)| holders.contains(&from) && self.is_whole(**shard));

        let moves = mine.flat_map(|(shard, _)| {
            let candidates = self.candidates(*shard).into_iter().enumerate();
            let fitting = candidates
                .filter(|(_, node)| takes(node) && !self.shares_zone(*shard, *node, from));
            fitting.map(|(rank, to)| (self.fullness(to), rank, *shard, to)).collect::<Vec<_>>()
        });
        moves.min().map(|(_, _, shard, to)| (shard, to))
    }

    /// How many replicas a worker holds for each unit of its capacity, in thousandths.
    fn fullness(&self, node: NodeId) -> u64 {
        self.replica_counts.get(&node).map_or(0, |held| held * 1_000 / self.capacity(node))
    }
}

/// The next shard that should get another leader, with the worker that leads it now and the one
/// that should.
///
/// The new leader holds a replica of the shard and leads at least two shards fewer than the old
/// one. `None` if the leaders are spread evenly.
pub fn next_hand_over(
    leaders: &BTreeMap<ShardId, NodeId>,
    shards: &BTreeMap<ShardId, Placement>,
    workers: &BTreeMap<NodeId, Seat>,
) -> Option<(ShardId, NodeId, NodeId)> {
    let usable = |node: &NodeId| workers.get(node).is_some_and(|seat| seat.usable);
    let count = |node: NodeId| leaders.values().filter(|leader| **leader == node).count();

    let mut best: Option<(usize, ShardId, NodeId, NodeId)> = None;
    for (shard, leader) in leaders {
        let Some(placement) = shards.get(shard).filter(|p| p.moving.is_none()) else { continue };
        let others = placement.replicas.keys().copied().filter(|node| node != leader);
        let target = others.filter(usable).min_by_key(|node| (count(*node), *node));
        let Some(target) = target else { continue };

        let gain = count(*leader).saturating_sub(count(target));
        if gain >= 2 && best.is_none_or(|(known, ..)| gain > known) {
            best = Some((gain, *shard, *leader, target));
        }
    }
    best.map(|(_, shard, from, to)| (shard, from, to))
}

#[cfg(test)]
mod tests;
