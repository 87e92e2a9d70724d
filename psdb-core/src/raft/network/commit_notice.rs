//! Leaves out messages that only tell a busy follower that its last entry is committed.
//!
//! The engine sends such a notice after each entry, and the next entry waits for its answer. But
//! the next entry, or the next heartbeat, has the commit index too.
//!
//! Invariants:
//! 1. The engine learns only what the follower has said a moment ago: that it has this entry.
//! 2. Of two messages in a row at most one is left out.
//! 3. A message that confirms a read is never left out. The engine makes a new link for it.

use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use crate::env::Instant;
use crate::raft::engine::{Engine, LogId, Vote};

/// A follower is busy if it gets entries at least this many times in one heartbeat interval.
const BUSY_ENTRIES: u32 = 2;
/// A notice comes within the heartbeat interval divided by this. A later message is a heartbeat.
const NOTICE_PART: u32 = 8;

/// What one follower has acknowledged last.
#[derive(Default)]
pub(super) struct CommitNotices {
    acknowledged_at: Option<Instant>,
    /// The leader's vote and the last entry, if the notice of this entry may be left out.
    expected: Option<(Vote, LogId)>,
}

impl CommitNotices {
    /// Notes that the follower has all entries up to `last`.
    pub(super) fn acknowledged(&mut self, last: (Vote, LogId), now: Instant, heartbeat: Duration) {
        self.expected = self.was_within(now, heartbeat / BUSY_ENTRIES).then_some(last);
        self.acknowledged_at = Some(now);
    }

    /// Whether this message need not be sent.
    pub(super) fn may_leave_out(
        &mut self,
        message: &AppendEntriesRequest<Engine>,
        now: Instant,
        heartbeat: Duration,
    ) -> bool {
        let Some((vote, last)) = self.expected.take() else { return false };
        message.entries.is_empty()
            && (message.vote, message.prev_log_id) == (vote, Some(last))
            && self.was_within(now, heartbeat / NOTICE_PART)
    }

    fn was_within(&self, now: Instant, time: Duration) -> bool {
        self.acknowledged_at.is_some_and(|at| now.elapsed_since(at) < time)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that only the first notice after entries in quick succession is left out.

    use super::*;

    #[test]
    fn heartbeats_and_notices_of_single_entries_are_sent() {
        let heartbeat = Duration::from_millis(150);
        let begun = Instant::now();
        let at = |millis| begun + Duration::from_millis(millis);
        let last = (Vote::default(), LogId::default());
        let notice = AppendEntriesRequest {
            vote: last.0,
            prev_log_id: Some(last.1),
            entries: Vec::new(),
            leader_commit: Some(last.1),
        };

        for (entries, sent, is_left_out) in [
            (vec![], 0, false),
            (vec![0], 0, false),
            (vec![0, 100], 100, false),
            (vec![0, 1], 100, false),
            (vec![0, 50], 80, false),
            (vec![0, 1], 1, true),
            (vec![0, 50], 51, true),
        ] {
            let mut notices = CommitNotices::default();
            for millis in &entries {
                notices.acknowledged(last, at(*millis), heartbeat);
            }
            assert_eq!(notices.may_leave_out(&notice, at(sent), heartbeat), is_left_out);
            assert!(!notices.may_leave_out(&notice, at(sent), heartbeat), "{entries:?}");
        }
    }
}
