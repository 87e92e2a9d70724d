//! Proves that every call in a transaction is a whole part of it, or is refused: concurrent calls,
//! transactions inside transactions, and calls that could not be taken back.

use std::time::Duration;

use futures_util::future::{join, join_all};
use psdb_core::client::{NamedRequest, TransactionOutcome};
use psdb_core::{Client, Cluster, Database, DocumentId, Error, Outcome};
use serde_json::json;

use crate::three_and_three;

const ALL: &str = "lambda d: True";
const COUNT_UP: &str = "lambda d: {'n': d['n'] + 1}";

/// The documents `k0` to `k3` on four shards, with `n` of 0 and a unique `u`.
async fn items(client: &Client) -> Database {
    let items = client.create_database("items").shards(4).unique("u").await.expect("new");
    let documents = (0..4).map(|k| json!({"_id": format!("k{k}"), "k": k, "n": 0, "u": k}));
    items.insert_all(documents).await.expect("new ids");
    items
}

async fn counts(items: &Database) -> Vec<i64> {
    let all = items.find_all().select("lambda d: d['n']").typed::<i64>();
    all.await.expect("a query").try_collect().await.expect("numbers")
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: &Result<T, Error>, words: &str) {
    let is_refused =
        matches!(result, Err(Error::InvalidRequest { reason }) if reason.contains(words));
    assert!(is_refused, "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_of_one_transaction_take_turns() {
    let cluster = three_and_three(1).start().await.unwrap();
    let client = cluster.client();
    let plain = items(&client).await;
    let tx = client.begin();
    let own = plain.within(&tx);

    let count_up = || async { own.update_many(ALL, COUNT_UP).await.unwrap() };
    let delete = async { own.delete_one(&"k0".into()).await.unwrap() };
    join(join(count_up(), count_up()), delete).await;
    assert_eq!(counts(&own).await, [2, 2, 2]);

    let claim = || async { own.find_one_and_update("lambda d: d['n'] == 2", COUNT_UP).await };
    let (first, second) = join(claim(), claim()).await;
    assert_ne!(first.unwrap().unwrap().id(), second.unwrap().unwrap().id());

    let new = json!({"u": 9, "n": 9});
    let (first, second) = join(own.upsert_by("u", &new), own.upsert_by("u", &new)).await;
    assert_eq!(first.unwrap().id, second.unwrap().id);
    tx.commit().await.unwrap();
    assert_eq!(counts(&plain).await, [9, 3, 3, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_inside_another_one_is_a_part_of_it() {
    let cluster = three_and_three(2).start().await.unwrap();
    let client = cluster.client();
    let plain = items(&client).await;
    let own_error = || Error::DocumentNotFound { id: "own".into() };

    for (inner_fails, outer_fails) in [(false, true), (true, false), (false, false)] {
        let done = client.transaction(async |tx| {
            let inside = tx.client();
            let inner = inside.transaction(async |tx| {
                plain.within(&tx).update_many(ALL, COUNT_UP).await?;
                if inner_fails { Err(own_error()) } else { Ok(()) }
            });
            assert_eq!(inner.await.is_err(), inner_fails);
            if outer_fails { Err(own_error()) } else { Ok(()) }
        });
        let commits = !inner_fails && !outer_fails;
        assert_eq!(done.await.is_ok(), commits);
        assert_eq!(counts(&plain).await, [i64::from(commits); 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_closure_succeeds_only_with_its_commit() {
    let cluster = three_and_three(3).start().await.unwrap();
    let client = cluster.client();
    let plain = items(&client).await;

    let done = client.transaction(async |tx| {
        plain.within(&tx).update_many(ALL, COUNT_UP).await?;
        assert_refused(&tx.commit().await, "by returning Ok");
        tx.abort();
        Ok(())
    });
    assert_eq!(done.await, Err(Error::TransactionEnded { reason: "it was aborted".into() }));
    assert_eq!(counts(&plain).await, [0; 4]);
}

#[tokio::test]
async fn what_it_could_not_take_back_is_refused() {
    let client = Cluster::memory().await.unwrap().client();
    let plain = items(&client).await;
    let tx = client.begin();
    let snapshot = client.snapshot(["items"]).await.unwrap();

    for (inside, scope) in [(tx.client(), "in a transaction"), (snapshot.client(), "in a snapshot")]
    {
        assert_refused(&inside.clear_database("items").await, scope);
        assert_refused(&inside.delete_database("items").await, scope);
        assert_refused(&inside.create_database("more").await, scope);
        assert_refused(&inside.lock("door").acquire().await, scope);
        assert_refused(&inside.snapshot(["items"]).await, scope);
        assert_refused(&inside.begin().commit().await, scope);
    }
    assert_refused(&snapshot.client().transaction(async |_| Ok(())).await, "in a snapshot");
    let named = tx.client().named(NamedRequest::new("inner", false).unwrap());
    assert_refused(&named.transaction(async |_| Ok(())).await, "cannot have a name");

    let foreign = items(&Cluster::memory().await.unwrap().client()).await;
    assert_refused(&foreign.within(&tx).insert_one(&json!({"n": 1})).await, "another client");
    tx.commit().await.unwrap();
    assert_eq!(counts(&plain).await, [0; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_name_tells_the_outcome_of_writes_with_unique_values() {
    let cluster = three_and_three(4).start().await.unwrap();
    let client = cluster.client();
    let plain = items(&client).await;

    let named = client.named(NamedRequest::new("sign-up", false).unwrap());
    let sign_up = async |tx| plain.within(&tx).insert_one(&json!({"u": 7})).await;
    named.transaction(sign_up).await.unwrap();
    assert_eq!(named.transaction(sign_up).await, Err(Error::TransactionApplied));

    let name = NamedRequest::new("pair", false).unwrap();
    let named = client.named(name).database("items");
    let pair = || named.insert_all_or_none([json!({"u": 8}), json!({"u": 9})]);
    assert_eq!(pair().await.unwrap(), pair().await.unwrap());
    assert_eq!(client.transaction_outcome(name).await, Ok(TransactionOutcome::Committed));
}

#[tokio::test]
async fn a_lookup_finds_the_newest_own_value() {
    let client = Cluster::memory().await.unwrap().client();
    let own = items(&client).await.within(&client.begin());
    let owner = async |value: i64| Some(own.get_by("u", &value).await.unwrap()?.id().clone());
    let (k0, k1) = (DocumentId::from("k0"), DocumentId::from("k1"));

    own.update_one(&k0, &json!({"u": 7})).await.unwrap();
    assert_eq!((owner(0).await, owner(7).await), (None, Some(k0.clone())));
    own.update_one(&k1, &json!({"u": 7})).await.unwrap();
    own.update_one(&k0, &json!({"u": 8})).await.unwrap();
    assert_eq!((owner(7).await, owner(8).await), (Some(k1.clone()), Some(k0)));
    own.delete_one(&k1).await.unwrap();
    assert_eq!(owner(7).await, None);
}

#[tokio::test(start_paused = true)]
async fn searches_that_change_unique_values_do_not_wait_for_each_other() {
    let cluster = three_and_three(5).start().await.unwrap();
    let (env, plain) = (cluster.env(), &items(&cluster.client()).await);

    let writer = |writer: u64| async move {
        for round in 1..=20 {
            let (filter, begun) = ("lambda d: d['k'] == k", env.instant());
            let change = plain.find_one_and_update(filter, &json!({"u": round * 10 + writer}));
            change.bind("k", &env.random_below(4)).await.unwrap().unwrap();
            let took = env.instant().elapsed_since(begun);
            assert!(took < Duration::from_millis(900), "{took:?}");
        }
    };
    join_all((0..4).map(writer)).await;
}

#[tokio::test(start_paused = true)]
async fn a_plain_call_whose_transaction_is_late_can_be_tried_again() {
    let cluster = three_and_three(6).start().await.unwrap();
    let client = cluster.client_named("late");
    items(&client).await;
    cluster.cut(&["worker-1", "worker-2", "worker-3"], &["late"]);

    let items = client.with_timeout(Duration::from_secs(1)).database("items");
    let late = items.upsert_by("u", &json!({"u": 1})).await.unwrap_err();
    assert_eq!((late.outcome(), late.is_retryable()), (Outcome::NotApplied, true), "{late}");
}

/// The messages that end a transaction can arrive after the commit of the next one.
#[tokio::test(start_paused = true)]
async fn a_transaction_does_not_conflict_with_what_its_client_has_read_before() {
    let cluster =
        Cluster::builder().masters(1).workers(1).replicas(1).seed(1).start().await.unwrap();
    let client = cluster.client();
    let plain = client.create_database("items").shards(4).await.unwrap();
    let ids: Vec<DocumentId> = (0..8).map(|k| format!("k{k}").into()).collect();
    plain.insert_all(ids.iter().map(|id| json!({"_id": id.as_str(), "n": 0}))).await.unwrap();
    cluster.delay(Duration::from_millis(20));

    for round in 0..20 {
        let (reader, writer) = (client.begin(), client.begin());
        if round % 2 == 0 {
            plain.within(&reader).get_many(&ids).await.unwrap();
        } else {
            counts(&plain.within(&reader)).await;
        }
        plain.within(&reader).update_one(&ids[0], COUNT_UP).await.unwrap();
        plain.within(&writer).update_one(&ids[1], COUNT_UP).await.unwrap();
        reader.commit().await.unwrap();
        assert_eq!(writer.commit().await, Ok(()), "round {round}");
    }
    assert_eq!(counts(&plain).await, [20, 20, 0, 0, 0, 0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_query_raises_on_what_its_transaction_shows() {
    const POSITIVE: &str = "lambda d: d['n'] > 0";
    let cluster = three_and_three(9).start().await.unwrap();
    let notes = cluster.client().create_database("notes").await.unwrap();
    let stored = [("a", json!("1")), ("b", json!("2")), ("c", json!(3))];
    notes.insert_all(stored.map(|(id, n)| json!({"_id": id, "n": n}))).await.unwrap();

    let tx = cluster.client().begin();
    let notes = notes.within(&tx);
    notes.update_one(&"a".into(), &json!({"n": 1})).await.unwrap();
    let counted = notes.skip_errors().count(POSITIVE).await.unwrap();
    assert_eq!((counted.count, counted.skipped.count), (2, 1));
    assert_eq!(counted.skipped.first.unwrap().0.as_str(), "b");

    notes.delete_one(&"b".into()).await.unwrap();
    assert_eq!(notes.count(POSITIVE).await.unwrap().count, 2);
    assert_eq!(notes.update_many(POSITIVE, COUNT_UP).await.unwrap().modified, 2);

    notes.update_one(&"c".into(), &json!({"n": "3"})).await.unwrap();
    let raised = notes.count(POSITIVE).await;
    assert!(matches!(raised, Err(Error::LambdaRaised { id, .. }) if id.as_str() == "c"));
}
