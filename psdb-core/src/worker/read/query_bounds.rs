//! Limits for all queries of a worker together.
//!
//! A query beyond a limit fails at once with [`crate::Code::ResourceExhausted`], before it does
//! anything.
//!
//! **See also:** `query::limits` for limits of a single query, [`crate::raft::RaftConfig`] for
//! those of writes and of reads by id.

use crate::types::{Error, Result};

/// Limits for all queries of one worker together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryBounds {
    /// The most queries that compute at the same time; 128. Others wait. Each needs a thread. There
    /// are 512 threads, and the log needs some of them.
    pub computing: usize,
    /// The most queries that compute or wait; 4,096. More are refused.
    pub running: usize,
    /// The most cursors that are kept between two pages; 1,024. More are refused.
    pub cursors: usize,
    /// The most bytes of results that all cursors keep together; 256 MiB. More are refused.
    pub cursor_bytes: u64,
}

impl Default for QueryBounds {
    fn default() -> Self {
        QueryBounds { computing: 128, running: 4_096, cursors: 1_024, cursor_bytes: 256 << 20 }
    }
}

impl QueryBounds {
    /// Checks that no limit is zero.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] with the name of the limit.
    pub fn validate(&self) -> Result<()> {
        let bounds =
            [("computing", self.computing), ("running", self.running), ("cursors", self.cursors)];
        match bounds.iter().find(|(_, bound)| *bound == 0) {
            Some((name, _)) => {
                Err(Error::InvalidRequest { reason: format!("{name} must be at least 1") })
            }
            None => Ok(()),
        }
    }
}
