//! Decides how fast a resharding copies the changes, and when the target is close enough.
//!
//! The copy takes processor time from the writers, and has to outrun them. So it begins at the
//! slowest pace, and takes the next one only after a round that has gained too little on them.
//! If the fastest pace gains nothing, the writers either wait for the rest, or the chase fails.

use std::time::Duration;

use crate::types::{Error, Result};

/// Writers can wait for a round with up to this many changes.
const FEW_CHANGES: u64 = 1_024;
/// A round has to shorten the backlog by one in this many of the changes that it has copied.
const GAINED_ONE_IN: u64 = 2;
/// If the fastest pace gains too little, writers wait for the rest, unless that takes longer.
const LONGEST_REST: Duration = Duration::from_secs(2);
/// A chase fails after this many rounds at the fastest pace without a new smallest backlog.
const FUTILE_ROUNDS: u32 = 30;

/// How many shards of the target get their parts of one batch at once, at most.
const PARTS: usize = 16;

/// How batches are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pace {
    /// How many requests to the target are under way.
    requests: usize,
}

impl Pace {
    /// A large batch costs less than many small ones. Sent part by part, it delays writers little.
    pub(super) const SLOWEST: Pace = Pace { requests: 4 };
    pub(super) const FASTEST: Pace = Pace { requests: 8 * PARTS };

    /// This many batches are in memory.
    pub(super) fn lanes_at_once(self) -> usize {
        self.requests.div_ceil(PARTS)
    }

    pub(super) fn parts_at_once(self) -> usize {
        self.requests.min(PARTS)
    }

    fn faster(self) -> Pace {
        Pace { requests: (self.requests * 2).min(Pace::FASTEST.requests) }
    }
}

/// The changes that a round has found in all lanes.
#[derive(Clone, Copy)]
pub(super) struct Round {
    pub(super) copied: u64,
    pub(super) left: u64,
    /// Whether the target lacks nothing but changes.
    pub(super) is_scanned: bool,
    pub(super) took: Duration,
}

impl Round {
    fn found(self) -> u64 {
        self.copied + self.left
    }

    fn gains_on(self, before: Round) -> bool {
        self.found() + before.copied / GAINED_ONE_IN < before.found()
    }

    /// Whether writers can wait for as many changes as it has found. Large ones take many rounds.
    fn has_short_rest(self) -> bool {
        let rounds = self.found().div_ceil(self.copied.max(1));
        self.left == 0 || self.took.as_secs_f64() * rounds as f64 <= LONGEST_REST.as_secs_f64()
    }
}

/// The rounds between the scan and the fence.
pub(super) struct Chase {
    pace: Pace,
    last: Option<Round>,
    /// The fewest changes that a round at the fastest pace has found.
    fewest: u64,
    futile_rounds: u32,
}

impl Chase {
    pub(super) fn new() -> Chase {
        Chase { pace: Pace::SLOWEST, last: None, fewest: u64::MAX, futile_rounds: 0 }
    }

    pub(super) fn pace(&self) -> Pace {
        self.pace
    }

    /// Notes a round. Returns whether the target is close behind, or as close as it can get.
    /// Fails if the writers outrun the fastest pace.
    pub(super) fn ends_with(&mut self, round: Round) -> Result<bool> {
        let is_stuck = self.last.replace(round).is_some_and(|before| !round.gains_on(before));
        let is_fastest = self.pace == Pace::FASTEST;
        let is_close = round.left == 0 && round.copied <= FEW_CHANGES;
        if round.is_scanned && (is_close || is_stuck && is_fastest && round.has_short_rest()) {
            return Ok(true);
        }

        if is_fastest {
            self.futile_rounds =
                if round.found() < self.fewest { 0 } else { self.futile_rounds + 1 };
            self.fewest = self.fewest.min(round.found());
        } else if is_stuck {
            self.pace = self.pace.faster();
        }
        if self.futile_rounds < FUTILE_ROUNDS {
            return Ok(false);
        }
        let reason = "the database changes faster than the new shards take its changes; try again \
                      with fewer writes";
        Err(Error::NotReady { what: "catching up".into(), reason: reason.into() })
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a chase ends at the slowest pace that outruns the writers, and that it always
    //! ends.

    use super::*;

    /// Chases writers that make `changes` in a round of single requests. Returns the pace
    /// of the last round, and what that has copied.
    fn chase(mut backlog: u64, changes: u64) -> Option<(Pace, u64)> {
        let mut chase = Chase::new();
        let took = LONGEST_REST / 2;
        for _ in 0..10_000 {
            let pace = chase.pace();
            backlog += changes / pace.requests as u64;
            let copied = backlog.min(8_192);
            backlog -= copied;
            if chase.ends_with(Round { copied, left: backlog, is_scanned: true, took }).ok()? {
                return Some((pace, copied));
            }
        }
        panic!("the chase has no end");
    }

    #[test]
    fn a_backlog_alone_is_no_reason_to_hurry() {
        assert_eq!(chase(0, 0), Some((Pace::SLOWEST, 0)));
        assert_eq!(chase(1_000_000, 4_000), Some((Pace::SLOWEST, 1_000)));
    }

    #[test]
    fn the_pace_rises_until_few_changes_are_left() {
        assert_eq!(chase(100_000, 8_000), Some((Pace { requests: 8 }, 1_000)));
        assert_eq!(chase(100_000, 28_000), Some((Pace { requests: 32 }, 875)));
    }

    #[test]
    fn the_fastest_pace_ends_unless_the_writers_outrun_it() {
        assert_eq!(chase(100_000, 512_000), Some((Pace::FASTEST, 4_000)));
        assert_eq!(chase(100_000, 640_000), Some((Pace::FASTEST, 8_192)), "a short rest is left");
        assert_eq!(chase(100_000, 1_280_000), None);
    }

    #[test]
    fn writers_wait_for_a_few_large_changes_only_if_that_is_short() {
        let ends = |left, is_scanned| {
            let mut chase = Chase::new();
            let round = Round { copied: 1, left, is_scanned, took: LONGEST_REST / 10 };
            (0..100).find_map(|_| chase.ends_with(round).map(|it| it.then_some(())).transpose())
        };
        assert_eq!(ends(2, true), Some(Ok(())));
        assert!(matches!(ends(20, true), Some(Err(_))));
        assert!(matches!(ends(2, false), Some(Err(_))));
    }
}
