//! What keeps a group from a level.
//!
//! Invariant: an error calls a node older only if that node has said so.
//!
//! **See also:** `state::level` for the levels; `group::levels`, where requests wait.

use tokio::sync::{Notify, watch};

use crate::raft::proposer::ProposeError;
use crate::raft::state::level::Permitted;
use crate::types::{Address, Error, Feature, Outcome};

/// What the task that raises a group shares with the requests that wait for it.
#[derive(Debug)]
pub(in crate::raft) struct LevelUpgrade {
    pub(in crate::raft) permitted: Permitted,
    /// Makes the task begin its next round now.
    pub(in crate::raft) wake: Notify,
    pub(in crate::raft) last_round: watch::Sender<UpgradeRound>,
}

/// What a leader found when it last asked the other members.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct UpgradeRound {
    /// The level that was permitted.
    pub(in crate::raft) goal: u32,
    /// Whether the leader still expects to reach the goal within moments.
    pub(in crate::raft) is_imminent: bool,
    /// The level that each member understands; `None` if it did not answer.
    pub(in crate::raft) members: Vec<(Address, Option<u32>)>,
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

impl LevelUpgrade {
    pub(in crate::raft) fn new(permitted: Permitted) -> LevelUpgrade {
        LevelUpgrade { permitted, wake: Notify::new(), last_round: watch::Sender::default() }
    }
}

impl UpgradeRound {
    /// Returns the member that keeps the group from `level`, an older one before a silent one.
    pub(in crate::raft) fn obstacle(&self, level: u32) -> Option<Obstacle> {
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
            // Every node that can connect has the base, so the caller only has to wait.
            Obstacle::Older(node) | Obstacle::Silent(node) => {
                format!("{node} has not confirmed its release yet")
            }
            Obstacle::Unconfirmed => "not all nodes have confirmed their releases yet".into(),
        };
        let what = "the cluster".into();
        Error::Unavailable { what, reason, outcome: Outcome::NotApplied }.into()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that only a member that has reported a lower level is called older.

    use super::*;

    #[test]
    fn a_silent_member_is_not_an_older_one() {
        let members = vec![("a".into(), None), ("b".into(), Some(3))];
        let round = UpgradeRound { members, ..UpgradeRound::default() };
        assert_eq!(round.obstacle(3), Some(Obstacle::Silent("the node at a".into())));
        assert_eq!(round.obstacle(4), Some(Obstacle::Older("the node at b".into())));
        assert_eq!(UpgradeRound::default().obstacle(4), None);
    }
}
