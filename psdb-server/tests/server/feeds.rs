//! Proves that programs without our client have feeds, history, undo and copies; that a feed ends
//! with its right and with its node; and that feeds are counted and audited.

use std::time::Duration;

use prost::Message as _;
use psdb::access::NewToken;
use psdb::client::Retention;
use psdb::internal::protocol::{AccessChange, Right};
use psdb::internal::wire::status::reason_of;
use psdb::proto::v1;
use psdb::proto::v1::EventKind::{Change, Delete, Enter, Insert, Leave, Ready, Snapshot, Update};
use psdb::proto::v1::feed_service_client::FeedServiceClient;
use psdb::{Client, Connector, Database};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_types::StatusExt as _;

use super::metrics::{scrape, sum};
use super::support::deadline::eventually;
use super::support::processes::channel;
use super::support::users::{Served, with_token};

const TIMEOUT: Duration = Duration::from_mins(1);
/// The positions of users in `RIGHTS`.
const READER: usize = 1;
const WRITER: usize = 2;
const ADMIN: usize = 3;
const OPERATOR: usize = 4;

/// A node with the empty database `films`, whose feed is on.
struct Node {
    served: Served,
    films: Database,
    operator: Client,
}

struct Reader(Streaming<v1::WatchResponse>);

impl Node {
    async fn start(options: &[&str]) -> Node {
        let served = Served::start_with(&[&["--masters", "1"], options].concat()).await;
        let films = connect(&served, ADMIN).await.create_database("films").shards(2).await;
        let films = films.expect("it is new");
        films.enable_feed(Retention::default()).await.expect("it may");
        Node { operator: connect(&served, OPERATOR).await, served, films }
    }

    /// A client with a connection of its own.
    async fn api(&self) -> FeedServiceClient<Channel> {
        let channel = channel(&self.served.address).await;
        FeedServiceClient::new(channel).max_decoding_message_size(64 << 20)
    }

    fn by<T>(&self, user: usize, message: T) -> Request<T> {
        without_deadline(message, &self.served.tokens[user])
    }

    /// Starts a feed, and returns it with its first batch.
    async fn watch(&self, request: Request<v1::WatchRequest>) -> (Reader, v1::FeedBatch) {
        let started = self.api().await.watch(request).await;
        let mut reader = Reader(started.expect("it starts").into_inner());
        let start = reader.message().await.expect("it has a start").batches.remove(0);
        assert_eq!(start.events, []);
        (reader, start)
    }

    /// Lets a scrape without a user read the metrics, and returns their address.
    async fn open_metrics(&self) -> String {
        self.operator.change_access(AccessChange::Require(false)).await.expect("it may");
        self.served.process.address("metrics")
    }

    async fn insert(&self, document: Value) {
        self.films.insert_one(&document).await.expect("it is new");
    }

    async fn update(&self, id: &str, patch: Value) {
        self.films.update_one(&id.into(), &patch).await.expect("it exists");
    }

    async fn allow(&self, user: usize, right: &str, is_allowed: bool) {
        let (name, right) = (format!("user{user}"), Right::parse(right).expect("a right"));
        let change = if is_allowed {
            AccessChange::Grant { name, right }
        } else {
            AccessChange::Revoke { name, right }
        };
        self.operator.change_access(change).await.expect("it has the permission 'cluster'");
    }
}

impl Reader {
    async fn message(&mut self) -> Result<v1::WatchResponse, Status> {
        let message = timeout(TIMEOUT, self.0.message()).await.expect("it comes in time");
        Ok(message?.expect("a feed ends only with an error"))
    }

    /// The next batches with events, until they have `count` of them.
    async fn batches(&mut self, count: usize) -> Vec<v1::FeedBatch> {
        let mut batches = Vec::new();
        while kinds(&batches).len() < count {
            let message = self.message().await.expect("the feed continues");
            assert!(message.encoded_len() < 1_100_000 || kinds(&message.batches).len() == 1);
            batches.extend(message.batches.into_iter().filter(|it| !it.events.is_empty()));
        }
        batches
    }

    /// The error that ends the feed, before any further event.
    async fn end(mut self) -> Status {
        loop {
            match self.message().await {
                Ok(message) => assert_eq!(kinds(&message.batches), []),
                Err(status) => return status,
            }
        }
    }
}

async fn connect(served: &Served, user: usize) -> Client {
    let client = Connector::new(&served.address).token(&served.tokens[user]).connect().await;
    client.expect("the token is valid").with_timeout(TIMEOUT)
}

fn without_deadline<T>(message: T, token: &str) -> Request<T> {
    let mut request = with_token(message, Some(token));
    request.metadata_mut().remove("grpc-timeout");
    request
}

fn films() -> v1::WatchRequest {
    v1::WatchRequest { database: "films".into(), ..Default::default() }
}

fn kinds(batches: &[v1::FeedBatch]) -> Vec<v1::EventKind> {
    batches.iter().flat_map(|batch| &batch.events).map(v1::FeedEvent::kind).collect()
}

fn parsed(json: &[u8]) -> Value {
    serde_json::from_slice(json).expect("it is JSON")
}

#[tokio::test]
async fn each_start_and_filter_has_its_events() {
    let node = Node::start(&[]).await;
    node.insert(json!({"_id": "a", "n": 5})).await;
    let (mut all, start) = node.watch(node.by(READER, films())).await;
    let filtered = v1::WatchRequest {
        filter: Some("lambda d: d['n'] > least".into()),
        parameters: [("least".into(), "3".into())].into(),
        ..films()
    };
    let live = v1::WatchRequest { live: true, ..filtered.clone() };
    let (mut live, first) = node.watch(node.by(READER, live)).await;
    assert!(first.begins_snapshot && first.token.is_empty() && !start.begins_snapshot);
    assert_eq!(kinds(&live.batches(2).await), [Snapshot, Ready]);

    for n in [6, 1, 2, 7] {
        node.update("a", json!({"n": n})).await;
    }
    node.films.delete_one(&"a".into()).await.expect("it exists");
    assert_eq!(kinds(&live.batches(4).await), [Change, Leave, Enter, Leave]);
    let batches = all.batches(5).await;
    let event = &batches[0].events[0];
    assert_eq!([&event.before, &event.after].map(|it| parsed(it)["n"].clone()), [5, 6]);

    let since = node.films.feed_info().await.expect("it answers").expect("it is on").since;
    for (request, expected) in [
        (
            v1::WatchRequest { after: Some(batches[2].token.clone()), ..films() },
            vec![Update, Delete],
        ),
        (
            v1::WatchRequest { after: Some(start.token), ..filtered.clone() },
            vec![Update, Update, Update, Delete],
        ),
        (
            v1::WatchRequest { since: Some(since.to_string()), ..films() },
            vec![Insert, Update, Update, Update, Update, Delete],
        ),
    ] {
        let (mut reader, _) = node.watch(node.by(READER, request)).await;
        assert_eq!(kinds(&reader.batches(expected.len()).await), expected);
    }

    // The filter raises on this document.
    let skipping = v1::WatchRequest { skip_errors: true, ..filtered.clone() };
    let (mut skipping, _) = node.watch(node.by(READER, skipping)).await;
    let (failing, _) = node.watch(node.by(READER, filtered)).await;
    node.insert(json!({"_id": "b", "n": "text"})).await;
    assert_eq!(reason_of(&failing.end().await).as_deref(), Some("LAMBDA_RAISED"));
    let skipped = loop {
        let batches = skipping.message().await.expect("it continues").batches;
        if let Some(skipped) = batches.into_iter().find_map(|batch| batch.skipped) {
            break skipped;
        }
    };
    assert_eq!((skipped.count, skipped.first_id.as_str()), (1, "b"));
}

#[tokio::test]
async fn large_changes_arrive_and_a_reader_that_never_reads_delays_nothing() {
    let mut node = Node::start(&[]).await;
    let (mut reader, _) = node.watch(node.by(READER, films())).await;
    let _never_read = node.watch(node.by(READER, films())).await;

    let documents = vec![json!({"text": "x".repeat(100_000)}); 25];
    let client = connect(&node.served, WRITER).await;
    let insert = client.transaction(async |all| {
        client.database("films").within(&all).insert_all(&documents).await
    });
    insert.await.expect("they are new");
    let parts = reader.batches(25).await;
    let parts = parts.iter().map(|it| (it.events.len(), it.continues, it.token.is_empty()));
    assert_eq!(parts.collect::<Vec<_>>(), [(10, true, true), (10, true, true), (5, false, false)]);

    let length = (16 << 20) - 1_000;
    node.insert(json!({"_id": "a", "text": "x".repeat(length)})).await;
    node.update("a", json!({"n": 1})).await;
    let event = &reader.batches(2).await[1].events[0];
    assert!(event.before.len() > length && event.after.len() > length);

    let (exit, end) = tokio::join!(node.served.process.stop("-TERM"), reader.end());
    assert_eq!(reason_of(&end).as_deref(), Some("SHUTTING_DOWN"), "{end}");
    assert!(exit.success() && end.get_details_retry_info().is_some());
    assert!(!node.served.process.errors().contains("stops before these requests have ended"));
}

#[tokio::test]
async fn an_idle_feed_ends_with_its_right_its_user_and_its_token() {
    let node = Node::start(&[]).await;
    let (reader, _) = node.watch(node.by(READER, films())).await;
    node.allow(READER, "read:films", false).await;
    assert_eq!(reader.end().await.code(), Code::PermissionDenied);

    let (reader, _) = node.watch(node.by(WRITER, films())).await;
    let delete = AccessChange::DeleteUser { name: format!("user{WRITER}") };
    node.operator.change_access(delete).await.expect("it exists");
    assert_eq!(reader.end().await.code(), Code::Unauthenticated);

    // On a busy machine the token may expire before the feed starts.
    let started = eventually("a feed starts with a brief token", TIMEOUT, || async {
        let NewToken { text, hash, .. } = NewToken::random().expect("there are random numbers");
        let (user, name) = (format!("user{ADMIN}"), text.0[..16].to_owned());
        let create =
            AccessChange::CreateToken { user, name, hash, lifetime: Duration::from_secs(1) };
        node.operator.change_access(create).await.expect("the user exists");
        node.api().await.watch(without_deadline(films(), &text.0)).await
    });
    let reader = Reader(started.await.into_inner());
    let end = timeout(TIMEOUT / 2, reader.end()).await.expect("it ends when the token expires");
    assert!(end.code() == Code::Unauthenticated && end.message().contains("expired"), "{end}");
}

#[tokio::test]
async fn a_history_ends_with_its_right() {
    let node = Node::start(&[]).await;
    // More than fits into the buffers between the node and its client.
    node.insert(json!({"_id": "a", "text": "x".repeat(500_000)})).await;
    for n in 0..12 {
        node.update("a", json!({"n": n})).await;
    }
    let request = v1::GetHistoryRequest { database: "films".into(), id: "a".into() };
    let started = node.api().await.get_history(node.by(READER, request)).await;
    let mut history = started.expect("it may").into_inner();
    node.allow(READER, "read:films", false).await;
    let end = loop {
        match history.message().await {
            Ok(message) => assert!(message.is_some(), "it got all versions"),
            Err(status) => break status,
        }
    };
    assert_eq!(end.code(), Code::PermissionDenied, "{end}");
}

#[tokio::test]
async fn a_waiting_rust_client_is_not_audited_and_gets_no_write_after_a_revocation() {
    let node = Node::start(&["--audit", "all", "--metrics-listen", "127.0.0.1:0"]).await;
    let films = connect(&node.served, READER).await.database("films");
    let mut feed = films.watch().await.expect("it starts");
    let end = async {
        loop {
            match feed.next().await.expect("it ends with an error") {
                Ok(batch) => assert_eq!(batch.events, []),
                Err(error) => break error,
            }
        }
    };

    let metrics = node.open_metrics().await;
    let messages = async || sum(&scrape(&metrics).await, "psdb_messages_received_total", "shard");
    // The snapshot of the start is released in the background. Those lines name no database.
    let is_read = |line: &&str| line.contains("user=\"user1\"") && line.contains("'films', shard");
    let reads = || node.served.process.errors().lines().filter(is_read).count();
    let (messages_before, reads_before) = (messages().await, reads());
    assert!(reads_before >= 2, "the start is audited on each shard");
    let revoke = async {
        // Two releases, and two polls of each shard. So a poll has ended.
        eventually("both shards are asked again", TIMEOUT, || async {
            (messages().await >= messages_before + 6.0).then_some(()).ok_or("not yet")
        })
        .await;
        assert_eq!(reads(), reads_before);
        node.allow(READER, "read:films", false).await;
        node.insert(json!({"secret": true})).await;
    };
    let (end, ()) = tokio::join!(timeout(TIMEOUT, end), revoke);
    assert_eq!(end.expect("it ends").code(), psdb::Code::PermissionDenied);
}

#[tokio::test]
async fn a_copy_needs_the_rights_for_both_databases() {
    let node = Node::start(&[]).await;
    node.insert(json!({})).await;
    node.allow(OPERATOR, "admin:old", true).await;
    let inserted = node.operator.now();
    let at = eventually("the clock advances", TIMEOUT, || async {
        Some(node.operator.now()).filter(|now| *now > inserted).ok_or("not yet")
    });
    let at = at.await.to_string();

    let request = v1::CopyDatabaseRequest {
        database: "films".into(),
        at,
        to: "old".into(),
        ..Default::default()
    };
    let copy = async |user| {
        let copied = node.api().await.copy_database(node.by(user, request.clone())).await;
        copied.map(|answer| answer.into_inner().documents).map_err(|status| status.code())
    };
    assert_eq!([copy(ADMIN).await, copy(OPERATOR).await], [Err(Code::PermissionDenied); 2]);
    node.allow(OPERATOR, "read:films", true).await;
    assert_eq!(copy(OPERATOR).await, Ok(1));

    node.films.disable_feed().await.expect("it may");
    let log = node.served.process.errors();
    for action in ["administer database 'old', database 'films'", "sets feed", "drops feed"] {
        assert!(log.contains(action), "{action}: {log}");
    }
}

#[tokio::test]
async fn metrics_show_what_is_kept_and_how_many_read() {
    let node = Node::start(&["--metrics-listen", "127.0.0.1:0"]).await;
    let metrics = node.open_metrics().await;
    let reaches = async |name: &str, expected: std::ops::Range<f64>| {
        eventually(name, TIMEOUT, || async {
            let value = sum(&scrape(&metrics).await, name, "");
            if expected.contains(&value) { Ok(()) } else { Err(value) }
        })
        .await;
    };

    let reader = node.watch(node.by(READER, films())).await;
    node.insert(json!({"text": "x".repeat(5_000)})).await;
    reaches("psdb_feeds_open", 1.0..2.0).await;
    reaches("psdb_feed_changes", 1.0..2.0).await;
    reaches("psdb_feed_bytes", 5_000.0..6_000.0).await;
    reaches("psdb_feed_age_seconds", 1.0..100.0).await;
    drop(reader);
    reaches("psdb_feeds_open", 0.0..1.0).await;
}
