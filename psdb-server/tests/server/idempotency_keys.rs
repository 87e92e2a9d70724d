//! Proves that the idempotency key of a write belongs to the user that the node has found, over
//! gRPC and from Rust.
//!
//! **See also:** the core's test of the same name, which tries every kind of write of documents.

use bytes::Bytes;
use prost::Message as _;
use psdb::client::NamedRequest;
use psdb::internal::protocol::UserKey;
use psdb::internal::wire::status::outcome_of;
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Client, Connector, Outcome};
use serde_json::json;
use tonic::Code;

use super::support::deadline::eventually;
use super::support::processes::{Processes, READY_TIMEOUT, channel};
use super::support::users::{Served, call};

#[allow(clippy::unnecessary_wraps, reason = "it is the value of an optional field")]
fn key(id: &str, retry: bool) -> Option<v1::RequestId> {
    Some(v1::RequestId { id: id.into(), retry, first_sent_millis_ago: 0 })
}

/// A method, and the encoded request for it.
type Call = (&'static str, Vec<u8>);

async fn send(address: &str, token: &str, (method, body): Call) -> Code {
    let path = format!("/psdb.v1.{method}");
    call(&channel(address).await, &path, &Bytes::from(body), Some(token)).await
}

async fn client(address: &str, token: &str) -> Client {
    Connector::new(address).token(token).connect().await.expect("the token is valid")
}

fn insert(database: &str, document: &'static str, request_id: Option<v1::RequestId>) -> Call {
    let request = v1::InsertDocumentRequest {
        database: database.into(),
        document: document.into(),
        request_id,
        ..Default::default()
    };
    ("DocumentService/InsertDocument", request.encode_to_vec())
}

/// Counts up in the document `counter` of `films`.
fn count_up(request_id: Option<v1::RequestId>) -> Call {
    let request = v1::UpdateDocumentRequest {
        database: "films".into(),
        id: "counter".into(),
        patch_lambda: "lambda d: {'n': d['n'] + 1}".into(),
        request_id,
        ..Default::default()
    };
    ("DocumentService/UpdateDocument", request.encode_to_vec())
}

fn acquire(request_id: Option<v1::RequestId>) -> Call {
    let name = "films/job".to_owned();
    let request =
        v1::AcquireLockRequest { name, ttl_millis: 600_000, request_id, ..Default::default() };
    ("LockService/AcquireLock", request.encode_to_vec())
}

async fn counted(client: &Client) -> u64 {
    let found = client.database("films").get(&"counter".into()).await.expect("reads");
    found.expect("it is there").version() - 1
}

#[tokio::test]
async fn users_with_the_same_key_do_not_disturb_each_other() {
    let served = Served::start().await;
    let (at, ada, bob) = (&served.address, &served.tokens[2], &served.tokens[3]);
    let films = client(at, bob).await.create_database("films").shards(1).await.expect("creates");
    films.insert_one(&json!({"_id": "counter", "n": 0})).await.expect("inserts");

    // A user can repeat over gRPC what it has sent from Rust. What a client says about its user
    // does not count.
    for token in [ada, bob] {
        let named = NamedRequest::new("count", false).expect("a name");
        let named = client(at, token).await.on_behalf_of(UserKey([7; 16])).named(named);
        let (films, counter) = (named.database("films"), "counter".into());
        films.update_one(&counter, "lambda d: {'n': d['n'] + 1}").await.expect("counts");
        assert_eq!(send(at, token, count_up(key("count", true))).await, Code::Ok);
    }
    assert_eq!(counted(&client(at, ada).await).await, 2);

    // The `_id` is made from the key alone, so the second user finds it taken.
    for retry in [false, true] {
        let order = || insert("films", "{}", key("order-1", retry));
        assert_eq!(send(at, ada, order()).await, Code::Ok);
        assert_eq!(send(at, bob, order()).await, Code::AlreadyExists);
    }

    // Streams.
    for (token, document) in [(ada, r#"{"_id": "a"}"#), (bob, r#"{"_id": "b"}"#)] {
        let request = v1::InsertDocumentsRequest {
            database: "films".into(),
            documents: vec![document.into()],
            request_id: key("batch", false),
            ..Default::default()
        };
        let import = ("DocumentService/ImportDocuments", request.encode_to_vec());
        assert_eq!(send(at, token, import).await, Code::Ok);
    }
    assert_eq!(films.count_all().await.expect("counts").count, 4);

    // Locks.
    assert_eq!(send(at, ada, acquire(key("claim", false))).await, Code::Ok);
    assert_ne!(send(at, bob, acquire(key("claim", false))).await, Code::Ok);
    assert_eq!(send(at, ada, acquire(key("claim", true))).await, Code::Ok);
}

#[tokio::test]
async fn the_key_of_a_user_does_not_swallow_a_change_of_the_administrator() {
    let served = Served::start().await;
    let (at, reader, administrator) = (&served.address, &served.tokens[1], &served.tokens[4]);
    let request_id = key("ticket-7", false);

    let revoke = v1::RevokeTokenRequest {
        user: "user1".into(),
        name: "test".into(),
        request_id: request_id.clone(),
    };
    let revoke = ("AccessService/RevokeToken", revoke.encode_to_vec());
    assert_eq!(send(at, reader, revoke).await, Code::Ok);

    let delete = v1::DeleteUserRequest { name: "user0".into(), request_id };
    let delete = ("AccessService/DeleteUser", delete.encode_to_vec());
    assert_eq!(send(at, administrator, delete).await, Code::Ok);
    let rules = client(at, administrator).await.access().await.expect("lists");
    assert!(!rules.users.contains_key("user0"), "{:?}", rules.users.keys());
}

/// A proxy repeats a request as it is, without `retry`.
#[tokio::test]
async fn a_claim_that_is_repeated_takes_one_job_and_its_key_serves_no_other_write() {
    let cluster = Processes::start(1, 1, 4).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("jobs")).await;
    let jobs = client.database("jobs");
    jobs.insert_all(vec![json!({}); 8]).await.expect("inserts");
    // Until all shards have the newest level, only a claim that is marked as a retry is recognized.
    eventually("the level is raised", READY_TIMEOUT, || client.snapshot(["jobs"])).await;

    let take_out = async |node: &str, filter: &str, retry| {
        let request = v1::FindAndDeleteDocumentRequest {
            database: "jobs".into(),
            filter: Some(filter.into()),
            request_id: key("claim", retry),
            ..Default::default()
        };
        let mut api = DocumentServiceClient::new(channel(&cluster.clients[node]).await);
        api.find_and_delete_document(request).await.map(|answer| answer.into_inner().document)
    };
    let first = take_out("m1", "lambda d: True", false).await.expect("deletes");
    assert!(!first.is_empty());

    for (node, retry) in [("m1", false), ("w1", false), ("w1", true)] {
        assert_eq!(take_out(node, "lambda d: True", retry).await.expect("answers"), first);
        let status = take_out(node, "lambda d: 'n' not in d", retry).await.expect_err("is another");
        assert_eq!(
            (status.code(), outcome_of(&status)),
            (Code::InvalidArgument, Outcome::NotApplied)
        );
    }
    assert_eq!(jobs.count_all().await.expect("counts").count, 7);
}
