//! Keeps the consistent snapshots that are being taken for the callers of a client.
//!
//! **See also:** `shared_snapshots`, which begins and joins them.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{Shared, WeakShared};

use crate::env::lock::{Mutex, rank};
use crate::env::task::RuntimeId;
use crate::sorted::SortedMap;
use crate::transport::BoxFuture;
use crate::types::{DatabaseId, Result, ShardId};

/// The databases of each shard, and the runtime of the callers.
pub(crate) type RoundKey = (SortedMap<ShardId, Vec<DatabaseId>>, RuntimeId);
/// Returns a `ClusterSnapshot`, which belongs to a higher layer.
pub(crate) type Taking = BoxFuture<'static, Result<Arc<dyn Any + Send + Sync>>>;

/// The rounds that are not over, the oldest first.
#[derive(Default)]
pub(crate) struct SnapshotRounds(Mutex<Vec<Round>, rank::SharedSnapshots>);

/// One snapshot. It is a task, so it does not depend on the caller that has begun it.
struct Round {
    key: RoundKey,
    /// The task has the only other reference.
    has_begun: Arc<AtomicBool>,
    taking: WeakShared<Taking>,
}

impl SnapshotRounds {
    /// The newest round that is not over, and whether it has begun.
    pub(crate) fn newest(&self, key: &RoundKey) -> Option<(Shared<Taking>, bool)> {
        let mut rounds = self.0.lock();
        rounds.retain(|round| Arc::strong_count(&round.has_begun) > 1);
        let round = rounds.iter().rfind(|round| round.key == *key)?;
        Some((round.taking.upgrade()?, round.has_begun.load(Ordering::SeqCst)))
    }

    /// Adds a round. Its task sets `has_begun` before its first request.
    pub(crate) fn add(&self, key: RoundKey, has_begun: Arc<AtomicBool>, round: &Shared<Taking>) {
        if let Some(taking) = round.downgrade() {
            self.0.lock().push(Round { key, has_begun, taking });
        }
    }
}
