//! Proves what a transaction shows, what it costs, and that it ends cleanly whatever goes wrong.
//! The simulation proves that concurrent ones are strictly serializable.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use psdb_core::client::{NamedRequest, TransactionOutcome};
use psdb_core::cluster::invariants::Invariants;
use psdb_core::query::Aggregate;
use psdb_core::{
    Client, Cluster, Database, Document, DocumentId, Error, Limits, Outcome, ShardId, Value,
    Wait as _,
};
use serde_json::json;

use crate::support::lost_replies::lossy_client;
use crate::{eventually, heal_and_check, restart_everything, three_and_three};

const PAY: &str = "lambda d: {'n': d['n'] + amount}";

fn id(n: usize) -> DocumentId {
    format!("a{n}").into()
}

/// A database on four shards with `count` accounts of 100.
async fn accounts(client: &Client, count: usize) -> Database {
    let accounts = client.create_database("accounts").shards(4).index("n").await.expect("new");
    let documents = (0..count).map(|n| json!({"_id": id(n), "n": 100}));
    accounts.insert_all(documents).await.expect("new ids");
    accounts
}

/// Moves 1 from each of the first eight accounts to the next, and 8 back. They are on all shards.
async fn shift(accounts: &Database) -> Result<(), Error> {
    for n in 0..9 {
        accounts.update_one(&id(n), PAY).bind("amount", &if n < 8 { -1 } else { 8 }).await?;
    }
    Ok(())
}

async fn balances(accounts: &Database) -> Vec<i64> {
    let all = accounts.find_all().select("lambda d: d['n']").typed::<i64>();
    all.await.expect("a query").try_collect().await.expect("numbers")
}

fn shifted(times: i64) -> Vec<i64> {
    (0..9).map(|n| if n < 8 { 100 - times } else { 100 + 8 * times }).collect()
}

async fn nothing_is_locked(cluster: &Cluster) {
    eventually(cluster, "no record", || async { cluster.transactions().await.prepared == 0 }).await;
}

#[tokio::test(start_paused = true)]
async fn it_shows_its_own_writes_and_others_see_none_before_the_commit() {
    let cluster = three_and_three(1).start().await.unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).await;
    let tx = client.begin();
    let own = plain.within(&tx);

    own.insert_one(&json!({"_id": "new", "n": 1})).await.unwrap();
    own.delete_one(&id(0)).await.unwrap();
    for amount in [5, 5] {
        assert_eq!(own.update_one(&id(1), PAY).bind("amount", &amount).await.unwrap().version, 2);
    }
    own.delete_one(&id(2)).await.unwrap();
    own.insert_one(&json!({"_id": id(2), "n": 2})).await.unwrap();
    let again = own.insert_one(&json!({"_id": id(3)})).await;
    assert_eq!(again, Err(Error::DocumentExists { id: id(3) }), "and the transaction goes on");
    assert_eq!(
        own.update_many("lambda d: d['n'] < 3", &json!({"low": true})).await.unwrap().modified,
        2
    );
    let first = own.find_one_and_delete("lambda d: d['n'] == 100").await.unwrap().unwrap();
    assert_eq!(first.id(), &id(3));

    let ids = |find: psdb_core::client::Find<Document>| async {
        let found: Vec<Document> = find.await.unwrap().try_collect().await.unwrap();
        found.iter().map(|it| it.id().to_string()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(ids(own.find_all().sort("lambda d: d['n']").limit(3)).await, "new a2 a4");
    assert_eq!(ids(own.find("lambda d: d['n'] == 100").skip(1).limit(2)).await, "a5 a6");
    assert_eq!(own.count("lambda d: d['n'] == 100").await.unwrap().count, 5);
    assert_eq!(own.count_all().await.unwrap().count, 8);
    let grouped = own.group("lambda d: d['n']", Aggregate::Count).await.unwrap();
    let grouped: Vec<_> = grouped.try_collect().await.unwrap();
    assert!(grouped.iter().any(|group| group.key == 100.into() && group.value == 5.into()));
    assert_eq!(balances(&plain).await, [100; 9]);

    let shown = ids(own.find_all()).await;
    assert_eq!((tx.commit().await, tx.commit().await), (Ok(()), Ok(())));
    assert_eq!(ids(plain.find_all()).await, shown);
    let stored = plain.get_many(&[id(0), id(1), id(2)]).await.unwrap();
    let stored: Vec<_> =
        stored.iter().map(|it| it.as_ref().map(|it| (it.get("n"), it.version()))).collect();
    assert_eq!(stored, [None, Some((Some(110.into()), 2)), Some((Some(2.into()), 1))]);
    assert!(matches!(own.get(&id(1)).await, Err(Error::TransactionEnded { .. })));
}

#[tokio::test(start_paused = true)]
async fn only_a_write_that_its_reads_can_see_is_a_conflict() {
    let cluster = three_and_three(2).start().await.unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).await;
    plain.insert_one(&json!({"_id": "rich", "n": 500})).await.unwrap();

    for (other, n, conflicts) in [
        ("x", 1, false),
        ("y", 999, true),
        ("rich", 1, true),
        ("absent", 1, true),
        ("a4", 7, false),
    ] {
        let tx = client.begin();
        plain.within(&tx).count("lambda d: d['n'] > 200").await.unwrap();
        plain.within(&tx).get(&"absent".into()).await.unwrap();
        plain.within(&tx).insert_one(&json!({"n": 0})).await.unwrap();
        plain.update_one(&other.into(), &json!({"n": n})).upsert().await.unwrap();
        let result = tx.commit().await;
        assert_eq!(matches!(result, Err(Error::TransactionConflict { .. })), conflicts, "{other}");
        assert_eq!(result.is_ok(), !conflicts);
        nothing_is_locked(&cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_shard_costs_one_entry_and_reading_none() {
    let cluster = three_and_three(3).start().await.unwrap();
    let client = cluster.client();
    let only = client.create_database("only").shards(1).await.unwrap();
    let shard = only.insert_one(&json!({"_id": "a", "n": 0})).await.unwrap().shard;
    let entries =
        || async { cluster.shard_status(shard).await.values().map(|it| it.last_log.0).max() };
    let before = entries().await.unwrap();

    let write = client.transaction(async |tx| {
        only.within(&tx).update_one(&"a".into(), PAY).bind("amount", &1).await?;
        only.within(&tx).insert_all([json!({}), json!({})]).await
    });
    write.await.unwrap();
    let read = client.transaction(async |tx| only.within(&tx).count_all().await).await.unwrap();
    cluster.env().sleep(Duration::from_secs(5)).await;
    assert_eq!((read.count, entries().await), (3, Some(before + 1)));
}

#[tokio::test(start_paused = true)]
async fn all_writers_of_hot_documents_get_through() {
    let cluster = three_and_three(4).start().await.unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).await;
    cluster.delay(Duration::from_millis(2));

    let runs = AtomicU32::new(0);
    let transfer = |_| {
        client.transaction(async |tx| {
            runs.fetch_add(1, Ordering::Relaxed);
            shift(&plain.within(&tx)).await
        })
    };
    let count_up = async {
        for _ in 0..20 {
            plain.update_one(&id(0), "lambda d: {'m': d.get('m', 0) + 1}").await.unwrap();
            assert_eq!(balances(&plain.at_one_moment()).await.iter().sum::<i64>(), 900);
        }
    };
    let (results, ()) = tokio::join!(join_all((0..40).map(transfer)), count_up);
    results.into_iter().collect::<Result<(), _>>().unwrap();
    assert_eq!(balances(&plain).await, shifted(40));
    assert!(runs.into_inner() < 40 * 8, "they take turns instead of trying again and again");
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_can_need_a_snapshot() {
    // An embedded database takes one by itself if a transaction ends during the read.
    let cluster = Cluster::builder().shards(4).start().await.unwrap();
    let plain = accounts(&cluster.client(), 9).await;
    let stale = plain.at_one_moment().stale_ok(Duration::from_mins(1));
    assert_eq!(stale.count(Some("lambda d: d['n'] > 0")).await.unwrap().value.count, 9);
    let found: Vec<_> = stale.find_all().await.unwrap().try_collect().await.unwrap();
    assert_eq!(found.len(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_closure_that_fails_panics_or_never_ends_changes_nothing() {
    let cluster = three_and_three(5).start().await.unwrap();
    let client = cluster.client().with_timeout(Duration::from_secs(5));
    let plain = accounts(&client, 9).await;

    let own = client.try_transaction(async |tx| {
        shift(&plain.within(&tx)).await?;
        Err::<(), Box<dyn std::error::Error>>("sold out".into())
    });
    assert_eq!(own.await.unwrap_err().to_string(), "sold out");

    let kept = std::sync::OnceLock::new();
    let panics = client.transaction::<()>(async |tx| {
        shift(&plain.within(kept.get_or_init(|| tx.clone()))).await?;
        std::panic::resume_unwind(Box::new("a bug"))
    });
    assert!(AssertUnwindSafe(panics).catch_unwind().await.is_err());
    assert!(matches!(kept.get().unwrap().commit().await, Err(Error::TransactionEnded { .. })));

    let endless = client.transaction::<()>(async |tx| {
        shift(&plain.within(&tx)).await?;
        std::future::pending().await
    });
    assert!(matches!(endless.await, Err(Error::TransactionTimeout { .. })));

    let late = client.begin();
    shift(&plain.within(&late)).await.unwrap();
    cluster.env().sleep(Limits::TRANSACTION_TIME).await;
    assert!(matches!(late.commit().await, Err(Error::TransactionTimeout { .. })));
    assert_eq!(balances(&plain).await, [100; 9]);
}

#[tokio::test(start_paused = true)]
async fn the_limits_are_exact_and_end_the_transaction() {
    let cluster = Cluster::memory().await.unwrap();
    let notes = cluster.client().create_database("notes").await.unwrap();
    let many = |count| std::iter::repeat_n(json!({}), count);
    let large = |bytes| json!({"text": "x".repeat(bytes)});

    let refused = notes.insert_all_or_none(many(Limits::TRANSACTION_DOCUMENTS + 1)).await;
    assert!(matches!(refused, Err(Error::TransactionLimit { .. })));
    let refused = notes.insert_all_or_none([large(9 << 20), large(8 << 20)]).await;
    assert!(matches!(refused, Err(Error::TransactionLimit { .. })));
    let refused = notes.insert_all_or_none([json!({"_id": "a"}), json!({"_id": "a"})]).await;
    assert_eq!(refused, Err(Error::DocumentExists { id: "a".into() }));
    assert_eq!(notes.count_all().await.unwrap().count, 0);

    notes.insert_all_or_none(many(Limits::TRANSACTION_DOCUMENTS)).await.unwrap();
    notes.insert_all_or_none([large((16 << 20) - 20)]).await.unwrap();
    let tx = cluster.client().begin();
    let refused = notes.within(&tx).delete_many("lambda d: True").await.unwrap_err();
    assert!(matches!(refused, Error::TransactionLimit { .. }));
    assert_eq!(tx.commit().await, Err(refused));
}

#[tokio::test(start_paused = true)]
async fn leaders_decide_what_a_dead_client_has_left_and_its_name_tells_how() {
    for (is_delivered, times) in [(true, 1), (false, 0)] {
        let cluster = three_and_three(6).start().await.unwrap();
        let plain = accounts(&cluster.client(), 9).await;
        let (unlucky, replies) = lossy_client(&cluster, 3);
        let name = |is_retry| NamedRequest::new("order-1", is_retry).unwrap();
        let tx = unlucky.named(name(false)).begin();
        shift(&tx.database("accounts")).await.unwrap();

        // One vote never reaches the client, or one request never reaches its shard.
        if is_delivered {
            replies.lose_next();
        } else {
            replies.delay_next();
        }
        let commit = cluster.env().timeout(Duration::from_millis(100), tx.commit());
        assert!(commit.await.is_err());
        let unknown = tx.commit().await.unwrap_err();
        assert_eq!((unknown.outcome(), unknown.is_retryable()), (Outcome::Unknown, false));
        assert!(cluster.transactions().await.prepared >= 3);
        restart_everything(&cluster).await;

        assert_eq!(balances(&plain).await, shifted(times));
        nothing_is_locked(&cluster).await;
        if !is_delivered {
            replies.deliver(&cluster).await;
        }
        let client = cluster.new_client();
        let outcome = client.transaction_outcome(name(true)).await.unwrap();
        assert_eq!(outcome == TransactionOutcome::Committed, is_delivered);
        let named = client.named(name(true));
        match named.transaction(async |tx| shift(&tx.database("accounts")).await).await {
            Err(Error::TransactionApplied) => assert!(is_delivered),
            Err(Error::TransactionEnded { .. }) => assert!(!is_delivered),
            other => panic!("{other:?}"),
        }
        assert_eq!(balances(&plain).await, shifted(times));

        // A shard that has given up waiting still accepts a new client that has read nothing there.
        let blind = cluster.new_client().begin();
        blind.database("accounts").insert_all(vec![json!({}); 50]).await.unwrap();
        blind.commit().await.unwrap();
        heal_and_check(&cluster, &mut Invariants::default()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_down_or_full_leaves_nothing_half_done() {
    let cluster = Cluster::builder().masters(1).workers(4).replicas(1).shards(4).seed(9);
    let cluster = cluster.start().await.unwrap();
    let client = cluster.client().with_timeout(Duration::from_secs(3));
    let plain = accounts(&client, 9).await;
    let shard = plain.update_one(&id(0), &json!({})).await.unwrap().shard;
    let worker = cluster.shard_status(shard).await.into_keys().next().unwrap();

    let tx = client.begin();
    shift(&plain.within(&tx)).await.unwrap();
    cluster.cut(&["client"], &[&worker]);
    let others: Vec<_> = (1..=4).map(|n| format!("worker-{n}")).collect();
    cluster.cut(&others.iter().map(String::as_str).collect::<Vec<_>>(), &[&worker]);
    assert_eq!(tx.commit().await.unwrap_err().outcome(), Outcome::Unknown);
    let is_reported =
        || async { format!("{:?}", client.status().await).contains("cannot be decided") };
    eventually(&cluster, "status names the locks", is_reported).await;
    cluster.heal();
    nothing_is_locked(&cluster).await;
    assert_eq!(balances(&plain).await, shifted(0));

    let tx = client.begin();
    shift(&plain.within(&tx)).await.unwrap();
    crate::disk_full::limit_disk(&cluster, &worker, 32 << 20).await;
    let filler = client.create_database("filler").shards(4).await.unwrap();
    while filler.insert_one(&json!({"text": "x".repeat(50_000)})).await.is_ok() {}
    assert!(matches!(tx.commit().await, Err(Error::DiskFull { .. })));
    assert_eq!(balances(&plain).await, shifted(0));
}

#[tokio::test(start_paused = true)]
async fn a_database_that_is_deleted_or_cleared_meanwhile_ends_it() {
    let cluster = three_and_three(7).start().await.unwrap();
    let (client, other) = (cluster.client(), cluster.new_client());
    let plain = accounts(&client, 9).await;
    let log = client.create_database("log").await.unwrap();

    let tx = client.begin();
    log.within(&tx).count_all().await.unwrap();
    shift(&plain.within(&tx)).await.unwrap();
    other.clear_database("log").await.unwrap();
    assert!(matches!(tx.commit().await, Err(Error::TransactionConflict { .. })));

    let deleted = client.transaction(async |tx| {
        shift(&plain.within(&tx)).await?;
        log.within(&tx).insert_one(&json!({})).await?;
        other.delete_database("log").await
    });
    assert_eq!(deleted.await, Err(Error::DatabaseNotFound { name: "log".into() }));
    nothing_is_locked(&cluster).await;
    assert_eq!(balances(&plain).await, [100; 9]);
}

#[tokio::test(start_paused = true)]
async fn a_database_that_was_created_again_costs_at_most_one_attempt() {
    let cluster = three_and_three(7).start().await.unwrap();
    let (client, other) = (cluster.client(), cluster.new_client());
    let log = client.create_database("log").await.unwrap();

    for (pause, conflicts) in [(0, 1), (5, 0)] {
        other.delete_database("log").await.unwrap();
        other.create_database("log").await.unwrap();
        cluster.env().sleep(Duration::from_secs(pause)).await;
        let runs = &AtomicU32::new(0);
        let written = client.transaction(async |tx| {
            runs.fetch_add(1, Ordering::Relaxed);
            log.within(&tx).insert_one(&json!({})).await
        });
        written.await.unwrap();
        assert_eq!(runs.load(Ordering::Relaxed), 1 + conflicts, "after {pause} s");
        assert_eq!(log.count_all().await.unwrap().count, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_stays_as_it_was_for_longer_than_a_cursor() {
    let cluster = three_and_three(8).start().await.unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).await;
    client.create_database("other").await.unwrap();
    let snapshot = client.snapshot(["accounts"]).await.unwrap();
    client.transaction(async |tx| shift(&plain.within(&tx)).await).await.unwrap();
    cluster.env().sleep(Duration::from_secs(100)).await;

    let old = snapshot.database("accounts");
    assert_eq!((balances(&old).await, balances(&plain).await), (shifted(0), shifted(1)));
    assert_eq!(old.get(&id(8)).await.unwrap().unwrap().get("n"), Some(Value::Int(100)));
    assert!(matches!(old.delete_one(&id(0)).await, Err(Error::InvalidRequest { .. })));
    assert!(matches!(old.insert_all_or_none([json!({})]).await, Err(Error::InvalidRequest { .. })));
    let unnamed = snapshot.database("other").count_all().await;
    assert!(matches!(unnamed, Err(Error::InvalidRequest { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_closes_leaves_no_lock_and_no_snapshot() {
    let cluster = three_and_three(8).start().await.unwrap();
    let client = cluster.client_named("leaving");
    let plain = accounts(&client, 9).await;
    let snapshot = client.snapshot(["accounts"]).await.unwrap();
    client.transaction(async |tx| shift(&plain.within(&tx)).await).await.unwrap();
    drop(snapshot);

    client.queries_stopped().await;
    cluster.partition(&["leaving"], &["worker-1", "worker-2", "worker-3"]);
    assert_eq!(cluster.transactions().await.prepared, 0);
    let workers = cluster.client().compact().await.unwrap();
    assert!(workers.iter().all(|worker| worker.note.is_none()), "{workers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_query_of_an_embedded_database_sees_half_of_one() {
    let cluster = Cluster::memory().await.unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).await;
    let mut shards = Vec::<ShardId>::new();
    for n in 0..9 {
        shards.push(plain.update_one(&id(n), &json!({})).await.unwrap().shard);
    }
    assert!(shards.iter().any(|shard| *shard != shards[0]));

    let name = String::from("accounts");
    let writer = tokio::spawn(async move {
        for _ in 0..300 {
            client.transaction(async |tx| shift(&tx.database(&name)).await).await.unwrap();
        }
    });
    while !writer.is_finished() {
        assert_eq!(balances(&plain).await.iter().sum::<i64>(), 900);
    }
    writer.await.unwrap();
}

#[test]
fn it_works_without_async() {
    let cluster = Cluster::memory().wait().unwrap();
    let client = cluster.client();
    let plain = accounts(&client, 9).wait();
    let mut runs = 0;
    let done = client.transaction_blocking(|tx| {
        shift(&plain.within(&tx)).wait()?;
        runs += 1;
        if runs == 1 { shift(&plain).wait() } else { Ok(()) }
    });
    assert_eq!((done, runs, balances(&plain).wait()), (Ok(()), 2, shifted(2)));
}

#[tokio::test(start_paused = true)]
async fn a_commit_after_a_dropped_one_has_an_unknown_outcome() {
    let cluster = Cluster::builder().masters(1).workers(3).seed(1).start().await.expect("starts");
    let client = cluster.client();
    let accounts = accounts(&client, 9).await;
    let transaction = client.begin();
    shift(&accounts.within(&transaction)).await.expect("writes");

    assert!(transaction.commit().now_or_never().is_none());
    assert!(!transaction.is_open());
    assert_eq!(transaction.commit().await.expect_err("no answer").outcome(), Outcome::Unknown);
}
