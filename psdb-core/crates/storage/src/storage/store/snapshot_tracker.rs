//! `SnapshotTracker`: which states of a store snapshots still show, and which pages they see.
//!
//! Snapshots divide time into eras: an era is the time between two snapshots. A page that was made
//! in era `b` and freed in era `f` is seen by the snapshots of the eras from `b` to `f - 1`.
//!
//! The file does not say in which era a page was made. But it has the page's generation, and a
//! snapshot sees no page of a later generation than its own. So the birth of a page has to be
//! remembered only while an earlier snapshot of the same generation exists.
//!
//! **See also:** `snapshot` for what a snapshot shows; `freelist` for the pages that wait.

use std::sync::Arc;

use crate::env::lock::{Mutex, rank};

/// Counts the eras and the snapshots of one store.
#[derive(Debug, Default)]
pub(in crate::storage) struct SnapshotTracker(Mutex<TrackerState, rank::Eras>);

#[derive(Debug, Default)]
struct TrackerState {
    /// The number of eras that have ended.
    ended: u64,
    /// The snapshots that exist, the oldest first.
    live: Vec<Taken>,
}

/// When a snapshot was taken.
#[derive(Clone, Copy, Debug)]
struct Taken {
    /// The era that it has ended.
    era: u64,
    /// The generation of the pages that the writer made at that time.
    generation: u64,
}

/// When a page was part of the trees. No snapshot sees a page with the default value.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::storage) struct Lifetime {
    pub(in crate::storage) generation: u64,
    /// The era in which the page was made; 0 if that is not known.
    pub(in crate::storage) birth: u64,
    /// The era in which it was freed.
    pub(in crate::storage) freed: u64,
}

/// The writer's era, and the snapshots that existed when its change began.
#[derive(Debug)]
pub(in crate::storage) struct Era {
    pub(in crate::storage) current: u64,
    snapshots: Vec<Taken>,
}

impl SnapshotTracker {
    /// Returns the current era.
    pub(in crate::storage) fn now(&self) -> Era {
        let state = self.0.lock();
        Era { current: state.ended + 1, snapshots: state.live.clone() }
    }

    /// Makes `era` the current one. Returns whether a snapshot was taken or dropped since.
    pub(in crate::storage) fn refresh(&self, era: &mut Era) -> bool {
        let state = self.0.lock();
        let has_changed = era.current != state.ended + 1 || era.snapshots.len() != state.live.len();
        if has_changed {
            era.current = state.ended + 1;
            era.snapshots.clone_from(&state.live);
        }
        has_changed
    }

    /// Ends the current era, whose pages have `generation`. The pages that it shows are kept until
    /// the guard is dropped.
    pub(in crate::storage) fn keep(self: &Arc<Self>, generation: u64) -> EraGuard {
        let mut state = self.0.lock();
        state.ended += 1;
        let era = state.ended;
        state.live.push(Taken { era, generation });
        EraGuard { eras: self.clone(), era }
    }
}

impl Era {
    /// The era of the newest snapshot.
    pub(in crate::storage) fn newest_snapshot(&self) -> Option<u64> {
        self.snapshots.last().map(|taken| taken.era)
    }

    /// The generation in which the oldest snapshot was taken.
    pub(super) fn oldest_generation(&self) -> Option<u64> {
        self.snapshots.first().map(|taken| taken.generation)
    }

    /// Whether the snapshot of `era` exists.
    pub(in crate::storage) fn has_snapshot(&self, era: u64) -> bool {
        self.snapshots.binary_search_by_key(&era, |taken| taken.era).is_ok()
    }

    /// The era of the newest snapshot that sees a page.
    pub(in crate::storage) fn newest_to_see(&self, page: Lifetime) -> Option<u64> {
        // If the last snapshot before the freeing is too old to see the page, all others are too.
        let before = self.snapshots.partition_point(|taken| taken.era < page.freed);
        let last = self.snapshots[..before].last()?;
        (page.birth <= last.era && page.generation <= last.generation).then_some(last.era)
    }

    /// Whether only the birth of a page shows that one of the snapshots does not see it.
    pub(in crate::storage) fn needs_birth(&self, generation: u64, birth: u64) -> bool {
        let earlier = self.snapshots.partition_point(|taken| taken.generation < generation);
        self.snapshots.get(earlier).is_some_and(|taken| taken.era < birth)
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
        if let Ok(at) = state.live.binary_search_by_key(&self.era, |taken| taken.era) {
            state.live.remove(at);
        }
    }
}
