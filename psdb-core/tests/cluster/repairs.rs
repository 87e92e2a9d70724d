//! Proves that lost replicas are replaced before any other replica moves, and that a shard keeps
//! its leader however a move ends.

use std::time::Duration;

use psdb_core::cluster::ClusterBuilder;
use psdb_core::cluster::invariants::Invariants;
use psdb_core::internal::protocol::{ShardInfo, WorkerInfo, WorkerStatus};
use psdb_core::internal::raft::Role;
use psdb_core::{Cluster, Database, Error};
use serde_json::json;

use crate::support::writers::DELAY;
use crate::{eventually, three_and_three};

/// After how long a dead worker's replicas are created again on other workers.
const REPLACE_AFTER: Duration = Duration::from_secs(30);
/// Within which time the masters find that a silent worker is dead.
const DEAD_WITHIN: Duration = Duration::from_secs(12);

fn cluster_of(workers: u32, seed: u64) -> ClusterBuilder {
    three_and_three(seed).workers(workers).shards(12).replace_after(REPLACE_AFTER)
}

async fn on_every_shard(cluster: &Cluster) -> Database {
    let created = cluster.client().create_database("notes").shards(12).await.expect("creates");
    cluster.delay(DELAY * 10);
    created
}

async fn worker(cluster: &Cluster, name: &str) -> WorkerInfo {
    let workers = cluster.client().workers().await.expect("the masters answer");
    workers.into_iter().find(|worker| worker.name == name).expect("the worker is known")
}

async fn moving(cluster: &Cluster) -> Vec<ShardInfo> {
    let shards = cluster.client().shards().await.expect("the masters answer");
    shards.into_iter().filter(|shard| shard.moving.is_some()).collect()
}

async fn until_dead(cluster: &Cluster, name: &str) {
    eventually(cluster, "the worker's death being noticed", || async {
        worker(cluster, name).await.status == WorkerStatus::Dead
    })
    .await;
}

/// Checks that every shard answers, which takes a majority of its replicas.
async fn every_shard_answers(cluster: &Cluster, when: &str) {
    let client = cluster.client().with_timeout(Duration::from_secs(5));
    let counted = client.database("notes").count_all().await;
    counted.unwrap_or_else(|error| panic!("{when}: {error}"));
}

/// A new worker that joins and crashes at once does not delay the repair of the shards that lost a
/// replica before.
#[tokio::test(start_paused = true)]
async fn a_worker_that_joins_and_leaves_does_not_delay_repairs() {
    let cluster = cluster_of(4, 71).start().await.expect("starts");
    let notes = on_every_shard(&cluster).await;
    for n in 0..60 {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }

    cluster.crash("worker-2").await.expect("crashes");
    let died = cluster.env().instant();
    until_dead(&cluster, "worker-2").await;
    cluster.add_worker("worker-5").await.expect("starts");
    cluster.env().sleep(Duration::from_secs(2)).await;
    cluster.crash("worker-5").await.expect("crashes");
    every_shard_answers(&cluster, "when the new worker has left").await;

    while worker(&cluster, "worker-2").await.shards > 0 {
        let passed = cluster.env().instant().elapsed_since(died);
        let left = worker(&cluster, "worker-2").await.shards;
        assert!(passed < Duration::from_secs(100), "{left} replicas are lost after {passed:?}");
        cluster.env().sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(notes.count_all().await.expect("every shard answers").count, 60);
    Invariants::default().check(&cluster).await.expect("holds");
}

/// Cuts `name` off from all other workers, but not from the masters. Replicas that move to it never
/// arrive.
fn isolate(cluster: &Cluster, name: &str, workers: u32) {
    let others: Vec<String> = (1..=workers).map(|n| format!("worker-{n}")).collect();
    let others: Vec<&str> =
        others.iter().map(String::as_str).filter(|other| *other != name).collect();
    cluster.partition(&[name], &others);
}

/// Waits until three replicas are moving to `name`, where they cannot arrive.
async fn stuck_moves(cluster: &Cluster, name: &str) -> Vec<ShardInfo> {
    let to_it =
        |shard: &ShardInfo| shard.moving.as_ref().is_some_and(|(_, to)| to.as_str() == name);
    eventually(cluster, "three moves", || async {
        moving(cluster).await.iter().filter(|shard| to_it(shard)).count() == 3
    })
    .await;
    moving(cluster).await
}

/// Moves to a worker that dies end soon, and the shards still answer.
#[tokio::test(start_paused = true)]
async fn a_move_to_a_worker_that_dies_ends_with_it() {
    let cluster = cluster_of(4, 72).start().await.expect("starts");
    on_every_shard(&cluster).await;
    cluster.add_worker("worker-5").await.expect("starts");
    isolate(&cluster, "worker-5", 4);
    stuck_moves(&cluster, "worker-5").await;

    cluster.crash("worker-5").await.expect("crashes");
    let died = cluster.env().instant();
    until_dead(&cluster, "worker-5").await;
    eventually(&cluster, "the end of the moves", || async { moving(&cluster).await.is_empty() })
        .await;
    let ended = cluster.env().instant().elapsed_since(died);
    assert!(ended < DEAD_WITHIN, "they ended only after {ended:?}");
    assert_eq!(worker(&cluster, "worker-5").await.shards, 0);
    every_shard_answers(&cluster, "after the moves were cancelled").await;
}

/// A shard has a move that cannot finish and then loses another replica. The move is cancelled and
/// the lost replica is replaced.
#[tokio::test(start_paused = true)]
async fn a_shard_that_loses_a_replica_cancels_its_other_move_and_is_repaired() {
    let cluster = cluster_of(4, 73).start().await.expect("starts");
    on_every_shard(&cluster).await;
    cluster.add_worker("worker-5").await.expect("starts");
    isolate(&cluster, "worker-5", 4);
    let stuck = stuck_moves(&cluster, "worker-5").await;

    // Crash a worker that holds another replica of the first of these shards.
    let (from, _) = stuck[0].moving.clone().expect("it moves");
    let other = stuck[0].replicas.iter().find(|at| **at != from).expect("two of them").clone();
    cluster.crash(other.as_str()).await.expect("crashes");
    until_dead(&cluster, other.as_str()).await;

    let touches = |shard: &ShardInfo| shard.replicas.contains(&other);
    eventually(&cluster, "the end of the moves of its shards", || async {
        !moving(&cluster).await.iter().any(touches)
    })
    .await;
    every_shard_answers(&cluster, "with a worker dead").await;

    cluster.heal();
    let begun = cluster.env().instant();
    while worker(&cluster, other.as_str()).await.shards > 0 {
        let passed = cluster.env().instant().elapsed_since(begun);
        assert!(passed < 2 * REPLACE_AFTER, "replicas are lost after {passed:?}");
        for shard in moving(&cluster).await {
            let from = shard.moving.as_ref().map(|(from, _)| from);
            assert!(!touches(&shard) || from == Some(&other), "a healthy replica moves: {shard:?}");
        }
        cluster.env().sleep(Duration::from_millis(20)).await;
    }
    Invariants::default().check(&cluster).await.expect("holds");
}

/// The group already uses the new replica, but the masters do not know that yet. Then the new
/// replica's worker is drained. The old replica is dead, so the move cannot be undone and must be
/// finished.
#[tokio::test(start_paused = true)]
async fn a_repair_that_cannot_be_undone_is_finished() {
    let cluster = cluster_of(5, 74).start().await.expect("starts");
    on_every_shard(&cluster).await;
    cluster.crash("worker-2").await.expect("crashes");
    until_dead(&cluster, "worker-2").await;

    // Find a group that votes with the new replica and no longer with the dead one.
    let find = || async {
        for shard in moving(&cluster).await {
            let (_, to) = shard.moving.clone().expect("it moves");
            let replicas = cluster.shard_status(shard.shard).await;
            let votes = |at| {
                let leader = replicas.values().find(|status| status.role == Role::Leader);
                leader.is_some_and(|leader| leader.voters.values().any(|voter| *voter == at))
            };
            if votes(to.clone()) && !votes("worker-2".into()) {
                return Some(to);
            }
        }
        None
    };

    eventually(&cluster, "a group that uses the new replica", || async { find().await.is_some() })
        .await;
    let to = find().await.expect("it has just been seen");

    cluster.client().drain_worker(to.as_str(), true).await.expect("accepts the request");
    assert!(!moving(&cluster).await.is_empty(), "the masters were too fast for this test");

    eventually(&cluster, "the end of the new worker's replicas", || async {
        worker(&cluster, to.as_str()).await.shards == 0 && moving(&cluster).await.is_empty()
    })
    .await;

    assert_eq!(worker(&cluster, "worker-2").await.shards, 0);
    every_shard_answers(&cluster, "at the end").await;
}

/// If a shard lacks a replica, the masters refuse to move another one of it. They also refuse to
/// move a replica to a dead worker.
#[tokio::test(start_paused = true)]
async fn a_move_that_would_endanger_a_shard_is_refused() {
    let cluster = cluster_of(4, 75).start().await.expect("starts");
    let client = cluster.client();
    let shards = client.shards().await.expect("the masters answer");
    let shard = &shards[0];

    let free = (1..=4).map(|n| format!("worker-{n}"));
    let to = free.into_iter().find(|name| !shard.replicas.contains(&name.as_str().into()));
    let to = to.expect("three of four hold it");

    let dead = shard.replicas[0].as_str();
    let other = shard.replicas[1].as_str();
    cluster.crash(dead).await.expect("crashes");
    until_dead(&cluster, dead).await;

    let refused = client.move_shard(shard.shard, other, &to).await.expect_err("it lacks a member");
    assert!(matches!(refused, Error::NotReady { .. }), "{refused}");
    assert!(refused.to_string().contains(dead), "{refused}");
    client.move_shard(shard.shard, dead, &to).await.expect("that repairs it");
    eventually(&cluster, "the repair", || async {
        let shards = client.shards().await.expect("the masters answer");
        shards[0].replicas.contains(&to.as_str().into()) && shards[0].moving.is_none()
    })
    .await;

    let back = client.move_shard(shard.shard, &to, dead).await.expect_err("it is dead");
    assert!(back.to_string().contains("does not answer"), "{back}");
}

/// A replica works again although none of the replicas that it knew exists any more, also if the
/// others need it for an election.
#[tokio::test(start_paused = true)]
async fn a_replica_returns_after_all_others_have_moved() {
    for has_leader in [true, false] {
        let cluster = three_and_three(837).shards(1).start().await.expect("starts");
        let client = cluster.client();
        let notes = client.create_database("notes").await.expect("creates");
        cluster.settle(REPLACE_AFTER).await.expect("settles");
        cluster.add_worker("worker-4").await.expect("starts");
        cluster.add_worker("worker-5").await.expect("starts");
        let joined = || async { client.workers().await.expect("the masters answer").len() == 5 };
        eventually(&cluster, "five workers", joined).await;

        // It still reaches the masters, so it keeps its replica.
        isolate(&cluster, "worker-3", 5);
        for (from, to) in [("worker-1", "worker-4"), ("worker-2", "worker-5")] {
            client.move_shard(psdb_core::ShardId(0), from, to).await.expect("begins");
            eventually(&cluster, "the move", || async { moving(&cluster).await.is_empty() }).await;
            cluster.crash(from).await.expect("crashes");
        }
        notes.insert_one(&json!({"n": 1})).await.expect("inserts");
        cluster.crash("worker-3").await.expect("crashes");
        cluster.heal();

        if !has_leader {
            let replicas = cluster.shard_status(psdb_core::ShardId(0)).await;
            let leader = replicas.iter().find(|(_, status)| status.role == Role::Leader);
            cluster.crash(leader.expect("one leads").0).await.expect("crashes");
        }
        cluster.restart("worker-3").await.expect("starts");
        if has_leader {
            cluster.settle(REPLACE_AFTER).await.expect("it catches up");
        }
        let notes = client.with_timeout(DEAD_WITHIN).database("notes");
        assert_eq!(notes.count_all().await.expect("has a majority").count, 1);
    }
}
