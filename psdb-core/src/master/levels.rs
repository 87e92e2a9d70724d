//! Makes a request to the masters wait for the feature that it needs.
//!
//! **See also:** `raft::state::level` for the levels; `master/conditions.rs`, which permits a level
//! when all workers understand it.

use std::time::Duration;

use super::Core;
use super::service::Answer;
use crate::raft::Obstacle;
use crate::types::Feature;

impl Core {
    /// Waits until the masters' group has `feature`, for a request that may take `timeout`.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NotReady`], with the node that is in the way.
    pub(super) async fn require(&self, feature: Feature, timeout: Duration) -> Answer<()> {
        if self.group.supports(feature) {
            return Ok(());
        }
        let (level, what) = (feature.level(), feature.what());
        if let Some(older @ Obstacle::Older(_)) = self.worker_obstacle(level) {
            return Err(older.refusal(what));
        }
        // Before the first worker has joined, no report permits a level. That worker may be of an
        // earlier release, so the group goes only as far as this request needs.
        if self.group.state().workers().next().is_none() {
            self.permitted.allow(level);
        }

        let obstacle = match self.group.reach_level(level, timeout).await {
            Ok(()) => return Ok(()),
            Err(Obstacle::Unconfirmed) => self.worker_obstacle(level),
            Err(obstacle) => Some(obstacle),
        };
        Err(obstacle.unwrap_or(Obstacle::Unconfirmed).refusal(what))
    }

    /// Returns the worker that keeps the cluster from `level`, an older one before a silent one.
    fn worker_obstacle(&self, level: u32) -> Option<Obstacle> {
        let metadata = self.group.state();
        let mut silent = None;
        for worker in metadata.workers() {
            let name = format!("worker '{}'", worker.name);
            match self.reported_level(&worker.name) {
                Some(reported) if reported < level => return Some(Obstacle::Older(name)),
                Some(_) => {}
                None => silent = Some(Obstacle::Silent(name)),
            }
        }
        silent
    }
}
