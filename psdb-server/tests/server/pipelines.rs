//! Proves that programs without our client have pipelines: each step and option means what it does
//! in Rust, mistakes name their step, and the rights for all databases are checked and audited.

use std::time::Duration;

use psdb::internal::protocol::{AccessChange, Right};
use psdb::internal::wire::status::reason_of;
use psdb::proto::v1;
use psdb::proto::v1::group_aggregate::{Count, Function, Neighbour, Percentile, Top};
use psdb::proto::v1::pipeline_service_client::PipelineServiceClient;
use psdb::proto::v1::pipeline_step::Step;
use psdb::proto::v1::transaction_service_client::TransactionServiceClient;
use psdb::proto::v1::union_step::Source;
use psdb::query::pipeline::Join;
use psdb::{Client, Connector};
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt as _;

use super::metrics::{scrape, sum};
use super::support::deadline::eventually;
use super::support::processes::{Processes, channel};
use super::support::users::{Served, with_token};

const TIMEOUT: Duration = Duration::from_mins(1);

/// A node with four `films`, two `people` and the empty database `best`. Requests are those of a
/// user who may read the first two, and write to the third.
struct Node {
    served: Served,
    /// A Rust client with all rights.
    root: Client,
    channel: Channel,
}

impl Node {
    async fn start(options: &[&str]) -> Node {
        let served = Served::start_with(options).await;
        let root = Connector::new(&served.address).token(&served.tokens[4]).connect().await;
        let root = root.expect("the token is valid");
        let right = Right::parse("admin").expect("a right");
        let grant = AccessChange::Grant { name: "user4".into(), right };
        root.change_access(grant).await.expect("it has the permission 'cluster'");

        let films = vec![
            json!({"_id": "a", "by": "ozu", "n": 1, "tags": ["x", "y"]}),
            json!({"_id": "b", "by": "ozu", "n": 1, "tags": ["x"]}),
            json!({"_id": "c", "by": "lean", "n": 7}),
            json!({"_id": "d", "by": "anon"}),
        ];
        let people =
            vec![json!({"_id": "ozu", "born": 1903}), json!({"_id": "lean", "born": 1908})];
        for (name, documents) in [("films", films), ("people", people), ("best", vec![])] {
            let database = root.create_database(name).shards(2).await.expect("it is new");
            database.insert_many(documents).await.expect("they are new");
        }

        let node = Node { channel: channel(&served.address).await, served, root };
        node.allow("read:people", true).await;
        node.allow("write:best", true).await;
        node
    }

    async fn allow(&self, right: &str, is_allowed: bool) {
        let (name, right) = ("user1".to_owned(), Right::parse(right).expect("a right"));
        let change = if is_allowed {
            AccessChange::Grant { name, right }
        } else {
            AccessChange::Revoke { name, right }
        };
        self.root.change_access(change).await.expect("it has the permission 'cluster'");
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = with_token(message, Some(&self.served.tokens[1]));
        request.set_timeout(TIMEOUT);
        request
    }

    fn api(&self) -> PipelineServiceClient<Channel> {
        PipelineServiceClient::new(self.channel.clone())
    }

    /// All results, and the last message.
    async fn answer(
        &self,
        request: v1::RunPipelineRequest,
    ) -> Result<(Value, v1::RunPipelineResponse), Status> {
        read(self.api(), self.request(request)).await
    }

    async fn run(&self, request: v1::RunPipelineRequest) -> Result<Value, Status> {
        Ok(self.answer(request).await?.0)
    }

    async fn explain(
        &self,
        request: v1::RunPipelineRequest,
        analyze: bool,
    ) -> Result<v1::ExplainPipelineResponse, Status> {
        let request = v1::ExplainPipelineRequest { pipeline: Some(request), analyze };
        Ok(self.api().explain_pipeline(self.request(request)).await?.into_inner())
    }

    async fn begin(&self) -> String {
        let mut api = TransactionServiceClient::new(self.channel.clone());
        let begun = api.begin_transaction(self.request(v1::BeginTransactionRequest::default()));
        begun.await.expect("it begins").into_inner().transaction
    }

    async fn commit(&self, transaction: String) -> Result<(), Status> {
        let mut api = TransactionServiceClient::new(self.channel.clone());
        let commit = v1::CommitTransactionRequest { transaction };
        api.commit_transaction(self.request(commit)).await.map(drop)
    }

    async fn count_of_best(&self) -> u64 {
        self.root.database("best").count_all().await.expect("it counts").count
    }
}

async fn read(
    mut api: PipelineServiceClient<Channel>,
    request: Request<v1::RunPipelineRequest>,
) -> Result<(Value, v1::RunPipelineResponse), Status> {
    let mut stream = api.run_pipeline(request).await?.into_inner();
    let (mut results, mut last) = (Vec::<Value>::new(), None);
    while let Some(message) = stream.message().await? {
        for text in &message.results {
            results.push(serde_json::from_slice(text).expect("it is JSON"));
        }
        last = Some(message);
    }
    Ok((results.into(), last.expect("there is at least one")))
}

fn of_films(steps: impl IntoIterator<Item = Step>) -> v1::RunPipelineRequest {
    let steps = steps.into_iter().map(|step| v1::PipelineStep { step: Some(step) }).collect();
    v1::RunPipelineRequest { database: "films".into(), steps, ..Default::default() }
}

/// A request whose `step` may name the pipeline `it`, which has `inner` on `database`.
fn with_inner(step: Step, database: &str, inner: Step) -> v1::RunPipelineRequest {
    let (name, steps) = ("it".into(), of_films([inner]).steps);
    let pipelines = vec![v1::InnerPipeline { name, database: database.into(), steps }];
    v1::RunPipelineRequest { pipelines, ..of_films([step]) }
}

fn union(source: Source) -> Step {
    Step::Union(v1::UnionStep { source: Some(source) })
}

fn of(expression: &str) -> String {
    format!("lambda d: {expression}")
}

fn field(name: &str, expression: &str) -> v1::ComputedField {
    v1::ComputedField { name: name.into(), value: of(expression) }
}

fn key(expression: &str, descending: bool) -> v1::SortOrder {
    v1::SortOrder { key: of(expression), descending }
}

fn sort<const N: usize>(keys: [v1::SortOrder; N]) -> Step {
    Step::Sort(v1::SortStep { keys: keys.into() })
}

fn unnest(expression: &str, name: Option<&str>) -> Step {
    Step::Unnest(v1::UnnestStep { list: of(expression), name: name.map(str::to_owned) })
}

fn join(database: &str) -> v1::JoinStep {
    v1::JoinStep { database: database.into(), key: of("d.by"), ..Default::default() }
}

/// A group with one aggregate, `it`.
fn group(keys: Vec<v1::ComputedField>, function: Option<Function>) -> Step {
    let aggregates = vec![v1::GroupAggregate { name: "it".into(), function, frame: None }];
    Step::Group(v1::GroupStep { keys, aggregates })
}

/// Reads `films` and `people`, and inserts three documents into `best`.
fn of_three_databases() -> v1::RunPipelineRequest {
    of_films([Step::Join(join("people")), Step::InsertInto("best".into())])
}

fn wrong_field(status: &Status) -> String {
    let details = status.get_details_bad_request().unwrap_or_else(|| panic!("{status:?}"));
    details.field_violations[0].field.clone()
}

#[tokio::test]
async fn each_step_and_each_aggregate_has_its_meaning() {
    let node = Node::start(&[]).await;
    let select = |expression| Step::Select(of(expression));
    let id = || select("d['_id']");
    let left = v1::JoinStep { left: true, name: Some("p".into()), ..join("people") };
    let by_field =
        v1::JoinStep { key: of("d.n + 1901"), field: Some("born".into()), ..join("people") };
    let count = Some(Function::Count(Count {}));
    for (steps, expected) in [
        (vec![Step::Filter(of("d.by != 'ozu'")), id()], json!(["c", "d"])),
        (vec![Step::Set(field("n", "len(d.by)")), select("d.n")], json!([3, 3, 4, 4])),
        (vec![unnest("d.tags", None)], json!(["x", "y", "x"])),
        (vec![unnest("d.tags", Some("t")), select("d['_id'] + d.t")], json!(["ax", "ay", "bx"])),
        (vec![Step::Join(join("people")), select("d.people.born")], json!([1903, 1903, 1908])),
        (vec![Step::Join(left), Step::Skip(2), select("d.p is None")], json!([false, true])),
        (vec![Step::Join(by_field), id()], json!(["c"])),
        (
            vec![sort([key("d.by", false), key("d['_id']", true)]), id()],
            json!(["d", "c", "b", "a"]),
        ),
        (vec![Step::Skip(1), Step::Limit(2), id()], json!(["b", "c"])),
        (vec![Step::Limit(0)], json!([])),
        (
            vec![group(vec![field("n", "d.n")], count)],
            json!([{"n": null, "it": 1}, {"n": 1, "it": 2}, {"n": 7, "it": 1}]),
        ),
    ] {
        let results = node.run(of_films(steps.clone())).await.expect("it is valid");
        assert_eq!(results, expected, "{steps:?}");
    }

    let n = || of("d.n");
    let top = Top { size: 2, keys: vec![key("d.n", true)], value: Some(of("d.by")) };
    for (function, expected) in [
        (Function::Count(Count {}), json!(4)),
        (Function::CountValues(n()), json!(3)),
        (Function::CountDistinct(n()), json!(2)),
        (Function::Sum(n()), json!(9)),
        (Function::Average(n()), json!(3.0)),
        (Function::Min(n()), json!(1)),
        (Function::Max(n()), json!(7)),
        (Function::Median(n()), json!(1.0)),
        (Function::Percentile(Percentile { percent: 75.0, value: n() }), json!(4.0)),
        (Function::Stddev(n()), json!(12_f64.sqrt())),
        (Function::Collect(n()), json!([1, 1, 7])),
        (Function::Top(top), json!(["lean", "ozu"])),
    ] {
        let results = node.run(of_films([group(vec![], Some(function.clone()))])).await;
        assert_eq!(results.expect("it is valid"), json!([{"it": expected}]), "{function:?}");
    }

    // Several messages have the results, and a seed repeats them.
    let sample = |seed| {
        let sample = Step::Sample(v1::SampleStep { size: 600, seed });
        node.run(of_films([unnest("list(range(1000))", None), sample]))
    };
    let first = sample(Some(1)).await.expect("it is valid");
    assert_eq!(first.as_array().map(Vec::len), Some(600));
    assert_eq!(sample(Some(1)).await.expect("it is valid"), first);
    assert_ne!(sample(None).await.expect("it is valid"), first);
}

#[tokio::test]
async fn options_are_those_of_queries() {
    let node = Node::start(&[]).await;
    let request = v1::RunPipelineRequest {
        parameters: [("factor".to_owned(), "10".into())].into(),
        skip_errors: true,
        ..of_films([
            Step::Join(join("people")),
            Step::Select(of("d.n * factor + len(d.get('tags', 0))")),
        ])
    };
    for (at_one_moment, max_age_millis) in [(false, 0), (true, 0), (false, 600_000)] {
        let request = v1::RunPipelineRequest { at_one_moment, max_age_millis, ..request.clone() };
        let (results, last) = node.answer(request).await.expect("it is valid");
        assert_eq!(results, json!([12, 11]));
        let skipped = last.skipped.expect("each message has it");
        assert_eq!((skipped.count, skipped.first_id.as_str()), (1, "c"));
        assert!(skipped.first_error.ends_with("in step 2 (select)"), "{skipped:?}");
        assert!(last.age_millis <= max_age_millis, "{}", last.age_millis);
    }

    let failing = v1::RunPipelineRequest { skip_errors: false, ..request.clone() };
    let refused = node.run(failing).await.expect_err("one raises");
    assert_eq!(reason_of(&refused).as_deref(), Some("LAMBDA_RAISED"), "{refused:?}");
    let both = v1::RunPipelineRequest { at_one_moment: true, max_age_millis: 1, ..request };
    assert_eq!(wrong_field(&node.run(both).await.expect_err("both")), "max_age_millis");

    // Neither kind of plan inserts anything.
    let plan = node.explain(of_three_databases(), false).await.expect("it is valid");
    let measured = node.explain(of_three_databases(), true).await.expect("it is valid");
    assert!(plan.plan.contains("join") && plan.plan != measured.plan, "{}", measured.plan);
    assert!(serde_json::from_slice::<Value>(&plan.tree).expect("it is JSON").is_object());
    assert_eq!(node.count_of_best().await, 0);
}

#[tokio::test]
async fn a_mistake_names_its_step() {
    let node = Node::start(&[]).await;
    let percentile = Function::Percentile(Percentile { percent: f64::NAN, value: of("d.n") });
    for wrong in [
        None,
        Some(group(vec![], None)),
        Some(group(vec![], Some(percentile))),
        Some(Step::Filter(of("("))),
        Some(Step::Select(String::new())),
        Some(sort([])),
        Some(Step::Unnest(v1::UnnestStep::default())),
    ] {
        let mut request = of_films([Step::Skip(1), Step::Limit(1)]);
        request.steps.insert(1, v1::PipelineStep { step: wrong });
        let refused = node.run(request.clone()).await.expect_err("it is wrong");
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
        assert!(refused.message().contains("step 2"), "{refused:?}");
        assert_eq!(wrong_field(&refused), "steps[1]");
        let refused = node.explain(request, false).await.expect_err("it is wrong");
        assert_eq!(wrong_field(&refused), "pipeline.steps[1]");
    }

    let parameters = [("unused".to_owned(), "1".into())].into();
    let unused = v1::RunPipelineRequest { parameters, ..of_films([Step::Filter(of("d"))]) };
    assert_eq!(wrong_field(&node.run(unused).await.expect_err("it is unused")), "parameters");
    let endless = node.run(of_films(vec![Step::Skip(0); 100_000])).await.expect_err("too many");
    assert_eq!(endless.code(), Code::InvalidArgument, "{endless:?}");

    // Each of these characters has six bytes in JSON.
    let huge = of_films([Step::Limit(1), Step::Select(of("'\\x01' * 5_500_000"))]);
    let refused = node.run(huge).await.expect_err("no message can have it");
    assert!(refused.message().contains("a result has 33000002 bytes"), "{refused:?}");
}

#[tokio::test]
async fn windows_and_given_results_have_their_meaning() {
    let node = Node::start(&[]).await;
    let running = Some(v1::WindowFrame { following: Some(0), ..Default::default() });
    let window = |function, frame| {
        let functions =
            vec![v1::GroupAggregate { name: "it".into(), function: Some(function), frame }];
        let (partition, order) = (vec![of("d.by == 'anon'")], vec![key("d.get('n')", false)]);
        of_films([
            Step::Window(v1::WindowStep { partition, order, functions }),
            Step::Select(of("d.it")),
        ])
    };
    let neighbour = |rows| Neighbour { value: of("d._id"), rows };
    for (function, frame, expected) in [
        (Function::RowNumber(Count {}), None, json!([1, 2, 3, 1])),
        (Function::Rank(Count {}), None, json!([1, 1, 3, 1])),
        (Function::DenseRank(Count {}), None, json!([1, 1, 2, 1])),
        (Function::Ntile(2), None, json!([1, 1, 2, 1])),
        (Function::Lag(neighbour(None)), None, json!([null, "a", "b", null])),
        (Function::Lead(neighbour(Some(2))), None, json!(["c", null, null, null])),
        (Function::First(of("d._id")), None, json!(["a", "a", "a", "d"])),
        (Function::Last(of("d._id")), running, json!(["a", "b", "c", "d"])),
        (Function::Sum(of("d.n")), None, json!([9, 9, 9, 0])),
        (Function::Sum(of("d.n")), running, json!([1, 2, 9, 0])),
    ] {
        assert_eq!(node.run(window(function, frame)).await.expect("runs"), expected);
    }
    for wrong in [
        window(Function::Rank(Count {}), running),
        of_films([group(Vec::new(), Some(Function::Rank(Count {})))]),
    ] {
        assert_eq!(wrong_field(&node.run(wrong).await.expect_err("it has no meaning")), "steps[0]");
    }

    let range = Step::Range(v1::RangeStep { start: 3, end: 0, step: Some(-2), name: None });
    let values = Step::Values(v1::ValuesStep { values: vec!["\"x\"".into()] });
    let it = || union(Source::Pipeline("it".into()));
    let mut both = with_inner(it(), "", range);
    both.steps.insert(0, v1::PipelineStep { step: Some(values) });
    assert_eq!(node.run(both).await.expect("runs"), json!(["x", 3, 1]));

    for (wrong, expected) in [
        (with_inner(it(), "films", it()), "step 1 (union): step 1 (union): there is no pipeline"),
        (with_inner(Step::Limit(1), "films", Step::Limit(1)), "no step names the pipeline 'it'"),
    ] {
        let refused = node.run(wrong).await.expect_err(expected);
        assert!(refused.message().contains(expected), "{refused:?}");
    }
}

#[tokio::test]
async fn a_pipeline_within_a_step_needs_the_rights_and_reads_no_file() {
    let node = Node::start(&[]).await;
    let requests = |database: &str| {
        let (it, all) =
            (|| union(Source::Pipeline("it".into())), || union(Source::Database(database.into())));
        let value = Step::Let(v1::LetStep { name: "n".into(), pipeline: "it".into() });
        let exists = Step::Join(v1::JoinStep { exists: Some(true), ..join(database) });
        [
            of_films([all()]),
            with_inner(value, database, Step::Limit(1)),
            with_inner(it(), "films", all()),
            with_inner(it(), "films", exists),
        ]
    };
    node.allow("write:best", false).await;
    for (allowed, forbidden) in requests("people").into_iter().zip(requests("best")) {
        node.run(allowed).await.expect("it has the rights");
        let refused = node.run(forbidden).await.expect_err("it has no right there");
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused:?}");
    }

    for request in requests(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/airports.ndjson")) {
        let request = with_token(request, Some(&node.served.tokens[4]));
        let refused = read(node.api(), request).await.expect_err("it is no database");
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    }
}

#[tokio::test]
async fn each_database_needs_its_right() {
    let node = Node::start(&[]).await;
    node.allow("read:best", true).await;
    for right in ["read:films", "read:people", "write:best"] {
        let transaction = node.begin().await;
        let inside = v1::RunPipelineRequest { transaction, ..of_three_databases() };
        node.run(inside.clone()).await.expect("it has all rights");

        node.allow(right, false).await;
        for refused in [
            node.run(of_three_databases()).await.map(drop),
            node.explain(of_three_databases(), false).await.map(drop),
            node.explain(of_three_databases(), true).await.map(drop),
            node.run(inside.clone()).await.map(drop),
            node.commit(inside.transaction).await,
        ] {
            let refused = refused.expect_err(right);
            assert_eq!(refused.code(), Code::PermissionDenied, "{right}: {refused:?}");
        }

        // A Rust client asks the shards itself.
        let client = Connector::new(&node.served.address).token(&node.served.tokens[1]);
        let films = client.connect().await.expect("the token is valid").database("films");
        let pipeline = films.pipeline().join(Join::new("people", of("d.by"))).insert_into("best");
        let refused = async { pipeline.await?.next().await.transpose() }.await.expect_err(right);
        assert_eq!(refused.code(), psdb::Code::PermissionDenied, "{right}: {refused}");

        assert_eq!(node.count_of_best().await, 0);
        node.allow(right, true).await;
    }

    // The answer does not tell whether a database exists.
    for step in [Step::Join(join("unknown")), Step::InsertInto("unknown".into())] {
        let refused = node.run(of_films([Step::Limit(0), step])).await.expect_err("no right");
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused:?}");
    }
}

#[tokio::test]
async fn a_stream_ends_when_its_user_may_no_longer_read_a_joined_database() {
    let node = Node::start(&[]).await;
    // Much more than fits into the buffers between the node and its client.
    let many = [unnest("list(range(100))", None), Step::Select(of("'x' * 100_000"))];
    let request = of_films([Step::Join(join("people")), Step::Skip(1)].into_iter().chain(many));
    let stream = node.api().run_pipeline(node.request(request)).await;
    let mut stream = stream.expect("it has the rights").into_inner();
    stream.message().await.expect("it has the rights");

    node.allow("read:people", false).await;
    let end = loop {
        match stream.message().await {
            Ok(message) => assert!(message.is_some(), "it got all results"),
            Err(status) => break status,
        }
    };
    assert_eq!(end.code(), Code::PermissionDenied, "{end:?}");
}

#[tokio::test]
async fn a_pipeline_that_inserts_is_a_write_and_a_part_of_its_transaction() {
    let node = Node::start(&["--audit", "writes"]).await;
    node.run(of_films([Step::Join(join("people"))])).await.expect("it is valid");
    node.explain(of_three_databases(), true).await.expect("it is valid");

    let transaction = node.begin().await;
    let inside = |request| v1::RunPipelineRequest { transaction: transaction.clone(), ..request };
    let inserted = node.run(inside(of_three_databases())).await.expect("it is valid");
    assert_eq!(inserted, json!([{"inserted": 3}]));
    let ids = of_films([Step::Select(of("d['_id']"))]);
    let ids = v1::RunPipelineRequest { database: "best".into(), ..ids };
    assert_eq!(node.run(inside(ids)).await.expect("it is valid"), json!(["a", "b", "c"]));
    assert_eq!(node.count_of_best().await, 0);
    node.commit(transaction).await.expect("it has no conflict");
    assert_eq!(node.count_of_best().await, 3);

    let log = eventually("the line of the commit", TIMEOUT, || async {
        let log = node.served.process.errors();
        if log.contains("CommitTransaction") { Ok(log) } else { Err(log) }
    });
    let log = log.await;
    let lines: Vec<_> = log.lines().filter(|line| line.contains("Pipeline ")).collect();
    let [line] = lines.as_slice() else { panic!("{lines:?}") };
    for part in ["RunPipeline", "user1", "'films'", "'people'", "'best'", "(transaction ", "OK"] {
        assert!(line.contains(part), "{part}: {line}");
    }

    let again = node.run(of_three_databases()).await.expect_err("the ids exist");
    assert_eq!(again.code(), Code::AlreadyExists, "{again:?}");
}

/// The limits count at the worker, and at the master that is the client of the pipeline.
#[tokio::test]
async fn nodes_spill_within_their_limits() {
    let mut cluster = Processes::describe(1, 1, 2);
    for node in ["m1", "w1"] {
        let limits = ["--spill-after-bytes", "10000", "--spill-disk-bytes", "2000000"];
        cluster.node(node).add_flags(&limits);
    }
    cluster.start_all().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("films")).await;
    client.database("films").insert_json("{}").await.expect("it is new");
    let api = PipelineServiceClient::new(channel(&cluster.clients["m1"]).await);

    for before in [vec![], vec![Step::Limit(1)]] {
        let sorted = |count: u32| {
            let texts = unnest(&format!("[f'{{n:0500}}' for n in range({count})]"), None);
            let steps = [texts, sort([key("d", true)]), Step::Select(of("int(d[-9:])"))];
            read(api.clone(), Request::new(of_films(before.iter().cloned().chain(steps))))
        };
        let (results, _) = sorted(200).await.expect("it fits on the disk");
        assert_eq!(results, (0..200).rev().collect::<Value>());
        let refused = sorted(5_000).await.expect_err("it does not fit");
        assert!(refused.message().contains("(sort)"), "{refused:?}");
    }
}

/// Both on the shards, and in the steps that the node runs itself while the shards wait for it.
#[tokio::test]
async fn a_deadline_and_a_cancellation_stop_the_work() {
    // A cluster in memory computes on the threads that would answer the metrics.
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().to_str().expect("it is text");
    let node = Node::start(&["--metrics-listen", "127.0.0.1:0", "--data-dir", data]).await;
    node.root.change_access(AccessChange::Require(false)).await.expect("it may do that");
    let metrics = node.served.process.address("metrics");
    // It is shorter than the time after which a shard ends a forgotten query.
    let soon = Duration::from_secs(10);
    let until_at_work = async |expected: bool| {
        eventually(&format!("at work: {expected}"), soon, || async {
            let samples = scrape(&metrics).await;
            let names = ["psdb_queries_running", "psdb_cursors_open"];
            let is_at_work = names.iter().any(|name| sum(&samples, name, "") > 0.0);
            if is_at_work == expected { Ok(()) } else { Err(is_at_work) }
        })
        .await;
    };

    for between in [Step::Filter(of("True")), Step::Skip(1)] {
        let many = unnest("['x' * 100] * 30_000", None);
        let slow = of_films([many, between, Step::Filter(of("sum(range(10_000)) < 0"))]);

        let call = tokio::spawn(read(node.api(), node.request(slow.clone())));
        until_at_work(true).await;
        assert!(!call.is_finished(), "{:?}", call.await);
        call.abort();
        until_at_work(false).await;

        let mut request = node.request(slow);
        request.set_timeout(Duration::from_millis(500));
        let ended = tokio::time::timeout(soon, read(node.api(), request)).await;
        let status = ended.expect("it ends at its deadline").expect_err("it takes longer");
        // The client may notice the deadline before the node's answer arrives.
        assert!([Code::DeadlineExceeded, Code::Cancelled].contains(&status.code()), "{status:?}");
        until_at_work(false).await;
    }
}
