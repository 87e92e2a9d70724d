//! Proves with real processes that the outcome in an error is right: a write that was not applied
//! never shows up later, and an acknowledged write is there. Meanwhile nodes are killed, paused and
//! cut off, and clients stop waiting after 40 ms. `scripts/soak MINUTES` runs it for longer, and
//! also fills disks.
//!
//! Each document is inserted, updated and deleted by one client. After each change the client notes
//! in which states the document may be. At the end all documents are read and compared. Half of the
//! clients are our own. The other half use gRPC with an idempotency key for each write, and send a
//! write again through another node when its outcome is unknown. Further clients use registers,
//! which must be linearizable, and the accounts of a bank, whose total must never change.
//!
//! Without root, `ip` or `nft` no node is cut off, and the test prints that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use psdb::internal::wire::status::outcome_of;
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::testing::bank_workload::Bank;
use psdb::testing::register_workload::Registers;
use psdb::{Client, Database, Document, Outcome, World};
use serde_json::{Value, json};
use tonic::transport::{Channel, Endpoint};

use super::support::faults::{Faults, disturb, pass};
use super::support::namespaces::Namespaces;
use super::support::processes::{Processes, names};
use super::support::small_disks::SmallDisks;

/// How long the test runs at least, unless `PSDB_OUTCOMES_SECONDS` is set.
const SECONDS: u64 = 15;
/// The test continues until more changes than these were acknowledged.
const MIN_CHANGES: u64 = 100;
/// How much longer that may take. On a busy machine few answers arrive within [`CLIENT_TIMEOUT`].
const MAX_EXTRA_TIME: Duration = Duration::from_mins(10);
/// How long a client waits for an answer.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(40);
/// The same for the clients of registers. Too many unknown outcomes would prove nothing.
const REGISTER_TIMEOUT: Duration = Duration::from_millis(200);
/// How long one set of registers is used.
const REGISTER_ROUND: Duration = Duration::from_secs(3);
/// How long each client of the bank waits for a transaction.
const BANK_TIMEOUTS: [Duration; 3] =
    [REGISTER_TIMEOUT, Duration::from_secs(1), Duration::from_secs(5)];
/// How many accounts the bank has.
const ACCOUNTS: u64 = 8;
/// How many clients of each kind there are.
const CLIENTS: usize = 8;
/// How often a write with an idempotency key is sent again.
const RETRIES: usize = 2;

/// The states in which a document may be: missing (`None`), or with this number.
type States = BTreeSet<Option<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Insert,
    Update,
    Delete,
}

impl Change {
    /// The state of a document after this change.
    fn state(self) -> Option<u8> {
        match self {
            Change::Insert => Some(0),
            Change::Update => Some(1),
            Change::Delete => None,
        }
    }
}

/// The outcomes that a client was told, and the possible states of each document.
#[derive(Default)]
struct Reported {
    documents: BTreeMap<String, States>,
    counts: BTreeMap<(Change, &'static str), u64>,
}

/// What all clients share with the test.
#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    /// How many changes were acknowledged.
    changes: AtomicU64,
}

impl Progress {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }
}

/// Changes one document after the other until the test stops its clients.
async fn work<F: Future<Output = Option<Outcome>>>(
    name: String,
    progress: Arc<Progress>,
    change: impl Fn(Change, String) -> F,
) -> Reported {
    let mut reported = Reported::default();
    for n in 0.. {
        if progress.is_stopped() {
            break;
        }
        let id = format!("{name}-{n}");
        let mut state = None;
        for step in [Change::Insert, Change::Update, Change::Delete].into_iter().take(1 + n % 3) {
            let (result, states) = match change(step, id.clone()).await {
                None => ("done", BTreeSet::from([step.state()])),
                Some(Outcome::NotApplied) => ("not applied", BTreeSet::from([state])),
                Some(_) => ("unknown", BTreeSet::from([state, step.state()])),
            };
            *reported.counts.entry((step, result)).or_default() += 1;
            reported.documents.insert(id.clone(), states);
            if result != "done" {
                break;
            }
            progress.changes.fetch_add(1, Ordering::Relaxed);
            state = step.state();
        }
    }
    reported
}

/// Makes a change with our own client. Returns the outcome of a failure.
async fn by_library(documents: Database, change: Change, id: String) -> Option<Outcome> {
    let changed = match change {
        Change::Insert => documents.insert_one(&json!({"_id": id, "n": 0})).await.map(drop),
        Change::Update => documents.update_one(&id.into(), &json!({"n": 1})).await.map(drop),
        Change::Delete => documents.delete_one(&id.into()).await.map(drop),
    };
    changed.err().map(|error| error.outcome())
}

/// Makes a change over gRPC, with an idempotency key. Tries the next node while the outcome is
/// unknown.
async fn by_name(nodes: Vec<Channel>, change: Change, id: String) -> Option<Outcome> {
    let begun = Instant::now();
    let mut outcome = None;
    for (attempt, node) in nodes.iter().cycle().take(1 + RETRIES).enumerate() {
        let request_id = Some(v1::RequestId {
            id: format!("{id}-{change:?}"),
            retry: attempt > 0,
            first_sent_millis_ago: if attempt > 0 { begun.elapsed().as_millis() as u64 } else { 0 },
        });
        let database = "kept".to_owned();
        let id = id.clone();
        let mut node = DocumentServiceClient::new(node.clone());
        let changed = async {
            match change {
                Change::Insert => {
                    let document = json!({"_id": id, "n": 0}).to_string().into();
                    let insert = v1::InsertDocumentRequest {
                        database,
                        document,
                        request_id,
                        ..Default::default()
                    };
                    node.insert_document(insert).await.map(drop)
                }
                Change::Update => {
                    let patch = json!({"n": 1}).to_string().into();
                    let update = v1::UpdateDocumentRequest {
                        database,
                        id,
                        patch,
                        request_id,
                        if_version: None,
                        ..Default::default()
                    };
                    node.update_document(update).await.map(drop)
                }
                Change::Delete => {
                    let delete = v1::DeleteDocumentRequest {
                        database,
                        id,
                        request_id,
                        ..Default::default()
                    };
                    node.delete_document(delete).await.map(drop)
                }
            }
        };
        outcome = match tokio::time::timeout(CLIENT_TIMEOUT, changed).await {
            Ok(changed) => changed.err().map(|status| outcome_of(&status)),
            Err(_elapsed) => Some(Outcome::Unknown),
        };
        if outcome != Some(Outcome::Unknown) {
            break;
        }
    }
    outcome
}

/// Lets clients use new registers every few seconds, so that each history stays short.
async fn use_registers(client: Client, progress: Arc<Progress>) -> Vec<Registers> {
    let world = World::real();
    let mut rounds = Vec::new();
    for round in (0..).take_while(|_| !progress.is_stopped()) {
        let Ok(registers) = Registers::create(&client, "registers", round, 4).await else {
            pass(REGISTER_TIMEOUT).await;
            continue;
        };

        let end = Instant::now() + REGISTER_ROUND;
        let users = ["a", "b", "c", "d"].map(|name| {
            let user = (name, client.with_timeout(REGISTER_TIMEOUT));
            registers.use_until(&world, user, CLIENT_TIMEOUT, move || Instant::now() > end)
        });
        try_join_all(users).await.expect("no register is lost");
        rounds.push(registers);
    }
    rounds
}

/// No write that was reported as not applied shows up, and no acknowledged write is lost, while
/// nodes fail.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_not_applied_never_shows_up_while_nodes_fail() {
    let seconds = std::env::var("PSDB_OUTCOMES_SECONDS").ok();
    let seconds = seconds.map_or(SECONDS, |text| text.parse().expect("a number of seconds"));

    let network = Namespaces::new(3, names(3, 3));
    if let Err(reason) = &network {
        println!("SKIPPED cutting nodes off in outcomes: {reason}");
    }

    let mut cluster = match &network {
        Ok(network) => Processes::describe_at(&network.places(), 4),
        Err(_) => Processes::describe(3, 3, 4),
    };
    let disks = (seconds > SECONDS).then(|| SmallDisks::mount(&cluster)).and_then(|mounted| {
        mounted.inspect_err(|reason| println!("SKIPPED full disks in outcomes: {reason}")).ok()
    });
    cluster.start_all().await;

    let all = ["m1", "m2", "m3", "w1", "w2", "w3"];
    let client = cluster.serving(&all, |client| client.create_database("kept").shards(4)).await;
    client.create_database("registers").shards(4).await.expect("creates");

    let accounts = client.create_database("bank").shards(4).await.expect("creates");
    let bank = Bank::create(&World::real(), &accounts, 0, ACCOUNTS).await.expect("inserts");

    let progress = Arc::new(Progress::default());
    let mut customers = Vec::new();
    for timeout in BANK_TIMEOUTS {
        let client = cluster.client(&all).await.with_timeout(timeout);
        let bank = bank.clone();
        let progress = progress.clone();
        let is_over = move || progress.is_stopped();
        let customer = async move { bank.use_until(client, CLIENT_TIMEOUT, is_over).await };
        customers.push(tokio::spawn(customer));
    }
    let mut workers = Vec::new();
    for number in 0..CLIENTS {
        let database = cluster.client(&all).await.with_timeout(CLIENT_TIMEOUT).database("kept");
        let ours = move |change, id| by_library(database.clone(), change, id);
        workers.push(tokio::spawn(work(format!("ours-{number}"), progress.clone(), ours)));
        let lazy = |address: &String| {
            let endpoint = Endpoint::from_shared(format!("http://{address}"));
            endpoint.expect("it is an address").connect_lazy()
        };
        let mut nodes: Vec<Channel> = cluster.clients.values().map(lazy).collect();
        nodes.rotate_left(number % all.len());
        let named = move |change, id| by_name(nodes.clone(), change, id);
        workers.push(tokio::spawn(work(format!("named-{number}"), progress.clone(), named)));
    }

    // Cause faults, then collect what the clients were told.
    let begun = Instant::now();
    let min_time = Duration::from_secs(seconds);
    let is_enough = |faults: &Faults| progress.changes() > MIN_CHANGES && faults.len() >= 2;
    let is_over = |faults: &Faults| {
        let time = begun.elapsed();
        time > min_time && (is_enough(faults) || time > min_time + MAX_EXTRA_TIME)
    };
    let registers = tokio::spawn(use_registers(client.clone(), progress.clone()));
    let faults = disturb(&mut cluster, network.as_ref().ok(), disks.as_ref(), is_over).await;
    progress.stop.store(true, Ordering::Relaxed);

    let mut documents = BTreeMap::new();
    let mut counts = BTreeMap::new();
    for worker in workers {
        let reported = worker.await.expect("it does not panic");
        documents.extend(reported.documents);
        for (what, count) in reported.counts {
            *counts.entry(what).or_insert(0) += count;
        }
    }
    println!("{faults:?} in {:?}; {counts:?}", begun.elapsed());

    // Writes that are still on their way have time to arrive.
    pass(Duration::from_secs(5)).await;
    let found = client.with_timeout(Duration::from_mins(1)).database("kept").find_all().await;
    let found: Vec<Document> = found.expect("answers").try_collect().await.expect("reads");
    let mut there = BTreeMap::new();
    for document in found {
        let fields: Value = serde_json::from_str(&document.to_json()).expect("JSON");
        there.insert(document.id().to_string(), fields["n"].as_u64().expect("a number") as u8);
    }

    let is_wrong = |(id, states): &(&String, &States)| !states.contains(&there.get(*id).copied());
    let wrong: Vec<_> = documents.iter().filter(is_wrong).collect();
    assert!(wrong.is_empty(), "{} of {}: {wrong:?}", wrong.len(), documents.len());
    assert!(there.keys().all(|id| documents.contains_key(id)));

    let mut answered = 0;
    for registers in registers.await.expect("it does not panic") {
        let judged = registers.judge(&client).await.expect("reads");
        if let Some((id, violation)) = judged.violation {
            panic!("{id} is not linearizable:\n{violation}");
        }
        answered += judged.answered;
    }
    println!("{} documents are right; {answered} answers are linearizable", documents.len());
    assert!(answered > 0);

    try_join_all(customers).await.expect("they do not panic");
    let judged = bank.judge(&client.with_timeout(Duration::from_mins(1))).await.expect("reads");
    println!("the bank: {judged:?}");
    assert_eq!(judged.violation, None);
    assert!(judged.transfers > 0);
    assert!(is_enough(&faults), "only {} changes were made", progress.changes());
}
