//! Proves that `now` is the client's time, once for each request: on all shards, on all pages, in
//! transactions, and in a write that is repeated with its idempotency key.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use psdb_core::client::NamedRequest;
use psdb_core::{Cluster, Database, Document, Value};
use serde_json::json;

use crate::three_and_three;

const MILLIS: &str = "round(now.timestamp() * 1000)";
const MINUTE: Duration = Duration::from_mins(1);

fn millis(cluster: &Cluster) -> u64 {
    cluster.env().now().as_millis()
}

/// A cluster with slow links, and one event in each of the last 200 days.
async fn events(seed: u64) -> (Cluster, Database) {
    let cluster = three_and_three(seed).start().await.expect("starts");
    let creating = cluster.client().create_database("events").index("t").shards(4);
    let events = creating.await.expect("creates");
    let now = millis(&cluster);
    let event = |n: u64| json!({"_id": format!("e{n}"), "t": now - n * 86_400_000});
    events.insert_all((0..200).map(event)).await.expect("inserts");
    cluster.delay(Duration::from_millis(3));
    (cluster, events)
}

#[tokio::test(start_paused = true)]
async fn all_shards_and_pages_have_the_time_of_the_request() {
    let (cluster, events) = events(3_401).await;
    let recent = "lambda d: d['t'] >= (now - timedelta(days=7)).timestamp() * 1000";
    let plan = events.find(recent).explain().await.expect("explains").to_string();
    assert!(plan.contains("index t where t >= "), "{plan}");
    assert_eq!(events.count(recent).await.expect("counts").count, 7);

    let asked = Value::from(millis(&cluster));
    let query = || events.find(recent).select(format!("lambda d: {MILLIS}")).page_size(4);
    let first = query().await.expect("the first page");
    cluster.env().sleep(MINUTE).await;
    let second = query().after(first.next_token).await.expect("the second page");
    assert_eq!([first.results, second.results].concat(), vec![asked; 7]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_write_is_the_same_write_at_a_later_time() {
    let (cluster, events) = events(3_402).await;
    let patch = format!("lambda d: {{'seen': {MILLIS}}}");
    for (call, id) in ["one", "many", "first"].into_iter().zip(["e1", "e2", "e3"]) {
        let filter = format!("lambda d: d['_id'] == '{id}' and d['t'] < {MILLIS}");
        let asked = millis(&cluster);
        for is_retry in [false, true] {
            let key = NamedRequest::new(call, is_retry).expect("a name");
            let events = cluster.client().named(key).database("events");
            let written = match call {
                "one" => events.update_one(&id.into(), patch.as_str()).await.map(drop),
                "many" => events.update_many(&filter, patch.as_str()).await.map(drop),
                _ => events.find_one_and_update(&filter, patch.as_str()).await.map(drop),
            };
            written.expect(call);
            cluster.env().sleep(MINUTE).await;
        }
        let once = format!("lambda d: d.get('seen') == {asked} and d['_version'] == 2");
        assert_eq!(events.count(once).await.expect("counts").count, 1, "{call}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_filter_with_now_conflicts_only_with_what_it_matches() {
    let (cluster, events) = events(3_403).await;
    let client = cluster.client();
    let future = format!("lambda d: d['t'] > {MILLIS}");
    for (t, expected) in [(0, 1), (2 * millis(&cluster), 2)] {
        let runs = AtomicU32::new(0);
        let transaction = client.transaction(async |tx| {
            events.within(&tx).update_many(&future, "lambda d: {'seen': now}").await?;
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                events.insert_one(&json!({"t": t})).await?;
            }
            events.within(&tx).insert_one(&json!({"t": 0})).await
        });
        transaction.await.expect("commits");
        assert_eq!(runs.into_inner(), expected);
    }
    let seen = events.find("lambda d: datetime.fromisoformat(d['seen']) < now").await;
    let seen: Vec<Document> = seen.expect("finds").try_collect().await.expect("reads");
    assert_eq!(seen.len(), 1);
}
