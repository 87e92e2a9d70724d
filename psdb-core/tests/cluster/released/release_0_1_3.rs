//! Proves that the directories and backups in `122f30e/` continue with all their content.
//!
//! `write.py` in that folder has made them. Besides the usual directories they have:
//!
//! ```text
//! embedded.tar.xz   logged/            `embedded/` before it was first closed: it was killed, and
//!                                      its logs have all entries, most of them in no checkpoint
//! encrypted.tar.xz  encrypted-backup/  a backup of `embedded/`, with the key `correct horse`
//!                   restored/          has the same key, and was killed after its restore
//! busy.tar.xz       busy/              a cluster with two replicas of each shard, killed during
//!                                      twelve commits in `ledger`, a resharding of `growing`,
//!                                      and a migration of `leaving`
//!                   target/            the cluster to which `leaving` migrates; it lacks the last
//!                                      two changes
//!                   busy-expected/     the documents that release 0.1.3 has after a restart
//! ```

use std::path::Path;
use std::time::Duration;

use psdb_core::env::Env;
use psdb_core::internal::protocol::Resharding;
use psdb_core::{Address, Client, Cluster, Document, EncryptionKey, Error, Timestamp};
use serde_json::json;

use super::accounts::{check_constraints, check_feed};
use super::archive::unpack;
use super::check_files;
use super::expected::{check_content, check_database, json_of, lines, names};
use super::nodes::Nodes;
use crate::support::keys::algorithms::Standard;

/// Checks that the search indexes rank as in the release, and take a new document.
async fn check_search(client: &Client, expected: &Path) -> Result<(), Error> {
    let articles = client.database("articles");
    articles.set_deny_full_scan(true).await?;
    let known = json_of(&expected.join("articles.search.json"));
    for (key, known) in known.as_object().expect("a ranking for each key") {
        let best = articles.find_all().sort(format!("lambda d: {key}")).descending().limit(2);
        let found: Vec<Document> = best.await?.try_collect().await?;
        let found: Vec<&str> = found.iter().map(|document| document.id().as_str()).collect();
        assert_eq!(json!(found), *known, "{key}");
    }

    articles.insert_one(&json!({"text": "Ein neuer Vertrag", "v": [1, 1, 1]})).await?;
    let contracts = "lambda d: search.matches(d['text'], 'Verträge', 'german')";
    assert_eq!(articles.count(contracts).await?.count, 3);
    Ok(())
}

/// Checks that `members` has its partial unique index, and its expiry in seconds.
async fn check_members(client: &Client) -> Result<(), Error> {
    let members = client.database("members");
    let second = members.insert_one(&json!({"nick": "k", "active": true})).await;
    assert!(matches!(second, Err(Error::UniqueViolation { .. })), "{second:?}");
    members.insert_one(&json!({"nick": "k", "active": false})).await?;

    // A program sets the index again at each start.
    let stored = members.constraints().await?.unique;
    members.create_index("nick").unique().only_if(r#"lambda d: d["active"]"#).await?;
    assert_eq!(members.constraints().await?.unique, stored);

    members.insert_one(&json!({"ends": 1_500_000_000})).await?;
    members.insert_one(&json!({"ends": 4_000_000_000_u64})).await?;
    assert_eq!(members.count_all().await?.count, 5);
    Ok(())
}

/// Checks all that a backup has, too. This writes to the databases.
async fn check_databases(client: &Client, expected: &Path) -> Result<(), Error> {
    for name in names(expected) {
        check_database(&client.database(&name), &lines(expected, &name)).await;
    }
    check_constraints(client, expected).await;
    check_members(client).await?;
    check_search(client, expected).await
}

/// Without its page files, `logged/` has to apply every entry that the release has written.
#[tokio::test]
async fn an_embedded_database_is_the_same_from_its_checkpoints_and_its_logs() -> Result<(), Error> {
    for (name, has_page_files) in [("embedded", true), ("logged", true), ("logged", false)] {
        let place = unpack("122f30e/embedded.tar.xz");
        let directory = place.path().join(name);
        let expected = place.path().join("embedded-expected");
        if !has_page_files {
            for file in std::fs::read_dir(directory.join("groups")).expect("it exists") {
                std::fs::remove_file(file.expect("it is listed").path()).expect("it is ours");
            }
        }

        let cluster = Cluster::open(&directory).await?;
        check_content(&cluster.client(), &expected).await;
        check_databases(&cluster.client(), &expected).await?;
        check_feed(&cluster.client(), &expected).await;
        cluster.close().await?;
        check_files(&directory);
    }
    Ok(())
}

#[tokio::test]
async fn a_backup_is_restored() -> Result<(), Error> {
    let place = unpack("122f30e/embedded.tar.xz");
    let directory = place.path().join("restored");
    let cluster = Cluster::open(&directory).await?;
    cluster.restore_from(place.path().join("backup")).await?;
    check_databases(&cluster.client(), &place.path().join("embedded-expected")).await?;
    cluster.close().await?;
    check_files(&directory);
    Ok(())
}

#[tokio::test]
async fn an_encrypted_directory_and_its_backup_are_read() -> Result<(), Error> {
    let place = unpack("122f30e/encrypted.tar.xz");
    let key = EncryptionKey::new(&Standard, "correct horse".into(), || None);
    let backup = Cluster::verify_backup(place.path().join("encrypted-backup"));
    let backup = backup.key(key.clone()).await?;
    assert_eq!(backup.databases.iter().map(|(_, documents)| *documents).sum::<u64>(), 197);

    let env = Env::real().with_key(key);
    let cluster = Cluster::open_in(env, place.path().join("restored")).await?;
    check_databases(&cluster.client(), &place.path().join("embedded-expected")).await?;
    cluster.close().await
}

/// Returns a time shortly after `cluster/` was killed: the end of the lease of its lock.
fn after_kill(place: &Path) -> Timestamp {
    let lock = json_of(&place.join("cluster.lock.json"));
    lock["expires_at"].as_str().and_then(Timestamp::parse).expect("a time")
}

#[tokio::test(start_paused = true)]
async fn a_cluster_keeps_its_constraints_and_search_indexes() -> Result<(), Error> {
    let place = unpack("122f30e/cluster.tar.xz");
    let directory = place.path().join("cluster");
    let nodes = Nodes::start(&directory, after_kill(place.path())).await;
    check_databases(&nodes.client(), &place.path().join("cluster-expected")).await?;

    nodes.stop().await;
    for node in ["m1", "m2", "m3", "w1", "w2", "w3"] {
        check_files(&directory.join(node));
    }
    Ok(())
}

/// The empty `w4` could take the replicas of `w3`, which is late by more than `replace_after`.
#[tokio::test(start_paused = true)]
async fn a_worker_that_is_late_for_the_upgrade_is_not_replaced() -> Result<(), Error> {
    let place = unpack("122f30e/cluster.tar.xz");
    let directory = place.path().join("cluster");
    std::fs::rename(directory.join("w3"), directory.join("late")).expect("it is ours");
    let mut nodes = Nodes::start(&directory, after_kill(place.path())).await;
    nodes.env().sleep(Duration::from_secs(20)).await;
    nodes.start_one(&directory, "w4").await;
    nodes.env().sleep(Duration::from_secs(80)).await;

    assert_eq!(nodes.client().workers().await?.len(), 4);
    let late = Address::from("127.0.0.1:36183");
    for shard in nodes.client().shards().await? {
        assert!(shard.replicas.contains(&late) && shard.moving.is_none(), "{shard:?}");
    }
    nodes.stop().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn transactions_a_resharding_and_a_migration_end_after_the_upgrade() -> Result<(), Error> {
    let place = unpack("122f30e/busy.tar.xz");
    let [busy, target, expected] =
        ["busy", "target", "busy-expected"].map(|name| place.path().join(name));
    let killed_at = json_of(&expected.join("state.json"))["killed_at"].as_u64().expect("a time");
    let nodes = Nodes::start(&busy, Timestamp(killed_at + 60_000)).await;
    let target_nodes = nodes.start_beside(&target, "127.0.0.2").await;
    let client = nodes.client();

    // One transfer is committed, and the others are aborted. None keeps a lock.
    let ledger = client.database("ledger");
    check_database(&ledger, &lines(&expected, "ledger")).await;
    assert_eq!(ledger.count("lambda d: d['credit'] != 100").await?.count, 2);
    assert_eq!(ledger.delete_many("lambda d: True").await?.deleted, 24);

    let growing = client.database("growing");
    growing.await_resharding(4, &mut |_| ()).await?;
    assert!(matches!(growing.resharding().await?, Resharding::Idle { shards: 4 }));
    check_database(&growing, &lines(&expected, "growing")).await;
    growing.insert_one(&json!({"n": 3_000})).await?;
    assert_eq!(growing.count("lambda d: d['n'] >= 2990").await?.count, 11);

    let address = "psdb://127.0.0.2:36061";
    let migration = client.migration_to(&target_nodes.client(), address).databases(["leaving"]);
    assert_eq!(migration.switch().await?.documents, 30);
    let refused = client.database("leaving").count_all().await.expect_err("it has moved");
    assert_eq!(refused.new_address(), Some(address));
    let arrived = target_nodes.client().database("leaving");
    check_database(&arrived, &lines(&expected, "leaving")).await;
    arrived.insert_one(&json!({"mail": "late@example.org"})).await.expect_err("it is unique");
    arrived.insert_one(&json!({"mail": "2@example.org"})).await?;

    nodes.stop().await;
    target_nodes.stop().await;
    for node in ["m1", "m2", "m3", "w1", "w2", "w3"] {
        check_files(&busy.join(node));
    }
    check_files(&target.join("w1"));
    Ok(())
}
