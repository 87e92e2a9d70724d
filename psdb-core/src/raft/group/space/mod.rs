//! What a leader does when disks of its group are nearly full.
//!
//! | a majority of the voters has space and answers | the leader |
//! |---|---|
//! | yes, and its own disk has space | goes on; the others fall behind, as if they were down |
//! | yes, but its own disk is nearly full | hands its lead to a voter with space |
//! | no | refuses growth, and tells the full voters to use their reserve for deletions |
//!
//! It learns who has disk space from the answers to all its messages. A voter whose snapshot fails,
//! for example because the leader has no room for its file, does not count.
//!
//! Invariant: a follower without space holds no entries in the leader's log (`log::retention`),
//! because the engine sees its refusals as failed messages.
//!
//! **See also:** `admission`, the follower's side; `large_write` for writes beyond the reserve;
//! `pacing` for the disk space that deletions need; `compaction` for the space that they leave.

pub(super) mod admission;
pub(in crate::raft) mod compaction;
mod large_write;
pub(in crate::raft) mod pacing;

use std::sync::{Arc, OnceLock, Weak};

use super::{Group, Parts};
use crate::env::Task;
use crate::raft::engine::members::{group_name, is_majority};
use crate::raft::engine::role_watch::{RoleStatus, RoleWatch};
use crate::raft::engine::{Member, Membership};
use crate::raft::network::Links;
use crate::raft::network::disk_space::CHECK_INTERVAL;
use crate::raft::network::message::RaftRequest;
use crate::raft::state::state_machine::StateMachine;
use crate::storage::StorageError;
use crate::types::{Error, NodeId, Outcome, Result};

/// The task that acts for a leader. It is started after its replica.
pub(super) type DiskSpaceTask = OnceLock<Task<()>>;

impl Parts {
    /// Fails if this leader must not propose a command that makes the state grow.
    pub(super) fn check_room(&self) -> Result<()> {
        let own = match self.wal.check_room() {
            full @ Err(StorageError::DiskFull { .. }) => full,
            // If the disk does not answer, the write shows whether it is broken, and then the node
            // stops. Refusing here would keep that node running.
            _ => Ok(()),
        };
        if own.is_ok() && !self.any_member_lacks_room() {
            return Ok(());
        }

        let now = self.options.env.instant();
        let members = RoleWatch::new(&self.raft).now().members;
        let goes_on = self.majority_has_room(&members, own.is_ok());
        match own {
            Ok(()) if goes_on => Ok(()),
            Ok(()) => {
                // What was heard may be from a node that has left the group.
                let full =
                    members.nodes().find(|(node, _)| self.links.room.of(**node).lacks_room(now));
                let Some((_, member)) = full else { return Ok(()) };
                Err(self.with_silent_voters(&members, full_disk_of(member)))
            }
            Err(full) if goes_on => {
                self.links.room.is_full.notify_one();
                Err(Error::Unavailable {
                    what: group_name(self.options.group),
                    reason: format!("it gets another leader, because {full}"),
                    outcome: Outcome::NotApplied,
                })
            }
            Err(full) => {
                let refusal = self.with_claims(self.with_own_node(&members, full.into()));
                Err(self.with_silent_voters(&members, refusal))
            }
        }
    }

    /// The same refusal, with the node that has the path. All nodes may use the same one.
    fn with_own_node(&self, members: &Membership, mut refusal: Error) -> Error {
        if let Error::DiskFull { path, .. } = &mut refusal
            && self.raft.library().is_some()
            && let Some(own) = members.membership().get_node(&self.options.node)
        {
            *path = format!("{path} on node {}", own.address());
        }
        refusal
    }

    /// The same refusal, with the voters that do not answer. Starting them may be a cure too.
    fn with_silent_voters(&self, members: &Membership, mut refusal: Error) -> Error {
        let silent = members.voter_ids().filter(|voter| self.is_silent(*voter));
        let silent: Vec<String> = silent
            .filter_map(|voter| members.membership().get_node(&voter))
            .map(|member| format!("node {} does not answer", member.address()))
            .collect();
        if let Error::DiskFull { path, .. } = &mut refusal
            && !silent.is_empty()
        {
            *path = format!("{path} (while {})", silent.join(" and "));
        }
        refusal
    }

    /// The same refusal. If it says that nothing is free although the system shows space, it
    /// explains that.
    fn with_claims(&self, mut refusal: Error) -> Error {
        let unused = self.wal.room().unused_bytes;
        if let Error::DiskFull { path, free_bytes: 0, reserve_bytes } = &mut refusal
            && unused > *reserve_bytes
        {
            *path = format!("{path} (where recent changes will take the {unused} unused bytes)");
        }
        refusal
    }

    /// Whether this leader has heard that another member has no disk space.
    pub(super) fn any_member_lacks_room(&self) -> bool {
        let now = self.options.env.instant();
        self.links.room.members.lock().values().any(|it| it.lacks_room(now))
    }

    /// Whether the voters that have disk space and answer can commit an entry.
    fn majority_has_room(&self, members: &Membership, has_room_here: bool) -> bool {
        let now = self.options.env.instant();
        // A full leader hands over, and the next one may be able to send the snapshot.
        let is_stuck = |node| has_room_here && self.links.room.of(node).lacks_snapshot(now);
        is_majority(members, |&node| {
            if node == self.options.node {
                has_room_here
            } else {
                self.is_able(node) && !is_stuck(node)
            }
        })
    }

    /// Whether another member has disk space and answers.
    fn is_able(&self, node: NodeId) -> bool {
        !self.links.room.of(node).lacks_room(self.options.env.instant()) && !self.is_silent(node)
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.links.room.of(node).is_silent(self.options.env.instant())
    }
}

/// The refusal for the disk of another member, whose figures a leader does not know.
fn full_disk_of(member: &Member) -> Error {
    Error::DiskFull { path: format!("node {}", member.address()), free_bytes: 0, reserve_bytes: 0 }
}

impl<S: StateMachine> Group<S> {
    /// Returns whether the disk of this replica is nearly full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.0.log.is_disk_full()
    }

    /// Returns whether half of the reserve of this replica's disk is used.
    pub(crate) fn is_disk_critical(&self) -> bool {
        self.0.log.room().is_critical()
    }

    /// Lets this replica return the space that its log and its page file do not need. Call it
    /// again and again while the disk is nearly full.
    pub(crate) async fn free_room(&self) -> Result<()> {
        self.0.links.retention.review();
        self.0.applier.review_compaction();

        // The log goes when both checkpoints have it, and the engine knows that.
        let status = self.status();
        let is_saved = status.snapshot >= status.applied && self.0.log.may_purge(status.applied.0);
        if is_saved || status.applied.0 == 0 { Ok(()) } else { self.snapshot().await }
    }

    /// Returns whether another member has reported that it has no disk space.
    pub(crate) fn lacks_room(&self, node: NodeId) -> bool {
        self.0.links.room.of(node).lacks_room(self.env().instant())
    }

    /// Starts the task that acts while this replica leads other voters.
    pub(super) fn watch_room(&self) {
        let links = self.0.links.clone();
        let task = watch::<S>(Arc::downgrade(&self.0), RoleWatch::new(self.raft()), links);
        self.0.disk_space_task.get_or_init(|| self.env().spawn(task));
    }

    async fn act_on_room(&self, members: &Membership, links: &Links) {
        let is_member = |node: &NodeId| members.membership().get_node(node).is_some();
        self.0.links.room.members.lock().retain(|node, _| is_member(node));
        let is_full = self.is_disk_full();
        let has_majority = self.0.majority_has_room(members, !is_full);
        if has_majority && !is_full {
            return;
        }

        let status = self.status();
        let others = status.voters.iter().filter(|(node, _)| **node != self.node());
        if !has_majority {
            let tell = others.filter(|(node, _)| self.lacks_room(**node)).map(|(node, address)| {
                let link = links.link(*node, address.clone());
                let request = RaftRequest::UseReserve { last: status.last_log.0 };
                async move { link.request(request, CHECK_INTERVAL).await }
            });
            // The next round repeats a message that is lost.
            futures_util::future::join_all(tell).await;
            return;
        }

        for (to, address) in others.filter(|(node, _)| self.0.is_able(**node)) {
            match self.pass_lead(Some(*to)).await {
                Ok(()) => {
                    let group = self.id();
                    tracing::warn!(%group, %address, "the disk is nearly full: another one leads");
                    return;
                }
                Err(error) => tracing::debug!(%error, "the lead was not handed over yet"),
            }
        }
    }
}

async fn watch<S: StateMachine>(parts: Weak<Parts>, mut role: RoleWatch, links: Links) {
    let leads_others = |role: &RoleStatus| role.leads && role.members.voter_ids().count() > 1;
    while let Some(now) = role.until(leads_others).await {
        let Some(parts) = parts.upgrade() else { return };
        let group = Group::<S>(parts, std::marker::PhantomData);
        let ended = RoleWatch::new(group.raft()).ended();
        tokio::select! {
            biased;
            () = ended => return,
            () = group.act_on_room(&now.members, &links) => {}
        }
        drop(group);

        let _elapsed = links.env.timeout(CHECK_INTERVAL, links.room.is_full.notified()).await;
    }
}
