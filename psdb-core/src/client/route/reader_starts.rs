//! Lets the feed readers of a client start a few at a time. A node has one client.
//!
//! If hundreds start at once, their requests fill each queue on the way to the shards, and a write
//! waits behind all of them. Here they wait before they read their snapshot, or check
//! their token.
//!
//! Invariant: a slow start keeps its turn for [`TURN`] at most, and waiting never fails.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::env::Env;

const AT_ONCE: usize = 4;
/// A start that takes longer waits for a scan or a network, and goes on beside the others.
const TURN: Duration = Duration::from_millis(25);
/// After this time a reader starts without a turn.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// The free turns.
pub(crate) struct ReaderStarts(Semaphore);

impl Default for ReaderStarts {
    fn default() -> ReaderStarts {
        ReaderStarts(Semaphore::new(AT_ONCE))
    }
}

impl ReaderStarts {
    /// Does `work` in its turn. Waits for that at most a quarter of the caller's `timeout`.
    pub(crate) async fn in_turn<T>(
        &self,
        env: &Env,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        let turn = env.timeout(MAX_WAIT.min(timeout / 4), self.0.acquire()).await;
        let mut work = pin!(work);
        if let Ok(done) = env.timeout(TURN, &mut work).await {
            return done;
        }
        drop(turn);
        work.await
    }
}

#[cfg(test)]
mod tests {
    //! Proves when each of many starts begins.

    use futures_util::future::join_all;

    use super::*;

    /// The milliseconds after which the starts begin, if each takes `millis`.
    async fn beginnings(count: usize, millis: u64) -> Vec<u128> {
        let (starts, env) = (ReaderStarts::default(), Env::memory());
        let first = env.instant();
        let work = || async {
            let begun = env.instant().elapsed_since(first);
            env.sleep(Duration::from_millis(millis)).await;
            begun.as_millis()
        };
        join_all((0..count).map(|_| starts.in_turn(&env, Duration::from_mins(1), work()))).await
    }

    #[tokio::test(start_paused = true)]
    async fn readers_start_a_few_at_a_time_and_a_slow_one_gives_up_its_turn() {
        assert_eq!(beginnings(9, 10).await, [0, 0, 0, 0, 10, 10, 10, 10, 20]);
        assert_eq!(beginnings(9, 9_000).await, [0, 0, 0, 0, 25, 25, 25, 25, 50]);
        assert_eq!(beginnings(1_000, 10).await.into_iter().max(), Some(MAX_WAIT.as_millis()));
    }
}
