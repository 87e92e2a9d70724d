//! Spill trees, in which a group keeps evicted sessions for more than an hour.
//!
//! ```text
//! raft/shelf/00000000000004711   client, 8 bytes big-endian ─▶ frame: its session
//! ```
//! A spill tree takes sessions for a quarter of an hour. Then the next spill tree begins; its
//! name is the log index at which it begins. The oldest spill tree is dropped as a whole when it
//! has been closed long enough. So the cost of a write does not depend on the number of stored
//! sessions.
//!
//! The spill trees also show which log index belongs to which time. A client may know only how long
//! ago it first sent a request. From this time it gets an index that it may use as `observed`.
//!
//! Invariants:
//! 1. A client's session is in memory. If it is not there, it is the newest one of that client on
//!    any spill tree.
//! 2. All replicas decide in the same way: they use only the times in the log and the number of
//!    spill trees.
//! 3. Because of wrong clocks, repeated requests may be refused for about an hour. A request could
//!    be applied twice only if the clock gains more than ten minutes in jumps that the log does not
//!    have (`log_clock`), and the answer to the first attempt is forgotten.
//!
//! **See also:** `sessions`, which decides which sessions are evicted.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::sessions::Session;
use super::state_machine::StateError;
use crate::codec::frame;
use crate::storage::Store;
use crate::types::{ClientId, LogIndex, Timestamp};

/// How long a spill tree takes sessions.
const OPEN_TIME: Duration = Duration::from_mins(15);
/// How many spill trees are kept. When the oldest one is dropped, it has been closed for 75
/// minutes.
const MAX_SHELVES: usize = 6;
/// How much the clocks of two leaders may differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(10);

/// The log index and the time at which a spill tree began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SpillTree {
    begun: LogIndex,
    time: Timestamp,
}

impl SpillTree {
    fn tree(self) -> Vec<u8> {
        format!("raft/shelf/{:020}", self.begun.0).into_bytes()
    }
}

/// The spill trees of a group, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SpillTrees(Vec<SpillTree>);

impl SpillTrees {
    /// Begins a new spill tree at the entry `begun`, if the last one has been open long enough. If
    /// that drops a spill tree with sessions, returns the index up to which sessions may be
    /// forgotten now.
    pub(crate) fn rotate(
        &mut self,
        trees: &mut Store,
        begun: LogIndex,
        time: Timestamp,
    ) -> Result<Option<LogIndex>, StateError> {
        // The time may go back when a clock is corrected. Then a new spill tree begins, too.
        let is_open = |spill_tree: &SpillTree| {
            spill_tree.time.0.abs_diff(time.0) < OPEN_TIME.as_millis() as u64
        };
        if self.0.last().is_some_and(is_open) {
            return Ok(None);
        }
        self.0.push(SpillTree { begun, time });
        if self.0.len() <= MAX_SHELVES {
            return Ok(None);
        }
        let oldest = self.0.remove(0).tree();
        let is_empty = trees.entries(&oldest) == 0;
        trees.drop_tree(&oldest)?;
        Ok((!is_empty).then_some(self.0[0].begun))
    }

    /// Makes the times of the spill trees those of a clock that has jumped ahead by `millis`.
    pub(crate) fn skip_time(&mut self, millis: u64) {
        for spill_tree in &mut self.0 {
            spill_tree.time = Timestamp(spill_tree.time.0.saturating_add(millis));
        }
    }

    /// Stores a session in the newest spill tree. Returns false if there is no spill tree yet.
    pub(crate) fn put(
        &self,
        trees: &mut Store,
        client: ClientId,
        session: &Session,
    ) -> Result<bool, StateError> {
        let Some(spill_tree) = self.0.last() else { return Ok(false) };
        trees.insert(&spill_tree.tree(), &client.0.to_be_bytes(), &frame::encode(session))?;
        Ok(true)
    }

    /// Returns the session of a client whose session is not in memory.
    pub(crate) fn find(
        &self,
        trees: &Store,
        client: ClientId,
    ) -> Result<Option<Session>, StateError> {
        for spill_tree in self.0.iter().rev() {
            if let Some(found) = trees.get(&spill_tree.tree(), &client.0.to_be_bytes())? {
                let session = frame::decode(&found).map_err(|error| StateError::Decode {
                    what: "a session on a shelf",
                    reason: error.to_string(),
                })?;
                return Ok(Some(session));
            }
        }
        Ok(None)
    }

    /// Returns an index up to which everything was applied before `time`.
    pub(crate) fn index_before(&self, time: Timestamp) -> LogIndex {
        let latest = time.0.saturating_sub(MAX_CLOCK_SKEW.as_millis() as u64);
        let before = self.0.iter().take_while(|spill_tree| spill_tree.time.0 <= latest);
        before.last().map_or(LogIndex(0), |spill_tree| spill_tree.begun)
    }
}

#[cfg(test)]
mod tests;
