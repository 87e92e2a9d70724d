//! Answers a client that asks for its turn in the wait queue.
//!
//! ```text
//! Queue ─► "queued" after a moment ─► Queue ─► ... ─► its turn, for at most two seconds
//!          └─ no further request: the place ends
//! ```

use std::time::Duration;

use super::{Transactions, check_reads};
use crate::protocol::{MAX_HOLD, Reads, TransactionResponse};
use crate::raft::Group;
use crate::shard::{Shard, ShardView};
use crate::types::ShardId;
use crate::worker::service::Answer;
use crate::worker::write::wait_queues::{Standing, drain};

/// How long one request waits for its turn.
const POLL_TIME: Duration = Duration::from_millis(250);
/// How long a place lasts between two requests.
const GRACE: Duration = Duration::from_millis(500);

/// What a client asks for.
pub(super) struct Wanted {
    pub(super) holder: u64,
    pub(super) documents: Vec<Reads>,
    pub(super) time: Duration,
    pub(super) drains: bool,
}

impl Transactions {
    pub(super) async fn queue(
        &self,
        place @ (shard, replica): (ShardId, &Group<Shard>),
        Wanted { holder, documents, time, drains }: Wanted,
        timeout: Duration,
    ) -> Answer<TransactionResponse> {
        check_reads(&documents)?;
        if !replica.leads() {
            replica.read_barrier(timeout).await?;
        }

        let (env, client) = (&self.env, (shard, holder));
        let patience = POLL_TIME.min(timeout / 2);
        let end_of_wait = env.instant() + patience;
        self.wait_queues.enter(env, client, &documents, end_of_wait + GRACE);
        loop {
            let left = end_of_wait.elapsed_since(env.instant());
            match self.wait_queues.standing(client, end_of_wait + GRACE) {
                // Without a place in the wait queue, its caller only has to try more often.
                Standing::HasTurn | Standing::Outside => return Ok(TransactionResponse::Done),
                Standing::Behind(mut advanced) if !left.is_zero() => {
                    let _or_ended = env.timeout(left, advanced.changed()).await;
                }
                Standing::Behind(_) => return Ok(TransactionResponse::Queued),
                Standing::First => break,
            }
        }

        if drains {
            self.wait_queues.grant_turn(client, env.instant() + MAX_HOLD);
            let drained =
                self.await_writes(place, &documents, timeout.saturating_sub(patience)).await;
            drained.inspect_err(|_| self.wait_queues.release(shard, holder))?;
        }
        self.wait_queues.grant_turn(client, env.instant() + time.min(MAX_HOLD));
        Ok(TransactionResponse::Done)
    }

    /// Waits for the writes and the prepared transactions that are under way to these documents.
    async fn await_writes(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        documents: &[Reads],
        timeout: Duration,
    ) -> Answer<()> {
        drain(replica, timeout).await?;
        let deadline = self.intents.end_of_wait(timeout);
        let lock = |state: ShardView| {
            let mut records = state.intents().iter().rev();
            let found = records.find(|it| documents.iter().any(|held| it.may_lock(held)));
            found.map(|record| record.stored.index)
        };
        while let Some(record) = lock(replica.whole_state()?) {
            self.intents.after_intent(shard, replica, record, deadline).await?;
        }
        Ok(())
    }
}
