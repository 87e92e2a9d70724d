//! Reads the log of a running node again and again, and has damaged segments replaced.
//!
//! ```text
//! pause ─► scrub ─► damage ─► all replicas take a checkpoint; the log evacuates the segment
//! ```
//! The replicas have applied the damaged entries, or have them in memory. After the checkpoints no
//! start needs them. So this works without peers.
//!
//! **See also:** `repair`, which takes the checkpoints, and purges an entry that a follower needs.

use std::time::Duration;

use super::LogHome;
use super::repairs::Repairs;
use crate::env::Env;
use crate::storage::Wal;
use crate::storage::wal::{DamagedSegment, LogPosition};

/// How many bytes one step of a scrub reads.
const STEP_BYTES: u64 = 256 << 10;
/// The pause between two steps of an evacuation.
const EVACUATION_PAUSE: Duration = Duration::from_millis(5);
/// The same on a nearly full disk, where it may have to wait for space.
const FULL_DISK_PAUSE: Duration = Duration::from_millis(500);

impl LogHome {
    /// Starts the scrub of the log, unless it runs.
    pub(in crate::raft) fn begin_log_scrub(&self) {
        let scrub = || run(self.env.clone(), self.wal.clone(), self.repairs.clone());
        self.log_scrub.get_or_init(|| self.env.spawn(scrub()));
    }
}

async fn run(env: Env, wal: Wal, repairs: Repairs) {
    // A node that is restarted often still scrubs.
    let mut pause = repairs.scrub_pause() / 2;
    loop {
        let _elapsed = env.timeout(pause, repairs.log_suspicion().notified()).await;
        pause = repairs.scrub_pause();

        while let Some(damaged) = find_damage(&env, &wal, &repairs).await {
            repairs.log_damaged(&damaged.error);
            loop {
                match wal.evacuate(&damaged).await {
                    Ok(true) => break,
                    Ok(false) if wal.room().is_nearly_full() => env.sleep(FULL_DISK_PAUSE).await,
                    Ok(false) => env.sleep(EVACUATION_PAUSE).await,
                    // The log is closed, or the replicas report its failure.
                    Err(_) => return,
                }
            }
            repairs.log_repaired();
            // A disk on which every read fails must not be rewritten all the time.
            env.sleep(pause.min(Duration::from_secs(10))).await;
        }
    }
}

/// Reads the whole log, slowly.
async fn find_damage(env: &Env, wal: &Wal, repairs: &Repairs) -> Option<DamagedSegment> {
    let mut next = Some(LogPosition::default());
    // Writes may be faster than the scrub. It ends with what the log had when it began.
    let mut left = wal.stats().segments;
    while let Some(from) = next.filter(|_| left > 0) {
        let _turn = repairs.scrub_turn().lock().await;
        let (bytes, rest) = match wal.scrub(from, STEP_BYTES).await {
            Ok(step) => step,
            Err(damaged) => return Some(damaged),
        };
        env.sleep(Repairs::scrub_time(bytes)).await;
        left -= u64::from(rest.is_some_and(LogPosition::begins_segment));
        next = rest;
    }
    None
}
