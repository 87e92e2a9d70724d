//! Proves that a damaged replica costs no request and is rebuilt, wherever the damage is found, and
//! that the last copy stays.

use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::{Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::raft::{RaftConfig, Role};
use psdb_core::internal::storage::{PageCache, Store};
use psdb_core::{Cluster, Database, Document, Error, ShardId};
use serde_json::json;

use crate::support::images::images_with;
use crate::{
    TIMEOUT, eventually, heal_and_check, leading_master, restart_everything, three_and_three,
};

const DOCUMENTS: usize = 1_500;
const WORKERS: [&str; 3] = ["worker-1", "worker-2", "worker-3"];
const NEVER: Duration = Duration::from_hours(100);

/// One shard, whose documents are on the disks and not in the cache.
async fn filled(seed: u64, scrub_pause: Duration) -> (Cluster, Database) {
    let raft = RaftConfig { snapshot_after: 5, keep_entries: 1, ..RaftConfig::default() };
    let builder = three_and_three(seed).shards(1).raft(raft).scrub_pause(scrub_pause);
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let note = |n| json!({"_id": format!("{n:04}"), "text": format!("mark-{n:04}-{:900}", "")});
    notes.insert_all((0..DOCUMENTS).map(note)).await.expect("inserts");
    for n in 0..20 {
        notes.update_one(&"0000".into(), &json!({"n": n})).await.expect("updates");
    }
    // A snapshot for a replica that is behind would bring all pages into the cache.
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster.env().sleep(Duration::from_secs(1)).await;
    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    assert!(
        cluster.cached_bytes() < DOCUMENTS * 900,
        "{} bytes are cached",
        cluster.cached_bytes()
    );
    (cluster, notes)
}

fn page_file(node: &str) -> PathBuf {
    let name = if node.starts_with("master") { "g0.psdb" } else { "g1.psdb" };
    Path::new("/psdb").join(node).join("groups").join(name)
}

/// Damages each page that has a text in the page file of a node.
async fn damage(cluster: &Cluster, node: &str, text: &str) {
    let disk = cluster.fail_disk(node).await.expect("exists");
    let file = disk.open(&page_file(node), OpenMode::Write).expect("opens");
    let mut bytes = vec![0; file.len().expect("has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("reads");
    let places = images_with(&bytes, text).into_iter();
    let written = places.map(|at| file.write_at(b"XXXX", at).expect("writes"));
    assert!(written.count() > 0, "{node} has no '{text}'");
    file.sync().expect("syncs");
}

fn copy(from: (&SimDisk, &Path), to: (&SimDisk, &Path)) {
    let from = from.0.open(from.1, OpenMode::Read).expect("opens");
    let mut bytes = vec![0; from.len().expect("has a length") as usize];
    from.read_exact_at(&mut bytes, 0).expect("reads");
    let to = to.0.open(to.1, OpenMode::Write).expect("opens");
    to.write_at(&bytes, 0).and_then(|()| to.sync()).expect("writes");
}

async fn leader(cluster: &Cluster) -> String {
    cluster.settle(TIMEOUT).await.expect("settles");
    let statuses = cluster.shard_status(ShardId(0)).await;
    statuses.into_iter().find(|(_, status)| status.role == Role::Leader).expect("one leads").0
}

async fn until_repaired(cluster: &Cluster, node: &str) {
    let deadline = cluster.env().instant() + TIMEOUT;
    while cluster.repairs().await[node].repaired == 0 {
        if cluster.env().instant() > deadline {
            let problems = cluster.client().status().await.map(|status| status.problems);
            panic!("{node} is not repaired: {problems:?}");
        }
        cluster.env().sleep(Duration::from_millis(20)).await;
    }
    heal_and_check(cluster, &mut Invariants::default()).await;
}

#[tokio::test(start_paused = true)]
async fn no_request_sees_a_damaged_page_of_the_leader() {
    for request in ["read", "update", "delete", "count", "cursor", "skip", "pipeline", "backup"] {
        let (cluster, notes) = filled(1, NEVER).await;
        let hurt = leader(&cluster).await;
        println!("{request} on {hurt}");
        damage(&cluster, &hurt, "mark-1400-").await;

        let id = "1400".into();
        match request {
            "read" => assert!(notes.get(&id).await.expect("reads").is_some()),
            "update" => drop(notes.update_one(&id, &json!({"n": 1})).await.expect("updates")),
            "delete" => drop(notes.delete_one(&id).await.expect("deletes")),
            "count" => {
                let counted = notes.count("lambda d: 'mark' in d['text']").await.expect("counts");
                assert_eq!(counted.count, DOCUMENTS as u64);
            }
            "cursor" => {
                let found = notes.find_all().await.expect("finds");
                let found: Vec<Document> = found.try_collect().await.expect("reads on");
                let ids = found.iter().map(|document| document.id().to_string());
                assert!(ids.eq((0..DOCUMENTS).map(|n| format!("{n:04}"))));
            }
            "skip" => {
                let found = notes.find_all().skip(1_490).await.expect("finds");
                let found: Vec<Document> = found.try_collect().await.expect("reads on");
                let ids = found.iter().map(|document| document.id().to_string());
                assert!(ids.eq((1_490..DOCUMENTS).map(|n| n.to_string())));
            }
            "pipeline" => {
                let texts = notes.pipeline().select("lambda d: d['text']").typed::<String>();
                let texts = texts.await.expect("starts");
                let texts: Vec<_> = texts.try_collect().await.expect("reads on");
                let numbers = texts.iter().map(|text| &text[5..9]);
                assert!(numbers.eq((0..DOCUMENTS).map(|n| format!("{n:04}"))));
            }
            _ => {
                let disk = std::sync::Arc::new(SimDisk::new());
                let saved = cluster.client().backup_to("/saved").on_disk(disk).await;
                assert_eq!(saved.expect("saves").documents, DOCUMENTS as u64);
            }
        }
        until_repaired(&cluster, &hurt).await;
        check_trees(&cluster).await.expect(request);
    }
}

#[tokio::test(start_paused = true)]
async fn the_scrub_finds_damage_on_two_of_three_replicas_and_in_superblocks() {
    let (cluster, _notes) = filled(2, Duration::from_secs(5)).await;
    let hurt = [
        ("worker-1", "mark-0700-"),
        ("worker-2", "mark-0900-"),
        ("worker-3", "PSDBPAGE"),
        ("master-1", "worker-1"),
    ];
    for (node, text) in hurt {
        damage(&cluster, node, text).await;
    }
    for (node, _) in hurt {
        until_repaired(&cluster, node).await;
    }

    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    check_trees(&cluster).await.expect("all are whole");
    assert!(cluster.repairs().await.values().all(|figures| figures.repaired == 0));
}

#[tokio::test(start_paused = true)]
async fn replicas_that_cannot_start_are_rebuilt_without_a_majority() {
    let (cluster, notes) = filled(3, NEVER).await;
    let hurt = ["worker-1", "worker-2", "master-1"];
    for node in hurt {
        cluster.crash(node).await.expect("crashes");
    }
    for node in hurt {
        damage(&cluster, node, "PSDBPAGE").await;
        cluster.restart(node).await.expect("starts");
    }
    for node in hurt {
        until_repaired(&cluster, node).await;
    }
    assert_eq!(notes.count_all().await.expect("counts").count, DOCUMENTS as u64);
    check_trees(&cluster).await.expect("all are whole");
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_during_a_repair_loses_nothing() {
    let (cluster, notes) = filled(4, Duration::from_secs(1)).await;
    for operation in (1..60).step_by(4) {
        damage(&cluster, "worker-2", "mark-0700-").await;
        let disk = cluster.fail_disk("worker-2").await.expect("exists");
        disk.fail_at(operation, Fault::PowerLoss);
        let id = "0700".into();
        notes.update_one(&id, &json!({"n": operation})).await.expect("updates");
        cluster.env().sleep(Duration::from_secs(3)).await;

        cluster.crash("worker-2").await.expect("crashes");
        disk.clear_faults();
        cluster.restart("worker-2").await.expect("starts");
        eventually(&cluster, "a scrub", || async {
            cluster.repairs().await["worker-2"].scrubs > 0
        })
        .await;
        heal_and_check(&cluster, &mut Invariants::default()).await;
    }
    check_trees(&cluster).await.expect("all are whole");
}

#[tokio::test(start_paused = true)]
async fn if_all_replicas_are_damaged_they_serve_what_they_can_and_say_so() {
    let (cluster, notes) = filled(5, Duration::from_secs(1)).await;
    for node in WORKERS {
        damage(&cluster, node, "mark-0700-").await;
    }
    eventually(&cluster, "three reports", || async {
        let problems = cluster.client().status().await.expect("answers").problems;
        WORKERS.iter().all(|node| {
            let file = page_file(node).display().to_string();
            let mut texts = problems.iter().map(|it| (it.kind().as_str(), it.to_string()));
            texts.any(|(kind, text)| kind == "damaged_replica" && text.contains(&file))
        })
    })
    .await;

    let refused = notes.get(&"0700".into()).await.expect_err("no replica has it");
    assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
    assert!(notes.get(&"0100".into()).await.expect("reads").is_some());
    notes.insert_one(&json!({"_id": "new"})).await.expect("inserts");
    assert!(cluster.repairs().await.values().all(|figures| figures.repaired == 0));
}

/// Each page is whole twice. The scrub finds the damage first, or writes do, or a start does.
#[tokio::test(start_paused = true)]
async fn replicas_with_different_bad_pages_rebuild_each_other() {
    for finder in ["scrub", "writes", "start"] {
        let pause = if finder == "scrub" { Duration::from_secs(1) } else { NEVER };
        let (cluster, notes) = filled(12, pause).await;
        let ids = ["0300", "0700", "1100"];
        if finder == "start" {
            // The log has these writes, and the page files do not.
            let all = ids.map(|id| json!({"_id": format!("{id}-next")}));
            notes.insert_all(all).await.expect("inserts");
            cluster.settle(TIMEOUT).await.expect("settles");
            cluster.crash_all().await;
        }
        for (node, id) in WORKERS.into_iter().zip(ids) {
            damage(&cluster, node, &format!("mark-{id}-")).await;
        }
        if finder == "start" {
            restart_everything(&cluster).await;
        }
        if finder == "scrub" {
            until_repaired(&cluster, "worker-1").await;
        }

        let filter = "lambda d: d['_id'] in ['0300', '0700', '1100']";
        let update = |id: &'static str| {
            let notes = notes.clone();
            async move { notes.update_one(&id.into(), &json!({"n": 1})).await }
        };
        for updated in futures_util::future::join_all(ids.map(update)).await {
            updated.expect(finder);
        }
        for node in WORKERS {
            until_repaired(&cluster, node).await;
        }
        let found = notes.find(filter).await.expect("finds");
        let found: Vec<Document> = found.try_collect().await.expect("reads");
        assert!(found.len() == 3 && found.iter().all(|it| it.version() == 2), "{found:?}");
        check_trees(&cluster).await.expect(finder);
    }
}

/// The page file of a cluster with the same seed has the right label, and other documents.
#[tokio::test(start_paused = true)]
async fn a_replica_that_differs_from_the_majority_is_rebuilt() {
    let raft = RaftConfig { snapshot_after: 1, ..RaftConfig::default() };
    let mut clusters = Vec::new();
    for text in ["right", "wrong"] {
        let builder = three_and_three(6).shards(1).raft(raft.clone());
        let cluster = builder.scrub_pause(Duration::from_secs(5)).start().await.expect("starts");
        let notes = cluster.client().create_database("notes").await.expect("creates");
        notes.insert_one(&json!({"_id": "a", "text": text})).await.expect("inserts");
        cluster.env().sleep(Duration::from_secs(1)).await;
        cluster.crash("worker-3").await.expect("crashes");
        clusters.push((cluster.fail_disk("worker-3").await.expect("exists"), cluster));
    }
    let [(disk, cluster), (other, _)] = &clusters[..] else { panic!("there are two") };
    copy((other, &page_file("worker-3")), (disk, &page_file("worker-3")));

    cluster.restart("worker-3").await.expect("starts");
    until_repaired(cluster, "worker-3").await;
    assert_eq!(cluster.repairs().await.values().map(|it| it.repaired).sum::<u64>(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_page_file_of_another_shard_or_cluster_is_never_served() {
    let stopped = async |seed, documents| {
        let raft = RaftConfig { snapshot_after: 1, ..RaftConfig::default() };
        let builder = three_and_three(seed).shards(2).raft(raft).scrub_pause(NEVER);
        let cluster = builder.start().await.expect("starts");
        let notes = cluster.client().create_database("notes").shards(2).await.expect("creates");
        notes.insert_all((0..documents).map(|n| json!({"n": n}))).await.expect("inserts");
        cluster.env().sleep(Duration::from_secs(1)).await;
        cluster.crash("worker-1").await.expect("crashes");
        (cluster.fail_disk("worker-1").await.expect("exists"), cluster, notes)
    };
    let own = page_file("worker-1");
    let (other, ..) = stopped(10, 7).await;

    for (from, file) in [(None, "g2.psdb"), (Some(&other), "g1.psdb")] {
        let (disk, cluster, notes) = stopped(7, 41).await;
        copy((from.unwrap_or(&disk), &own.with_file_name(file)), (&disk, &own));
        cluster.restart("worker-1").await.expect("starts");

        until_repaired(&cluster, "worker-1").await;
        cluster.client().move_leader(Some(ShardId(0)), "worker-1").await.expect("moves");
        assert_eq!(notes.count_all().await.expect("counts").count, 41);
    }
}

async fn delete_page_file(cluster: &Cluster, node: &str) -> SimDisk {
    let disk = cluster.fail_disk(node).await.expect("exists");
    disk.remove(&page_file(node)).expect("removes");
    disk.sync_dir(page_file(node).parent().expect("has one")).expect("syncs");
    disk
}

#[tokio::test(start_paused = true)]
async fn deleted_page_files_are_written_again_by_the_scrub_and_at_the_end() {
    let (cluster, notes) = filled(8, Duration::from_secs(5)).await;
    for node in WORKERS {
        delete_page_file(&cluster, node).await;
    }
    notes.insert_one(&json!({})).await.expect("inserts");
    for node in WORKERS {
        until_repaired(&cluster, node).await;
    }
    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    assert_eq!(notes.count_all().await.expect("counts").count, DOCUMENTS as u64 + 1);
    check_trees(&cluster).await.expect("all are whole");

    let disk = delete_page_file(&cluster, "worker-1").await;
    cluster.close().await.expect("closes");
    let trees = Store::view_file(&disk, &page_file("worker-1"), PageCache::new(1 << 20));
    let trees = trees.expect("it is there again");
    assert!(trees.trees().any(|tree| trees.iter(tree).flatten().count() == DOCUMENTS + 1));
}

/// No scrub has noticed the loss, and no replica could repair another one.
#[tokio::test(start_paused = true)]
async fn page_files_that_are_deleted_on_all_replicas_are_written_again_by_a_stop() {
    let (cluster, notes) = filled(8, NEVER).await;
    for node in WORKERS {
        delete_page_file(&cluster, node).await;
    }
    notes.insert_one(&json!({})).await.expect("inserts");
    cluster.close().await.expect("stops");
    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    assert_eq!(notes.count_all().await.expect("counts").count, DOCUMENTS as u64 + 1);
    check_trees(&cluster).await.expect("all are whole");
}

#[tokio::test(start_paused = true)]
async fn a_truncated_file_is_repaired_once_and_soon_after_a_source_returns() {
    let (cluster, _notes) = filled(9, Duration::from_secs(5)).await;
    cluster.crash("worker-2").await.expect("crashes");
    cluster.crash("worker-3").await.expect("crashes");
    let disk = cluster.fail_disk("worker-1").await.expect("exists");
    let file = disk.open(&page_file("worker-1"), OpenMode::Write).expect("opens");
    file.set_len(100_000).expect("truncates");
    cluster.env().sleep(Duration::from_secs(40)).await;
    assert_eq!(cluster.repairs().await["worker-1"].repaired, 0);

    cluster.restart("worker-2").await.expect("starts");
    cluster.restart("worker-3").await.expect("starts");
    cluster.env().sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.repairs().await["worker-1"].repaired, 1);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_master_that_has_to_lead_ends_no_worker() {
    let raft = RaftConfig { snapshot_after: 1, ..RaftConfig::default() };
    let builder = three_and_three(11).shards(1).raft(raft).cache_bytes(1);
    let cluster = builder.start().await.expect("starts");
    let client = cluster.client();
    let notes = client.create_database("notes").await.expect("creates");

    // No other master takes over, and the leader has no room for a repair.
    let hurt = leading_master(&cluster).await;
    for other in ["master-1", "master-2", "master-3"].into_iter().filter(|it| *it != hurt) {
        cluster.retire(other).await.expect("retires");
    }
    let disk = crate::full_minority::leave(&cluster, &hurt, 3 << 19).await;

    // Its next checkpoint needs a damaged page, which these documents push out of the cache.
    let ballast = vec![json!({"text": "x".repeat(2_000)}); cluster.cache_budget_bytes() / 1_000];
    notes.insert_all(ballast).await.expect("inserts");
    cluster.env().sleep(Duration::from_secs(10)).await;
    notes.count("lambda d: 'y' in d['text']").await.expect("counts");
    damage(&cluster, &hurt, "worker-1").await;
    let _may_fail = client.create_database("more").await;

    cluster.env().sleep(Duration::from_secs(10)).await;
    let refused = client.workers().await.expect_err("the leader has halted");
    assert!(refused.is_retryable(), "{refused}");
    for worker in WORKERS {
        assert_eq!(cluster.failure(worker).await.expect("exists"), None);
    }
    disk.set_capacity(None);
    until_repaired(&cluster, &hurt).await;
}

#[tokio::test(start_paused = true)]
async fn an_only_replica_writes_its_deleted_directory_again() {
    for noticed_by in ["status", "checkpoint", "stop"] {
        for snapshot_after in [5, 1_000] {
            let raft = RaftConfig { snapshot_after, keep_entries: 1, ..RaftConfig::default() };
            let builder = three_and_three(10).workers(1).replicas(1).shards(1).raft(raft);
            let cluster = builder.scrub_pause(NEVER).start().await.expect("starts");
            let notes = cluster.client().create_database("notes").await.expect("creates");
            let insert = async |count| {
                for _ in 0..count {
                    notes.insert_one(&json!({})).await.expect("inserts");
                }
            };
            insert(20).await;
            cluster.settle(TIMEOUT).await.expect("settles");
            let disk = cluster.fail_disk("worker-1").await.expect("exists");
            let groups = Path::new("/psdb/worker-1/groups");
            for name in disk.list(groups).expect("lists") {
                disk.remove(&groups.join(name)).expect("removes");
            }
            disk.sync_dir(groups).expect("syncs");

            let later = if noticed_by == "checkpoint" { snapshot_after + 20 } else { 0 };
            insert(later).await;
            match noticed_by {
                "status" => assert!(cluster.client().status().await.expect("answers").is_healthy()),
                "checkpoint" => until_repaired(&cluster, "worker-1").await,
                _ => cluster.close().await.expect("stops"),
            }
            assert!(disk.exists(&page_file("worker-1")), "{noticed_by}, {snapshot_after}");
            restart_everything(&cluster).await;
            assert_eq!(notes.count_all().await.expect("counts").count, 20 + later);
        }
    }
}
