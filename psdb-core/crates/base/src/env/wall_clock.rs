//! Compares a node's wall clock with those of other nodes.
//!
//! No guarantee of PSDB depends on wall clocks, but the times in documents come from them. So a
//! node reports in its log and in its metrics when its clock differs from most others by more than
//! [`MOST_APART`].
//!
//! **See also:** `raft::peers` and `master::conditions`, which compare the clocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::env::LOG_TARGET;
use crate::sorted::Sort as _;

/// The largest difference between clocks that is accepted.
pub const MOST_APART: Duration = Duration::from_secs(5);

/// How many milliseconds the clock of one node is ahead of most others; below 0 if it is behind.
#[derive(Clone, Debug, Default)]
pub(super) struct Difference(Arc<AtomicI64>);

impl Difference {
    pub(super) fn millis(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Sets the difference. Logs a line if the clock has become wrong, or right again.
    pub(super) fn note(&self, millis: i64) {
        let before = self.0.swap(millis, Ordering::Relaxed);
        match (is_wrong(before), is_wrong(millis)) {
            (false, true) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    "{}: compare it with a time server", described(millis)
                );
            }
            (true, false) => {
                tracing::info!(target: LOG_TARGET, "the clock of this node is right again");
            }
            _ => {}
        }
    }
}

/// Whether the difference between two clocks is too large.
pub fn is_wrong(apart_millis: i64) -> bool {
    apart_millis.unsigned_abs() > MOST_APART.as_millis() as u64
}

fn described(millis: i64) -> String {
    let side = if millis > 0 { "ahead of" } else { "behind" };
    format!("the clock of this node is {} s {side} the others", millis.unsigned_abs() / 1_000)
}

/// The median of some clocks. Each is given as the number of milliseconds that it is ahead of one
/// reference clock; so is the result.
pub fn usual(mut ahead: Vec<i64>) -> i64 {
    ahead.sort_small();
    ahead.get(ahead.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    //! Proves that the time of most clocks counts as right.

    use super::*;

    #[test]
    fn most_clocks_are_right() {
        assert_eq!(usual(vec![]), 0);
        assert_eq!(usual(vec![0, 3_600_000, 20]), 20);
        assert_eq!(usual(vec![0, -7_000, -7_100, -7_050]), -7_050);
    }

    #[test]
    fn a_wrong_clock_is_described() {
        assert!(is_wrong(-5_001) && !is_wrong(5_000));
        assert_eq!(described(-7_900), "the clock of this node is 7 s behind the others");
    }
}
