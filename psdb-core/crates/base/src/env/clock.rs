//! The wall clock: that of the system, or a simulated one that follows tokio's time.
//!
//! A simulated clock begins at a fixed time, and adds the time that has passed on tokio's monotonic
//! clock. On a paused runtime this is simulated time, which is equal in every run.
//!
//! **See also:** [`Instant`], for monotonic time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::Instant;
use crate::types::Timestamp;

/// The time at which a simulation begins: 2026-01-01T00:00:00Z.
pub const SIMULATED_ORIGIN: Timestamp = Timestamp(1_767_225_600_000);

/// A source of wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    source: TimeSource,
}

#[derive(Clone, Copy, Debug)]
enum TimeSource {
    System,
    Simulated { started: Instant },
}

impl Clock {
    /// The operating system's clock.
    pub fn system() -> Clock {
        Clock { source: TimeSource::System }
    }

    /// A clock that shows [`SIMULATED_ORIGIN`] now and follows tokio's time.
    pub fn simulated() -> Clock {
        Clock { source: TimeSource::Simulated { started: Instant::now() } }
    }

    pub(super) fn is_simulated(&self) -> bool {
        matches!(self.source, TimeSource::Simulated { .. })
    }

    /// The present time. If the system's clock is set before 1970, it is the beginning of 1970.
    pub fn now(&self) -> Timestamp {
        match self.source {
            TimeSource::System => {
                let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
                Timestamp(millis(since_epoch.unwrap_or_default()))
            }
            TimeSource::Simulated { started } => {
                let elapsed = Instant::now().elapsed_since(started);
                Timestamp(SIMULATED_ORIGIN.as_millis() + millis(elapsed))
            }
        }
    }
}

/// The duration in whole milliseconds. 584 million years fit into the result.
fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
