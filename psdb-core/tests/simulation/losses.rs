//! Proves that shards continue from one worker after their other workers are lost, with or without
//! most masters, and whatever that worker has missed.
//!
//! Clients commit transactions until the loss. The survivor has fallen behind, by another distance
//! on each shard. It may crash again at any moment of its recovery.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::Retention;
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::Env;
use psdb_core::internal::master::StoppedMaster;
use psdb_core::internal::raft::RaftConfig;
use psdb_core::internal::worker::StoppedWorker;
use psdb_core::{Client, Cluster, Database, Error, World, simulate};
use serde_json::json;

use crate::{RECOVERY, short_logs};

const SURVIVOR: &str = "worker-1";
const LOST: [&str; 2] = ["worker-2", "worker-3"];
/// How many documents each transaction inserts.
const PARTS: u64 = 3;
/// How many transactions all replicas have.
const SAFE: u64 = 5;

pub(crate) async fn loss_workload(world: World) {
    let has_short_logs = world.random_below(2) == 0;
    let raft = if has_short_logs { short_logs() } else { RaftConfig::default() };
    let builder =
        crate::encryption::cluster(&world).masters(3).workers(3).replicas(3).shards(3).raft(raft);
    let cluster = builder.start().await.expect("starts");
    let client = cluster.client_named("outside").with_timeout(RECOVERY);
    let notes = client.create_database("notes").shards(3).await.expect("creates");
    notes.enable_feed(Retention::default()).await.expect("switches on");
    let token = notes.feed_token().await.expect("has a token");
    for number in 0..SAFE {
        insert(&notes, number).await.expect("commits");
    }
    cluster.settle(RECOVERY).await.expect("settles");

    let begun = write_until_the_loss(&world, &cluster, &notes).await;
    let (reported, is_complete) = recover(&world, &cluster).await;
    assert!(is_complete || has_short_logs, "no log is purged, so all can be checked");

    until_healthy(&world, &client).await;
    for number in 0..begun {
        let mut found = BTreeSet::new();
        for id in (0..PARTS).map(|part| format!("{number}-{part}")) {
            found.extend(notes.get(&id.as_str().into()).await.expect("reads").map(|_| id));
        }
        let is_whole = found.len() as u64 == PARTS;
        assert!(is_whole || number >= SAFE, "transaction {number} is lost");
        let is_reported = found.iter().any(|id| reported.contains(id));
        let is_partial = !is_whole && !found.is_empty();
        let is_right = is_partial == is_reported || is_partial && !is_complete;
        assert!(is_right, "transaction {number} has {found:?}; reported: {is_reported}");
    }

    let resumed = async { notes.watch().after(&token).await?.next().await.expect("it answers") };
    assert!(matches!(resumed.await, Err(Error::FeedGap { .. })), "a reader has no gap");
    let mut feed = notes.watch().await.expect("begins");
    insert(&notes, begun).await.expect("commits");
    let mut events = 0;
    while events == 0 {
        events = feed.next().await.expect("goes on").expect("has no gap").events.len() as u64;
    }
    assert_eq!(events, PARTS);

    cluster.settle(RECOVERY).await.expect("settles");
    Invariants::default().check(&cluster).await.expect("holds");
    check_trees(&cluster).await.expect("all replicas are whole");
}

async fn insert(notes: &Database, number: u64) -> psdb_core::Result<()> {
    let documents = (0..PARTS).map(|part| json!({"_id": format!("{number}-{part}")}));
    notes.insert_all_or_none(documents).await.map(drop)
}

/// Stops all workers in the middle of transactions. Returns how many were begun.
async fn write_until_the_loss(world: &World, cluster: &Cluster, notes: &Database) -> u64 {
    cluster.delay(Duration::from_millis(1 + world.random_below(60)));
    let next = Cell::new(SAFE);
    let write = || async {
        loop {
            let _any_outcome = insert(notes, next.replace(next.get() + 1)).await;
        }
    };
    let lose = async {
        // The shards that another worker leads go on without the survivor, or with it.
        for other in LOST {
            world.sleep(Duration::from_millis(world.random_below(600))).await;
            if world.random_below(2) == 0 {
                cluster.partition(&[SURVIVOR], &[other]);
            }
        }
        world.sleep(Duration::from_millis(world.random_below(4_000))).await;
        for worker in LOST.into_iter().chain([SURVIVOR]) {
            cluster.crash(worker).await.expect("crashes");
        }
    };
    tokio::select! {
        biased;
        () = lose => {}
        _ = join_all([write(), write(), write()]) => {}
    }
    // Their client goes on, and may still send votes and commits.
    world.sleep(Duration::from_secs(1)).await;
    cluster.heal();
    next.get()
}

/// Does what the manual says. Returns the documents of the transactions that are partly there,
/// and whether the survivor knows all of them.
async fn recover(world: &World, cluster: &Cluster) -> (BTreeSet<String>, bool) {
    if world.random_below(2) == 0 {
        for master in ["master-1", "master-2", "master-3"] {
            cluster.crash(master).await.expect("crashes");
        }
        let master =
            StoppedMaster::open(&disk_of(cluster, "master-1").await, "/psdb/master-1".as_ref());
        master.expect("opens").recover(0).await.expect("recovers");
        cluster.restart("master-1").await.expect("starts");
    }

    let path = Path::new("/psdb").join(SURVIVOR);
    let worker = StoppedWorker::open(&disk_of(cluster, SURVIVOR).await, &path).expect("opens");
    // No two transactions conflict here, so a doubtful vote is a yes.
    let partial = worker.partial_transactions().iter().filter(|it| it.is_certain);
    let documents = partial.flat_map(|it| &it.documents);
    let reported = documents.map(|(_, id)| id.as_str().to_owned()).collect();
    let is_complete = worker.unchecked_shards().is_empty();
    worker.recover(LOST.map(String::from).into()).expect("leaves its note");

    // A crash comes at some sync of the recovery, or at some moment.
    for _ in 0..world.random_below(3) {
        let disk = cluster.fail_disk(SURVIVOR).await.expect("it is simulated");
        cluster.restart(SURVIVOR).await.expect("starts");
        disk.fail_at_sync(1 + world.random_below(10));
        world.sleep(Duration::from_millis(world.random_below(8_000))).await;
        cluster.crash(SURVIVOR).await.expect("crashes");
        disk.clear_faults();
    }
    cluster.restart(SURVIVOR).await.expect("starts");
    for worker in ["worker-4", "worker-5"] {
        world.sleep(Duration::from_millis(world.random_below(10_000))).await;
        cluster.add_worker(worker).await.expect("starts");
    }
    (reported, is_complete)
}

async fn disk_of(cluster: &Cluster, node: &str) -> Env {
    cluster.env().with_disk(Arc::new(cluster.fail_disk(node).await.expect("it is simulated")))
}

async fn until_healthy(world: &World, client: &Client) {
    let deadline = world.env().instant() + RECOVERY;
    loop {
        let problems = client.status().await.map(|status| status.problems);
        if problems.as_ref().is_ok_and(Vec::is_empty) {
            return;
        }
        assert!(world.env().instant() < deadline, "never healthy: {problems:?}");
        world.sleep(Duration::from_millis(500)).await;
    }
}

#[test]
fn shards_continue_from_one_worker() {
    simulate(1..=8, loss_workload);
}

/// The survivor crashes before it removes its note, and new workers follow the master meanwhile.
#[test]
fn a_survivor_does_not_wait_for_workers_that_follow_its_master() {
    simulate([178_447_943_456_737], loss_workload);
}
