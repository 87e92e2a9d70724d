//! Proves that updating or deleting many documents by a lambda changes each of them once, whichever
//! clients write, whichever node crashes, and however often the request is sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::{Client, ClientOptions, NamedRequest};
use psdb_core::cluster::invariants::Invariants;
use psdb_core::{Address, Cluster, Database, DocumentId, Error, Outcome};
use serde_json::json;

use crate::support::writers::DELAY;
use crate::{TIMEOUT, eventually, three_and_three};

const ALL: &str = "lambda d: True";
const COUNT_UP: &str = "lambda d: {'n': d['n'] + 1}";

fn id(n: u64) -> DocumentId {
    DocumentId::from(format!("item-{n:03}"))
}

async fn items(cluster: &Cluster, count: u64) -> Database {
    let items = cluster.client().create_database("items").shards(4).await.expect("creates");
    let all = (0..count).map(|n| json!({"_id": id(n).as_str(), "n": n}));
    items.insert_many(all).await.expect("inserted");
    items
}

/// A client whose writes have at most `batch_operations` operations.
fn in_small_batches(cluster: &Cluster, batch_operations: usize) -> Client {
    let transport = cluster.transport("small");
    let masters = ["master-1", "master-2", "master-3"].map(Address::from).to_vec();
    let options = ClientOptions { batch_operations, ..ClientOptions::default() };
    Client::new(cluster.env().clone(), transport, masters, options)
}

/// How many updates the writers have done, and whether they have to stop.
#[derive(Default)]
struct Touching {
    updates: AtomicU64,
    stop: AtomicBool,
}

/// Starts a writer that updates documents in turns until it is stopped. For each document it
/// returns how many updates were certainly applied, and how many perhaps.
fn touch(
    cluster: &Cluster,
    touching: &Arc<Touching>,
    writer: u64,
    count: u64,
) -> psdb_core::env::Task<Vec<(u64, u64)>> {
    let items = cluster.new_client().database("items");
    let touching = Arc::clone(touching);
    cluster.env().spawn(async move {
        let mut touched = vec![(0, 0); count as usize];
        for turn in 0.. {
            if touching.stop.load(Ordering::Relaxed) {
                break;
            }

            let n = (turn * 7 + writer * 11) % count;
            match items.update_one(&id(n), &json!({"touched": turn})).await {
                Ok(_) => {
                    touched[n as usize].0 += 1;
                    touching.updates.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) if error.outcome() == Outcome::Unknown => touched[n as usize].1 += 1,
                Err(_not_applied) => {}
            }
        }
        touched
    })
}

/// Every update adds one to the version, so the version shows how often a document was updated.
#[tokio::test(start_paused = true)]
async fn each_document_is_updated_once_while_others_write_and_a_worker_crashes() {
    const COUNT: u64 = 60;
    const CALLS: u64 = 6;
    let cluster = three_and_three(31).start().await.expect("starts");
    let items = items(&cluster, COUNT).await;

    cluster.delay(DELAY);
    cluster.duplicate_percent(20);
    cluster.drop_percent(2);

    let touching = Arc::<Touching>::default();
    let writers: Vec<_> = (0..4).map(|writer| touch(&cluster, &touching, writer, COUNT)).collect();

    for call in 0..CALLS {
        if call == 2 {
            cluster.crash("worker-2").await.expect("crashes");
        }
        if call == 4 {
            cluster.restart("worker-2").await.expect("restarts");
        }

        let done = items.update_many("lambda d: d['n'] % 3 == 0", &json!({"call": call})).await;
        let done = done.expect("updates");
        assert_eq!((done.matched, done.modified, done.skipped.count), (20, 20, 0), "call {call}");

        let enough = COUNT * (call + 1) / CALLS;
        eventually(&cluster, "other writes between two calls", || async {
            touching.updates.load(Ordering::Relaxed) >= enough
        })
        .await;
    }

    touching.stop.store(true, Ordering::Relaxed);
    let mut touched = vec![(0, 0); COUNT as usize];
    for writer in writers {
        for (sum, of_one) in touched.iter_mut().zip(writer.await.expect("does not panic")) {
            *sum = (sum.0 + of_one.0, sum.1 + of_one.1);
        }
    }

    cluster.heal();
    cluster.settle(TIMEOUT).await.expect("settles");
    Invariants::default().check(&cluster).await.expect("holds");

    for n in 0..COUNT {
        let document = items.get(&id(n)).await.expect("reads").expect("is there");
        let (certainly, perhaps) = touched[n as usize];
        let calls = if n % 3 == 0 { CALLS } else { 0 };
        let least = 1 + calls + certainly;
        let version = document.version();
        assert!((least..=least + perhaps).contains(&version), "{document}: {least} + {perhaps}");
        assert_eq!(document.get("call").is_some(), n % 3 == 0, "{document}");
    }
    assert!(touched.iter().map(|(certainly, _)| certainly).sum::<u64>() >= COUNT, "{touched:?}");
}

/// All matching documents are deleted, and no others, while other clients update them and a worker
/// crashes.
#[tokio::test(start_paused = true)]
async fn what_matches_is_deleted_while_others_write_and_a_worker_crashes() {
    const COUNT: u64 = 90;
    let cluster = three_and_three(32).start().await.expect("starts");
    let items = items(&cluster, COUNT).await;
    cluster.delay(DELAY);

    let touching = Arc::<Touching>::default();
    let writers: Vec<_> = (0..4).map(|writer| touch(&cluster, &touching, writer, COUNT)).collect();

    cluster.crash("worker-1").await.expect("crashes");
    let done = items.delete_many("lambda d: d['n'] >= 30").await.expect("deletes");
    assert_eq!((done.matched, done.deleted, done.skipped.count), (60, 60, 0));

    touching.stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.expect("does not panic");
    }

    cluster.restart("worker-1").await.expect("restarts");
    cluster.settle(TIMEOUT).await.expect("settles");
    Invariants::default().check(&cluster).await.expect("holds");
    for n in 0..COUNT {
        assert_eq!(items.get(&id(n)).await.expect("reads").is_some(), n < 30, "{n}");
    }
}

/// Other clients change documents so that the filter no longer matches them. These documents are
/// left as they are, and cause no error.
#[tokio::test(start_paused = true)]
async fn a_document_that_no_longer_matches_is_left_alone() {
    let cluster = three_and_three(33).start().await.expect("starts");
    let items = items(&cluster, 40).await;
    cluster.delay(DELAY);

    let racers: Vec<_> = (0..4)
        .map(|racer| {
            let items = cluster.new_client().database("items");
            cluster.env().spawn(async move {
                for n in (racer * 10..racer * 10 + 10).rev() {
                    let moved = items.update_one(&id(n), &json!({"n": 1_000 + n})).await;
                    moved.expect("updates");
                }
            })
        })
        .collect();

    let slow = in_small_batches(&cluster, 2).database("items");
    let done = slow.update_many("lambda d: d['n'] < 1000", &json!({"seen": true})).await;
    let done = done.expect("updates");
    for racer in racers {
        racer.await.expect("does not panic");
    }

    assert_eq!(done.matched, done.modified);
    let seen = items.count("lambda d: d.get('seen') == True").await.expect("counts").count;
    assert_eq!(seen, done.modified);
    let versions = items.count("lambda d: d['_version'] == (3 if d.get('seen') else 2)").await;
    assert_eq!(versions.expect("counts").count, 40);
    assert!(done.modified > 0 && done.modified < 40, "there was no race: {done:?}");
}

/// The first attempt is given up in the middle. The second one continues there.
#[tokio::test(start_paused = true)]
async fn a_named_update_that_is_tried_again_changes_nothing_twice() {
    const COUNT: u64 = 80;
    for (seed, seen) in [(34, 1), (35, 20), (36, 50), (37, 79)] {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let items = items(&cluster, COUNT).await;
        cluster.delay(DELAY);

        let name = |retry| NamedRequest::new("nightly-job", retry).expect("a name");
        let first = in_small_batches(&cluster, 4).named(name(false)).database("items");
        let trying = cluster.env().spawn(async move {
            first.update_many("lambda d: True", &json!({"done": True})).await
        });

        let marked = "lambda d: 'done' in d";
        let counting = &items;
        let cluster_ref = &cluster;
        eventually(cluster_ref, "some updates", || async move {
            counting.count(marked).await.expect("counts").count >= seen
        })
        .await;

        drop(trying);
        for retry in [seed % 2 == 0, true, false] {
            let again = in_small_batches(&cluster, 4).named(name(retry)).database("items");
            let done = again.update_many("lambda d: True", &json!({"done": True})).await;
            let done = done.expect("updates the rest");
            assert_eq!((done.matched, done.modified), (COUNT, COUNT), "seed {seed}");
        }

        let twice = items.count("lambda d: d['_version'] != 2").await.expect("counts").count;
        assert_eq!(twice, 0, "seed {seed}");
        cluster.close().await.expect("closes");
    }
}

/// Attempts with one key run at the same time, in steps of different sizes.
#[tokio::test(start_paused = true)]
async fn overlapping_attempts_change_each_document_once_and_return_the_same_counts() {
    let cluster = three_and_three(3_031).start().await.expect("starts");
    let items = items(&cluster, 60).await;
    cluster.delay(DELAY);
    let attempts = |name: &str| {
        [(2, false), (3, false), (5, true)].map(|(step, retry)| {
            let key = NamedRequest::new(name, retry).expect("a name");
            in_small_batches(&cluster, step).named(key).database("items")
        })
    };

    let updating = attempts("update");
    for done in join_all(updating.iter().map(|items| items.update_many(ALL, COUNT_UP))).await {
        assert_eq!(done.map(|done| (done.matched, done.modified)), Ok((60, 60)));
    }
    assert_eq!(items.count("lambda d: d['_version'] == 2").await.expect("counts").count, 60);

    // A call that has ended does not take documents that came later.
    let deleting = attempts("delete");
    for _ in 0..2 {
        for done in join_all(deleting.iter().map(|items| items.delete_many(ALL))).await {
            assert_eq!(done.map(|done| (done.matched, done.deleted)), Ok((60, 60)));
        }
        items.insert_all(["a", "z"].map(|at| json!({"at": at}))).await.expect("inserts");
    }
    assert_eq!(items.count_all().await.expect("counts").count, 4);
}

/// The call has more steps than a shard remembers writes of one client.
#[tokio::test(start_paused = true)]
async fn an_update_of_any_length_can_be_repeated() {
    const COUNT: u64 = 1_100;
    let cluster = three_and_three(3_032).workers(1).replicas(1).shards(1).start().await;
    let cluster = cluster.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_all((0..COUNT).map(|_| json!({"n": 0}))).await.expect("inserts");

    for retry in [false, true, false] {
        let key = NamedRequest::new("long", retry).expect("a name");
        let named = in_small_batches(&cluster, 1).named(key).database("notes");
        let done = named.update_many(ALL, COUNT_UP).await.expect("updates");
        assert_eq!((done.matched, done.modified), (COUNT, COUNT), "retry: {retry}");
    }
    assert_eq!(notes.count("lambda d: d['n'] == 1").await.expect("counts").count, COUNT);
}

#[tokio::test(start_paused = true)]
async fn the_time_limit_is_for_each_step() {
    const LIMIT: Duration = Duration::from_secs(1);
    let cluster = three_and_three(3_033).shards(1).start().await.expect("starts");
    let items = cluster.client().create_database("items").await.expect("creates");
    items.insert_all(vec![json!({"n": 0}); 80]).await.expect("inserts");
    cluster.delay(10 * DELAY);

    let slow = in_small_batches(&cluster, 1).with_timeout(LIMIT).database("items");
    let began = cluster.env().instant();
    assert_eq!(slow.update_many(ALL, COUNT_UP).await.expect("updates").modified, 80);
    assert_eq!(slow.delete_many(ALL).await.expect("deletes").deleted, 80);
    let taken = cluster.env().instant().elapsed_since(began);
    assert!(taken > 2 * LIMIT, "the calls were too fast to prove anything: {taken:?}");
}

/// The lambda returns something that cannot be stored, for one document of many.
#[tokio::test(start_paused = true)]
async fn an_error_names_its_document() {
    let cluster = three_and_three(3_034).start().await.expect("starts");
    let items = items(&cluster, 20).await;
    items.insert_one(&json!({"_id": "the-full-one", "n": u64::MAX})).await.expect("inserts");

    let failed = items.update_many(ALL, COUNT_UP).await.expect_err("a number is too large");
    assert!(failed.to_string().contains("the-full-one"), "{failed}");
    let changed = items.count("lambda d: d['_version'] == 2").await.expect("counts").count;
    match failed {
        Error::PartlyDone { changed: reported, .. } => assert_eq!(reported, changed),
        other => assert_eq!(changed, 0, "{other}"),
    }
}

/// JSON's `true`, written as in the lambdas near it.
#[allow(non_upper_case_globals)]
const True: bool = true;

/// Wrong lambdas and patches change no document. An exception ends the call, which says how many
/// documents it has changed, unless it skips errors.
#[tokio::test(start_paused = true)]
async fn mistakes_change_nothing_and_what_is_skipped_is_counted() {
    let cluster = three_and_three(38).start().await.expect("starts");
    let items = items(&cluster, 20).await;
    items.insert_one(&json!({"_id": "odd", "n": "text"})).await.expect("inserts");

    let refused = items.update_many("lambda d: x", &json!({"a": 1})).await;
    assert!(matches!(refused, Err(Error::InvalidQuery { .. })), "{refused:?}");
    for patch in [json!({"_id": "x"}), json!({"_version": 3}), json!([1])] {
        let refused = items.update_many("lambda d: True", &patch).await.expect_err("no patch");
        assert_eq!(refused.outcome(), Outcome::NotApplied, "{patch}: {refused}");
    }

    let nowhere = cluster.client().database("nowhere").delete_many("lambda d: True").await;
    assert!(matches!(nowhere, Err(Error::DatabaseNotFound { .. })), "{nowhere:?}");
    let changed = items.count("lambda d: d['_version'] > 1").await.expect("counts").count;
    assert_eq!(changed, 0);

    let failed = items.update_many("lambda d: d['n'] < 5", &json!({"first": true})).await;
    let changed = items.count("lambda d: d['first']").await.expect("counts").count;
    match failed.expect_err("one document raises") {
        Error::LambdaRaised { .. } => assert_eq!(changed, 0),
        error => assert!(error.to_string().starts_with(&format!("{changed} document")), "{error}"),
    }

    let done = items.skip_errors().update_many("lambda d: d['n'] < 5", &json!({"low": true})).await;
    let done = done.expect("updates");
    assert_eq!((done.matched, done.modified, done.skipped.count), (5, 5, 1));
    let (first, raised) = done.skipped.first.expect("it is named");
    assert!(first.as_str() == "odd" && raised.starts_with("TypeError"), "{raised}");

    let uncounted = items.skip_errors().find_one_and_delete("lambda d: d['n'] < 0").await;
    assert!(matches!(uncounted, Err(Error::LambdaRaised { .. })), "{uncounted:?}");

    let none = items.delete_many("lambda d: d.get('n') == -1").await.expect("deletes nothing");
    assert_eq!((none.matched, none.deleted), (0, 0));
}

/// One document grows over the limit. The error says how many documents were updated before it.
#[tokio::test(start_paused = true)]
async fn a_failure_in_the_middle_tells_how_many_were_changed() {
    let cluster = three_and_three(39).start().await.expect("starts");
    let items = items(&cluster, 3).await;
    let large = "x".repeat(9 << 20);
    items.insert_one(&json!({"_id": "large", "n": 9, "a": large})).await.expect("fits");
    let failed = items.update_many("lambda d: True", &json!({"b": large})).await;
    let failed = failed.expect_err("one document grows too large");
    let Error::PartlyDone { changed: 3, cause } = &failed else { panic!("{failed}") };
    assert!(matches!(**cause, Error::InvalidDocument { .. }), "{cause}");
    assert!(failed.to_string().contains("'large'"), "{failed}");
    assert_eq!(failed.outcome(), Outcome::Unknown);
}

/// A new key would change the other documents twice, so the old one has to go on.
#[tokio::test(start_paused = true)]
async fn a_retry_continues_at_a_document_that_was_repaired() {
    let cluster = three_and_three(3_021).start().await.expect("starts");
    let counters = cluster.client().create_database("counters").shards(4).await.expect("creates");
    counters.insert_all((0..40).map(|_| json!({"n": 0}))).await.expect("inserts");
    let full = counters.insert_one(&json!({"n": u64::MAX})).await.expect("inserts").id;

    let count_up = async |retry| {
        let key = NamedRequest::new("count-up", retry).expect("a name");
        let counters = cluster.client().named(key).database("counters");
        counters.update_many(ALL, COUNT_UP).await
    };
    for retry in [false, true] {
        let error = count_up(retry).await.expect_err("one number is too large");
        assert!(error.to_string().contains(full.as_str()), "{error}");
    }
    counters.update_one(&full, &json!({"n": 0})).await.expect("repairs");
    assert_eq!(count_up(true).await.expect("finishes").modified, 41);
    assert_eq!(counters.count("lambda d: d['n'] == 1").await.expect("counts").count, 41);
}
