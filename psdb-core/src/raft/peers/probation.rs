//! Probation: a restarted replica does not vote until it knows that it has lost no entries.
//!
//! An operator may restore a data directory from an older copy, such as a snapshot of its disk. Its
//! replica then lacks entries that it has acknowledged and votes that it has given, and cannot find
//! that out by itself. With its vote, a leader could be elected that lacks committed entries. So
//! each replica is on probation after a start, until the other replicas have reported how far they
//! are:
//!
//! ```text
//! start ─► ask all voters, again and again ─► one has an entry from us that we lack: refused
//!              │  until then, no vote, no append and no acknowledgement
//!              ▼
//!          enough have answered: follow a leader; vote only for a log that reaches the *floor*
//!              ▼
//!          our own log reaches the floor: an ordinary replica
//! ```
//! The floor is the leader's last committed entry. If there is no leader, it is the end of the
//! longest log. The replica with that log can stand, even if it has no vote (`election::outsider`).
//!
//! There are *enough* answers when at least one comes from each majority that this replica could
//! have been a part of. Then one of them has every committed entry that this replica has lost. If
//! some replicas do not answer for [`MAJORITY_AFTER_TIMEOUTS`] election timeouts, a majority is
//! enough, since a node may be permanently gone.
//!
//! A joint configuration is two sets of voters, and each must have enough answers. The change may
//! have been finished or cancelled since, so a lost entry may have been committed by either set
//! alone. And a majority of each set can elect a leader, although it may be no majority of both
//! together.
//!
//! A voter sets no floor if it has named newer members itself, among which it has no vote, and if
//! each majority of these has answered. Those members follow a joint configuration that is
//! committed, so a majority of them has every committed entry of its log. A leader of release 0.1.2
//! that has removed itself needs this rule, because it never stands.
//!
//! All other voters may have been replaced while this replica was down. So each status request
//! names the members. If too few of those that it knows answer, the replica asks the newest ones
//! instead.
//!
//! Invariants:
//! 1. In a group with other voters, a replica leads only if it was elected after its last start.
//! 2. It does not vote in a term that was known before its probation ended, because it may have
//!    voted in that term before.
//!
//! **Not supported:** recognizing an older copy while the replicas that have the later entries do
//! not answer. These entries can then be lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::sync::watch;

use super::peer_status;
use crate::env::{Env, Task};
use crate::raft::config::RaftConfig;
use crate::raft::engine::members::{group_name, other_voters};
use crate::raft::engine::{LogId, Membership};
use crate::raft::log::store::LogStore;
use crate::raft::network::Links;
use crate::raft::network::message::{ElectionRequest, PeerStatus, RaftRequest, StatusRequest};
use crate::sorted::SortedMap;
use crate::types::{Address, Error, GroupId, NodeId};

/// After how many of the longest election timeouts a majority of answers is enough.
const MAJORITY_AFTER_TIMEOUTS: u32 = 2;
/// The pause after the first round; it doubles from there.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two rounds.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The answers of other voters.
type PeerStatuses = SortedMap<NodeId, PeerStatus>;

/// The steps of a probation.
#[derive(Clone, Debug)]
enum Standing {
    /// Not enough other replicas have answered.
    Asking,
    /// The replica follows a leader, and votes only for a log that reaches the floor.
    Limited { floor: Option<LogId>, term: u64 },
    /// It is an ordinary replica, but does not vote in terms up to this one.
    Over { term: u64 },
    /// It lacks entries that it once had.
    Refused(Error),
}

/// The probation of one replica.
pub(crate) struct Probation {
    standing: Arc<watch::Sender<Standing>>,
    named: watch::Sender<Named>,
    _task: Option<Task<()>>,
}

/// The members that other replicas have named since this one started.
#[derive(Default)]
struct Named {
    newest: Membership,
    /// The newest that were named by a replica that has no vote among them, and that replica.
    by_outsider: Option<(NodeId, Membership)>,
}

/// What a replica reads about itself when it starts.
pub(crate) struct Recovered {
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
    pub(crate) members: Membership,
    /// Whether it was the leader when it ended.
    pub(crate) led: bool,
    /// The last entry in its page file.
    pub(crate) applied: Option<LogId>,
}

impl Recovered {
    /// Returns the other voters.
    pub(crate) fn others(&self) -> BTreeMap<NodeId, Address> {
        other_voters(&self.members, self.node)
    }
}

impl Probation {
    /// Returns the probation of a new replica, or of one without other voters: it is over.
    pub(crate) fn none() -> Probation {
        let standing = watch::channel(Standing::Over { term: 0 }).0;
        Probation { standing: Arc::new(standing), named: watch::Sender::default(), _task: None }
    }

    /// Begins the probation of a replica.
    pub(crate) fn begin(
        env: &Env,
        recovered: Recovered,
        (log, links): (LogStore, Links),
        config: &RaftConfig,
    ) -> Probation {
        let standing = Arc::new(watch::channel(Standing::Asking).0);
        let named = watch::Sender::default();
        let trial = ProbationTask {
            named: named.subscribe(),
            env: env.clone(),
            recovered,
            log,
            links,
            ask_timeout: config.election_min,
            all_answers_timeout: config.election_max * MAJORITY_AFTER_TIMEOUTS,
            standing: standing.clone(),
        };
        let task = env.spawn(trial.run());
        Probation { standing, named, _task: Some(task) }
    }

    /// Notes the members that another replica has named. `by` is that replica, if it is known.
    pub(crate) fn note_members(&self, members: Membership, by: Option<NodeId>) {
        let outsider = by.filter(|by| members.voter_ids().all(|voter| voter != *by));
        self.named.send_modify(|named| {
            let known = named.by_outsider.as_ref().and_then(|(_, known)| *known.log_id());
            if let Some(outsider) = outsider.filter(|_| *members.log_id() > known) {
                named.by_outsider = Some((outsider, members.clone()));
            }
            if members.log_id() > named.newest.log_id() {
                named.newest = members;
            }
        });
    }

    /// Returns whether the engine may get this request now.
    pub(crate) fn admits(&self, request: &RaftRequest) -> bool {
        match (&*self.standing.borrow(), request) {
            (
                _,
                RaftRequest::Status(_)
                | RaftRequest::Examine { .. }
                | RaftRequest::Fetch(_)
                | RaftRequest::Keys(_),
            ) => true,
            (Standing::Asking | Standing::Refused(_), _) => false,
            (Standing::Limited { floor, term }, RaftRequest::Vote(request)) => {
                request.vote.leader_id.term > *term && request.last_log_id >= *floor
            }
            (
                Standing::Limited { floor, .. },
                RaftRequest::Election(ElectionRequest::PreVote { last, .. }),
            ) => last >= floor,
            (Standing::Over { term }, RaftRequest::Vote(request)) => {
                request.vote.leader_id.term > *term
            }
            (Standing::Limited { .. } | Standing::Over { .. }, _) => true,
        }
    }

    /// Returns the last term in which the replica may have given a vote that it has forgotten;
    /// `None` while it does not know.
    pub(crate) fn known_term(&self) -> Option<u64> {
        match *self.standing.borrow() {
            Standing::Limited { term, .. } | Standing::Over { term } => Some(term),
            Standing::Asking | Standing::Refused(_) => None,
        }
    }

    /// Returns whether the replica may lead its group.
    pub(crate) fn may_lead(&self) -> bool {
        matches!(*self.standing.borrow(), Standing::Over { .. })
    }

    /// Waits until the replica may lead its group.
    pub(crate) async fn until_over(&self) {
        let mut standing = self.standing.subscribe();
        // The sender lives in `self`.
        let _never_closed =
            standing.wait_for(|standing| matches!(standing, Standing::Over { .. })).await;
    }

    /// Waits until the replica is found to lack entries that it once had, and returns the error.
    pub(crate) async fn refused(&self) -> Error {
        let mut standing = self.standing.subscribe();
        let refused = standing.wait_for(|standing| matches!(standing, Standing::Refused(_))).await;
        match refused.map(|standing| standing.clone()) {
            Ok(Standing::Refused(error)) => error,
            // The sender lives in `self`.
            _ => std::future::pending().await,
        }
    }
}

/// The task that asks the other replicas.
struct ProbationTask {
    named: watch::Receiver<Named>,
    env: Env,
    recovered: Recovered,
    log: LogStore,
    links: Links,
    ask_timeout: Duration,
    /// After this time a majority of answers is enough.
    all_answers_timeout: Duration,
    standing: Arc<watch::Sender<Standing>>,
}

impl ProbationTask {
    async fn run(mut self) {
        let mut began = self.env.instant();
        let mut peer_statuses = PeerStatuses::new();
        let mut floor = None;
        let mut rounds = 0;
        loop {
            let answers = self.ask_all().await;
            let needs_more_answers =
                self.env.instant().elapsed_since(began) < self.all_answers_timeout;
            if !needs_more_answers {
                // Replicas that have stopped answering do not count any more.
                peer_statuses.clear();
            }
            peer_statuses.extend(answers);

            let is_asking = matches!(*self.standing.borrow(), Standing::Asking);
            if is_asking && let Some(error) = self.find_lost_entries(&peer_statuses) {
                self.standing.send_replace(Standing::Refused(error));
                return;
            }
            let Recovered { node, members, .. } = &self.recovered;
            if are_enough(members, *node, &peer_statuses, needs_more_answers) {
                let limit = VoteLimit::of(&peer_statuses, self.removed_voter(&peer_statuses));
                // Entries committed since the first round cannot be lost ones, so the floor never
                // rises.
                let lowest = floor.map_or(limit.floor, |floor| limit.floor.min(floor));
                floor = Some(lowest);
                if self.last() >= lowest {
                    self.standing.send_replace(Standing::Over { term: limit.term });
                    return;
                }
                self.standing.send_replace(Standing::Limited { floor: lowest, term: limit.term });
            } else if !needs_more_answers && self.take_newer_members() {
                // Everything begins again with these.
                began = self.env.instant();
                peer_statuses.clear();
                floor = None;
            }

            rounds += 1;
            let pause = (FIRST_PAUSE * 2_u32.pow(rounds.min(10))).min(LONGEST_PAUSE);
            self.env.sleep(pause.mul_f64(0.5 + self.env.random_unit() / 2.0)).await;
        }
    }

    /// Returns the voter that sets no floor, because it has left and the others answer for its log.
    fn removed_voter(&self, peer_statuses: &PeerStatuses) -> Option<NodeId> {
        let named = self.named.borrow();
        let (voter, members) = named.by_outsider.as_ref()?;
        let is_newer = members.log_id() > self.recovered.members.log_id();
        let is_covered = are_enough(members, self.recovered.node, peer_statuses, true);
        (is_newer && is_covered).then_some(*voter)
    }

    /// Takes the members that a status request has named, and returns whether they are newer.
    fn take_newer_members(&mut self) -> bool {
        let named = self.named.borrow();
        let is_newer = named.newest.log_id() > self.recovered.members.log_id();
        if is_newer {
            self.recovered.members = named.newest.clone();
        }
        is_newer
    }

    /// Returns the last entry in the log or in the page file.
    fn last(&self) -> Option<LogId> {
        self.log.summary().last.max(self.recovered.applied)
    }

    /// Asks all other voters, and returns the statuses of those that answer.
    async fn ask_all(&self) -> PeerStatuses {
        let Recovered { node: from, members, .. } = &self.recovered;
        let status_request = StatusRequest { from: *from, time: None, members: members.clone() };
        let others = self.recovered.others();
        let mut answers =
            peer_status::ask_statuses(&self.links, others, &status_request, self.ask_timeout);

        let mut peer_statuses = PeerStatuses::new();
        while let Some((node, answer)) = answers.next().await {
            peer_statuses.extend(answer.map(|peer_status| (node, peer_status)));
        }
        peer_statuses
    }

    /// Returns the error if another replica has entries from this one that it lacks.
    fn find_lost_entries(&self, peer_statuses: &PeerStatuses) -> Option<Error> {
        let last = self.last();
        let term = self.log.summary().term;
        let witness = peer_statuses.iter().find_map(|(node, peer_status)| {
            // If this replica knows a later term, a later leader may have removed the entries.
            (peer_status.seen > last && term <= peer_status.term)
                .then_some((node, peer_status.seen?))
        });
        let (node, seen) = witness?;

        let directory = self.links.place.dir.parent().unwrap_or(&self.links.place.dir);
        let group = group_name(self.recovered.group);
        let ends = last.map_or(0, |last| last.index);
        let witness = &self.recovered.others()[node];
        let way_out = if self.recovered.group == GroupId::METADATA {
            "`master remove` this master, then start one under a new name with an empty directory \
             and --join, and `master add` it"
        } else {
            "`worker remove` this worker, and start one under a new name with an empty directory"
        };
        Some(Error::WrongIdentity {
            path: directory.display().to_string(),
            reason: format!(
                "its log of {group} ends at entry {ends}, but {witness} has entry {} from it, so \
                 it was restored from an older copy and has forgotten what it voted for; {way_out}",
                seen.index
            ),
            stale: true,
        })
    }
}

/// Returns whether the replica `own` has enough answers from each set of voters: one from each
/// majority that it could have been a part of, or else a majority together with it.
fn are_enough<A>(
    members: &Membership,
    own: NodeId,
    peer_statuses: &SortedMap<NodeId, A>,
    from_each_majority: bool,
) -> bool {
    members.membership().get_joint_config().iter().all(|voters| {
        // It counts as a voter of each set, because it may have forgotten that it became one.
        let others = voters.iter().filter(|voter| **voter != own).count();
        let rest_of_majority = others.div_ceil(2);
        let required =
            if from_each_majority { others - rest_of_majority + 1 } else { rest_of_majority };
        voters.iter().filter(|voter| peer_statuses.contains_key(*voter)).count()
            >= required.min(others)
    })
}

/// What follows from the statuses for the votes of a replica.
#[derive(Debug, PartialEq)]
struct VoteLimit {
    floor: Option<LogId>,
    term: u64,
}

impl VoteLimit {
    /// Returns the limit. The log of `removed` does not count.
    fn of(answers: &PeerStatuses, removed: Option<NodeId>) -> VoteLimit {
        let peer_statuses = || answers.values();
        let term = peer_statuses().map(|peer_status| peer_status.term).max().unwrap_or(0);
        let leader =
            peer_statuses().find(|peer_status| peer_status.leads && peer_status.term == term);
        let counted = answers.iter().filter(|(node, _)| Some(**node) != removed);
        let longest = counted.filter_map(|(_, peer_status)| peer_status.last).max();
        let floor = leader.map_or(longest, |leader| leader.committed);
        VoteLimit { floor, term }
    }
}

#[cfg(test)]
mod tests {
    //! Proves which answers are enough, by comparing the count with all majorities.

    use std::collections::BTreeSet;

    use super::*;

    const OWN: NodeId = NodeId(0);

    fn nodes(mask: u32) -> BTreeSet<NodeId> {
        (0..6_u64).filter(|node| mask & (1 << *node) != 0).map(NodeId).collect()
    }

    #[test]
    fn each_set_of_a_joint_configuration_needs_its_answers() {
        // The lowest bit is the replica that asks.
        for sets in [[0b1, 0b10], [0b111, 0b1011], [0b1110, 0b111], [0b1_1111, 0b10_1111]] {
            let all = nodes(sets[0] | sets[1]);
            let members = openraft::Membership::new(sets.map(nodes).to_vec(), all);
            let members = Membership::new(None, members);
            for answering in (0..64_u32).step_by(2) {
                let peer_statuses: SortedMap<NodeId, ()> =
                    nodes(answering).into_iter().map(|node| (node, ())).collect();
                let is_majority = |part: u32, set: u32| {
                    2 * ((part | 1) & (set | 1)).count_ones() > (set | 1).count_ones()
                };
                let has_majority = sets.iter().all(|set| is_majority(answering, *set));
                let meets_all = sets.iter().all(|set| *set == 1 || !is_majority(!answering, *set));
                assert_eq!(are_enough(&members, OWN, &peer_statuses, false), has_majority);
                assert_eq!(are_enough(&members, OWN, &peer_statuses, true), meets_all);
            }
        }
    }
}
