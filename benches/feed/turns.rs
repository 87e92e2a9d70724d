//! Lets engines take turns, and sums up their rounds.

use std::time::{Duration, Instant};

use psdb_benches::{Rate, cpu_time, with_commas};

const REST_STEP: Duration = Duration::from_millis(100);
/// The most processor time that an idle engine uses in one step.
const IDLE_TIME: Duration = Duration::from_millis(20);
const MAX_REST_STEPS: usize = 10;

/// Returns the rounds of each engine. One more round comes first, to open connections and warm
/// caches. The order of the engines is reversed after each round.
pub async fn take_turns<E, R>(
    engines: &[E],
    rounds: usize,
    round: impl AsyncFn(&E) -> R,
) -> Vec<Vec<R>> {
    let mut results: Vec<Vec<R>> = engines.iter().map(|_| Vec::new()).collect();
    let mut order: Vec<usize> = (0..engines.len()).collect();

    for turn in 0..=rounds {
        for &index in &order {
            let result = round(&engines[index]).await;
            if turn > 0 {
                results[index].push(result);
            }
        }
        order.reverse();
    }
    results
}

/// What one round took.
#[derive(Clone, Copy)]
pub struct Cost {
    elapsed: Duration,
    cpu: Duration,
}

impl Cost {
    /// Runs `work`, and then waits until the engine is idle, so that it does not slow the next one.
    /// That wait counts as processor time only. `servers` returns their processor time so far.
    pub async fn of<T>(servers: impl Fn() -> Duration, work: impl Future<Output = T>) -> (Cost, T) {
        let used = || servers() + cpu_time();
        let used_before = used();
        let begun = Instant::now();
        let result = work.await;
        let elapsed = begun.elapsed();

        let mut used_after = used();
        for _ in 0..MAX_REST_STEPS {
            tokio::time::sleep(REST_STEP).await;
            let now = used();
            if now - used_after <= IDLE_TIME {
                break;
            }
            used_after = now;
        }
        (Cost { elapsed, cpu: used_after - used_before }, result)
    }
}

/// The rounds of one engine, each with the number of its operations.
pub struct Rounds(pub Vec<(Cost, u64)>);

impl Rounds {
    /// The rate of all rounds together. A median would hide rounds that have a checkpoint.
    pub fn rate(&self) -> Rate {
        let count = self.0.iter().map(|(_, count)| count).sum();
        let elapsed = self.0.iter().map(|(cost, _)| cost.elapsed).sum();
        Rate::of(count, elapsed, self.0.iter().map(|(cost, _)| cost.cpu).sum())
    }

    /// Three cells of a table: the rate, its range, and the processor time.
    pub fn cells(&self) -> String {
        let rates = self.0.iter().map(|(cost, count)| *count as f64 / cost.elapsed.as_secs_f64());
        let whole = |rate: f64| with_commas(rate.round() as u64);
        let slowest = whole(rates.clone().fold(f64::INFINITY, f64::min));
        let fastest = whole(rates.fold(0.0, f64::max));

        let Rate { per_second, cpu_micros } = self.rate();
        format!("{} | {slowest} to {fastest} | {cpu_micros:.1}", whole(per_second))
    }
}
