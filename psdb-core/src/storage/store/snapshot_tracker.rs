//! `SnapshotTracker`: which states of a store snapshots still show.
//!
//! Snapshots divide time into eras: an era is the time between two snapshots. A page that was made
//! in era `b` and freed in era `f` is seen by the snapshots of the eras from `b` to `f - 1`.
//!
//! **See also:** `snapshot` for what a snapshot shows.

use std::sync::Arc;

use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;

/// Counts the eras and the snapshots of one store.
#[derive(Debug, Default)]
pub(in crate::storage) struct SnapshotTracker(Mutex<State, rank::Eras>);

#[derive(Debug, Default)]
struct State {
    /// The number of eras that have ended.
    ended: u64,
    /// How many snapshots of each era exist.
    live: SortedMap<u64, usize>,
}

/// The writer's era, and the eras of the newest and the oldest snapshot.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct Era {
    pub(in crate::storage) current: u64,
    pub(in crate::storage) newest_snapshot: Option<u64>,
    pub(in crate::storage) oldest_snapshot: Option<u64>,
}

impl SnapshotTracker {
    /// Returns the current eras.
    pub(in crate::storage) fn now(&self) -> Era {
        let state = self.0.lock();
        Era {
            current: state.ended + 1,
            newest_snapshot: state.live.last_key_value().map(|(era, _)| *era),
            oldest_snapshot: state.live.first_key_value().map(|(era, _)| *era),
        }
    }

    /// Ends the current era. The pages that it shows are kept until the guard is dropped.
    pub(in crate::storage) fn keep(self: &Arc<Self>) -> EraGuard {
        let mut state = self.0.lock();
        state.ended += 1;
        let era = state.ended;
        *state.live.entry(era).or_default() += 1;
        EraGuard { eras: self.clone(), era }
    }
}

/// Keeps the pages of one era until it is dropped.
#[derive(Debug)]
pub(in crate::storage) struct EraGuard {
    eras: Arc<SnapshotTracker>,
    era: u64,
}

impl Drop for EraGuard {
    fn drop(&mut self) {
        let mut state = self.eras.0.lock();
        if let Some(count) = state.live.get_mut(&self.era) {
            *count -= 1;
            if *count == 0 {
                state.live.remove(&self.era);
            }
        }
    }
}
