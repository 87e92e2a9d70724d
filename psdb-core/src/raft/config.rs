//! The settings of a Raft group, each with its unit and its default.
//!
//! Invariant: the election timeout's lower end is more than twice the heartbeat interval, so that
//! one lost heartbeat starts no election ([`RaftConfig::validate`]).
//!
//! **See also:** [`WalOptions`](crate::storage::WalOptions) for the write-ahead log, which all
//! groups of a process share.

use crate::env::Env;
use crate::types::GroupId;
use crate::types::NodeId;
use std::time::Duration;

use crate::types::{Error, Result};

/// Timers and limits of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftConfig {
    /// How often a leader sends heartbeats; 150 ms.
    pub heartbeat: Duration,
    /// The shortest time without a leader after which a follower starts an election; 500 ms.
    pub election_min: Duration,
    /// The longest such time; 1,000 ms. Each follower waits for a random time between the two.
    pub election_max: Duration,
    /// How many entries after the last snapshot the next one is taken; 10,000.
    pub snapshot_after: u64,
    /// How many entries before a snapshot stay in the log, for followers that are a little behind;
    /// 1,000. A compaction purges those that all members have.
    pub keep_entries: u64,
    /// How many bytes these entries may have together; 64 MiB. Fewer are kept if they are large.
    pub keep_bytes: u64,
    /// How many requests one log entry may carry; 1,024.
    pub batch_requests: usize,
    /// How many bytes of commands one log entry may carry, unless one command is larger; 4 MiB.
    pub batch_bytes: usize,
    /// How many requests may wait for a place in a batch before more are refused; 16,384.
    pub waiting_requests: usize,
    /// How many reads may wait for the leader to be confirmed before more are refused; 16,384.
    pub waiting_reads: usize,
    /// How many bytes of log entries one message to a follower carries; 1 MiB.
    pub message_bytes: usize,
    /// How many bytes of its newest log entries a replica keeps in memory; 4 MiB. Older ones are
    /// read from the write-ahead log when a follower is behind.
    pub tail_bytes: usize,
    /// The size of a snapshot's chunks, in bytes; 256 KiB.
    pub chunk_bytes: usize,
    /// How many clients' sessions are remembered; 10,000.
    pub sessions: usize,
    /// How many answers that are not settled are remembered for each session; 1,024.
    pub answers_per_session: usize,
    /// How many bytes of answers are remembered in all sessions together; 32 MiB. One client has at
    /// most an eighth of them. This and the two limits before it must be the same on every replica.
    pub session_bytes: u64,
}

impl Default for RaftConfig {
    fn default() -> Self {
        RaftConfig {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_secs(1),
            snapshot_after: 10_000,
            keep_entries: 1_000,
            keep_bytes: 64 << 20,
            batch_requests: 1_024,
            batch_bytes: 4 << 20,
            waiting_requests: 16_384,
            waiting_reads: 16_384,
            message_bytes: 1 << 20,
            tail_bytes: 4 << 20,
            chunk_bytes: 256 << 10,
            sessions: 10_000,
            answers_per_session: 1_024,
            session_bytes: 32 << 20,
        }
    }
}

impl RaftConfig {
    /// Checks that the timers fit each other, and that no limit is zero.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] with the name of the setting.
    pub fn validate(&self) -> Result<()> {
        let refuse = |reason: String| Err(Error::InvalidRequest { reason });
        if self.election_min <= 2 * self.heartbeat {
            return refuse(format!(
                "election_min ({:?}) must be more than twice the heartbeat ({:?})",
                self.election_min, self.heartbeat
            ));
        }
        if self.election_max <= self.election_min {
            return refuse(format!(
                "election_max ({:?}) must be more than election_min ({:?})",
                self.election_max, self.election_min
            ));
        }

        let bounds = [
            ("batch_requests", self.batch_requests),
            ("waiting_requests", self.waiting_requests),
            ("waiting_reads", self.waiting_reads),
            ("message_bytes", self.message_bytes),
            ("chunk_bytes", self.chunk_bytes),
            ("sessions", self.sessions),
            ("answers_per_session", self.answers_per_session),
        ];
        match bounds.iter().find(|(_, bound)| *bound == 0) {
            Some((name, _)) => refuse(format!("{name} must be at least 1")),
            None => Ok(()),
        }
    }
}

/// The settings of one replica.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// Clock, randomness and disk.
    pub env: Env,
    /// The group of this replica.
    pub group: GroupId,
    /// This replica's number in its group.
    pub node: NodeId,
    /// Timers and limits.
    pub config: RaftConfig,
}
