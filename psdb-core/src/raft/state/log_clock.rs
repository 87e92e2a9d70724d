//! Finds the jumps of the wall clock between two entries of the log.
//!
//! Sessions and receipts become old by the times in the log. A clock that jumps ahead, or a new
//! leader whose clock is ahead, would make a group forget writes that may still be retried. So each
//! replica counts on from the time of the last entry with its monotonic clock. If the leader's wall
//! clock is ahead of that, its next entry begins with [`GroupCommand::ClockJump`].
//!
//! Invariant: a jump is never measured too small, because an entry is applied after its time was
//! read. If it is too large, writes are only remembered for longer.
//!
//! **Not supported:** a jump between the last entry before a replica stops and its next start.
//! Only the wall clock tells how long the replica was stopped.
//!
//! [`GroupCommand::ClockJump`]: super::level::GroupCommand::ClockJump

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::EntryPayload;

use crate::env::wall_clock::MOST_APART;
use crate::env::{Env, Instant};
use crate::raft::engine::Entry;
use crate::types::Timestamp;

/// A clock that begins with the wall clock, is set by each new entry, and runs with the monotonic
/// clock.
pub(super) struct LogClock {
    started: Instant,
    /// The last index of the log at the start.
    old_end: Option<u64>,
    /// What the clock would have shown at the start.
    time_at_start: AtomicU64,
}

impl LogClock {
    pub(super) fn new(env: &Env, old_end: Option<u64>) -> LogClock {
        LogClock { time_at_start: AtomicU64::new(env.now().0), started: env.instant(), old_end }
    }

    /// Sets the clock by entries that are applied `now`.
    pub(super) fn set(&self, entries: &[Entry], now: Instant) {
        let new = entries.iter().rev().take_while(|entry| Some(entry.log_id.index) > self.old_end);
        for entry in new {
            if let EntryPayload::Normal(batch) = &entry.payload {
                return self.time_at_start.store(self.at_start(batch.time, now), Ordering::Relaxed);
            }
        }
    }

    /// By how many milliseconds a wall clock that shows `time` is ahead, if it has jumped.
    pub(super) fn jump(&self, time: Timestamp, now: Instant) -> Option<u64> {
        let own = self.time_at_start.load(Ordering::Relaxed);
        let ahead = self.at_start(time, now).saturating_sub(own);
        (ahead > MOST_APART.as_millis() as u64).then_some(ahead)
    }

    fn at_start(&self, time: Timestamp, now: Instant) -> u64 {
        time.0.saturating_sub(now.elapsed_since(self.started).as_millis() as u64)
    }
}
