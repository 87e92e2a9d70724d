//! Decides which workers are alive, by their heartbeats.
//!
//! Every worker sends heartbeats to the leader. A worker without heartbeats for 3 s is *suspect*,
//! for 10 s *dead*. Each change of this status is replicated, so that the next leader starts with
//! it. A new leader has received no heartbeats yet, so it measures every silence from the moment
//! when it began to lead.
//!
//! Loads are replicated too, but less often than they arrive: only when they have changed, and at
//! most every [`LOAD_REPORT_INTERVAL`]. Answers use the load of the last heartbeat, or the
//! replicated one if there was no heartbeat.
//!
//! Invariant: the status depends on time, so the leader decides it and proposes it. `apply` only
//! records it.
//!
//! **See also:** `master/rebalance/mod.rs`: what happens to the replicas of a dead worker.

use std::collections::BTreeMap;
use std::time::Duration;

use super::MasterOptions;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant};
use crate::metadata::{Command, Metadata, WorkerRecord};
use crate::protocol::{Heartbeat, ShardLoad, WorkerStatus};
use crate::raft::{Group, ProposeError};
use crate::sorted::SortedMap;
use crate::types::{NodeId, ShardId};

/// The shortest time between two reports of changed loads to the metadata.
const LOAD_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node counts as older after its last refused connection. It tries more often.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(15);
/// How long the replication of one change may take.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the replicas of one worker carry.
type Loads = BTreeMap<ShardId, ShardLoad>;

/// The last heartbeat of a worker.
struct LastHeartbeat {
    at: Instant,
    loads: Loads,
}

/// What this master has noted since it leads.
#[derive(Default)]
struct Record {
    leading_since: Option<Instant>,
    heartbeats: SortedMap<NodeId, LastHeartbeat>,
    /// When each node was last refused for its earlier release.
    refusals: SortedMap<NodeId, Instant>,
    /// When loads were last replicated.
    last_load_report: Option<Instant>,
}

/// The health of the workers, as the leader knows it.
pub(super) struct Health {
    env: Env,
    suspect_after: Duration,
    dead_after: Duration,
    record: Mutex<Record, rank::Health>,
}

impl Health {
    pub(super) fn new(env: Env, options: &MasterOptions) -> Health {
        Health {
            env,
            suspect_after: options.suspect_after,
            dead_after: options.dead_after,
            record: Mutex::default(),
        }
    }

    /// Forgets all heartbeats, since another master leads now.
    pub(super) fn step_down(&self) {
        *self.record.lock() = Record::default();
    }

    /// When this master began to lead.
    pub(super) fn leading_since(&self) -> Instant {
        *self.record.lock().leading_since.get_or_insert(self.env.instant())
    }

    /// Notes a heartbeat.
    pub(super) fn note_heartbeat(&self, node: NodeId, heartbeat: &Heartbeat) {
        let last = LastHeartbeat { at: self.env.instant(), loads: heartbeat.shards.clone() };
        self.record.lock().heartbeats.insert(node, last);
    }

    /// Notes whether a node that has just connected was refused for its earlier release.
    pub(super) fn note_release(&self, node: NodeId, is_older: bool) {
        let now = self.env.instant();
        let refusals = &mut self.record.lock().refusals;
        refusals.retain(|known, at| *known != node && now.elapsed_since(*at) < REFUSAL_LIFETIME);
        if is_older {
            refusals.insert(node, now);
        }
    }

    /// Whether a node runs, and cannot connect because of its earlier release.
    pub(super) fn is_older(&self, node: NodeId) -> bool {
        let refused = self.record.lock().refusals.get(&node).copied();
        refused.is_some_and(|at| self.env.instant().elapsed_since(at) < REFUSAL_LIFETIME)
    }

    /// Whether a worker has sent this leader no heartbeat yet, or none for a while.
    pub(super) fn is_silent(&self, worker: &WorkerRecord) -> bool {
        worker.status != WorkerStatus::Alive
            || !self.record.lock().heartbeats.contains_key(&worker.node)
    }

    /// What each worker's replicas carry, by its last heartbeat or else by the metadata.
    pub(super) fn loads(&self, metadata: &Metadata) -> SortedMap<NodeId, Loads> {
        let record = self.record.lock();
        let loads = |worker: &WorkerRecord| {
            record.heartbeats.get(&worker.node).map_or(&worker.loads, |last| &last.loads).clone()
        };
        metadata.workers().map(|worker| (worker.node, loads(worker))).collect()
    }

    /// Decides the status of every worker, and replicates changes of status and load.
    pub(super) async fn update(&self, group: &Group<Metadata>) -> Result<(), ProposeError> {
        let metadata = group.state();
        for command in self.changes(&metadata) {
            group.propose(None, &command, PROPOSE_TIMEOUT).await?;
        }
        Ok(())
    }

    /// The commands that bring the metadata up to date.
    fn changes(&self, metadata: &Metadata) -> Vec<Command> {
        let now = self.env.instant();
        let mut record = self.record.lock();
        let leading_since = *record.leading_since.get_or_insert(now);

        let mut changes = Vec::new();
        for worker in metadata.workers() {
            let heartbeat = record.heartbeats.get(&worker.node);
            let silent_since = heartbeat.map_or(leading_since, |last| last.at);
            let status = self.status_after(now.elapsed_since(silent_since), worker.status);
            if status != worker.status {
                changes.push(Command::SetWorkerStatus { worker: worker.node, status });
            }
        }

        // The first report waits too, so that an opening that only reads writes nothing.
        if now.elapsed_since(record.last_load_report.unwrap_or(leading_since))
            >= LOAD_REPORT_INTERVAL
        {
            record.last_load_report = Some(now);
            for (node, last) in &record.heartbeats {
                let known = metadata.worker(*node);
                if known.is_some_and(|worker| has_changed(&worker.loads, &last.loads)) {
                    let shards = last.loads.clone();
                    changes.push(Command::ReportLoad { worker: *node, shards });
                }
            }
        }
        changes
    }

    /// The status of a worker after some time without heartbeats. Silence only worsens it: a worker
    /// becomes alive again only by a heartbeat.
    fn status_after(&self, silence: Duration, known: WorkerStatus) -> WorkerStatus {
        if silence >= self.dead_after {
            WorkerStatus::Dead
        } else if silence >= self.suspect_after {
            match known {
                WorkerStatus::Dead => WorkerStatus::Dead,
                WorkerStatus::Alive | WorkerStatus::Suspect => WorkerStatus::Suspect,
            }
        } else {
            known
        }
    }

    /// Whether a worker that has just sent a heartbeat must get the status *alive* again.
    pub(super) fn revives(worker: &WorkerRecord) -> bool {
        worker.status != WorkerStatus::Alive
    }
}

/// Whether a worker's loads differ from the replicated ones. Positions in the log do not count,
/// since they change all the time.
fn has_changed(replicated: &Loads, current: &Loads) -> bool {
    replicated.len() != current.len()
        || current.iter().any(|(shard, now)| {
            replicated.get(shard).is_none_or(|then| {
                (then.documents, then.bytes, then.leads) != (now.documents, now.bytes, now.leads)
            })
        })
}
