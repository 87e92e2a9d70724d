//! Decides who leads a group. The engine only counts the votes: it starts no election by itself,
//! and its leader lease is switched off.
//!
//! ```text
//! the leader is silent, or its connection closes ─► campaign ─► pre-vote ─┐
//!                                                                         ├─► the engine's
//!                                                                         │   election
//! the leader stops, abstains, or is told to move ─► hand_over ────────────┘
//! ```
//! - `contact`: when this replica last heard from a leader.
//! - `campaign`: when a follower starts an election.
//! - `hand_over`: how a leader makes another replica lead.
//! - `outsider`: how a replica without a vote stands, if it has the longest log.
//!
//! Invariant: safety does not depend on when an election starts. Raft allows one at any time, and
//! no read relies on a lease.
//!
//! **See also:** `probation`, before the end of which a replica does not stand for election.

mod campaign;
mod contact;
mod hand_over;
mod outsider;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::error::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::Notify;

use crate::env::{Env, Task};
use crate::raft::config::{GroupOptions, RaftConfig};
use crate::raft::engine::members::{group_name, internal, leads};
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::engine::{LogId, Raft};
use crate::raft::log::store::LogStore;
use crate::raft::network::message::{Consent, ElectionRequest, RaftReply, RaftRequest};
use crate::raft::network::{Link, Links};
use crate::raft::peers::probation::Probation;
use crate::raft::proposer::Gate;
use crate::transport::BoxFuture;
use crate::types::{Address, Error, GroupId, NodeId, Result};
use contact::Contact;

/// The engine's leader lease, during which it refuses votes. It cannot be shorter.
pub(super) const ENGINE_LEASE: Duration = Duration::from_millis(1);

/// The part that one replica takes in the elections of its group.
pub(super) struct Elections {
    env: Env,
    group: GroupId,
    node: NodeId,
    config: RaftConfig,
    raft: Raft,
    log: LogStore,
    links: Links,
    probation: Arc<Probation>,
    gate: Gate,
    contact: Contact,
    abstentions: Arc<AtomicUsize>,
    /// Wakes the task that hands over the lead of a replica that abstains.
    has_abstained: Notify,
}

/// Keeps a replica from leading, until this is dropped (`Group::abstain`).
#[derive(Debug)]
#[must_use = "the replica abstains only until this is dropped"]
pub(crate) struct Abstention(Option<Arc<AtomicUsize>>);

impl Abstention {
    /// Makes the replica abstain for as long as it runs.
    pub(crate) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Abstention {
    fn drop(&mut self) {
        if let Some(abstentions) = &self.0 {
            abstentions.fetch_sub(1, Ordering::AcqRel);
        }
    }
}

impl Elections {
    /// Returns the elections of a replica, and the task that runs them. `has_led` says whether the
    /// replica was the leader before this start.
    pub(super) fn start(
        options: &GroupOptions,
        (raft, log, links): (Raft, LogStore, Links),
        probation: Arc<Probation>,
        gate: Gate,
        has_led: bool,
    ) -> (Arc<Elections>, Task<()>) {
        let elections = Arc::new(Elections {
            env: options.env.clone(),
            group: options.group,
            node: options.node,
            config: options.config.clone(),
            raft,
            log,
            links,
            probation,
            gate,
            contact: Contact::new(&options.env, &options.config),
            abstentions: Arc::default(),
            has_abstained: Notify::new(),
        });
        let task = options.env.spawn(elections.clone().run(has_led));
        (elections, task)
    }

    /// Notes a message that has arrived, before the engine gets it. So a replica whose own disk is
    /// slow does not suspect its leader.
    pub(super) fn note(&self, request: &RaftRequest) {
        let vote = match request {
            RaftRequest::Append(request) => request.vote,
            RaftRequest::Piece(piece) => piece.vote,
            RaftRequest::Chunk(chunk) => chunk.vote,
            RaftRequest::Election(ElectionRequest::PreVote { members, .. }) => {
                return self.probation.note_members(members.clone(), None);
            }
            _ => return,
        };
        if vote.leader_id.term >= self.log.summary().term {
            self.contact.note_leader(vote.leader_id.term);
        }
    }

    /// Returns whether this replica has heard from no leader for the longest election timeout.
    pub(super) fn has_lost_leader(&self) -> bool {
        self.contact.silence() > self.config.election_max
    }

    pub(super) fn who_leads(&self, timeout: Duration) -> BoxFuture<'_, Option<Address>> {
        Box::pin(async move {
            let mut roles = RoleWatch::new(&self.raft);
            let mut role = roles.now();
            let is_silent = self.contact.silence() > 2 * self.config.heartbeat;
            if role.leader.is_none() || (is_silent && !role.leads) {
                let before = (role.term, role.leader);
                let elected =
                    roles.until(|now| now.leader.is_some() && (now.term, now.leader) != before);
                role = self.env.timeout(timeout.mul_f64(0.8), elected).await.ok()??;
            }
            Some(role.members.membership().get_node(&role.leader?)?.address())
        })
    }

    /// Answers a candidate.
    pub(super) async fn vote(
        &self,
        request: VoteRequest<NodeId>,
    ) -> Result<VoteResponse<NodeId>, RaftError<NodeId>> {
        let mut response = self.raft.vote(request.clone()).await?;
        if !response.vote_granted && response.vote.committed && response.vote < request.vote {
            // In a hand-over, the last message of the leader may have arrived just before.
            self.env.sleep(2 * ENGINE_LEASE).await;
            response = self.raft.vote(request).await?;
        }
        if response.vote_granted {
            self.contact.note_vote();
        }
        Ok(response)
    }

    /// Answers another replica.
    pub(super) async fn answer(&self, request: ElectionRequest) -> Consent {
        if leads(&self.raft) {
            return Consent::Leads;
        }
        let is_willing = self.probation.may_lead() && !self.abstains();
        let agrees = match request {
            ElectionRequest::PreVote { last, .. } => {
                self.contact.needs_leader() && last >= self.last()
            }
            ElectionRequest::Offer => is_willing,
            ElectionRequest::TakeOver { term } => {
                is_willing && term == self.log.summary().term && self.stand().await.is_ok()
            }
        };
        if agrees { Consent::Yes } else { Consent::No }
    }

    /// Starts an election, without a pre-vote.
    pub(super) async fn stand(&self) -> Result<()> {
        if !self.probation.may_lead() {
            return Err(Error::NotReady {
                what: format!("leading {}", group_name(self.group)),
                reason: "this replica has just started and may lack entries".into(),
            });
        }
        self.contact.note_vote();
        self.raft.elect().await.map_err(|fatal| internal(self.group, &fatal))
    }

    fn abstains(&self) -> bool {
        self.abstentions.load(Ordering::Acquire) > 0
    }

    /// Returns the last entry in the log or in the page file.
    fn last(&self) -> Option<LogId> {
        let applied = self.raft.metrics().borrow().last_applied;
        self.log.summary().last.max(applied)
    }
}

/// Waits until the only voter of a group has elected itself, or until its engine has ended.
pub(super) async fn until_elected(raft: &Raft) {
    let mut metrics = raft.metrics();
    let _ended = metrics.wait_for(|metrics| metrics.state == ServerState::Leader).await;
}

/// Sends a request to the replica at the other end of `link`; `None` if it does not answer.
async fn ask(link: &Link, request: ElectionRequest, timeout: Duration) -> Option<Consent> {
    match link.request(RaftRequest::Election(request), timeout).await {
        Ok(RaftReply::Election(consent)) => Some(consent),
        _ => None,
    }
}
