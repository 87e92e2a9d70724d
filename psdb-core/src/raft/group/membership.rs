//! Changes the members of a group, one safe step at a time.
//!
//! A change of members takes several steps. First a new member receives the log without a vote.
//! Then a joint configuration replaces the old one (Raft, section 6), and the final one replaces
//! the joint one. [`Group::reconfigure`] takes only the next step and returns. So if its caller
//! stops between two steps, another caller can continue.
//!
//! A leader that has to leave first hands over to a voter that stays, which then removes it. If no
//! voter stays, the new members first get their votes beside the leader.
//!
//! Invariants:
//! 1. A member gets a vote only when it lacks at most [`CATCH_UP_ENTRIES`], and has just answered
//!    that it understands the group's level. One of an earlier release stores the log, and ends
//!    when it applies it.
//! 2. Only one change is under way. The engine refuses another one, and it is reported as not done.
//! 3. A leader writes no configuration in which it has no vote. A voter does not receive the entry
//!    that removes it either, so it can still stand and vote as long as the group may need it.
//! 4. The voters change only just after a majority of the requested members has answered. A joint
//!    configuration is in force as soon as it is written, and only a majority of both its sets can
//!    finish or cancel it.
//!
//! **See also:** `master::placement`, which decides which members a shard's group should have.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use openraft::ChangeMembers;
use openraft::error::{ClientWriteError, RaftError};

use super::{Group, Parts};
use crate::raft::engine::members::{CATCH_UP_ENTRIES, group_name, known_leader, leads};
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::engine::status::GroupStatus;
use crate::raft::engine::{Member, Membership, reason_of};
use crate::raft::network::message::StatusRequest;
use crate::raft::peers::peer_status;
use crate::raft::peers::peer_status::StatusRequests;
use crate::raft::proposer::ProposeError;
use crate::raft::state::state_machine::StateMachine;
use crate::sorted::{Gather as _, SortedMap};
use crate::transport::BoxFuture;
use crate::types::{Address, Error, LogIndex, NodeId, Outcome};

/// How far a change of members is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconfigured {
    /// Whether the group has exactly the requested members, all with a vote, and that is committed.
    pub done: bool,
    /// How many entries the slowest of the new members lacks. If it has not answered yet, these are
    /// all entries.
    pub behind: u64,
}

/// The next step towards the requested members.
#[derive(Debug, PartialEq)]
enum Step {
    Done,
    /// An earlier step must be committed first, or a new member must catch up.
    Wait,
    AddLearner(NodeId, Member),
    /// Some members have new addresses.
    ChangeAddresses(BTreeMap<NodeId, Member>),
    ChangeVoters(BTreeSet<NodeId>),
    /// The leader is not among the requested members, and another voter is.
    HandOver,
    /// Some learners are not among the requested members.
    RemoveLearners(BTreeSet<NodeId>),
}

/// The state of a group, from which the next step follows.
struct PlanInput<'a> {
    leader: NodeId,
    membership: &'a Membership,
    committed: bool,
    last_log: LogIndex,
    /// The last entry that each member is known to have.
    matched: &'a BTreeMap<NodeId, LogIndex>,
    /// Whether a member without a vote lacks many bytes of the log.
    is_learner_far: bool,
}

/// Returns the next step, and how many entries the slowest of the new members lacks.
fn next_step(input: &PlanInput<'_>, wanted: &BTreeMap<NodeId, Member>) -> (Step, u64) {
    let membership = input.membership.membership();
    if !input.committed {
        return (Step::Wait, 0);
    }

    // New members first receive the log without a vote, and all members get their new addresses.
    let known: SortedMap<NodeId, &Member> =
        membership.nodes().map(|(node, member)| (*node, member)).gather();
    if let Some((node, member)) = wanted.iter().find(|(node, _)| !known.contains_key(node)) {
        return (Step::AddLearner(*node, member.clone()), input.last_log.0);
    }
    let moved: BTreeMap<_, _> = wanted
        .iter()
        .filter(|(node, member)| known.get(node).is_some_and(|known| *known != *member))
        .map(|(node, member)| (*node, member.clone()))
        .gather();
    if !moved.is_empty() {
        return (Step::ChangeAddresses(moved), 0);
    }

    // Find out how much the new members lack. One that has never answered may not exist at all.
    let voters: BTreeSet<NodeId> = membership.voter_ids().gather();
    let lacks = |node: &NodeId| match input.matched.get(node) {
        Some(LogIndex(0)) | None => u64::MAX,
        Some(matched) => input.last_log.0.saturating_sub(matched.0),
    };
    let behind = wanted.keys().filter(|node| !voters.contains(node)).map(lacks).max().unwrap_or(0);

    // Then change the voters, and remove the learners that are left.
    let mut target: BTreeSet<NodeId> = wanted.keys().copied().gather();
    let is_final = membership.get_joint_config().len() == 1;
    let step = if voters == target && is_final {
        let extra: BTreeSet<_> = known.into_keys().filter(|node| !target.contains(node)).gather();
        if extra.is_empty() { Step::Done } else { Step::RemoveLearners(extra) }
    } else if behind > CATCH_UP_ENTRIES || input.is_learner_far {
        Step::Wait
    } else if target.contains(&input.leader) || voters.is_disjoint(&target) {
        target.insert(input.leader);
        Step::ChangeVoters(target)
    } else {
        Step::HandOver
    };
    (step, behind.min(input.last_log.0))
}

impl<S: StateMachine> Group<S> {
    /// Takes the next step towards exactly these `members`, all with a vote.
    ///
    /// Only the leader can do this. Call it again until [`Reconfigured::done`] is true. If the
    /// leader itself is not among `members`, it hands over, and its successor continues.
    ///
    /// # Errors
    ///
    /// [`ProposeError::NotLeader`] on any other replica, and after a hand-over. [`Error::NotReady`]
    /// when no majority of `members` answers, or none of them takes the lead over.
    /// [`ProposeError::Failed`] with an unknown outcome when a step takes longer than `timeout`. It
    /// is safe to call this again.
    pub async fn reconfigure(
        &self,
        members: &BTreeMap<NodeId, Address>,
        timeout: Duration,
    ) -> Result<Reconfigured, ProposeError> {
        self.0.reconfigure(members, timeout).await
    }

    /// Asks `members` whether they run. If no majority of them answers within `timeout`, returns
    /// those that do not.
    pub(crate) async fn missing_for_majority(
        &self,
        members: &BTreeMap<NodeId, Address>,
        timeout: Duration,
    ) -> Option<BTreeMap<NodeId, Address>> {
        self.0.missing_for_majority(members, timeout).await
    }

    /// Hands the lead over to one of `members`. Returns the answer for the request that needs this:
    /// who leads now, or why no member took over.
    pub(crate) async fn give_way(&self, members: &BTreeMap<NodeId, Address>) -> ProposeError {
        self.0.give_way(members.keys().copied().collect()).await
    }
}

impl Parts {
    fn reconfigure<'a>(
        &'a self,
        members: &'a BTreeMap<NodeId, Address>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Reconfigured, ProposeError>> {
        Box::pin(async move {
            let wanted = members.iter().map(|(node, at)| (*node, Member::new(at))).gather();
            let (step, behind) = self.plan_step(&wanted).await?;

            let done = step == Step::Done;
            if done {
                return Ok(Reconfigured { done, behind });
            }
            let raft = self.raft.library().ok_or_else(|| Error::NotReady {
                what: format!("changing the members of {}", group_name(self.options.group)),
                reason: "it belongs to an embedded database".into(),
            })?;
            let changes_voters = matches!(step, Step::ChangeVoters(_));
            if (changes_voters || step == Step::HandOver)
                && let Some(missing) = self.missing_for_majority(members, timeout).await
            {
                let what = format!("changing the members of {}", group_name(self.options.group));
                return Err(no_majority(what, missing.values().map(ToString::to_string)).into());
            }
            if let Step::ChangeVoters(voters) = &step {
                if !self.can_all_vote(voters, timeout).await {
                    return Ok(Reconfigured { done, behind: behind.max(1) });
                }
                // Another member may acknowledge writes from now on.
                self.barrier.require_quorum_rounds();
            }
            let change =
                |change: ChangeMembers<_, _>| raft.change_membership(change, false).boxed();
            let change = match step {
                Step::Done | Step::Wait => return Ok(Reconfigured { done, behind }),
                Step::HandOver => {
                    return Err(self.give_way(members.keys().copied().collect()).await);
                }
                Step::AddLearner(node, member) => raft.add_learner(node, member, false).boxed(),
                Step::ChangeAddresses(moved) => change(ChangeMembers::SetNodes(moved)),
                Step::ChangeVoters(voters) => change(ChangeMembers::ReplaceAllVoters(voters)),
                Step::RemoveLearners(extra) => change(ChangeMembers::RemoveNodes(extra)),
            };
            self.run_engine_step(timeout, change).await?;

            // Until the leader has left, the group needs both it and its successor.
            if changes_voters && !members.contains_key(&self.options.node) {
                return Err(self.give_way(members.keys().copied().collect()).await);
            }
            Ok(Reconfigured { done, behind })
        })
    }

    fn missing_for_majority<'a>(
        &'a self,
        members: &'a BTreeMap<NodeId, Address>,
        timeout: Duration,
    ) -> BoxFuture<'a, Option<BTreeMap<NodeId, Address>>> {
        Box::pin(async move {
            let mut missing = members.clone();
            missing.remove(&self.options.node);
            let mut answers = self.ask_status(missing.clone(), timeout);

            while 2 * missing.len() >= members.len() {
                match answers.next().await {
                    None => return Some(missing),
                    Some((_, None)) => {}
                    Some((node, _)) => drop(missing.remove(&node)),
                }
            }
            None
        })
    }

    /// Whether each of `voters` that has no vote yet runs, and understands the group's level.
    async fn can_all_vote(&self, voters: &BTreeSet<NodeId>, timeout: Duration) -> bool {
        let known = RoleWatch::new(&self.raft).now().members;
        let known = known.membership();
        let new = known.learner_ids().filter(|node| voters.contains(node));
        let new = new.filter_map(|node| Some((node, known.get_node(&node)?.address()))).gather();

        let mut answers = self.ask_status(new, timeout);
        while let Some((_, answer)) = answers.next().await {
            if answer.is_none_or(|peer_status| peer_status.level < self.applier.level()) {
                return false;
            }
        }
        true
    }

    fn ask_status(&self, replicas: BTreeMap<NodeId, Address>, timeout: Duration) -> StatusRequests {
        let members = RoleWatch::new(&self.raft).now().members.as_ref().clone();
        let status_request = StatusRequest { from: self.options.node, time: None, members };
        let timeout = timeout.min(self.options.config.election_max);
        peer_status::ask_statuses(&self.links, replicas, &status_request, timeout)
    }

    pub(super) async fn give_way(&self, successors: Vec<NodeId>) -> ProposeError {
        match self.elections.pass_lead_among(Some(successors)).await {
            Ok(()) => ProposeError::NotLeader(known_leader(&self.raft)),
            Err(error) => error,
        }
    }

    /// Returns the next step, and how many entries the slowest of the new members lacks.
    async fn plan_step(
        &self,
        wanted: &BTreeMap<NodeId, Member>,
    ) -> Result<(Step, u64), ProposeError> {
        if !leads(&self.raft) {
            return Err(ProposeError::NotLeader(known_leader(&self.raft)));
        }
        let members = self.raft.members().await;
        let (membership, committed) = members.map_err(|fatal| self.unknown_outcome(&fatal))?;
        let status = GroupStatus::of(&self.raft.metrics().borrow());
        let is_new = |node| wanted.contains_key(node) && !status.voters.contains_key(node);
        let mut matched = status.matched.iter();
        let input = PlanInput {
            is_learner_far: matched.any(|(node, at)| is_new(node) && self.log.is_far_after(*at)),
            leader: self.options.node,
            membership: &membership,
            committed,
            last_log: status.last_log,
            matched: &status.matched,
        };
        Ok(next_step(&input, wanted))
    }

    /// Runs one step of the engine with a timeout, because it may hang when a snapshot is installed
    /// meanwhile.
    async fn run_engine_step<T>(
        &self,
        timeout: Duration,
        step: impl Future<Output = Result<T, RaftError<NodeId, ClientWriteError<NodeId, Member>>>>,
    ) -> Result<(), ProposeError> {
        match self.options.env.timeout(timeout, step).await {
            // Another change is under way. The next call waits for it.
            Ok(Ok(_) | Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(_)))) => {
                Ok(())
            }
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
                let leader = forward.leader_node.map(|member| member.address());
                Err(ProposeError::NotLeader(leader))
            }
            Ok(Err(error)) => Err(self.unknown_outcome(&error)),
            Err(_elapsed) => Err(ProposeError::Failed(Error::DeadlineExceeded {
                what: group_name(self.options.group),
                after: timeout,
                outcome: Outcome::Unknown,
            })),
        }
    }

    fn unknown_outcome(&self, error: &dyn std::error::Error) -> ProposeError {
        ProposeError::Failed(Error::Unavailable {
            what: group_name(self.options.group),
            reason: reason_of(error),
            outcome: Outcome::Unknown,
        })
    }
}

/// Returns the refusal of a change after which no majority would run. `missing` describes the
/// members that do not answer.
pub(crate) fn no_majority(what: String, missing: impl Iterator<Item = String>) -> Error {
    let missing = missing.collect::<Vec<_>>().join(" and ");
    let reason = format!(
        "there is no answer from {missing}, so no majority of the members would run; first start \
         or remove a member that does not answer"
    );
    Error::NotReady { what, reason }
}

#[cfg(test)]
mod tests {
    //! Proves that every step is the safe one.

    use openraft::Membership as Config;

    use super::*;

    fn member(node: u64) -> Member {
        Member::new(&Address::from(format!("host-{node}")))
    }

    fn nodes(ids: &[u64]) -> BTreeMap<NodeId, Member> {
        ids.iter().map(|id| (NodeId(*id), member(*id))).collect()
    }

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns the step from these voters and learners towards `wanted`. Node 1 leads, and its log
    /// ends at 1,000.
    fn step(configs: &[&[u64]], all: &[u64], matched: &[(u64, u64)], wanted: &[u64]) -> Step {
        step_and_rest(configs, all, matched, wanted).0
    }

    /// As `step`, with the number of missing entries.
    fn step_and_rest(
        configs: &[&[u64]],
        all: &[u64],
        matched: &[(u64, u64)],
        wanted: &[u64],
    ) -> (Step, u64) {
        let config = Config::new(configs.iter().map(|config| ids(config)).collect(), nodes(all));
        let membership = Membership::new(None, config);
        let matched = matched.iter().map(|(node, at)| (NodeId(*node), LogIndex(*at))).collect();
        let input = PlanInput {
            leader: NodeId(1),
            membership: &membership,
            committed: true,
            last_log: LogIndex(1_000),
            matched: &matched,
            is_learner_far: false,
        };
        next_step(&input, &nodes(wanted))
    }

    #[test]
    fn it_is_told_how_much_a_new_member_lacks() {
        let (voters, all): (&[&[u64]], _) = (&[&[1, 2, 3]], [1, 2, 3, 4]);
        let lacking = |matched| step_and_rest(voters, &all, matched, &[1, 2, 4]).1;
        assert_eq!(step_and_rest(voters, &[1, 2, 3], &[], &[1, 2, 4]).1, 1_000);
        assert_eq!([lacking(&[]), lacking(&[(4, 0)]), lacking(&[(4, 300)])], [1_000, 1_000, 700]);
        assert_eq!(lacking(&[(4, 1_000)]), 0);
    }

    #[test]
    fn a_new_member_learns_before_it_votes() {
        let voters: &[&[u64]] = &[&[1, 2, 3]];
        assert_eq!(
            step(voters, &[1, 2, 3], &[], &[1, 2, 4]),
            Step::AddLearner(NodeId(4), member(4))
        );
        let lacking = step(voters, &[1, 2, 3, 4], &[(4, 499)], &[1, 2, 4]);
        assert_eq!(lacking, Step::Wait);
        let unheard = step(voters, &[1, 2, 3, 4], &[], &[1, 2, 4]);
        assert_eq!(unheard, Step::Wait);
        let learned = step(voters, &[1, 2, 3, 4], &[(4, 500)], &[1, 2, 4]);
        assert_eq!(learned, Step::ChangeVoters(ids(&[1, 2, 4])));
    }

    #[test]
    fn a_joint_configuration_is_finished() {
        let joint: &[&[u64]] = &[&[1, 2, 3], &[1, 2, 4]];
        let next = step(joint, &[1, 2, 3, 4], &[(4, 1_000)], &[1, 2, 4]);
        assert_eq!(next, Step::ChangeVoters(ids(&[1, 2, 4])));
    }

    #[test]
    fn a_leader_hands_over_before_it_is_removed() {
        let caught_up = [(4, 1_000)];
        assert_eq!(step(&[&[1, 2, 3]], &[1, 2, 3], &[], &[2, 3]), Step::HandOver);
        assert_eq!(step(&[&[1, 2, 3]], &[1, 2, 3, 4], &[], &[2, 3, 4]), Step::Wait);
        assert_eq!(step(&[&[1, 2, 3]], &[1, 2, 3, 4], &caught_up, &[2, 3, 4]), Step::HandOver);

        assert_eq!(step(&[&[1]], &[1, 4], &caught_up, &[4]), Step::ChangeVoters(ids(&[1, 4])));
        assert_eq!(step(&[&[1, 4]], &[1, 4], &caught_up, &[4]), Step::HandOver);
        assert_eq!(step(&[&[1], &[4]], &[1, 4], &caught_up, &[4]), Step::HandOver);
    }

    #[test]
    fn a_learner_nobody_asked_for_is_dismissed() {
        let voters: &[&[u64]] = &[&[1, 2, 3]];
        assert_eq!(step(voters, &[1, 2, 3, 4], &[], &[1, 2, 3]), Step::RemoveLearners(ids(&[4])));
        assert_eq!(step(voters, &[1, 2, 3], &[], &[1, 2, 3]), Step::Done);
    }

    #[test]
    fn a_member_that_moved_gets_its_new_address() {
        let config = Config::new(vec![ids(&[1])], nodes(&[1]));
        let membership = Membership::new(None, config);
        let matched = BTreeMap::new();
        let input = PlanInput {
            leader: NodeId(1),
            membership: &membership,
            committed: true,
            last_log: LogIndex(5),
            matched: &matched,
            is_learner_far: false,
        };
        let wanted = BTreeMap::from([(NodeId(1), member(9))]);
        assert_eq!(next_step(&input, &wanted).0, Step::ChangeAddresses(wanted.clone()));
        let uncommitted = PlanInput { committed: false, ..input };
        assert_eq!(next_step(&uncommitted, &wanted).0, Step::Wait);
    }
}
