//! The states that this worker keeps for snapshots, until their clients close them or are silent
//! for a minute.
//!
//! Invariant: a state is never replaced, because its client may have checked it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::env::Instant;
use crate::env::lock::{Mutex, rank};
use crate::types::{DatabaseId, Error, Result, ShardId};
use crate::worker::write::intent_wait::IndexedView;

/// How long an unused state is kept.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The kept states, by the number of the snapshot and the shard.
#[derive(Default)]
pub(in crate::worker) struct PinnedStates(
    Mutex<BTreeMap<(u64, ShardId), Pinned>, rank::PinnedStates>,
);

struct Pinned {
    state: IndexedView,
    /// Only these form a consistent snapshot with those of the other shards.
    databases: Vec<DatabaseId>,
    used: Instant,
}

impl PinnedStates {
    /// Keeps a state, unless one is kept under this key. Returns the kept one.
    pub(super) fn pin(
        &self,
        key: (u64, ShardId),
        (state, databases): (IndexedView, Vec<DatabaseId>),
        limit: usize,
        used: Instant,
    ) -> Result<IndexedView> {
        let mut all = self.0.lock();
        if all.len() >= limit {
            let what = format!("shard {} (snapshots)", key.1);
            return Err(Error::Overloaded { what, waiting: all.len() as u64, limit: limit as u64 });
        }
        Ok(all.entry(key).or_insert(Pinned { state, databases, used }).state.clone())
    }

    /// The kept state, if it has these databases.
    pub(super) fn get(
        &self,
        key: (u64, ShardId),
        databases: &[DatabaseId],
        now: Instant,
    ) -> Result<IndexedView> {
        let mut all = self.0.lock();
        let has_all = |pinned: &&mut Pinned| {
            databases.iter().all(|database| pinned.databases.contains(database))
        };
        let Some(pinned) = all.get_mut(&key).filter(has_all) else {
            return Err(Error::CursorExpired { what: format!("shard {}", key.1) });
        };
        pinned.used = now;
        Ok(pinned.state.clone())
    }

    /// Drops the state of a snapshot.
    pub(super) fn unpin(&self, key: (u64, ShardId)) {
        let unpinned = self.0.lock().remove(&key);
        drop(unpinned);
    }

    /// Drops the states that were not used for too long, or with `None` all.
    pub(in crate::worker) fn sweep(&self, now: Option<Instant>) {
        let is_over = |_: &_, pinned: &mut Pinned| {
            now.is_none_or(|now| now.elapsed_since(pinned.used) >= IDLE_TIMEOUT)
        };
        let over: Vec<_> = self.0.lock().extract_if(.., is_over).collect();
        drop(over);
    }
}
