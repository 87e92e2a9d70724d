//! Proves what the model of pipelines cannot: the errors for bad input, the plans, the ways in
//! which a join finds its documents, and writing the results.

use psdb_core::client::Pipeline;
use psdb_core::query::pipeline::{Join, SortKey, Summary};
use psdb_core::{Client, Cluster, Database, Error, Value};
use serde_json::json;

const N: &str = "lambda d: d['n']";
const K: &str = "lambda d: d['k']";

/// A database with the documents `{"_id": "00007", "n": 7, "k": 1}`, where `k` is `n % 3`.
pub(crate) async fn numbers(client: &Client, name: &str, count: usize, pad: usize) -> Database {
    let database = client.create_database(name).shards(2).await.expect("creates");
    let document =
        |n| json!({"_id": format!("{n:05}"), "n": n, "k": n % 3, "pad": "x".repeat(pad)});
    database.insert_many((0..count).map(document).collect::<Vec<_>>()).await.expect("inserts");
    database
}

pub(crate) async fn results(pipeline: Pipeline) -> Result<String, Error> {
    let results: Vec<Value> = pipeline.await?.try_collect().await?;
    Ok(Value::Array(results).to_json())
}

#[tokio::test]
async fn bad_input_is_an_error_that_names_the_step() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 3_000, 0).await;
    let all = || numbers.pipeline();
    let counted = || Summary::by("k", K).count("count");
    let deep = |pipeline: Pipeline, _| pipeline.select("lambda d: [[[[[[[[[[d]]]]]]]]]]");

    for (pipeline, expected) in [
        (all().insert_into("numbers").limit(1), "step 2 (limit): no step can follow 'into'"),
        (all().group(Summary::all()), "step 1 (group): a group needs a key or an aggregate"),
        (all().group(counted().count("k")), "step 1 (group): two fields of the groups"),
        (all().group(Summary::all().percentile("p", f64::NAN, N)), "is not from 0 to 100"),
        (all().limit(1).sort([]), "step 2 (sort): there is no key"),
        (all().limit(1).select("lambda d: d["), "step 2 (select): "),
        (all().group(counted()).filter(N), "step 2 (filter): there is no field 'n' after the"),
        (all().filter("lambda d: d['n'] > lest").bind("least", &1), "the parameter 'least'"),
        ((0..65).fold(all(), |pipeline, _| pipeline.skip(0)), "65 steps, the limit is 64"),
        ((0..13).fold(all(), deep), "step 13 (select): a result nests more than 127 levels"),
        (all().filter("lambda d: d['n'] > '8'"), "compare with the number 8, without quotes"),
        (
            all().group(counted()).select("lambda d: 1 / d['k']"),
            "by zero (from d[\"k\"]); correct the lambda or the document, or filter with d.get(\"k\") != 0, in step 2 (select)",
        ),
        (all().select(N).insert_into("numbers"), "step 2 (into): a value of the type int is not"),
        (
            (0..30).fold(all().set("t", "lambda d: now"), |it, _| it.select("lambda d: [d, d, d]")),
            "once its times are written out",
        ),
        (all().insert_into("nowhere"), "nowhere"),
        (
            all().set("list", "lambda d: [0] * 100_000").unnest_as("lambda d: d['list']", "x"),
            "step 2 (unnest): the lists of '0000",
        ),
        (
            all().join(Join::new("numbers", "lambda d: 0").field("k")).filter("lambda d: False"),
            "step 1 (join): the join multiplies its results",
        ),
        (all().group(Summary::all().sum("sum", "lambda d: 1e308")), "step 1 (group): the sum is"),
    ] {
        let error = results(pipeline).await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_skipped_result_is_named_with_its_step() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 10, 0).await.skip_errors();
    let inverse = "lambda d: 1 / d['k']";
    for (pipeline, count, first) in [
        (numbers.pipeline().filter("lambda d: d['n']").select(inverse), 3, "00003"),
        (numbers.pipeline().group(Summary::by("k", K)).select(inverse), 1, r#"{"k": 0}"#),
    ] {
        let mut cursor = pipeline.await.expect("starts");
        while cursor.next().await.transpose().expect("reads").is_some() {}
        let (id, raised) = cursor.skipped().first.expect("it is named");
        assert_eq!((cursor.skipped().count, id), (count, first.into()));
        assert!(
            raised.starts_with("ZeroDivision") && raised.ends_with("step 2 (select)"),
            "{raised}"
        );
    }
}

#[tokio::test]
async fn exact_values_stay_exact() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 4, 0).await;
    let summary = Summary::all()
        .sum("sum", "lambda d: 2 ** 100 + d['n']")
        .count_distinct("different", "lambda d: 2 ** 100 + 2 ** 20 + d['n']")
        .stddev("stddev", "lambda d: 1e15 + 2 * (d['n'] == 0)");
    let sum = (1_i128 << 102) + 6;
    let expected = format!(r#"[{{"sum": {sum}, "different": 4, "stddev": 1.0}}]"#);
    let sorted = numbers.pipeline().group(summary).sort([SortKey::ascending("lambda d: d['sum']")]);
    assert_eq!(results(sorted).await, Ok(expected));
}

#[tokio::test]
async fn the_order_of_fields_does_not_make_keys_different() {
    let cluster = Cluster::memory().await.expect("starts");
    let pairs = cluster.client().create_database("pairs").await.expect("creates");
    for json in
        [r#"{"_id": "1", "k": [{"b": 2, "a": 1}]}"#, r#"{"k": [{"a": 1.0, "b": 2}], "_id": "2"}"#]
    {
        pairs.insert_json(json).await.expect("inserts");
    }
    pairs.create_index("k").await.expect("creates");
    // After a skip, the client looks the keys up in the index.
    for (key, all) in [(K, pairs.pipeline()), ("lambda d: d['k'] + []", pairs.pipeline().skip(0))] {
        let joined = all.join(Join::new("pairs", key).field("k"));
        let groups = joined.group(Summary::by("k", key).count("all").count_distinct("keys", key));
        let expected = r#"[{"k": [{"b": 2, "a": 1}], "all": 4, "keys": 1}]"#;
        assert_eq!(results(groups).await.as_deref(), Ok(expected));
    }
}

#[tokio::test]
async fn the_plan_shows_each_step_and_where_it_runs() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 900, 0).await;
    for field in ["n", "k"] {
        numbers.create_index(field).await.expect("creates");
    }
    let pipeline = || {
        let few =
            numbers.pipeline().filter("lambda d: d['n'] < 6").unnest_as("lambda d: [1, 2]", "x");
        let groups = few.group(Summary::by("k", K).count("count"));
        groups.join(Join::new("numbers", K).field("n")).limit(5).insert_into("numbers")
    };

    let expected = "\
insert into numbers
└─ first 5
   └─ join numbers (looked up in batches) where n == lambda d: d['k']
      └─ merge from the shards, in the client
         └─ group by lambda d: d['k'] for count
            └─ unnest lambda d: [1, 2] as x
               └─ filter lambda d: d['n'] < 6
                  └─ shards 0, 1
                     └─ index n where n < 6 (about 6 documents expected)
";
    assert_eq!(pipeline().explain().await.expect("explains").to_string(), expected);

    let analyzed = pipeline().analyze().await.expect("runs");
    let count = |step| analyzed.find(step).and_then(|step| step.get("results")).map(Value::to_json);
    let counts = ["filter", "unnest", "group", "limit"].map(|step| count(step).expect(step));
    assert_eq!(counts, ["6", "12", "3", "3"]);
    assert_eq!(numbers.count_all().await.expect("counts").count, 900);

    let first = numbers.pipeline().sort([SortKey::descending(N)]).limit(2);
    assert!(first.explain().await.expect("explains").find("index_in_order").is_some());
    let counted = numbers.pipeline().group(Summary::by("k", K).count("count"));
    assert!(counted.explain().await.expect("explains").find("index_keys").is_some());
}

#[tokio::test]
async fn a_large_other_side_needs_an_index_and_is_looked_up_in_parts() {
    let cluster = Cluster::memory().await.expect("starts");
    let small = numbers(&cluster.client(), "small", 75, 0).await;
    let large = numbers(&cluster.client(), "large", 70, 1 << 20).await;
    let joined = |field| {
        let joined = small.pipeline().join(Join::new("large", N).field(field).left());
        joined.group(Summary::all().count("all").sum("sum", "lambda d: len(d['large']['pad'])"))
    };

    let refused = results(joined("n")).await.expect_err("it is too large").to_string();
    assert!(
        refused.contains("step 1 (join): ") && refused.ends_with("index create n"),
        "{refused}"
    );

    large.create_index("n").await.expect("creates");
    assert_eq!(results(joined("n")).await, Ok(format!(r#"[{{"all": 75, "sum": {}}}]"#, 70 << 20)));

    large.update_many("lambda d: True", &json!({"n": 1})).await.expect("updates");
    let refused = results(joined("n")).await.expect_err("one key has all").to_string();
    assert!(refused.contains("step 1 (join): the documents of 'large' that match"), "{refused}");
}

#[tokio::test]
async fn results_are_inserted_and_a_transaction_inserts_all_or_none() {
    let cluster = Cluster::memory().await.expect("starts");
    let client = cluster.client();
    let numbers = numbers(&client, "numbers", 9, 0).await;
    let copy = client.create_database("copy").await.expect("creates");
    let count = async || copy.count_all().await.expect("counts").count;

    let first = numbers.pipeline().limit(2).insert_into("copy");
    assert_eq!(results(first).await.as_deref(), Ok(r#"[{"inserted": 2}]"#));

    // A refused insertion changes nothing, and the transaction goes on.
    let transaction = client.begin();
    let inside = numbers.within(&transaction);
    let error = results(inside.pipeline().insert_into("copy")).await;
    assert!(matches!(error, Err(Error::DocumentExists { .. })), "{error:?}");
    results(inside.pipeline().skip(2).insert_into("copy")).await.expect("inserts");
    assert_eq!(count().await, 2);
    transaction.commit().await.expect("commits");

    // It does not read what it inserts.
    let doubled = copy.pipeline().select("lambda d: {'n': d['n']}").insert_into("copy");
    assert_eq!(results(doubled).await.as_deref(), Ok(r#"[{"inserted": 9}]"#));
    assert_eq!(count().await, 18);
}

#[tokio::test]
async fn after_a_refused_result_a_skip_continues() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 2_500, 0).await;
    let copy = cluster.client().create_database("copy").await.expect("creates");
    copy.insert_one(&json!({"_id": "01010"})).await.expect("inserts");

    let error = results(numbers.pipeline().insert_into("copy")).await;
    let Err(Error::PartlyDone { changed, .. }) = error else { panic!("{error:?}") };
    copy.delete_one(&"01010".into()).await.expect("deletes");
    results(numbers.pipeline().skip(changed).insert_into("copy")).await.expect("inserts the rest");
    assert_eq!(
        results(copy.pipeline().select(N)).await,
        results(numbers.pipeline().select(N)).await
    );
}

#[tokio::test]
async fn a_transaction_conflicts_with_a_change_of_what_its_pipeline_has_read() {
    let cluster = Cluster::memory().await.expect("starts");
    let client = cluster.client();
    let left = numbers(&client, "left", 9, 0).await;
    let right = numbers(&client, "right", 9, 0).await;

    for (changed, id, conflicts) in
        [(&left, "00001", true), (&left, "00002", false), (&right, "00001", true)]
    {
        let transaction = client.begin();
        let inside = left.within(&transaction);
        let one = inside.pipeline().filter("lambda d: d['n'] == n").bind("n", &1);
        results(one.join(Join::new("right", "lambda d: d['_id']"))).await.expect("reads");
        inside.insert_one(&json!({"n": -1})).await.expect("inserts");

        changed.update_one(&id.into(), &json!({"seen": true})).await.expect("updates");
        assert_eq!(transaction.commit().await.is_err(), conflicts, "{} {id}", changed.name());
    }
}
