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

use std::fmt;
use std::time::Duration;

use futures_util::future::{join, join_all};

use crate::client::Client;
use crate::codec::frame;
use crate::protocol::calls;
use crate::protocol::{
    MasterInfo, MasterRequest, MasterResponse, NodeProblem, ProblemKind, Reply, ShardInfo,
    ShardRequest, ShardResponse, WorkerInfo, WorkerStatus,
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

/// A problem in a cluster. Its text ([`fmt::Display`]) describes it in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// The cluster is new and waits for workers: nothing can be stored yet.
    Unplaced,
    /// A master does not answer, or has no connection to the others. Two of three masters are
    /// enough for the cluster to work.
    Master {
        /// Its name.
        name: String,
    },
    /// A worker does not answer. If it stays dead, its replicas are rebuilt on other workers.
    Worker {
        /// Its name.
        name: String,
        /// Its status, as the masters know it.
        status: WorkerStatus,
    },
    /// Shards without a leader take no writes and answer no linearizable reads.
    Leaderless {
        /// Which ones.
        shards: Vec<ShardId>,
    },
    /// All masters that are left are needed: when one more fails, the cluster cannot be changed.
    MastersAtRisk,
    /// All replicas that are left are needed: when one more fails, these shards stop.
    ShardsAtRisk {
        /// Which ones.
        shards: Vec<ShardId>,
    },
    /// A worker answers but cannot run some of its replicas: a file is damaged, or the operating
    /// system returned an error.
    Unusable {
        /// The worker's name.
        worker: String,
        /// The shards of these replicas.
        shards: Vec<ShardId>,
    },
    /// A problem that a node reports, or the masters report of it: its clock differs from the
    /// others, or its disk is nearly full.
    Reported {
        /// The node's name.
        node: String,
        /// What is wrong, in one sentence.
        problem: String,
    },
    /// A restore runs, or was interrupted. Its databases lack documents, and backups are refused.
    UnfinishedRestore {
        /// The databases that it restores; empty if the client could not read their names.
        databases: Vec<String>,
    },
    /// A unique index or a rule is being set, or that was interrupted. Documents may break it.
    UnfinishedConstraint {
        /// Its kind, its name and its database, as a part of a sentence.
        constraint: String,
    },
    /// Fewer than a majority of the replicas run, so these shards cannot elect a leader. They are
    /// also [`Problem::Leaderless`].
    MajorityLost {
        /// Which ones.
        shards: Vec<ShardId>,
    },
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

impl Problem {
    /// Returns its kind, by which a program can decide what to do.
    pub fn kind(&self) -> ProblemKind {
        match self {
            Problem::Unplaced => ProblemKind::Unplaced,
            Problem::Master { .. } => ProblemKind::MasterDown,
            Problem::Worker { .. } => ProblemKind::WorkerDown,
            Problem::Leaderless { .. } => ProblemKind::Leaderless,
            Problem::MastersAtRisk => ProblemKind::MastersAtRisk,
            Problem::ShardsAtRisk { .. } => ProblemKind::ShardsAtRisk,
            Problem::Unusable { .. } => ProblemKind::Unusable,
            Problem::Reported { problem, .. } => ProblemKind::of_sentence(problem),
            Problem::UnfinishedRestore { .. } => ProblemKind::UnfinishedRestore,
            Problem::UnfinishedConstraint { .. } => ProblemKind::UnfinishedConstraint,
            Problem::MajorityLost { .. } => ProblemKind::MajorityLost,
        }
    }

    /// What an operator can do about it, in one sentence.
    pub fn advice(&self) -> &'static str {
        self.kind().advice()
    }

    /// Whether the problem may pass within moments, as after a start. A worker becomes suspect or
    /// dead only after some seconds, so this is no such problem.
    fn may_pass(&self) -> bool {
        !matches!(
            self,
            Problem::Worker { status: WorkerStatus::Suspect | WorkerStatus::Dead, .. }
                | Problem::Reported { .. }
                | Problem::UnfinishedRestore { .. }
        )
    }
}

impl From<NodeProblem> for Problem {
    fn from(NodeProblem { node, problem }: NodeProblem) -> Problem {
        Problem::Reported { node, problem }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Unplaced => {
                write!(f, "nothing can be stored yet: the cluster waits for workers")
            }
            Problem::Master { name } => write!(f, "master '{name}' does not answer"),
            Problem::Worker { name, status: WorkerStatus::Alive } => {
                write!(f, "worker '{name}' does not answer")
            }
            Problem::Worker { name, status } => write!(f, "worker '{name}' is {}", status.as_str()),
            Problem::Leaderless { shards } => write!(f, "no leader: {}", ShardList(shards)),
            Problem::MastersAtRisk => {
                write!(
                    f,
                    "no master can be spared: one more failure stops all changes of the cluster"
                )
            }
            Problem::ShardsAtRisk { shards } => {
                write!(f, "no replica can be spared: one more failure stops {}", ShardList(shards))
            }
            Problem::Unusable { worker, shards } => write!(
                f,
                "worker '{worker}' cannot run its replica of {}; its log says why",
                ShardList(shards)
            ),
            Problem::Reported { node, problem } => write!(f, "node '{node}': {problem}"),
            Problem::UnfinishedRestore { databases } if databases.is_empty() => {
                write!(f, "a restore is not complete")
            }
            Problem::UnfinishedRestore { databases } => {
                write!(f, "a restore is not complete: {}", databases.join(", "))
            }
            Problem::UnfinishedConstraint { constraint } => write!(f, "{constraint} is not ready"),
            Problem::MajorityLost { shards } => {
                write!(f, "no majority of the replicas runs: {}", ShardList(shards))
            }
        }
    }
}

/// Shows shards as `shard 3` or `shards 3, 7`.
struct ShardList<'a>(&'a [ShardId]);

impl fmt::Display for ShardList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        let plural = if numbers.len() == 1 { "" } else { "s" };
        write!(f, "shard{plural} {}", numbers.join(", "))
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
