//! The workers: their identity, their health, and the load of their replicas.
//!
//! A worker registers at every start. Its number in Raft is computed from its name, so a name is
//! refused if another worker has that number. Its incarnation grows with every start. So a late
//! message from before the last start neither changes the address back nor makes the worker alive
//! again. And a copy of its directory that is started elsewhere with the same incarnation cannot
//! replace it.
//!
//! Health and load are replicated, so that a new leader of the masters starts with what the last
//! one knew.
//!
//! Invariants:
//! 1. A worker's incarnation never decreases. The address changes only when the incarnation grows.
//! 2. A load is kept only for shards that the cluster has, so the size of a report is bounded.
//!
//! **See also:** `master/health.rs`, which decides the health; `metadata/moves.rs`, which drains
//! and removes workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Metadata, Registration, Response, invalid};
use crate::protocol::{ShardLoad, WorkerInfo, WorkerStatus, WorkerTraits};
use crate::sorted::Sort as _;
use crate::types::{Address, Error, NodeId, Result, ShardId, Timestamp};

/// Everything that the masters know of one worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerRecord {
    /// Its name, unique in the cluster.
    pub name: String,
    /// Its number in Raft, computed from the name.
    pub node: NodeId,
    /// The address where other nodes reach it.
    pub address: Address,
    /// The number of its data directory.
    pub directory: u64,
    /// How many times it has started.
    pub incarnation: u64,
    /// The random number of its last start.
    pub start: u64,
    /// Its zone and capacity.
    pub traits: WorkerTraits,
    /// Whether all its replicas should move to other workers.
    pub draining: bool,
    /// Its health.
    pub status: WorkerStatus,
    /// Since when it has that health.
    pub since: Timestamp,
    /// What its replicas carry, by its last report.
    pub loads: BTreeMap<ShardId, ShardLoad>,
}

impl WorkerRecord {
    /// The record of a worker that has been alive since `time`.
    pub(super) fn new(registration: Registration, time: Timestamp) -> WorkerRecord {
        let Registration { name, address, directory, incarnation, start, traits } = registration;
        WorkerRecord {
            node: NodeId::from_name(&name),
            name,
            address,
            directory,
            incarnation,
            start,
            traits,
            draining: false,
            status: WorkerStatus::Alive,
            since: time,
            loads: BTreeMap::new(),
        }
    }
}

impl Metadata {
    /// The worker with this number.
    pub fn worker(&self, node: NodeId) -> Option<&WorkerRecord> {
        self.workers.get(&node).map(Arc::as_ref)
    }

    /// All workers, sorted by their numbers in Raft.
    pub fn workers(&self) -> impl Iterator<Item = &WorkerRecord> {
        self.workers.iter().map(|(_, record)| record.as_ref())
    }

    /// All workers sorted by name, with what they hold by the map and by their own reports.
    pub fn worker_infos(&self) -> Vec<WorkerInfo> {
        let leaders = self.leaders();
        let mut infos: Vec<WorkerInfo> = self
            .workers()
            .map(|worker| {
                let leads = leaders.values().filter(|(_, node)| *node == worker.node).count();
                self.worker_info(worker, leads as u64)
            })
            .collect();
        infos.sort_small_by(|a, b| a.name.cmp(&b.name));
        infos
    }

    fn worker_info(&self, worker: &WorkerRecord, leaders: u64) -> WorkerInfo {
        let shards = self.map.shards.values().filter(|p| p.replicas.contains_key(&worker.node));
        WorkerInfo {
            name: worker.name.clone(),
            node: worker.node,
            address: worker.address.clone(),
            status: worker.status,
            draining: worker.draining,
            zone: worker.traits.zone.clone(),
            shards: shards.count() as u64,
            leaders,
            documents: worker
                .loads
                .values()
                .map(|load| load.documents)
                .fold(0, u64::saturating_add),
            bytes: worker.loads.values().map(|load| load.bytes).fold(0, u64::saturating_add),
        }
    }

    pub(super) fn register_worker(
        &mut self,
        time: Timestamp,
        registration: Registration,
    ) -> Result<Response> {
        self.check_not_lost(&registration.name)?;
        let node = NodeId::from_name(&registration.name);
        let known = self.worker(node);
        if let Some(known) = known {
            check_same_directory(known, &registration)?;
            check_same_worker(known, &registration)?;
        }

        let mut record = WorkerRecord::new(registration, time);
        if let Some(known) = known {
            record.draining = known.draining;
            record.loads = known.loads.clone();
            if known.incarnation == record.incarnation {
                (record.status, record.since) = (known.status, known.since);
            }
        }

        self.update_address(node, &record.address);
        let leads = self.leaders().values().filter(|(_, leader)| *leader == node).count();
        let info = self.worker_info(&record, leads as u64);
        self.workers.insert(node, Arc::new(record));
        Ok(Response::Worker(info))
    }

    pub(super) fn set_worker_status(
        &mut self,
        time: Timestamp,
        node: NodeId,
        status: WorkerStatus,
    ) -> Result<Response> {
        let known = self.known_worker(node)?;
        if known.status != status {
            let record = WorkerRecord { status, since: time, ..known.clone() };
            self.workers.insert(node, Arc::new(record));
        }
        Ok(Response::Done)
    }

    pub(super) fn report_load(
        &mut self,
        node: NodeId,
        mut loads: BTreeMap<ShardId, ShardLoad>,
    ) -> Result<Response> {
        let shards = self.founded()?.shards;
        let known = self.known_worker(node)?;
        loads.retain(|shard, _| shard.0 < shards);
        let record = WorkerRecord { loads, ..known.clone() };
        self.workers.insert(node, Arc::new(record));
        Ok(Response::Done)
    }

    pub(super) fn known_worker(&self, node: NodeId) -> Result<&WorkerRecord> {
        self.worker(node).ok_or_else(|| Error::NodeNotFound { name: node.to_string() })
    }
}

/// Refuses a worker with another data directory than before: it has lost its votes and its data.
fn check_same_directory(known: &WorkerRecord, registration: &Registration) -> Result<()> {
    let Registration { name, directory, .. } = registration;
    let directory = *directory;
    if known.name == *name && known.directory != directory {
        return Err(Error::WrongIdentity {
            path: format!("of worker '{name}'"),
            reason: format!(
                "it has the number {directory:016x}, but the masters know {:016x}: its data was \
                 lost or it is another worker's; start it under a new name, or remove the earlier \
                 worker when its replicas are rebuilt elsewhere",
                known.directory
            ),
            stale: false,
        });
    }
    Ok(())
}

/// Refuses another worker with the same number, a start that was used before, and a copy of the
/// worker that runs elsewhere.
fn check_same_worker(known: &WorkerRecord, registration: &Registration) -> Result<()> {
    let Registration { name, address, incarnation, start, .. } = registration;
    let incarnation = *incarnation;
    if known.name != *name {
        return Err(Error::InvalidName {
            kind: "worker name".into(),
            name: name.clone(),
            reason: format!(
                "its number {} belongs to worker '{}'; choose another name",
                known.node, known.name
            ),
        });
    }

    let start_was_used = incarnation < known.incarnation
        || (incarnation == known.incarnation && *start != known.start && *address == known.address);
    if start_was_used {
        return Err(Error::WrongIdentity {
            path: format!("of worker '{name}'"),
            reason: format!(
                "its start number {incarnation} was used before, so the directory was restored \
                 from an older copy and has forgotten what it voted for; start it under a new \
                 name with an empty directory"
            ),
            stale: true,
        });
    }

    if incarnation == known.incarnation && *address != known.address {
        return Err(invalid(format!(
            "worker '{name}' runs at {} in its incarnation {incarnation} already, so the one at \
             {address} is a copy of it; start one of them with a new name and directory",
            known.address
        )));
    }
    Ok(())
}
