//! Proves that a master that has lost a part of its data never votes, and that all other masters
//! are admitted: after a power loss of the whole cluster, and when the cluster is created.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::raft::Role;
use psdb_core::{Cluster, Database, Error};

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, leading_master, restart_everything, three_and_three};

/// Waits until the node has stopped because it is refused. Returns the message.
async fn refused(cluster: &Cluster, node: &str) -> String {
    eventually(cluster, "the refusal", || async {
        cluster.failure(node).await.expect("exists").is_some()
    })
    .await;
    let failure = cluster.failure(node).await.expect("exists").expect("refused");
    assert!(matches!(failure, Error::WrongIdentity { .. }), "{failure}");
    failure.to_string()
}

async fn following_master(cluster: &Cluster) -> String {
    let leader = leading_master(cluster).await;
    let all = cluster.master_status().await;
    all.into_keys().find(|name| *name != leader).expect("three masters")
}

/// Whether the node takes part in the masters' group.
async fn takes_part(cluster: &Cluster, node: &str) -> bool {
    cluster.master_status().await.contains_key(node)
}

/// A master that comes back with an empty disk is refused. The others go on, and a new master can
/// replace it.
#[tokio::test(start_paused = true)]
async fn a_master_whose_disk_was_replaced_is_refused_and_the_others_go_on() {
    for seed in 60..64 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let client = cluster.client();
        let notes = client.create_database("notes").await.expect("creates");
        cluster.delay(DELAY);
        let writers = Writers::start(&cluster, "notes", 2);
        cluster.settle(TIMEOUT).await.expect("settles");

        // Also the leading master. With an empty log it would elect itself.
        let wiped = if seed % 2 == 0 {
            following_master(&cluster).await
        } else {
            leading_master(&cluster).await
        };

        cluster.wipe(&wiped).await.expect("wipes");
        client.create_database("meanwhile").await.expect("two of three do it");
        cluster.restart(&wiped).await.expect("starts on an empty disk");

        let message = refused(&cluster, &wiped).await;
        assert!(message.contains("its data was lost"), "{message}");
        assert!(message.contains("master remove") && message.contains("--join"), "{message}");
        assert!(!takes_part(&cluster, &wiped).await, "it must not vote");

        // The message says how to replace the master. Follow it.
        cluster.add_master("master-4").await.expect("joins");
        cluster.remove_master(&wiped).await.expect("goes");
        client.create_database("after").await.expect("the masters work");
        let names: Vec<_> = client.list_databases().await.expect("answers");
        assert_eq!(names.len(), 3, "{names:?}");

        writers.progress(&cluster, 20).await;
        let ledger = writers.stop().await;
        cluster.settle(TIMEOUT).await.expect("settles");
        invariants.check(&cluster).await.expect("holds");
        check_trees(&cluster).await.expect("sound");
        ledger.verify(&notes).await.expect("every acknowledged document is there");
    }
}

/// If one of three masters is down, a restored master and the last one could elect a leader whose
/// log lacks acknowledged entries. So the restored master is refused.
#[tokio::test(start_paused = true)]
async fn a_master_restored_from_an_older_copy_is_refused() {
    for seed in 64..68 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let client = cluster.client().with_timeout(Duration::from_secs(5));
        client.create_database("before").await.expect("creates");
        cluster.settle(TIMEOUT).await.expect("settles");

        let restored = following_master(&cluster).await;
        let backup = cluster.backup(&restored).await.expect("copies");
        cluster.crash(&restored).await.expect("crashes");
        cluster.restart(&restored).await.expect("restarts");
        cluster.settle(TIMEOUT).await.expect("settles");
        client.create_database("acknowledged").await.expect("creates");

        cluster.restore(&restored, &backup).await.expect("restores");
        cluster.restart(&restored).await.expect("starts from the old copy");
        let message = refused(&cluster, &restored).await;
        assert!(message.contains("restored from an older copy"), "{message}");
        assert!(!takes_part(&cluster, &restored).await, "it must not vote");

        // Even when the leader is down, the restored master does not help to elect another one.
        let leader = leading_master(&cluster).await;
        cluster.crash(&leader).await.expect("crashes");
        // Its directory is marked. Otherwise its number of starts would soon exceed the original's.
        for _ in 0..3 {
            let again = cluster.restart(&restored).await.expect_err("it is marked");
            assert!(again.to_string().contains("restored from an older copy"), "{again}");
        }

        let unavailable = client.list_databases().await.expect_err("one of three is no majority");
        assert!(unavailable.is_unavailable(), "{unavailable}");

        cluster.restart(&leader).await.expect("restarts");
        eventually(&cluster, "a majority", || async { client.list_databases().await.is_ok() })
            .await;
        let names = client.list_databases().await.expect("answers");
        assert_eq!(names.len(), 2, "{names:?}");
        invariants.check(&cluster).await.expect("holds");
    }
}

/// The master has not started again since the copy was made, so no node has seen the number of its
/// next start. It is still refused, because its log is too short.
#[tokio::test(start_paused = true)]
async fn a_master_restored_from_a_copy_of_the_same_life_is_refused() {
    let cluster = three_and_three(76).start().await.expect("starts");
    let client = cluster.client();
    cluster.settle(TIMEOUT).await.expect("settles");

    let restored = following_master(&cluster).await;
    let backup = cluster.backup(&restored).await.expect("copies");
    client.create_database("acknowledged").await.expect("creates");
    cluster.env().sleep(Duration::from_secs(15)).await;

    cluster.restore(&restored, &backup).await.expect("restores");
    cluster.restart(&restored).await.expect("starts from the old copy");

    let message = refused(&cluster, &restored).await;
    assert!(message.contains("its log ends at"), "{message}");
    assert!(!takes_part(&cluster, &restored).await, "it must not vote");
}

/// Inserts `count` documents whose ids begin with `prefix`.
async fn insert(notes: &Database, prefix: &str, count: usize) {
    for number in 0..count {
        let text = format!(r#"{{"_id": "{prefix}{number}"}}"#);
        notes.insert_json(&text).await.expect("inserts");
    }
}

/// A node is restored from a copy that was made while it ran, like a snapshot of its disk. No node
/// has seen the number of its next start, and right after the copy no node knew how long its log
/// was. Still, documents, databases and locks that were acknowledged after the copy are not lost.
#[tokio::test(start_paused = true)]
async fn what_was_acknowledged_after_a_copy_survives_a_restore_of_the_copy() {
    let mut refused = 0;
    for seed in 80..104 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let client = cluster.client();
        let notes = client.create_database("notes").await.expect("creates");
        insert(&notes, "a", 20).await;

        let node = ["worker-1", "worker-2", "master-1", "master-2"][seed as usize % 4];
        let backup = cluster.backup(node).await.expect("copies");
        insert(&notes, "b", 20).await;
        client.create_database("meanwhile").await.expect("creates");
        let lease =
            client.lock("nightly").ttl(Duration::from_mins(5)).acquire().await.expect("is free");

        let everything_stops = seed % 3 != 0;
        if everything_stops {
            let others = cluster.nodes().await.into_iter().filter(|other| other.name != node);
            let others: Vec<_> = others.map(|other| other.name).collect();
            for name in &others {
                cluster.crash(name).await.expect("crashes");
            }
            cluster.restore(node, &backup).await.expect("restores");
            for name in &others {
                cluster.restart(name).await.expect("restarts");
            }
        } else {
            cluster.restore(node, &backup).await.expect("restores");
        }
        cluster.restart(node).await.expect("starts from the copy");

        let all_there = || async { notes.count_all().await.is_ok_and(|found| found.count == 40) };
        eventually(&cluster, "all documents", all_there).await;
        let names = client.list_databases().await.expect("answers");
        assert_eq!(names.len(), 2, "{seed}: {names:?}");

        let again = client.lock("nightly").wait(Duration::ZERO).acquire().await;
        assert!(again.is_err(), "{seed}: it is held with token {}", lease.token());
        refused += usize::from(cluster.failure(node).await.expect("exists").is_some());

        cluster.env().sleep(Duration::from_secs(20)).await;
        assert!(all_there().await, "{seed}: documents are lost later");
    }
    assert!(refused > 0, "no copy was refused");
}

/// A worker that was restored from an older copy is refused, also at each later start.
#[tokio::test(start_paused = true)]
async fn a_worker_restored_from_an_older_copy_stays_refused() {
    let cluster = three_and_three(77).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");

    let backup = cluster.backup("worker-2").await.expect("copies");
    cluster.crash("worker-2").await.expect("crashes");
    cluster.restart("worker-2").await.expect("restarts");
    cluster.settle(TIMEOUT).await.expect("settles");

    cluster.restore("worker-2", &backup).await.expect("restores");
    cluster.restart("worker-2").await.expect("starts from the old copy");
    let message = refused(&cluster, "worker-2").await;
    assert!(message.contains("restored from an older copy"), "{message}");

    for _ in 0..3 {
        cluster.restart("worker-2").await.expect_err("it is marked");
    }
}

/// A master whose log is missing, while its other files are there, does not start.
#[tokio::test(start_paused = true)]
async fn a_master_that_lost_only_its_log_is_refused() {
    let cluster = three_and_three(68).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    let victim = following_master(&cluster).await;
    let disk = cluster.fail_disk(&victim).await.expect("simulated");

    cluster.crash(&victim).await.expect("crashes");
    psdb_core::internal::env::Disk::remove(
        &disk,
        &std::path::PathBuf::from(format!("/psdb/{victim}/wal/00000001.log")),
    )
    .expect("removes");

    let refused = cluster.restart(&victim).await.expect_err("there was a log");
    assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
    assert!(refused.to_string().contains("the log is missing"), "{refused}");
}

/// After a power loss of all nodes the masters admit each other, and no acknowledged document is
/// lost.
#[tokio::test(start_paused = true)]
async fn all_masters_start_again_after_a_power_cut_of_everything() {
    for seed in 69..75 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let notes = cluster.client().create_database("notes").await.expect("creates");
        cluster.delay(DELAY);
        let writers = Writers::start(&cluster, "notes", 2);

        for round in 0..3 {
            writers.progress(&cluster, 30).await;
            restart_everything(&cluster).await;
            cluster.settle(TIMEOUT).await.unwrap_or_else(|error| panic!("{seed}: {error}"));
            let name = format!("round-{round}");
            cluster.client().create_database(&name).await.expect("the masters work");
            invariants.check(&cluster).await.unwrap_or_else(|breach| panic!("{seed}: {breach}"));
        }

        let ledger = writers.stop().await;
        cluster.settle(TIMEOUT).await.expect("settles");
        ledger.verify(&notes).await.expect("every acknowledged document is there");
    }
}

/// After all masters were down, a single one waits. It takes part as soon as a second one answers.
#[tokio::test(start_paused = true)]
async fn one_master_alone_takes_no_part_until_another_has_answered() {
    let cluster = three_and_three(75).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    for name in ["master-1", "master-2", "master-3"] {
        cluster.crash(name).await.expect("crashes");
    }

    cluster.restart("master-1").await.expect("restarts");
    cluster.env().sleep(Duration::from_secs(20)).await;
    assert!(!takes_part(&cluster, "master-1").await);

    cluster.restart("master-2").await.expect("restarts");
    eventually(&cluster, "a leader of two", || async {
        let statuses = cluster.master_status().await;
        statuses.values().any(|status| status.role == Role::Leader)
    })
    .await;

    cluster.client().create_database("notes").await.expect("two of three do it");
}
