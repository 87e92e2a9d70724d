//! Ends connections of HTTP/1 whose caller does not go on. HTTP/2 has `pings` for that.
//!
//! | the caller | has |
//! |---|---|
//! | has connected, or has begun the head of a request | [`HEAD_TIMEOUT`] to complete it |
//! | is idle after an answer, or does not read one | [`IDLE_TIMEOUT`] |
//! | waits for an answer | any time |
//!
//! A timer for each request would cost time, so one timer looks at the connection now and then.
//!
//! **See also:** `web::body`, for the bodies of requests.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::answer_end::Watcher;

const HEAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the idle time of usual proxies, so that they close first.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How many requests of a connection are being answered. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage(Arc<AtomicUsize>);

/// One such request, until it is dropped.
pub(super) struct Busy(Usage);

impl Usage {
    pub(super) fn begin(self) -> Busy {
        self.0.fetch_add(1, Ordering::Relaxed);
        Busy(self)
    }

    fn is_busy(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

impl Watcher for Busy {}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What a connection waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    Head,
    NextRequest,
    Reader,
}

/// Watches the reads and writes of one connection.
pub(super) struct Stalls {
    usage: Usage,
    checks: Interval,
    wait: Wait,
    waited: Duration,
}

impl Stalls {
    pub(super) fn new(usage: Usage) -> Stalls {
        Stalls { usage, checks: checks(), wait: Wait::Head, waited: Duration::ZERO }
    }

    /// Notes a read, and fails if the connection has stalled.
    pub(super) fn read<T>(&mut self, read: &Poll<T>, context: &mut Context<'_>) -> io::Result<()> {
        if read.is_pending() {
            return self.check(context);
        }
        // A caller may read only after it has sent a long body.
        if self.usage.is_busy() {
            self.waited = Duration::ZERO;
        } else if self.wait == Wait::NextRequest {
            (self.wait, self.waited) = (Wait::Head, Duration::ZERO);
        }
        Ok(())
    }

    /// Notes a write, and fails if the connection has stalled.
    pub(super) fn wrote<T>(
        &mut self,
        wrote: &Poll<T>,
        context: &mut Context<'_>,
    ) -> io::Result<()> {
        if wrote.is_pending() {
            self.wait = Wait::Reader;
            return self.check(context);
        }
        (self.wait, self.waited) = (Wait::NextRequest, Duration::ZERO);
        Ok(())
    }

    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.checks.poll_tick(context).is_ready() {
            let is_up_to_node = self.usage.is_busy() && self.wait != Wait::Reader;
            self.waited = if is_up_to_node { Duration::ZERO } else { self.waited + CHECK_INTERVAL };
        }
        let limit = if self.wait == Wait::Head { HEAD_TIMEOUT } else { IDLE_TIMEOUT };
        if self.waited > limit { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}

/// A timer that looks at a connection now and then, and does not catch up after a pause.
pub(super) fn checks() -> Interval {
    let mut checks = tokio::time::interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    checks
}

/// Keeps few unsent bytes in the system. With megabytes there, a slow reader would need minutes
/// before the node could write again, and would count as stalled.
///
/// Not for HTTP/2: its streams would share the limit, and fall behind on a busy node.
pub(super) fn limit_unsent(connection: &TcpStream) {
    #[cfg(target_os = "linux")]
    let _only_a_hint = socket2::SockRef::from(connection).set_tcp_notsent_lowat(128 << 10);
    #[cfg(not(target_os = "linux"))]
    let _other_systems_have_small_buffers = connection;
}

#[cfg(test)]
mod tests {
    //! Proves after how long each kind of stall ends a connection.

    use super::*;

    const DONE: Poll<()> = Poll::Ready(());
    const BLOCKED: Poll<()> = Poll::Pending;

    /// Calls `step` each second of an hour, and returns the second in which it fails.
    async fn end(
        usage: &Usage,
        step: fn(&mut Stalls, u64, &mut Context<'_>) -> io::Result<()>,
    ) -> Option<u64> {
        let mut stalls = Stalls::new(usage.clone());
        let mut context = Context::from_waker(std::task::Waker::noop());
        for second in 0..3_600 {
            let stepped = step(&mut stalls, second, &mut context);
            if stepped.and(stalls.read(&BLOCKED, &mut context)).is_err() {
                return Some(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_caller_that_waits_for_the_node_has_any_time() {
        let usage = Usage::default();
        assert_eq!(end(&usage, |_, _, _| Ok(())).await, Some(25), "silent");
        assert_eq!(end(&usage, |it, _, cx| it.read(&DONE, cx)).await, Some(25), "a trickle");
        let idle = end(&usage, |it, at, cx| if at == 0 { it.wrote(&DONE, cx) } else { Ok(()) });
        assert_eq!(idle.await, Some(305));

        let _busy = usage.clone().begin();
        assert_eq!(end(&usage, |_, _, _| Ok(())).await, None, "waits for an answer");
        assert_eq!(end(&usage, |it, _, cx| it.wrote(&BLOCKED, cx)).await, Some(305), "no reader");
    }
}
