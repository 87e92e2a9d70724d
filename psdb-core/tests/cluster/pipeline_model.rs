//! Proves that random pipelines return what a plain model in Python returns: on one shard and on
//! four, with and without indexes, when they spill, and inside a transaction that has written. They
//! skip what the model skips, and without `skip_errors` they fail if that is anything.
//!
//! `scripts/regenerate-pipeline-cases` records the cases. With `PSDB_PIPELINE_SEEDS=FIRST..LAST`
//! the test runs that script for other seeds, which needs Python.

use std::collections::BTreeMap;
use std::process::Command;

use psdb_core::client::{CreateDatabase, Pipeline};
use psdb_core::env::SpillLimits;
use psdb_core::query::pipeline::{
    Frame, Function, Join, SortKey, Step, Subpipeline, Summary, Window, WindowFunction,
};
use psdb_core::{Client, Cluster, Database, Error, Transaction, lambda};
use serde_json::{Value, json};

const RECORDED: &str = include_str!("../data/pipeline_cases.ndjson");
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/regenerate-pipeline-cases");
/// The fields that the model's documents lack.
const METADATA: [&str; 3] = ["_version", "_created_at", "_updated_at"];

/// Where a pipeline runs. None of this may change its results.
#[derive(Clone, Copy, Debug)]
struct Setup {
    shards: u32,
    has_indexes: bool,
    spills: bool,
    in_transaction: bool,
}

const PLAIN: Setup = Setup { shards: 4, has_indexes: false, spills: false, in_transaction: false };
const SETUPS: [Setup; 8] = [
    Setup { shards: 1, ..PLAIN },
    PLAIN,
    Setup { shards: 1, has_indexes: true, ..PLAIN },
    Setup { has_indexes: true, ..PLAIN },
    Setup { shards: 1, spills: true, ..PLAIN },
    Setup { has_indexes: true, spills: true, ..PLAIN },
    Setup { in_transaction: true, ..PLAIN },
    Setup { in_transaction: true, has_indexes: true, ..PLAIN },
];

#[tokio::test(start_paused = true)]
async fn random_pipelines_agree_with_the_model() {
    let text = std::env::var("PSDB_PIPELINE_SEEDS").map_or(RECORDED.to_owned(), |seeds| {
        let output = Command::new("python3").args([SCRIPT, &seeds]).output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    });
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.len() > 50);

    // The shortest pipelines come first.
    let mut faults = BTreeMap::new();
    for lines in lines.chunk_by(|_, next| next.get("seed").is_none()) {
        let (head, cases) = lines.split_first().unwrap();
        let mut samples = BTreeMap::new();
        for setup in SETUPS {
            let mut builder = Cluster::builder().masters(1).workers(1).replicas(1);
            if setup.spills {
                let limits = SpillLimits { memory_bytes: 2 << 10, ..SpillLimits::default() };
                builder = builder.spill_limits(limits);
            }
            let cluster = builder.shards(setup.shards).start().await.unwrap();
            let client = cluster.client();
            for (name, documents) in head["databases"].as_object().unwrap() {
                store(&client, name, list(documents), setup).await;
            }
            let transaction = setup.in_transaction.then(|| client.begin());
            let client = transaction.as_ref().map_or(client, Transaction::client);
            for (name, documents) in head["databases"].as_object().unwrap() {
                if setup.in_transaction {
                    repair(&client, name, list(documents)).await;
                }
            }

            for (number, case) in cases.iter().enumerate() {
                let checked = check(&client, case, setup).await.and_then(|results| {
                    let is_sample = case.get("sample").is_some();
                    let first = samples.entry(number).or_insert_with(|| results.clone());
                    let differs = is_sample && *first != results;
                    if differs { Err("the sample differs between setups".into()) } else { Ok(()) }
                });
                if let Err(fault) = checked {
                    let steps = case["steps"].to_string();
                    let text = format!("seed {}, {setup:?}\n{steps}\n{fault}", head["seed"]);
                    faults.entry((steps.len(), steps)).or_insert(text);
                }
            }
        }
    }
    let first: Vec<_> = faults.values().take(20).cloned().collect();
    assert!(faults.is_empty(), "{} pipelines differ:\n\n{}", faults.len(), first.join("\n\n"));
}

/// Creates a database. For a transaction, some documents are missing, wrong or too many.
async fn store(client: &Client, name: &str, documents: &[Value], setup: Setup) {
    let mut create = client.create_database(name).shards(setup.shards);
    if setup.has_indexes {
        create = ["k", "n", "m", "s"].into_iter().fold(create, CreateDatabase::index);
    }
    let database = create.await.expect("it is new");

    let mut stored = Vec::new();
    for (position, document) in documents.iter().enumerate() {
        let id = text(&document["_id"]);
        let wrong = |id: &str| json!({"_id": id, "k": 1, "n": 3, "m": 1, "s": "a", "ref": "o01"});
        match position % 8 {
            0 if setup.in_transaction => {}
            1 if setup.in_transaction => stored.push(wrong(id)),
            2 if setup.in_transaction => stored.extend([document.clone(), wrong(&extra(id))]),
            _ => stored.push(document.clone()),
        }
    }
    database.insert_all(stored).await.expect("they are new");
}

/// Inserts, replaces and deletes what [`store`] has left for the transaction.
async fn repair(client: &Client, name: &str, documents: &[Value]) {
    let database = client.database(name);
    for eight in documents.as_chunks::<8>().0 {
        database.insert_one(&eight[0]).await.expect("it is missing");
        database.replace_one(&text(&eight[1]["_id"]).into(), &eight[1]).await.expect("it exists");
        database
            .delete_one(&extra(text(&eight[2]["_id"])).as_str().into())
            .await
            .expect("it exists");
    }
}

fn extra(id: &str) -> String {
    format!("{id}-extra")
}

/// Runs a case, and returns its results or how they are wrong.
async fn check(client: &Client, case: &Value, setup: Setup) -> Result<Vec<Value>, String> {
    let steps: Vec<Step> = list(&case["steps"]).iter().map(step).collect();
    let items = client.database("items");
    let pipeline = |items: &Database| steps.iter().cloned().fold(items.pipeline(), Pipeline::step);

    // A limit may end a pipeline before a lambda has seen the document on which it raises.
    let stops_early = case["steps"].to_string().contains("[\"limit\"");
    if !setup.in_transaction {
        let all = async { pipeline(&items).await?.try_collect::<Vec<psdb_core::Value>>().await };
        match (all.await, case["skipped"] == 0) {
            (Ok(_), true) | (Err(Error::LambdaRaised { .. }), false) => {}
            (Ok(_), false) if stops_early => {}
            (other, _) => return Err(format!("the model skips {}: {other:?}", case["skipped"])),
        }
    }

    let mut cursor = pipeline(&items.skip_errors()).await.map_err(|error| error.to_string())?;
    let mut results = Vec::new();
    while let Some(result) = cursor.next().await {
        let json = result.map_err(|error| error.to_string())?.to_json();
        results.push(without_metadata(serde_json::from_str(&json).expect("it is JSON")));
    }

    let expected = list(&case["results"]);
    match case.get("sample") {
        Some(size) => check_sample(expected, number(size), &results)?,
        None => check_order(expected, &results)?,
    }

    let skipped = cursor.skipped();
    if !stops_early && case["skipped"] != skipped.count {
        return Err(format!("the model skips {}, PSDB {skipped:?}", case["skipped"]));
    }
    Ok(results)
}

fn check_order(expected: &[Value], results: &[Value]) -> Result<(), String> {
    let differs = |at: &usize| match (expected.get(*at), results.get(*at)) {
        (Some(expected), Some(result)) => !agrees(expected, result),
        _ => true,
    };
    let Some(at) = (0..expected.len().max(results.len())).find(differs) else { return Ok(()) };
    let shown = |all: &[Value]| all.get(at).map_or("nothing".to_owned(), Value::to_string);
    Err(format!("result {at}: the model has {}\nPSDB has {}", shown(expected), shown(results)))
}

fn check_sample(all: &[Value], size: u64, results: &[Value]) -> Result<(), String> {
    if results.len() as u64 != size.min(all.len() as u64) {
        return Err(format!("a sample of {size} from {} has {}", all.len(), results.len()));
    }
    let mut left: Vec<_> = all.iter().collect();
    for result in results {
        let at = left.iter().position(|expected| agrees(expected, result));
        left.swap_remove(at.ok_or_else(|| format!("the sample has {result} too often"))?);
    }
    Ok(())
}

/// Whether two values are the same. `1`, `1.0` and `true` differ. `{"about": X}` is a float near X.
fn agrees(expected: &Value, found: &Value) -> bool {
    if let Some(about) = expected.get("about").and_then(Value::as_f64) {
        let is_near = |found: f64| (found - about).abs() <= 1e-12 * about.abs().max(1.0);
        return found.is_f64() && found.as_f64().is_some_and(is_near);
    }
    match (expected, found) {
        (Value::Array(expected), Value::Array(found)) => check_order(expected, found).is_ok(),
        (Value::Object(expected), Value::Object(found)) => {
            let has = |(name, value)| found.get::<String>(name).is_some_and(|it| agrees(value, it));
            expected.len() == found.len() && expected.iter().all(has)
        }
        _ => expected == found,
    }
}

fn without_metadata(value: Value) -> Value {
    match value {
        Value::Array(elements) => elements.into_iter().map(without_metadata).collect(),
        Value::Object(fields) => {
            let kept = fields.into_iter().filter(|(name, _)| !METADATA.contains(&name.as_str()));
            kept.map(|(name, value)| (name, without_metadata(value))).collect()
        }
        other => other,
    }
}

/// Decodes a step of the model: its kind, and the arguments of the method with that name.
fn step(step: &Value) -> Step {
    let with = &step[1];
    let code = |at: usize| lambda(text(&with[at]));
    match text(&step[0]) {
        "where" => Step::Filter(code(0)),
        "select" => Step::Select(code(0)),
        "set" => Step::Set { name: text(&with[0]).to_owned(), value: code(1) },
        "unnest" => Step::Unnest { list: code(0), name: with[1].as_str().map(str::to_owned) },
        "join" => {
            let join = Join::new(text(&with[0]), code(1)).field(text(&with[2]));
            let join = join.named(text(&with[3]));
            Step::Join(if with[4] == true { join.left() } else { join })
        }
        "group" => {
            let by = |summary: Summary, key: &Value| summary.and_by(text(&key[0]), text(&key[1]));
            let add =
                |summary: Summary, it: &Value| summary.with(text(&it[0]), function(&list(it)[1..]));
            let summary = list(&with[0]).iter().fold(Summary::all(), by);
            Step::Group(list(&with[1]).iter().fold(summary, add))
        }
        "join_on" => {
            let (first, more) = list(&with[1]).split_first().expect("a key");
            let join = Join::new(text(&with[0]), text(&first[0])).field(text(&first[1]));
            let join = more.iter().fold(join, |join, it| join.and(text(&it[0]), text(&it[1])));
            Step::Join(match (join.named(text(&with[2])), text(&with[3])) {
                (join, "left") => join.left(),
                (join, "semi") => join.semi(),
                (join, "anti") => join.anti(),
                (join, _) => join,
            })
        }
        "window" => {
            let window = list(&with[0]).iter().map(text).fold(Window::all(), Window::and_by);
            let add = |window: Window, it: &Value| window.with(text(&it[0]), window_function(it));
            Step::Window(list(&with[2]).iter().fold(window.order(order(&with[1])), add))
        }
        "union" => Step::Union(inner(list(with))),
        "let" => Step::Let { name: text(&with[0]).to_owned(), value: inner(&list(with)[1..]) },
        "values" => {
            let value = |it| psdb_core::Value::from_serialize(it).expect("it is JSON");
            Step::Values(list(&with[0]).iter().map(value).collect())
        }
        "range" => {
            let [start, end, step] = [0, 1, 2].map(|at| with[at].as_i64().expect("an integer"));
            Step::Range { start, end, step, name: with[3].as_str().map(str::to_owned) }
        }
        "sort" => Step::Sort(order(&with[0])),
        "skip" => Step::Skip(number(&with[0])),
        "limit" => Step::Limit(number(&with[0])),
        "sample" => Step::Sample { size: number(&with[0]), seed: with[1].as_u64() },
        other => panic!("the model has a step {other}"),
    }
}

/// Decodes a database and its steps.
fn inner(parts: &[Value]) -> Subpipeline {
    Subpipeline::new(text(&parts[0]), list(&parts[1]).iter().map(step).collect())
}

/// Decodes a function of a window: its name, its frame, its kind and its arguments.
fn window_function(parts: &Value) -> WindowFunction {
    let [preceding, following] = [0, 1].map(|at| parts[1][at].as_u64().unwrap_or(u64::MAX));
    let frame = Frame::rows(preceding, following);
    let frame = if parts[1][2] == true { frame.with_ties() } else { frame };
    let value = || lambda(text(&parts[3]));
    match text(&parts[2]) {
        "row_number" => WindowFunction::RowNumber,
        "rank" => WindowFunction::Rank,
        "dense_rank" => WindowFunction::DenseRank,
        "ntile" => WindowFunction::Ntile(number(&parts[3])),
        "lag" => WindowFunction::Lag(value(), number(&parts[4])),
        "lead" => WindowFunction::Lead(value(), number(&parts[4])),
        "first" => WindowFunction::First(value(), frame),
        "last" => WindowFunction::Last(value(), frame),
        _ => WindowFunction::Aggregate(function(&list(parts)[2..]), frame),
    }
}

/// Decodes an aggregate: its kind and its arguments.
fn function(aggregate: &[Value]) -> Function {
    let value = || lambda(text(&aggregate[1]));
    match text(&aggregate[0]) {
        "count" => Function::Count,
        "count_values" => Function::CountValues(value()),
        "count_distinct" => Function::CountDistinct(value()),
        "sum" => Function::Sum(value()),
        "avg" => Function::Average(value()),
        "min" => Function::Min(value()),
        "max" => Function::Max(value()),
        "percentile" => Function::Percentile(aggregate[2].as_f64().expect("a number"), value()),
        "stddev" => Function::Stddev(value()),
        "collect" => Function::Collect(value()),
        "top" => Function::Top {
            size: number(&aggregate[1]),
            by: order(&aggregate[2]),
            of: aggregate[3].as_str().map(lambda),
        },
        other => panic!("the model has an aggregate {other}"),
    }
}

fn order(keys: &Value) -> Vec<SortKey> {
    let decode = |key: &Value| SortKey { key: lambda(text(&key[0])), descending: key[1] == true };
    list(keys).iter().map(decode).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}
