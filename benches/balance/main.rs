//! Measures how evenly the bytes are spread after two workers have joined three.
//! `docs/benchmarks/operation.md` has the method.

use std::time::Duration;

use psdb_benches::{Report, scratch};
use psdb_core::{Cluster, Error};
use serde_json::json;

const DOCUMENT_BYTES: usize = 5_000;
const QUIET_SECONDS: u32 = 10;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut report = Report::default();
    for megabytes in [5, 50, 500] {
        let bytes = spread(megabytes).await?;
        let each: Vec<String> = bytes.iter().map(|bytes| format!("{:.0}", bytes / 1e6)).collect();
        report.figure(format!("{megabytes} MB of documents, MB on each worker"), each.join(", "));

        let most = bytes.iter().copied().fold(0.0, f64::max);
        let average = bytes.iter().sum::<f64>() / bytes.len() as f64;
        // Twelve equal replicas on five workers allow 1.25 at best.
        report.ratio_at_most(
            &format!("{megabytes} MB, fullest worker, times the average"),
            most / average,
            1.4,
        );
    }

    report.print_goals();
    report.write_section("operation.md", "balance", "");
    Ok(())
}

/// The bytes of each worker in the end.
async fn spread(megabytes: usize) -> Result<Vec<f64>, Error> {
    let folder = scratch();
    let cluster = Cluster::builder().shards(16).data_dir(folder.path()).start().await?;
    let client = cluster.client();
    let notes = client.create_database("notes").await?;
    let document = json!({"text": "x".repeat(DOCUMENT_BYTES)});
    for _ in 0..megabytes {
        notes.insert_all(std::iter::repeat_n(&document, 1_000_000 / DOCUMENT_BYTES)).await?;
    }

    cluster.add_worker("worker-4").await?;
    cluster.add_worker("worker-5").await?;
    let mut quiet = 0;
    let mut before = Vec::new();
    while quiet < QUIET_SECONDS {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let shards = client.shards().await?;
        let is_moving = shards.iter().any(|shard| shard.moving.is_some());
        let places: Vec<_> = shards.into_iter().map(|shard| shard.replicas).collect();
        quiet = if is_moving || places != before { 0 } else { quiet + 1 };
        before = places;
    }

    let bytes = client.workers().await?.iter().map(|worker| worker.bytes as f64).collect();
    cluster.close().await?;
    Ok(bytes)
}
