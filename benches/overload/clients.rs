//! Clients that only write. Each sends its next write as soon as the last one is answered.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use psdb_core::{Database, Error};

use crate::target::Target;

/// How long a client waits for one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster that has not served every client by then is measured as it is.
const LONGEST_WARM_UP: Duration = Duration::from_secs(30);

/// The result of one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Served {
    /// Writes acknowledged per second.
    pub acknowledged: f64,
    /// Writes per second that ended with an error, after the retries of the client.
    pub failed: f64,
}

#[derive(Default)]
struct Counts {
    /// How many clients have had a write acknowledged. These know where the shards are.
    ready: AtomicU64,
    acknowledged: AtomicU64,
    failed: AtomicU64,
    stop: AtomicBool,
}

/// Starts `clients` clients. When each has had a write acknowledged, or after [`LONGEST_WARM_UP`],
/// counts their writes for `time`.
pub async fn serve(cluster: &Target, clients: usize, time: Duration) -> Served {
    let counts = Arc::new(Counts::default());
    let client = |writer| {
        let notes = cluster.client(writer).with_timeout(WRITE_TIMEOUT).database("notes");
        tokio::spawn(insert(notes, counts.clone()))
    };
    let tasks: Vec<_> = (0..clients).map(client).collect();

    let started = Instant::now();
    while counts.ready.load(Relaxed) < clients as u64 && started.elapsed() < LONGEST_WARM_UP {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let count = || [&counts.acknowledged, &counts.failed].map(|count| count.load(Relaxed));
    let begun = Instant::now();
    let before = count();
    tokio::time::sleep(time).await;
    let passed = begun.elapsed().as_secs_f64();
    let after = count();

    counts.stop.store(true, Relaxed);
    for task in tasks {
        task.await.expect("no panic");
    }

    let rate = |which: usize| (after[which] - before[which]) as f64 / passed;
    Served { acknowledged: rate(0), failed: rate(1) }
}

async fn insert(notes: Database, counts: Arc<Counts>) {
    let mut is_new = true;
    while !counts.stop.load(Relaxed) {
        match notes.insert_json(r#"{"text": "hello"}"#).await {
            Ok(_) => {
                counts.acknowledged.fetch_add(1, Relaxed);
                counts.ready.fetch_add(u64::from(is_new), Relaxed);
                is_new = false;
            }
            // Each round has new clients. Together these are more than a shard remembers.
            Err(
                Error::Overloaded { .. } | Error::Unavailable { .. } | Error::SessionEvicted { .. },
            ) => {
                counts.failed.fetch_add(1, Relaxed);
            }
            Err(error) => panic!("{error}"),
        }
    }
}
