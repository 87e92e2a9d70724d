//! Clients that repeat one operation without a pause, and what is measured of them.

use std::time::{Duration, Instant};

use crate::cpu::cpu_time;
use crate::with_commas;
use crate::written::written_bytes;

/// The result of one round.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    pub operations: u64,
    pub per_second: f64,
    pub p50: Duration,
    pub p99: Duration,
    /// The 99.9th percentile.
    pub p999: Duration,
    /// The processor time of one operation in all servers together.
    pub servers_micros: f64,
    /// The processor time of one operation in this process.
    pub clients_micros: f64,
    /// What the disk has received meanwhile, if that is known.
    pub written_bytes: Option<u64>,
}

/// A round that has begun.
pub struct Round {
    begun: Instant,
    servers: Duration,
    clients: Duration,
    written_bytes: Option<u64>,
}

impl Round {
    /// `servers` is the processor time that they have used so far.
    pub fn begin(servers: Duration) -> Round {
        Round {
            begun: Instant::now(),
            servers,
            clients: cpu_time(),
            written_bytes: written_bytes(),
        }
    }

    pub fn end(self, servers: Duration, mut latencies: Vec<Duration>) -> Measured {
        let took = self.begun.elapsed();
        let clients = cpu_time() - self.clients;
        let written_bytes = written_bytes().zip(self.written_bytes).map(|(now, then)| now - then);

        latencies.sort_unstable();
        let count = latencies.len();
        let each = |time: Duration| time.as_secs_f64() * 1e6 / count as f64;
        Measured {
            operations: count as u64,
            per_second: count as f64 / took.as_secs_f64(),
            p50: latencies[count / 2],
            p99: latencies[count * 99 / 100],
            p999: latencies[count * 999 / 1_000],
            servers_micros: each(servers - self.servers),
            clients_micros: each(clients),
            written_bytes,
        }
    }
}

/// The mean bytes written for one operation, as a cell of a table. A median would hide the rounds
/// with a checkpoint.
pub fn written_bytes_each(rounds: &[Measured]) -> String {
    let bytes: Option<u64> = rounds.iter().map(|round| round.written_bytes).sum();
    let operations: u64 = rounds.iter().map(|round| round.operations).sum();
    bytes.map(|bytes| with_commas(bytes / operations)).unwrap_or_default()
}

/// Lets tasks repeat an operation, and returns how long each took. Each call has its own number.
pub async fn in_tasks<F: Future<Output = ()> + Send>(
    clients: usize,
    time: Duration,
    operation: impl Fn(u64) -> F + Clone + Send + 'static,
) -> Vec<Duration> {
    let end = Instant::now() + time;
    let client = |first: u64| {
        let operation = operation.clone();
        tokio::spawn(async move {
            let mut latencies = Vec::new();
            for number in (first..).step_by(clients) {
                let begun = Instant::now();
                if begun >= end {
                    break;
                }
                operation(number).await;
                latencies.push(begun.elapsed());
            }
            latencies
        })
    };

    let mut all = Vec::new();
    for task in (0..clients as u64).map(client).collect::<Vec<_>>() {
        all.extend(task.await.expect("no operation fails"));
    }
    all
}

/// Measures an operation that blocks, with a thread for each client.
pub fn in_threads(clients: usize, time: Duration, operation: impl Fn(u64) + Sync) -> Measured {
    let round = Round::begin(Duration::ZERO);
    let end = Instant::now() + time;
    let timed = |number| {
        let begun = Instant::now();
        (begun < end).then(|| {
            operation(number);
            begun.elapsed()
        })
    };

    let latencies = std::thread::scope(|scope| {
        let client = |first: u64| {
            scope.spawn(move || (first..).step_by(clients).map_while(timed).collect::<Vec<_>>())
        };
        let threads: Vec<_> = (0..clients as u64).map(client).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no operation fails")).collect()
    });
    round.end(Duration::ZERO, latencies)
}
