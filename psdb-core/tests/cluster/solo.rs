//! Proves that the groups of an embedded database, which run without the Raft library, survive
//! callers that give up, show no entry before it is durable, let their log go, and hand over to the
//! library when they get members.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode, random};
use psdb_core::internal::shard::Shard;
use psdb_core::{
    Address, Cluster, Database, Document, DocumentId, Error, Outcome, ShardId, Worker,
};
use serde_json::json;

use crate::support::gate::{Gate, GatedDisk};
use crate::{TIMEOUT, eventually};

const DIR: &str = "/d";
const COUNT_UP: &str = "lambda d: {'n': d['n'] + 1}";

/// An open database with one document, whose field `n` is 0.
async fn counter(seed: u64) -> (Cluster, Database, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    random::seed_thread(seed);
    let (cluster, counters) = counter_in(Env::simulated(seed, disk.clone())).await;
    (cluster, counters, disk)
}

async fn counter_in(env: Env) -> (Cluster, Database) {
    let cluster = Cluster::open_in(env, DIR).await.expect("opens");
    let counters = cluster.client().create_database("counters").await.expect("creates");
    counters.insert_one(&json!({"_id": "a", "n": 0})).await.expect("inserts");
    (cluster, counters)
}

fn id() -> DocumentId {
    "a".into()
}

async fn count(counters: &Database) -> u64 {
    let found = counters.get(&id()).await.expect("reads").expect("it exists");
    assert_eq!(found.get("n"), Some((found.version() - 1).into()));
    found.version() - 1
}

async fn after_power_loss(cluster: Cluster, disk: &SimDisk) -> (Cluster, Database) {
    disk.power_loss(1);
    drop(cluster.close().await);
    let cluster = Cluster::open_in(cluster.env().clone(), DIR).await.expect("opens");
    let counters = cluster.client().database("counters");
    (cluster, counters)
}

/// The entry of such a write is in the log. It has to be applied before the next one.
#[tokio::test(start_paused = true)]
async fn a_write_whose_caller_gives_up_during_its_sync_is_applied() {
    let (cluster, counters, disk) = counter(1).await;
    disk.set_latency(Duration::from_secs(5));
    let impatient = cluster.client().with_timeout(Duration::from_secs(1)).database("counters");
    let error = impatient.update_one(&id(), COUNT_UP).await.expect_err("the disk is slow");
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");

    disk.set_latency(Duration::ZERO);
    counters.update_one(&id(), COUNT_UP).await.expect("the engine still runs");
    assert_eq!(count(&counters).await, 2);
    let (_cluster, counters) = after_power_loss(cluster, &disk).await;
    assert_eq!(count(&counters).await, 2);
}

/// Counts up so often that the disk counts as fast, and callers sync the log themselves.
async fn warm_up(counters: &Database) -> u64 {
    for _ in 0..50 {
        counters.update_one(&id(), COUNT_UP).await.expect("updates");
    }
    count(counters).await
}

#[tokio::test(start_paused = true)]
async fn no_reader_sees_a_write_whose_sync_has_failed() {
    for seed in 0..8 {
        let (cluster, counters, disk) = counter(seed).await;
        let before = warm_up(&counters).await;
        disk.fail_at(1, Fault::SyncError);
        let error = counters.update_one(&id(), COUNT_UP).await.expect_err("the sync fails");
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");

        let hasty = cluster.client().with_timeout(Duration::from_secs(1)).database("counters");
        let seen = hasty.get(&id()).await.ok().flatten().map(|found| found.version() - 1);
        assert!(seen.is_none_or(|seen| seen == before), "{seen:?} after {before}");
        let (_cluster, counters) = after_power_loss(cluster, &disk).await;
        assert!((before..=before + 1).contains(&count(&counters).await));
    }
}

/// The write begins after a timer, so the thread that blocks is the one that has polled the timers.
#[test]
fn a_stalled_sync_delays_no_reader_and_no_timeout() {
    for writers in [1, 2] {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().expect("starts");
        let gate = Arc::new(Gate::default());
        let disk = GatedDisk { disk: SimDisk::new(), gate: gate.clone(), behind: "/d/wal" };
        let env = Env::real().with_disk(Arc::new(disk));
        let (cluster, counters) = runtime.block_on(counter_in(env));
        let before = runtime.block_on(warm_up(&counters));

        gate.shut();
        let stalled = counters.clone();
        let writes = runtime.spawn(async move {
            // tidy-allow(sleep): the thread that polls the timers has to be the one that stalls
            tokio::time::sleep(Duration::from_millis(20)).await;
            join_all((0..writers).map(|_| stalled.update_one(&id(), COUNT_UP).into_future())).await
        });
        gate.wait_for_operation(|| false);

        let hasty = cluster.client().with_timeout(Duration::from_millis(50)).database("counters");
        let (answer, answered) = mpsc::channel();
        let seen = std::thread::scope(|threads| {
            let others = async { (count(&counters).await, hasty.insert_one(&json!({})).await) };
            threads.spawn(|| answer.send(runtime.block_on(others)));
            let seen = answered.recv_timeout(TIMEOUT);
            gate.open();
            seen
        });

        let (seen, insertion) = seen.expect("they do not wait for the disk");
        assert_eq!(seen, before);
        assert_eq!(insertion.expect_err("its time is over").outcome(), Outcome::Unknown);
        assert!(runtime.block_on(writes).expect("no panic").iter().all(Result::is_ok));
        assert_eq!(runtime.block_on(count(&counters)), before + writers);
        runtime.block_on(cluster.close()).expect("closes");
    }
}

/// A lone write is applied before its sync. Reads still show the state before it.
#[test]
fn a_write_is_hidden_until_its_sync_has_ended() {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build().expect("starts");
    let gate = Arc::new(Gate::default());
    let disk = GatedDisk { disk: SimDisk::new(), gate: gate.clone(), behind: "/d/wal" };
    let (cluster, counters) = runtime.block_on(counter_in(Env::real().with_disk(Arc::new(disk))));
    let hash = |worker: &Worker| worker.replica(ShardId(0)).map(|it| it.look(Shard::hash).1);
    let seen = async || {
        let (client, n) = (cluster.client(), |found: Document| found.version() - 1);
        let all = [
            counters.get(&id()).await?,
            counters.find_one("lambda d: d['n'] >= 0").await?,
            counters.within(&client.begin()).get(&id()).await?,
        ];
        Ok::<_, Error>(all.map(|found| found.map(n)))
    };

    // A busy machine can make the disk seem slow. Then the write takes the other way.
    let was_applied_early = |_| {
        let before = runtime.block_on(warm_up(&counters));
        let old_hash = runtime.block_on(cluster.ask_workers(hash));
        gate.shut();
        std::thread::scope(|threads| {
            threads.spawn(|| {
                let write = counters.update_one(&id(), COUNT_UP);
                runtime.block_on(write.into_future()).expect("updates");
            });
            gate.wait_for_operation(|| false);
            gate.let_one_pass();
            gate.wait_for_operation(|| false);
            let during =
                runtime.block_on(async { (seen().await, cluster.ask_workers(hash).await) });
            gate.open();
            assert_eq!(during.0, Ok([Some(before); 3]));
            during.1 != old_hash
        })
    };
    assert!((0..20).any(was_applied_early));
    let after = runtime.block_on(count(&counters));
    assert_eq!(runtime.block_on(seen()), Ok([Some(after); 3]));
    runtime.block_on(cluster.close()).expect("closes");
}

/// Each of these writes copies the pages that the one before has changed.
#[tokio::test(start_paused = true)]
async fn copies_of_one_page_cause_no_checkpoint() {
    let (_cluster, counters, disk) = counter(6).await;
    warm_up(&counters).await;
    for _ in 0..6_000 {
        counters.update_one(&id(), COUNT_UP).await.expect("updates");
    }
    assert!(!disk.exists(&Path::new(DIR).join("groups/g1.psdb")), "a checkpoint has named it");
}

#[tokio::test(start_paused = true)]
async fn errors_name_their_causes_and_no_type() {
    let (cluster, counters, disk) = counter(5).await;
    let hasty = cluster.client().with_timeout(Duration::ZERO).database("counters");
    let error = hasty.update_one(&id(), COUNT_UP).await.expect_err("it has no time").to_string();
    assert!(error.contains("the timeout ended"), "{error}");

    disk.fail_at(1, Fault::IoError);
    let error = counters.update_one(&id(), COUNT_UP).await.expect_err("the log fails");
    for text in [error.to_string(), cluster.failed().await.to_string()] {
        assert!(text.matches("could not write").count() == 1 && !text.contains("::"), "{text}");
        assert!(!text.contains("Logs"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn checkpoints_keep_the_log_short() {
    const WRITES: u64 = 200;
    let (cluster, counters, disk) = counter(2).await;
    let text = "x".repeat(1 << 20);
    for n in 1..=WRITES {
        counters.update_one(&id(), &json!({"n": n, "text": text})).await.expect("updates");
    }

    let log = Path::new(DIR).join("wal");
    let bytes = |name| disk.open(&log.join(name), OpenMode::Read).and_then(|file| file.len());
    let log_bytes: u64 = disk.list(&log).expect("lists").into_iter().flat_map(bytes).sum();
    assert!(log_bytes < (WRITES << 20) * 2 / 3, "{log_bytes} bytes");
    let (_cluster, counters) = after_power_loss(cluster, &disk).await;
    assert_eq!(count(&counters).await, WRITES);
}

/// The Raft library starts from the log that an embedded node has written and recovered.
#[tokio::test(start_paused = true)]
async fn groups_get_members_when_nodes_are_added() {
    let (cluster, counters, disk) = counter(3).await;
    counters.update_one(&id(), COUNT_UP).await.expect("updates");
    let (cluster, counters) = after_power_loss(cluster, &disk).await;

    cluster.add_worker("worker-2").await.expect("joins");
    cluster.add_master("master-2").await.expect("joins");
    cluster.settle(TIMEOUT).await.expect("settles");
    let client = cluster.client();
    client.move_shard(ShardId(0), Address::EMBEDDED, "worker-2").await.expect("moves");
    eventually(&cluster, "the end of the move", || async {
        cluster.ask_workers(Worker::shards).await[Address::EMBEDDED]
            .iter()
            .all(|shard| shard.0 != 0)
    })
    .await;

    assert_eq!(client.masters().await.expect("lists").len(), 2);
    counters.update_one(&id(), COUNT_UP).await.expect("updates");
    assert_eq!(count(&counters).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_conflict_needs_no_sync() {
    let (cluster, counters, disk) = counter(4).await;
    let late = cluster.client().begin();
    counters.within(&late).update_one(&id(), COUNT_UP).await.expect("plans");
    counters.update_one(&id(), COUNT_UP).await.expect("updates");

    let syncs = disk.stats().syncs;
    let refusal = late.commit().await.expect_err("it has read an old version");
    assert!(matches!(refusal, Error::TransactionConflict { .. }), "{refusal}");
    assert_eq!(disk.stats().syncs, syncs);

    let client = cluster.client();
    let count_up = async |tx| counters.within(&tx).update_one(&id(), COUNT_UP).await;
    let results = join_all((0..50).map(|_| client.transaction(count_up))).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(count(&counters).await, 51);
}
