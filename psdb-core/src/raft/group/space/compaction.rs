//! Returns the disk space that a replica does not need: that of its page file, and that of the
//! entries which `log::retention` keeps for members that are behind.
//!
//! Invariant: an entry is purged here only if every other member has just said that it has it. So
//! no member needs a snapshot because of a compaction, whichever replica leads next.
//!
//! **See also:** `state::compactor` for the page file.

use std::time::Duration;

use crate::raft::engine::Metrics;
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::group::{Group, Parts};
use crate::raft::network::message::RaftReply;
use crate::raft::state::compactor::Hindrance;
use crate::raft::state::integrity::Grade;
use crate::raft::state::state_machine::{StateError, StateMachine};
use crate::transport::BoxFuture;
use crate::types::{LogIndex, Result};

/// An idle replica takes no checkpoints to free fewer bytes of its log.
const IDLE_LOG_BYTES: u64 = 256 << 10;
/// How long the other members, and each step of the engine, may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a replica is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// It has little to do. Only a large gain is worth the work.
    Idle,
    /// A user has asked for it.
    Asked,
}

impl<S: StateMachine> Group<S> {
    /// Compacts this replica. If it was asked, returns why unused space is left. Fails if its page
    /// file is damaged or cannot be written.
    pub(crate) fn compact(&self, occasion: Occasion) -> BoxFuture<'_, Result<Option<Hindrance>>> {
        self.0.compact(occasion)
    }
}

impl Parts {
    fn compact(&self, occasion: Occasion) -> BoxFuture<'_, Result<Option<Hindrance>>> {
        Box::pin(async move {
            let hindrance = self.compact_files(occasion).await.unwrap_or_else(|error| {
                self.applier.note_error(&error);
                None
            });
            let damage = self.applier.integrity().damage().map(|damage| damage.error);
            self.applier.failure().or(damage).map_or(Ok(hindrance), Err)
        })
    }

    /// The log is last, because a repair may need it if the compactor finds damage.
    async fn compact_files(&self, occasion: Occasion) -> Result<Option<Hindrance>, StateError> {
        let (hindrance, least_bytes) = match occasion {
            Occasion::Idle => {
                self.compactor.compact_idle().await.map(|()| (None, IDLE_LOG_BYTES))?
            }
            Occasion::Asked => (self.compactor.compact_now().await?, 0),
        };
        self.purge_log(least_bytes).await?;
        Ok(hindrance)
    }

    /// Purges the entries that all members have, if these are more than `least_bytes`.
    async fn purge_log(&self, least_bytes: u64) -> Result<(), StateError> {
        let is_worth =
            |last: LogIndex| last.0 > 0 && self.log.first_within(last, u64::MAX, least_bytes).0 > 0;
        // A nearly full disk has its own rules for the log.
        let is_usual = self.applier.integrity().grade() == Grade::Whole && !self.log.is_disk_full();
        if !is_usual || !is_worth(self.applier.applied()) {
            return Ok(());
        }
        let Some(LogIndex(last)) = self.common_entry().await.filter(|last| is_worth(*last)) else {
            return Ok(());
        };

        if !self.log.may_purge(last) {
            self.applier.checkpoint_again(2).await?;
        }
        // The engine purges only up to a checkpoint that it has asked for.
        if self.raft.checkpoint().await.is_ok()
            && self.until(|metrics| metrics.snapshot.is_some_and(|id| id.index >= last)).await
            && self.raft.purge(last).await.is_ok()
        {
            self.until(|metrics| metrics.purged.is_some_and(|id| id.index >= last)).await;
        }
        Ok(())
    }

    /// Returns the last applied entry that all members have. `None` while one does not answer, or
    /// is on its way to a new worker.
    async fn common_entry(&self) -> Option<LogIndex> {
        let members = RoleWatch::new(&self.raft).now().members;
        if members.nodes().count() != members.voter_ids().count() {
            return None;
        }
        let mut last = self.applier.applied().0;
        for (_, reply) in self.ask_voters(&members, STEP_TIMEOUT).await {
            let RaftReply::PeerStatus(peer) = reply? else { return None };
            last = last.min(peer.committed?.index);
        }
        Some(LogIndex(last))
    }

    /// Waits briefly for a status of the engine. Returns whether it came.
    async fn until(&self, condition: impl FnMut(&Metrics) -> bool) -> bool {
        let mut metrics = self.raft.metrics();
        let reached = async { metrics.wait_for(condition).await.is_ok() };
        self.options.env.timeout(STEP_TIMEOUT, reached).await.unwrap_or(false)
    }
}
