//! Holds an upgrade, so that the earlier release can still open the directories of the cluster.
//!
//! A group serves nothing below the base level, so it cannot be held there. The refusal comes
//! before the master starts, while the directory is unchanged.
//!
//! **See also:** `state::level` for the levels; `master::levels`, which ends a hold.

use openraft::EntryPayload;

use super::LogHome;
use crate::codec::frame;
use crate::raft::engine::Entry;
use crate::raft::state::level::{BASE, GroupCommand};
use crate::storage::RecoveredStream;
use crate::types::{Error, GroupId, Result};

impl LogHome {
    /// Keeps the groups of this node at their levels, so that the earlier release can still open
    /// them. Call it before a master starts.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if the metadata is from a release to which there is no way back.
    pub async fn hold_upgrade(&self) -> Result<()> {
        let checkpointed = self.raft_state(GroupId::METADATA).await?.level;
        let replicas = self.replicas.lock();
        let log = replicas.get(&GroupId::METADATA).and_then(|known| known.log.as_ref());
        let level = checkpointed.max(log.map_or(0, highest_level));

        // A new cluster has level 0 until its first worker has joined.
        if (1..BASE).contains(&level) {
            let reason = "this release has no rollback to the one that wrote this directory; \
                          make a backup with that release, and start without --hold-upgrade";
            return Err(Error::NotReady {
                what: "holding the upgrade".into(),
                reason: reason.into(),
            });
        }
        self.permitted.hold(true);
        Ok(())
    }
}

/// Returns the highest level to which an entry of `log` raises its group; 0 if there is none.
fn highest_level(log: &RecoveredStream) -> u32 {
    let mut highest = 0;
    for entry in log.entries.values().filter_map(|bytes| frame::decode::<Entry>(bytes).ok()) {
        let EntryPayload::Normal(batch) = entry.payload else { continue };
        for request in batch.requests.iter() {
            if let Ok(GroupCommand::<()>::Raise(level)) = GroupCommand::decode(&request.command) {
                highest = highest.max(level);
            }
        }
    }
    highest
}
