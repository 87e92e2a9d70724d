//! Proves that no write is reported as *not applied* if one of its attempts was applied, whatever
//! ends the last attempt. And that a repeated write gets its first answer before any check can
//! refuse it.

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::client::{Inserted, NamedRequest};
use psdb_core::{Client, Cluster, DocumentId, Error, Outcome};
use serde_json::json;

use crate::support::lost_replies::lossy_client;
use crate::support::noise::noise;
use crate::{TIMEOUT, eventually};

/// One node of each kind, with an empty database.
pub(crate) async fn one_and_one(seed: u64) -> Cluster {
    let builder = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).seed(seed);
    let cluster = builder.start().await.expect("starts");
    cluster.client().create_database("notes").await.expect("creates");
    cluster
}

fn named(retry: bool) -> NamedRequest {
    NamedRequest::new("only-once", retry).expect("a name")
}

/// Fills the disk of the worker until it accepts only deletions.
async fn fill_disk(cluster: &Cluster) {
    let disk = cluster.fail_disk("worker-1").await.expect("a simulated disk");
    disk.set_capacity(Some(1 << 20));
    let notes = cluster.client().database("notes");
    let is_refused = || async {
        // With smaller documents this takes longer than a write may wait.
        let note = json!({"text": noise(500)});
        matches!(notes.insert_one(&note).await, Err(Error::DiskFull { .. }))
    };
    eventually(cluster, "a full disk", is_refused).await;
}

/// The first attempt was applied, but its answer was lost. After that no node can answer, so the
/// outcome is unknown.
#[tokio::test(start_paused = true)]
async fn an_answer_is_lost_and_then_the_masters_are_away_while_the_worker_restarts() {
    let cluster = one_and_one(301).await;
    let (client, replies) = lossy_client(&cluster, 1);
    let notes = client.with_timeout(Duration::from_secs(9)).database("notes");
    notes.insert_one(&json!({"_id": "first"})).await.expect("inserts");

    replies.lose_next();
    let insert = async move { notes.insert_one(&json!({"_id": "second"})).await };
    let insert = cluster.env().spawn(insert);
    replies.wait_until_lost(&cluster).await;

    cluster.crash("master-1").await.expect("crashes");
    cluster.crash("worker-1").await.expect("crashes");
    cluster.restart("worker-1").await.expect("restarts");
    replies.report_loss();

    let error = insert.await.expect("does not panic").expect_err("no node can answer");

    cluster.restart("master-1").await.expect("restarts");
    let count = cluster.client().database("notes").count_all().await.expect("counts").count;
    assert_eq!((count, error.outcome()), (2, Outcome::Unknown), "{error}");
}

/// The first attempt was applied, but its answer was lost. The retry gets the first answer,
/// although the worker's disk is now too full for inserts.
#[tokio::test(start_paused = true)]
async fn an_answer_is_lost_and_then_the_disk_gets_nearly_full() {
    let cluster = one_and_one(302).await;
    let (client, replies) = lossy_client(&cluster, 1);
    let notes = client.database("notes");

    replies.lose_next();
    let insert = async move { notes.insert_one(&json!({"_id": "first"})).await };
    let insert = cluster.env().spawn(insert);
    replies.wait_until_lost(&cluster).await;

    fill_disk(&cluster).await;
    replies.report_loss();

    let inserted = insert.await.expect("does not panic");
    assert_eq!(inserted.expect("the first answer is found again").version, 1);
}

/// A write with an idempotency key gets its first answer again, although the worker's disk is now
/// too full for inserts. A write with an unknown key is refused.
#[tokio::test(start_paused = true)]
async fn a_named_write_is_answered_as_at_first_though_the_disk_is_nearly_full() {
    let cluster = one_and_one(303).await;
    let insert = |client: Client, id: &'static str| async move {
        client.database("notes").insert_one(&json!({"_id": id})).await
    };
    let first = insert(cluster.new_client().named(named(false)), "first").await.expect("inserts");

    fill_disk(&cluster).await;
    let again = insert(cluster.new_client().named(named(true)), "first").await;
    assert_eq!(again.expect("it is remembered").version, first.version);

    // If the worker does not know the key, only the caller knows whether it was sent before.
    let other = |retry| NamedRequest::new("never-arrived", retry).expect("a name");
    let error = insert(cluster.new_client().named(other(true)), "other").await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    let error = insert(cluster.new_client().named(other(false)), "other").await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
}

/// Databases are created and deleted although no shard answers. The masters have decided, and
/// finish the work when the shards are available again, so the outcome is unknown.
#[tokio::test(start_paused = true)]
async fn databases_are_created_and_deleted_while_no_shard_answers() {
    let cluster = one_and_one(304).await;

    cluster.crash("worker-1").await.expect("crashes");
    let client = cluster.new_client().with_timeout(Duration::from_secs(5));
    let created = client.create_database("later").await.expect_err("no shard answers");
    let deleted = client.delete_database("notes").await.expect_err("no shard answers");

    cluster.restart("worker-1").await.expect("restarts");
    let client = cluster.client();
    eventually(&cluster, "the end of both changes", || async {
        let names = client.list_databases().await.expect("lists").into_iter();
        names.map(|database| database.info.name).eq(["later"])
    })
    .await;

    assert_eq!(created.outcome(), Outcome::Unknown, "{created}");
    assert_eq!(deleted.outcome(), Outcome::Unknown, "{deleted}");
}

/// The removal of a worker is applied, but its answer is lost. Such a command has no request id, so
/// its second attempt finds no worker. The outcome is unknown.
#[tokio::test(start_paused = true)]
async fn the_answer_to_the_removal_of_a_worker_is_lost() {
    let cluster = Cluster::builder().masters(3).workers(3).replicas(3).shards(1).seed(305);
    let cluster = cluster.start().await.expect("starts");
    cluster.add_worker("spare").await.expect("joins");

    let (client, replies) = lossy_client(&cluster, 3);
    let is_known = |name: &'static str| {
        let client = client.clone();
        async move {
            let workers = client.workers().await.expect("lists");
            workers.iter().any(|worker| worker.name == name)
        }
    };
    eventually(&cluster, "the spare worker", || is_known("spare")).await;

    cluster.crash("spare").await.expect("crashes");

    replies.lose_next();
    let remover = client.clone();
    let removal = cluster.env().spawn(async move { remover.remove_worker("spare").await });
    replies.wait_until_lost(&cluster).await;
    replies.report_loss();

    let error = removal.await.expect("does not panic").expect_err("it is gone already");
    assert!(!is_known("spare").await, "the first attempt has removed it");
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    assert!(error.is_not_found(), "{error}");
}

/// Inserts documents and returns one from each of the two workers.
async fn one_on_each(cluster: &Cluster) -> BTreeMap<String, DocumentId> {
    let notes = cluster.client().create_database("notes").shards(8).await.expect("creates");
    let inserted = notes.insert_many((0..80).map(|n| json!({"n": n}))).await.expect("inserts");
    let shards = cluster.client().shards().await.expect("lists");
    let on_worker = |inserted: Inserted| {
        (shards[inserted.shard.0 as usize].replicas[0].to_string(), inserted.id)
    };
    inserted.into_iter().map(on_worker).collect()
}

/// Two shards have documents to change. One has changed nothing, and the other does not answer
/// after it has perhaps changed something. The outcome is unknown.
#[tokio::test(start_paused = true)]
async fn update_many_is_uncertain_if_one_of_two_shards_does_not_answer() {
    let builder = Cluster::builder().masters(1).workers(2).replicas(1).shards(8).seed(306);
    let cluster = builder.start().await.expect("starts");
    let ids = one_on_each(&cluster).await;
    let ids: Vec<_> = ids.values().map(|id| format!("'{id}'")).collect();
    let both = format!("lambda d: d['_id'] in [{}]", ids.join(", "));
    assert_eq!(ids.len(), 2, "each worker has some shards");

    for (gone, silent) in [("worker-1", "worker-2"), ("worker-2", "worker-1")] {
        let (client, replies) = lossy_client(&cluster, 1);
        let notes = client.with_timeout(Duration::from_secs(5)).database("notes");
        notes.count_all().await.expect("every shard answers");

        cluster.crash(gone).await.expect("crashes");
        replies.lose_next();

        let both = both.clone();
        let update = async move { notes.update_many(both, &json!({"m": 1})).await };
        let update = cluster.env().spawn(update);
        replies.wait_until_lost(&cluster).await;

        cluster.crash(silent).await.expect("crashes");
        replies.report_loss();

        let error = update.await.expect("does not panic").expect_err("no shard answers");
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");

        cluster.restart(gone).await.expect("restarts");
        cluster.restart(silent).await.expect("restarts");
        cluster.settle(TIMEOUT).await.expect("settles");
    }
}
