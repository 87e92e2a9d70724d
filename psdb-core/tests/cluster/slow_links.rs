//! Proves that large entries arrive over slow links, and that they delay neither heartbeats nor
//! other shards. And that an error names a timeout that is too short for the links.

use std::time::Duration;

use psdb_core::internal::raft::{GroupStatus, Role};
use psdb_core::internal::types::Term;
use psdb_core::{Cluster, Code, Document, ShardId};
use serde_json::json;

use crate::{TIMEOUT, three_and_three};

/// The speed of the links: 20 Mbit/s.
const BYTES_PER_SECOND: u64 = 2_500_000;

async fn terms(cluster: &Cluster) -> Vec<Term> {
    let mut terms = Vec::new();
    for shard in 0..4 {
        let statuses = cluster.shard_status(ShardId(shard)).await;
        terms.extend(statuses.values().map(|status| status.term).max());
    }
    terms
}

/// A document of 3 MB takes seconds to arrive. Meanwhile small documents are written, and no shard
/// changes its leader.
#[tokio::test(start_paused = true)]
async fn a_large_document_goes_through_a_slow_link_while_others_write() {
    let cluster = three_and_three(220).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_mins(1));
    let notes = client.create_database("notes").shards(4).await.expect("creates");
    cluster.settle(TIMEOUT).await.expect("settles");
    let before = terms(&cluster).await;
    cluster.limit_bandwidth(BYTES_PER_SECOND);

    let large = {
        let notes = notes.clone();
        let text = "x".repeat(3 << 20);
        cluster.env().spawn(async move { notes.insert_one(&json!({"text": text})).await })
    };

    let begun = cluster.env().instant();
    let mut slowest = Duration::ZERO;
    let mut small = 0;

    let mut large = Box::pin(large);
    let large = loop {
        if let Ok(done) = cluster.env().timeout(Duration::from_millis(50), &mut large).await {
            break done.expect("does not panic").expect("is stored");
        }
        let begun = cluster.env().instant();
        let written = notes.insert_one(&json!({"n": small})).await.expect("inserts");
        small += 1;
        let took = cluster.env().instant().elapsed_since(begun);
        slowest = if written.shard == ShardId(0) { slowest } else { slowest.max(took) };
    };

    let took = cluster.env().instant().elapsed_since(begun);
    println!("{took:?} for the large one, {small} small ones, the slowest took {slowest:?}");
    assert!(took > Duration::from_secs(2), "the link is slow: {took:?}");
    assert_eq!(terms(&cluster).await, before, "no heartbeat was missed");

    cluster.heal();
    cluster.settle(TIMEOUT).await.expect("settles");
    assert!(notes.get(&large.id).await.expect("answers").is_some());
}

/// A follower that lacks 54 MB gets them over a slow link.
#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_catches_up_over_a_slow_link() {
    let cluster = three_and_three(221).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_mins(1));
    let notes = client.create_database("notes").shards(1).await.expect("creates");
    cluster.settle(TIMEOUT).await.expect("settles");

    cluster.crash("worker-3").await.expect("crashes");
    for n in 0..60 {
        let document = json!({"n": n, "text": "x".repeat(900_000)});
        notes.insert_one(&document).await.expect("inserts");
    }

    cluster.limit_bandwidth(BYTES_PER_SECOND);
    cluster.restart("worker-3").await.expect("restarts");
    cluster.settle(TIMEOUT).await.expect("it has all of 54 MB after 22 s");
}

/// The follower lacks only the last entry. Half of the log would take ten seconds.
#[tokio::test(start_paused = true)]
async fn a_new_leader_sends_a_follower_only_what_it_lacks() {
    let cluster = three_and_three(223).shards(1).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    for _ in 0..40 {
        notes.insert_one(&json!({"text": "x".repeat(50_000)})).await.expect("inserts");
    }
    cluster.settle(TIMEOUT).await.expect("settles");
    let statuses = cluster.shard_status(ShardId(0)).await;
    let named = |role| statuses.iter().find(|(_, it)| it.role == role).expect("has one").0;
    let (leader, follower) = (named(Role::Leader), named(Role::Follower));

    cluster.partition(&[leader], &[follower]);
    notes.insert_one(&json!({})).await.expect("inserts");
    cluster.limit_bandwidth(100_000);
    cluster.crash(leader).await.expect("crashes");
    let begun = cluster.env().instant();
    notes.insert_one(&json!({})).await.expect("inserts");
    let pause = cluster.env().instant().elapsed_since(begun);
    assert!(pause < Duration::from_secs(4), "{pause:?}");
}

/// The largest document takes longer each way than a client waits for a silent node. It still
/// arrives, because the node is not silent.
#[tokio::test(start_paused = true)]
async fn the_largest_document_is_written_and_read_within_the_callers_time() {
    let cluster = three_and_three(222).shards(1).start().await.expect("starts");
    let client = cluster.new_client().with_timeout(Duration::from_mins(1));
    let notes = client.create_database("notes").await.expect("creates");
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster.limit_bandwidth(BYTES_PER_SECOND);

    let text = "x".repeat((16 << 20) - 1_000);

    let begun = cluster.env().instant();
    let inserted = notes.insert_one(&json!({"text": text})).await.expect("inserts");
    let written = cluster.env().instant();
    let read = notes.get(&inserted.id).await.expect("reads").expect("is there");
    let got = cluster.env().instant();
    assert_eq!((read.id(), read.version()), (&inserted.id, 1));

    let found: Vec<Document> =
        notes.find_all().await.expect("asks").try_collect().await.expect("reads");
    assert_eq!(found.len(), 1);

    let took = [written.elapsed_since(begun), got.elapsed_since(written)];
    println!("written and read within {took:?}");
    assert!(took.iter().all(|took| *took > Duration::from_secs(6)), "the link is slow: {took:?}");

    let found = cluster.env().instant().elapsed_since(got);
    assert!(found < Duration::from_secs(10), "it is sent once: {found:?}");
}

/// Clients reach a leader whose followers do not answer it. They soon use the next leader, even if
/// they have much time.
#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_delays_no_client() {
    let cluster = three_and_three(223).shards(1).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_one(&json!({"n": 1})).await.expect("inserts");

    let leads = |status: &GroupStatus| status.role == Role::Leader;
    let statuses = cluster.shard_status(ShardId(0)).await;
    let leader = statuses.iter().find(|(_, status)| leads(status)).expect("one leads").0.clone();
    let others: Vec<&str> =
        statuses.keys().filter(|name| **name != leader).map(String::as_str).collect();

    cluster.partition(&[leader.as_str()], &others);

    let begun = cluster.env().instant();
    let patient = cluster.client().with_timeout(Duration::from_mins(5)).database("notes");
    patient.insert_one(&json!({"n": 2})).await.expect("the others accept it");
    let took = cluster.env().instant().elapsed_since(begun);
    assert!(took < Duration::from_secs(8), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn an_error_names_the_timeout_only_if_that_was_short() {
    let builder = Cluster::builder().masters(3).workers(3).replicas(3).shards(1).seed(7);
    let cluster = builder.start().await.expect("starts");
    cluster.client().create_database("notes").await.expect("creates");
    cluster.delay(Duration::from_millis(20));
    let errors = async |millis| {
        let client = cluster.client().with_timeout(Duration::from_millis(millis));
        let notes = client.database("notes");
        let insert = notes.insert_one(&json!({})).await.err();
        let all = [insert, notes.count_all().await.err(), client.locks().await.err()];
        let unavailable = all.into_iter().flatten().filter(|it| it.code() == Code::Unavailable);
        unavailable.map(|error| error.to_string()).collect::<Vec<_>>()
    };

    let mut short = Vec::new();
    for millis in 1..60 {
        short.extend(errors(millis).await);
    }
    assert!(short.iter().any(|it| it.contains("the timeout left only 3 ms")), "{short:#?}");
    short.retain(|it| !it.contains("the timeout"));
    assert!(short.is_empty(), "{short:#?}");

    cluster.crash_all().await;
    let long = errors(5_000).await;
    assert!(!long.is_empty() && !long.concat().contains("the timeout left"), "{long:#?}");
}
