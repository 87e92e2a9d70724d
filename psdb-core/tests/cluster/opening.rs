//! Proves what it costs to open and close an embedded database: no timer, no work that grows with
//! the data, and no files for shards that are not used. A power loss meanwhile loses nothing.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode, random};
use psdb_core::internal::raft::Offline;
use psdb_core::{Cluster, Database};
use serde_json::json;

use crate::support::noise::noise;

const DIR: &str = "/d";

fn new_disk(seed: u64) -> (Env, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    // Only a disk with a size gets a reserve.
    disk.set_capacity(Some(1 << 30));
    random::seed_thread(seed);
    (Env::simulated(seed, disk.clone()), disk)
}

async fn open(env: &Env) -> Cluster {
    Cluster::open_in(env.clone(), DIR).await.expect("opens")
}

/// Creates the database `notes`, with documents of about 1 KB.
async fn fill(cluster: &Cluster, documents: u64) -> Database {
    let notes = cluster.client().create_database("notes").index("n").await.expect("creates");
    let note = |n| json!({"_id": format!("{n:05}"), "n": n, "text": noise(900)});
    notes.insert_many((0..documents).map(note)).await.expect("inserts");
    notes
}

async fn closed_database(seed: u64, documents: u64) -> (Env, SimDisk) {
    let (env, disk) = new_disk(seed);
    let cluster = open(&env).await;
    fill(&cluster, documents).await;
    cluster.close().await.expect("closes");
    (env, disk)
}

fn names(disk: &SimDisk, folder: &str) -> Vec<String> {
    disk.list(&Path::new(DIR).join(folder)).expect("lists")
}

/// The size of the files in a folder of the directory.
fn bytes_in(disk: &SimDisk, folder: &str) -> u64 {
    let open = |name| disk.open(&Path::new(DIR).join(folder).join(name), OpenMode::Read).ok();
    let files = names(disk, folder).into_iter().filter_map(open);
    files.map(|file| file.len().expect("has a length")).sum()
}

/// The clock is paused, so it moves only if a step waits for a timer.
#[tokio::test(start_paused = true)]
async fn no_step_waits_for_a_timer() {
    let (env, disk) = new_disk(1);
    let begun = env.instant();
    let cluster = open(&env).await;
    fill(&cluster, 1).await;
    cluster.client().create_database("wide").shards(4).await.expect("creates");
    cluster.close().await.expect("closes");

    let cluster = open(&env).await;
    let notes = cluster.client().database("notes");
    notes.update_one(&"00000".into(), "lambda d: {'n': d['n'] + 1}").await.expect("updates");
    disk.power_loss(1);
    cluster.close().await.expect_err("it has no power");

    let cluster = open(&env).await;
    let counted = cluster.client().database("notes").count("lambda d: d['n'] == 1").await;
    assert_eq!(counted.expect("counts").count, 1);
    cluster.close().await.expect("closes");
    assert_eq!(env.instant().elapsed_since(begun), Duration::ZERO);
}

/// A closed log has no entries. The next opening reads little for any size, and writes nothing.
#[tokio::test(start_paused = true)]
async fn opening_does_not_grow_with_the_data() {
    for documents in [1, 3_000] {
        let (env, disk) = closed_database(2, documents).await;
        let offline = Offline::open(&env, Path::new(DIR)).expect("it is closed");
        let (log, _) = offline.log().expect("it is whole");
        assert_eq!((log.segments, log.entries, log.is_sealed), (1, 0, true));
        assert!(bytes_in(&disk, "wal") < 20 << 10, "{documents} documents");
        drop(offline);

        let before = disk.stats();
        let cluster = open(&env).await;
        let first = cluster.client().database("notes").get(&"00000".into()).await;
        assert!(first.expect("reads").is_some());
        assert!(cluster.cached_bytes() < 200 << 10, "{documents} documents");
        cluster.close().await.expect("closes");

        let after = disk.stats();
        let (writes, syncs) = (after.writes - before.writes, after.syncs - before.syncs);
        assert_eq!((writes, syncs), (0, 0), "{documents} documents");
    }
}

/// A shard gets its files with its first database, and not by questions about its state.
#[tokio::test(start_paused = true)]
async fn a_database_with_one_document_is_small() {
    let (env, disk) = new_disk(3);
    let cluster = open(&env).await;
    fill(&cluster, 1).await.create_index("lambda d: d['n'] + 1").await.expect("creates");
    env.sleep(Duration::from_secs(10)).await;
    let status = cluster.client().status().await.expect("answers");
    assert!(status.is_healthy() && status.shards.len() == 4, "{status:?}");
    cluster.close().await.expect("closes");

    assert_eq!(names(&disk, "groups"), ["g0.psdb", "g1.psdb"]);
    let bytes: u64 = ["", "wal", "groups"].iter().map(|folder| bytes_in(&disk, folder)).sum();
    assert!(bytes < 400 << 10, "{bytes} bytes");

    let cluster = open(&env).await;
    cluster.client().create_database("wide").shards(3).await.expect("creates");
    cluster.close().await.expect("closes");
    assert_eq!(names(&disk, "groups"), ["g0.psdb", "g1.psdb", "g2.psdb", "g3.psdb"]);
}

/// The reserve for a start on a full disk is there without a clean close.
#[tokio::test(start_paused = true)]
async fn the_reserve_grows_with_the_data() {
    let (env, disk) = new_disk(4);
    let cluster = open(&env).await;
    let reserve = disk.open(&Path::new(DIR).join("kept"), OpenMode::Read).expect("it is there");
    assert_eq!(reserve.len().expect("has a length"), 64 << 10);
    cluster.client().create_database("wide").shards(3).await.expect("creates");
    assert_eq!(reserve.len().expect("has a length"), 4 * (96 << 10));
    fill(&cluster, 5_000).await;
    env.sleep(Duration::from_secs(1)).await;
    assert_eq!(reserve.len().expect("has a length"), 1 << 20);
}

/// Changing every document leaves the pages of the old ones unused, less than half of the file.
#[tokio::test(start_paused = true)]
async fn closing_returns_unused_pages() {
    let (env, disk) = closed_database(5, 5_000).await;
    let before = bytes_in(&disk, "groups");

    let cluster = open(&env).await;
    let notes = cluster.client().database("notes");
    for n in (0..5_000).step_by(5) {
        notes.update_one(&format!("{n:05}").into(), &json!({"n": 0})).await.expect("updates");
    }
    cluster.close().await.expect("closes");
    let after = bytes_in(&disk, "groups");
    assert!(after < before + before / 8, "{before} bytes before, {after} after");

    let cluster = open(&env).await;
    let changed = cluster.client().database("notes").count("lambda d: d['n'] == 0").await;
    assert_eq!(changed.expect("counts").count, 1_000);
}

/// The power is lost at each operation of an opening, of a write, and of a close that replaces the
/// segments of the log.
#[tokio::test(start_paused = true)]
async fn a_power_loss_while_opening_or_closing_loses_nothing() {
    for step in 1.. {
        let (env, disk) = closed_database(step, 10).await;
        disk.fail_at(step, Fault::PowerLoss);
        let mut acknowledged = 10;
        if let Ok(cluster) = Cluster::open_in(env.clone(), DIR).await {
            let notes = cluster.client().with_timeout(Duration::from_secs(3)).database("notes");
            let large = json!({"n": 10, "text": "x".repeat(20_000)});
            acknowledged += u64::from(notes.insert_one(&large).await.is_ok());
            let _power_may_be_lost_here = cluster.close().await;
        }
        let was_interrupted = !disk.has_planned_faults();
        disk.clear_faults();
        disk.power_loss(step);

        let cluster = open(&env).await;
        let notes = cluster.client().database("notes");
        let found = notes.count("lambda d: d['n'] >= 0").await.expect("counts").count;
        assert!((acknowledged..=11).contains(&found), "step {step}: {found} of {acknowledged}");
        notes.insert_one(&json!({"n": 11})).await.expect("it accepts writes again");
        if !was_interrupted {
            assert!(step > 35 && names(&disk, "wal") == ["00000002.log", "end"], "{step} steps");
            break;
        }
    }
}

/// A caller that is alone writes its own entry. Callers on one thread must still share entries.
#[tokio::test(start_paused = true)]
async fn callers_on_one_thread_share_syncs() {
    let (env, disk) = new_disk(6);
    let cluster = open(&env).await;
    let notes = fill(&cluster, 1).await;
    let note = json!({"n": 1});

    let before = disk.stats().syncs;
    notes.insert_one(&note).await.expect("inserts");
    assert_eq!(disk.stats().syncs - before, 1);

    let inserted = join_all((0..6).map(|_| notes.insert_one(&note))).await;
    assert!(inserted.iter().all(Result::is_ok));
    assert_eq!(disk.stats().syncs - before, 2);

    // After many lone writes, only one in eight looks for other callers.
    for lone_writes in 100..108 {
        for _ in 0..lone_writes {
            notes.insert_one(&note).await.expect("inserts");
        }
        let before = disk.stats().syncs;
        let inserted = join_all((0..25).map(|_| notes.insert_one(&note))).await;
        assert!(inserted.iter().all(Result::is_ok));
        let syncs = disk.stats().syncs - before;
        assert!(syncs <= 12, "{syncs} syncs after {lone_writes} lone writes");
    }
}

/// Each shard would sync its own entry if its proposer wrote the batch.
#[tokio::test(start_paused = true)]
async fn shards_that_write_together_share_syncs() {
    let (env, disk) = new_disk(7);
    let cluster = open(&env).await;
    let notes = cluster.client().create_database("spread").shards(4).await.expect("creates");
    let batch = vec![json!({"n": 1}); 40];
    let ten_batches = async || {
        let before = disk.stats().syncs;
        for _ in 0..10 {
            notes.insert_all(&batch).await.expect("inserts");
        }
        disk.stats().syncs - before
    };

    ten_batches().await;
    let syncs = ten_batches().await;
    assert!(syncs < 20, "{syncs} syncs for 10 writes to 4 shards each");
}

/// A task that outlived `close` would keep files open, and a loop could use up the descriptors.
#[tokio::test(start_paused = true)]
async fn no_task_outlives_a_close_at_any_point_of_the_start() {
    let (env, _disk) = closed_database(9, 1).await;
    let metrics = tokio::runtime::Handle::current().metrics();
    let run = async |rounds| {
        for _ in 0..rounds {
            tokio::task::yield_now().await;
        }
    };
    for rounds in 0..50 {
        let cluster = open(&env).await;
        run(rounds).await;
        cluster.close().await.expect("closes");
        drop(cluster);
        run(100).await;
        assert_eq!(metrics.num_alive_tasks(), 0, "closed after {rounds} rounds");
    }
}
