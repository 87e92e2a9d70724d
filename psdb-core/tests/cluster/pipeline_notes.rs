//! Proves that a pipeline reports skipped documents, unknown fields and joins that cannot match.

use psdb_core::client::Pipeline;
use psdb_core::query::pipeline::{Join, SortKey, Summary};
use psdb_core::{Cluster, Value};
use serde_json::json;

use super::pipelines::{numbers, results};

async fn notes(pipeline: Pipeline) -> String {
    let mut results = pipeline.await.expect("it begins");
    while let Some(result) = results.next().await {
        let _: Value = result.expect("it runs");
    }
    results.notes().join("; ")
}

#[tokio::test]
async fn a_field_that_nothing_had_is_noted() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 50, 0).await;
    numbers.insert_one(&json!({"n": 50, "rare": {"a": 1}})).await.expect("inserts");
    let all = || numbers.pipeline();
    let sum = |of: &str| Summary::all().sum("sum", format!("lambda d: {of}"));
    let lacks = |step: &str, field: &str| {
        format!("step {step}: nothing that reached this step has the field '{field}'")
    };

    for (pipeline, expected) in [
        (all().group(sum("d['m']['x']")), lacks("1 (group)", "m")),
        (all().select("lambda d: d.get('rare', {}).get('b')"), lacks("1 (select)", "rare.b")),
        (all().limit(2).sort([SortKey::ascending("lambda d: d.get('m')")]), lacks("2 (sort)", "m")),
        (all().filter("lambda d: d.n < 9").group(sum("d.rare.a")), lacks("2 (group)", "rare")),
        (all().group(sum("d.rare.a")), String::new()),
        (all().set("m", "lambda d: None").group(sum("d.m")), String::new()),
        (all().filter("lambda d: d.n < 0").group(sum("d.m")), String::new()),
        (all().filter("lambda d: 'm' in d and d['m']"), String::new()),
    ] {
        assert_eq!(notes(pipeline).await, expected);
    }
    let error = results(all().group(sum("d.get('m')")).strict()).await.expect_err("it is strict");
    assert!(error.to_string().ends_with(&lacks("1 (group)", "m")), "{error}");
}

#[tokio::test]
async fn a_join_that_cannot_match_names_the_cure() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 10, 0).await;
    for (key, field, expected) in [
        ("d.n", "_id", "keys are numbers and '_id' of 'numbers' has texts; convert the key"),
        ("d._id", "n", r#"as in int(d["key"])"#),
        ("d.n", "m", "no document of 'numbers' has a value in the field 'm'"),
        ("d.n + 100", "n", ""),
        ("f'{d.n:05}'", "_id", ""),
    ] {
        let join = Join::new("numbers", format!("lambda d: {key}")).field(field);
        let found = notes(numbers.pipeline().join(join.left())).await;
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{found}");
    }
}

#[tokio::test]
async fn only_a_missing_field_is_left_out_of_an_aggregate_in_silence() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 9, 0).await;
    numbers.insert_one(&json!({})).await.expect("inserts");
    let sum = Summary::all().sum("sum", "lambda d: {0: 1, 1: 10}[d['k']]");

    let mut found = numbers.pipeline().group(sum.clone()).await.expect("it begins");
    let total: Value = found.next().await.expect("one").expect("it runs");
    assert_eq!((&*total.to_json(), found.skipped().count), (r#"{"sum": 33}"#, 3));
    let error = results(numbers.pipeline().group(sum).strict()).await.expect_err("it is strict");
    assert!(error.to_string().contains("KeyError: 2"), "{error}");
}
