//! Faults of the network inside a process: partitions, loss, delay, duplication, echoes, low
//! bandwidth.
//!
//! The rules apply once to each message and once to its reply. Random numbers come from the
//! network's [`Env`], so a seed determines all faults.
//!
//! **Not supported:** damaged bytes. A frame with a wrong checksum has the same effect as a lost
//! one.

use std::time::Duration;

use crate::env::{Env, Instant};
use crate::sorted::{SortedMap, SortedSet};
use crate::types::Address;

/// An echo comes up to 2 to the power of this many milliseconds after its request.
const ECHO_DOUBLINGS: u64 = 12;

/// What happens to one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It does not arrive, and the sender is not told.
    Lost,
    /// It arrives after `delay`, possibly `twice`.
    Delivered { delay: Duration, twice: bool },
}

/// The rules in force.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Faults {
    /// Pairs of sender and receiver between which every message is lost.
    cuts: SortedSet<(Address, Address)>,
    pub(super) paused: SortedSet<Address>,
    pub(super) drop_percent: u8,
    pub(super) duplicate_percent: u8,
    pub(super) echo_percent: u8,
    pub(super) delay: (Duration, Duration),
    /// How many bytes a second one node can send to another; `None` for no limit.
    pub(super) bandwidth: Option<u64>,
    /// When each pair of sender and receiver has transferred all messages so far.
    busy_until: SortedMap<(Address, Address), Instant>,
}

impl Faults {
    /// Returns how long a message of `bytes` takes, with the earlier messages that are before it.
    pub(super) fn carry(
        &mut self,
        env: &Env,
        from: &Address,
        to: &Address,
        bytes: u64,
    ) -> Duration {
        let Some(bandwidth) = self.bandwidth else { return Duration::ZERO };
        let now = env.instant();
        let free = self.busy_until.entry((from.clone(), to.clone())).or_insert(now);
        *free = (*free).max(now) + Duration::from_secs_f64(bytes as f64 / bandwidth as f64);
        free.elapsed_since(now)
    }

    pub(super) fn cut(&mut self, from: &[Address], to: &[Address]) {
        for from in from {
            self.cuts.extend(to.iter().map(|to| (from.clone(), to.clone())));
        }
    }

    /// Whether no message gets from one node to another.
    pub(super) fn is_cut(&self, from: &Address, to: &Address) -> bool {
        let cut = self.cuts.contains(&(from.clone(), to.clone()));
        cut || self.paused.contains(from) || self.paused.contains(to)
    }

    /// Decides after what time an answered request arrives once more, if it does. Short times are
    /// as likely as long ones.
    pub(super) fn echo(&self, env: &Env) -> Option<Duration> {
        happens(env, self.echo_percent).then(|| {
            let longest = 2 << env.random_below(ECHO_DOUBLINGS);
            Duration::from_millis(1 + env.random_below(longest))
        })
    }

    /// Decides what happens to a message.
    pub(super) fn fate(&self, env: &Env, from: &Address, to: &Address) -> Fate {
        if self.is_cut(from, to) {
            return Fate::Lost;
        }
        if happens(env, self.drop_percent) {
            return Fate::Lost;
        }

        let (shortest, longest) = self.delay;
        let span = longest.saturating_sub(shortest);
        let delay =
            if span.is_zero() { shortest } else { shortest + span.mul_f64(env.random_unit()) };
        Fate::Delivered { delay, twice: happens(env, self.duplicate_percent) }
    }
}

fn happens(env: &Env, percent: u8) -> bool {
    percent > 0 && env.random_below(100) < u64::from(percent)
}
