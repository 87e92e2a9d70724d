//! Proves that a query may compute for as long as its caller waits, that it is computed once, and
//! that a worker which is cut off meanwhile is detected within seconds. The tests delay the queries
//! in virtual time.

use std::time::Duration;

use psdb_core::client::{Count, Group};
use psdb_core::env::Task;
use psdb_core::{Client, Cluster, Database, Document, Error, Result};
use serde_json::json;

use crate::{TIMEOUT, eventually, three_and_three};

/// How long a query is delayed. This is longer than any request and than a client's usual timeout.
const QUERY_DELAY: Duration = Duration::from_mins(1);
/// How much longer a query may take because of its messages.
const MESSAGE_TIME: Duration = Duration::from_secs(2);
/// Within which time a client gives up a silent worker.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// Enough documents for several pages.
const DOCUMENTS: usize = 2_500;

/// A database on one shard, and a client that waits for ten minutes.
async fn patient(seed: u64) -> (Cluster, Client, Database) {
    let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
    let client = cluster.client_named("patient").with_timeout(Duration::from_mins(10));
    let notes = client.create_database("notes").await.expect("creates");

    let documents = (0..DOCUMENTS).map(|n| json!({"_id": format!("n{n:05}"), "n": n, "k": n % 7}));
    notes.insert_many(documents.collect::<Vec<_>>()).await.expect("inserted");

    cluster.settle(TIMEOUT).await.expect("settles");
    (cluster, client, notes)
}

async fn hold_up(cluster: &Cluster, by: Duration) {
    for worker in ["worker-1", "worker-2", "worker-3"] {
        cluster.hold_up_queries(worker, by).await.expect("the worker runs");
    }
}

async fn leader(client: &Client) -> String {
    let shards = client.shards().await.expect("answers");
    shards[0].leader.as_ref().expect("it has one").as_str().to_owned()
}

async fn nothing_is_left(cluster: &Cluster) {
    eventually(cluster, "the end of all queries", || async {
        let mut left = 0;
        for worker in ["worker-1", "worker-2", "worker-3"] {
            let (running, held) = cluster.queries(worker).await.expect("exists");
            left += running + held;
        }
        left == 0
    })
    .await;
}

/// Starts a count of all documents and returns while it is running, after 20 s.
async fn half_counted(cluster: &Cluster, notes: &Database) -> Task<Result<Count>> {
    let notes = notes.clone();
    let counting = cluster.env().spawn(async move { notes.count("lambda d: d['n'] >= 0").await });
    cluster.env().sleep(Duration::from_secs(20)).await;
    counting
}

/// Counts, groups, plans with figures and updates may take a minute if the caller waits that long.
/// None of them runs twice.
#[tokio::test(start_paused = true)]
async fn every_kind_of_query_may_take_as_long_as_its_caller_waits() {
    let (cluster, _, notes) = patient(101).await;
    hold_up(&cluster, QUERY_DELAY).await;
    let filter = "lambda d: d['n'] >= 0";
    for verb in ["count", "stale count", "group", "analyze", "update"] {
        let begun = cluster.env().instant();
        match verb {
            "count" => assert_eq!(notes.count(filter).await.expect(verb).count, DOCUMENTS as u64),
            "stale count" => {
                let max_age = Duration::from_secs(5);
                let counted = notes.stale_ok(max_age).count(Some(filter)).await.expect(verb);
                assert_eq!(counted.value.count, DOCUMENTS as u64);
                assert!(counted.age >= QUERY_DELAY, "what was counted is {:?} old", counted.age);
            }
            "group" => {
                let groups = notes.distinct("lambda d: d['k']").await.expect(verb);
                assert_eq!(groups.try_collect::<Vec<Group>>().await.expect(verb).len(), 7);
            }
            "analyze" => drop(notes.find(filter).analyze().await.expect(verb)),
            _ => {
                let one = notes.update_many("lambda d: d['n'] == 7", &json!({"a": 1})).await;
                assert_eq!(one.expect(verb).modified, 1);
            }
        }

        let took = cluster.env().instant().elapsed_since(begun);
        assert!(
            (QUERY_DELAY..QUERY_DELAY + MESSAGE_TIME).contains(&took),
            "{verb}: it took {took:?}"
        );
    }
    nothing_is_left(&cluster).await;
}

/// Each page of a result may take a minute if the caller waits that long.
#[tokio::test(start_paused = true)]
async fn every_page_may_take_as_long_as_its_caller_waits() {
    let (cluster, _, notes) = patient(102).await;
    hold_up(&cluster, QUERY_DELAY).await;
    for notes in [notes.find_all(), notes.stale_ok(TIMEOUT).find_all()] {
        let found: Vec<Document> = notes.await.expect("finds").try_collect().await.expect("reads");
        let ids: Vec<_> = found.iter().map(|document| document.id().as_str().to_owned()).collect();
        assert_eq!(ids, (0..DOCUMENTS).map(|n| format!("n{n:05}")).collect::<Vec<_>>());
    }
    nothing_is_left(&cluster).await;
}

/// A query ends with an error when the caller's time is over, and then stops on the workers too.
#[tokio::test(start_paused = true)]
async fn a_query_ends_when_its_callers_time_is_over() {
    let (cluster, client, _) = patient(103).await;
    hold_up(&cluster, QUERY_DELAY).await;

    let begun = cluster.env().instant();
    let hasty = client.with_timeout(Duration::from_secs(20)).database("notes");
    let late = hasty.count("lambda d: d['n'] > 3").await.expect_err("its time is over");
    assert!(matches!(late, Error::DeadlineExceeded { .. }), "{late}");
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took <= Duration::from_secs(20), "{took:?}");

    cluster.env().sleep(Duration::from_millis(100)).await;
    for worker in ["worker-1", "worker-2", "worker-3"] {
        assert_eq!(cluster.queries(worker).await.expect("exists"), (0, 0), "{worker}");
    }
}

/// Some messages between client and worker are lost. The query goes on and does not start again.
#[tokio::test(start_paused = true)]
async fn lost_messages_do_not_restart_a_query() {
    let (cluster, _, notes) = patient(104).await;
    hold_up(&cluster, QUERY_DELAY).await;
    cluster.drop_percent(5);
    let begun = cluster.env().instant();
    assert_eq!(notes.count("lambda d: d['n'] >= 0").await.expect("counts").count, DOCUMENTS as u64);
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < QUERY_DELAY + SILENCE_LIMIT, "it took {took:?}");
}

/// A worker that stops answering is given up within seconds. A count starts again on another
/// worker. A cursor fails, because only its own worker has the other pages.
#[tokio::test(start_paused = true)]
async fn a_silent_worker_is_given_up_soon_and_another_one_answers() {
    let (cluster, client, notes) = patient(105).await;
    hold_up(&cluster, QUERY_DELAY).await;
    let begun = cluster.env().instant();
    let counting = half_counted(&cluster, &notes).await;
    let silent = leader(&client).await;
    cluster.pause(&silent).await.expect("exists");

    let counted = counting.await.expect("does not panic").expect("another worker answers");
    assert_eq!(counted.count, DOCUMENTS as u64);
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < Duration::from_secs(20) + SILENCE_LIMIT + QUERY_DELAY, "it took {took:?}");

    // The other pages of a cursor are only on the worker that began the query.
    cluster.heal();
    cluster.settle(TIMEOUT).await.expect("settles");
    hold_up(&cluster, Duration::ZERO).await;

    let mut found = notes.find_all().await.expect("finds");
    cluster.pause(&leader(&client).await).await.expect("exists");
    let begun = cluster.env().instant();
    let error = loop {
        match found.next().await.expect("there are more pages") {
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(error.is_unavailable() && error.to_string().contains("shard 0"), "{error}");
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < SILENCE_LIMIT, "it took {took:?}");
}

/// A worker crashes while it computes a query. The query starts again and returns the right result.
#[tokio::test(start_paused = true)]
async fn a_query_survives_the_crash_of_its_worker() {
    let (cluster, client, notes) = patient(108).await;
    hold_up(&cluster, QUERY_DELAY).await;
    let counting = half_counted(&cluster, &notes).await;
    let leader = leader(&client).await;

    let crashed = cluster.env().instant();
    cluster.crash(&leader).await.expect("exists");
    cluster.restart(&leader).await.expect("restarts");

    let counted = counting.await.expect("does not panic").expect("it starts again");
    assert_eq!(counted.count, DOCUMENTS as u64);
    let took = cluster.env().instant().elapsed_since(crashed);
    assert!(took < SILENCE_LIMIT + QUERY_DELAY, "it took {took:?}");
    nothing_is_left(&cluster).await;
}

/// Another worker becomes leader while the old one computes a query. The old one finishes the query
/// and returns the other pages of a cursor.
#[tokio::test(start_paused = true)]
async fn a_query_goes_on_at_its_worker_when_another_worker_leads() {
    let (cluster, client, notes) = patient(106).await;
    let mut pages = notes.find_all().await.expect("finds");
    hold_up(&cluster, QUERY_DELAY).await;
    let begun = cluster.env().instant();
    let counting = half_counted(&cluster, &notes).await;

    let old = leader(&client).await;
    let others = ["worker-1", "worker-2", "worker-3"].into_iter().filter(|name| *name != old);
    cluster.partition(&[&old], &others.collect::<Vec<_>>());
    let moved = || async { leader(&client).await != old };
    eventually(&cluster, "another leader", moved).await;

    // With this write the client learns which worker leads.
    notes.insert_one(&json!({"n": -1})).await.expect("inserts");

    let counted = counting.await.expect("does not panic").expect("counts");
    assert_eq!(counted.count, DOCUMENTS as u64);
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < QUERY_DELAY + MESSAGE_TIME, "it took {took:?}");

    let mut read = 0;
    while let Some(document) = pages.next().await {
        document.expect("the old leader still has the rest");
        read += 1;
    }
    assert_eq!(read, DOCUMENTS);
}

/// A client disappears without a message. Its query still stops on the worker.
#[tokio::test(start_paused = true)]
async fn a_query_whose_client_has_disappeared_stops() {
    let (cluster, _, notes) = patient(107).await;
    hold_up(&cluster, Duration::from_hours(1)).await;
    let counting =
        cluster.env().spawn(async move { notes.count("lambda d: d['n'] >= 0").await.map(drop) });

    cluster.env().sleep(Duration::from_secs(20)).await;

    cluster.partition(&["patient"], &["worker-1", "worker-2", "worker-3"]);
    drop(counting);
    nothing_is_left(&cluster).await;
}
