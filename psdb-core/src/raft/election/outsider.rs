//! Lets a replica without a vote stand for election (Raft thesis, section 4.2.2).
//!
//! Such an *outsider* can have the longest log: a leader of release 0.1.2 that has written the
//! entry which removes it, or a learner that alone has the last entries of a dead leader. Voters
//! whose logs end in a joint configuration may need its vote, and it refuses them. Voters on
//! probation wait for a log as long as its own. So it has to stand, but the engine lets only voters
//! do that. It runs this election itself, and leads only until one voter has its log:
//!
//! ```text
//! no voter has its last entry ─► votes of a majority ─► its log to one voter ─► it is silent again
//!                                                          that voter wins the next election ◄─┘
//! ```
//! This is safe because the others see nothing but a Raft leader that fails early:
//!
//! 1. The term is new, and the engine has stored the outsider's own vote before any other is
//!    requested. So it stands once in a term, and accepts no entry of an earlier leader meanwhile.
//! 2. It needs a majority of the newest voters in its log, in both sets of a joint configuration.
//!    Its own vote does not count. So it is the only leader of the term, and has every committed
//!    entry.
//! 3. It sends only entries of the log with which it was elected. It adds none and commits none,
//!    and answers no client.
//!
//! It sends only requests that all releases know.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use openraft::{RaftLogReader as _, RaftNetwork as _, RaftNetworkFactory as _};

use super::Elections;
use crate::raft::engine::members::{is_majority, other_voters};
use crate::raft::engine::{LogId, Member, Membership, Vote};
use crate::raft::network::message::{RaftReply, RaftRequest, StatusRequest};
use crate::raft::peers::peer_status;
use crate::types::NodeId;

impl Elections {
    /// Gets elected by the voters among `members` and sends one of them the log, if they lack
    /// entries of it. After a failure the next campaign tries again.
    pub(super) async fn stand_as_outsider(&self, members: &Membership) {
        let Some(last) = self.last() else { return };
        let Some(term) = self.term_if_needed(members, last).await else { return };
        let request = VoteRequest::new(Vote::new(term, self.node), Some(last));
        if !self.vote_for_itself(members, &request).await {
            return;
        }

        for voter in self.collect_votes(members, &request).await {
            let Some(member) = members.membership().get_node(&voter) else { continue };
            if self.send_log((voter, member), term, last).await {
                tracing::info!(group = %self.group, %voter, "a replica without a vote sent its log");
                return;
            }
        }
    }

    /// Returns a new term, if a majority answers and no voter that answers has reached `last`.
    async fn term_if_needed(&self, members: &Membership, last: LogId) -> Option<u64> {
        let status_request =
            StatusRequest { from: self.node, time: None, members: members.clone() };
        let voters = other_voters(members, self.node);
        let mut answers = peer_status::ask_statuses(
            &self.links,
            voters,
            &status_request,
            self.config.election_min,
        );

        let mut term = self.probation.known_term()?.max(self.log.summary().term);
        let mut behind = Vec::new();
        while let Some((voter, answer)) = answers.next().await {
            let Some(peer_status) = answer else { continue };
            if peer_status.last >= Some(last) {
                return None;
            }
            term = term.max(peer_status.term);
            behind.push(voter);
        }
        is_majority(members, |voter| behind.contains(voter)).then_some(term + 1)
    }

    /// Stores this replica's vote. Returns whether its log and its members are still those with
    /// which it wants to stand. From now on only a leader of that term or a later one changes them.
    async fn vote_for_itself(&self, members: &Membership, request: &VoteRequest<NodeId>) -> bool {
        if !self.raft.vote(request.clone()).await.is_ok_and(|own| own.vote_granted) {
            return false;
        }
        self.raft.members().await.is_ok_and(|(newest, _)| newest.log_id() == members.log_id())
            && self.last() == request.last_log_id
    }

    /// Returns the voters that have elected this replica; none if they are no majority.
    async fn collect_votes(
        &self,
        members: &Membership,
        request: &VoteRequest<NodeId>,
    ) -> Vec<NodeId> {
        let voters = other_voters(members, self.node).into_iter();
        let mut replies: FuturesUnordered<_> = voters
            .map(|(voter, address)| async move {
                let link = self.links.link(voter, address);
                let request = RaftRequest::Vote(request.clone());
                (voter, link.request(request, self.links.vote_timeout).await)
            })
            .collect();

        let mut granted = Vec::new();
        while let Some((voter, reply)) = replies.next().await {
            if matches!(reply, Ok(RaftReply::Vote(it)) if it.vote_granted && it.vote == request.vote)
            {
                granted.push(voter);
            }
            if is_majority(members, |voter| granted.contains(voter)) {
                return granted;
            }
        }
        Vec::new()
    }

    /// Sends the entries up to `last` as the leader of `term`, and returns whether the voter has
    /// them. It begins after the committed entries, which one voter of each majority has.
    async fn send_log(&self, (voter, member): (NodeId, &Member), term: u64, last: LogId) -> bool {
        let mut link = self.links.clone().new_client(voter, member).await;
        let mut log = self.log.clone();
        let applied = self.raft.metrics().borrow().last_applied;
        let mut reached = log.summary().committed.max(applied);

        while reached < Some(last) {
            let next = reached.map_or(0, |reached| reached.index + 1);
            let read = log.limited_get_log_entries(next, last.index + 1).await;
            let entries = read.unwrap_or_default();
            // A later leader stores its term here before it replaces an entry.
            let is_own_log = log.summary().term == term;
            if !is_own_log || entries.first().is_none_or(|first| first.log_id.index != next) {
                return false;
            }

            let end = entries.last().map(|entry| entry.log_id);
            let vote = Vote::new_committed(term, self.node);
            let request =
                AppendEntriesRequest { vote, prev_log_id: reached, entries, leader_commit: None };
            reached =
                match link.append_entries(request, RPCOption::new(self.links.vote_timeout)).await {
                    Ok(AppendEntriesResponse::Success) => end,
                    Ok(AppendEntriesResponse::PartialSuccess(part)) => part.max(reached),
                    _ => return false,
                };
        }
        true
    }
}
