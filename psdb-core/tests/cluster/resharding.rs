//! Proves that a database keeps its documents, definitions, tokens and keys when it changes its
//! shards, that a resharding ends by itself whatever fails, and that a cluster can grow.
//!
//! **See also:** the simulation's workload `resharding`, which adds concurrent clients and faults.

use std::sync::Arc;
use std::time::Duration;

use psdb_core::client::{
    EventKind, Expiry, FeedPlace, NamedRequest, Resharding, Retention, TransactionOutcome,
};
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::SimDisk;
use psdb_core::{Cluster, Database, Document, DocumentId, Error, ShardId, Transaction, Value};
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{
    TIMEOUT, eventually, heal_and_check, leading_master, restart_everything, three_and_three,
};

const USERS: &str = "users";
const COUNT_UP: &str = "lambda d: {'visits': d['visits'] + 1}";

/// A cluster with `count` users on two of its four shards.
async fn with_users(count: u64) -> (Cluster, Database) {
    let cluster = three_and_three(1).start().await.expect("starts");
    let users =
        cluster.client().create_database(USERS).shards(2).unique("email").await.expect("creates");
    let all = (0..count)
        .map(|n| json!({"_id": format!("u{n:05}"), "email": format!("{n}@a.org"), "visits": 0}));
    users.insert_many(all).await.expect("inserts");
    (cluster, users)
}

fn user(n: u64) -> DocumentId {
    format!("u{n:05}").into()
}

fn key(name: &str, is_retry: bool) -> NamedRequest {
    NamedRequest::new(name, is_retry).expect("it is valid")
}

async fn documents(database: &Database) -> Vec<Document> {
    database.find_all().await.expect("finds").try_collect().await.expect("reads")
}

async fn shards_of(cluster: &Cluster) -> Vec<ShardId> {
    cluster.client().get_database(USERS).await.expect("exists").shards
}

/// How many documents all replicas of one worker have.
async fn stored_documents(cluster: &Cluster) -> u64 {
    cluster.client().workers().await.expect("lists")[0].documents
}

#[tokio::test(start_paused = true)]
async fn documents_and_definitions_move_up_and_down() {
    let (cluster, users) = with_users(4_500).await;
    users.create_index("visits").await.expect("creates");
    users.set_rule("counted", "lambda d: d['visits'] >= 0").await.expect("sets it");
    users.set_expiry(Expiry::at("expires")).await.expect("sets it");
    users.update_one(&user(7), COUNT_UP).await.expect("updates");
    let (before, constraints) =
        (documents(&users).await, users.constraints().await.expect("lists"));

    for shards in [4, 1, 3] {
        let stale = cluster.new_client().database(USERS);
        stale.get(&user(0)).await.expect("reads");
        users.reshard(shards).await.expect("reshards");
        assert_eq!(shards_of(&cluster).await.len(), shards as usize);
        assert_eq!(users.resharding().await, Ok(Resharding::Idle { shards }));

        assert_eq!(stale.get(&user(7)).await.expect("reads").as_ref(), Some(&before[7]));
        assert_eq!(documents(&users).await, before, "ids, versions and times stay");
        assert_eq!(users.constraints().await.as_ref(), Ok(&constraints));
        assert_eq!(
            users.get_by("email", "9@a.org").await.expect("reads").as_ref(),
            Some(&before[9])
        );
        let twice = users.insert_one(&json!({"email": "9@a.org", "visits": 0})).await;
        assert!(matches!(twice, Err(Error::UniqueViolation { .. })), "{twice:?}");
        let negative = users.update_one(&user(1), &json!({"visits": -1})).await;
        assert!(matches!(negative, Err(Error::RuleViolated { .. })), "{negative:?}");
    }

    restart_everything(&cluster).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    assert_eq!(documents(&users).await, before);
    check_trees(&cluster).await.expect("every index has the entries of its documents");
    eventually(&cluster, "the old copies are dropped", || async {
        stored_documents(&cluster).await == 4_500
    })
    .await;

    let id = users
        .insert_one(&json!({"visits": 0, "expires": "2001-01-01T00:00:00Z"}))
        .await
        .expect("inserts")
        .id;
    assert_eq!(users.get(&id).await, Ok(None), "it has expired");
    cluster.client().delete_database(USERS).await.expect("deletes");
    eventually(&cluster, "its former layouts are deleted", || async {
        cluster.client().own_databases().await.expect("lists").is_empty()
    })
    .await;
}

/// The search for dead claims asks the shard that a claim names for its owner.
#[tokio::test(start_paused = true)]
async fn living_claims_survive_the_removal_of_dead_ones() {
    let (cluster, users) = with_users(300).await;
    users.reshard(4).await.expect("reshards");
    users.delete_many("lambda d: d['_id'] >= 'u00050'").await.expect("deletes");
    cluster.env().sleep(TIMEOUT).await;
    for n in 0..50 {
        let found = users.get_by("email", &format!("{n}@a.org")).await.expect("reads");
        assert_eq!(found.as_ref().map(Document::id), Some(&user(n)));
    }

    // A search that asks a wrong shard never ends, and removes nothing.
    let fresh =
        cluster.client().create_database("fresh").shards(4).unique("email").await.expect("creates");
    let bytes = async || {
        cluster.env().sleep(Duration::from_secs(5)).await;
        cluster.client().workers().await.expect("lists")[0].bytes
    };
    let moved = bytes().await;
    let bodies = (0..50)
        .map(|n| json!({"_id": format!("u{n:05}"), "email": format!("{n}@a.org"), "visits": 0}));
    fresh.insert_all(bodies).await.expect("inserts");
    let both = bytes().await;
    assert!(moved < (both - moved) * 3 / 2, "{moved} bytes, and {both} with a new copy");
}

#[tokio::test(start_paused = true)]
async fn no_write_is_lost_when_the_leading_master_dies() {
    let (cluster, users) = with_users(9_000).await;
    cluster.delay(DELAY);
    let writers = Writers::start(&cluster, USERS, 4);
    users.begin_resharding(4).await.expect("begins");
    eventually(&cluster, "the copy has begun", || async {
        matches!(users.resharding().await, Ok(Resharding::Copying { copied: 1.., .. }))
    })
    .await;
    cluster.crash(&leading_master(&cluster).await).await.expect("it exists");

    users.reshard(4).await.expect("the next leader completes it");
    writers.progress(&cluster, 20).await;
    let mut ledger = writers.stop().await;
    (0..9_000).for_each(|n| ledger.acknowledged(&user(n), 1));
    ledger.verify(&users).await.expect("has all acknowledged writes");
    heal_and_check(&cluster, &mut Invariants::default()).await;
}

#[tokio::test(start_paused = true)]
async fn an_abort_and_each_change_of_the_database_keep_the_old_shards() {
    let (cluster, users) = with_users(100).await;
    let old = shards_of(&cluster).await;
    cluster.delay(Duration::from_millis(20));
    for (change, cause) in
        ["abort", "index", "clear"].into_iter().zip(["a user", "an index", "cleared"])
    {
        // The copy waits for a while if a shard does not answer the masters.
        cluster.cut(&["master-1", "master-2", "master-3"], &["worker-1", "worker-2", "worker-3"]);
        users.begin_resharding(4).await.expect("begins");
        let other = users.begin_resharding(3).await;
        assert!(matches!(other, Err(Error::NotReady { .. })), "{other:?}");

        let impatient = cluster.client().with_timeout(Duration::from_secs(1));
        match change {
            "abort" => drop(users.abort_resharding().await.expect("aborts")),
            "index" => drop(impatient.database(USERS).create_index("visits").await),
            _ => drop(impatient.clear_database(USERS).await),
        }
        cluster.heal();
        let state = users.resharding().await.expect("answers");
        assert!(
            matches!(&state, Resharding::Aborted { reason } if reason.contains(cause)),
            "{state:?}"
        );
        assert_eq!(shards_of(&cluster).await, old);
        cluster.env().sleep(Duration::from_secs(15)).await;
        users.insert_one(&json!({"visits": 0})).await.expect("nothing is fenced");
    }
    users.reshard(4).await.expect("a later one succeeds");
    assert_eq!(documents(&users).await.len(), 1);
}

#[tokio::test]
async fn an_embedded_database_goes_on_when_it_is_opened_again() -> Result<(), Error> {
    let place = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::open(place.path()).await?;
    let users = cluster.client().create_database(USERS).shards(4).await?;
    users.insert_many((0..3_000).map(|n| json!({"n": n}))).await?;
    users.begin_resharding(2).await?;
    cluster.close().await?;

    let cluster = Cluster::open(place.path()).await?;
    let users = cluster.client().database(USERS);
    users.await_resharding(2, &mut |_| ()).await?;
    assert_eq!((shards_of(&cluster).await.len(), users.count_all().await?.count), (2, 3_000));
    cluster.close().await
}

/// A cluster whose two shards have one replica each, on `worker-1`.
async fn with_two_shards() -> Cluster {
    let cluster = Cluster::builder().masters(1).workers(2).replicas(1).shards(2).seed(1);
    cluster.start().await.expect("starts")
}

async fn move_to_second_worker(cluster: &Cluster, shard: ShardId) {
    cluster.client().move_shard(shard, "worker-1", "worker-2").await.expect("moves");
    eventually(cluster, "each worker has one shard", || async {
        cluster.client().workers().await.expect("lists").iter().all(|worker| worker.shards == 1)
    })
    .await;
}

/// One old shard says that the database has left, and the other one uses up the time.
#[tokio::test(start_paused = true)]
async fn a_snapshot_that_cannot_follow_in_time_is_unavailable() {
    let cluster = with_two_shards().await;
    let users = cluster.client().create_database(USERS).shards(2).await.expect("creates");
    move_to_second_worker(&cluster, ShardId(1)).await;
    let stale = cluster.new_client();
    stale.snapshot([USERS]).await.expect("takes it");
    users.reshard(1).await.expect("reshards");
    cluster.crash("master-1").await.expect("it exists");
    cluster.pause("worker-2").await.expect("it exists");

    let error = stale.snapshot([USERS]).await.expect_err("a shard does not answer");
    assert!(matches!(error, Error::DeadlineExceeded { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dead_shard_of_the_target_aborts_it() {
    let cluster = with_two_shards().await;
    let users = cluster.client().create_database(USERS).shards(1).await.expect("creates");
    let unused = ShardId(1 - shards_of(&cluster).await[0].0);
    move_to_second_worker(&cluster, unused).await;
    cluster.crash("worker-2").await.expect("it exists");

    let refused = users.reshard(2).await.expect_err("a shard is down").to_string();
    assert!(
        refused.contains("aborted") && refused.contains(&format!("shard {unused}")),
        "{refused}"
    );
    users.insert_one(&json!({})).await.expect("nothing is fenced");
}

/// Reshards a database with one shard, while `write` is called with 0, 1, 2 and so on.
async fn reshard_beside(write: impl AsyncFn(&Database, u64)) -> Result<(), Error> {
    let cluster = three_and_three(1).start().await.expect("starts");
    let files = cluster.client().create_database("files").shards(1).await.expect("creates");
    cluster.delay(DELAY);
    for n in 0..3 {
        write(&files, n).await;
    }
    let writer = async {
        for n in 3..1_000 {
            write(&files, n).await;
        }
    };
    tokio::select! {
        biased;
        ended = async { files.reshard(2).await } => ended,
        () = writer => panic!("the resharding has no end"),
    }
}

#[tokio::test(start_paused = true)]
async fn it_ends_while_a_few_large_documents_change_all_the_time() {
    let write = async |files: &Database, n| {
        if n < 3 {
            let file = json!({"_id": user(n), "text": "x".repeat(1 << 20), "visits": 0});
            files.insert_one(&file).await.expect("inserts");
        }
        files.update_one(&user(n % 3), COUNT_UP).await.expect("updates");
    };
    assert_eq!(Box::pin(reshard_beside(write)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn it_is_aborted_if_new_documents_outrun_the_scan() {
    let write = async |files: &Database, n| {
        let file = json!({"_id": user(n), "text": "x".repeat(1 << 20)});
        files.insert_one(&file).await.expect("inserts");
    };
    let error = Box::pin(reshard_beside(write)).await.expect_err("it cannot catch up");
    assert!(error.to_string().contains("changes faster"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn cursors_tokens_snapshots_and_keys_continue() {
    let (cluster, users) = with_users(3_000).await;
    let client = cluster.client();
    let counted = |is_retry| client.named(key("visit", is_retry)).database(USERS);
    counted(false).update_one(&user(1), COUNT_UP).await.expect("updates");
    let indexed = |is_retry| client.named(key("index", is_retry)).database(USERS);
    indexed(false).create_index("visits").await.expect("creates");
    let ruled = |is_retry| client.named(key("rule", is_retry)).database(USERS);
    ruled(false).set_rule("any", "lambda d: True").await.expect("sets it");

    let mut cursor = users.find_all().await.expect("finds");
    cursor.next().await.expect("there is one").expect("reads");
    let token =
        users.find_all().page_size(10).await.expect("finds").next_token.expect("more follow");
    let snapshot = client.snapshot([USERS]).await.expect("takes it");
    let transaction = client.begin();
    transaction.database(USERS).get(&user(2)).await.expect("reads");

    users.reshard(3).await.expect("reshards");
    users.reshard(4).await.expect("reshards");
    users.delete_one(&user(2_999)).await.expect("deletes");

    assert_eq!(cursor.try_collect::<Vec<_>>().await.expect("reads").len(), 2_999);
    assert_eq!(snapshot.database(USERS).count_all().await.expect("counts").count, 3_000);
    let page = users.find_all().page_size(1).page(token).await.expect("continues");
    assert_eq!(page.results[0].id(), &user(10));
    let late = transaction.database(USERS).get(&user(3)).await;
    assert!(matches!(late, Err(Error::TransactionConflict { .. })), "{late:?}");

    counted(true).update_one(&user(1), COUNT_UP).await.expect("gets the first answer");
    assert_eq!(
        users.get(&user(1)).await.expect("reads").and_then(|it| it.get("visits")),
        Some(Value::Int(1))
    );
    indexed(true).create_index("visits").await.expect("gets the first answer");
    ruled(true).set_rule("any", "lambda d: True").await.expect("gets the first answer");

    let disk = Arc::new(SimDisk::new());
    client.backup_to("/backup").on_disk(disk.clone()).await.expect("saves");
    let restored = Cluster::memory().await.expect("opens");
    restored.client().restore_from("/backup").on_disk(disk).await.expect("restores");
    assert_eq!(documents(&restored.client().database(USERS)).await, documents(&users).await);
}

#[tokio::test(start_paused = true)]
async fn a_feed_continues_and_undo_ends() {
    let (cluster, users) = with_users(10).await;
    users.enable_feed(Retention::default()).await.expect("switches it on");
    let token = users.feed_token().await.expect("answers");
    let time = cluster.env().now();
    let mut running = users.watch().await.expect("watches");
    for (n, shards) in (0..).zip([4, 1, 2]) {
        users.update_one(&user(n), COUNT_UP).await.expect("updates");
        cluster.env().sleep(Duration::from_millis(5)).await;
        users.reshard(shards).await.expect("reshards");
    }
    users.update_one(&user(3), COUNT_UP).await.expect("updates");

    let resumed = cluster.new_client().database(USERS).watch().after(&token).await;
    for feed in [&mut running, &mut resumed.expect("resumes")] {
        let mut events = Vec::new();
        while events.len() < 4 {
            events.extend(feed.next().await.expect("it has no end").expect("reads").events);
        }
        let changed: Vec<_> = events.into_iter().map(|event| (event.kind, event.id)).collect();
        assert_eq!(changed, [0, 1, 2, 3].map(|n| (EventKind::Update, Some(user(n)))));
    }

    for place in [FeedPlace::token(&token), time.into()] {
        let refused = users.copy_as_of(place, "earlier").await.expect_err("it ends there");
        assert!(
            matches!(&refused, Error::FeedGap { reason } if reason.contains("resharding")),
            "{refused}"
        );
    }
    users.disable_feed().await.expect("switches it off");
    eventually(&cluster, "the former feeds are dropped", || async {
        cluster
            .ask_workers(psdb_core::internal::worker::FeedFigures::of)
            .await
            .values()
            .all(Vec::is_empty)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_and_keeps_the_outcomes_of_transactions() {
    let (cluster, users) = with_users(50).await;
    let count_up =
        async |tx: Transaction| tx.database(USERS).update_one(&user(0), COUNT_UP).await.map(drop);
    let names: Vec<String> = (0..20).map(|n| format!("visit-{n}")).collect();
    for name in &names {
        cluster.client().named(key(name, false)).transaction(count_up).await.expect("commits");
    }

    let too_many = users.reshard(7).await;
    assert!(matches!(too_many, Err(Error::InvalidRequest { .. })), "{too_many:?}");
    for shards in [7, 7] {
        cluster.client().grow_cluster(shards).await.expect("grows");
    }
    for shards in [6, 5_000] {
        let refused = cluster.client().grow_cluster(shards).await;
        assert!(matches!(refused, Err(Error::InvalidRequest { .. })), "{refused:?}");
    }
    users.reshard(7).await.expect("reshards");
    restart_everything(&cluster).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;

    let client = cluster.new_client();
    assert_eq!(client.shards().await.expect("lists").len(), 7);
    for name in &names {
        assert_eq!(
            client.transaction_outcome(key(name, true)).await,
            Ok(TransactionOutcome::Committed)
        );
        let again = client.named(key(name, true)).transaction(count_up).await;
        assert_eq!(again, Err(Error::TransactionApplied));
    }
    assert_eq!(documents(&users).await.len(), 50);
}
