//! Where fencing tokens continue when it is not known how many were granted.
//!
//! A cluster grants fewer than one token in a microsecond. It starts at 1, or at the clock in
//! microseconds. So its tokens stay behind the clock, and the clock is above the tokens of every
//! earlier cluster, also of one that no backup tells of.
//!
//! A clock can be wrong, so a backup has the last token too. If the two do not fit, the floor is
//! counted from that token.
//!
//! Invariant: a floor leaves room for 10^15 tokens below 2^53, up to which JSON numbers and floats
//! are exact.

use serde::{Deserialize, Serialize};

use crate::types::Timestamp;

/// How many tokens are skipped where the clocks do not say how many were granted.
const SKIPPED: u64 = 1_000_000_000;
/// The last microsecond at which a clock is believed. It is in the year 2191.
const LAST_MICROS: u64 = 7_000_000_000_000_000;

/// The last fencing token that a cluster had granted at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenMark {
    /// The token; 0 if there was none.
    pub token: u64,
    /// The time, by the clock of the leading master.
    pub time: Timestamp,
}

impl TokenMark {
    /// The highest floor that masters accept.
    pub(crate) const HIGHEST_FLOOR: u64 = 8_000_000_000_000_000;
    /// A cluster that counts from 1 never reaches this token.
    pub(crate) const BEYOND_COUNTED: u64 = 1 << 40;

    /// Returns a number above every token that the cluster can have granted until `now`.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Timestamp;
    /// use psdb_core::internal::protocol::TokenMark;
    ///
    /// let mark = TokenMark { token: 7, time: Timestamp(1_000) };
    /// assert_eq!(mark.floor(Timestamp(2_000)), 2_000_000);
    /// assert_eq!(mark.floor(Timestamp(0)), 1_000_000_007, "this clock is behind");
    /// ```
    pub fn floor(self, now: Timestamp) -> u64 {
        let (then, now) = (clock_floor(self.time), clock_floor(now));
        // Times have whole milliseconds.
        if self.token < then + 1_000 && then < now {
            return now;
        }

        // Tokens that were ahead of the clock stay ahead, so that a later floor is higher.
        let least = self.token.saturating_add(SKIPPED);
        let grown = least.saturating_add(now.saturating_sub(then)).min(LAST_MICROS);
        grown.max(least).max(now)
    }
}

/// The floor by a clock alone; 0 for a clock that cannot be right.
pub(crate) fn clock_floor(time: Timestamp) -> u64 {
    time.0.checked_mul(1_000).filter(|micros| *micros <= LAST_MICROS).unwrap_or(0)
}
