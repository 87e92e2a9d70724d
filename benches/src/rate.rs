//! Measures rates with the processor time that they cost, and takes the median of several.

use std::time::{Duration, Instant};

use crate::cpu::cpu_time;

/// Operations per second, and the processor time of one operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    pub per_second: f64,
    pub cpu_micros: f64,
}

impl Rate {
    /// The rate of `count` operations that took `elapsed`, and `cpu` of the processor's time.
    pub fn of(count: u64, elapsed: Duration, cpu: Duration) -> Rate {
        let count = count as f64;
        Rate {
            per_second: count / elapsed.as_secs_f64(),
            cpu_micros: cpu.as_secs_f64() * 1e6 / count,
        }
    }
}

/// Runs `work`, which returns how many operations it did, and measures their rate.
pub fn rate(work: impl FnOnce() -> u64) -> Rate {
    let cpu = cpu_time();
    let start = Instant::now();

    let count = work();
    Rate::of(count, start.elapsed(), cpu_time() - cpu)
}

/// Repeats `work` for at least a fifth of a second, because the processor's clock is coarse.
pub fn rate_of_many(mut work: impl FnMut() -> u64) -> Rate {
    const LEAST: Duration = Duration::from_millis(200);
    rate(|| {
        let start = Instant::now();
        let mut count = 0;
        while start.elapsed() < LEAST {
            count += work();
        }
        count
    })
}

/// The median rate, with its processor time.
pub fn median_rate(mut rates: Vec<Rate>) -> Rate {
    rates.sort_unstable_by(|a, b| a.per_second.total_cmp(&b.per_second));
    if rates.is_empty() { Rate::default() } else { rates[rates.len() / 2] }
}

/// The median rate of short rounds, with their mean processor time. The processor's clock is too
/// coarse for one such round.
pub fn rate_of_rounds(rounds: &[Rate]) -> Rate {
    let cpu_micros = rounds.iter().map(|round| round.cpu_micros).sum::<f64>() / rounds.len() as f64;
    Rate { cpu_micros, ..median_rate(rounds.to_vec()) }
}
