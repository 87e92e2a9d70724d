//! Decides what an attempt holds, and for how long.
//!
//! | attempt | documents that were read by id, or written | the matches of its filters |
//! |---|---|---|
//! | first | no | no |
//! | second | yes | no |
//! | third and fourth | yes | yes, as far as a leader can tell before a write |
//! | later | yes | the whole database, unless any attempt was slow |
//!
//! Invariant: an attempt holds more than named documents only if the one before was short enough
//! for a hold to cover it. Otherwise others would wait for an attempt that cannot win.

use std::time::Duration;

use crate::protocol::{MAX_HOLD, Reads};

/// How long the first hold lasts at least. Each further one lasts twice as long.
const FIRST_HOLD: Duration = Duration::from_millis(500);
/// The first attempt that holds a whole database for a filter.
const WHOLE_FROM: u32 = 4;

/// How long the holds of an attempt last. The first attempt has the number 0, and no holds.
pub(in crate::client) fn hold_time(attempt: u32) -> Duration {
    FIRST_HOLD * (1 << (attempt.clamp(1, 3) - 1))
}

/// How long the earlier attempts took, without their waits for holds.
#[derive(Clone, Copy, Default)]
pub(super) struct Took {
    pub(super) last: Duration,
    /// A slow closure also has short attempts, if one of its first reads meets a conflict.
    longest: Duration,
}

impl Took {
    /// The times after one more attempt.
    pub(super) fn then(self, last: Duration) -> Took {
        Took { last, longest: self.longest.max(last) }
    }
}

/// What an attempt holds of `touched`.
pub(super) fn documents(touched: &Reads, attempt: u32, took: Took) -> Reads {
    let is_slow = took.longest >= MAX_HOLD * 3 / 4;
    match attempt {
        _ if took.last >= MAX_HOLD || took.longest >= MAX_HOLD && touched.is_whole => {
            Reads::of_keys(touched.database, touched.keys.clone())
        }
        1 => Reads { filters: Vec::new(), ..touched.clone() },
        WHOLE_FROM.. if !is_slow => touched.by_ids(),
        _ => touched.clone(),
    }
}
