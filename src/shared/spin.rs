//! Waits for the other process without sleeping, as long as that has recently succeeded.
//!
//! Waking a thread on another core takes several times as long as a read of the database. So both
//! ends of the socket spin for up to about 0.1 ms before they sleep.
//!
//! Invariant: if the other process is slow or has no core, each spin is soon followed by
//! [`MOST_SKIPPED`] waits without one.

use std::time::Duration;

use psdb_core::internal::env::Instant;

/// The number of spins that may fail in a row before the backoff begins. One failure proves little:
/// a process that sleeps once makes the next spin of the other process fail too.
const FREE_FAILURES: u8 = 3;
/// The most waits in a row that sleep at once.
const MOST_SKIPPED: u8 = 63;
/// Ends a spin also if the clock is paused.
const MOST_ATTEMPTS: usize = 2_000;
/// The pause instructions before each attempt. They let another hardware thread of the core run.
const PAUSES: usize = 8;

/// Spins with exponential backoff.
#[derive(Clone, Copy, Default)]
pub(super) struct Spin {
    /// How many spins in a row have failed.
    failures: u8,
    /// How many of the next waits sleep at once.
    skipped: u8,
}

impl Spin {
    /// Repeats `attempt` for at most `limit`, or leaves it out. Returns whether it has succeeded.
    pub(super) fn until(&mut self, limit: Duration, mut attempt: impl FnMut() -> bool) -> bool {
        if self.skipped > 0 {
            self.skipped -= 1;
            return false;
        }

        // A success at once leaves the backoff as it is. It also happens if both processes share a
        // core, where spinning does not help.
        if attempt() {
            return true;
        }

        let end = Instant::now() + limit;
        let has_succeeded = (0..MOST_ATTEMPTS).take_while(|_| Instant::now() < end).any(|_| {
            (0..PAUSES).for_each(|_| std::hint::spin_loop());
            attempt()
        });
        self.failures = if has_succeeded { 0 } else { self.failures.saturating_add(1) };
        let doublings = self.failures.saturating_sub(FREE_FAILURES).min(u8::BITS as u8 - 1);
        self.skipped = MOST_SKIPPED.min((1 << doublings) - 1);
        has_succeeded
    }
}

#[cfg(test)]
mod tests {
    //! Proves that waits which fail soon stop spinning, and that one success ends the backoff.

    use super::*;

    /// Whether a wait has made an attempt. It succeeds with the attempt of the number `success`.
    fn spins(spin: &mut Spin, success: Option<usize>) -> bool {
        let mut attempts = 0;
        let attempt = || {
            attempts += 1;
            Some(attempts) == success
        };
        let has_succeeded = spin.until(Duration::from_hours(1), attempt);
        assert_eq!(has_succeeded, success.is_some() && attempts > 0);
        attempts > 0
    }

    #[test]
    fn failures_back_off_until_a_success() {
        let mut spin = Spin::default();
        let spinning: Vec<_> = (0..256).filter(|_| spins(&mut spin, None)).collect();
        assert_eq!(spinning, [0, 1, 2, 3, 5, 9, 17, 33, 65, 129, 193]);

        // What is there at once does not show that spinning helps.
        assert!((256..300).filter(|_| spins(&mut spin, Some(1))).eq(257..300));
        assert!((300..350).filter(|_| spins(&mut spin, None)).eq([300]));

        assert!((350..400).filter(|_| spins(&mut spin, Some(2))).eq(364..400));
        assert!((400..404).all(|_| spins(&mut spin, None)));
    }
}
