//! Tells a leader whether most members of its group agree with its wall clock.
//!
//! The leader hears the time of each member once a second (`peers`), and counts on from there with
//! its monotonic clock. So it notices a jump of its own wall clock at once.
//!
//! **See also:** `env::wall_clock` for the difference that is accepted.

use super::Group;
use crate::env::wall_clock::is_wrong;
use crate::raft::peers::MemberStatus;
use crate::raft::state::state_machine::StateMachine;
use crate::types::Timestamp;

impl<S: StateMachine> Group<S> {
    /// Whether the clocks of a majority of the voters show about `now`, the time of this leader.
    /// `None` while it has not heard from a majority.
    pub(crate) fn majority_shows(&self, now: Timestamp) -> Option<bool> {
        let (voters, peer_statuses, at) =
            (self.status().voters, self.peer_statuses(), self.env().instant());
        let agrees = |known: &MemberStatus| {
            let passed = at.elapsed_since(known.heard_at).as_millis() as u64;
            !is_wrong(known.peer_status.time.0.wrapping_add(passed).wrapping_sub(now.0) as i64)
        };
        let heard = voters.keys().filter_map(|node| match peer_statuses.get(node) {
            Some(known) => Some(agrees(known)),
            None => (*node == self.node()).then_some(true),
        });
        let is_majority = |count: usize| 2 * count > voters.len();
        is_majority(heard.clone().count()).then(|| is_majority(heard.filter(|it| *it).count()))
    }
}
