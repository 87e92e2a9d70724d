//! Proves that packed floats are exact on every way to them, that a replica which is made from a
//! snapshot is compressed too, and that `status` reports the sizes.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Database, Error, ShardId};
use serde_json::json;

use crate::{eventually, heal_and_check, restart_everything, three_and_three};

const VECTORS: u32 = 300;

/// Most have 384 singles. Some are too long for a leaf, and some need doubles.
fn vector(n: u32) -> Vec<f64> {
    let length = if n % 100 == 1 { 3_000 } else { 384 };
    let roots = (0..length).map(|at| -f64::from(n * length + at).sqrt());
    roots.map(|root| if n % 100 == 2 { root } else { f64::from(root as f32) }).collect()
}

/// Reads the vectors by a scan, through an index, and by id.
pub(crate) async fn check_vectors(vectors: &Database) -> Result<(), Error> {
    let bits = |floats: Vec<f64>| floats.into_iter().map(f64::to_bits).collect::<Vec<_>>();
    for (filter, count) in [("len(d['v']) > 9", VECTORS), ("d['n'] < 3", 3), ("d['_id'] == '0'", 1)]
    {
        let found =
            vectors.find(format!("lambda d: {filter}")).select("lambda d: [d['n'], d['v']]");
        let found: Vec<(u32, Vec<f64>)> = found.typed().await?.try_collect().await?;
        assert_eq!(found.len(), count as usize, "{filter}");
        assert!(found.into_iter().all(|(n, floats)| bits(floats) == bits(vector(n))), "{filter}");
    }
    let second = vectors.get(&"2".into()).await?.and_then(|document| document.get("v"));
    assert_eq!(second.expect("it is there").into_typed::<Vec<f64>>()?, vector(2));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn vectors_are_small_and_exact_also_after_a_snapshot() -> Result<(), Error> {
    let raft = RaftConfig { snapshot_after: 5, keep_entries: 1, ..RaftConfig::default() };
    let cluster = three_and_three(85).shards(1).raft(raft).start().await?;
    let vectors = cluster.client().create_database("vectors").await?;
    cluster.env().sleep(Duration::from_secs(5)).await;
    let reached = cluster.shard_status(ShardId(0)).await["worker-3"].last_log;
    cluster.crash("worker-3").await?;

    let document = |n: u32| json!({"_id": n.to_string(), "n": n, "v": vector(n)});
    vectors.insert_all((0..VECTORS).map(document)).await?;
    vectors.create_index("n").await?;
    for n in 0..30 {
        vectors.update_one(&n.to_string().into(), &json!({"seen": true})).await?;
    }
    eventually(&cluster, "a purged log", || async {
        cluster.shard_status(ShardId(0)).await.values().all(|it| it.purged > reached)
    })
    .await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    restart_everything(&cluster).await;
    check_vectors(&vectors).await?;
    check_trees(&cluster).await.expect("sound");

    let disks = cluster.client().status().await?.disks;
    assert_eq!(disks.len(), 6);
    let raw_bytes = u64::from(VECTORS) * 384 * 4;
    for disk in disks.iter().filter(|disk| disk.name.starts_with("worker")) {
        assert!((raw_bytes..raw_bytes * 3 / 2).contains(&disk.compressed_bytes), "{disk:?}");
        assert!(disk.compressed_bytes < disk.page_bytes.min(disk.bytes), "{disk:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_needs_only_the_room_of_compressed_pages() -> Result<(), Error> {
    let raft = RaftConfig { snapshot_after: 5, keep_entries: 1, ..RaftConfig::default() };
    let cluster = three_and_three(86).shards(1).raft(raft).start().await?;
    let notes = cluster.client().create_database("notes").await?;
    cluster.env().sleep(Duration::from_secs(5)).await;
    cluster.fail_disk("worker-3").await?.set_capacity(Some(6 << 20));
    cluster.crash("worker-3").await?;

    notes.insert_all((0..5_000).map(|_| json!({"text": "x".repeat(1_500)}))).await?;
    for _ in 0..30 {
        notes.insert_one(&json!({})).await?;
        cluster.env().sleep(Duration::from_millis(100)).await;
    }
    cluster.restart("worker-3").await?;
    eventually(&cluster, "equal replicas", || async {
        let replicas = cluster.shard_status(ShardId(0)).await;
        replicas.get("worker-3").is_some_and(|it| it.applied == replicas["worker-1"].applied)
    })
    .await;
    Ok(())
}
