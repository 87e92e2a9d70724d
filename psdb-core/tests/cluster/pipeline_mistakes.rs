//! Proves that an aggregate or a join on a misspelt field, and a join that cannot match, fail.

use psdb_core::client::Pipeline;
use psdb_core::query::pipeline::{Join, SortKey, Summary};
use psdb_core::{Cluster, Value};
use serde_json::json;

use super::pipelines::{numbers, results};

/// Checks the error of a pipeline. If `expected` is empty, it must have none.
async fn check(pipeline: Pipeline, expected: &str) {
    let found = results(pipeline).await.err().map_or_default(|error| error.to_string());
    let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
    assert!(is_right, "{expected:?}: {found:?}");
}

#[tokio::test]
async fn an_aggregate_of_a_field_that_no_document_has_fails() {
    let cluster = Cluster::memory().await.expect("starts");
    let empty = numbers(&cluster.client(), "empty", 0, 0).await;
    let numbers = numbers(&cluster.client(), "numbers", 50, 0).await;
    numbers.insert_one(&json!({"n": 50, "rare": {"a": 1}})).await.expect("inserts");
    numbers.create_index("later").await.expect("creates");
    let all = || numbers.pipeline();
    let sum = |of: &str| Summary::all().sum("sum", format!("lambda d: {of}"));

    for (pipeline, expected) in [
        (all().group(sum("d['m']")), "step 1 (group): no document of 'numbers' has the field 'm'"),
        (all().group(sum("d.rare.b")), "has the field 'rare.b'"),
        (all().filter("lambda d: d.n < 0").group(sum("d.m")), "has the field 'm'"),
        (all().select("lambda d: {'a': d.n}").group(sum("d.n")), "step 2 (group): "),
        (all().filter("lambda d: d.n < 9").group(sum("d.rare.a")), ""),
        (all().group(sum("d.get('m')")), ""),
        (all().group(sum("d.later")), ""),
        (all().set("m", "lambda d: None").group(sum("d.m")), ""),
        (all().sort([SortKey::ascending("lambda d: d.m")]).select("lambda d: d.m"), ""),
        (empty.pipeline().group(sum("d.m")), ""),
    ] {
        check(pipeline, expected).await;
    }
}

#[tokio::test]
async fn a_misspelt_field_is_followed_through_steps_and_lists() {
    let cluster = Cluster::memory().await.expect("starts");
    let orders = numbers(&cluster.client(), "orders", 20, 0).await;
    let order = json!({"n": 20, "items": [{"price": 1, "parts": [{"kg": 2}]}], "none": []});
    orders.insert_one(&order).await.expect("inserts");
    let of = |body: &str| format!("lambda d: {body}");
    let (all, few) = (|| orders.pipeline(), || orders.pipeline().filter(of("d.n < 9")));
    let sum = |body: &str| Summary::all().sum("sum", of(body));
    let others = numbers(&cluster.client(), "others", 3, 0).await;
    others.insert_one(&json!({"rare": 1})).await.expect("inserts");
    let other = || others.pipeline().filter(of("d.n < 9"));
    let items = |name| format!("sum(i.{name} for i in d['items'])");

    for (pipeline, expected) in [
        (few().set("y", of("d.m * 2")).group(sum("d.y")), "step 2 (set): no document of 'orders'"),
        (all().set("y", of("d.m")).set("z", of("d.y + 1")).group(sum("d.z")), "the field 'm'"),
        (all().select(of("{'a': d.n, 'b': d.m}")).group(sum("d.b")), "the field 'm'"),
        (all().select(of("{**d, 'a': d.n}")).group(sum("d.m")), "the field 'm'"),
        (few().select(of("{'a': d.n}")).group(sum("d.n")), "nothing that reaches this step"),
        (all().select(of("d.m")).group(sum("d")), "the field 'm'"),
        (all().set("y", of("d.m")).join(Join::new("orders", of("d.y"))), "the field 'm'"),
        (all().group(Summary::all().top("best", 2, [SortKey::ascending(of("d.m"))])), "field 'm'"),
        (few().group(sum(&items("prise"))), "has the field 'items[].prise'"),
        (all().group(sum("sum(p.g for i in d['items'] for p in i.parts)")), "'items[].parts[].g'"),
        (few().unnest_as(of("d['items']"), "i").group(sum("d.i.prise")), "'items[].prise'"),
        (all().unnest_as(of("d.itms"), "i").group(Summary::all().count("n")), "the field 'itms'"),
        (all().group(sum("d.m or 0")), "the field 'm' (one has 'n', 'k', 'pad')"),
        (few().union(few()).group(sum("d.m")), "no document of 'orders' has the field 'm'"),
        (few().union(other()).group(sum("d.m")), "the field 'm'"),
        (few().set("y", of("d.m")).union(other()).group(sum("d.y")), "the field 'm'"),
        (few().union(other().set("y", of("d.m"))).group(sum("d.y")), "of 'others' has the field"),
        (few().select(of("d.n")).union(few().select(of("d.m"))).group(sum("d")), "the field 'm'"),
        (few().set("y", of("d.n")).union(other().set("y", of("d.rare"))).group(sum("d.y")), ""),
        (few().union(other()).group(sum("d.rare")), ""),
        (few().union(few().set("m", of("1")).limit(0)).group(sum("d.m")), ""),
        (few().group(sum(&items("price"))), ""),
        (few().group(sum("sum(p.kg for i in d['items'] for p in i.parts)")), ""),
        (all().group(sum(&items("get('prise', 0)"))), ""),
        (all().group(sum("sum(i.price for i in d.none)")), ""),
        (all().set("y", of("d.get('m')")).group(sum("d.y")), ""),
        (all().select(of("{'a': d.n, 'b': d.m}")).group(sum("d.a")), ""),
        (all().set("y", of("d.m")).set("y", of("d.n")).group(sum("d.y")), ""),
    ] {
        check(pipeline, expected).await;
    }
}

#[tokio::test]
async fn a_misspelt_field_is_found_without_full_scans_and_after_a_write() {
    let cluster = Cluster::memory().await.expect("starts");
    let client = cluster.client();
    let guarded = client.create_database("guarded").deny_full_scan().await.expect("creates");
    guarded.insert_all([json!({"_id": "a"}), json!({"rare": 1})]).await.expect("inserts");
    let sum = |database: &psdb_core::Database, name: &str| {
        let of_a = database.pipeline().filter("lambda d: d['_id'] == 'a'");
        of_a.group(Summary::all().sum("sum", format!("lambda d: d.{name}")))
    };
    check(sum(&guarded, "rare"), "").await;
    check(sum(&guarded, "m"), "has the field 'm'").await;

    let transaction = client.begin();
    let own = transaction.database("guarded");
    own.insert_one(&json!({"new": 1})).await.expect("inserts");
    check(sum(&own, "new"), "").await;
    check(sum(&own, "m"), "has the field 'm'").await;
}

#[tokio::test]
async fn a_join_that_cannot_match_fails_with_the_cure() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 10, 0).await;
    for (key, field, expected) in [
        ("d.n + 0.5", "_id", "keys are numbers and '_id' of 'numbers' has texts; convert the key"),
        ("d.pad", "n", r#"as in int(d["key"])"#),
        ("d.n", "m", "no document of 'numbers' has the field 'm'"),
        ("d.m", "n", "no document of 'numbers' has the field 'm'"),
        ("d.n + 100", "n", ""),
        ("f'{d.n:05}'", "_id", ""),
    ] {
        let join = Join::new("numbers", format!("lambda d: {key}")).field(field);
        check(numbers.pipeline().join(join.left()), expected).await;
    }
    let second = Join::new("numbers", "lambda d: d.n").field("n").and("lambda d: d.pad", "k");
    check(numbers.pipeline().join(second), "keys are texts and 'k' of 'numbers' has numbers").await;
}

#[tokio::test]
async fn an_integer_is_joined_with_the_id_that_has_its_digits() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 3, 0).await;
    numbers.insert_one(&json!({"_id": "2", "name": "two"})).await.expect("inserts");
    for key in ["lambda d: d.n", "lambda d: d.n / 1"] {
        let joined = numbers.pipeline().join(Join::new("numbers", key).named("other"));
        let found = results(joined.select("lambda d: [d.n, d.other.name]")).await;
        assert_eq!(found.as_deref(), Ok(r#"[[2, "two"]]"#), "{key}");
    }
}

#[tokio::test]
async fn only_a_missing_field_is_left_out_of_an_aggregate_in_silence() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 9, 0).await;
    numbers.insert_one(&json!({})).await.expect("inserts");
    let sum = Summary::all().sum("sum", "lambda d: {0: 1, 1: 10}[d['k']]");
    check(numbers.pipeline().group(sum.clone()), "KeyError: 2").await;

    let mut found = numbers.skip_errors().pipeline().group(sum).await.expect("it begins");
    let total: Value = found.next().await.expect("one").expect("it runs");
    assert_eq!((&*total.to_json(), found.skipped().count), (r#"{"sum": 33}"#, 3));
}
