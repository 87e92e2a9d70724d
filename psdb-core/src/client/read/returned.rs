//! What a query or a pipeline has returned so far, in case a replica meets a damaged page.
//!
//! The query then runs again, and its reader continues with that run if it begins with exactly the
//! results that were returned.
//!
//! Invariant: all results that a reader gets are those of one run.

use crate::client::route::long_poll::DAMAGED_REPLICAS;
use crate::types::{Error, Outcome, Result};

/// The number and the checksum of some results.
#[derive(Clone, Default)]
pub(in crate::client) struct Returned {
    count: u64,
    checksum: crc32fast::Hasher,
    /// How often the query has run again since the last result.
    reruns: u32,
}

impl Returned {
    pub(in crate::client) fn add(&mut self, result: &[u8]) {
        self.add_all(result, 1);
    }

    /// As [`Returned::add`] for `count` results that follow each other.
    pub(in crate::client) fn add_all(&mut self, results: &[u8], count: u64) {
        self.count += count;
        self.checksum.update(results);
        if count > 0 {
            self.reruns = 0;
        }
    }

    /// Counts another run. Returns false if too many have brought no result.
    pub(in crate::client) fn begin_rerun(&mut self) -> bool {
        self.reruns += 1;
        self.reruns <= DAMAGED_REPLICAS
    }

    pub(in crate::client) fn is_behind(&self, other: &Returned) -> bool {
        self.count < other.count
    }

    /// Fails unless the run after `damage` has begun with the same results.
    pub(in crate::client) fn check_rerun(&self, again: &Returned, damage: &Error) -> Result<()> {
        let summary = |results: &Returned| (results.count, results.checksum.clone().finalize());
        if summary(self) == summary(again) {
            return Ok(());
        }
        Err(Error::Unavailable {
            what: "the rest of a query".into(),
            reason: format!("{damage}, and the results so far have changed since; repeat it"),
            outcome: Outcome::NotApplied,
        })
    }
}
