//! What a replica tells a reader that confirms its read by itself.
//!
//! A read is linearizable if no later leader was elected before the read began. The read barrier
//! finds that out by messages of the leader. A reader that asks several replicas anyway can find it
//! out from their answers:
//!
//! ```text
//! the leader      "I lead in term 7, the voters are a, b and c", and the result of the read
//! another voter   "I have not voted after term 7"
//! ```
//! A later leader needs the votes of a majority, and each voter stores its vote before it answers.
//! So if a majority still has the leader's term after the read began, there was no later leader. It
//! does not matter whether they say so before or after the leader reads its state. Nothing here
//! passes through the engine, and no clock is used.
//!
//! While nothing is written, the reader needs no leader:
//!
//! ```text
//! any replica     "I have applied entry 90, the voters are a, b and c", and the result of the read
//! another voter   "my log ends at 90"
//! ```
//! A later entry is committed only when a majority of these voters has stored one, and they keep
//! it. So if a majority has none after the read began, none was committed before.
//!
//! Invariants:
//! 1. A replica names no term that is older than one in which it may have voted.
//! 2. A leader names voters only if it has applied an entry of its own term, and everything that
//!    was committed when it was asked. So it has all writes that were acknowledged before.
//! 3. These voters are those of the last committed change of members, and are no joint
//!    configuration. So the next leader needs a majority of them.
//! 4. A replica names no end of its log that is before a committed entry that it has acknowledged.
//!
//! **See also:** `client::route::lookup_round` counts the answers; `reads::barrier` serves all
//! other reads.

use std::time::Duration;

use openraft::ServerState;

use crate::raft::engine::members::leads;
use crate::raft::engine::{LogId, Membership};
use crate::raft::group::{Group, Parts};
use crate::raft::state::state_machine::StateMachine;
use crate::transport::BoxFuture;
use crate::types::{LogIndex, NodeId, Term};

impl<S: StateMachine> Group<S> {
    /// Returns the last term in which this replica may have voted; `None` if it cannot tell.
    pub(crate) fn voted_term(&self) -> Option<Term> {
        let forgotten = self.0.probation.known_term()?;
        Some(Term(self.0.log.summary().term.max(forgotten)))
    }

    /// Returns the voters, if this replica leads in `term`. Its state is then linearizable for a
    /// read that began before this call, if a majority of them has this [`Group::voted_term`] after
    /// the read began. Waits at most `limit` for committed entries to be applied.
    pub(crate) async fn voters_to_confirm(
        &self,
        term: Term,
        limit: Duration,
    ) -> Option<Vec<NodeId>> {
        if !self.reads_need_quorum() {
            return Some(vec![self.node()]);
        }
        if !leads(&self.0.raft) {
            return None;
        }
        self.0.voters_to_confirm(term, limit).await.filter(|_| self.check_fit().is_ok())
    }

    /// Returns where the log of this replica ends; `None` while it may have lost entries.
    pub(crate) fn log_end(&self) -> Option<LogIndex> {
        let reached = self.0.probation.may_lead().then(|| self.0.log.reached())??;
        // The log does not have the entries of a snapshot.
        Some(reached.max(self.applied()))
    }

    /// Returns the voters that have to store the entry after `applied`, if this replica has just
    /// applied that one and may answer from its state.
    pub(crate) fn voters_after(&self, applied: LogIndex) -> Option<Vec<NodeId>> {
        self.check_fit().ok()?;
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow();
        let applied = metrics.last_applied.filter(|last| last.index == applied.0)?;
        settled_voters(&metrics.membership_config, applied)
    }
}

impl Parts {
    fn voters_to_confirm(&self, term: Term, limit: Duration) -> BoxFuture<'_, Option<Vec<NodeId>>> {
        Box::pin(async move {
            // The engine reports its state with a delay, but the log knows the commit index at
            // once. A report that has reached this index has every committed change of members.
            let committed = self.log.summary().committed;
            let mut metrics = self.raft.metrics();
            if metrics.borrow().last_applied < committed {
                let applied = metrics.wait_for(|metrics| metrics.last_applied >= committed);
                drop(self.options.env.timeout(limit, applied).await.ok()?.ok()?);
            }

            let voters: Vec<NodeId> = {
                let metrics = metrics.borrow();
                let applied = metrics.last_applied?;
                let leads = metrics.state == ServerState::Leader
                    && metrics.current_term == term.0
                    && applied.leader_id.term == term.0;
                settled_voters(&metrics.membership_config, applied).filter(|_| leads)?
            };

            // An only voter keeps its term when it restarts, and may not have applied its log yet.
            if voters.len() == 1 {
                self.barrier.wait(limit).await.ok()?;
            }
            Some(voters)
        })
    }
}

/// The voters, unless a change of the members is under way after the entry `applied`.
fn settled_voters(members: &Membership, applied: LogId) -> Option<Vec<NodeId>> {
    let is_settled =
        *members.log_id() <= Some(applied) && members.membership().get_joint_config().len() == 1;
    is_settled.then(|| members.membership().voter_ids().collect())
}
