//! Waits for a condition, with a deadline, so that no test has to guess how long something takes.

use std::fmt::Debug;
use std::future::Future;
use std::time::Duration;

/// How often a condition is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// How often [`in_time`] measures.
const MAX_ATTEMPTS: usize = 3;

/// Waits until `probe` returns a value. Panics with its last error when `limit` is over.
pub(crate) async fn eventually<T, E: Debug, F>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> F,
) -> T
where
    F: Future<Output = Result<T, E>>,
{
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last = None;

    let waited = tokio::time::timeout(limit, async {
        loop {
            ticks.tick().await;
            match probe().await {
                Ok(value) => return value,
                Err(refusal) => last = Some(refusal),
            }
        }
    });

    match waited.await {
        Ok(value) => value,
        Err(elapsed) => panic!("{what}: {elapsed}, which was {limit:?}: {last:?}"),
    }
}

/// Calls `measure` until it returns a time below `limit`, and panics after a few attempts.
///
/// A busy machine can delay one attempt. Use this where a fault would delay all of them.
pub(crate) async fn in_time(
    what: &str,
    limit: Duration,
    mut measure: impl AsyncFnMut() -> Duration,
) {
    let mut times = Vec::new();
    while times.len() < MAX_ATTEMPTS {
        let time = measure().await;
        if time < limit {
            return;
        }
        times.push(time);
    }
    panic!("{what}: it took {times:?}, and the limit is {limit:?}");
}
