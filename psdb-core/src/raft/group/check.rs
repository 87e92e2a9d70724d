//! Checks whether the replicas of a group could stand in for each other now.
//!
//! ```text
//! any replica   asks the other voters what is committed ─► waits briefly until it has that itself
//! the leader    looks at how many entries and bytes each voter lacks
//! ```
//! The first check needs no threshold: a replica that lacks much, gets a snapshot or applies slowly
//! does not reach the goal in time. The second one needs no message, so each heartbeat has its
//! result.
//!
//! **See also:** `client::admin::status`, which combines the results of all nodes.

use std::time::Duration;

use futures_util::future::join_all;

use super::{Group, Parts};
use crate::protocol::ReplicaCheck;
use crate::raft::engine::members::other_voters;
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::engine::{LogId, Membership};
use crate::raft::network::message::{RaftReply, RaftRequest, StatusRequest};
use crate::raft::state::state_machine::StateMachine;
use crate::transport::BoxFuture;
use crate::types::{Address, LogIndex, PlantedBug, is_planted};

/// A voter that lacks more entries is far behind, however small they are.
const LAGGING_ENTRIES: u64 = 10_000;

impl<S: StateMachine> Group<S> {
    /// Checks this replica, within `time`.
    pub(crate) fn check(&self, time: Duration) -> BoxFuture<'_, ReplicaCheck> {
        self.0.check(time)
    }

    /// Returns the voters that are far behind this leader, except those without disk space.
    pub(crate) fn far_behind(&self) -> Vec<Address> {
        let status = self.status();
        let is_far = |matched: LogIndex| {
            let needs_snapshot = matched < status.purged;
            status.last_log.0.saturating_sub(matched.0) > LAGGING_ENTRIES
                || (needs_snapshot || self.0.log.is_far_after(matched))
                    && !is_planted(PlantedBug::LagInEntries)
        };
        let matched = status.matched.iter().filter(|(node, _)| **node != self.node());
        let far = matched.filter(|(node, at)| is_far(**at) && !self.lacks_room(**node));
        // A replica without a vote is on its way to a new worker.
        far.filter_map(|(node, _)| status.voters.get(node).cloned()).collect()
    }
}

impl Parts {
    fn check(&self, time: Duration) -> BoxFuture<'_, ReplicaCheck> {
        Box::pin(async move {
            let (group, from) = (self.options.group, self.options.node);
            let members = RoleWatch::new(&self.raft).now().members;

            let mut goal = None;
            let mut unreachable = Vec::new();
            for (address, reply) in self.ask_voters(&members, time / 2).await {
                match reply {
                    Some(RaftReply::PeerStatus(peer)) => goal = goal.max(peer.committed),
                    // Its node answers, and says itself that this replica does not run.
                    Some(_) => {}
                    None => unreachable.push(address),
                }
            }

            let has_vote = members.voter_ids().any(|voter| voter == from);
            // Without its page file it would not survive a restart. The look begins the repair.
            let reached =
                async { !self.applier.look_for_deletion().await && self.reach(goal).await };
            let reached = self.options.env.timeout(time / 2, reached).await;
            let has_caught_up = reached.unwrap_or(false) || is_planted(PlantedBug::LagInEntries);
            let stored = self.applier.last_checkpoint().map(|(_, trees)| trees.page_bytes());
            let (page_bytes, compressed_bytes) = stored.unwrap_or_default();
            ReplicaCheck {
                group,
                has_vote,
                has_caught_up,
                unreachable,
                page_bytes,
                compressed_bytes,
            }
        })
    }

    /// Asks the other voters for their status. Returns the address of each, and its reply if one
    /// came within `time`.
    pub(super) async fn ask_voters(
        &self,
        members: &Membership,
        time: Duration,
    ) -> Vec<(Address, Option<RaftReply>)> {
        let (group, from) = (self.options.group, self.options.node);
        let request = &StatusRequest { from, time: None, members: members.clone() };
        let ask = |(node, logged): (_, Address)| async move {
            let address = self.links.addresses.moved(group, node, &logged);
            let link = self.links.link(node, logged.clone());
            let reply = link.request(RaftRequest::Status(request.clone()), time).await;
            (address.unwrap_or(logged), reply.ok())
        };
        join_all(other_voters(members, from).into_iter().map(ask)).await
    }

    /// Waits until this replica has the entry `goal`, may lead, and has applied all that it knows
    /// to be committed then. Returns false if it ends before.
    async fn reach(&self, goal: Option<LogId>) -> bool {
        let mut metrics = self.raft.metrics();
        loop {
            let applied = metrics.borrow_and_update().last_applied;
            if self.log.summary().last.max(applied) >= goal {
                break;
            }
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        self.probation.until_over().await;

        // It may learn only with the next heartbeat that `goal` is committed, and that is no lag.
        let committed = self.log.summary().committed;
        metrics.wait_for(|metrics| metrics.last_applied >= committed).await.is_ok()
    }
}
