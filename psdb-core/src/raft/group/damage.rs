//! What a replica with a damaged page file serves.
//!
//! **See also:** `repair`, which rebuilds it.

use super::Group;
use crate::raft::engine::members::group_name;
use crate::raft::proposer::ProposeError;
use crate::raft::state::integrity::{Damage, Grade};
use crate::raft::state::state_machine::StateMachine;
use crate::types::Error;
use crate::types::NodeId;
use crate::types::Outcome;

impl<S: StateMachine> Group<S> {
    /// Refuses a request that this replica must not serve because it is damaged.
    pub(super) fn check_fit(&self) -> Result<(), ProposeError> {
        match self.0.applier.integrity().damage() {
            Some(damage) if self.0.repair.defers(&damage) => Err(ProposeError::NotLeader(None)),
            // A healthy replica may be back before the caller gives up.
            Some(Damage { grade: Grade::Halted, error, .. }) => {
                let (what, reason) = (group_name(self.id()), error.to_string());
                Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied }.into())
            }
            _ => Ok(()),
        }
    }

    /// Returns whether `error` comes from a damaged page here, and another attempt can succeed:
    /// another replica takes over, or this one has been rebuilt.
    pub(crate) fn can_get_around(&self, error: &Error) -> bool {
        let integrity = self.0.applier.integrity();
        match (error, integrity.damage()) {
            (Error::Corrupt { .. } | Error::Storage { .. }, Some(damage)) => {
                self.0.repair.defers(&damage)
            }
            (Error::Corrupt { .. }, None) => integrity.has_new_file(),
            _ => false,
        }
    }

    /// Returns whether this replica applies no entries until it is rebuilt.
    pub(crate) fn is_halted(&self) -> bool {
        self.0.applier.integrity().grade() == Grade::Halted
    }

    /// Asks the other voters for the problems of their page files.
    pub(crate) async fn findings_of_peers(&self) -> Vec<(NodeId, String)> {
        self.0.repair.findings_of_peers().await
    }
}
