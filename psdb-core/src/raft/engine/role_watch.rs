//! Waits for a change of a replica's role, term or members.
//!
//! A [`StatusWatch`](super::status::StatusWatch) wakes its task at each step of the engine: several
//! times for each entry, and for each heartbeat. So tasks that wait as long as their replica runs
//! use this watch.
//!
//! It shows a change a moment before the status does. After waiting here, read from here.

use std::sync::Arc;

use openraft::ServerState;
use tokio::sync::watch;

use super::{Membership, Raft, Roles};
use crate::types::NodeId;

/// The part of a replica's status that rarely changes.
pub(crate) struct RoleStatus {
    pub(crate) leads: bool,
    pub(crate) is_candidate: bool,
    pub(crate) term: u64,
    /// The leader of that term, if this replica knows it.
    pub(crate) leader: Option<NodeId>,
    pub(crate) members: Arc<Membership>,
}

impl RoleStatus {
    fn of(metrics: &Roles) -> RoleStatus {
        RoleStatus {
            leads: metrics.state == ServerState::Leader,
            is_candidate: metrics.state == ServerState::Candidate,
            term: metrics.vote.leader_id.term,
            leader: metrics.current_leader,
            members: metrics.membership_config.clone(),
        }
    }
}

/// Watches one replica.
pub(crate) struct RoleWatch(watch::Receiver<Roles>);

impl RoleWatch {
    pub(crate) fn new(raft: &Raft) -> RoleWatch {
        RoleWatch(raft.roles.clone())
    }

    pub(crate) fn now(&self) -> RoleStatus {
        RoleStatus::of(&self.0.borrow())
    }

    /// Waits until the status satisfies `condition`, and returns it; `None` if the replica has
    /// ended.
    pub(crate) async fn until(
        &mut self,
        condition: impl Fn(&RoleStatus) -> bool,
    ) -> Option<RoleStatus> {
        // An engine that has ended still shows its last role.
        self.0.has_changed().ok()?;
        let found = self.0.wait_for(|metrics| condition(&RoleStatus::of(metrics))).await.ok()?;
        Some(RoleStatus::of(&found))
    }

    /// Waits until the engine has ended.
    pub(crate) async fn ended(mut self) {
        while self.0.changed().await.is_ok() {}
    }
}
