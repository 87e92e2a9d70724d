//! Makes a running replica independent of the damaged entries in its log.
//!
//! A checkpoint does that for its next start. A follower that needs such an entry gets a snapshot:
//! the leader purges the entry, and until then its messages to that follower count as failed. The
//! engine would not purge an entry while it is sending it.
//!
//! **See also:** `home::log_scrub`, which finds the damage.

use super::{Repairer, SHORTEST_RETRY_PAUSE};
use crate::raft::state::integrity::Grade;
use crate::types::LogIndex;

impl Repairer {
    /// Takes a checkpoint whenever the log is found damaged.
    pub(super) async fn cover_damaged_log(&self) {
        let mut damage = self.repairs.log_damage();
        while damage.changed().await.is_ok() {
            // An entry that is under way may be in the damaged part, too.
            let end = LogIndex(self.log.last_index().unwrap_or(0));
            loop {
                let is_last = self.applier.applied() >= end.min(self.status().last_log);
                let is_halted = self.applier.integrity().grade() == Grade::Halted;
                if !is_halted && self.include_new_pages().await && is_last {
                    break;
                }
                self.env.sleep(SHORTEST_RETRY_PAUSE).await;
            }
        }
    }

    /// Purges each entry that a follower needs, and that cannot be read.
    pub(super) async fn purge_damaged_entries(&self) {
        let mut damaged = self.links.damaged_entry.subscribe();
        while let Ok(index) = damaged.wait_for(Option::is_some).await.map(|index| *index) {
            // In a status, index 0 also means that nothing is purged.
            let index = LogIndex(index.unwrap_or(0).max(1));
            self.repairs.log_suspicion().notify_one();

            // Only a committed entry can be purged. Another leader has this one, or replaces it.
            let _abstention = (self.status().applied < index).then(|| self.elections.abstain());
            loop {
                let status = self.status();
                let asked = if status.purged >= index {
                    break;
                } else if status.snapshot >= index {
                    self.raft.purge(index.0).await
                } else if status.applied >= index {
                    self.raft.checkpoint().await
                } else if status.last_log < index {
                    break;
                } else {
                    Ok(())
                };
                if asked.is_err() {
                    return;
                }
                self.env.sleep(self.links.pause).await;
            }
            self.links
                .damaged_entry
                .send_if_modified(|last| last.take_if(|last| *last <= index.0).is_some());
        }
    }
}
