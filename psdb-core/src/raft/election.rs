//! Breaks ties between candidates.
//!
//! The engine chooses the random election timeout of a replica only once, when the replica starts.
//! Two replicas whose timeouts end at the same moment start an election at the same time, and
//! neither gets a majority. After equal timeouts this happens again, without end. It is likely for
//! replicas that were founded together, in one process or by one message of the masters.
//!
//! So a candidate that has not won after another random time starts a new election. This time
//! doubles while elections fail. Otherwise a replica that cannot reach the others would raise its
//! term many times a second. The Raft thesis, section 3.4, also uses a new random time for every
//! election.
//!
//! Invariant: only a candidate gets another election here. The engine decides when a follower
//! starts one.
//!
//! **Not supported:** pre-vote, since the engine does not have it.

use std::time::Duration;

use openraft::ServerState;

use super::config::RaftConfig;
use super::engine::Raft;
use super::role_watch::RoleWatch;
use crate::env::{Env, Task};

/// How often the time between elections doubles at most.
const MAX_DOUBLINGS: u32 = 4;

/// Watches one replica, until this is dropped.
pub(crate) struct TieBreaker {
    _task: Task<()>,
}

impl TieBreaker {
    pub(crate) fn start(env: &Env, raft: Raft, config: &RaftConfig) -> TieBreaker {
        let wait = config.heartbeat..config.election_min;
        let status = RoleWatch::new(&raft);
        let task = env.spawn(watch(env.clone(), raft, status, wait));
        TieBreaker { _task: task }
    }
}

/// Waits until the only voter of a group has elected itself, or until its engine has ended.
pub(crate) async fn until_elected(raft: &Raft) {
    let mut metrics = raft.metrics();
    let _ended = metrics.wait_for(|metrics| metrics.state == ServerState::Leader).await;
}

/// Starts another election whenever this replica is a candidate for too long.
async fn watch(env: Env, raft: Raft, mut status: RoleWatch, wait: std::ops::Range<Duration>) {
    let mut failed = 0;
    loop {
        let Some(candidate) = status.until(|status| status.is_candidate).await else {
            return;
        };

        let span = wait.end.saturating_sub(wait.start).mul_f64(env.random_unit());
        let timeout = (wait.start + span) * 2_u32.pow(failed);
        let term = candidate.term;
        let moved = status.until(|status| !status.is_candidate || status.term != term);
        match env.timeout(timeout, moved).await {
            Ok(Some(status)) if status.is_candidate => {}
            Ok(Some(_elected_or_following)) => failed = 0,
            Ok(None) => return,
            Err(_elapsed) => {
                failed = (failed + 1).min(MAX_DOUBLINGS);
                if raft.trigger().elect().await.is_err() {
                    return;
                }
            }
        }
    }
}
