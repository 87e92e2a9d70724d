//! Decides how fast a resharding copies the changes, and when the target is close enough.
//!
//! The copy takes processor time from the writers, and has to outrun them. So it begins at the
//! slowest pace, and takes the next one only after a round that has gained too little on them.

/// Writers can wait for a round with so many changes.
const FEW_CHANGES: u64 = 1_024;
/// A round has to shorten the backlog by one in this many of the changes that it has copied.
const GAINED_ONE_IN: u64 = 4;

/// How many shards of the target get their parts of one batch at once, at most.
const PARTS: usize = 16;

/// How batches are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pace {
    /// How many requests to the target are under way.
    requests: usize,
    /// Whether a pause follows each batch.
    pub(super) pauses: bool,
}

impl Pace {
    /// A large batch costs less than many small ones. Sent part by part, it delays writers little.
    pub(super) const SLOWEST: Pace = Pace { requests: 1, pauses: true };
    pub(super) const FASTEST: Pace = Pace { requests: 8 * PARTS, pauses: false };

    /// This many batches are in memory.
    pub(super) fn lanes_at_once(self) -> usize {
        self.requests.div_ceil(PARTS)
    }

    pub(super) fn parts_at_once(self) -> usize {
        self.requests.min(PARTS)
    }

    fn faster(self) -> Pace {
        let requests = if self.pauses { 1 } else { self.requests * 2 };
        Pace { requests: requests.min(Pace::FASTEST.requests), pauses: false }
    }
}

/// The changes that a round has found in all lanes.
#[derive(Clone, Copy)]
pub(super) struct Round {
    pub(super) copied: u64,
    pub(super) left: u64,
}

impl Round {
    fn gains_on(self, before: Round) -> bool {
        self.copied + self.left + before.copied / GAINED_ONE_IN < before.copied + before.left
    }
}

/// The rounds between the scan and the fence.
pub(super) struct Chase {
    pace: Pace,
    last: Option<Round>,
}

impl Chase {
    pub(super) fn new() -> Chase {
        Chase { pace: Pace::SLOWEST, last: None }
    }

    pub(super) fn pace(&self) -> Pace {
        self.pace
    }

    /// Notes a round. Returns whether the target is close behind, or as close as it can get.
    pub(super) fn ends_with(&mut self, round: Round) -> bool {
        let is_stuck = self.last.replace(round).is_some_and(|before| !round.gains_on(before));
        let is_closest = is_stuck && self.pace == Pace::FASTEST;
        if is_stuck {
            self.pace = self.pace.faster();
        }
        round.left == 0 && (round.copied <= FEW_CHANGES || is_closest)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a chase ends at the slowest pace that outruns the writers, and never while
    //! changes are left.

    use super::*;

    /// Chases writers that make `changes` in a round of single requests. Returns the pace
    /// of the last round, and what that has copied.
    fn chase(mut backlog: u64, changes: u64) -> Option<(Pace, u64)> {
        let mut chase = Chase::new();
        for _ in 0..10_000 {
            let pace = chase.pace();
            backlog += changes * (1 + u64::from(pace.pauses)) / pace.requests as u64;
            let copied = backlog.min(8_192);
            backlog -= copied;
            if chase.ends_with(Round { copied, left: backlog }) {
                return Some((pace, copied));
            }
        }
        None
    }

    #[test]
    fn a_backlog_alone_is_no_reason_to_hurry() {
        assert_eq!(chase(0, 0), Some((Pace::SLOWEST, 0)));
        assert_eq!(chase(1_000_000, 500), Some((Pace::SLOWEST, 1_000)));
    }

    #[test]
    fn the_pace_rises_until_few_changes_are_left() {
        let without_pauses = |requests| Pace { requests, pauses: false };
        assert_eq!(chase(100_000, 1_000), Some((without_pauses(1), 1_000)));
        assert_eq!(chase(100_000, 7_000), Some((without_pauses(8), 875)));
    }

    #[test]
    fn the_fastest_pace_ends_unless_the_writers_outrun_it() {
        assert_eq!(chase(100_000, 640_000), Some((Pace::FASTEST, 5_000)));
        assert_eq!(chase(100_000, 1_280_000), None);
    }
}
