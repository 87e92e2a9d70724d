//! Answers the requests with which the masters move a database to other shards, and keeps clients
//! of release 0.1.2 from the requests that they would get wrong afterwards.
//!
//! **See also:** `shard::transit` for the state, `master::resharding` for the order of the steps.

use std::time::Duration;

use super::Core;
use super::service::{Answer, database_changed};
use crate::env::Instant;
use crate::protocol::{
    DatabaseNote, ShardEnvelope, ShardRequest, TransactionRequest, TransitRequest, TransitResponse,
};
use crate::raft::Group;
use crate::shard::{Command, Shard};
use crate::types::{Error, Feature, Result, ShardId};

/// How often a request that a fence holds up looks whether that has ended.
const FENCE_INTERVAL: Duration = Duration::from_millis(5);
/// Why an old client is refused.
const RESHARDED: &str = "the database was resharded";
const GROWN: &str = "the cluster has got more shards";

impl Core {
    pub(super) async fn transit(
        &self,
        replica: &Group<Shard>,
        request: TransitRequest,
        timeout: Duration,
    ) -> Answer<TransitResponse> {
        Ok(match request {
            TransitRequest::Step(step) => {
                replica.require(Feature::Resharding, timeout).await?;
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
    pub(super) async fn await_fence(&self, replica: &Group<Shard>, deadline: Instant) {
        loop {
            self.env.sleep(FENCE_INTERVAL).await;
            if self.env.instant() >= deadline || !replica.look(Shard::has_fence).1 {
                return;
            }
        }
    }
}

/// Refuses a request of a client before release 0.1.3 that may be applied twice. Such a client asks
/// no former shard for the answer to an idempotency key. And it looks for the outcome of a
/// transaction among all shards that the cluster has now.
pub(super) fn check_old_client(
    (shard, replica): (ShardId, &Group<Shard>),
    ShardEnvelope { request, options }: &ShardEnvelope,
) -> Result<()> {
    let has_key = options.owner.is_some_and(|owner| owner.has_key);
    let is_elsewhere = |key: u64| {
        let homes = replica.look(Shard::key_homes).1;
        homes
            .and_then(|homes| key.checked_rem(homes.into()))
            .is_some_and(|it| it != u64::from(shard.0))
    };
    let cause = match request {
        // A client of 0.1.1 does not say whether a write has a key.
        ShardRequest::Write { database, .. } | ShardRequest::Change { database, .. } => {
            replica.look(|it| it.has_former_layout(*database)).1.then_some(RESHARDED)
        }
        ShardRequest::Commit(commit) if has_key => {
            replica.look(|it| it.has_former_layout(commit.database)).1.then_some(RESHARDED)
        }
        ShardRequest::Transaction(request) => match &**request {
            TransactionRequest::Outcome { name, .. } => is_elsewhere(*name).then_some(GROWN),
            TransactionRequest::Prepare { part, .. } => {
                let receipt =
                    part.receipt.iter().find(|it| DatabaseNote::decode(&it.note).is_none());
                receipt.is_some_and(|it| is_elsewhere(it.name)).then_some(GROWN)
            }
            _ => None,
        },
        _ => None,
    };
    cause.map_or(Ok(()), |cause| {
        let reason = format!("{cause}; build the program with a later release than 0.1.2");
        Err(Error::NotReady {
            what: "a request of this client with an idempotency key".into(),
            reason,
        })
    })
}
