//! Ends connections of HTTP/2 whose caller does not answer pings.
//!
//! A ping waits behind all bytes that were written before it, and the system accepts megabytes. So
//! a fixed timeout would cut off a caller that reads without a pause over a slow link. The HTTP/2
//! library sends the pings, and [`Silence`] decides how long the answer may take.
//!
//! Invariant: the time that the slowest link needs for the written bytes does not count as silence.
//!
//! **See also:** `stalls`, for HTTP/1.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Interval;
use tonic::transport::Server;

use super::stalls::{IDLE_TIMEOUT, checks};

/// After this time without data from the caller, the server sends a ping.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// Such a link empties a socket buffer of 4 MiB within [`IDLE_TIMEOUT`].
const SLOWEST_BYTES_PER_SECOND: u64 = 16 << 10;

/// A server of HTTP/1 and HTTP/2 that sends the pings which [`Silence`] relies on.
pub(crate) fn pinging_server() -> Server {
    Server::builder()
        .accept_http1(true)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(IDLE_TIMEOUT))
}

/// Measures for how long the caller could have answered, and has not.
pub(super) struct Silence {
    checks: Interval,
    /// How long the slowest link would still need for the written bytes.
    backlog: Duration,
    /// How long it needs for the bytes that were written since the last answer to a ping.
    since_answer: Duration,
    lasted: Duration,
}

impl Silence {
    pub(super) fn new() -> Silence {
        Silence {
            checks: checks(),
            backlog: Duration::ZERO,
            since_answer: Duration::ZERO,
            lasted: Duration::ZERO,
        }
    }

    /// Notes a read, and fails if the caller was silent for too long.
    pub(super) fn read<T>(&mut self, read: &Poll<T>, context: &mut Context<'_>) -> io::Result<()> {
        if read.is_ready() {
            self.lasted = Duration::ZERO;
        }
        self.check(read, context)
    }

    /// Fails if `step` waits for a caller that was silent for too long. Writes need this too: while
    /// one waits, the library may not read.
    pub(super) fn check<T>(&mut self, step: &Poll<T>, context: &mut Context<'_>) -> io::Result<()> {
        if step.is_ready() {
            return Ok(());
        }

        // Counting checks leaves out a pause of this process, in which it sent no ping.
        while self.checks.poll_tick(context).is_ready() {
            self.lasted += self.checks.period().saturating_sub(self.backlog);
            self.backlog = self.backlog.saturating_sub(self.checks.period());
        }
        if self.lasted > SILENCE_TIMEOUT { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    pub(super) fn wrote(&mut self, bytes: usize) {
        let needed = Duration::from_micros(bytes as u64 * 1_000_000 / SLOWEST_BYTES_PER_SECOND);
        self.backlog = IDLE_TIMEOUT.min(self.backlog + needed);
        self.since_answer += needed;
    }

    /// Notes the answer to a ping. That ping was sent after the previous answer, so all bytes from
    /// before that one have arrived.
    pub(super) fn ping_answered(&mut self) {
        self.backlog = self.backlog.min(std::mem::take(&mut self.since_answer));
    }
}

#[cfg(test)]
mod tests {
    //! Proves how long a caller may be silent.

    use super::*;

    /// Writes `bytes` to a caller that answers every `pause` seconds, and returns the second of the
    /// next hour in which the connection ends.
    async fn end(bytes: usize, pause: u64) -> Option<u64> {
        let mut silence = Silence::new();
        let context = &mut Context::from_waker(std::task::Waker::noop());
        silence.wrote(bytes);
        for second in 0..3_600 {
            if second % pause == 0 {
                silence.read(&Poll::Ready(()), context).expect("an answer ends nothing");
            }
            if silence.read(&Poll::<()>::Pending, context).is_err() {
                return Some(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_gets_time_for_the_bytes_before_a_ping() {
        assert_eq!(end(0, 14).await, None, "answers in time");
        assert_eq!(end(0, u64::MAX).await, Some(20));
        assert_eq!(end(4 << 20, u64::MAX).await, Some(275), "a full socket buffer");
        assert_eq!(end(1 << 30, u64::MAX).await, Some(320), "no buffer holds that much");
        assert_eq!(end(1 << 20, 60).await, Some(80), "the time is given once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_node_is_no_silence_of_the_caller() {
        let mut silence = Silence::new();
        let context = &mut Context::from_waker(std::task::Waker::noop());
        tokio::time::advance(Duration::from_hours(1)).await;
        assert!(silence.read(&Poll::<()>::Pending, context).is_ok());
    }
}
