//! The shards: where their replicas are, and their load by the workers' reports.
//!
//! The shard map is made once, when enough workers have joined. Later it changes with the addresses
//! of the workers, with moves, and when shards are added. Every replica reports its load with its
//! worker's heartbeats. If several replicas of a shard report that they lead, the one with the
//! highest term counts, as in Raft.
//!
//! Invariants:
//! 1. The map is empty, or it has every shard of the cluster, with the number of replicas that the
//!    settings require, each on a registered worker. Only a recovered shard has fewer.
//! 2. Each change of the map raises its epoch by one.
//!
//! **See also:** `master/placement/mod.rs`, which decides the first placement; `metadata/moves.rs`,
//! which changes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Metadata, Response, Settings, WorkerRecord, invalid};
use crate::protocol::{ShardInfo, ShardLoad};
use crate::sharding::{Placement, ShardMap};
use crate::sorted::Gather as _;
use crate::types::{Address, Epoch, NodeId, Result, ShardId, Term};

/// The load of one shard: the databases as the masters know them, documents and bytes as reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardSummary {
    /// How many databases are on it, including unfinished ones.
    pub databases: u64,
    /// Documents of all databases.
    pub documents: u64,
    /// Bytes of their encoded forms.
    pub bytes: u64,
}

impl Metadata {
    /// The load of every shard of the cluster. It decides which shards a new database gets.
    pub fn shard_summaries(&self) -> BTreeMap<ShardId, ShardSummary> {
        let shards = self.announced_shards();
        let mut summaries: BTreeMap<ShardId, ShardSummary> =
            (0..shards).map(|shard| (ShardId(shard), ShardSummary::default())).gather();

        for record in self.databases() {
            for shard in &record.info.shards {
                if let Some(summary) = summaries.get_mut(shard) {
                    summary.databases += 1;
                }
            }
        }

        for (shard, load) in self.best_reports() {
            if let Some(summary) = summaries.get_mut(&shard) {
                summary.documents = load.documents;
                summary.bytes = load.bytes;
            }
        }
        summaries
    }

    /// All shards of the map, with their leaders and loads as far as these were reported.
    pub fn shard_infos(&self) -> Vec<ShardInfo> {
        let leaders = self.leaders();
        let summaries = self.shard_summaries();
        let reports = self.best_reports();
        self.map
            .shards
            .iter()
            .map(|(&shard, placement)| {
                let summary = summaries.get(&shard).copied().unwrap_or_default();
                let leader = leaders.get(&shard).and_then(|(_, node)| self.worker(*node));
                let report = reports.get(&shard).copied().unwrap_or_default();
                ShardInfo {
                    shard,
                    leader: leader.map(|worker| worker.address.clone()),
                    replicas: placement.replicas.values().cloned().collect(),
                    moving: moving_of(placement),
                    behind: None,
                    term: self.highest_term(shard),
                    applied: report.applied,
                    hash: report.hash,
                    databases: summary.databases,
                    documents: summary.documents,
                    bytes: summary.bytes,
                }
            })
            .collect()
    }

    /// The leader of each shard, with its term. If several workers report that they lead, the
    /// highest term counts.
    pub fn leaders(&self) -> BTreeMap<ShardId, (Term, NodeId)> {
        let mut leaders = BTreeMap::new();
        for (node, shard, load) in self.reports().filter(|(_, _, load)| load.leads) {
            let candidate = (load.term, node);
            let best = leaders.entry(shard).or_insert(candidate);
            *best = candidate.max(*best);
        }
        leaders
    }

    /// The most reliable report on each shard: the leader's, or else that of the replica that has
    /// applied most.
    fn best_reports(&self) -> BTreeMap<ShardId, ShardLoad> {
        let rank = |load: &ShardLoad| (load.leads, load.term, load.applied);
        let mut best: BTreeMap<ShardId, ShardLoad> = BTreeMap::new();
        for (_, shard, load) in self.reports() {
            let known = best.entry(shard).or_insert(*load);
            if rank(load) > rank(known) {
                *known = *load;
            }
        }
        best
    }

    fn highest_term(&self, shard: ShardId) -> Term {
        let terms = self.workers().filter_map(|worker| worker.loads.get(&shard));
        terms.map(|load| load.term).max().unwrap_or_default()
    }

    /// The last reports of all replicas.
    fn reports(&self) -> impl Iterator<Item = (NodeId, ShardId, &ShardLoad)> {
        fn of(worker: &WorkerRecord) -> impl Iterator<Item = (NodeId, ShardId, &ShardLoad)> {
            worker.loads.iter().map(|(shard, load)| (worker.node, *shard, load))
        }
        self.workers().flat_map(of)
    }

    pub(super) fn place_shards(
        &mut self,
        mut placements: BTreeMap<ShardId, Placement>,
    ) -> Result<Response> {
        let settings = self.founded()?;
        if !self.map.shards.is_empty() {
            return Ok(Response::Map(ShardMap::clone(&self.map)));
        }

        check_complete(&placements, settings, settings.replicas)?;
        for placement in placements.values_mut() {
            *placement = self.with_addresses(std::mem::take(placement))?;
        }

        let map = ShardMap { epoch: Epoch(self.map.epoch.0 + 1), shards: placements };
        self.map = Arc::new(map.clone());
        Ok(Response::Map(map))
    }

    /// The placement of a new shard on the same workers. Their addresses may have changed since it
    /// was decided.
    pub(super) fn with_addresses(&self, mut placement: Placement) -> Result<Placement> {
        for (node, address) in &mut placement.replicas {
            let worker = self.worker(*node);
            let worker = worker.ok_or_else(|| invalid(format!("no worker has number {node}")))?;
            *address = worker.address.clone();
        }
        Ok(Placement::founded(placement.replicas))
    }

    /// Puts a worker's current address into the map. Raises the epoch if that changes the map.
    pub(super) fn update_address(&mut self, node: NodeId, address: &Address) {
        let is_outdated = |p: &Placement| {
            let incoming = p.moving.as_ref().filter(|moving| moving.to == node);
            let known = p.replicas.get(&node).or(incoming.map(|moving| &moving.address));
            known.is_some_and(|known| known != address)
        };
        if !self.map.shards.values().any(is_outdated) {
            return;
        }

        let map = Arc::make_mut(&mut self.map);
        map.epoch.0 += 1;
        for placement in map.shards.values_mut() {
            if let Some(known) = placement.replicas.get_mut(&node) {
                known.clone_from(address);
            }
            if let Some(moving) = placement.moving.as_mut().filter(|moving| moving.to == node) {
                moving.address.clone_from(address);
            }
        }
    }
}

/// The address that a moving replica leaves, and the one that it goes to. A replica that is added
/// comes from the first one.
pub fn moving_of(placement: &Placement) -> Option<(Address, Address)> {
    let moving = placement.moving.as_ref()?;
    let from = placement.replicas.get(&moving.from).or(placement.replicas.values().next())?;
    Some((from.clone(), moving.address.clone()))
}

/// Checks that every shard of the cluster, and no other, gets its replicas: at least `fewest`.
pub(super) fn check_complete(
    placements: &BTreeMap<ShardId, Placement>,
    settings: Settings,
    fewest: u32,
) -> Result<()> {
    let complete = placements.len() == settings.shards as usize
        && placements.keys().all(|shard| shard.0 < settings.shards);
    if !complete {
        return Err(invalid(format!(
            "a placement must name each of the {} shards; this one names {}",
            settings.shards,
            placements.len()
        )));
    }
    let allowed = fewest as usize..=settings.replicas as usize;
    match placements.iter().find(|(_, p)| !allowed.contains(&p.replicas.len())) {
        None => Ok(()),
        Some((shard, placement)) => Err(invalid(format!(
            "shard {shard} is given {} replicas instead of {}",
            placement.replicas.len(),
            settings.replicas
        ))),
    }
}
