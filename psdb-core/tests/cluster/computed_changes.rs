//! Proves that changes which the database computes lose nothing and are applied once, whichever
//! clients write at the same time, whichever node crashes, and however often they are sent.
//!
//! **See also:** `claims` for idempotency keys, `conditions` for ids that are inserted again.

use std::collections::BTreeSet;

use psdb_core::cluster::invariants::Invariants;
use psdb_core::{Database, DocumentId, Error, Outcome};
use serde_json::json;

use crate::support::lost_replies::lossy_client;
use crate::support::writers::DELAY;
use crate::{TIMEOUT, eventually, heal_and_check, three_and_three};

const COUNT: &str = "lambda d: {'n': d['n'] + 1}";

/// Many tasks count up one document while others change another field of it, and the network loses
/// and repeats messages. Each acknowledged count is in the result.
#[tokio::test(start_paused = true)]
async fn no_count_is_lost() {
    let cluster = three_and_three(31).shards(1).start().await.expect("starts");
    let counters = cluster.client().create_database("counters").await.expect("creates");
    let id = DocumentId::from("c");
    counters.insert_one(&json!({"_id": "c", "n": 0})).await.expect("inserts");
    cluster.delay(DELAY);
    cluster.drop_percent(5);
    cluster.duplicate_percent(20);

    let tasks: Vec<_> = (0..12)
        .map(|task| {
            let counters = cluster.new_client().database("counters");
            let id = id.clone();
            cluster.env().spawn(async move {
                let (mut counted, mut uncertain) = (0, 0);
                for n in 0..15 {
                    if task % 4 == 0 {
                        let _seen = counters.update_one(&id, &json!({"seen": n})).await;
                        continue;
                    }
                    match counters.update_one(&id, COUNT).await {
                        Ok(_) => counted += 1,
                        Err(error) if error.outcome() == Outcome::Unknown => uncertain += 1,
                        Err(_not_applied) => {}
                    }
                }
                (counted, uncertain)
            })
        })
        .collect();
    let some = || async {
        let counter = counters.get(&id).await.ok().flatten();
        counter.is_some_and(|counter| counter.version() > 30)
    };
    eventually(&cluster, "some counts", some).await;
    cluster.crash("worker-1").await.expect("crashes");

    let (mut counted, mut uncertain) = (0, 0);
    for task in tasks {
        let (certain, perhaps) = task.await.expect("does not panic");
        counted += certain;
        uncertain += perhaps;
    }
    heal_and_check(&cluster, &mut Invariants::default()).await;

    let counter = counters.get(&id).await.expect("reads").expect("is there");
    let n: u64 = counter.get("n").expect("a number").to_json().parse().expect("a number");
    assert!((counted..=counted + uncertain).contains(&n), "{n}: {counted} + {uncertain}");
    assert!(counted >= 100, "only {counted} of 135 counts were acknowledged");
}

/// Clients that claim jobs at the same time get different ones, until none is left.
#[tokio::test(start_paused = true)]
async fn every_job_is_claimed_once() {
    let cluster = three_and_three(32).start().await.expect("starts");
    let jobs = cluster.client().create_database("jobs").shards(4).await.expect("creates");
    let all = (0..60).map(|n| json!({"_id": format!("job-{n:02}"), "at": n, "state": "new"}));
    jobs.insert_many(all).await.expect("inserted");

    let tasks: Vec<_> = (0..8)
        .map(|worker| {
            let jobs = cluster.new_client().database("jobs");
            cluster.env().spawn(async move {
                let mut claimed = Vec::new();
                loop {
                    let claim = jobs
                        .find_one_and_update(
                            "lambda d: d['state'] == 'new'",
                            "lambda d: {'state': 'taken', 'by': worker}",
                        )
                        .sort("lambda d: d['at']")
                        .bind("worker", &worker);
                    match claim.await.expect("answers") {
                        Some(job) => claimed.push(job.id().as_str().to_owned()),
                        None => return claimed,
                    }
                }
            })
        })
        .collect();

    let mut claimed = Vec::new();
    for task in tasks {
        claimed.extend(task.await.expect("does not panic"));
    }
    assert_eq!(claimed.len(), 60);
    assert_eq!(claimed.into_iter().collect::<BTreeSet<_>>().len(), 60, "one was claimed twice");
}

/// The reply to a computed change is lost. The client sends it again by itself, and it is applied
/// once.
#[tokio::test(start_paused = true)]
async fn a_lost_reply_counts_once() {
    let cluster = three_and_three(34).start().await.expect("starts");
    let counters = cluster.client().create_database("counters").await.expect("creates");
    let id = counters.insert_one(&json!({"n": 0})).await.expect("inserts").id;

    let (client, replies) = lossy_client(&cluster, 3);
    let lossy = client.database("counters");
    counters.update_one(&id, COUNT).await.expect("counts");
    replies.lose_next();
    let counting = {
        let id = id.clone();
        cluster.env().spawn(async move { lossy.update_one(&id, COUNT).returning_new().await })
    };
    replies.wait_until_lost(&cluster).await;
    replies.report_loss();
    let counted = counting.await.expect("does not panic").expect("it is answered");
    assert_eq!((counted.version(), counted.get("n")), (3, Some(2.into())));
    cluster.settle(TIMEOUT).await.expect("settles");
}

/// A claim finds nothing, and one of its messages arrives later. The message claims nothing,
/// because no client would learn of it.
#[tokio::test(start_paused = true)]
async fn a_late_message_claims_nothing() {
    let cluster = three_and_three(36).shards(1).start().await.expect("starts");
    let jobs = cluster.client().create_database("jobs").await.expect("creates");
    jobs.insert_one(&json!({"_id": "a", "state": "new"})).await.expect("inserts");

    let claim = |jobs: Database| async move {
        let filter = "lambda d: d['state'] == 'new'";
        jobs.find_one_and_update(filter, &json!({"state": "taken"})).await.expect("answers")
    };
    let (client, replies) = lossy_client(&cluster, 3);
    replies.delay_next();
    let claiming = cluster.env().spawn(claim(client.database("jobs")));
    replies.wait_until_lost(&cluster).await;
    assert!(claim(jobs.clone()).await.is_some());
    replies.report_loss();
    assert!(claiming.await.expect("does not panic").is_none());

    jobs.insert_one(&json!({"_id": "b", "state": "new"})).await.expect("inserts");
    replies.deliver(&cluster).await;
    let left = jobs.count("lambda d: d['state'] == 'new'").await.expect("counts");
    assert_eq!(left.count, 1);
}

/// A lambda changes every matching document once, also those that others change meanwhile.
#[tokio::test(start_paused = true)]
async fn many_documents_are_computed_once() {
    let cluster = three_and_three(35).start().await.expect("starts");
    let items = cluster.client().create_database("items").shards(4).await.expect("creates");
    let all = (0..500).map(|n| json!({"_id": format!("{n:03}"), "n": n}));
    items.insert_many(all).await.expect("inserted");
    items.insert_one(&json!({"n": "text"})).await.expect("inserts");

    let other = cluster.new_client().database("items");
    let touching = cluster.env().spawn(async move {
        for n in 0..100 {
            let id = DocumentId::from(format!("{:03}", n * 5));
            other.update_one(&id, &json!({"seen": true})).await.expect("updates");
        }
    });
    let add = "lambda d: {'m': d.get('m', 0) + d['n'] + 1000}";
    let done = items.skip_errors().update_many("lambda d: True", add).await.expect("updates");
    touching.await.expect("does not panic");

    assert_eq!((done.modified, done.skipped.count), (500, 1), "{done:?}");
    let right = items.count("lambda d: d['m'] == d['n'] + 1000").await.expect("counts");
    assert_eq!(right.count, 500);
}

/// A JSON value that is a string does not run, whichever method gets it.
#[tokio::test(start_paused = true)]
async fn a_json_string_is_no_lambda() {
    let cluster = three_and_three(38).shards(1).start().await.expect("starts");
    let counters = cluster.client().create_database("counters").await.expect("creates");
    let id = counters.insert_one(&json!({"n": 0})).await.expect("inserts").id;

    let (body, all) = (json!(COUNT), "lambda d: True");
    let typed = counters.typed::<serde_json::Value>();
    let refusals = [
        counters.update_one(&id, &body).await.err(),
        counters.update_one(&id, &body).upsert().returning_new().await.err(),
        counters.replace_one(&id, &body).await.err(),
        typed.replace(&id, &body).await.err(),
        counters.update_many(all, &body).await.err(),
        counters.find_one_and_update(all, &body).await.err(),
        counters.update_one_json(&id, &body.to_string()).await.err(),
        counters.update_many_json(all, COUNT).await.err(),
    ];
    for (at, refusal) in refusals.iter().enumerate() {
        assert!(matches!(refusal, Some(Error::InvalidDocument { .. })), "{at}: {refusal:?}");
    }

    let count = psdb_core::lambda(COUNT);
    counters.update_one(&id, &count).await.expect("counts");
    counters.replace_one(&id, &count).await.expect("counts");
    counters.update_many(all, &count).await.expect("counts");
    let counted = counters.find_one_and_update(all, &count).await.expect("counts");
    assert_eq!(counted.and_then(|counted| counted.get("n")), Some(4.into()));
}
