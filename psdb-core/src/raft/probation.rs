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
//! longest log, except for a voter that is being removed.
//!
//! There are *enough* answers when at least one comes from each majority that this replica could
//! have been a part of. Then one of them has every committed entry that this replica has lost. If
//! some replicas do not answer for [`MAJORITY_AFTER_TIMEOUTS`] election timeouts, a majority is
//! enough, since a node may be permanently gone.
//!
//! All other voters may have been replaced while this replica was down. So each inquiry names the
//! members. If too few of those that it knows answer, the replica asks the newest ones instead.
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

use tokio::sync::watch;

use super::account::{self, Account, Inquiry, InquiryResult};
use super::config::RaftConfig;
use super::election::ElectionRequest;
use super::engine::message::RaftRequest;
use super::engine::network::Links;
use super::engine::{LogId, Membership};
use super::log::store::LogStore;
use super::proposer::group_name;
use crate::env::{Env, Task};
use crate::sorted::{Gather as _, SortedMap};
use crate::types::{Address, Error, GroupId, NodeId};

/// After how many of the longest election timeouts a majority of answers is enough.
const MAJORITY_AFTER_TIMEOUTS: u32 = 2;
/// The pause after the first round; it doubles from there.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two rounds.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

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
    /// The newest members that an inquiry has named.
    named: watch::Sender<Membership>,
    _task: Option<Task<()>>,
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
        let members = self.members.membership();
        let others = members.voter_ids().filter(|node| *node != self.node);
        others.filter_map(|node| Some((node, members.get_node(&node)?.address()))).gather()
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

    /// Notes the members that another replica has named.
    pub(crate) fn note_members(&self, members: Membership) {
        self.named.send_modify(|named| {
            if members.log_id() > named.log_id() {
                *named = members;
            }
        });
    }

    /// Returns whether the engine may get this request now.
    pub(crate) fn admits(&self, request: &RaftRequest) -> bool {
        match (&*self.standing.borrow(), request) {
            (_, RaftRequest::Inquire(_) | RaftRequest::Examine { .. } | RaftRequest::Fetch(_)) => {
                true
            }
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
    named: watch::Receiver<Membership>,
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
        let mut accounts = SortedMap::new();
        let mut floor = None;
        let mut rounds = 0;
        loop {
            let answers = self.ask_all().await;
            let needs_more_answers =
                self.env.instant().elapsed_since(began) < self.all_answers_timeout;
            if !needs_more_answers {
                // Replicas that have stopped answering do not count any more.
                accounts.clear();
            }
            accounts.extend(answers);

            let is_asking = matches!(*self.standing.borrow(), Standing::Asking);
            if is_asking && let Some(error) = self.find_lost_entries(&accounts) {
                self.standing.send_replace(Standing::Refused(error));
                return;
            }
            if accounts.len() >= self.required_answers(needs_more_answers) {
                let mut limit = VoteLimit::of(accounts.values().flatten());
                if let Some(floor) = self.floor_in_joint_consensus(&accounts) {
                    limit.floor = limit.floor.min(Some(floor));
                }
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
                accounts.clear();
                floor = None;
            }

            rounds += 1;
            let pause = (FIRST_PAUSE * 2_u32.pow(rounds.min(10))).min(LONGEST_PAUSE);
            self.env.sleep(pause.mul_f64(0.5 + self.env.random_unit() / 2.0)).await;
        }
    }

    /// Returns the floor without the voters that are being removed, if that is safe. A leader that
    /// alone has the entry which removes it cannot stand, and no candidate would reach its log.
    ///
    /// Its log is left out only if it continues ours. It then has the joint members, so each of its
    /// further entries that is committed is on a majority of the new voters. All these must answer.
    fn floor_in_joint_consensus(
        &self,
        accounts: &SortedMap<NodeId, Option<Account>>,
    ) -> Option<LogId> {
        let Recovered { node: own, members, .. } = &self.recovered;
        let [_, staying] = &members.membership().get_joint_config()[..] else { return None };
        // The members may be from an inquiry, or their entry may have been replaced since.
        let joint = (*members.log_id())?;
        let own_last =
            self.last().filter(|last| last.leader_id == joint.leader_id && *last >= joint)?;

        let mut floor = own_last;
        for voter in members.voter_ids().filter(|voter| voter != own) {
            let last = accounts.get(&voter)?.as_ref()?.last?;
            if staying.contains(&voter) || last.leader_id != own_last.leader_id {
                floor = floor.max(last);
            }
        }
        (staying.len() > 1).then_some(floor)
    }

    /// Takes the members that an inquiry has named, and returns whether they are newer.
    fn take_newer_members(&mut self) -> bool {
        let named = self.named.borrow();
        let is_newer = named.log_id() > self.recovered.members.log_id();
        if is_newer {
            self.recovered.members = named.clone();
        }
        is_newer
    }

    /// Returns the last entry in the log or in the page file.
    fn last(&self) -> Option<LogId> {
        self.log.summary().last.max(self.recovered.applied)
    }

    /// Returns how many other replicas have to answer.
    fn required_answers(&self, needs_more_answers: bool) -> usize {
        let voters = self.recovered.others().len() + 1;
        let majority = voters / 2 + 1;
        if needs_more_answers { voters - majority + 1 } else { majority - 1 }
    }

    /// Asks all other voters. Returns the accounts of those that answer; `None` for a replica of an
    /// earlier release, which has no account.
    async fn ask_all(&self) -> SortedMap<NodeId, Option<Account>> {
        // Ask all of them at the same time.
        let Recovered { node: from, members, .. } = &self.recovered;
        let timeout = self.ask_timeout;
        let others = self.recovered.others().into_iter();
        let asked: Vec<(NodeId, Task<InquiryResult>)> = others
            .map(|(node, address)| {
                let link = self.links.link(node, address);
                let inquiry = Inquiry { from: *from, time: None, members: members.clone() };
                let asked = async move { account::inquire(&link, inquiry, timeout).await };
                (node, self.env.spawn(asked))
            })
            .collect();

        let mut answers = SortedMap::new();
        for (node, answer) in asked {
            match answer.await {
                Ok(InquiryResult::Account(account)) => answers.insert(node, Some(account)),
                Ok(InquiryResult::OldRelease) => answers.insert(node, None),
                Ok(InquiryResult::NoAnswer) | Err(_) => continue,
            };
        }
        answers
    }

    /// Returns the error if another replica has entries from this one that it lacks.
    fn find_lost_entries(&self, accounts: &SortedMap<NodeId, Option<Account>>) -> Option<Error> {
        let last = self.last();
        let term = self.log.summary().term;
        let witness = accounts.iter().find_map(|(node, account)| {
            let account = account.as_ref()?;
            // If this replica knows a later term, a later leader may have removed the entries.
            (account.seen > last && term <= account.term).then_some((node, account.seen?))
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

/// What follows from the accounts for the votes of a replica.
#[derive(Debug, PartialEq)]
struct VoteLimit {
    floor: Option<LogId>,
    term: u64,
}

impl VoteLimit {
    fn of<'a>(accounts: impl Iterator<Item = &'a Account> + Clone) -> VoteLimit {
        let term = accounts.clone().map(|account| account.term).max().unwrap_or(0);
        let leader = accounts.clone().find(|account| account.leads && account.term == term);
        let longest = accounts.filter_map(|account| account.last).max();
        let floor = leader.map_or(longest, |leader| leader.committed);
        VoteLimit { floor, term }
    }
}
