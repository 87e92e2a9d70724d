//! Proves that a worker with a nearly full disk refuses writes that make its data grow. The error
//! is certain and has the numbers. Reads, deletions and clearing still work, and after enough
//! deletions the worker accepts writes again on the same disk. `full_minority` has the cases
//! with replicas.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::env::{Disk, File, OpenMode, random};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Cluster, Code, Error, Outcome};
use serde_json::json;

use crate::eventually;
use crate::support::noise::noise;

/// How large the worker's disk is.
const CAPACITY: u64 = 64 << 20;

/// Sets the size of a node's disk, and waits until the node no longer uses the size that it read
/// before.
pub(crate) async fn limit_disk(cluster: &Cluster, node: &str, bytes: u64) -> SimDisk {
    let disk = cluster.fail_disk(node).await.expect("a simulated disk");
    disk.set_capacity(Some(bytes));
    cluster.env().sleep(Duration::from_secs(1)).await;
    disk
}

/// A worker with a nearly full disk accepts reads and deletions, and other writes only after enough
/// deletions.
#[tokio::test(start_paused = true)]
async fn a_nearly_full_disk_takes_deletions_only() {
    // No log is kept for followers, because there are none. Pages go to disk early.
    let raft = RaftConfig { keep_bytes: 1 << 20, ..RaftConfig::default() };
    let builder = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).seed(11);
    let builder = builder.raft(raft).cache_bytes(4 << 20);
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");

    limit_disk(&cluster, "worker-1", CAPACITY).await;

    let body = json!({"text": noise(20_000)});
    let mut ids = Vec::new();
    let refusal = loop {
        match notes.insert_one(&body).await {
            Ok(written) => ids.push(written.id),
            Err(error) => break error,
        }
        assert!(ids.len() < 4_000, "the disk is never full");
    };

    assert_eq!((refusal.code(), refusal.outcome()), (Code::ResourceExhausted, Outcome::NotApplied));
    assert!(!refusal.is_retryable());
    let Error::DiskFull { path, free_bytes, reserve_bytes } = &refusal else { panic!("{refusal}") };
    assert!(path.contains("wal") && *free_bytes <= *reserve_bytes, "{refusal}");
    assert_eq!(*reserve_bytes, CAPACITY / 16);

    let update = notes.update_one(&ids[0], &json!({"text": "y"})).await.unwrap_err();
    assert_eq!(update.code(), Code::ResourceExhausted);
    assert_eq!(notes.count_all().await.expect("reads go on").count, ids.len() as u64);

    let (kept, deleted) = ids.split_at(ids.len() / 4);
    for id in deleted {
        notes.delete_one(id).await.expect("deletions go on");
    }

    eventually(&cluster, "a write", || async { notes.insert_one(&body).await.is_ok() }).await;

    // Not only one write succeeds: there is room for most of what was deleted.
    for _ in 0..deleted.len() / 2 {
        eventually(&cluster, "room", || async { notes.insert_one(&body).await.is_ok() }).await;
    }
    let expected = kept.len() + 1 + deleted.len() / 2;
    assert_eq!(notes.count_all().await.expect("reads").count, expected as u64);

    cluster.client().clear_database("notes").await.expect("clearing goes on");
}

/// Pages wait in memory until a checkpoint writes them. Room for them is reserved before that.
/// Otherwise the checkpoint would fail and stop the node.
#[tokio::test(start_paused = true)]
async fn room_is_kept_for_pages_that_are_not_written_yet() {
    let raft = RaftConfig { snapshot_after: 500, ..RaftConfig::default() };
    let builder = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).seed(12);
    let cluster = builder.raft(raft).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let disk = limit_disk(&cluster, "worker-1", CAPACITY / 4).await;

    let body = json!({"text": noise(20_000)});
    let mut ids = Vec::new();
    while let Ok(written) = notes.insert_one(&body).await {
        ids.push(written.id);
    }

    // No checkpoint was written yet. Deletions still work until one has to write the pages.
    let page_file = Path::new("/psdb/worker-1/groups/g1.psdb");
    assert!(!disk.exists(page_file), "{} documents are a checkpoint too many", ids.len());

    for id in &ids[200..] {
        notes.delete_one(id).await.expect("deletions go on");
    }

    let missing = || async {
        let _there = notes.delete_one(&ids[200]).await;
        disk.exists(page_file)
    };
    eventually(&cluster, "a checkpoint", missing).await;

    assert_eq!(cluster.failure("worker-1").await.expect("exists"), None);
    assert_eq!(notes.count_all().await.expect("reads").count, 200);
}

/// Lets another file take all free bytes. Returns that file.
fn fill(disk: &SimDisk) -> Arc<dyn File> {
    let free_bytes = || disk.space(Path::new("/")).expect("has a size").free_bytes;
    let others = disk.open(Path::new("/others"), OpenMode::Create).expect("creates");
    let end = others.len().expect("has a length");
    others.write_at(&vec![1; free_bytes() as usize], end).expect("there is room for it");
    assert_eq!(free_bytes(), 0);
    others
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_each_time_that_its_disk_is_full() {
    let builder = Cluster::builder().masters(1).workers(1).shards(1).seed(15);
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_json("{}").await.expect("inserts");

    for node in ["master-1", "worker-1"] {
        let disk = limit_disk(&cluster, node, CAPACITY).await;
        let directory = Path::new("/psdb").join(node);
        cluster.crash(node).await.expect("crashes");
        cluster.restart(node).await.expect("starts, and reserves space");
        for round in 0..3 {
            // A simulated crash is a power loss, and the node does not sync its reserve.
            let reserve = disk.open(&directory.join("kept"), OpenMode::Write).expect("it is there");
            assert_eq!(reserve.len().expect("has a length"), 1 << 20);
            reserve.sync().and_then(|()| disk.sync_dir(&directory)).expect("syncs");
            drop(reserve);
            cluster.crash(node).await.expect("crashes");

            let others = fill(&disk);
            cluster.restart(node).await.unwrap_or_else(|error| panic!("{node}, {round}: {error}"));
            others.set_len(0).expect("makes room");
            cluster.env().sleep(Duration::from_secs(5)).await;
            assert_eq!(notes.count_all().await.expect("counts").count, 1);
        }
    }
}

/// In the second round, the other file has taken the room of the reserve too.
#[tokio::test(start_paused = true)]
async fn a_closed_database_is_read_without_its_reserve_and_gets_it_back() {
    let disk = SimDisk::with_seed(16);
    disk.set_capacity(Some(CAPACITY));
    let env = Env::simulated(16, disk.clone());
    let cluster = Cluster::open_in(env.clone(), "/d").await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_json("{}").await.expect("inserts");
    cluster.close().await.expect("closes");

    for gets_room in [false, true] {
        let others = fill(&disk);
        let cluster = Cluster::open_in(env.clone(), "/d").await.expect("opens");
        assert_eq!(cluster.client().database("notes").count_all().await.expect("counts").count, 1);
        if gets_room {
            others.set_len(0).expect("makes room");
        }
        cluster.close().await.expect("closes");
        assert_eq!(disk.exists(Path::new("/d/kept")), gets_room);
    }
}

/// Other files fill the disk to the last byte. The database can still be opened, so that the user
/// can delete documents. Its reserve depends on its size.
#[tokio::test(start_paused = true)]
async fn a_database_on_a_completely_full_disk_can_be_opened_read_and_emptied() {
    for documents in [50, 100, 150, 300, 600] {
        for shards in [1, 4] {
            empty_on_a_completely_full_disk(documents, shards).await;
        }
    }
}

async fn empty_on_a_completely_full_disk(documents: u64, shards: u32) {
    let disk = SimDisk::with_seed(14);
    disk.set_capacity(Some(CAPACITY));
    let env = Env::simulated(14, disk.clone());
    random::seed_thread(14);
    let cluster = Cluster::open_in(env.clone(), "/d").await.expect("opens");
    let notes = cluster.client().create_database("notes").shards(shards).await.expect("creates");

    for n in 0..documents {
        let document = json!({"_id": format!("{n:03}"), "text": noise(3_000)});
        notes.insert_one(&document).await.expect("inserts");
    }
    cluster.close().await.expect("closes");

    fill(&disk);
    for round in 0..5 {
        let opened = Cluster::open_in(env.clone(), "/d").await;
        let cluster = opened.unwrap_or_else(|error| panic!("{documents}, {round}: {error}"));
        let notes = cluster.client().database("notes");
        assert_eq!(notes.count_all().await.expect("counts").count, documents - round * 10);

        let refusal = notes.insert_one(&json!({})).await.expect_err("it is full");
        assert!(matches!(refusal, Error::DiskFull { .. }), "{refusal}");

        for n in round * 10..(round + 1) * 10 {
            notes.delete_one(&format!("{n:03}").into()).await.expect("deletes");
        }
        cluster.close().await.expect("closes");
    }

    let cluster = Cluster::open_in(env, "/d").await.expect("opens");
    let deleted = cluster.client().database("notes").delete_many("lambda d: True").await;
    assert_eq!(deleted.expect("deletes").deleted, documents - 50);
    let worker = cluster.client().compact().await.expect("compacts").remove(0);
    assert!(
        worker.bytes_after < u64::from(shards + 1) * 80_000,
        "{documents}, {shards}: {worker:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_refusal_explains_why_unused_space_is_not_free() {
    const LARGE: u64 = 1 << 30;
    let disk = SimDisk::new();
    disk.set_capacity(Some(LARGE));
    let env = Env::simulated(1, disk.clone());
    let cluster = Cluster::open_with_cache(env, "/d", 256 << 20).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let body = json!({"text": "x".repeat(1 << 20)});
    notes.insert_all(vec![&body; 12]).await.expect("inserts");

    let used = LARGE - disk.space(Path::new("/")).expect("has a size").free_bytes;
    disk.set_capacity(Some(used + (4 << 20)));
    cluster.env().sleep(Duration::from_millis(100)).await;
    let refusal = notes.insert_one(&json!({})).await.expect_err("no page would fit").to_string();
    assert!(refusal.contains("recent changes will take the 4194304 unused bytes"), "{refusal}");
}
