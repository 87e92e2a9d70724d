//! Proves that a write which is sent again within an hour is applied once, whatever other clients
//! wrote meanwhile. Later, when the shard has forgotten it, it is refused with an unknown outcome.

use std::time::Duration;

use psdb_core::client::{Inserted, NamedRequest};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Cluster, Code, DocumentId, Error, Outcome, Result, ShardId};
use serde_json::json;

use crate::clocks::{set_clocks_ahead, stop_until_ahead};
use crate::support::lost_replies::lossy_client;
use crate::{TIMEOUT, three_and_three};

/// One shard that keeps two clients in memory, and a document of version 1.
async fn forgetful(seed: u64) -> (Cluster, DocumentId) {
    let raft = RaftConfig { sessions: 2, ..RaftConfig::default() };
    let cluster = three_and_three(seed).shards(1).raft(raft).start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    // Wait until all replicas have agreed on the newest rules.
    cluster.env().sleep(Duration::from_secs(5)).await;
    let counters = cluster.client().create_database("counters").await.expect("creates");
    let id = counters.insert_one(&json!({"n": 0})).await.expect("inserts").id;
    (cluster, id)
}

async fn write_by_others(cluster: &Cluster) {
    for n in 0..3 {
        let others = cluster.new_client().database("counters");
        others.insert_one(&json!({"other": n})).await.expect("inserts");
    }
}

/// Other clients write every five minutes, for `minutes` minutes.
async fn write_for(cluster: &Cluster, minutes: u64, begun: u64) {
    for minute in (begun..=begun + minutes).step_by(5) {
        stop_until_ahead(cluster, Duration::from_mins(minute)).await;
        write_by_others(cluster).await;
    }
}

async fn version(cluster: &Cluster, id: &DocumentId) -> u64 {
    let document = cluster.client().database("counters").get(id).await.expect("reads");
    document.expect("is there").version()
}

/// The answer to a write is lost, and the shard forgets the write. A retry is refused with an
/// unknown outcome and is not applied twice.
#[tokio::test(start_paused = true)]
async fn a_retry_of_a_forgotten_write_is_refused_and_not_applied_twice() {
    let (cluster, id) = forgetful(91).await;
    let (lossy, replies) = lossy_client(&cluster, 3);
    let counters = lossy.database("counters");
    assert_eq!(counters.update_one(&id, &json!({"n": 1})).await.expect("updates").version, 2);

    replies.lose_next();
    let again = id.clone();
    let write = cluster
        .env()
        .spawn(async move { counters.update_one(&again, &json!({"n": 2})).await.map(drop) });
    replies.wait_until_lost(&cluster).await;

    // Clocks that are set back make the shard forget before the client's timeout.
    for hours in (0..10).rev() {
        set_clocks_ahead(&cluster, Duration::from_hours(hours)).await;
        write_by_others(&cluster).await;
    }
    replies.report_loss();

    let error =
        write.await.expect("does not panic").expect_err("the shard has forgotten the write");
    assert!(matches!(error, Error::SessionEvicted { .. }), "{error}");
    assert_eq!(error.outcome(), Outcome::Unknown);
    assert_eq!(version(&cluster, &id).await, 3, "the write was applied twice");
}

/// A write can be repeated with its idempotency key for an hour. After that a repeated write is
/// refused.
#[tokio::test(start_paused = true)]
async fn a_retry_works_for_an_hour_and_is_refused_after_it() {
    let (cluster, id) = forgetful(92).await;
    let update = |name: &str, sent_ago: Option<u64>| {
        let named = NamedRequest::new(name, false).expect("a name");
        let named =
            sent_ago.map_or(named, |minutes| named.first_sent_ago(Duration::from_mins(minutes)));
        let client = cluster.new_client().named(named);
        let id = id.clone();
        async move { client.database("counters").update_one(&id, &json!({"n": 1})).await }
    };

    // Do this before the shard has forgotten any client, and again afterwards.
    for (round, version) in [(0, 2), (1, 4)] {
        let arrived = format!("arrived-{round}");
        let lost = format!("lost-{round}");

        assert_eq!(update(&arrived, None).await.expect("updates").version, version);

        write_for(&cluster, 55, round * 150).await;
        assert_eq!(update(&arrived, Some(55)).await.expect("it is known").version, version);
        assert_eq!(update(&lost, Some(55)).await.expect("it is new").version, version + 1);

        write_for(&cluster, 90, round * 150 + 60).await;
        for name in [arrived, format!("late-{round}")] {
            let error = update(&name, Some(150)).await.expect_err("the shard has forgotten it");
            assert!(matches!(error, Error::SessionEvicted { .. }), "{error}");
            assert_eq!(error.outcome(), Outcome::Unknown);
        }
    }
    assert_eq!(version(&cluster, &id).await, 5, "a write was applied twice");
}

/// The leader's clock jumps ahead, also right after a start, or the lead moves to a worker whose
/// clock is ahead of it.
#[tokio::test(start_paused = true)]
async fn jumps_of_the_clock_make_no_write_older() {
    for (moves_lead, restarts) in [(false, false), (false, true), (true, false)] {
        let (cluster, id) = forgetful(96).await;
        let counters = cluster.client().database("counters");
        counters.create_index("unique").unique().await.expect("creates");
        let key = |name: &str| NamedRequest::new(name, false).expect("a name");
        let keyed = |key| cluster.new_client().named(key).database("counters");
        // The shard keeps a session for the first field, and a receipt for the second.
        let write_both = async |age| {
            for field in ["plain", "unique"] {
                let (key, patch) = (key(field).first_sent_ago(age), json!({field: 1}));
                keyed(key).update_one(&id, &patch).await.expect("updates");
            }
        };
        let first_sent = cluster.env().instant();
        write_both(Duration::ZERO).await;

        for step in 1..=16 {
            let ahead = Duration::from_hours(3) * step;
            if restarts {
                stop_until_ahead(&cluster, Duration::from_hours(3) * (step - 1)).await;
            }
            if moves_lead {
                let next = format!("worker-{}", step % 3 + 1);
                cluster.set_clock_ahead(&next, ahead).await.expect("exists");
                cluster.client().move_leader(Some(ShardId(0)), &next).await.expect("moves");
            } else {
                set_clocks_ahead(&cluster, ahead).await;
            }
            write_by_others(&cluster).await;
            let other = json!({"unique": -i64::from(step)});
            keyed(key(&format!("other-{step}"))).insert_one(&other).await.expect("inserts");
        }

        write_both(cluster.env().instant().elapsed_since(first_sent)).await;
        assert_eq!(version(&cluster, &id).await, 3, "a write was applied twice");
    }
}

/// The shard keeps the returned document as long as the key, also when the key has left its memory.
#[tokio::test(start_paused = true)]
async fn a_deleted_document_is_returned_again_for_an_hour() {
    let (cluster, id) = forgetful(95).await;
    let take_out = async |key: NamedRequest| {
        let counters = cluster.new_client().named(key).database("counters");
        counters.find_one_and_delete("lambda d: True").await
    };
    let key = NamedRequest::new("take-out", false).expect("a name");
    let first = take_out(key).await.expect("deletes").expect("a document");
    assert_eq!(first.id(), &id);

    write_for(&cluster, 55, 0).await;
    assert_eq!(take_out(key.first_sent_ago(Duration::from_mins(55))).await, Ok(Some(first)));

    write_for(&cluster, 90, 60).await;
    let late = take_out(key.first_sent_ago(Duration::from_mins(150))).await;
    assert!(matches!(late, Err(Error::SessionEvicted { .. })), "{late:?}");
}

/// Inserts a document whose `_id` is the idempotency key.
async fn insert(cluster: &Cluster, name: &str, retry: bool) -> Result<Inserted> {
    let named = NamedRequest::new(name, retry).expect("a name").with_ids_from_name();
    let client = cluster.new_client().named(named);
    client.database("counters").insert_one(&json!({"_id": name, "n": 1})).await
}

/// A document whose `_id` comes from the idempotency key can be inserted again at any time, also
/// after the shard has forgotten the first attempt.
#[tokio::test(start_paused = true)]
async fn a_document_with_its_id_from_the_key_can_be_inserted_again_at_any_time() {
    let (cluster, _) = forgetful(93).await;

    insert(&cluster, "arrived", false).await.expect("inserts");
    write_for(&cluster, 120, 0).await;

    for name in ["arrived", "lost"] {
        assert_eq!(insert(&cluster, name, true).await.expect("it is there").version, 1);
    }

    let named = cluster.new_client().named(NamedRequest::new("other", true).expect("a name"));
    let counters = named.database("counters");
    let error = counters.insert_one(&json!({"_id": "arrived"})).await.expect_err("is another's");
    assert!(matches!(error, Error::SessionEvicted { .. }), "{error}");
}

/// After the shard has forgotten a key, a document with its `_id` may be that of another write.
#[tokio::test(start_paused = true)]
async fn an_id_that_another_write_has_taken_is_not_reported_as_inserted() {
    let (cluster, _) = forgetful(94).await;
    let counters = cluster.client().database("counters");
    for id in ["taken", "changed"] {
        counters.insert_one(&json!({"_id": id, "n": 7})).await.expect("inserts");
    }
    counters.update_one(&"changed".into(), &json!({"n": 8})).await.expect("updates");
    write_for(&cluster, 120, 0).await;

    // The changed one could have been the caller's own.
    for (name, outcome) in [("taken", Outcome::NotApplied), ("changed", Outcome::Unknown)] {
        let error = insert(&cluster, name, true).await.expect_err("it has other fields");
        assert_eq!((error.code(), error.outcome()), (Code::AlreadyExists, outcome), "{error}");
    }
}
