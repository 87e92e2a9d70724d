//! Proves that the status of a cluster is correct at once: after a start, and after the loss of a
//! master, a worker or a single replica.

use std::path::PathBuf;
use std::time::Duration;

use psdb_core::client::{ClusterStatus, Problem};
use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode, random};
use psdb_core::internal::protocol::{ProblemKind, WorkerStatus};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::internal::types::LogIndex;
use psdb_core::{Cluster, ShardId};
use serde_json::json;

use crate::{eventually, leading_master, three_and_three};

const PAGE_BYTES: u64 = 8_192;

async fn status(cluster: &Cluster) -> ClusterStatus {
    cluster.client().status().await.expect("a master leads")
}

async fn is_healthy(cluster: &Cluster) -> bool {
    status(cluster).await.is_healthy()
}

/// A cluster reports that it is healthy as soon as its start has ended.
#[tokio::test(start_paused = true)]
async fn a_cluster_is_healthy_as_soon_as_it_is_open() {
    let disk = SimDisk::with_seed(1);
    let env = Env::simulated(1, disk);
    random::seed_thread(1);

    for opening in ["first", "second"] {
        let cluster = Cluster::open_in(env.clone(), "/data").await.expect("opens");
        let found = status(&cluster).await;
        assert!(found.is_healthy(), "at the {opening} opening: {:?}", found.problems);
        assert!(found.shards.iter().all(|shard| shard.leader.is_some()), "{:?}", found.shards);
        cluster.close().await.expect("closes");
    }

    for seed in 0..10 {
        let cluster = three_and_three(seed).shards(16).start().await.expect("starts");
        let found = status(&cluster).await;
        assert!(found.is_healthy(), "seed {seed}: {:?}", found.problems);
    }
}

/// The status names a master that is down, also when it was the leading one.
#[tokio::test(start_paused = true)]
async fn a_master_that_is_down_is_named() {
    let cluster = three_and_three(81).start().await.expect("starts");
    for round in 0..2 {
        // The first round crashes a follower, the second one the leading master.
        let leader = leading_master(&cluster).await;
        let masters = ["master-1", "master-2", "master-3"];
        let follower = masters.into_iter().find(|name| *name != leader).expect("two follow");
        let victim = if round == 0 { follower } else { leader.as_str() };

        cluster.crash(victim).await.expect("crashes");
        let lost = Problem::Master { name: victim.into() };
        assert_eq!(status(&cluster).await.problems, [lost, Problem::MastersAtRisk]);

        cluster.restart(victim).await.expect("restarts");
        eventually(&cluster, "its return", || is_healthy(&cluster)).await;
    }
}

/// Without a majority of the masters there is no status, and the error says what to do.
#[tokio::test(start_paused = true)]
async fn masters_without_a_majority_have_advice() {
    let cluster = three_and_three(84).start().await.expect("starts");
    cluster.crash("master-1").await.expect("crashes");
    cluster.crash("master-2").await.expect("crashes");
    let error = cluster.client().status().await.expect_err("no master leads").to_string();
    assert!(error.contains(ProblemKind::NoMasterLeads.advice()), "{error}");
}

/// Two of three workers crash. At once the status reports that no shard has a leader.
#[tokio::test(start_paused = true)]
async fn shards_without_a_majority_have_no_leader() {
    let cluster = three_and_three(82).start().await.expect("starts");
    assert!(is_healthy(&cluster).await);

    // The third worker still believes that it leads, and the masters have not noticed the crashes.
    cluster.crash("worker-1").await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");

    let silent = |name: &str, status| Problem::Worker { name: name.into(), status };
    let all = Problem::Leaderless { shards: (0..4).map(ShardId).collect() };
    let found = status(&cluster).await;
    let lost = Problem::MajorityLost { shards: (0..4).map(ShardId).collect() };
    assert_eq!(found.problems[2..], [all.clone(), lost.clone()]);
    assert!(found.shards.iter().all(|shard| shard.leader.is_none()));

    // Later the masters' own lists of shards and workers say the same.
    eventually(&cluster, "both workers being dead", || async {
        let workers = cluster.client().workers().await.expect("the masters answer");
        workers.iter().filter(|worker| worker.status == WorkerStatus::Dead).count() == 2
    })
    .await;
    let dead = ["worker-1", "worker-2"].map(|name| silent(name, WorkerStatus::Dead));
    assert_eq!(status(&cluster).await.problems, [&dead[..], &[all, lost]].concat());
    let shards = cluster.client().shards().await.expect("the masters answer");
    assert!(shards.iter().all(|shard| shard.leader.is_none()), "{shards:?}");
    let workers = cluster.client().workers().await.expect("the masters answer");
    assert!(workers.iter().all(|worker| worker.leaders == 0), "{workers:?}");

    cluster.restart("worker-1").await.expect("restarts");
    cluster.restart("worker-2").await.expect("restarts");
    eventually(&cluster, "health", || is_healthy(&cluster)).await;
}

/// A replica lacks few entries, but many bytes. The cluster is healthy when it has them.
#[tokio::test(start_paused = true)]
async fn a_cluster_is_not_healthy_while_a_replica_catches_up() {
    for keep_entries in [1, 1_000] {
        let raft = RaftConfig { snapshot_after: 5, keep_entries, ..RaftConfig::default() };
        let cluster = three_and_three(85).shards(1).raft(raft).start().await.expect("starts");
        let notes = cluster.client().create_database("notes").await.expect("creates");
        cluster.crash("worker-1").await.expect("crashes");
        for _ in 0..20 {
            notes.insert_one(&json!({"text": "x".repeat(50_000)})).await.expect("inserts");
        }
        let statuses = cluster.shard_status(ShardId(0)).await;
        let written = statuses.values().map(|status| status.applied).max().expect("two run");

        cluster.limit_bandwidth(100_000);
        cluster.restart("worker-1").await.expect("starts");
        let behind = Problem::Behind { node: "worker-1".into(), shards: vec![ShardId(0)] };
        let problems = status(&cluster).await.problems;
        assert!(problems.contains(&behind), "{problems:?}");
        eventually(&cluster, "health", || is_healthy(&cluster)).await;
        assert!(cluster.shard_status(ShardId(0)).await["worker-1"].last_log >= written);
    }
}

/// Both followers reach their leader. Without it they could not elect another one.
#[tokio::test(start_paused = true)]
async fn followers_that_do_not_reach_each_other_are_named() {
    let cluster = three_and_three(86).shards(1).start().await.expect("starts");
    let leader = status(&cluster).await.shards[0].leader.clone().expect("one leads");
    let workers = ["worker-1", "worker-2", "worker-3"].into_iter();
    let followers: Vec<&str> = workers.filter(|name| *name != leader.as_str()).collect();
    cluster.partition(&followers[..1], &followers[1..]);

    let cut = |from: usize| Problem::Unreachable {
        node: followers[from].into(),
        others: vec![followers[1 - from].into()],
    };
    assert_eq!(status(&cluster).await.problems, [cut(0), cut(1)]);
}

/// No write has shown that the disk fails, or hangs.
#[tokio::test(start_paused = true)]
async fn an_idle_node_with_a_failed_disk_is_not_healthy() {
    for node in ["master-2", "worker-2"] {
        let cluster = three_and_three(87).start().await.expect("starts");
        let disk = cluster.fail_disk(node).await.expect("exists");
        disk.set_latency(Duration::from_secs(5));
        let problems = status(&cluster).await.problems;
        assert!(problems.iter().any(|it| it.kind() == ProblemKind::Storage), "{problems:?}");
        disk.set_latency(Duration::ZERO);
        eventually(&cluster, "health", || is_healthy(&cluster)).await;

        disk.fail_at(1, Fault::SyncError);
        assert!(!is_healthy(&cluster).await);
        assert!(cluster.failure(node).await.expect("exists").is_some(), "its leads are free");
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_keeps_the_timeout_of_its_client() {
    let cluster = three_and_three(88).start().await.expect("starts");
    cluster.pause("worker-1").await.expect("pauses");
    for timeout in [200, 1_000, 3_000].map(Duration::from_millis) {
        let began = cluster.env().instant();
        let found = cluster.client().with_timeout(timeout).status().await.expect("answers");
        let taken = cluster.env().instant().elapsed_since(began);
        assert!(!found.is_healthy() && taken <= timeout, "{taken:?} of {timeout:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn three_workers_with_one_replica_are_healthy_and_get_advice() {
    let cluster = three_and_three(89).replicas(1).start().await.expect("starts");
    let found = status(&cluster).await;
    assert_eq!((found.problems, found.warnings), (vec![], vec![Problem::OneReplica]));
}

/// Damages both superblocks of the page file of a shard's replica.
async fn damage(cluster: &Cluster, node: &str, shard: ShardId) {
    let disk = cluster.fail_disk(node).await.expect("a simulated disk");
    let path = PathBuf::from("/psdb").join(node).join(format!("groups/g{}.psdb", shard.0 + 1));
    let file = disk.open(&path, OpenMode::Write).expect("opens");
    for slot in 0..2 {
        file.write_at(&[0xa5; 512], slot * PAGE_BYTES).expect("writes");
    }
    file.sync().expect("syncs");
}

/// A damaged replica that reaches no peer is named in the status. It can be moved to another
/// worker, and then the cluster is healthy.
#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_run_is_named_and_may_be_moved_away() {
    let raft = RaftConfig { snapshot_after: 20, keep_entries: 2, ..RaftConfig::default() };
    let cluster = three_and_three(83).workers(4).raft(raft).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
    for n in 0..200 {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }

    let shard = status(&cluster).await.shards[0].clone();
    let at = shard.replicas[0].as_str().to_owned();
    eventually(&cluster, "a log that needs the page file", || async {
        cluster.shard_status(shard.shard).await[&at].purged > LogIndex(0)
    })
    .await;

    let names = (1..=4).map(|n| format!("worker-{n}"));
    let spare = names.into_iter().find(|name| !shard.replicas.contains(&name.as_str().into()));
    let spare = spare.expect("three of four workers have a replica");

    cluster.crash(&at).await.expect("crashes");
    damage(&cluster, &at, shard.shard).await;
    let peers: Vec<&str> = shard.replicas[1..].iter().map(psdb_core::Address::as_str).collect();
    cluster.partition(&[&at], &peers);
    cluster.restart(&at).await.expect("goes on without that replica");

    let unusable = Problem::Unusable { worker: at.clone(), shards: vec![shard.shard] };
    let at_risk = Problem::ShardsAtRisk { shards: vec![shard.shard] };
    eventually(&cluster, "the problem", || async {
        let problems = status(&cluster).await.problems;
        let is_damage = |it: &Problem| it.to_string().contains("not rebuilt: no healthy replica");
        problems.contains(&unusable)
            && problems.contains(&at_risk)
            && problems.iter().any(is_damage)
    })
    .await;

    let moved = cluster.client().move_shard(shard.shard, &at, &spare).await;
    moved.expect("that repairs the shard");
    cluster.heal();
    eventually(&cluster, "health", || is_healthy(&cluster)).await;

    let replicas = status(&cluster).await.shards[0].replicas.clone();
    assert!(replicas.contains(&spare.as_str().into()), "{replicas:?}");
    assert_eq!(notes.count_all().await.expect("counts").count, 200);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_names_how_long_a_node_was_silent() {
    let cluster = three_and_three(19).start().await.expect("starts");
    for master in ["master-1", "master-2", "master-3"] {
        cluster.pause(master).await.expect("pauses");
    }
    let client = cluster.client().with_timeout(Duration::from_secs(1));
    let error = client.masters().await.expect_err("no master answers");
    assert!(error.to_string().contains("within 500 ms"), "{error}");
}
