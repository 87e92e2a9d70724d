//! Finds the end of a follower's log with empty messages.
//!
//! The engine of a new leader searches for it by sending parts of its own log, and commits nothing
//! meanwhile. On a slow connection that takes seconds. So before large entries of earlier terms are
//! sent, the follower is asked whether it has the last of them, and then the one in the middle.
//!
//! The engine gives each message one heartbeat interval. The answers are kept, so that its next
//! attempt continues the search.

use std::io;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::Link;
use super::append_size::append_whole;
use crate::raft::engine::{Engine, EntrySize};
use crate::types::NodeId;

/// Up to this size, entries that a follower may have are sent without asking it first.
const RESENT_BYTES: usize = 16 << 10;

/// What a follower has said about the entries of earlier terms.
#[derive(Default)]
pub(super) struct LogSearch {
    /// The index of the last one that it has.
    has: Option<u64>,
    /// The index of the first one that it lacks.
    lacks: Option<u64>,
}

impl LogSearch {
    /// Removes the entries that the follower has from a request. Fails with the result for the
    /// engine if the follower does not answer, or follows another leader.
    pub(super) async fn leave_out_known(
        &mut self,
        link: &Link,
        request: &mut AppendEntriesRequest<Engine>,
        timeout: Duration,
    ) -> Result<(), io::Result<AppendEntriesResponse<NodeId>>> {
        let term = request.vote.leader_id.term;
        loop {
            let known = request.entries.partition_point(|it| Some(it.log_id.index) <= self.has);
            if let Some(last) = request.entries.drain(..known).next_back() {
                request.prev_log_id = Some(last.log_id);
            }
            let unknown = request.entries.partition_point(|it| {
                it.log_id.leader_id.term < term && self.lacks.is_none_or(|at| it.log_id.index < at)
            });
            let bytes: usize = request.entries[..unknown].iter().map(EntrySize::size_bytes).sum();
            if bytes <= RESENT_BYTES {
                return Ok(());
            }

            let place = if self.lacks.is_none() { unknown - 1 } else { unknown / 2 };
            let asked = request.entries[place].log_id;
            let question =
                AppendEntriesRequest { prev_log_id: Some(asked), entries: Vec::new(), ..*request };
            match Box::pin(append_whole(link, question, timeout)).await {
                Ok(AppendEntriesResponse::Success) => self.has = Some(asked.index),
                Ok(AppendEntriesResponse::Conflict) => self.lacks = Some(asked.index),
                other => return Err(other),
            }
        }
    }

    /// Called when the follower lacks the entry before a message.
    pub(super) fn forget_known(&mut self) {
        self.has = None;
    }
}
