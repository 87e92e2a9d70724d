//! Compacts all workers again and again, so that faults meet moved pages and trimmed logs. The
//! other parts of the workload notice if that loses or changes anything.
//!
//! Their files are too small to shrink. So this part also writes and deletes arrays of floats.

use psdb_core::env::Task;
use psdb_core::{Client, Result};
use serde_json::json;

use crate::Setting;

/// Starts in one seed of three. In the others, long logs stay long.
pub(crate) fn start(setting: &Setting) -> Option<Task<()>> {
    let world = &setting.world;
    (world.random_below(3) == 0).then(|| world.spawn(compact(setting.clone())))
}

async fn compact(setting: Setting) {
    let client = setting.new_client();
    while !setting.is_over() {
        tokio::select! {
            biased;
            () = setting.pause(4_000) => {}
            _result = replace_vectors(&client, setting.world.random_below(1 << 40)) => {}
        }
        // A worker that is down must not keep the others from their next compaction.
        tokio::select! {
            biased;
            () = setting.pause(4_000) => {}
            _result = client.compact() => setting.pause(2_000).await,
        }
    }
}

/// Leaves free space between the pages of a few new vectors. Those that are found must be exact.
async fn replace_vectors(client: &Client, first: u64) -> Result<()> {
    let vector = |n: u64| (0..200 + n % 400).map(|at| ((n + at) as f64).sqrt()).collect::<Vec<_>>();
    let _exists = client.create_database("vectors").await;
    let vectors = client.database("vectors");
    vectors.insert_all((first..first + 80).map(|n| json!({"n": n, "v": vector(n)}))).await?;

    let found = vectors.find("lambda d: d['n'] % 8 == 0").select("lambda d: [d['n'], d['v']]");
    let found: Vec<(u64, Vec<f64>)> = found.typed().await?.try_collect().await?;
    assert!(found.into_iter().all(|(n, floats)| floats == vector(n)), "a vector has changed");
    vectors.delete_many("lambda d: d['n'] % 8 > 0").await.map(drop)
}
