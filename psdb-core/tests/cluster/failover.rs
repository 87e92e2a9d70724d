//! Proves that clients can write after leaders crash, and that no acknowledged write is lost.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::Fault;
use psdb_core::internal::raft::Role;
use psdb_core::{Error, ShardId};
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, leading_master, restart_everything, three_and_three};

/// The leading master and a worker crash while clients write. All acknowledged documents are still
/// there, also after a restart of all nodes.
#[tokio::test(start_paused = true)]
async fn nothing_acknowledged_is_lost_when_the_leading_master_and_a_worker_crash() {
    let cluster = three_and_three(1).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let notes = cluster.client().create_database("notes").index("number").await.expect("creates");
    cluster.delay(DELAY);

    let writers = Writers::start(&cluster, "notes", 8);
    writers.progress(&cluster, 200).await;

    let master = leading_master(&cluster).await;
    cluster.crash(&master).await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");
    writers.progress(&cluster, 400).await;
    invariants.check(&cluster).await.expect("holds with two nodes down");

    cluster.restart(&master).await.expect("restarts");
    cluster.restart("worker-2").await.expect("restarts");
    writers.progress(&cluster, 200).await;
    let ledger = writers.stop().await;

    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    check_trees(&cluster).await.expect("sound");
    ledger.verify(&notes).await.expect("every acknowledged document is there");
    assert!(ledger.len() >= 800, "{} documents were acknowledged", ledger.len());

    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds after a restart of all six");
    ledger.verify(&notes).await.expect("still there after a restart of all six");
}

/// The workers crash one after the other while clients write. No acknowledged document is lost.
#[tokio::test(start_paused = true)]
async fn each_worker_may_crash_in_turn() {
    let cluster = three_and_three(2).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let notes = cluster.client().create_database("notes").await.expect("creates");
    cluster.delay(DELAY);

    let writers = Writers::start(&cluster, "notes", 4);
    for worker in ["worker-1", "worker-2", "worker-3"] {
        writers.progress(&cluster, 100).await;
        cluster.crash(worker).await.expect("crashes");
        writers.progress(&cluster, 100).await;
        cluster.restart(worker).await.expect("restarts");
        cluster.settle(TIMEOUT).await.expect("every replica runs and follows");
        invariants.check(&cluster).await.expect("holds");
    }
    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    ledger.verify(&notes).await.expect("every acknowledged document is there");
}

/// Candidates with equal election timeouts split the votes, but one of them becomes leader in the
/// end. All members of a new group stand at the same moment.
#[tokio::test(start_paused = true)]
async fn candidates_that_split_the_votes_elect_a_leader_in_the_end() {
    for seed in 0..24 {
        let cluster = three_and_three(seed).workers(1).replicas(1).shards(1).start().await;
        let cluster = cluster.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        cluster.settle(TIMEOUT).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Clients can write documents while the masters have no leader.
#[tokio::test(start_paused = true)]
async fn documents_are_written_while_the_leading_master_is_down() {
    let cluster = three_and_three(14).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let notes = cluster.client().create_database("notes").await.expect("creates");
    cluster.delay(DELAY);

    let writers = Writers::start(&cluster, "notes", 4);
    writers.progress(&cluster, 50).await;

    let env = cluster.env().clone();
    let master = leading_master(&cluster).await;
    cluster.crash(&master).await.expect("crashes");
    // This takes much less time than an election among the masters.
    let begun = env.instant();
    writers.progress(&cluster, 50).await;
    let took = env.instant().elapsed_since(begun);
    assert!(took < Duration::from_millis(500), "50 inserts took {took:?}");

    let begun = env.instant();
    cluster.client().create_database("more").await.expect("creates with the next leader");
    let took = env.instant().elapsed_since(begun);
    assert!(took < Duration::from_secs(3), "the masters were without a leader for {took:?}");

    invariants.check(&cluster).await.expect("holds with a master down");
    cluster.restart(&master).await.expect("restarts");
    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    ledger.verify(&notes).await.expect("every acknowledged document is there");
}

/// How long a client may wait at most when its shard's leader crashes, with the default timers.
const LONGEST_GAP: Duration = Duration::from_millis(400);

/// After a shard's leader crashes, the shard accepts writes again before any election timeout.
#[tokio::test(start_paused = true)]
async fn a_shard_accepts_writes_soon_after_its_leader_has_crashed() {
    let mut gaps = Vec::new();
    let shard = ShardId(0);
    for seed in 200..210 {
        let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
        let notes = cluster.client().create_database("notes").await.expect("creates");
        let mut invariants = Invariants::default();
        let env = cluster.env().clone();

        cluster.delay(DELAY);
        for round in 0..4_u32 {
            cluster.settle(TIMEOUT).await.unwrap_or_else(|error| panic!("{seed}: {error}"));
            // Crash the leader at a random moment between two heartbeats.
            env.sleep(Duration::from_millis(env.random_below(150))).await;

            let replicas = cluster.shard_status(shard).await;
            let leader = replicas.iter().find(|(_, status)| status.role == Role::Leader);
            let leader = leader.expect("a settled shard has a leader").0;
            cluster.crash(leader).await.expect("crashes");

            let died = env.instant();
            notes.insert_one(&json!({"round": round})).await.expect("the next leader accepts it");
            gaps.push(env.instant().elapsed_since(died));

            invariants.check(&cluster).await.unwrap_or_else(|breach| panic!("{seed}: {breach}"));
            cluster.restart(leader).await.expect("restarts");
        }
        assert_eq!(notes.count_all().await.expect("counts").count, 4);
    }

    gaps.sort_unstable();
    assert!(gaps.last().is_some_and(|longest| *longest <= LONGEST_GAP), "{gaps:?}");
}

/// A disk error stops the whole node, whichever of its replicas gets the error. The other nodes go
/// on.
#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_fails_stops_and_the_others_go_on() {
    for seed in 15..18 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
        // A master writes only every few seconds. Slow messages keep the inserts few until then.
        cluster.delay(10 * DELAY);
        let writers = Writers::start(&cluster, "notes", 4);
        writers.progress(&cluster, 50).await;

        for node in ["worker-1".to_owned(), leading_master(&cluster).await] {
            let disk = cluster.fail_disk(&node).await.expect("simulated");
            let fault = if seed % 2 == 0 { Fault::SyncError } else { Fault::WriteError };
            disk.fail_at(1 + cluster.env().random_below(5), fault);

            eventually(&cluster, "the end of the node", || async {
                cluster.failure(&node).await.expect("exists").is_some()
            })
            .await;
            let failure = cluster.failure(&node).await.expect("exists").expect("failed");
            assert!(matches!(failure, Error::Storage { .. }), "{failure}");

            let running = cluster.nodes().await.into_iter().filter(|node| node.running).count();
            assert_eq!(running, 5, "only {node} has stopped");

            writers.progress(&cluster, 50).await;
            invariants.check(&cluster).await.expect("holds");

            cluster.restart(&node).await.expect("restarts from its disk");
            cluster.settle(TIMEOUT).await.expect("settles");
        }

        let ledger = writers.stop().await;
        cluster.settle(TIMEOUT).await.expect("settles");
        invariants.check(&cluster).await.expect("holds");
        ledger.verify(&notes).await.expect("every acknowledged document is there");
    }
}
