//! Waits until a group has a level, and says what keeps it from that level.
//!
//! Every group begins at level 0, also in a new cluster, and its leader raises it a moment after
//! that is permitted. So a low level does not mean that a node is old. A request that needs a level
//! waits for it, and is refused at once only if a member has reported a lower one.
//!
//! Invariant: an error calls a node older only if that node has said so.
//!
//! **See also:** `state::level` for the levels; `peers`, which asks the members and raises.

use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::group::Group;
use super::proposer::{ProposeError, known_leader};
use super::state::level::Permitted;
use super::state::state_machine::StateMachine;
use crate::types::{Address, Error, Feature, Outcome};

/// How long a request waits for a level at most.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long [`Group::finish_raise`] waits at most.
const FINISH_TIMEOUT: Duration = Duration::from_millis(300);

/// What the task that raises a group shares with the requests that wait for it.
#[derive(Debug)]
pub(super) struct Raising {
    pub(super) permitted: Permitted,
    /// Makes the task begin its next round now.
    pub(super) wake: Notify,
    pub(super) last_round: watch::Sender<Round>,
}

/// What a leader found when it last asked the other members.
#[derive(Clone, Debug, Default)]
pub(super) struct Round {
    /// The level that was permitted.
    pub(super) goal: u32,
    /// Whether the leader still expects to reach the goal within moments.
    pub(super) is_imminent: bool,
    /// The level that each member understands; `None` if it did not answer.
    pub(super) members: Vec<(Address, Option<u32>)>,
}

/// What keeps a group from a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// This replica does not lead. Has the address of the leader, if it is known.
    NotLeader(Option<Address>),
    /// This node has reported that it does not understand the level.
    Older(String),
    /// This node has not reported which level it understands.
    Silent(String),
    /// No member is in the way, but other nodes of the cluster may be.
    Unconfirmed,
}

impl Raising {
    pub(super) fn new(permitted: Permitted) -> Raising {
        Raising { permitted, wake: Notify::new(), last_round: watch::Sender::default() }
    }
}

impl Round {
    /// Returns the member that keeps the group from `level`, an older one before a silent one.
    pub(super) fn obstacle(&self, level: u32) -> Option<Obstacle> {
        let name = |(address, _): &(Address, Option<u32>)| format!("the node at {address}");
        let older = self.members.iter().find(|(_, known)| known.is_some_and(|known| known < level));
        let silent = || self.members.iter().find(|(_, known)| known.is_none());
        older.map(name).map(Obstacle::Older).or_else(|| silent().map(name).map(Obstacle::Silent))
    }
}

impl Obstacle {
    /// Returns the refusal of a request for `what`.
    pub(crate) fn refusal(self, what: &str) -> ProposeError {
        let reason = match self {
            Obstacle::NotLeader(leader) => return ProposeError::NotLeader(leader),
            Obstacle::Older(node) => format!(
                "{node} is of an older release, which does not know this; upgrade all nodes first"
            ),
            Obstacle::Silent(node) => format!(
                "{node} has not confirmed that its release knows this; 'status' shows whether it \
                 runs, and its release"
            ),
            Obstacle::Unconfirmed => "not all nodes have confirmed that their release knows this; \
                                      'status' shows whether they run, and their releases"
                .into(),
        };
        Error::NotReady { what: what.into(), reason }.into()
    }

    /// Returns the refusal of a request that needs `feature`.
    pub(crate) fn refusal_for(self, feature: Feature) -> ProposeError {
        let reason = match self {
            obstacle if feature != Feature::Base => return obstacle.refusal(feature.what()),
            Obstacle::NotLeader(leader) => return ProposeError::NotLeader(leader),
            Obstacle::Older(node) => return Error::too_old(feature.what(), &node).into(),
            // A group gets the base by itself, so the caller only has to wait.
            Obstacle::Silent(node) => format!("{node} has not confirmed its release yet"),
            Obstacle::Unconfirmed => "not all nodes have confirmed their releases yet".into(),
        };
        let what = "the cluster".into();
        Error::Unavailable { what, reason, outcome: Outcome::NotApplied }.into()
    }
}

impl<S: StateMachine> Group<S> {
    /// Begins to raise the group now, if a higher level is permitted than in the last round.
    pub(crate) fn begin_raise(&self) {
        let raising = &self.0.raising;
        if raising.permitted.get() > raising.last_round.borrow().goal.max(self.level()) {
            raising.wake.notify_one();
        }
    }

    /// Waits a moment if this leader is about to raise the group.
    pub(crate) async fn finish_raise(&self) {
        let goal = self.0.raising.permitted.get();
        let is_over = |round: &Round| round.goal >= goal && !round.is_imminent;
        self.wait_for_level(goal, FINISH_TIMEOUT, is_over).await;
    }

    /// Waits until the group has a feature, for a request that may take `timeout`.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] with the node that is in the way.
    pub(crate) async fn require(
        &self,
        feature: Feature,
        timeout: Duration,
    ) -> Result<(), ProposeError> {
        if self.supports(feature) {
            return Ok(());
        }
        let reached = Box::pin(self.reach_level(feature.level(), timeout)).await;
        reached.map_err(|obstacle| obstacle.refusal_for(feature))
    }

    /// Waits until the group has `level`, for a request that may take `timeout`.
    ///
    /// # Errors
    ///
    /// What keeps the group from that level.
    pub(crate) async fn reach_level(&self, level: u32, timeout: Duration) -> Result<(), Obstacle> {
        // The refusal has to arrive before the caller gives up.
        let limit = LEVEL_TIMEOUT.min(timeout / 3 * 2);
        let is_hopeless = |round: &Round| matches!(round.obstacle(level), Some(Obstacle::Older(_)));
        self.wait_for_level(level, limit, is_hopeless).await;

        if self.level() >= level {
            Ok(())
        } else if self.leads() {
            let obstacle = self.0.raising.last_round.borrow().obstacle(level);
            Err(obstacle.unwrap_or(Obstacle::Unconfirmed))
        } else {
            Err(Obstacle::NotLeader(known_leader(self.raft())))
        }
    }

    async fn wait_for_level(&self, level: u32, limit: Duration, gives_up: impl Fn(&Round) -> bool) {
        let needs_no_wait = || self.level() >= level || !self.leads();
        if needs_no_wait() {
            return;
        }

        self.begin_raise();
        let mut rounds = self.0.raising.last_round.subscribe();
        let ended =
            async { rounds.wait_for(|round| needs_no_wait() || gives_up(round)).await.is_ok() };
        let _in_time = self.env().timeout(limit, ended).await;
    }
}

#[cfg(test)]
mod tests {
    //! Proves that only a member that has reported a lower level is called older.

    use super::*;

    #[test]
    fn a_silent_member_is_not_an_older_one() {
        let members = vec![("a".into(), None), ("b".into(), Some(3))];
        let round = Round { members, ..Round::default() };
        assert_eq!(round.obstacle(3), Some(Obstacle::Silent("the node at a".into())));
        assert_eq!(round.obstacle(4), Some(Obstacle::Older("the node at b".into())));
        assert_eq!(Round::default().obstacle(4), None);
    }
}
