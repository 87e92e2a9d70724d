//! Sends the Raft heartbeats of all groups of a process at the same moment.
//!
//! The engines could send heartbeats by themselves, each at its own moments. Then twenty groups on
//! the same two nodes would cost twenty messages in each interval. So the engines' heartbeats are
//! switched off, and one task of the process makes all leaders send theirs at the same moment. The
//! transport puts messages of one moment into one. So an idle cluster needs one message between two
//! nodes in each interval, for any number of groups.
//!
//! Invariants:
//! 1. Every leader sends a heartbeat in each of its intervals.
//! 2. The task for an interval ends with the last group that has this interval.
//!
//! **See also:** `reads::barrier`. Heartbeats that confirm a read are sent when the read arrives.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::ServerState;

use super::Library;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Task};
use crate::sorted::SortedMap;

/// The heartbeats of one process. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct HeartbeatTimer(Arc<HeartbeatsCore>);

#[derive(Default)]
struct HeartbeatsCore {
    last: AtomicU64,
    intervals: Mutex<SortedMap<Duration, IntervalGroups>, rank::Beats>,
}

/// All groups with the same interval.
struct IntervalGroups {
    members: Members,
    _task: Task<()>,
}

type Members = Arc<Mutex<SortedMap<u64, Library>, rank::BeatMembers>>;

/// The heartbeats of one group. They end when this is dropped.
pub(crate) struct Heartbeats {
    heartbeat_timer: HeartbeatTimer,
    interval: Duration,
    number: u64,
}

impl HeartbeatTimer {
    /// Makes `raft` send a heartbeat every `interval` while it leads.
    pub(crate) fn join(&self, env: &Env, interval: Duration, raft: Library) -> Heartbeats {
        let number = self.0.last.fetch_add(1, Ordering::Relaxed);
        let mut intervals = self.0.intervals.lock();
        let groups = intervals.entry(interval).or_insert_with(|| {
            let members = Members::default();
            let task = env.spawn(send_heartbeats(env.clone(), interval, members.clone()));
            IntervalGroups { members, _task: task }
        });
        groups.members.lock().insert(number, raft);
        Heartbeats { heartbeat_timer: self.clone(), interval, number }
    }
}

impl fmt::Debug for HeartbeatTimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let intervals = self.0.intervals.lock();
        f.debug_struct("HeartbeatTimer")
            .field("intervals", &intervals.keys().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        let mut intervals = self.heartbeat_timer.0.intervals.lock();
        let Some(groups) = intervals.get(&self.interval) else { return };
        let (member, is_last) = {
            let mut members = groups.members.lock();
            (members.remove(&self.number), members.is_empty())
        };
        let groups = if is_last { intervals.remove(&self.interval) } else { None };
        // Dropped outside the lock, because both own other things.
        drop(intervals);
        drop((member, groups));
    }
}

async fn send_heartbeats(env: Env, interval: Duration, members: Members) {
    loop {
        env.sleep(interval).await;
        let all: Vec<Library> = members.lock().values().cloned().collect();
        for raft in all {
            if raft.metrics().borrow().state == ServerState::Leader {
                // An error means that the engine has just stopped.
                let _stopped = raft.trigger().heartbeat().await;
            }
        }
    }
}
