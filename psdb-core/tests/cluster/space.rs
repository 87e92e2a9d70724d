//! Proves that the disk space of a deleted database, a dropped index and deleted documents is freed
//! while the shard goes on.

use std::path::Path;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Cluster, DocumentId};
use serde_json::json;

use crate::support::noise::noise;
use crate::{eventually, heal_and_check, restart_everything, three_and_three};

/// The total length of a worker's page files.
async fn page_bytes(cluster: &Cluster, worker: &str) -> u64 {
    let disk = cluster.fail_disk(worker).await.expect("a simulated disk");
    let groups = Path::new("/psdb").join(worker).join("groups");
    let names = disk.list(&groups).expect("every worker has this directory");
    let files =
        names.iter().filter(|name| Path::new(name).extension().is_some_and(|e| e == "psdb"));
    let open = |name: &String| disk.open(&groups.join(name), OpenMode::Read).expect("opens");
    files.map(|name| open(name).len().expect("has a length")).sum()
}

/// Waits until a worker that may be behind has more than `least` bytes of page files. Returns them.
async fn grows(cluster: &Cluster, least: u64) -> u64 {
    let bytes = || page_bytes(cluster, "worker-1");
    eventually(cluster, "large page files", || async { bytes().await > least }).await;
    bytes().await
}

/// Waits until each worker's page files have at most `most` bytes. Meanwhile clients write.
async fn shrinks(cluster: &Cluster, most: u64) {
    let busy = cluster.client().database("busy");
    eventually(cluster, "smaller page files", || async {
        busy.insert_one(&json!({})).await.expect("the shard accepts writes");
        for worker in ["worker-1", "worker-2", "worker-3"] {
            if page_bytes(cluster, worker).await > most {
                return false;
            }
        }
        true
    })
    .await;
}

/// A cluster with one shard that writes checkpoints often.
async fn one_shard(seed: u64) -> Cluster {
    let raft = RaftConfig { snapshot_after: 100, ..RaftConfig::default() };
    let cluster = three_and_three(seed).shards(1).raft(raft).start().await.expect("starts");
    cluster.client().create_database("busy").await.expect("creates");
    cluster
}

/// After most documents were deleted, alone or with their database, the page files are much
/// smaller.
#[tokio::test(start_paused = true)]
async fn a_deleted_database_and_deleted_documents_free_their_space() {
    let cluster = one_shard(81).await;
    let client = cluster.client();
    let text = noise(20_000);
    let kept = client.create_database("kept").await.expect("creates");
    let doomed = client.create_database("doomed").await.expect("creates");

    for n in 0..300 {
        let document = json!({"_id": format!("{n:04}"), "text": text});
        doomed.insert_one(&document).await.expect("inserts");
        kept.insert_one(&document).await.expect("inserts");
    }

    let full = grows(&cluster, 10_000_000).await;

    client.delete_database("doomed").await.expect("deletes");
    for n in 50..300 {
        kept.delete_one(&DocumentId::from(format!("{n:04}"))).await.expect("deletes");
    }

    shrinks(&cluster, full / 5).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    check_trees(&cluster).await.expect("sound");

    restart_everything(&cluster).await;
    assert_eq!(kept.count("lambda d: len(d['text']) == 20000").await.expect("counts").count, 50);
}

/// After an index was dropped, the page files are much smaller.
#[tokio::test(start_paused = true)]
async fn a_dropped_index_frees_its_space() {
    let cluster = one_shard(82).await;
    let notes = cluster.client().create_database("notes").index("tags").await.expect("creates");

    // Each tag has an index entry, which has the id too.
    for n in 0..1_000 {
        let tags: Vec<_> = (0..100).map(|tag| tag * 1_000 + n).collect();
        notes.insert_one(&json!({"_id": noise(60), "tags": tags})).await.expect("inserts");
    }

    let full = grows(&cluster, 6_000_000).await;

    notes.drop_index("tags").await.expect("drops");
    shrinks(&cluster, full / 2).await;

    heal_and_check(&cluster, &mut Invariants::default()).await;
    check_trees(&cluster).await.expect("sound");
}
