//! The problems that `status` reports, and their texts.
//!
//! **See also:** `status`, which finds them; `protocol::problem` for their kinds and the advice.

use std::fmt;

use crate::protocol::{NodeProblem, ProblemKind, WorkerStatus};
use crate::types::ShardId;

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
    /// Replicas run, but lack committed writes. If another node stops, writes wait for them.
    Behind {
        /// The name of their node.
        node: String,
        /// Their shards; empty for the replica of a master.
        shards: Vec<ShardId>,
    },
    /// A node does not reach others, although the client does. If a leader stops, they may be
    /// unable to elect another one.
    Unreachable {
        /// Its name.
        node: String,
        /// The names of the others.
        others: Vec<String>,
    },
    /// Each shard has one replica, although there are workers for three. This is a warning.
    OneReplica,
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
            Problem::Behind { .. } => ProblemKind::Lagging,
            Problem::Unreachable { .. } => ProblemKind::Unreachable,
            Problem::OneReplica => ProblemKind::OneReplica,
        }
    }

    /// What an operator can do about it, in one sentence.
    pub fn advice(&self) -> &'static str {
        self.kind().advice()
    }

    /// Whether the problem may pass within moments, as after a start. A worker becomes suspect or
    /// dead only after some seconds, so this is no such problem.
    pub(super) fn may_pass(&self) -> bool {
        match self {
            Problem::Worker { status, .. } => *status == WorkerStatus::Alive,
            Problem::Reported { .. } => {
                matches!(self.kind(), ProblemKind::Lagging | ProblemKind::Storage)
            }
            Problem::UnfinishedRestore { .. } => false,
            _ => true,
        }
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
            Problem::Behind { node, shards } if shards.is_empty() => {
                write!(f, "master '{node}' has not caught up")
            }
            Problem::Behind { node, shards } => {
                write!(f, "worker '{node}' has not caught up: {}", ShardList(shards))
            }
            Problem::Unreachable { node, others } => {
                write!(f, "node '{node}' does not reach '{}'", others.join("', '"))
            }
            Problem::OneReplica => {
                write!(f, "each shard has one replica: the loss of any worker loses documents")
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
