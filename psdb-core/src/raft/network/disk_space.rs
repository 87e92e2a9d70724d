//! What a replica knows of the disk space of the other members, from their answers to its messages.
//!
//! **See also:** `group::space`, which acts on it.

use super::message::RaftReply;
use crate::env::Instant;
use crate::env::lock::Mutex;
use crate::env::lock::rank;
use crate::sorted::SortedMap;
use crate::types::NodeId;
use std::time::Duration;
use tokio::sync::Notify;

/// How often a leader looks at the disks, and offers entries to a follower that has refused them.
pub(in crate::raft) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A member that has refused a message has no disk space for this long.
const REFUSAL_LIFETIME: Duration = Duration::from_millis(1_500);

/// A member that leaves messages unanswered for this long does not count for a majority.
const SILENCE: Duration = Duration::from_secs(2);

/// What a replica knows of the disk space of the other members.
#[derive(Default)]
pub(crate) struct PeerDiskSpace {
    pub(in crate::raft) members: Mutex<SortedMap<NodeId, Heard>, rank::MemberRoom>,
    /// Notified when a write has found the leader's own disk nearly full.
    pub(in crate::raft) is_full: Notify,
}

#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct Heard {
    /// Whether its last status says that its disk is nearly full.
    is_full: bool,
    refused_at: Option<Instant>,
    /// When the last snapshot for it failed, unless one has been installed since.
    snapshot_failed_at: Option<Instant>,
    unanswered_since: Option<Instant>,
}

impl Heard {
    fn refused_within(&self, time: Duration, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now.elapsed_since(at) < time)
    }

    pub(in crate::raft) fn lacks_room(&self, now: Instant) -> bool {
        self.is_full || self.refused_within(REFUSAL_LIFETIME, now)
    }

    /// Whether it takes no entries, because it needs a snapshot that does not get through.
    pub(in crate::raft) fn lacks_snapshot(&self, now: Instant) -> bool {
        self.snapshot_failed_at.is_some_and(|at| now.elapsed_since(at) < REFUSAL_LIFETIME)
    }

    pub(in crate::raft) fn is_silent(&self, now: Instant) -> bool {
        self.unanswered_since.is_some_and(|at| now.elapsed_since(at) > SILENCE)
    }
}

impl PeerDiskSpace {
    /// Notes that a message goes to a member.
    pub(crate) fn asking(&self, to: NodeId, now: Instant) {
        self.members.lock().entry(to).or_default().unanswered_since.get_or_insert(now);
    }

    /// Notes the reply of a member.
    pub(crate) fn answered(&self, from: NodeId, reply: &RaftReply, now: Instant) {
        let mut members = self.members.lock();
        let heard = members.entry(from).or_default();
        match reply {
            RaftReply::Refused(_) => return,
            RaftReply::NoRoom => heard.refused_at = Some(now),
            RaftReply::PeerStatus(peer_status) => heard.is_full = peer_status.is_full,
            _ => {}
        }
        heard.unanswered_since = None;
    }

    /// Notes how the sending of a snapshot to a member has ended.
    pub(crate) fn snapshot_ended(&self, to: NodeId, is_installed: bool, now: Instant) {
        let failed_at = (!is_installed).then_some(now);
        self.members.lock().entry(to).or_default().snapshot_failed_at = failed_at;
    }

    /// Whether a member has refused entries so recently that it gets only heartbeats.
    pub(crate) fn has_just_refused(&self, node: NodeId, now: Instant) -> bool {
        self.of(node).refused_within(CHECK_INTERVAL, now)
    }

    pub(in crate::raft) fn of(&self, node: NodeId) -> Heard {
        self.members.lock().get(&node).copied().unwrap_or_default()
    }
}
