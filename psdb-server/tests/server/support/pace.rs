//! Tells clients that write during a long test how fast to write, and when to stop.
//!
//! Most of such a test waits for elections and heartbeats. Clients at full speed would keep all
//! processors busy meanwhile. So they pause between writes, except during the steps that have to
//! meet writes in progress, such as the stop of a node or the move of a replica.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::faults::pass;

/// The time between two writes of a client that does not hurry.
const PAUSE: Duration = Duration::from_millis(50);

/// The speed of some clients. Clones control the same clients.
#[derive(Clone, Default)]
pub(crate) struct Pace {
    is_hurried: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
}

impl Pace {
    /// Lets the clients write without a pause while `step` runs.
    pub(crate) async fn hurry_during<T>(&self, step: impl Future<Output = T>) -> T {
        self.is_hurried.store(true, Ordering::Relaxed);
        // Pauses that have begun end within this time.
        pass(PAUSE).await;
        let result = step.await;
        self.is_hurried.store(false, Ordering::Relaxed);
        result
    }

    /// How long a client waits before its next write, if it waits at all.
    pub(crate) fn pause(&self) -> Option<Duration> {
        (!self.is_hurried.load(Ordering::Relaxed)).then_some(PAUSE)
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}
