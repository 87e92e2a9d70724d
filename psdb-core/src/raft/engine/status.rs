//! The status of a replica in its group, in types of PSDB and not of the Raft library.
//!
//! **Not supported:** history. A watch shows only the present status, so a slow reader does not see
//! all changes.

use std::collections::BTreeMap;

use openraft::ServerState;
use openraft::error::Fatal;
use tokio::sync::watch;

use super::role_watch::RoleWatch;
use super::{Member, Metrics, Raft};
use crate::sorted::Gather as _;
use crate::types::{Address, LogIndex, NodeId, Term};

/// The role of a replica in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It decides the order of the group's writes.
    Leader,
    /// It follows a leader, or waits for one.
    Follower,
    /// It tries to become the leader.
    Candidate,
    /// It receives the log, and has no vote.
    Learner,
    /// It has stopped.
    Stopped,
}

/// What a replica knows about itself and its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// This replica's role.
    pub role: Role,
    /// The group's leader, if this replica knows it.
    pub leader: Option<(NodeId, Address)>,
    /// Its term.
    pub term: Term,
    /// The last entry that it has applied.
    pub applied: LogIndex,
    /// The last entry in its log.
    pub last_log: LogIndex,
    /// The last entry in its last snapshot; 0 without a snapshot.
    pub snapshot: LogIndex,
    /// The last entry that was purged from its log; 0 if none was.
    pub purged: LogIndex,
    /// The voters.
    pub voters: BTreeMap<NodeId, Address>,
    /// On the leader: the last entry that each replica is known to have.
    pub matched: BTreeMap<NodeId, LogIndex>,
    /// Why the engine has stopped, if it has.
    pub failure: Option<String>,
}

impl GroupStatus {
    pub(crate) fn of(metrics: &Metrics) -> GroupStatus {
        let membership = metrics.membership_config.membership();
        let address = |node: &NodeId| membership.get_node(node).map(Member::address);
        let index = |id: &Option<super::LogId>| LogIndex(id.map_or(0, |id| id.index));
        let matched = metrics.replication.iter().flatten();
        GroupStatus {
            role: match metrics.state {
                ServerState::Leader => Role::Leader,
                ServerState::Follower => Role::Follower,
                ServerState::Candidate => Role::Candidate,
                ServerState::Learner => Role::Learner,
                ServerState::Shutdown => Role::Stopped,
            },
            leader: metrics.current_leader.and_then(|node| Some((node, address(&node)?))),
            term: Term(metrics.current_term),
            applied: index(&metrics.last_applied),
            last_log: LogIndex(metrics.last_log_index.unwrap_or(0)),
            snapshot: index(&metrics.snapshot),
            purged: index(&metrics.purged),
            voters: membership
                .voter_ids()
                .filter_map(|node| Some((node, address(&node)?)))
                .gather(),
            matched: matched.map(|(node, id)| (*node, index(id))).gather(),
            failure: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}

/// How an engine has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EngineEnd {
    /// Its storage failed.
    Storage(String),
    /// It stopped without an error: it was shut down, or it has panicked.
    WithoutError,
}

impl EngineEnd {
    /// Waits until the engine has ended.
    pub(crate) async fn of(raft: &Raft) -> EngineEnd {
        RoleWatch::new(raft).ended().await;
        match &raft.metrics().borrow().running_state {
            Err(Fatal::StorageError(error)) => EngineEnd::Storage(super::reason_of(error)),
            Err(Fatal::Panicked | Fatal::Stopped) | Ok(()) => EngineEnd::WithoutError,
        }
    }
}

/// Waits for changes of a replica's status.
#[derive(Clone, Debug)]
pub struct StatusWatch(watch::Receiver<Metrics>);

impl StatusWatch {
    pub(crate) fn new(metrics: watch::Receiver<Metrics>) -> StatusWatch {
        StatusWatch(metrics)
    }

    /// Waits for the next change and returns the new status; `None` if the replica has ended.
    pub async fn changed(&mut self) -> Option<GroupStatus> {
        self.0.changed().await.ok()?;
        Some(GroupStatus::of(&self.0.borrow_and_update()))
    }

    /// Waits until there is a checkpoint with later entries than `seen`; `None` if the replica has
    /// ended.
    pub(crate) async fn snapshot_after(&mut self, seen: LogIndex) -> Option<()> {
        let reached = |metrics: &Metrics| metrics.snapshot.map_or(0, |id| id.index);
        self.0.wait_for(|metrics| reached(metrics) > seen.0).await.ok().map(|_metrics| ())
    }

    /// Waits until a later entry than `seen` is applied; `None` if the replica has ended.
    pub(crate) async fn applied_after(&mut self, seen: LogIndex) -> Option<()> {
        let reached = |metrics: &Metrics| metrics.last_applied.map_or(0, |id| id.index);
        self.0.wait_for(|metrics| reached(metrics) > seen.0).await.ok().map(|_metrics| ())
    }

    /// Waits until the status satisfies `condition`, and returns it; `None` if the replica ends
    /// first.
    pub async fn until(
        &mut self,
        mut condition: impl FnMut(&GroupStatus) -> bool,
    ) -> Option<GroupStatus> {
        loop {
            let status = GroupStatus::of(&self.0.borrow_and_update());
            if condition(&status) {
                return Some(status);
            }
            self.0.changed().await.ok()?;
        }
    }
}
