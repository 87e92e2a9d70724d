//! Proves that no change is lost or applied twice while a cluster is upgraded node by node. Clients
//! of both releases count up, claim jobs and update many documents all the time.
//!
//! The old clients are the shell of 0.1.1, which has no claims, and the nodes that are not upgraded
//! yet, which answer gRPC with their own client. Without the released programs the test is skipped.
//!
//! **See also:** `upgrade`, which also moves replicas and goes back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::wire::status::outcome_of;
use psdb::{Database, Document, Outcome};
use serde_json::{Value, json};
use tonic::transport::{Channel, Endpoint};

use super::support::deadline::eventually;
use super::support::faults::pass;
use super::support::pace::Pace;
use super::support::processes::{BINARY, Processes};
use super::support::released::{PREVIOUS, Released};
use super::upgrade::{run_until_done, shell_command};

const STEP_TIMEOUT: Duration = Duration::from_mins(2);
const NODES: [&str; 4] = ["w1", "m1", "w2", "w3"];
const DATABASE: &str = "work";
/// How many documents each `update_many` changes.
const ITEMS: u64 = 6;

const COUNT: &str = "lambda d: {'n': d['n'] + 1}";
const IS_ITEM: &str = "lambda d: d['kind'] == 'item'";
const IS_NEW: &str = "lambda d: d['kind'] == 'new'";
const TAKE: &str = "lambda d: {'kind': 'taken', 'n': d['n'] + 1}";

/// A filter with a parameter.
fn of_kind(kind: &str) -> psdb::query::Lambda {
    psdb::lambda("lambda d: d['kind'] == kind").bind("kind", kind)
}

/// One of the ways to send a change.
enum Caller {
    Library(Database),
    Grpc { node: String, request_id: Option<v1::RequestId> },
    Shell { program: String, nodes: String },
}

impl Caller {
    async fn count_up(&self) -> Result<(), Outcome> {
        match self {
            Caller::Library(work) => {
                let counted = work
                    .update_one(&"counter".into(), "lambda d: {'n': d['n'] + by}")
                    .bind("by", &1)
                    .await;
                counted.map(drop).map_err(|error| error.outcome())
            }
            Caller::Grpc { node, .. } => {
                let request = v1::UpdateDocumentRequest {
                    database: DATABASE.into(),
                    id: "counter".into(),
                    patch_lambda: COUNT.into(),
                    ..Default::default()
                };
                let counted = connect(node).await?.update_document(request).await;
                counted.map(drop).map_err(|status| outcome_of(&status))
            }
            Caller::Shell { program, nodes } => {
                ask(program, nodes, ["update", "counter", COUNT]).await.map(drop)
            }
        }
    }

    async fn update_items(&self) -> Result<(), Outcome> {
        let (matched, modified) = match self {
            Caller::Library(work) => {
                let done = work.update_many(of_kind("item"), COUNT).await;
                done.map(|done| (done.matched, done.modified)).map_err(|error| error.outcome())?
            }
            Caller::Grpc { node, request_id } => {
                let request = v1::UpdateDocumentsRequest {
                    database: DATABASE.into(),
                    filter: IS_ITEM.into(),
                    patch_lambda: COUNT.into(),
                    request_id: with_suffix(request_id.as_ref(), "items"),
                    ..Default::default()
                };
                let done = connect(node).await?.update_documents(request).await;
                let done = done.map_err(|status| outcome_of(&status))?.into_inner();
                (done.matched, done.modified)
            }
            Caller::Shell { program, nodes } => {
                let done = ask(program, nodes, ["update_many", IS_ITEM, COUNT]).await?;
                let number = |name: &str| done[name].as_u64().expect("a number");
                (number("matched"), number("modified"))
            }
        };
        assert_eq!(matched, ITEMS);
        // The shell of 0.1.1 gives up on a busy document.
        if modified == ITEMS { Ok(()) } else { Err(Outcome::Unknown) }
    }

    /// Returns the id of the job, if there was one.
    async fn claim(&self) -> Result<Option<String>, Outcome> {
        match self {
            Caller::Library(work) => {
                let job = work.find_one_and_update(of_kind("new"), TAKE).await;
                Ok(job.map_err(|error| error.outcome())?.map(|job| job.id().to_string()))
            }
            Caller::Grpc { node, request_id } => {
                let request = v1::FindAndUpdateDocumentRequest {
                    database: DATABASE.into(),
                    filter: Some(IS_NEW.into()),
                    patch_lambda: TAKE.into(),
                    request_id: with_suffix(request_id.as_ref(), "claim"),
                    ..Default::default()
                };
                let job = connect(node).await?.find_and_update_document(request).await;
                let job = job.map_err(|status| outcome_of(&status))?.into_inner().document;
                let job = serde_json::from_slice::<Value>(&job).ok();
                Ok(job.map(|job| job["_id"].as_str().expect("an id").to_owned()))
            }
            Caller::Shell { .. } => Ok(None),
        }
    }
}

fn with_suffix(key: Option<&v1::RequestId>, suffix: &str) -> Option<v1::RequestId> {
    key.map(|key| v1::RequestId { id: format!("{}-{suffix}", key.id), ..key.clone() })
}

/// Each call has its own connection, so that a node that is down causes no unknown outcome.
async fn connect(node: &str) -> Result<DocumentServiceClient<Channel>, Outcome> {
    let endpoint = Endpoint::from_shared(format!("http://{node}")).expect("it is an address");
    endpoint.connect().await.map(DocumentServiceClient::new).map_err(|_refused| Outcome::NotApplied)
}

/// Runs one command with a shell.
async fn ask(program: &str, nodes: &str, command: [&str; 3]) -> Result<Value, Outcome> {
    let mut shell = shell_command(program, &["--masters", nodes, "-d", DATABASE, "-o", "json"]);
    shell.args(command);
    let output = tokio::task::spawn_blocking(move || shell.output()).await;
    let output = output.expect("it does not panic").expect("the shell starts");
    match serde_json::from_slice::<Value>(&output.stdout) {
        Ok(answer) if answer["ok"] == true => Ok(answer),
        Ok(answer) if answer["error"]["outcome"] == "not_applied" => Err(Outcome::NotApplied),
        _ => Err(Outcome::Unknown),
    }
}

/// How often a change was certainly applied, and how often perhaps.
#[derive(Debug, Default)]
struct Tally {
    certain: AtomicU64,
    uncertain: AtomicU64,
}

impl Tally {
    /// Returns whether the change was acknowledged.
    fn note(&self, answer: Result<(), Outcome>) -> bool {
        let count = match answer {
            Ok(()) => &self.certain,
            Err(Outcome::NotApplied) => return false,
            Err(_unknown) => &self.uncertain,
        };
        count.fetch_add(1, Ordering::Relaxed);
        answer.is_ok()
    }

    fn check(&self, what: &str, applied: u64) {
        let least = self.certain.load(Ordering::Relaxed);
        let most = least + self.uncertain.load(Ordering::Relaxed);
        assert!((least..=most).contains(&applied), "{what}: {applied}, but {self:?}");
    }
}

/// What all clients were told.
#[derive(Debug, Default)]
struct Told {
    counts: Tally,
    updates: Tally,
    claims: Tally,
    /// For each client, the rounds in which all its calls were answered.
    rounds: [AtomicU64; 4],
}

impl Told {
    /// Waits until each client has completed some more rounds.
    async fn wait_for_rounds(&self, stage: &str) {
        let rounds = || self.rounds.each_ref().map(|rounds| rounds.load(Ordering::Relaxed));
        let before = rounds();
        eventually(&format!("all clients work {stage}"), STEP_TIMEOUT, || async {
            let now = rounds();
            let is_enough = now.iter().zip(before).all(|(now, before)| *now >= before + 3);
            if is_enough { Ok(()) } else { Err((before, now)) }
        })
        .await;
    }
}

/// Makes each kind of change in turn until it is stopped. Returns the jobs that it has claimed.
async fn keep_changing(
    caller: Caller,
    number: usize,
    work: Database,
    told: Arc<Told>,
    pace: Pace,
) -> Vec<String> {
    let mut claimed = Vec::new();
    while !pace.is_stopped() {
        let _perhaps_added = work.insert_one(&json!({"kind": "new", "n": 0})).await;
        let has_counted = told.counts.note(caller.count_up().await);
        let has_updated = told.updates.note(caller.update_items().await);
        let has_claimed = match caller.claim().await.transpose() {
            Some(job) => told.claims.note(job.map(|job| claimed.push(job))),
            None => true,
        };
        if has_counted && has_updated && has_claimed {
            told.rounds[number].fetch_add(1, Ordering::Relaxed);
        }

        if let Some(pause) = pace.pause() {
            pass(pause).await;
        }
    }
    claimed
}

async fn find(work: &Database, kind: &str) -> Vec<Document> {
    let found = work.find(format!("lambda d: d['kind'] == '{kind}'")).await.expect("finds");
    found.try_collect().await.expect("reads")
}

fn count_of(document: &Document) -> u64 {
    document.get("n").expect("a number").to_json().parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_is_lost_or_doubled_while_a_cluster_is_upgraded() {
    let (released, earlier) =
        match Released::unpack(PREVIOUS).and_then(|it| Ok((it, Released::unpack("16d7c18")?))) {
            Ok(released) => released,
            Err(reason) => return println!("SKIPPED changes during an upgrade: {reason}"),
        };
    let mut cluster = Processes::describe(1, 3, 2);
    for node in cluster.nodes.values_mut() {
        node.replace_program(&released.server);
    }
    cluster.start_all().await;
    let client =
        cluster.serving(&NODES, |client| client.create_database(DATABASE).index("kind")).await;
    let work = client.database(DATABASE);

    let items = (0..ITEMS).map(|_| json!({"kind": "item", "n": 0}));
    let others = ["counter", "new"].map(|id| json!({"_id": id, "kind": id, "n": 0}));
    work.insert_all(items.chain(others)).await.expect("inserts");

    // An old node answers calls with keys, which are repeated after the upgrade.
    let told = Arc::<Told>::default();
    let with_key = |cluster: &Processes, retry| {
        let request_id = Some(v1::RequestId { id: "early".into(), retry, ..Default::default() });
        Caller::Grpc { node: cluster.clients["w3"].clone(), request_id }
    };
    assert!(told.updates.note(with_key(&cluster, false).update_items().await));
    let early_job = with_key(&cluster, false).claim().await.expect("claims").expect("a job");
    told.claims.note(Ok(()));

    let grpc = |name: &str| Caller::Grpc { node: cluster.clients[name].clone(), request_id: None };
    let nodes = NODES.map(|name| cluster.clients[name].as_str()).join(",");
    let callers = [
        Caller::Library(cluster.client(&NODES).await.database(DATABASE)),
        grpc("w1"),
        grpc("w3"),
        Caller::Shell { program: earlier.shell, nodes },
    ];
    let pace = Pace::default();
    let start = |(number, caller)| {
        tokio::spawn(keep_changing(caller, number, work.clone(), told.clone(), pace.clone()))
    };
    let tasks: Vec<_> = callers.into_iter().enumerate().map(start).collect();

    for name in NODES {
        told.wait_for_rounds(&format!("before {name} is upgraded")).await;
        let node = cluster.node(name);
        let status = pace.hurry_during(node.stop("-TERM")).await;
        assert_eq!(status.code(), Some(0), "{name}: {}", node.errors());
        node.replace_program(BINARY);
        node.start().await;
    }
    pace.hurry_during(eventually("all nodes are new", STEP_TIMEOUT, || client.finish_upgrade()))
        .await;
    told.wait_for_rounds("after the upgrade").await;

    pace.stop();
    let mut claimed = vec![early_job.clone()];
    for task in tasks {
        claimed.extend(task.await.expect("it does not panic"));
    }
    println!("{told:?}");

    // The retries get the first answers, and change nothing.
    work.insert_one(&json!({"kind": "new", "n": 0})).await.expect("inserts");
    let before = (find(&work, "item").await, find(&work, "taken").await);
    let retrying = with_key(&cluster, true);
    assert_eq!(retrying.update_items().await, Ok(()));
    assert_eq!(retrying.claim().await, Ok(Some(early_job)));
    let (items, taken) = (find(&work, "item").await, find(&work, "taken").await);
    assert_eq!((&items, &taken), (&before.0, &before.1));

    told.counts.check("the counter", count_of(&find(&work, "counter").await[0]));
    assert_eq!(items.len() as u64, ITEMS);
    for item in &items {
        told.updates.check(item.id().as_str(), count_of(item));
    }

    told.claims.check("the claimed jobs", taken.len() as u64);
    assert!(taken.iter().all(|job| count_of(job) == 1), "a job was claimed twice");
    let mut taken: BTreeSet<String> = taken.iter().map(|job| job.id().to_string()).collect();
    for job in claimed {
        assert!(taken.remove(&job), "{job} was returned twice, or its claim is lost");
    }
}

/// Release 0.1.1 has numbered the writes of such calls in another way.
#[tokio::test(flavor = "multi_thread")]
async fn a_retry_of_a_call_of_0_1_1_changes_nothing_more() {
    let released = match Released::unpack("16d7c18") {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED retries of 0.1.1: {reason}"),
    };
    let mut cluster = Processes::describe(1, 1, 2);
    for node in cluster.nodes.values_mut() {
        node.replace_program(&released.server);
    }
    cluster.start_all().await;
    let node = cluster.clients["w1"].clone();
    run_until_done(&released.shell, &node, &format!("create {DATABASE}")).await;
    for kind in ["item"; ITEMS as usize].into_iter().chain(["new"; 2]) {
        let script = format!("use {DATABASE}\ninsert {}", json!({"kind": kind, "n": 0}));
        run_until_done(&released.shell, &node, &script).await;
    }

    let with_key = |retry| {
        let request_id = Some(v1::RequestId { id: "early".into(), retry, ..Default::default() });
        Caller::Grpc { node: node.clone(), request_id }
    };
    assert_eq!(with_key(false).update_items().await, Ok(()));
    with_key(false).claim().await.expect("claims").expect("a job");

    cluster.stop_for(BINARY).await;
    cluster.start_all().await;
    let work = cluster.serving(&["w1"], |it| it.create_database("more")).await.database(DATABASE);
    assert_eq!(with_key(true).update_items().await, Err(Outcome::Unknown));
    assert_eq!(with_key(true).claim().await, Err(Outcome::Unknown));
    let counts: Vec<u64> = find(&work, "item").await.iter().map(count_of).collect();
    assert_eq!((counts, find(&work, "taken").await.len()), (vec![1; ITEMS as usize], 1));
}
