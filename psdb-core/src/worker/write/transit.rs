//! Answers the requests with which the masters move a database to other shards.
//!
//! **See also:** `shard::transit` for the state, `master::resharding` for the order of the steps.

use std::time::Duration;

use crate::env::Instant;
use crate::protocol::{TransitRequest, TransitResponse};
use crate::raft::Group;
use crate::shard::{Command, Shard};
use crate::worker::Core;
use crate::worker::service::{Answer, database_changed};

/// How often a request that a fence holds up looks whether that has ended.
const FENCE_INTERVAL: Duration = Duration::from_millis(5);

impl Core {
    pub(in crate::worker) async fn transit(
        &self,
        replica: &Group<Shard>,
        request: TransitRequest,
        timeout: Duration,
    ) -> Answer<TransitResponse> {
        Ok(match request {
            TransitRequest::Step(step) => {
                database_changed(replica, &Command::Transit(Box::new(step)), timeout).await?;
                TransitResponse::Done
            }
            TransitRequest::Unsent { database, most, after } => {
                replica.read_barrier(timeout).await?;
                let (applied, state) = replica.whole_state_at()?;
                let read = move || state.unsent(database, applied, after.as_ref(), most as usize);
                TransitResponse::Unsent(self.env.blocking(read).await?)
            }
            TransitRequest::Checkpoint => {
                replica.read_barrier(timeout).await?;
                replica.checkpoint_if_alone().await?;
                TransitResponse::Done
            }
            TransitRequest::Totals(database) => {
                replica.read_barrier(timeout).await?;
                TransitResponse::Totals(replica.whole_state()?.database(database)?.totals())
            }
        })
    }

    /// Waits until a request that has met a fence may try again, but not beyond `deadline`.
    pub(in crate::worker) async fn await_fence(&self, replica: &Group<Shard>, deadline: Instant) {
        loop {
            self.env.sleep(FENCE_INTERVAL).await;
            if self.env.instant() >= deadline || !replica.look(Shard::has_fence).1 {
                return;
            }
        }
    }
}
