//! Proves that any number of workers can start at other addresses, also at those of each other:
//! every shard gets a leader again, and clients find it.

use psdb_core::cluster::invariants::Invariants;
use psdb_core::{Cluster, Database, Error, ShardId};
use serde_json::json;

use crate::{TIMEOUT, eventually, heal_and_check, three_and_three};

const DOCUMENTS: u64 = 40;

async fn filled(cluster: &Cluster) -> Database {
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
    notes.insert_many((0..DOCUMENTS).map(|n| json!({"n": n}))).await.expect("inserts");
    notes
}

/// Crashes the workers, and starts each at the address beside it.
async fn move_workers(cluster: &Cluster, moves: &[(&str, &str)]) {
    for (worker, _) in moves {
        cluster.crash(worker).await.expect("crashes");
    }
    for (worker, address) in moves {
        cluster.restart_at(worker, address).await.expect("starts");
    }
}

/// Checks that an old and a new client read every document, and that the cluster becomes healthy.
async fn check_serves(cluster: &Cluster, notes: &Database) {
    for notes in [notes.clone(), cluster.new_client().database("notes")] {
        assert_eq!(notes.count_all().await.expect("every shard has a leader").count, DOCUMENTS);
    }
    let id = notes.insert_one(&json!({})).await.expect("inserts").id;
    notes.delete_one(&id).await.expect("deletes");
    eventually(cluster, "health", || async {
        cluster.client().status().await.is_ok_and(|status| status.is_healthy())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn any_number_of_workers_start_at_other_addresses() {
    let cases: [&[(&str, &str)]; 6] = [
        &[("worker-1", "a")],
        &[("worker-1", "a"), ("worker-2", "b")],
        &[("worker-1", "a"), ("worker-2", "b"), ("worker-3", "c")],
        &[("worker-1", "worker-2"), ("worker-2", "worker-1")],
        &[("worker-1", "worker-2"), ("worker-2", "worker-3"), ("worker-3", "worker-1")],
        &[("worker-1", "worker-2"), ("worker-2", "worker-3"), ("worker-3", "c")],
    ];
    for (seed, moves) in (1_000..).zip(cases) {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let notes = filled(&cluster).await;
        move_workers(&cluster, moves).await;
        check_serves(&cluster, &notes).await;

        // The logs get the new addresses too.
        for shard in (0..4).map(ShardId) {
            eventually(&cluster, "the new addresses in the log", || async {
                let replicas = cluster.shard_status(shard).await;
                replicas.values().all(|replica| {
                    moves.iter().all(|(_, to)| replica.voters.values().any(|at| at.as_str() == *to))
                })
            })
            .await;
        }
        heal_and_check(&cluster, &mut Invariants::default()).await;
    }
}

/// A replica that a move has made has another number in its group than its worker.
#[tokio::test(start_paused = true)]
async fn workers_start_at_other_addresses_during_moves_and_after_them() {
    let cluster = three_and_three(1_010).start().await.expect("starts");
    let notes = filled(&cluster).await;
    let client = cluster.client();
    let is_moving = || async {
        let shards = client.shards().await.expect("lists");
        shards.iter().any(|shard| shard.moving.is_some())
    };
    cluster.add_worker("worker-4").await.expect("starts");
    client.drain_worker("worker-1", true).await.expect("begins");
    eventually(&cluster, "a move", is_moving).await;

    let all = ["worker-1", "worker-2", "worker-3", "worker-4"];
    let moves: Vec<_> = all.into_iter().zip(["a", "b", "c", "d"]).collect();
    move_workers(&cluster, &moves).await;
    eventually(&cluster, "the end of the drain", || async {
        client.remove_worker("worker-1").await.is_ok()
    })
    .await;
    cluster.crash("worker-1").await.expect("crashes");
    check_serves(&cluster, &notes).await;

    // Only two of three come back, so the replicas that were moved are needed.
    cluster.crash("worker-3").await.expect("crashes");
    move_workers(&cluster, &[("worker-2", "e"), ("worker-4", "c")]).await;
    assert_eq!(notes.count_all().await.expect("every shard has a leader").count, DOCUMENTS);
}

/// A worker that the masters do not reach has an old map, and finds the others by its log.
#[tokio::test(start_paused = true)]
async fn an_old_map_does_not_hide_a_new_address() {
    let cluster = three_and_three(1_011).start().await.expect("starts");
    filled(&cluster).await;
    // The masters can tell the new address only to a leader that they reach.
    for shard in (0..4).map(ShardId) {
        cluster.client().move_leader(Some(shard), "worker-3").await.expect("moves");
    }
    cluster.partition(&["worker-1"], &["master-1", "master-2", "master-3"]);
    move_workers(&cluster, &[("worker-2", "b")]).await;
    for shard in (0..4).map(ShardId) {
        eventually(&cluster, "the new address in the log", || async {
            let replicas = cluster.shard_status(shard).await;
            replicas["worker-1"].voters.values().any(|at| at.as_str() == "b")
        })
        .await;
    }

    // Only the worker with the old map has the last writes, so it has to lead.
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster.partition(&["b"], &["worker-1", "worker-3"]);
    let notes = cluster.new_client().database("notes");
    notes.insert_many((0..DOCUMENTS).map(|n| json!({"n": n}))).await.expect("inserts");
    cluster.crash("worker-3").await.expect("crashes");
    cluster.heal();
    cluster.partition(&["worker-1"], &["master-1", "master-2", "master-3"]);
    assert_eq!(notes.count_all().await.expect("every shard has a leader").count, 2 * DOCUMENTS);
}

#[tokio::test(start_paused = true)]
async fn masters_keep_their_addresses_and_two_nodes_never_share_one() {
    let cluster = three_and_three(1_012).start().await.expect("starts");
    let is_refused = |result| matches!(result, Err(Error::InvalidRequest { .. }));
    assert!(is_refused(cluster.restart_at("master-1", "a").await));
    assert!(is_refused(cluster.restart_at("worker-1", "worker-2").await));

    cluster.crash("worker-2").await.expect("crashes");
    cluster.restart_at("worker-1", "worker-2").await.expect("the address is free");
    assert!(is_refused(cluster.restart("worker-2").await));
}
