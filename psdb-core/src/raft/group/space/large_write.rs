//! Finds disk space for a large write before it is proposed.
//!
//! On a small disk one write can exceed the reserve, although the disk is not nearly full. Once in
//! the leader's log, an entry that no majority can take would block all later ones, deletions too.
//! So the leader asks first:
//!
//! | it fits on | the leader |
//! |---|---|
//! | a majority with the leader | proposes it |
//! | a majority without the leader | hands its lead to one of them |
//! | a majority only with voters that have just stopped answering | lets the client try again |
//! | no majority, and some disk is too small | refuses it |
//!
//! **See also:** `group::space` for disks that are nearly full; `admission` for the follower that
//! is left out.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::full_disk_of;
use crate::env::Space;
use crate::raft::engine::members::{group_name, is_majority};
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::group::{Group, Parts};
use crate::raft::network::message::{RaftReply, RaftRequest};
use crate::raft::proposer::ProposeError;
use crate::raft::state::state_machine::StateMachine;
use crate::storage::Claim;
use crate::transport::BoxFuture;
use crate::types::{Error, NodeId, Outcome};

/// A smaller write fits into the reserve of a disk of 64 MiB.
pub(in crate::raft) const LARGE_BYTES: usize = 2 << 20;
/// How long the leader waits for a majority of answers.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The space that commands take: once in the log, and once in the page file.
pub(in crate::raft) fn room_for(size_bytes: usize) -> u64 {
    2 * size_bytes as u64
}

impl<S: StateMachine> Group<S> {
    /// Finds disk space for commands that store this many bytes. The caller keeps the result until
    /// they are applied, so that other writes do not count on the same disk space.
    ///
    /// # Errors
    ///
    /// [`Error::DiskFull`]; [`ProposeError::NotLeader`] after it has handed over the lead, and
    /// [`Error::Unavailable`] while it cannot, or waits for a voter.
    pub(crate) async fn find_room(&self, size_bytes: usize) -> Result<Option<Claim>, ProposeError> {
        if size_bytes < LARGE_BYTES {
            return Ok(None);
        }
        self.0.find_room(room_for(size_bytes)).await.map(Some)
    }
}

impl Parts {
    /// Asks the system for the size of the disk.
    pub(in crate::raft) fn space(&self) -> Option<Space> {
        self.options.env.disk().space(&self.applier.place().dir).ok()
    }

    fn find_room(&self, bytes: u64) -> BoxFuture<'_, Result<Claim, ProposeError>> {
        Box::pin(async move {
            let own = self.options.node;
            let members = RoleWatch::new(&self.raft).now().members;
            let others = members.voter_ids().filter(|voter| *voter != own);
            let mut answers: FuturesUnordered<_> = others
                .filter_map(|voter| Some((voter, self.links.to_member(&members, voter)?)))
                .map(|(voter, link)| async move {
                    (voter, link.request(RaftRequest::Fits { bytes }, ASK_TIMEOUT).await)
                })
                .collect();

            let mut able = Vec::from_iter(self.wal.fits(bytes).then_some(own));
            let (mut too_small, mut missed) = (None, Vec::new());
            let has_majority = loop {
                if is_majority(&members, |voter| able.contains(voter)) {
                    break true;
                }
                match answers.next().await {
                    Some((voter, Ok(RaftReply::Fits(true)))) => able.push(voter),
                    Some((voter, Ok(RaftReply::Fits(false)))) => too_small = Some(voter),
                    Some((voter, _)) => missed.push(voter),
                    None => break false,
                }
            };

            // Other writes may have claimed the disk space meanwhile.
            let refusal = if let Some(space) = self.space().filter(|_| !self.wal.fits(bytes)) {
                if has_majority && !able.contains(&own) {
                    return Err(self.leave_to(able).await);
                }
                able.retain(|voter| *voter != own);
                let path = self.applier.place().dir.display().to_string();
                let (free_bytes, reserve_bytes) = (space.free_bytes, bytes + space.reserve_bytes());
                let full = Error::DiskFull { path, free_bytes, reserve_bytes };
                Some(self.with_own_node(&members, full))
            } else {
                let too_small = too_small.filter(|_| !has_majority);
                too_small.and_then(|voter| members.membership().get_node(&voter)).map(full_disk_of)
            };
            if let Some(refusal) = refusal {
                // A voter that has only just stopped answering is often restarting.
                let may_return = |voter: &NodeId| missed.contains(voter) && !self.is_silent(*voter);
                if is_majority(&members, |voter| able.contains(voter) || may_return(voter)) {
                    return Err(self.passing(format!("it waits for a replica, because {refusal}")));
                }
                return Err(self.with_silent_voters(&members, refusal).into());
            }

            // This is the half for the log. The applier claims the space for the pages.
            let claim = self.wal.claim_room();
            claim.set(bytes / 2);
            Ok(claim)
        })
    }

    /// Hands the lead to one of `able`. Either answer makes the client try again, because a
    /// successor that cannot take over now is usually catching up.
    async fn leave_to(&self, able: Vec<NodeId>) -> ProposeError {
        match self.give_way(able).await {
            ProposeError::Failed(Error::NotReady { reason, .. }) => self.passing(format!(
                "the disk of its leader has no room for this write, and no other replica can take \
                 over: {reason}"
            )),
            answer => answer,
        }
    }

    /// A refusal after which the client tries again.
    fn passing(&self, reason: String) -> ProposeError {
        let what = group_name(self.options.group);
        Error::Unavailable { what, reason, outcome: Outcome::NotApplied }.into()
    }
}
