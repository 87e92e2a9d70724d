//! When a replica has last heard from a leader or has voted, and whether it needs a new leader.

use std::time::Duration;

use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant};
use crate::raft::config::RaftConfig;

/// What one replica knows about the life of its leader.
pub(super) struct Contact {
    env: Env,
    heartbeat: Duration,
    election_min: Duration,
    times: Mutex<Times, rank::LeaderContact>,
}

struct Times {
    /// The last message of a leader, the last vote, or the start of the replica.
    at: Instant,
    /// Until when the replica supports no other candidate.
    content_until: Instant,
    /// The term of a leader whose connection has closed, and when it did.
    closed: Option<(u64, Instant)>,
}

impl Contact {
    pub(super) fn new(env: &Env, config: &RaftConfig) -> Contact {
        let now = env.instant();
        Contact {
            env: env.clone(),
            heartbeat: config.heartbeat,
            election_min: config.election_min,
            times: Mutex::new(Times { at: now, content_until: now, closed: None }),
        }
    }

    /// Notes a message of the leader of `term`.
    pub(super) fn note_leader(&self, term: u64) {
        let now = self.env.instant();
        let mut times = self.times.lock();
        // The last messages of a killed process may arrive after the end of another connection.
        let is_late = |(closed, at)| closed == term && now.elapsed_since(at) < self.heartbeat / 2;
        let closed = times.closed.filter(|closed| is_late(*closed));
        *times = Times { at: now, content_until: now + self.election_min, closed };
    }

    /// Notes that the replica has voted, for itself or for another one.
    pub(super) fn note_vote(&self) {
        let now = self.env.instant();
        *self.times.lock() = Times { at: now, content_until: now + self.heartbeat, closed: None };
    }

    /// Notes that the connection to the leader of `term` has closed.
    pub(super) fn note_closed(&self, term: u64) {
        self.times.lock().closed = Some((term, self.env.instant()));
    }

    /// Returns whether the connection to the leader has closed, and nothing has happened since.
    pub(super) fn is_closed(&self) -> bool {
        self.times.lock().closed.is_some()
    }

    /// Returns the time since the last message of a leader or the last vote.
    pub(super) fn silence(&self) -> Duration {
        self.env.instant().elapsed_since(self.times.lock().at)
    }

    /// Returns whether the replica agrees to an election.
    pub(super) fn needs_leader(&self) -> bool {
        let times = self.times.lock();
        times.closed.is_some() || self.env.instant() >= times.content_until
    }
}
