//! Proves that damage in a log costs nothing if a checkpoint or a peer has the entries, and that it
//! otherwise stops only the groups concerned, with an error that names the cure.

use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb_core::cluster::ClusterBuilder;
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::raft::{Offline, RaftConfig, Role};
use psdb_core::{Cluster, Database, ShardId};
use serde_json::json;

use crate::{TIMEOUT, eventually, heal_and_check, restart_everything, three_and_three};

const DOCUMENTS: u64 = 30;
const NEVER: Duration = Duration::from_hours(100);

/// How many bytes are overwritten: one of an entry, or as many as a sector has.
#[derive(Clone, Copy, Debug)]
enum Extent {
    Byte = 1,
    Sector = 512,
}

/// A database on one shard, whose documents each have an entry of their own.
async fn filled(builder: ClusterBuilder) -> (Cluster, Database) {
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(1).await.expect("creates");
    insert(&notes).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    (cluster, notes)
}

async fn insert(notes: &Database) {
    for n in 0..DOCUMENTS {
        notes
            .insert_one(&json!({"text": format!("mark-{n:02}-{:99}", "")}))
            .await
            .expect("inserts");
    }
}

fn directory(node: &str) -> PathBuf {
    Path::new("/psdb").join(node)
}

/// Damages the log in `directory` where it has `text` first.
fn damage(disk: &SimDisk, directory: &Path, text: &str, extent: Extent) {
    let wal = directory.join("wal");
    for name in disk.list(&wal).expect("lists") {
        let Ok(file) = disk.open(&wal.join(name), OpenMode::Write) else { continue };
        let mut bytes = vec![0; file.len().expect("has a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("reads");
        if let Some(at) = bytes.windows(text.len()).position(|it| it == text.as_bytes()) {
            file.write_at(&vec![0; extent as usize], at as u64).expect("writes");
            return file.sync().expect("syncs");
        }
    }
    panic!("the log has no '{text}'");
}

async fn damage_node(cluster: &Cluster, node: &str, text: &str, extent: Extent) {
    damage(&cluster.fail_disk(node).await.expect("exists"), &directory(node), text, extent);
}

async fn until_healthy(cluster: &Cluster) {
    let is_healthy = || async { cluster.client().status().await.is_ok_and(|it| it.is_healthy()) };
    eventually(cluster, "health", is_healthy).await;
}

async fn assert_whole(cluster: &Cluster, notes: &Database) {
    until_healthy(cluster).await;
    heal_and_check(cluster, &mut Invariants::default()).await;
    assert_eq!(notes.count_all().await.expect("counts").count, DOCUMENTS);
    check_trees(cluster).await.expect("all are whole");
}

#[tokio::test(start_paused = true)]
async fn the_scrub_repairs_the_log_of_an_only_replica() {
    for extent in [Extent::Byte, Extent::Sector] {
        let builder = three_and_three(1).workers(1).replicas(1);
        let (cluster, notes) = filled(builder.scrub_pause(Duration::from_secs(20))).await;
        damage_node(&cluster, "worker-1", "mark-10-", extent).await;
        let is_repaired = || async { cluster.repairs().await["worker-1"].repaired == 1 };
        eventually(&cluster, "the repair", is_repaired).await;

        restart_everything(&cluster).await;
        assert_whole(&cluster, &notes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_a_checkpoint_has_costs_nothing_even_on_all_replicas() {
    let raft = RaftConfig { snapshot_after: 5, ..RaftConfig::default() };
    let (cluster, notes) = filled(three_and_three(2).raft(raft).scrub_pause(NEVER)).await;
    cluster.crash_all().await;
    for node in ["worker-1", "worker-2", "worker-3"] {
        damage_node(&cluster, node, "mark-10-", Extent::Byte).await;
    }
    restart_everything(&cluster).await;
    assert_whole(&cluster, &notes).await;
    assert!(cluster.repairs().await.values().all(|figures| figures.repaired == 0), "no copies");
}

#[tokio::test(start_paused = true)]
async fn what_no_checkpoint_has_comes_from_the_peers() {
    for (extent, copies) in [(Extent::Byte, 1), (Extent::Sector, 4)] {
        let (cluster, notes) = filled(three_and_three(3).scrub_pause(NEVER)).await;
        for n in 0..5 {
            cluster.client().create_database(&format!("later{n}")).await.expect("creates");
        }
        cluster.settle(TIMEOUT).await.expect("settles");
        for (node, text) in [("worker-2", "mark-10-"), ("master-2", "notes")] {
            cluster.crash(node).await.expect("crashes");
            damage_node(&cluster, node, text, extent).await;
            cluster.restart(node).await.expect("starts");
        }
        assert_whole(&cluster, &notes).await;
        let repairs = cluster.repairs().await;
        assert_eq!((repairs["worker-2"].repaired, repairs["master-2"].repaired), (copies, 1));

        restart_everything(&cluster).await;
        assert_whole(&cluster, &notes).await;
    }
}

/// Only the damaged replica and one that is down have the documents. A vote of the first for the
/// third would lose them.
#[tokio::test(start_paused = true)]
async fn a_replica_that_has_lost_an_acknowledged_entry_does_not_vote() {
    for extent in [Extent::Byte, Extent::Sector] {
        let cluster =
            three_and_three(4).shards(1).scrub_pause(NEVER).start().await.expect("starts");
        let notes = cluster.client().create_database("notes").await.expect("creates");
        cluster.settle(TIMEOUT).await.expect("settles");
        cluster.crash("worker-3").await.expect("crashes");
        insert(&notes).await;

        cluster.crash("worker-1").await.expect("crashes");
        cluster.crash("worker-2").await.expect("crashes");
        damage_node(&cluster, "worker-2", "mark-10-", extent).await;
        cluster.restart("worker-3").await.expect("starts");
        // The second start finds a log that was rewritten.
        for _ in 0..2 {
            cluster.crash("worker-2").await.expect("crashes");
            cluster.restart("worker-2").await.expect("starts");
            let impatient = cluster.client().with_timeout(Duration::from_secs(10));
            impatient.database("notes").count_all().await.expect_err("there is no majority");
        }
        let problems = cluster.client().status().await.expect("answers").problems;
        assert!(problems.iter().any(|it| it.to_string().contains("not rebuilt")), "{problems:?}");

        cluster.restart("worker-1").await.expect("starts");
        assert_whole(&cluster, &notes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_sends_a_snapshot_in_place_of_an_entry_that_it_cannot_read() {
    let raft = RaftConfig { tail_bytes: 1, ..RaftConfig::default() };
    let builder = three_and_three(5).shards(1).raft(raft).scrub_pause(NEVER);
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    cluster.crash("worker-3").await.expect("crashes");
    insert(&notes).await;

    let statuses = cluster.shard_status(ShardId(0)).await;
    let (leader, _) = statuses.iter().find(|(_, it)| it.role == Role::Leader).expect("one leads");
    damage_node(&cluster, leader, "mark-10-", Extent::Sector).await;
    cluster.restart("worker-3").await.expect("starts");

    until_healthy(&cluster).await;
    assert_eq!(cluster.failure(leader).await.expect("exists"), None);
    assert_whole(&cluster, &notes).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_gets_a_snapshot_if_the_very_first_entry_cannot_be_read() {
    let raft = RaftConfig { tail_bytes: 1, ..RaftConfig::default() };
    let (cluster, notes) = filled(three_and_three(8).shards(1).raft(raft).scrub_pause(NEVER)).await;
    // The first entry lists the members.
    for node in ["worker-1", "worker-2", "worker-3"] {
        damage_node(&cluster, node, "worker-3", Extent::Byte).await;
    }
    cluster.add_worker("worker-4").await.expect("starts");
    let client = cluster.client();
    let moves = || async { client.move_shard(ShardId(0), "worker-3", "worker-4").await.is_ok() };
    eventually(&cluster, "the order", moves).await;

    let has_snapshot = || async {
        let statuses = cluster.shard_status(ShardId(0)).await;
        statuses.get("worker-4").is_some_and(|it| it.snapshot.0 > DOCUMENTS)
    };
    eventually(&cluster, "the snapshot", has_snapshot).await;
    assert_whole(&cluster, &notes).await;
}

#[tokio::test(start_paused = true)]
async fn an_only_replica_that_needs_the_entry_stops_alone_and_names_the_cure() {
    let builder = three_and_three(6).workers(1).replicas(1).scrub_pause(NEVER);
    let (cluster, notes) = filled(builder).await;
    let other = cluster.client().create_database("other").shards(1).await.expect("creates");
    other.insert_one(&json!({})).await.expect("inserts");
    cluster.crash("worker-1").await.expect("crashes");
    damage_node(&cluster, "worker-1", "mark-10-", Extent::Byte).await;
    cluster.restart("worker-1").await.expect("starts");

    assert_eq!(other.count_all().await.expect("its shard runs").count, 1);
    let refused = notes.count_all().await.expect_err("documents would be missing");
    assert!(refused.to_string().contains("psdb check --repair"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn an_embedded_database_opens_after_a_repair_with_the_writes_before_the_damage() {
    for extent in [Extent::Byte, Extent::Sector] {
        let (disk, path) = (SimDisk::with_seed(7), Path::new("/data"));
        let cluster = Cluster::open_in(Env::simulated(7, disk.clone()), path).await.expect("opens");
        insert(&cluster.client().create_database("notes").shards(1).await.expect("creates")).await;
        let crashed = disk.backup();
        damage(&crashed, path, "mark-10-", extent);

        let env = Env::simulated(8, crashed);
        let refused = Cluster::open_in(env.clone(), path).await.err().expect("writes are lost");
        assert!(refused.to_string().contains("psdb check --repair /data"), "{refused}");
        let offline = Offline::open(&env, path).expect("locks");
        let repair = offline.plan_mended_log(&[].into(), &|_, _| true).expect("plans");
        assert!(!repair.shortened().is_empty());
        repair.apply().expect("repairs");
        drop(offline);

        let repaired = Cluster::open_in(env, path).await.expect("opens");
        let notes = repaired.client().database("notes");
        assert_eq!(notes.count_all().await.expect("counts").count, 10, "{extent:?}");
        notes.insert_one(&json!({})).await.expect("inserts");
    }
}
