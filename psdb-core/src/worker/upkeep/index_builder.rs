//! Builds indexes on the shards that this worker leads.
//!
//! ```text
//! for each shard led here:  is an index incomplete?  propose its next batch, wait for it, pause
//! ```
//! The progress of an index is part of the shard's state. So a new leader continues where the last
//! one stopped, and a batch that is proposed twice does no harm. A batch is one log entry that
//! names no documents: every replica adds the next documents of its own state, and all states are
//! equal.
//!
//! While a shard has other writes, the builder pauses after every batch for as long as the batch
//! took. So these writes get at least half of the shard's time.
//!
//! **See also:** the masters decide which indexes there are; `service` receives their list.

use std::sync::Arc;
use std::time::Duration;

use crate::protocol::{IndexState, ShardResponse};
use crate::raft::{Group, ProposeError};
use crate::shard::Shard;
use crate::types::DatabaseId;
use crate::worker::{Core, Worker};

/// The fewest documents that one batch adds. Writes wait while it is applied, about 1 ms.
const MIN_BATCH_DOCUMENTS: u64 = 2_000;
/// The most documents that one batch adds. Writes wait about 10 ms.
const MAX_BATCH_DOCUMENTS: u64 = 20_000;
/// Between these two, a batch adds one in this many documents. A batch is a sorted run, and fewer
/// runs are merged faster.
const DOCUMENTS_PER_BATCHED: u64 = 100;
/// How often the builder checks for new work if it is not notified.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a batch may take.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause between two batches.
const MIN_PAUSE: Duration = Duration::from_millis(1);

/// Builds until the worker stops. A stop may interrupt a batch: a later leader proposes it again.
pub(in crate::worker) async fn run(core: Arc<Core>) {
    let _stopped = core.stop.unless(build(&core)).await;
}

impl Worker {
    /// Builds the indexes of the shards on which an earlier release has left an outdated one. It
    /// gives up if a batch fails. A short process would end before the builder looks for work.
    pub(crate) async fn renew_indexes(&self) {
        for replica in self.core.replicas.all().into_values() {
            if replica.look(Shard::has_outdated_index).1 {
                while build_batch(&self.core, &replica).await {}
            }
        }
    }
}

/// Fails if an index of the database is not complete, and the shard has no disk space to build it.
pub(in crate::worker) async fn check_room(
    replica: &Group<Shard>,
    database: DatabaseId,
    timeout: Duration,
) -> Result<ShardResponse, ProposeError> {
    replica.read_barrier(timeout).await?;
    let indexes = replica.look(|shard| shard.indexes(database)).1?;
    if indexes.iter().any(|index| index.state == IndexState::Building) {
        replica.check_room()?;
    }
    Ok(ShardResponse::Done)
}

async fn build(core: &Core) {
    loop {
        let mut built = false;
        for replica in core.replicas.all().into_values().filter(Group::leads) {
            built |= build_batch(core, &replica).await;
        }
        if !built {
            // Check again after the interval or a notification.
            let _told = core.env.timeout(CHECK_INTERVAL, core.upkeep.to_build.notified()).await;
        }
    }
}

/// Builds the next batch of an index of one shard; returns whether there was one.
async fn build_batch(core: &Core, replica: &Group<Shard>) -> bool {
    let (_, next) = replica.look(|shard| {
        let part = shard.totals().documents / DOCUMENTS_PER_BATCHED;
        shard.next_build(part.clamp(MIN_BATCH_DOCUMENTS, MAX_BATCH_DOCUMENTS) as u32)
    });
    let Some(command) = next else { return false };
    let before = replica.status().applied;
    let began = core.env.instant();
    if let Err(error) = replica.propose(None, &command, BATCH_TIMEOUT).await {
        tracing::debug!(group = %replica.id(), %error, "could not build a part of an index");
        return false;
    }
    let taken = core.env.instant().elapsed_since(began);

    core.env.sleep(MIN_PAUSE).await;
    let has_other_writes = replica.status().last_log.0 > before.0 + 1;
    if has_other_writes {
        core.env.sleep(taken.saturating_sub(MIN_PAUSE)).await;
    }
    true
}
