//! Proves that workers join and leave while clients write: replicas move, no document is lost, and
//! a shard never has too few voters.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::protocol::{WorkerInfo, WorkerStatus, WorkerTraits};
use psdb_core::{Address, Cluster, Error, ShardId};
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, leading_master, three_and_three};

async fn worker(cluster: &Cluster, name: &str) -> Option<WorkerInfo> {
    let workers = cluster.client().workers().await.expect("the masters answer");
    workers.into_iter().find(|info| info.name == name)
}

async fn nothing_moves(cluster: &Cluster) -> bool {
    let shards = cluster.client().shards().await.expect("the masters answer");
    shards.iter().all(|shard| shard.moving.is_none())
}

/// Whether a replica of any shard runs on the node.
async fn holds_something(cluster: &Cluster, node: &str) -> bool {
    for shard in (0..4).map(ShardId) {
        if cluster.shard_status(shard).await.contains_key(node) {
            return true;
        }
    }
    false
}

/// Waits until nothing moves and `fits` accepts the number of shards on the worker `name`. Checks
/// the invariants in the meantime.
async fn rebalanced(
    cluster: &Cluster,
    invariants: &mut Invariants,
    name: &str,
    fits: impl Fn(u64) -> bool,
) {
    let deadline = cluster.env().instant() + 2 * TIMEOUT;
    loop {
        invariants.check(cluster).await.expect("holds while replicas move");
        let worker = worker(cluster, name).await;
        let fits = worker.as_ref().is_some_and(|worker| fits(worker.shards));

        if fits && nothing_moves(cluster).await {
            return;
        }

        assert!(cluster.env().instant() < deadline, "the replicas did not move: {worker:?}");
        cluster.env().sleep(Duration::from_millis(50)).await;
    }
}

/// A new worker gets its share of the replicas while clients write.
#[tokio::test(start_paused = true)]
async fn a_worker_that_joins_takes_its_share_while_documents_flow() {
    let cluster = three_and_three(21).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let notes = cluster.client().create_database("notes").index("n").shards(4).await;
    let notes = notes.expect("creates");
    cluster.delay(DELAY * 10);
    let writers = Writers::start(&cluster, "notes", 4);
    writers.progress(&cluster, 100).await;

    cluster.add_worker("worker-4").await.expect("starts");
    rebalanced(&cluster, &mut invariants, "worker-4", |shards| shards >= 2).await;
    writers.progress(&cluster, 100).await;

    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    ledger.verify(&notes).await.expect("every acknowledged document is there");
    assert!(holds_something(&cluster, "worker-4").await);
}

/// A drained worker loses all its replicas and can then be removed. Before that its removal is
/// refused.
#[tokio::test(start_paused = true)]
async fn a_drained_worker_is_emptied_and_may_be_removed() {
    let cluster = three_and_three(22).workers(4).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let client = cluster.client();
    let notes = client.create_database("notes").shards(4).await.expect("creates");
    cluster.delay(DELAY * 10);
    let writers = Writers::start(&cluster, "notes", 4);
    writers.progress(&cluster, 100).await;

    let refused = client.remove_worker("worker-1").await.expect_err("it holds replicas");
    assert!(matches!(refused, Error::NotReady { .. }), "{refused}");

    client.drain_worker("worker-1", true).await.expect("accepts the request");
    rebalanced(&cluster, &mut invariants, "worker-1", |shards| shards == 0).await;
    assert!(worker(&cluster, "worker-1").await.is_some_and(|worker| worker.draining));

    eventually(&cluster, "the dropping of its replicas", || async {
        !holds_something(&cluster, "worker-1").await
    })
    .await;

    client.remove_worker("worker-1").await.expect("it holds nothing any more");
    writers.progress(&cluster, 100).await;

    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    ledger.verify(&notes).await.expect("every acknowledged document is there");

    let missing = client.drain_worker("unknown", true).await.expect_err("it does not exist");
    assert!(missing.is_not_found(), "{missing}");
}

/// A worker that stays away loses its replicas to others. When it comes back, it drops its old
/// replicas and gets new ones.
#[tokio::test(start_paused = true)]
async fn a_dead_worker_is_replaced_and_comes_back_without_its_stale_replicas() {
    let cluster = three_and_three(23).workers(4).replace_after(Duration::from_secs(20));
    let cluster = cluster.start().await.expect("starts");
    let mut invariants = Invariants::default();
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
    cluster.delay(DELAY * 10);
    let writers = Writers::start(&cluster, "notes", 4);
    writers.progress(&cluster, 100).await;

    cluster.crash("worker-2").await.expect("crashes");
    rebalanced(&cluster, &mut invariants, "worker-2", |shards| shards == 0).await;
    let dead = worker(&cluster, "worker-2").await.expect("known");
    assert_eq!(dead.status, WorkerStatus::Dead);
    writers.progress(&cluster, 100).await;

    // The worker comes back with replicas of groups that have continued without it.
    cluster.restart("worker-2").await.expect("restarts");
    rebalanced(&cluster, &mut invariants, "worker-2", |shards| shards >= 2).await;
    writers.progress(&cluster, 100).await;

    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    ledger.verify(&notes).await.expect("every acknowledged document is there");
}

/// Replicas that move arrive at their new worker, whichever node crashes meanwhile.
#[tokio::test(start_paused = true)]
async fn moves_are_finished_whichever_node_crashes_meanwhile() {
    for seed in 30..36 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");

        cluster.delay(DELAY * 10);
        let writers = Writers::start(&cluster, "notes", 3);
        writers.progress(&cluster, 50).await;

        cluster.add_worker("worker-4").await.expect("starts");
        for round in 0..6 {
            let victim = match round % 3 {
                0 => leading_master(&cluster).await,
                1 => "worker-4".to_owned(),
                _ => format!("worker-{}", 1 + cluster.env().random_below(3)),
            };

            let wait = Duration::from_millis(50 + cluster.env().random_below(700));
            cluster.env().sleep(wait).await;

            cluster.crash(&victim).await.expect("crashes");
            writers.progress(&cluster, 20).await;
            invariants.check(&cluster).await.unwrap_or_else(|breach| panic!("{seed}: {breach}"));
            cluster.restart(&victim).await.expect("restarts");
            cluster.settle(TIMEOUT).await.unwrap_or_else(|error| panic!("{seed}: {error}"));
        }

        rebalanced(&cluster, &mut invariants, "worker-4", |shards| shards >= 2).await;
        let ledger = writers.stop().await;

        cluster.settle(TIMEOUT).await.unwrap_or_else(|error| panic!("{seed}: {error}"));
        check_trees(&cluster).await.unwrap_or_else(|breach| panic!("{seed}: {breach}"));
        ledger.verify(&notes).await.unwrap_or_else(|loss| panic!("seed {seed}: {loss}"));
    }
}

/// A worker that comes back with an empty disk is refused, because it would vote without its log.
#[tokio::test(start_paused = true)]
async fn a_worker_whose_disk_was_replaced_is_refused() {
    let cluster = three_and_three(24).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");

    cluster.wipe("worker-3").await.expect("wipes");
    cluster.restart("worker-3").await.expect("starts on an empty disk");
    eventually(&cluster, "the refusal", || async {
        cluster.failure("worker-3").await.expect("exists").is_some()
    })
    .await;

    let refusal = cluster.failure("worker-3").await.expect("exists").expect("refused");
    assert!(matches!(refusal, Error::WrongIdentity { .. }), "{refusal}");
    assert!(refusal.to_string().contains("under a new name"), "{refusal}");
    assert!(!holds_something(&cluster, "worker-3").await, "it must not vote");
}

/// The zones of each shard's replicas, one entry for each replica.
async fn zones_of_shards(cluster: &Cluster) -> Vec<Vec<Option<String>>> {
    let workers = cluster.client().workers().await.expect("the masters answer");
    let zone =
        |at: &Address| workers.iter().find(|w| w.address == *at).and_then(|w| w.zone.clone());
    let shards = cluster.client().shards().await.expect("the masters answer");
    shards.iter().map(|shard| shard.replicas.iter().map(zone).collect()).collect()
}

/// The three replicas of each shard are placed in three different zones.
#[tokio::test(start_paused = true)]
async fn replicas_are_spread_over_zones() {
    let cluster = three_and_three(25).start().await.expect("starts");
    let client = cluster.client();

    let zones = ["east", "east", "north", "north", "west", "west"];
    for (number, zone) in (4..).zip(zones) {
        let traits = WorkerTraits { zone: Some(zone.to_owned()), capacity: 1 };
        cluster.add_worker_with(&format!("worker-{number}"), traits).await.expect("starts");
    }

    // The first three workers have no zone. Without them each shard has a replica in every zone.
    let mut invariants = Invariants::default();
    for name in ["worker-1", "worker-2", "worker-3"] {
        client.drain_worker(name, true).await.expect("accepts the request");
    }
    for name in ["worker-1", "worker-2", "worker-3"] {
        rebalanced(&cluster, &mut invariants, name, |shards| shards == 0).await;
    }

    eventually(&cluster, "a replica of each shard in each zone", || async {
        zones_of_shards(&cluster).await.into_iter().all(|mut zones| {
            zones.sort_unstable();
            zones == ["east", "north", "west"].map(|zone| Some(zone.to_owned()))
        })
    })
    .await;
    invariants.check(&cluster).await.expect("holds");
}

/// Moving loads the disks and networks of the other workers, so at most three replicas move at
/// once. A replica that moves reports how many entries it still lacks.
#[tokio::test(start_paused = true)]
async fn three_replicas_move_at_once_and_no_more() {
    let cluster = three_and_three(27).workers(4).shards(12).start().await.expect("starts");
    let client = cluster.client();
    let notes = client.create_database("notes").shards(12).await.expect("creates");
    for n in 0..120 {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }

    cluster.delay(DELAY * 10);

    let left = || async { worker(&cluster, "worker-1").await.expect("known").shards };
    let held = left().await;
    assert!(held > 6, "{held} replicas are too few to reach the limit");
    client.drain_worker("worker-1", true).await.expect("accepts the request");

    let mut most = 0;
    let mut lacking = 0;
    let mut invariants = Invariants::default();
    let deadline = cluster.env().instant() + 2 * TIMEOUT;

    while left().await > 0 {
        let shards = client.shards().await.expect("the masters answer");
        most = most.max(shards.iter().filter(|shard| shard.moving.is_some()).count());
        assert!(shards.iter().all(|shard| shard.behind.is_none() || shard.moving.is_some()));
        lacking = lacking.max(shards.iter().filter_map(|shard| shard.behind).max().unwrap_or(0));
        invariants.check(&cluster).await.expect("holds while replicas move");
        assert!(cluster.env().instant() < deadline, "the worker is not emptied");
        cluster.env().sleep(Duration::from_millis(20)).await;
    }

    assert_eq!(most, 3);
    assert!((5..200).contains(&lacking), "{lacking} entries of about ten per shard were lacking");
}

/// The workers lead equally many shards at the start, and again after one of them was away.
#[tokio::test(start_paused = true)]
async fn leaders_are_spread_evenly_at_the_start_and_after_a_crash() {
    let cluster = three_and_three(26).shards(6).start().await.expect("starts");
    let leaders = |cluster: Cluster| async move {
        let workers = cluster.client().workers().await.expect("answers");
        workers.iter().map(|worker| worker.leaders).collect::<Vec<_>>()
    };

    eventually(&cluster, "an even start", || async { leaders(cluster.clone()).await == [2, 2, 2] })
        .await;

    cluster.crash("worker-1").await.expect("crashes");
    eventually(&cluster, "leaders on the other workers", || async {
        let workers = leaders(cluster.clone()).await;
        workers[1] + workers[2] == 6
    })
    .await;

    cluster.restart("worker-1").await.expect("restarts");
    let deadline = cluster.env().instant() + 4 * TIMEOUT;
    while leaders(cluster.clone()).await != [2, 2, 2] {
        assert!(cluster.env().instant() < deadline, "{:?}", leaders(cluster.clone()).await);
        cluster.env().sleep(Duration::from_millis(100)).await;
    }
}

/// Two of three workers of a shard are dead. No order changes its members, and a move is refused
/// with their names. As soon as a majority is back, the replica of the dead worker can be moved.
#[tokio::test(start_paused = true)]
async fn no_replica_moves_without_a_living_majority() {
    let cluster = three_and_three(28).shards(1).start().await.expect("starts");
    let client = cluster.client();
    let shard = ShardId(0);
    cluster.add_worker("worker-4").await.expect("starts");
    for name in ["worker-2", "worker-3"] {
        cluster.crash(name).await.expect("crashes");
    }
    let at_once = client.move_shard(shard, "worker-1", "worker-4").await;
    let Err(Error::NotReady { reason, .. }) = at_once else { panic!("{at_once:?}") };
    assert!(reason.contains("'worker-2'") && reason.contains("'worker-3'"), "{reason}");
    eventually(&cluster, "two dead workers", || async {
        let workers = client.workers().await.expect("answers");
        workers.iter().filter(|worker| worker.status == WorkerStatus::Dead).count() == 2
    })
    .await;

    for (from, dead) in [("worker-1", "worker-2"), ("worker-2", "worker-3")] {
        let refused = client.move_shard(shard, from, "worker-4").await;
        let Err(Error::NotReady { reason, .. }) = refused else { panic!("{from}: {refused:?}") };
        assert!(reason.contains(dead), "{reason}");
        client.remove_worker(from).await.expect_err("it holds a replica");
    }
    client.drain_worker("worker-1", true).await.expect("the drain waits");
    cluster.env().sleep(Duration::from_secs(5)).await;
    assert!(nothing_moves(&cluster).await);
    client.drain_worker("worker-1", false).await.expect("the drain ends");

    cluster.restart("worker-3").await.expect("restarts");
    eventually(&cluster, "the move of the dead worker's replica", || async {
        client.move_shard(shard, "worker-2", "worker-4").await.is_ok()
    })
    .await;
    eventually(&cluster, "its end", || nothing_moves(&cluster)).await;
    client.remove_worker("worker-2").await.expect("it holds nothing");
}

/// The masters learn of a death only after some seconds, so the group itself must refuse the step.
#[tokio::test(start_paused = true)]
async fn a_replica_that_has_caught_up_and_died_gets_no_vote() {
    let builder = three_and_three(29).workers(1).replicas(1).shards(1);
    let cluster = builder.start().await.expect("starts");
    let client = cluster.client();
    let shard = ShardId(0);
    let notes = client.create_database("notes").await.expect("creates");
    cluster.add_worker("worker-2").await.expect("starts");
    eventually(&cluster, "the move", || async {
        client.move_shard(shard, "worker-1", "worker-2").await.is_ok()
    })
    .await;

    let deadline = cluster.env().instant() + TIMEOUT;
    loop {
        let leader = &cluster.shard_status(shard).await["worker-1"];
        if leader.matched.values().filter(|matched| matched.0 > 0).count() == 2 {
            break;
        }
        assert!(cluster.env().instant() < deadline, "it has not caught up");
        cluster.env().sleep(Duration::from_millis(1)).await;
    }
    cluster.crash("worker-2").await.expect("crashes");

    eventually(&cluster, "the cancelled move", || nothing_moves(&cluster)).await;
    notes.insert_json("{}").await.expect("the shard still works");
}
