//! Lets the owner spin for the next request of a connection, after an answer without waiting.
//!
//! Invariant: a connection that shares the owner with others does not spin.
//!
//! **See also:** `spin` for the backoff.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use psdb_core::internal::env::Instant;

use super::socket::FrameReader;
use super::spin::Spin;

/// A connection has the owner to itself after this many requests in a row.
const ALONE_REQUESTS: u64 = 64;
/// How long a connection spins for its next request.
const REQUEST_SPIN: Duration = Duration::from_micros(60);
/// After this time, a connection that spins lets the other tasks of its thread run. That wakes
/// another thread, which may take the core of the other process.
const LONGEST_TURN: Duration = Duration::from_millis(2);

/// Decides when a connection spins for its next request.
#[derive(Default)]
pub(super) struct Spinner {
    /// The number of requests of all connections.
    requests: Arc<AtomicU64>,
    /// That number after the last request of this connection.
    seen: u64,
    /// How many requests in a row were of this connection.
    in_a_row: u64,
    spin: Spin,
    /// When the task has begun to keep its thread.
    since: Option<Instant>,
}

impl Spinner {
    /// The spinner of another connection to the same owner.
    pub(super) fn sibling(&self) -> Spinner {
        Spinner { requests: self.requests.clone(), ..Spinner::default() }
    }

    pub(super) fn count_request(&mut self) {
        let before = self.requests.fetch_add(1, Ordering::Relaxed);
        let follows_own = std::mem::replace(&mut self.seen, before + 1) == before;
        self.in_a_row = if follows_own { self.in_a_row + 1 } else { 0 };
    }

    pub(super) fn is_alone(&self) -> bool {
        self.in_a_row >= ALONE_REQUESTS
    }

    pub(super) async fn spin(&mut self, reader: &mut FrameReader) {
        if !self.is_alone() || !reader.spin(&mut self.spin, REQUEST_SPIN) {
            self.since = None;
            return;
        }
        reader.unwatch();
        let now = Instant::now();
        if now.elapsed_since(*self.since.get_or_insert(now)) > LONGEST_TURN {
            self.since = None;
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves when a connection has the owner to itself.

    use super::*;

    #[test]
    fn a_connection_is_alone_until_another_has_a_request() {
        let mut one = Spinner::default();
        let mut other = one.sibling();
        let alone_after = |spinner: &mut Spinner, requests| {
            (0..requests).for_each(|_| spinner.count_request());
            spinner.is_alone()
        };
        assert!(alone_after(&mut one, ALONE_REQUESTS));
        assert!(!alone_after(&mut other, 1));
        assert!(!alone_after(&mut one, ALONE_REQUESTS));
        assert!(alone_after(&mut one, 1));
    }
}
