//! Proves what the model of pipelines cannot for windows and for pipelines within steps: partitions
//! beyond memory, limits, times, snapshots, and the errors for bad input.

use std::time::Duration;

use psdb_core::env::SpillLimits;
use psdb_core::query::pipeline::{
    Frame, Function, Join, SortKey, Step, Summary, Window, WindowFunction,
};
use psdb_core::{Cluster, Error, Value, lambda};
use serde_json::json;

use crate::pipelines::{numbers, results};

const N: &str = "lambda d: d['n']";

fn of_all(function: Function, frame: Frame) -> Window {
    Window::all().aggregate("it", function, frame)
}

#[tokio::test]
async fn a_partition_can_be_larger_than_memory() {
    let cluster = Cluster::memory().await.expect("starts");
    cluster
        .env()
        .set_spill_limits(SpillLimits { memory_bytes: 16 << 10, ..SpillLimits::default() });
    let numbers = numbers(&cluster.client(), "numbers", 3_000, 200).await;
    let window = Window::all()
        .order([SortKey::descending(N)])
        .aggregate("rest", Function::Sum(N.into()), Frame::rows(0, u64::MAX))
        .aggregate("median", Function::Percentile(50.0, N.into()), Frame::PARTITION)
        .aggregate("different", Function::CountDistinct(N.into()), Frame::PARTITION)
        .with("far", WindowFunction::Lead(N.into(), 2_000));

    let mut cursor = numbers.pipeline().window(window).await.expect("starts");
    for n in (0..3_000_i64).rev() {
        let result = cursor.next().await.expect("there is one").expect("reads");
        let result: serde_json::Value = result.into_typed().expect("it is JSON");
        let found = ["n", "rest", "median", "different", "far"].map(|name| &result[name]);
        let far = (n >= 2_000).then(|| n - 2_000);
        assert_eq!(json!(found), json!([n, n * (n + 1) / 2, 1_499.5, 3_000, far]));
        assert!(n < 2_999 || cluster.env().spilled_bytes() > 600_000);
    }
    assert!(cursor.next().await.is_none());
    assert_eq!(cluster.env().spilled_bytes(), 0);
}

#[tokio::test]
async fn a_number_that_leaves_a_frame_leaves_no_trace() {
    let cluster = Cluster::memory().await.expect("starts");
    let given = [json!(1e20), json!(0.1), json!(1), json!(2), json!(null), json!(null)];
    let rows = cluster.client().pipeline_of(&given.map(|n| json!({"n": n}))).expect("it is JSON");
    let sums = rows.window(of_all(Function::Sum(N.into()), Frame::rows(1, 0)));
    let sums = results(sums.select("lambda d: d['it']")).await;
    let expected = [1e20.into(), 1e20.into(), 1.1.into(), 3.into(), 2.into(), 0.into()];
    assert_eq!(sums, Ok(Value::Array(expected.into()).to_json()));
}

#[tokio::test]
async fn times_are_ordered_by_their_instants_and_stay_times() {
    let cluster = Cluster::memory().await.expect("starts");
    let given = ["2024-01-01T12:00+05:00", "2024-01-01T09:00+00:00", "2024-01-01T11:00+03:00"];
    let window = Window::all()
        .order([SortKey::ascending("lambda d: d['t']")])
        .with("before", WindowFunction::Lag("lambda d: d['t']".into(), 1))
        .aggregate("last", Function::Max("lambda d: d['t']".into()), Frame::PARTITION);
    let rows = cluster.client().pipeline_of(&given).expect("it is JSON");
    let gaps = rows.select("lambda t: {'t': datetime.fromisoformat(t)}").window(window);
    let gaps = gaps.select("lambda d: [d['before'] and d['t'] - d['before'], d['last'].hour]");
    assert_eq!(results(gaps).await.as_deref(), Ok("[[null, 9], [3600.0, 9], [3600.0, 9]]"));
}

#[tokio::test]
async fn a_value_of_let_serves_an_index_and_a_union_has_the_notes_of_its_pipeline() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 500, 0).await;
    numbers.create_index("n").await.expect("creates");
    let largest = || numbers.pipeline().group(Summary::all().max("n", N));
    let near = || {
        let near = lambda("lambda d: d['n'] > most - room").bind("room", &2);
        numbers.pipeline().let_value("most", largest()).filter(near).select(N)
    };
    assert_eq!(results(near()).await.as_deref(), Ok("[498, 499]"));
    let plan = near().explain().await.expect("plans").to_string();
    assert!(plan.contains("index"), "{plan}");

    let misspelt = numbers.pipeline().group(Summary::all().sum("sum", "lambda d: d['m']"));
    assert_eq!(results(near().union(near())).await.as_deref(), Ok("[498, 499, 498, 499]"));
    let error = results(near().union(misspelt)).await.expect_err("it is misspelt").to_string();
    assert!(error.contains("(union): step 1 (group): no document of 'numbers' has"), "{error}");
}

#[tokio::test]
async fn a_value_of_let_stays_a_time_and_is_the_only_field_of_a_group() {
    let cluster = Cluster::memory().await.expect("starts");
    let given = ["2024-01-01T01:00+02:00", "2024-01-01T00:00+00:00", "2023-12-01T00:00+00:00"];
    let times = || cluster.client().pipeline_of(&given).expect("it is JSON");
    let last = || times().group(Summary::all().max("t", "lambda t: datetime.fromisoformat(t)"));
    for (name, filter, expected) in [
        ("last", "lambda t: t < last", 2),
        ("last", "lambda t: t > last - timedelta(days=7)", 2),
        ("datetime", "lambda t: t == datetime and datetime.year == 2024", 1),
    ] {
        let kept = times().let_value(name, last().limit(1)).filter(filter).strict();
        let kept: Vec<Value> = kept.await.expect(filter).try_collect().await.expect(filter);
        assert_eq!(kept.len(), expected, "{filter}");
    }
}

#[tokio::test]
async fn a_pipeline_of_another_cluster_or_transaction_is_refused() {
    let (one, two) =
        (Cluster::memory().await.expect("starts"), Cluster::memory().await.expect("starts"));
    let own = numbers(&one.client(), "numbers", 1, 0).await;
    let foreign = numbers(&two.client(), "numbers", 1, 0).await;
    let transaction = one.client().begin();
    let inside = || transaction.client().database("numbers").pipeline().select(N);
    for other in [foreign.pipeline(), inside()] {
        let error = results(own.pipeline().union(other)).await.expect_err("it reads other data");
        assert!(error.to_string().contains("another client, transaction"), "{error}");
    }
    assert_eq!(results(inside().union(inside())).await.as_deref(), Ok("[0, 0]"));
}

#[tokio::test]
async fn a_union_at_one_moment_does_not_see_later_writes() {
    let cluster = Cluster::memory().await.expect("starts");
    let (client, count) = (cluster.client(), || Summary::all().count("count"));
    let first = numbers(&client, "first", 3, 0).await;
    let second = numbers(&client, "second", 2, 0).await;
    let both = first.at_one_moment().pipeline().union(second.pipeline()).group(count());
    let cursor = both.await.expect("starts");
    second.insert_one(&json!({"n": 9})).await.expect("inserts");
    let counted: Vec<Value> = cursor.try_collect().await.expect("reads");
    assert_eq!(Value::Array(counted).to_json(), r#"[{"count": 5}]"#);
}

#[tokio::test]
async fn a_union_does_not_return_what_its_pipeline_has_inserted() {
    let cluster = Cluster::memory().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 2_500, 0).await;
    let stale = numbers.stale_ok(Duration::from_mins(1));
    for (all, expected) in [(numbers.pipeline(), 5_000), (stale.pipeline(), 15_000)] {
        let twice = all.union(numbers.pipeline()).select("lambda d: {'n': d['n']}");
        let inserted = results(twice.insert_into("numbers")).await;
        assert_eq!(inserted, Ok(format!(r#"[{{"inserted": {expected}}}]"#)));
    }
}

#[tokio::test]
async fn a_join_on_two_fields_looks_up_each_match_once() {
    let cluster = Cluster::memory().await.expect("starts");
    let client = cluster.client();
    numbers(&client, "numbers", 30, 0).await;
    // Each batch of keys finds documents for other keys too.
    let keys = "lambda n: {'id': f'{n % 30:05}', 'k': n // 1500}";
    let join = Join::new("numbers", "lambda d: d['id']").and("lambda d: d['k']", "k");
    let joined = || client.pipeline_of_range(0..4_500).select(keys).join(join.clone());
    let plan = joined().explain().await.expect("plans").to_string();
    assert!(plan.contains("looked up in batches"), "{plan}");
    let counted = results(joined().group(Summary::all().count("count"))).await;
    assert_eq!(counted.as_deref(), Ok(r#"[{"count": 1500}]"#));
}

#[tokio::test]
async fn bad_input_is_an_error_that_names_the_step() {
    let cluster = Cluster::memory().await.expect("starts");
    let client = cluster.client();
    let numbers = numbers(&client, "numbers", 100, 0).await;
    let all = || numbers.pipeline();
    let rank = || Window::all().with("it", WindowFunction::Rank);
    let large = Function::CountDistinct("lambda d: str(d['n']) * 400_000".into());

    for (pipeline, expected) in [
        (all().window(Window::all()), "step 1 (window): a window needs a function"),
        (all().window(rank().with("it", WindowFunction::Rank)), "two functions have the name 'it'"),
        (all().window(Window::all().with("it", WindowFunction::Ntile(0))), "at least one bucket"),
        (all().window(of_all(large, Frame::RUNNING)), "step 1 (window): the frame of 'it' keeps"),
        (
            all().window(of_all(Function::Sum("lambda d: 1e308".into()), Frame::rows(1, 0))),
            "step 1 (window): the sum of a frame is beyond",
        ),
        (all().select(N).window(rank()), "in step 2 (window)"),
        (all().let_value("a-b", all()), "step 1 (let): 'a-b' is no name"),
        (all().let_value("None", all()), "step 1 (let): 'None' is no name"),
        (all().let_value("n", all()), "step 1 (let): its pipeline has more than one result"),
        (all().union(all().limit(1).sort([])), "step 1 (union): step 2 (sort): there is no key"),
        (all().union(all().insert_into("numbers")), "a pipeline within a step cannot write"),
        (all().union(client.database("a.csv").pipeline()), "'.' is not allowed"),
        (
            all().union(all().let_value("n", all().limit(1))).filter("lambda d: n"),
            "unknown name 'n'",
        ),
        (all().bind("n", &1).union(all().bind("n", &2)), "'n' has two different values"),
        ((0..65).fold(all(), |inner, _| all().union(inner)), "65 steps, the limit is 64"),
        (all().limit(1).step(Step::Values(Vec::new())), "step 2 (values): it has to be the first"),
        (all().step(Step::Range { start: 0, end: 1, step: 0, name: None }), "cannot be 0"),
        (all().join(Join::new("numbers", N).left().anti()), "cannot be a left join"),
    ] {
        let error = results(pipeline).await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }

    let missing = all().union(client.database("nowhere").pipeline()).await.map(drop);
    assert!(matches!(missing, Err(Error::DatabaseNotFound { .. })), "{missing:?}");
}

#[tokio::test]
async fn an_index_can_add_months_and_cannot_name_a_zone() {
    let cluster = Cluster::memory().await.expect("starts");
    let loans = cluster.client().create_database("loans").await.expect("creates");
    loans.insert_one(&json!({"day": "2024-01-31"})).await.expect("inserts");
    let due = "(date.fromisoformat(d['day']) + relativedelta(months=1)).day";
    loans.create_index(format!("lambda d: {due}")).await.expect("creates");
    assert_eq!(loans.count(format!("lambda d: {due} == 29")).await.expect("counts").count, 1);

    let local = "lambda d: datetime.fromisoformat(d['at']).astimezone(ZoneInfo('Asia/Tokyo')).hour";
    let refused = loans.create_index(local).await.map(drop).expect_err("its rules change");
    assert!(refused.to_string().contains("cannot use 'ZoneInfo'"), "{refused}");
}
