//! Waits until a group has a level.
//!
//! Every group begins at level 0, also in a new cluster, and its leader raises it a moment after
//! that is permitted. So a low level does not mean that a node is old. A request that needs a level
//! waits for it, and is refused at once only if a member has reported a lower one.
//!
//! **See also:** `state::level` for the levels; `peers`, which asks the members and raises.

use super::Group;
use crate::raft::engine::members::known_leader;
use crate::raft::peers::upgrade::{Obstacle, UpgradeRound};
use crate::raft::proposer::ProposeError;
use crate::raft::state::state_machine::StateMachine;
use crate::types::Feature;
use std::time::Duration;

/// How long a request waits for a level at most.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long [`Group::finish_raise`] waits at most.
const FINISH_TIMEOUT: Duration = Duration::from_millis(300);

impl<S: StateMachine> Group<S> {
    /// Begins to raise the group now, if a higher level is permitted than in the last round.
    pub(crate) fn begin_raise(&self) {
        let upgrade = &self.0.upgrade;
        if upgrade.permitted.get() > upgrade.last_round.borrow().goal.max(self.level()) {
            upgrade.wake.notify_one();
        }
    }

    /// Waits a moment if this leader is about to raise the group.
    pub(crate) async fn finish_raise(&self) {
        let goal = self.0.upgrade.permitted.get();
        let is_over = |round: &UpgradeRound| round.goal >= goal && !round.is_imminent;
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
        let is_hopeless =
            |round: &UpgradeRound| matches!(round.obstacle(level), Some(Obstacle::Older(_)));
        self.wait_for_level(level, limit, is_hopeless).await;

        if self.level() >= level {
            Ok(())
        } else if self.leads() {
            let obstacle = self.0.upgrade.last_round.borrow().obstacle(level);
            Err(obstacle.unwrap_or(Obstacle::Unconfirmed))
        } else {
            Err(Obstacle::NotLeader(known_leader(self.raft())))
        }
    }

    async fn wait_for_level(
        &self,
        level: u32,
        limit: Duration,
        gives_up: impl Fn(&UpgradeRound) -> bool,
    ) {
        let needs_no_wait = || self.level() >= level || !self.leads();
        if needs_no_wait() {
            return;
        }

        self.begin_raise();
        let mut rounds = self.0.upgrade.last_round.subscribe();
        let ended =
            async { rounds.wait_for(|round| needs_no_wait() || gives_up(round)).await.is_ok() };
        let _in_time = self.env().timeout(limit, ended).await;
    }
}
