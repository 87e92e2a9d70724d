//! Waits for the level of a shard, to tell when an upgrade is finished.
//!
//! A client needs no level for anything else: a node refuses a request until its group has the
//! feature for it.
//!
//! **See also:** `types::feature` for the features and their levels.

use std::time::Duration;

use super::router::RouterCore;
use crate::env::Instant;
use crate::protocol::shard_calls;
use crate::types::{Error, Outcome, Result, ShardId};

/// The pause between two questions to a group whose level is about to rise.
const RAISE_PAUSE: Duration = Duration::from_millis(100);

impl RouterCore {
    /// Waits until a shard has followed the masters to their `level`.
    pub(crate) async fn await_level(
        &self,
        shard: ShardId,
        level: u32,
        deadline: Instant,
    ) -> Result<()> {
        // The question writes nothing, whether it has arrived or not.
        let ask = || self.ask_shard(shard, shard_calls::GetLevel {}, deadline);
        while ask().await.map_err(Error::not_applied)? < level {
            if self.time_left(deadline) < 2 * RAISE_PAUSE {
                let reason = "the masters have finished it; start all workers with the new \
                              program, and repeat the command";
                return Err(Error::Unavailable {
                    what: format!("the upgrade of shard {shard}"),
                    reason: reason.into(),
                    outcome: Outcome::Unknown,
                });
            }
            self.env().sleep(RAISE_PAUSE).await;
        }
        Ok(())
    }
}
