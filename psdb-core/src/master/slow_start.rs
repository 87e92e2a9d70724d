//! Lets the workers start slowly after an upgrade of all nodes at once.
//!
//! A worker that is missing then most likely waits for its new program, and has all its data. To
//! rebuild its replicas would load the other workers for nothing. So a master that has started on
//! the data of an earlier release replaces no worker until all have sent heartbeats, or [`LIMIT`]
//! has passed. Draining a worker is not delayed.
//!
//! This is not stored, since the earlier release may still have to open the directory. A master
//! that starts again on the upgraded data does not wait.
//!
//! **See also:** `mover`, which replaces dead workers.

use std::time::Duration;

use crate::env::Instant;

/// How long after the upgrade the masters wait for a worker at most.
const LIMIT: Duration = Duration::from_hours(1);

/// Whether a master still waits for workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlowStart {
    /// The masters' group has the level of an earlier release. This time does not count, since a
    /// majority of the masters may be missing.
    BeforeRaise,
    /// The group was raised at this time.
    Since(Instant),
    /// Dead workers are replaced as usual.
    Over,
}

impl SlowStart {
    /// Returns the state at `now`. `is_complete` says whether all workers send heartbeats.
    pub(super) fn at(self, now: Instant, is_raised: bool, is_complete: bool) -> SlowStart {
        match self {
            SlowStart::BeforeRaise if is_raised => SlowStart::Since(now),
            SlowStart::Since(raised) if is_complete || now.elapsed_since(raised) >= LIMIT => {
                SlowStart::Over
            }
            unchanged => unchanged,
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the wait ends with the last worker or at its limit, and never begins again.

    use super::*;
    use crate::env::{Env, SimDisk};

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_workers_ends() {
        let started = Env::simulated(1, SimDisk::volatile()).instant();
        let raised = started + LIMIT * 2;
        assert_eq!(SlowStart::BeforeRaise.at(raised, false, false), SlowStart::BeforeRaise);

        let waiting = SlowStart::BeforeRaise.at(raised, true, false);
        assert_eq!(waiting.at(raised + LIMIT / 2, true, false), SlowStart::Since(raised));
        assert_eq!(waiting.at(raised + LIMIT / 2, true, true), SlowStart::Over);
        assert_eq!(waiting.at(raised + LIMIT, true, false), SlowStart::Over);
        assert_eq!(SlowStart::Over.at(raised, true, false), SlowStart::Over);
    }
}
