//! Proves that nodes of release 0.1.2 and of this one have all features of 0.1.2 together: while
//! they are mixed, while the upgrade is held, and after a recovery.
//!
//! [`Shop`] uses these features through gRPC, so the client inside the node that is called does the
//! work: that of the release in an old node, ours in a new one. `upgrade` uses it at each stage.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use psdb::client::{Expiry, Retention};
use psdb::proto::v1;
use psdb::proto::v1::batch_step::Step;
use psdb::proto::v1::feed_service_client::FeedServiceClient;
use psdb::{Client, Database, Document, Error};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tonic::Code;

use super::support::deadline::eventually;
use super::support::faults::pass;
use super::support::pace::Pace;
use super::support::processes::{BINARY, Processes, channel};
use super::support::released::{PREVIOUS, Released};
use super::support::users::call;
use super::ways_back::{healthy, restart_with};

const STEP_TIMEOUT: Duration = Duration::from_mins(1);
const SHOP: &str = "shop";
/// The documents between which a client moves money all the time.
const ACCOUNTS: [&str; 4] = ["a", "b", "c", "d"];

/// Commands of the shell that release 0.1.2 has brought.
pub(crate) const REQUESTS: &str = r#"
create NAME shards=2
use NAME
feed on
index create email unique
rule set solvent 'lambda d: d["n"] >= 0'
expiry set ends --yes
insert_all [{"_id": "a", "email": "a", "n": 1}, {"_id": "b", "email": "b", "n": 2}]
upsert_by email {"email": "c", "n": 3}
read_by email c
begin
update a lambda d: {"n": d["n"] - 1}
update b lambda d: {"n": d["n"] + 1}
commit
snapshot count
count lambda d: math.floor(d["n"]) == 3
from NAME where 'lambda d: d["n"] > 0' limit 1
history a
constraints
feed off --yes
delete NAME --yes
"#;

/// A database with constraints and a feed, and what has been done to it.
pub(crate) struct Shop {
    client: Client,
    database: Database,
    pace: Pace,
    transfers: JoinHandle<()>,
    /// When the writes of each round were first sent.
    rounds: Vec<Instant>,
    /// The place in the feed up to which `replayed` has the documents.
    token: String,
    replayed: BTreeMap<String, Value>,
}

impl Shop {
    /// Creates the database, and starts a client that runs transactions until `pace` stops.
    pub(crate) async fn open(client: &Client, shards: u32, pace: Pace) -> Shop {
        let database = client.create_database(SHOP).shards(shards).await.expect("creates");
        let enable = || database.enable_feed(Retention::default());
        eventually("the feed is on", STEP_TIMEOUT, enable).await;
        database.create_index("email").unique().await.expect("creates");
        let token = database.watch().await.expect("starts").token().expect("it has no snapshot");
        for id in ACCOUNTS.into_iter().chain(["counter", "batches"]) {
            database.insert_one(&json!({"_id": id, "n": 0})).await.expect("inserts");
        }

        let transfers = tokio::spawn(transfer(client.clone(), database.clone(), pace.clone()));
        let (rounds, replayed) = (Vec::new(), BTreeMap::new());
        Shop { client: client.clone(), database, pace, transfers, rounds, token, replayed }
    }

    /// Sends new writes to each node, and repeats all earlier ones there under their keys.
    pub(crate) async fn use_at(&mut self, addresses: [&str; 2]) {
        for address in addresses {
            let round = self.rounds.len();
            self.client.create_database(&doomed(round)).await.expect("creates");
            self.rounds.push(Instant::now());
            for (method, body) in writes(round, None) {
                assert_eq!(send(address, method, body).await, Code::Ok, "{method} at {address}");
            }
            for address in addresses {
                self.repeat_at(address).await;
            }

            let (method, taken) = insert(&json!({"email": "one-0"}), None);
            assert_eq!(send(address, method, taken).await, Code::AlreadyExists, "at {address}");
            self.follow_at(address).await;
        }
    }

    /// Stops the transactions. The feed must have led to exactly the documents that are there.
    pub(crate) async fn close(mut self, address: &str) {
        self.pace.stop();
        (&mut self.transfers).await.expect("no transaction is refused");
        self.follow_at(address).await;

        let found = self.database.find_all().await.expect("finds");
        let found: Vec<Document> = found.try_collect().await.expect("reads");
        let found = found.iter().map(|it| (it.id().to_string(), parsed(it.to_json().as_bytes())));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), self.replayed);
        assert_ne!(self.replayed[ACCOUNTS[0]]["_version"], 1, "no money has moved");
    }

    async fn repeat_at(&self, address: &str) {
        for (round, first_sent) in self.rounds.iter().enumerate() {
            for (method, body) in writes(round, Some(first_sent.elapsed())) {
                let code = send(address, method, body).await;
                let is_batch = method.ends_with("ExecuteBatch");
                let is_known = code == Code::Ok || (is_batch && code == Code::AlreadyExists);
                assert!(is_known, "{method} of round {round} at {address}: {code:?}");
            }
        }

        let rounds = self.rounds.len() as u64;
        for id in ["counter", "batches"] {
            let found = self.database.get(&id.into()).await.expect("reads").expect("is there");
            assert_eq!(found.version(), 1 + rounds, "{id}");
        }
        let once = "lambda d: 'email' in d and d['_version'] == 1";
        assert_eq!(self.database.count(once).await.expect("counts").count, 5 * rounds);
    }

    /// Continues the feed at a node up to the present. Each event must fit the one before it.
    async fn follow_at(&mut self, address: &str) {
        let end = self.database.insert_one(&json!({})).await.expect("inserts").id.to_string();
        let after = Some(self.token.clone());
        let request = v1::WatchRequest { database: SHOP.into(), after, ..Default::default() };
        let feed = FeedServiceClient::new(channel(address).await).watch(request).await;
        let mut feed = feed.expect("the token is valid").into_inner();

        while !self.replayed.contains_key(&end) {
            let message = tokio::time::timeout(STEP_TIMEOUT, feed.message()).await;
            let message = message.expect("in time").expect("it reads").expect("it goes on");
            for batch in message.batches {
                for event in batch.events {
                    let before = (!event.before.is_empty()).then(|| parsed(&event.before));
                    assert_eq!(self.replayed.insert(event.id, parsed(&event.after)), before);
                }
                self.token = batch.token;

                let balances = ACCOUNTS.iter().filter_map(|id| self.replayed.get(*id));
                let sum: i64 = balances.filter_map(|account| account["n"].as_i64()).sum();
                assert_eq!(sum, 0, "the feed shows a part of a transaction");
            }
        }
    }
}

/// Moves money in one transaction after the other. None may wait for a newer release.
async fn transfer(client: Client, shop: Database, pace: Pace) {
    for pair in ACCOUNTS.windows(2).cycle() {
        let (shop, from, to) = (shop.clone(), pair[0].to_owned(), pair[1].to_owned());
        let moved = client.transaction(async move |tx| {
            let shop = shop.within(&tx);
            shop.update_one(&from.as_str().into(), "lambda d: {'n': d['n'] - 1}").await?;
            shop.update_one(&to.as_str().into(), "lambda d: {'n': d['n'] + 1}").await?;
            Ok(())
        });
        if let Err(error) = moved.await {
            assert!(error.is_retryable() && !matches!(error, Error::NotReady { .. }), "{error}");
        }

        if pace.is_stopped() {
            return;
        }
        if let Some(pause) = pace.pause() {
            pass(pause).await;
        }
    }
}

/// A method, and the encoded request for it.
type Call = (&'static str, Vec<u8>);

async fn send(address: &str, method: &str, body: Vec<u8>) -> Code {
    call(&channel(address).await, &format!("/psdb.v1.{method}"), &Bytes::from(body), None).await
}

/// The writes of a round, each with a key of its own. `age` makes them retries.
fn writes(round: usize, age: Option<Duration>) -> Vec<Call> {
    let key = |name: &str| {
        Some(v1::RequestId {
            id: format!("{name}-{round}"),
            retry: age.is_some(),
            first_sent_millis_ago: age.map_or(0, |age| age.as_millis() as u64 + 1),
        })
    };
    let customer = |name: &str| json!({"email": format!("{name}-{round}")});
    let count_up = |id: &str, request_id| v1::UpdateDocumentRequest {
        database: SHOP.into(),
        id: id.into(),
        patch_lambda: "lambda d: {'n': d['n'] + 1}".into(),
        request_id,
        ..Default::default()
    };

    let many = v1::InsertDocumentsRequest {
        database: SHOP.into(),
        documents: ["x", "y", "z"].map(|name| customer(name).to_string().into()).into(),
        request_id: key("many"),
        ..Default::default()
    };
    let upsert = v1::UpsertDocumentByIndexRequest {
        database: SHOP.into(),
        index: "email".into(),
        document: customer("upsert").to_string().into(),
        request_id: key("upsert"),
        ..Default::default()
    };
    let steps = vec![v1::BatchStep { step: Some(Step::Update(count_up("batches", None))) }];
    let batch = v1::ExecuteBatchRequest { steps, request_id: key("batch") };

    let name = format!("branch{round}");
    let create = v1::CreateDatabaseRequest {
        name: name.clone(),
        request_id: key("create"),
        ..Default::default()
    };
    let feed = v1::EnableFeedRequest {
        database: name.clone(),
        request_id: key("feed"),
        ..Default::default()
    };
    let lock = v1::AcquireLockRequest {
        name,
        ttl_millis: 3_600_000,
        request_id: key("lock"),
        ..Default::default()
    };
    let delete = v1::DeleteDatabaseRequest { name: doomed(round), request_id: key("delete") };
    vec![
        insert(&customer("one"), key("one")),
        encoded("DocumentService/UpdateDocument", &count_up("counter", key("count"))),
        encoded("DocumentService/InsertDocuments", &many),
        encoded("DocumentService/UpsertDocumentByIndex", &upsert),
        encoded("TransactionService/ExecuteBatch", &batch),
        encoded("DatabaseService/CreateDatabase", &create),
        encoded("FeedService/EnableFeed", &feed),
        encoded("LockService/AcquireLock", &lock),
        encoded("DatabaseService/DeleteDatabase", &delete),
    ]
}

/// The database that the writes of a round delete.
fn doomed(round: usize) -> String {
    format!("doomed{round}")
}

fn insert(document: &Value, request_id: Option<v1::RequestId>) -> Call {
    let request = v1::InsertDocumentRequest {
        database: SHOP.into(),
        document: document.to_string().into(),
        request_id,
        ..Default::default()
    };
    encoded("DocumentService/InsertDocument", &request)
}

fn encoded(method: &'static str, request: &impl Message) -> Call {
    (method, request.encode_to_vec())
}

fn parsed(document: &[u8]) -> Value {
    serde_json::from_slice(document).expect("JSON")
}

/// Starts three masters and a worker, of which the nodes `old` have the released program.
async fn start_with(released: &Released, old: &[&str]) -> (Processes, Client) {
    let mut cluster = Processes::describe(3, 1, 2);
    for name in old {
        cluster.node(name).replace_program(&released.server);
    }
    cluster.start_all().await;
    let client = cluster.serving(&["m1", "m2"], |client| client.create_database("notes")).await;
    (cluster, client)
}

async fn lead(client: &Client, master: &str) {
    eventually("the lead moves", STEP_TIMEOUT, || client.move_leader(None, master)).await;
}

async fn assert_unfinished(client: &Client) {
    let refused = client.finish_upgrade().await;
    assert!(matches!(refused, Err(Error::NotReady { .. })), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_upgrade_keeps_all_features_and_the_way_back() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the held upgrade from {PREVIOUS}: {reason}"),
    };
    let (mut cluster, client) = start_with(&released, &["m1", "m2", "m3", "w1"]).await;
    let [m3, w1] = ["m3", "w1"].map(|name| cluster.clients[name].clone());
    let mut shop = Shop::open(&client, 2, Pace::default()).await;
    shop.use_at([&m3, &w1]).await;
    client.finish_upgrade().await.expect("nodes of one release have no upgrade to finish");

    cluster.node("m2").add_flags(&["--hold-upgrade"]);
    for name in ["m2", "m1", "m3", "w1"] {
        restart_with(&mut cluster, name, BINARY).await;
        healthy(&client).await;
    }
    eventually("status shows the hold", STEP_TIMEOUT, || async {
        if healthy(&client).await == 1 { Ok(()) } else { Err("it does not") }
    })
    .await;
    for leader in ["m2", "m1"] {
        lead(&client, leader).await;
        shop.use_at([&m3, &w1]).await;
        let notes = client.database("notes");
        notes.set_rule(leader, "lambda d: True").await.expect("the release has rules");
        notes.set_expiry(Expiry::at(leader)).await.expect("the release has expiry");
    }

    // Old nodes read what the new ones have written. Neither kind of leader finishes beside them.
    restart_with(&mut cluster, "w1", &released.server).await;
    assert_unfinished(&client).await;
    restart_with(&mut cluster, "m3", &released.server).await;
    healthy(&client).await;
    for leader in ["m3", "m1"] {
        lead(&client, leader).await;
        assert_unfinished(&client).await;
    }
    shop.use_at([&m3, &w1]).await;

    for name in ["m3", "w1"] {
        restart_with(&mut cluster, name, BINARY).await;
        healthy(&client).await;
    }
    eventually("the upgrade is finished", STEP_TIMEOUT, || client.finish_upgrade()).await;
    shop.use_at([&m3, &w1]).await;
    shop.close(&w1).await;

    let master = cluster.node("m1");
    master.stop("-TERM").await;
    master.replace_program(&released.server);
    assert!(matches!(master.run().status.code(), Some(74 | 78)));
}

/// A new master leads from the first worker on, and has to find the level that all understand.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_of_both_releases_has_the_features_of_the_older_one() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED a new cluster with {PREVIOUS}: {reason}"),
    };
    let mut cluster = Processes::describe(3, 1, 2);
    cluster.node("m3").replace_program(&released.server);
    for name in ["m1", "m2", "m3"] {
        cluster.node(name).start().await;
    }
    lead(&cluster.client(&["m1"]).await, "m1").await;
    cluster.start_all().await;

    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    let mut shop = Shop::open(&client, 2, Pace::default()).await;
    shop.use_at([&cluster.clients["m3"], &cluster.clients["w1"]]).await;
    shop.close(&cluster.clients["m3"]).await;

    // A new node knows a key that an old one has used, also if the repeat is not marked as one.
    let notes = client.database("notes");
    let request_id = Some(v1::RequestId { id: "on".into(), ..Default::default() });
    let on = v1::EnableFeedRequest { database: "notes".into(), request_id, ..Default::default() };
    let mut old = FeedServiceClient::new(channel(&cluster.clients["m3"]).await);
    old.enable_feed(on.clone()).await.expect("it is switched on");
    notes.disable_feed().await.expect("it is switched off");
    let mut new = FeedServiceClient::new(channel(&cluster.clients["w1"]).await);
    new.enable_feed(on).await.expect("it is answered");
    assert!(notes.feed_info().await.expect("it answers").is_none(), "it was applied again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_leaves_the_workers_of_the_release_in_the_cluster() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED a recovery beside {PREVIOUS}: {reason}"),
    };
    let (mut cluster, client) = start_with(&released, &["m1", "m2", "m3", "w1"]).await;
    healthy(&client).await;
    for master in ["m2", "m3", "m1"] {
        cluster.node(master).kill();
    }

    let mut recover = std::process::Command::new(BINARY);
    recover.args(["recover", "--yes", "--data-dir"]).arg(cluster.directory().join("m1"));
    let recovered = recover.output().expect("it runs");
    assert!(recovered.status.success(), "{recovered:?}");

    // The survivor may even go back.
    for program in [BINARY, released.server.as_str()] {
        cluster.node("m1").replace_program(program);
        cluster.node("m1").start().await;
        healthy(&cluster.client(&["m1"]).await).await;
        cluster.node("m1").kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_of_the_release_cannot_join_a_new_cluster() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the refused worker: {reason}"),
    };
    let (cluster, client) = start_with(&released, &[]).await;
    client.finish_upgrade().await.expect("all nodes are new");

    let (mut old, _) = cluster.describe_newcomer("w9");
    old.replace_program(&released.server);
    old.start().await;
    assert!(!old.end().await.success());
    assert!(old.errors().contains("the upgrade of this cluster is finished"), "{}", old.errors());
    let status = client.status().await.expect("answers");
    assert!(status.workers.iter().all(|worker| worker.name != "w9"));
    assert!(status.problems.iter().all(|it| !it.to_string().contains("w9")), "{status:?}");
}
