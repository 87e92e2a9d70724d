//! The current state of the cluster, as all its nodes report it.
//!
//! The masters know a worker only by its last heartbeat, and know little of each other. So the
//! client asks all nodes at once:
//!
//! ```text
//! the leading master ─► masters, workers and shards, as it knows them
//! each master        ─► is it there, and does it know who leads?
//! each replica       ─► the leader answers behind its read barrier, the others name it;
//!                       a worker that does not run the replica says so
//! ```
//! Some problems pass by themselves: a cluster that was just started is still electing leaders. So
//! the client checks again for a moment before it reports them.
//!
//! **See also:** `list_databases` counts documents.

use std::time::Duration;

use futures_util::future::{join, join_all};

use super::problem::Problem;
use crate::client::Client;
use crate::codec::frame;
use crate::protocol::calls;
use crate::protocol::{
    MasterInfo, MasterRequest, MasterResponse, ProblemKind, Reply, ShardInfo, ShardRequest,
    ShardResponse, WorkerInfo, WorkerStatus,
};
use crate::transport::{BoxFuture, Service};
use crate::types::{Address, Error, GroupId, Result, ShardId};

/// How long one node may take to answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long the client waits for problems that may pass by themselves.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The cluster as [`Client::status`] found it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// All masters.
    pub masters: Vec<MasterInfo>,
    /// All workers by name.
    pub workers: Vec<WorkerInfo>,
    /// All shards; a leader is named only if it has just answered.
    pub shards: Vec<ShardInfo>,
    /// All problems that were found.
    pub problems: Vec<Problem>,
    /// The cluster works, but a port is open, a certificate expires soon, or a constraint is not
    /// ready.
    pub warnings: Vec<Problem>,
}

impl ClusterStatus {
    /// Makes a status of these parts. Programs that display a status need it in their tests.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn new(
        masters: Vec<MasterInfo>,
        workers: Vec<WorkerInfo>,
        shards: Vec<ShardInfo>,
        problems: Vec<Problem>,
    ) -> ClusterStatus {
        ClusterStatus { masters, workers, shards, problems, warnings: Vec::new() }
    }

    /// Whether there is no problem: every node answers, every shard has a leader, and every replica
    /// runs.
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }
}

/// The workers' answers about one shard's replicas.
#[derive(Default)]
struct ShardReport {
    leader: Option<Address>,
    /// Workers that answered.
    answered: Vec<Address>,
    /// Those of them that cannot run their replica.
    unusable: Vec<Address>,
}

impl ShardReport {
    /// How many of these replicas run.
    fn running(&self, replicas: &[Address]) -> usize {
        let runs = |at: &&Address| self.answered.contains(at) && !self.unusable.contains(at);
        replicas.iter().filter(runs).count()
    }
}

/// Whether some members of a group are missing, and the others are just a majority.
fn is_at_risk(members: usize, running: usize) -> bool {
    running < members && running == members / 2 + 1
}

impl Client {
    /// Asks every node for its state, and returns the current state of the cluster.
    ///
    /// One small message goes to each master and to each replica. If there is a problem that may
    /// pass by itself, this waits for it a moment: the answer takes at most about 4 s.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master leads within this client's timeout. Its text ends with
    /// the advice of [`ProblemKind::NoMasterLeads`].
    ///
    /// # Examples
    ///
    /// ```
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = psdb_core::Cluster::memory().await?;
    /// let status = cluster.client().status().await?;
    /// assert!(status.is_healthy(), "{:?}", status.problems);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn status(&self) -> Result<ClusterStatus> {
        let wait_until = self.router.deadline(STATUS_TIMEOUT.min(self.timeout / 2));
        loop {
            let status = self.check_once().await.map_err(with_advice)?;
            let settled = !status.problems.iter().any(Problem::may_pass);
            if settled || self.router.has_passed(wait_until) {
                return Ok(status);
            }
            self.router.env().sleep(CHECK_INTERVAL).await;
        }
    }

    #[inline(never)]
    fn check_once(&self) -> BoxFuture<'_, Result<ClusterStatus>> {
        Box::pin(async move {
            let masters = self.masters().await?;
            let workers = self.workers().await?;
            let mut shards = self.shards().await?;
            let know_leader =
                join_all(masters.iter().map(|master| self.knows_leader(&master.address)));
            let (know_leader, reports) =
                join(know_leader, join_all(shards.iter().map(|shard| self.ask_replicas(shard))))
                    .await;

            // Masters that do not answer or know no leader.
            let lost = masters.iter().zip(know_leader).filter(|(_, knows_leader)| !knows_leader);
            let mut problems: Vec<Problem> =
                lost.map(|(master, _)| Problem::Master { name: master.name.clone() }).collect();
            if is_at_risk(masters.len(), masters.len() - problems.len()) {
                problems.push(Problem::MastersAtRisk);
            }
            if shards.is_empty() {
                problems.push(Problem::Unplaced);
            }

            // Leaders that answered replace those that the masters know from heartbeats.
            let mut leaderless = Vec::new();
            let mut lost = Vec::new();
            let mut at_risk = Vec::new();
            for (info, report) in shards.iter_mut().zip(&reports) {
                info.leader.clone_from(&report.leader);
                let running = report.running(&info.replicas);
                if report.leader.is_none() {
                    leaderless.push(info.shard);
                    lost.extend((running <= info.replicas.len() / 2).then_some(info.shard));
                } else if is_at_risk(info.replicas.len(), running) {
                    at_risk.push(info.shard);
                }
            }
            problems
                .extend(workers.iter().filter_map(|worker| problem_of(worker, &shards, &reports)));
            if !leaderless.is_empty() {
                problems.push(Problem::Leaderless { shards: leaderless });
            }
            if !lost.is_empty() {
                problems.push(Problem::MajorityLost { shards: lost });
            }
            if !at_risk.is_empty() {
                problems.push(Problem::ShardsAtRisk { shards: at_risk });
            }

            problems.extend(self.restore_problem(NODE_TIMEOUT).await?);
            let reported = self.reported_problems().await?.into_iter();
            problems.extend(reported.map(Problem::from));
            let mut warnings = self.unfinished_constraints().await?;
            warnings.extend(self.warnings().await?.into_iter().map(Problem::from));
            Ok(ClusterStatus { masters, workers, shards, problems, warnings })
        })
    }

    /// The pending constraints of the databases that the user may read.
    async fn unfinished_constraints(&self) -> Result<Vec<Problem>> {
        let all = self.ask(calls::ListDatabases {}).await?;
        let pending = all.iter().flat_map(|database| {
            database.indexes.iter().filter_map(|it| it.pending_in(&database.name))
        });
        Ok(pending.map(|constraint| Problem::UnfinishedConstraint { constraint }).collect())
    }

    /// Whether a master answers and knows who leads.
    async fn knows_leader(&self, master: &Address) -> bool {
        let body = frame::encode(&MasterRequest::ListMasters);
        let service = Service::Master;
        let group = GroupId::METADATA;
        let reply =
            self.router.ask_node::<MasterResponse>(master, service, group, &body, NODE_TIMEOUT);
        matches!(reply.await, Some(Reply::Done(_) | Reply::NotLeader(Some(_))))
    }

    /// Asks all replicas of a shard for its leader.
    async fn ask_replicas(&self, info: &ShardInfo) -> ShardReport {
        let body = frame::encode(&ShardRequest::ReadIndex);
        let group = GroupId::of_shard(info.shard);
        // The new replica of a move may lead already.
        let incoming = info.moving.iter().map(|(_, to)| to);
        let asked = info.replicas.iter().chain(incoming);
        let body = &body;
        let replies = asked.map(|at| async move {
            let reply = self.router.ask_node(at, Service::Shard, group, body, NODE_TIMEOUT);
            (at, reply.await)
        });

        let mut report = ShardReport::default();
        for (at, reply) in join_all(replies).await {
            let Some(reply) = reply else { continue };
            report.answered.push(at.clone());
            match reply {
                Reply::Done(ShardResponse::ReadIndex(_)) => report.leader = Some(at.clone()),
                Reply::NotHere if info.replicas.contains(at) => report.unusable.push(at.clone()),
                // A shard's only replica answers this when it cannot run.
                Reply::Failed(error) if !error.is_retryable() => report.unusable.push(at.clone()),
                Reply::Done(_) | Reply::NotLeader(_) | Reply::NotHere | Reply::Failed(_) => {}
            }
        }
        report
    }
}

/// Adds what an operator can do to the error of masters that do not answer.
fn with_advice(mut error: Error) -> Error {
    if let Error::Unavailable { reason, .. } = &mut error {
        *reason = format!("{reason}; {}", ProblemKind::NoMasterLeads.advice());
    }
    error
}

/// The problem of a worker, if it has one, by its status and by the answers about each shard
/// (`reports`).
fn problem_of(
    worker: &WorkerInfo,
    shards: &[ShardInfo],
    reports: &[ShardReport],
) -> Option<Problem> {
    let at = &worker.address;
    let name = worker.name.clone();
    let held = || shards.iter().zip(reports).filter(|(info, _)| info.replicas.contains(at));
    let is_silent =
        held().next().is_some() && !held().any(|(_, report)| report.answered.contains(at));
    if worker.status != WorkerStatus::Alive || is_silent {
        return Some(Problem::Worker { name, status: worker.status });
    }

    let unusable = held().filter(|(_, report)| report.unusable.contains(at));
    let shards: Vec<ShardId> = unusable.map(|(info, _)| info.shard).collect();
    (!shards.is_empty()).then_some(Problem::Unusable { worker: name, shards })
}
