//! Makes a request to the masters wait for the level that it needs.
//!
//! **See also:** `raft::state::level` for the levels; `master/conditions.rs`, which permits a level
//! when all workers understand it.

use std::time::Duration;

use super::Core;
use super::service::Answer;
use crate::raft::Obstacle;

impl Core {
    /// Waits until the masters' group has `level`, for a request that may take `timeout`.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NotReady`] for `what`, with the node that is in the way.
    pub(super) async fn require_level(
        &self,
        level: u32,
        what: &str,
        timeout: Duration,
    ) -> Answer<()> {
        if self.group.level() >= level {
            return Ok(());
        }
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
