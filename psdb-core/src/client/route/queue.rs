//! Waits for a turn in the wait queue of a shard.
//!
//! The caller keeps its place only while it asks. So the places of a client that has died end
//! together, and not one after the other.
//!
//! **See also:** `worker::write::wait_queues`.

use super::router::RouterCore;
use crate::env::Instant;
use crate::protocol::shard_calls::Queue;
use crate::types::{Result, ShardId};

impl RouterCore {
    /// Waits until other writers leave some documents to the caller, but for at most half of its
    /// time. Without its turn it only has to try more often.
    pub(crate) async fn await_turn(
        &self,
        shard: ShardId,
        wanted: Queue,
        deadline: Instant,
    ) -> Result<()> {
        let Queue { holder, documents, time, drains } = wanted;

        let end_of_wait = self.deadline(self.time_left(deadline) / 2);
        loop {
            let queue = Queue { holder, documents: documents.clone(), time, drains };
            if self.ask_shard(shard, queue, deadline).await? || self.has_passed(end_of_wait) {
                return Ok(());
            }
        }
    }
}
