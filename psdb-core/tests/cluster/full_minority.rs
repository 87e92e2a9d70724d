//! Proves that a majority goes on without a replica whose disk is nearly full, that this replica
//! neither ends nor leads, and that it catches up. Without a majority that has room, writes are
//! refused with the cause, deletions work, and an index says that it waits.

use std::path::Path;
use std::time::Duration;

use psdb_core::client::{Database, Expiry, IndexState, Retention};
use psdb_core::env::SimDisk;
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::protocol::ProblemKind;
use psdb_core::internal::raft::{RaftConfig, Role};
use psdb_core::{Cluster, Code, Error, Outcome, ShardId};
use serde_json::{Value, json};

use crate::disk_full::limit_disk;
use crate::support::noise::noise;
use crate::{eventually, leading_master, three_and_three};

const SHARD: ShardId = ShardId(0);
/// The size of a disk. Its reserve is 2 MiB.
const CAPACITY: u64 = 32 << 20;
/// Free space between the reserve and the floor.
const NEARLY_FULL: u64 = 3 << 19;
/// Free space below the floor.
const ALMOST_NONE: u64 = 1 << 18;

fn note() -> Value {
    json!({"k": 1, "text": noise(20_000)})
}

/// One shard on three workers that keep little log, and its database with the document `first`.
async fn start(seed: u64) -> (Cluster, Database) {
    let raft = RaftConfig { snapshot_after: 50, keep_entries: 10, ..RaftConfig::default() };
    let cluster = three_and_three(seed).shards(1).raft(raft).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_one(&json!({"_id": "first", "k": 0})).await.expect("inserts");
    (cluster, notes)
}

/// The names of the workers, the leader first.
async fn workers(cluster: &Cluster) -> Vec<String> {
    let mut all: Vec<_> = cluster.shard_status(SHARD).await.into_iter().collect();
    all.sort_by_key(|(_, status)| status.role != Role::Leader);
    all.into_iter().map(|(name, _)| name).collect()
}

/// Lets another file fill the disk of a node until `free_bytes` are left.
pub(crate) async fn leave(cluster: &Cluster, node: &str, free_bytes: u64) -> SimDisk {
    let disk = cluster.fail_disk(node).await.expect("a simulated disk");
    disk.set_capacity(Some(CAPACITY));
    let other = disk.open(Path::new("/other"), OpenMode::Create).expect("creates");
    other.set_len(0).expect("shrinks");
    let free = disk.space(Path::new("/")).expect("has a size").free_bytes;
    other.write_at(&vec![1; (free - free_bytes) as usize], 0).expect("it fits");
    limit_disk(cluster, node, CAPACITY).await
}

/// Fills a disk, and again after its node has given back the space that it can.
async fn leave_for_good(cluster: &Cluster, node: &str, free_bytes: u64) {
    leave(cluster, node, NEARLY_FULL).await;
    cluster.env().sleep(Duration::from_secs(10)).await;
    leave(cluster, node, free_bytes).await;
}

async fn reports(cluster: &Cluster, kind: ProblemKind) {
    eventually(cluster, kind.as_str(), || async {
        let status = cluster.client().status().await.expect("a master leads");
        status.problems.iter().any(|problem| problem.kind() == kind)
    })
    .await;
}

async fn catches_up(cluster: &Cluster, node: &str) {
    let last = cluster.shard_status(SHARD).await.values().map(|status| status.applied).max();
    eventually(cluster, "catching up", || async {
        Some(cluster.shard_status(SHARD).await[node].applied) >= last
    })
    .await;
    for node in cluster.nodes().await {
        assert_eq!(cluster.failure(&node.name).await.expect("exists"), None, "{}", node.name);
    }
}

/// The writes themselves fill the disk, without a pause in which the leader could ask.
#[tokio::test(start_paused = true)]
async fn a_follower_stops_in_time_and_waits_for_room_for_its_snapshot() {
    let (cluster, notes) = start(13).await;
    let [leader, full, _] = &workers(&cluster).await[..] else { panic!("three workers") };
    let term = cluster.shard_status(SHARD).await[leader].term;
    let disk = leave(&cluster, full, 4 << 20).await;
    for _ in 0..400 {
        notes.insert_one(&note()).await.expect("the majority goes on");
    }
    eventually(&cluster, "a log that is not kept for it", || async {
        let all = cluster.shard_status(SHARD).await;
        all[leader].purged > all[full].last_log
    })
    .await;

    // There is room for entries, but not for the snapshot of 8 MB.
    disk.set_capacity(Some(CAPACITY + (6 << 20)));
    reports(&cluster, ProblemKind::SnapshotWaits).await;
    notes.insert_one(&note()).await.expect("the majority goes on");

    disk.set_capacity(None);
    catches_up(&cluster, full).await;
    assert_eq!(cluster.shard_status(SHARD).await[leader].term, term, "there was no election");
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_over_and_no_kind_of_write_fails() {
    for kind in 0..3 {
        let (cluster, notes) = start(14).await;
        let full = workers(&cluster).await.remove(0);
        let disk = cluster.fail_disk(&full).await.expect("a simulated disk");
        disk.set_capacity(Some(u64::MAX));
        let used = u64::MAX - disk.space(Path::new("/")).expect("has a size").free_bytes;
        disk.set_capacity(Some(used + used / 19));
        cluster.env().sleep(Duration::from_millis(60)).await;

        match kind {
            0 => drop(notes.insert_one(&note()).await.expect("inserts")),
            1 => {
                drop(notes.update_many("lambda d: True", &json!({"k": 2})).await.expect("updates"));
            }
            _ => drop(notes.create_index("k").await.expect("is built")),
        }
        assert_ne!(workers(&cluster).await[0], full);
        disk.set_capacity(None);
        catches_up(&cluster, &full).await;
    }
}

#[tokio::test(start_paused = true)]
async fn with_a_full_disk_and_a_dead_worker_only_deletions_work() {
    let (cluster, notes) = start(15).await;
    let [_, full, dead] = &workers(&cluster).await[..] else { panic!("three workers") };
    leave(&cluster, full, NEARLY_FULL).await;
    for _ in 0..5 {
        notes.insert_one(&note()).await.expect("the majority goes on");
    }

    let refused = cluster.client().move_leader(Some(SHARD), full).await.expect_err("it is full");
    assert!(refused.to_string().contains("nearly full"), "{refused}");

    cluster.crash(dead).await.expect("crashes");
    let cause =
        format!("the disk of node {full} (while node {dead} does not answer) is nearly full");
    eventually(&cluster, "a refusal with the cause", || async {
        notes.insert_one(&json!({})).await.is_err_and(|error| error.to_string().contains(&cause))
    })
    .await;
    reports(&cluster, ProblemKind::WritesRefused).await;
    notes.delete_one(&"first".into()).await.expect("it has caught up within its reserve");

    cluster.restart(dead).await.expect("restarts");
    eventually(&cluster, "a write", || async { notes.insert_one(&note()).await.is_ok() }).await;
}

/// One shard whose third worker is down, and will need a snapshot of 8 MB.
async fn with_a_worker_far_behind(seed: u64) -> (Cluster, Database, Vec<String>) {
    let (cluster, notes) = start(seed).await;
    let workers = workers(&cluster).await;
    let behind = cluster.shard_status(SHARD).await[&workers[2]].last_log;
    cluster.crash(&workers[2]).await.expect("crashes");
    for _ in 0..400 {
        notes.insert_one(&note()).await.expect("the majority goes on");
    }
    eventually(&cluster, "logs that are not kept for it", || async {
        cluster.shard_status(SHARD).await.values().all(|status| status.purged > behind)
    })
    .await;
    (cluster, notes, workers)
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_snapshot_the_leader_cannot_write_is_no_part_of_a_majority() {
    let (cluster, notes, workers) = with_a_worker_far_behind(19).await;
    let [leader, full, behind] = &workers[..] else { panic!("three workers") };
    leave_for_good(&cluster, full, ALMOST_NONE).await;
    let disk = leave(&cluster, leader, 3 << 20).await;
    cluster.restart(behind).await.expect("restarts");
    cluster.env().sleep(Duration::from_secs(3)).await;

    let refused = notes.insert_one(&json!({})).await.expect_err("no majority has room");
    assert!(refused.to_string().contains(&format!("node {full} is nearly full")), "{refused}");
    notes.delete_one(&"first".into()).await.expect("the full follower uses its reserve");

    disk.set_capacity(None);
    catches_up(&cluster, behind).await;
    notes.insert_one(&note()).await.expect("the majority goes on");
}

#[tokio::test(start_paused = true)]
async fn a_full_leader_hands_over_to_the_one_that_can_write_the_snapshot() {
    let (cluster, notes, workers) = with_a_worker_far_behind(20).await;
    leave_for_good(&cluster, &workers[0], NEARLY_FULL).await;
    cluster.restart(&workers[2]).await.expect("restarts");
    eventually(&cluster, "a write", || async { notes.insert_one(&note()).await.is_ok() }).await;
}

#[tokio::test(start_paused = true)]
async fn without_room_anywhere_deletions_work_and_an_index_says_that_it_waits() {
    let (cluster, notes) = start(16).await;
    notes.insert_one(&note()).await.expect("inserts");
    let mut disks = Vec::new();
    for worker in workers(&cluster).await {
        disks.push(leave(&cluster, &worker, ALMOST_NONE).await);
    }
    reports(&cluster, ProblemKind::DiskFull).await;
    assert!(matches!(notes.insert_one(&note()).await, Err(Error::DiskFull { .. })));
    notes.delete_one(&"first".into()).await.expect("deletes");

    assert_eq!(notes.lack_of_space().await, None);
    let created = notes.create_index("k").await;
    assert!(matches!(created, Err(Error::DiskFull { .. })), "{created:?}");
    assert!(notes.lack_of_space().await.is_some());
    reports(&cluster, ProblemKind::IndexWaits).await;
    let waiting = notes.create_index("k").exact_outcome().await.expect_err("it waits for room");
    assert_eq!((waiting.code(), waiting.outcome()), (Code::ResourceExhausted, Outcome::Unknown));

    // An expiry waits for its index too. It will delete documents, so it must not seem refused.
    let waiting = notes.set_expiry(Expiry::at("until")).await.expect_err("it waits for room");
    assert_eq!((waiting.code(), waiting.outcome()), (Code::ResourceExhausted, Outcome::Unknown));
    assert!(notes.constraints().await.expect("lists").expiry.is_some());

    // Two of three are enough.
    disks[0].set_capacity(None);
    disks[1].set_capacity(None);
    eventually(&cluster, "the index", || async {
        notes.list_indexes().await.expect("lists")[0].state == IndexState::Ready
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_master_with_a_full_disk_is_named_and_does_not_lead() {
    let (cluster, _) = start(17).await;
    let full = leading_master(&cluster).await;
    leave(&cluster, &full, ALMOST_NONE).await;
    eventually(&cluster, "another leader", || async { leading_master(&cluster).await != full })
        .await;
    reports(&cluster, ProblemKind::DiskFull).await;
    for n in 0..20 {
        cluster.client().create_database(&format!("d{n}")).await.expect("the majority goes on");
    }
    assert_eq!(cluster.failure(&full).await.expect("exists"), None);
}

async fn write_large(cluster: &Cluster, notes: &Database, kind: &str) -> Result<(), Error> {
    let large = json!({"text": "x".repeat(3 << 20)});
    match kind {
        "insert" => notes.insert_one(&large).await.map(drop),
        "update" => notes.update_one(&"first".into(), &large).await.map(drop),
        _ => {
            let client = cluster.client();
            let insert = client.transaction(async |tx| notes.within(&tx).insert_one(&large).await);
            insert.await.map(drop)
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_write_takes_any_successor_and_is_tried_again_while_there_is_none() {
    // Worker 0 leads.
    for unwilling in [&[1][..], &[2], &[1, 2]] {
        for kind in ["insert", "update", "transaction"] {
            let (cluster, notes) = start(18).await;
            let workers = workers(&cluster).await;
            for at in unwilling {
                cluster.retire(&workers[*at]).await.expect("exists");
            }
            let disk = leave(&cluster, &workers[0], 5 << 19).await;

            let written = write_large(&cluster, &notes, kind).await;
            if unwilling.len() == 1 {
                assert_eq!(written, Ok(()), "{kind} without {unwilling:?}");
                continue;
            }
            let error = written.expect_err("no replica takes over");
            assert!(error.is_retryable(), "{kind}: {error:?}");
            assert!(error.to_string().contains("has no room for this write"), "{kind}: {error}");

            disk.set_capacity(None);
            assert_eq!(write_large(&cluster, &notes, kind).await, Ok(()), "{kind}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_larger_than_the_free_space_needs_a_majority_and_blocks_nothing() {
    // Worker 0 leads.
    for small in [&[0][..], &[1], &[0, 1], &[1, 2]] {
        for kind in ["insert", "update", "transaction"] {
            let (cluster, notes) = start(18).await;
            let workers = workers(&cluster).await;
            let mut disks = Vec::new();
            for at in small {
                disks.push(leave(&cluster, &workers[*at], 5 << 19).await);
            }

            match (small.len(), write_large(&cluster, &notes, kind).await) {
                (1, Ok(())) => reports(&cluster, ProblemKind::SnapshotWaits).await,
                (2, Err(Error::DiskFull { .. })) => {}
                (_, written) => panic!("{kind} with {small:?}: {written:?}"),
            }
            notes.insert_one(&json!({})).await.expect("a small write follows");

            for disk in disks {
                disk.set_capacity(None);
            }
            catches_up(&cluster, &workers[small[0]]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_write_is_tried_again_while_a_full_leader_has_no_successor() {
    let mut failed = Vec::new();
    for kind in ["insert", "update", "upsert", "claim", "many", "transaction", "with a feed"] {
        let (cluster, notes) = start(21).await;
        if kind == "with a feed" {
            notes.enable_feed(Retention::default()).await.expect("has room");
        }
        let workers = workers(&cluster).await;
        for follower in &workers[1..] {
            cluster.retire(follower).await.expect("exists");
        }
        let disk = leave(&cluster, &workers[0], NEARLY_FULL).await;

        let (client, first, note) = (cluster.client(), "first".into(), note());
        let write = async {
            match kind {
                "insert" => notes.insert_one(&note).await.map(drop),
                "update" => notes.update_one(&first, &note).await.map(drop),
                "upsert" => notes.update_one(&"new".into(), &note).upsert().await.map(drop),
                "claim" => notes.find_one_and_update("lambda d: True", &note).await.map(drop),
                "many" => notes.update_many("lambda d: True", &note).await.map(drop),
                "transaction" => {
                    let insert = async |tx| notes.within(&tx).insert_one(&note).await.map(drop);
                    client.transaction(insert).await
                }
                _ => {
                    let delete = async |tx| notes.within(&tx).delete_one(&first).await.map(drop);
                    client.transaction(delete).await
                }
            }
        };
        let make_room = async {
            cluster.env().sleep(Duration::from_secs(2)).await;
            disk.set_capacity(None);
        };
        let (written, ()) = tokio::join!(write, make_room);
        failed.extend(written.err().map(|error| format!("{kind}: {error}")));
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_large_write_waits_for_a_worker_that_restarts_and_names_one_that_stays_away() {
    // Worker 0 leads.
    for small in [0, 1] {
        for kind in ["insert", "update", "transaction"] {
            let (cluster, notes) = start(22).await;
            let workers = workers(&cluster).await;
            leave(&cluster, &workers[small], 5 << 19).await;
            cluster.crash(&workers[2]).await.expect("crashes");

            let restart = async {
                cluster.env().sleep(Duration::from_secs(1)).await;
                cluster.restart(&workers[2]).await.expect("restarts");
            };
            let (written, ()) = tokio::join!(write_large(&cluster, &notes, kind), restart);
            assert_eq!(written, Ok(()), "{kind} with little room on {small}");
        }

        let (cluster, notes) = start(22).await;
        let workers = workers(&cluster).await;
        leave(&cluster, &workers[small], 5 << 19).await;
        cluster.crash(&workers[2]).await.expect("crashes");
        let refused = write_large(&cluster, &notes, "insert").await.expect_err("no majority");
        assert!(matches!(refused, Error::DiskFull { .. }), "{refused:?}");
        let absent = format!("node {} does not answer", workers[2]);
        assert!(refused.to_string().contains(&absent), "{refused}");
    }
}
