//! Proves that a wall clock that was wrong for a while has no lasting effect. Documents get the
//! current time of the leader's clock, and leases last as long as the client asked for.

use std::time::Duration;

use psdb_core::{Cluster, Database, Error};
use serde_json::json;

use crate::{TIMEOUT, eventually, leading_master, three_and_three};

const YEAR: Duration = Duration::from_hours(365 * 24);

pub(crate) async fn set_clocks_ahead(cluster: &Cluster, by: Duration) {
    for node in cluster.nodes().await {
        cluster.set_clock_ahead(&node.name, by).await.expect("exists");
    }
}

/// Stops all nodes until their clocks are ahead `by` this time. For them that time has passed.
pub(crate) async fn stop_until_ahead(cluster: &Cluster, by: Duration) {
    cluster.crash_all().await;
    set_clocks_ahead(cluster, by).await;
    for node in cluster.nodes().await {
        cluster.restart(&node.name).await.expect("restarts");
    }
    cluster.settle(TIMEOUT).await.expect("settles");
}

/// How many milliseconds the time of a new document is ahead of the true time.
async fn dated_ahead(cluster: &Cluster, notes: &Database) -> u64 {
    let note = notes.insert_one(&json!({})).await.expect("inserts");
    let document = notes.get(&note.id).await.expect("answers").expect("is there");
    document.created_at().as_millis().saturating_sub(cluster.env().now().as_millis())
}

/// The clocks are a year ahead and then correct again. New documents then get the correct time.
#[tokio::test(start_paused = true)]
async fn documents_get_the_current_time_of_the_clock() {
    let cluster = three_and_three(210).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(1).await.expect("creates");
    // Try until all replicas follow the newest rules.
    eventually(&cluster, "a date of today after one of next year", || async {
        set_clocks_ahead(&cluster, YEAR).await;
        let wrong = dated_ahead(&cluster, &notes).await;
        set_clocks_ahead(&cluster, Duration::ZERO).await;
        let right = dated_ahead(&cluster, &notes).await;
        wrong >= YEAR.as_millis() as u64 && right < 1_000
    })
    .await;
}

/// A lease is measured by elapsed time. Clocks that are set ahead or back neither end it nor extend
/// it.
#[tokio::test(start_paused = true)]
async fn a_lease_lasts_as_long_as_the_client_asked_for_whatever_the_clocks_show() {
    let cluster = three_and_three(211).shards(1).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    // Wait until all masters have agreed on the newest rules.
    cluster.env().sleep(Duration::from_secs(5)).await;
    let client = cluster.client();

    // A lease from the time of the wrong clock still ends after its two seconds.
    set_clocks_ahead(&cluster, YEAR).await;
    let short = client.lock("short").ttl(Duration::from_secs(2));
    let lost = short.acquire().await.expect("is free");
    set_clocks_ahead(&cluster, Duration::ZERO).await;
    cluster.env().sleep(Duration::from_secs(3)).await;
    let next = short.acquire().await.expect("it is over");
    assert!(next.token() > lost.token());

    // A clock that is set ahead does not end a lease, and neither does the next leading master.
    let long = client.lock("long").ttl(Duration::from_mins(1));
    let held = long.acquire().await.expect("is free");
    for step in 1..=3_u32 {
        set_clocks_ahead(&cluster, Duration::from_hours(1) * step).await;
        cluster.env().sleep(Duration::from_secs(5)).await;
        let refused = long.acquire().await.expect_err("it is held");
        assert!(matches!(refused, Error::LockHeld { .. }), "{refused}");

        let leader = leading_master(&cluster).await;
        cluster.crash(&leader).await.expect("crashes");
        cluster.restart(&leader).await.expect("restarts");
    }

    let shown = client.locks().await.expect("answers");
    let shown = shown.iter().find(|lock| lock.name == "long").expect("is held");
    let ends_in = shown.expires_at.as_millis() - held.expires_at().as_millis();
    assert!(ends_in >= 2 * 3_600_000, "the date follows the clock: {ends_in} ms later");

    // The lease ends after its minute.
    cluster.env().sleep(Duration::from_secs(70)).await;
    let _next = long.acquire().await.expect("it is over");
}

/// The status names a node whose clock differs from the others by two minutes, also if this is the
/// leading master.
#[tokio::test(start_paused = true)]
async fn a_node_whose_clock_differs_from_the_others_is_named() {
    let cluster = three_and_three(212).shards(1).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    let client = cluster.client();

    let problems = || async {
        let status = client.status().await.expect("the masters answer");
        status.problems.iter().map(ToString::to_string).collect::<Vec<_>>()
    };

    cluster.env().sleep(Duration::from_secs(10)).await;
    assert_eq!(problems().await, [""; 0]);

    // Test also the leading master, which compares the clocks.
    for node in ["worker-2".to_owned(), leading_master(&cluster).await] {
        cluster.set_clock_ahead(&node, Duration::from_mins(2)).await.expect("exists");
        let expected =
            format!("node '{node}': its clock is 120 s ahead of the others: set it right");
        eventually(&cluster, "the wrong clock", || async {
            problems().await == [expected.clone()]
        })
        .await;

        // The node itself knows the difference too, for its log and its metrics.
        let ahead = cluster.clock_ahead_millis(&node).await.expect("exists");
        assert!((119_000..=121_000).contains(&ahead), "{node}: {ahead} ms");

        cluster.set_clock_ahead(&node, Duration::ZERO).await.expect("exists");
        eventually(&cluster, "no wrong clock", || async { problems().await.is_empty() }).await;
    }
}
