//! Proves that the space of scattered deletions comes back: when a replica is idle, when it is
//! closed, and when a client asks. Readers, lagging replicas and damaged files come to no harm.

use std::path::Path;
use std::time::Duration;

use futures_util::future::{join, join_all};
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::{Cluster, Database, Error, ShardId};
use serde_json::json;

use crate::support::noise::noise;
use crate::{TIMEOUT, heal_and_check, restart_everything, three_and_three};

const DIR: &str = "/d";
const DOCUMENTS: u64 = 10_000;
const MINUTE: Duration = Duration::from_mins(1);
const WORKERS: [&str; 3] = ["worker-1", "worker-2", "worker-3"];

/// The bytes of the log and of the page files.
fn bytes_in(disk: &SimDisk, dir: &str) -> u64 {
    let of_folder = |folder: &str| -> u64 {
        let folder = Path::new(dir).join(folder);
        let bytes = |name: &String| disk.open(&folder.join(name), OpenMode::Read)?.len();
        disk.list(&folder).expect("exists").iter().filter_map(|name| bytes(name).ok()).sum()
    };
    of_folder("wal") + of_folder("groups")
}

async fn bytes_of(cluster: &Cluster, worker: &str) -> u64 {
    bytes_in(&cluster.fail_disk(worker).await.expect("simulated"), &format!("/psdb/{worker}"))
}

async fn open(disk: &SimDisk) -> Cluster {
    Cluster::open_in(Env::simulated(1, disk.clone()), DIR).await.expect("opens")
}

/// Creates a database with every `step`-th document.
async fn load(cluster: &Cluster, step: usize) -> Database {
    let notes = cluster.client().create_database("notes").index("n").await.expect("creates");
    let note = |n| json!({"_id": format!("{n:05}"), "n": n, "text": noise(1_000)});
    notes.insert_all((0..DOCUMENTS).step_by(step).map(note)).await.expect("inserts");
    notes
}

/// Deletes four documents of five. Each leaf keeps one.
async fn thin(notes: &Database) {
    notes.delete_many("lambda d: d['n'] % 5 > 0").await.expect("deletes");
}

async fn check_rest(cluster: &Cluster) {
    let notes = cluster.client().database("notes");
    let whole = notes.count("lambda d: d['n'] % 5 == 0 and len(d['text']) == 1000").await;
    assert_eq!(whole.expect("counts").count, DOCUMENTS / 5);
    check_trees(cluster).await.expect("sound");
}

/// Fails if `bytes` are more than 1.25 times those of a fresh load of the rest.
async fn assert_compact(bytes: u64) {
    let disk = SimDisk::volatile();
    let cluster = open(&disk).await;
    load(&cluster, 5).await;
    cluster.close().await.expect("closes");
    let fresh = bytes_in(&disk, DIR);
    assert!(bytes <= fresh + fresh / 4, "{bytes} bytes, and {fresh} after a fresh load");
}

#[tokio::test(start_paused = true)]
async fn an_idle_database_shrinks_within_a_minute_and_then_rests() {
    let disk = SimDisk::new();
    let cluster = open(&disk).await;
    thin(&load(&cluster, 1).await).await;
    cluster.env().sleep(MINUTE).await;
    assert_compact(bytes_in(&disk, DIR)).await;

    let syncs = disk.stats().syncs;
    cluster.env().sleep(MINUTE).await;
    assert_eq!(disk.stats().syncs, syncs);

    disk.power_loss(1);
    drop(cluster.close().await);
    check_rest(&open(&disk).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_that_is_closed_at_once_shrinks() {
    let disk = SimDisk::new();
    let cluster = open(&disk).await;
    thin(&load(&cluster, 1).await).await;
    cluster.close().await.expect("closes");
    assert_compact(bytes_in(&disk, DIR)).await;
    check_rest(&open(&disk).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_delays_compaction_and_does_not_let_the_file_grow() {
    for is_earlier in [true, false] {
        let disk = SimDisk::new();
        let cluster = open(&disk).await;
        let notes = load(&cluster, 1).await;
        let mut reader = cluster.client().snapshot(["notes"]).await.expect("begins");
        thin(&notes).await;
        if !is_earlier {
            reader = cluster.client().snapshot(["notes"]).await.expect("begins");
        }

        let worker = cluster.client().compact().await.expect("compacts").remove(0);
        assert!(worker.note.is_some_and(|note| note.contains("snapshot")));
        for _ in 0..5 {
            let seen = reader.database("notes").count("lambda d: len(d['text']) == 1000").await;
            assert_eq!(seen.expect("counts").count, DOCUMENTS / if is_earlier { 1 } else { 5 });
            cluster.env().sleep(Duration::from_secs(5)).await;
        }
        assert!(bytes_in(&disk, DIR) < worker.bytes_after + 200_000);

        drop(reader);
        cluster.env().sleep(MINUTE).await;
        assert_compact(bytes_in(&disk, DIR)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_full_disk_takes_writes_again_after_scattered_deletions() {
    let disk = SimDisk::new();
    let cluster = open(&disk).await;
    let notes = load(&cluster, 1).await;
    cluster.client().compact().await.expect("compacts");
    disk.set_capacity(Some(bytes_in(&disk, DIR) / 16 * 17));
    cluster.env().sleep(Duration::from_secs(1)).await;
    let refused = notes.insert_one(&json!({})).await;
    assert!(matches!(refused, Err(Error::DiskFull { .. })), "{refused:?}");

    notes.delete_many("lambda d: d['n'] % 2 > 0").await.expect("deletes");
    cluster.env().sleep(MINUTE).await;
    assert!(bytes_in(&disk, DIR) < DOCUMENTS * 800, "{} bytes", bytes_in(&disk, DIR));
    notes.insert_one(&json!({})).await.expect("there is room again");
}

#[tokio::test(start_paused = true)]
async fn overlapping_orders_outlast_their_timeout_and_report_the_bytes() {
    let disk = SimDisk::new();
    let cluster = open(&disk).await;
    thin(&load(&cluster, 1).await).await;
    disk.set_latency(Duration::from_millis(100));

    let timeout = Duration::from_secs(1);
    let (client, began) = (cluster.client().with_timeout(timeout), cluster.env().instant());
    for workers in join_all([client.compact(), client.compact()]).await {
        let worker = workers.expect("compacts").remove(0);
        assert!(worker.bytes_before > DOCUMENTS * 1_000, "{worker:?}");
        assert_eq!((worker.bytes_after, worker.note), (bytes_in(&disk, DIR), None));
    }
    assert!(cluster.env().instant().elapsed_since(began) > 2 * timeout);
    assert_compact(bytes_in(&disk, DIR)).await;
}

/// Leaders remove these values in the background, from followers too.
#[tokio::test(start_paused = true)]
async fn an_order_waits_for_the_unique_values_of_deleted_documents() {
    let cluster = three_and_three(85).shards(2).start().await.expect("starts");
    let client = cluster.client();
    let people = client.create_database("people").shards(2).unique("mail").await.expect("creates");
    people.insert_all((0..4_000).map(|_| json!({"mail": noise(40)}))).await.expect("inserts");
    let full = client.compact().await.expect("compacts");
    people.delete_many("lambda d: True").await.expect("deletes");

    for (full, emptied) in full.iter().zip(client.compact().await.expect("compacts")) {
        assert!(emptied.bytes_after < full.bytes_after / 3, "{full:?}, {emptied:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn damage_is_reported_and_the_only_replica_goes_on() {
    let disk = SimDisk::new();
    let cluster = open(&disk).await;
    load(&cluster, 5).await;
    cluster.close().await.expect("closes");
    let groups = Path::new(DIR).join("groups");
    let names = disk.list(&groups).expect("exists");
    let files = names.iter().filter_map(|name| disk.open(&groups.join(name), OpenMode::Write).ok());
    let file = files.max_by_key(|file| file.len().ok()).expect("there is a page file");
    file.write_at(b"damage", file.len().expect("has a length") / 2).expect("writes");

    let cluster = open(&disk).await;
    let error = cluster.client().compact().await.expect_err("it reads all leaves");
    assert!(
        matches!(&error, Error::Corrupt { reason, .. } if reason.contains("node-1")),
        "{error}"
    );
    cluster.env().sleep(MINUTE).await;
    let first = cluster.client().database("notes").get(&"00000".into()).await;
    assert!(first.expect("its page is whole").is_some());
}

#[tokio::test(start_paused = true)]
async fn idle_replicas_keep_their_log_until_all_have_it() {
    let cluster = three_and_three(83).shards(1).start().await.expect("starts");
    let notes = load(&cluster, 1).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    let reached = cluster.shard_status(ShardId(0)).await["worker-3"].applied;
    cluster.crash("worker-3").await.expect("crashes");
    thin(&notes).await;

    let error = cluster.client().compact().await.expect_err("one worker is down");
    assert!(matches!(&error, Error::Unavailable { what, .. } if what.contains("worker-3")));
    cluster.env().sleep(MINUTE).await;
    assert!(cluster.shard_status(ShardId(0)).await.values().all(|it| it.purged <= reached));

    cluster.restart("worker-3").await.expect("restarts");
    cluster.env().sleep(MINUTE).await;
    for worker in WORKERS {
        assert_compact(bytes_of(&cluster, worker).await).await;
    }
    restart_everything(&cluster).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    check_rest(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn an_order_survives_the_restart_of_its_worker() {
    let cluster = three_and_three(84).shards(1).start().await.expect("starts");
    thin(&load(&cluster, 1).await).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    let disk = cluster.fail_disk("worker-2").await.expect("simulated");
    disk.set_latency(Duration::from_millis(50));

    let restart = async {
        cluster.env().sleep(Duration::from_secs(1)).await;
        cluster.crash("worker-2").await.expect("crashes");
        cluster.restart("worker-2").await.expect("restarts");
    };
    let (workers, ()) = join(cluster.client().compact(), restart).await;
    let workers = workers.expect("compacts");
    assert!(workers.iter().map(|worker| &worker.name).eq(WORKERS));
    assert_compact(workers[1].bytes_after).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    check_rest(&cluster).await;
}
