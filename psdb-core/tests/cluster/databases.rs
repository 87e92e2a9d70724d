//! Proves that databases are created and deleted while clients write. A deleted database accepts no
//! write, its space is freed, and a new one with the same name begins empty. If a master crashes in
//! the middle of a change, the next leading master finishes it.

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::protocol::WorkerStatus;
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, leading_master, three_and_three};

/// A database is deleted while clients write to it. Another database loses nothing, and a new one
/// with the same name has no old documents.
#[tokio::test(start_paused = true)]
async fn a_database_is_deleted_while_clients_write() {
    let cluster = three_and_three(61).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let client = cluster.client();
    let kept = client.create_database("kept").shards(4).await.expect("creates");
    client.create_database("doomed").index("n").shards(4).await.expect("creates");

    cluster.delay(DELAY);
    let writers = Writers::start(&cluster, "kept", 3);
    let doomed = Writers::start(&cluster, "doomed", 3);
    doomed.progress(&cluster, 100).await;

    client.delete_database("doomed").await.expect("deletes");
    invariants.check(&cluster).await.expect("holds");

    // A client that still knows the old database gets a certain error.
    let late = client.database("doomed").insert_one(&json!({})).await.expect_err("is deleted");
    assert!(late.is_not_found(), "{late}");

    let successor = client.create_database("doomed").shards(4).await.expect("the name is free");
    let before = successor.count_all().await.expect("counts").count;
    let ledger = doomed.stop().await;
    assert!(ledger.len() >= 100);

    // The old writers have gone on in the new database, because it has the same name. It has none
    // of the old documents.
    successor.insert_one(&json!({"_id": "mine"})).await.expect("inserts");
    assert!(before < 20, "{before} documents were there from the start");

    writers.progress(&cluster, 50).await;
    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    check_trees(&cluster).await.expect("sound");
    ledger.verify(&kept).await.expect("the other database has lost nothing");

    let listed = client.list_databases().await.expect("lists");
    let names: Vec<_> = listed.iter().map(|summary| summary.info.name.as_str()).collect();
    assert_eq!(names, ["doomed", "kept"]);
    assert_eq!(listed[1].documents, kept.count_all().await.expect("counts").count);
}

/// The leading master crashes while a database is created or deleted. The next one finishes the
/// work, so no database stays half created or half deleted.
#[tokio::test(start_paused = true)]
async fn a_change_that_a_master_began_is_finished_by_the_next() {
    let cluster = three_and_three(62).start().await.expect("starts");
    let client = cluster.client();
    cluster.delay(DELAY * 5);

    for round in 0..6 {
        let name = format!("database-{round}");
        let creating = {
            let client = client.clone();
            let name = name.clone();
            cluster.env().spawn(async move { client.create_database(&name).shards(4).await })
        };

        let leader = leading_master(&cluster).await;
        cluster.env().sleep(DELAY * (5 + 10 * round)).await;
        cluster.crash(&leader).await.expect("crashes");

        let created = creating.await.expect("does not panic");
        cluster.restart(&leader).await.expect("restarts");
        cluster.settle(TIMEOUT).await.expect("settles");

        // Whatever the creator was told: the database is complete, or it does not exist.
        match client.get_database(&name).await {
            Ok(_) => {
                let database = client.database(&name);
                database.insert_one(&json!({})).await.expect("it serves on every shard");
                assert_eq!(database.count_all().await.expect("counts").count, 1);
                let deleting = {
                    let client = client.clone();
                    let name = name.clone();
                    cluster.env().spawn(async move { client.delete_database(&name).await })
                };

                let leader = leading_master(&cluster).await;
                cluster.env().sleep(DELAY * (5 + 10 * round)).await;
                cluster.crash(&leader).await.expect("crashes");
                let _outcome = deleting.await.expect("does not panic");
                cluster.restart(&leader).await.expect("restarts");
            }
            Err(error) => {
                assert!(error.is_not_found(), "{error}");
                assert!(created.is_err(), "a database that was acknowledged is gone");
            }
        }
    }

    eventually(&cluster, "the end of all deletions", || async {
        let listed = client.list_databases().await.expect("lists");
        let ready = psdb_core::internal::protocol::DatabaseState::Ready;
        listed.iter().all(|summary| summary.info.state == ready)
    })
    .await;
}

/// A deletion waits for a lost shard. Meanwhile the leading master still deletes other databases
/// and still watches its workers.
#[tokio::test(start_paused = true)]
async fn a_deletion_that_waits_delays_nothing_else() {
    let cluster = three_and_three(63).replicas(1).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_secs(2));

    let mut homes = BTreeMap::new();
    for name in ["first", "second", "third", "fourth"] {
        client.create_database(name).shards(1).await.expect("creates");
        let home = client.get_database(name).await.expect("exists").shards[0];
        let shards = client.shards().await.expect("answers");
        let at = shards.iter().find(|shard| shard.shard == home).expect("is placed");
        homes.insert(name, at.replicas[0].to_string());
    }

    let stuck = "first";
    let other = ["second", "third", "fourth"].into_iter().find(|name| homes[name] != homes[stuck]);
    let other = other.expect("four shards are not all on one worker");

    for name in [stuck, other] {
        cluster.crash(&homes[name]).await.expect("crashes");
        let late = client.delete_database(name).await.expect_err("its only replica is down");
        assert!(late.is_unavailable(), "{late}");
    }

    // The next leading master has to continue the deletions. It did not begin any of them.

    let master = leading_master(&cluster).await;
    cluster.crash(&master).await.expect("crashes");
    cluster.restart(&homes[other]).await.expect("restarts");
    leading_master(&cluster).await;

    let begun = cluster.env().instant();
    eventually(&cluster, "the end of the other deletion", || async {
        client.create_database(other).shards(1).await.is_ok()
    })
    .await;

    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < Duration::from_secs(4), "the other deletion took {took:?}");

    let mut living = ["worker-1", "worker-2", "worker-3"].into_iter();
    let victim = living.rfind(|name| *name != homes[stuck]).expect("two live");

    cluster.crash(victim).await.expect("crashes");
    let died = cluster.env().instant();
    eventually(&cluster, "the worker being suspected", || async {
        let workers = client.workers().await.expect("answers");
        workers.iter().any(|info| info.name == victim && info.status == WorkerStatus::Suspect)
    })
    .await;
    let suspected = cluster.env().instant().elapsed_since(died);
    assert!(suspected <= Duration::from_secs(4), "suspected only after {suspected:?}");

    let refused = client.create_database(stuck).await.expect_err("its name is not free yet");
    assert!(refused.is_unavailable(), "{refused}");
}
