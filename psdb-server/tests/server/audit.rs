//! Proves that the audit log has one line for each refused stream, with the code that its caller
//! got: also if the refusal comes in the middle of the stream. Also proves that lines name their
//! targets.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use prost::Message as _;
use psdb::internal::protocol::{AccessChange, Right};
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Client, Connector};
use serde_json::json;
use tokio::sync::mpsc;
use tonic::{Code, Streaming};

use super::support::deadline::eventually;
use super::support::processes::channel;
use super::support::users::{Served, call, with_token};

/// Waits until the log has a line for `method`, and returns all of them.
async fn lines(served: &Served, method: &str) -> Vec<String> {
    eventually(&format!("a line for {method}"), Duration::from_mins(1), || async {
        let log = served.process.errors();
        let lines = log.lines().filter(|line| line.contains(&format!("action=\"{method} ")));
        let lines: Vec<String> = lines.map(str::to_owned).collect();
        if lines.is_empty() { Err(log) } else { Ok(lines) }
    })
    .await
}

/// Checks that the only line for `method` is a refusal of `user` that names the database.
async fn check_refusal(served: &Served, method: &str, user: &str) {
    let lines = lines(served, method).await;
    let [line] = lines.as_slice() else { panic!("{lines:?}") };
    for part in [&format!("user=\"{user}\""), "'films'", "result=\"PERMISSION_DENIED\""] {
        assert!(line.contains(part), "{line}");
    }
}

async fn client(served: &Served, user: usize) -> Client {
    let client = Connector::new(&served.address).token(&served.tokens[user]).connect().await;
    client.expect("the token is valid")
}

async fn change_right(served: &Served, change: AccessChange) {
    client(served, 4).await.change_access(change).await.expect("it has the permission 'cluster'");
}

/// Reads a stream to its end, and returns its code.
async fn end_of<T>(mut answers: Streaming<T>) -> Code {
    loop {
        match answers.message().await {
            Ok(Some(_)) => {}
            Ok(None) => return Code::Ok,
            Err(status) => return status.code(),
        }
    }
}

fn one_document() -> v1::InsertDocumentsRequest {
    let documents = vec!["{}".into()];
    v1::InsertDocumentsRequest { database: "films".into(), documents, ..Default::default() }
}

#[tokio::test]
async fn a_stream_that_is_refused_at_its_start_has_its_line() {
    for mode in ["admin", "all"] {
        let served = Served::start_with(&["--audit", mode]).await;
        let channel = channel(&served.address).await;
        // The database is the first field of each of these requests.
        let body = v1::InsertDocumentsRequest { documents: Vec::new(), ..one_document() };
        let body = Bytes::from(body.encode_to_vec());

        for method in [
            "ImportDocuments",
            "InsertDocuments",
            "QueryDocuments",
            "GroupDocuments",
            "ListDistinctValues",
        ] {
            let path = format!("/psdb.v1.DocumentService/{method}");
            let code = call(&channel, &path, &body, Some(&served.tokens[0])).await;
            assert_eq!(code, Code::PermissionDenied, "{method}");
            check_refusal(&served, method, "user0").await;
        }
    }
}

#[tokio::test]
async fn a_stream_that_is_refused_in_its_middle_has_its_line() {
    let served = Served::start().await;
    let films = client(&served, 3).await.create_database("films").await.expect("creates");
    // Much more than fits into the buffers between the node and its client.
    for number in 0..200 {
        let text = format!("{number}{}", "x".repeat(100_000));
        films.insert_one(&json!({"text": text})).await.expect("inserts");
    }

    // The writer begins each kind of stream, on a connection of its own.
    let token = Some(served.tokens[2].as_str());
    let connect = async || DocumentServiceClient::new(channel(&served.address).await);
    let (database, key) = (|| "films".to_owned(), || "lambda d: d['text']".to_owned());
    let query = v1::QueryDocumentsRequest { database: database(), ..Default::default() };
    let query = connect().await.query_documents(with_token(query, token)).await;
    let group =
        v1::GroupDocumentsRequest { database: database(), key: key(), ..Default::default() };
    let group = connect().await.group_documents(with_token(group, token)).await;
    let values =
        v1::ListDistinctValuesRequest { database: database(), lambda: key(), ..Default::default() };
    let values = connect().await.list_distinct_values(with_token(values, token)).await;

    let (sender, mut messages) = mpsc::unbounded_channel();
    let messages = stream::poll_fn(move |context| messages.poll_recv(context));
    let import = connect().await.import_documents(with_token(messages, token)).await;
    let mut import = import.expect("it may write").into_inner();
    sender.send(one_document()).expect("the stream is open");
    import.message().await.expect("it may write");

    let right = Right::parse("write:films").expect("a right");
    change_right(&served, AccessChange::Revoke { name: "user2".into(), right }).await;
    sender.send(one_document()).expect("the stream is open");

    for (method, code) in [
        ("ImportDocuments", end_of(import).await),
        ("QueryDocuments", end_of(query.expect("it may read").into_inner()).await),
        ("GroupDocuments", end_of(group.expect("it may read").into_inner()).await),
        ("ListDistinctValues", end_of(values.expect("it may read").into_inner()).await),
    ] {
        assert_eq!(code, Code::PermissionDenied, "{method}");
        check_refusal(&served, method, "user2").await;
    }
}

/// A Rust client has one stream for all its requests.
#[tokio::test]
async fn the_stream_of_a_rust_client_whose_token_is_revoked_has_its_line() {
    let served = Served::start().await;
    let reader = client(&served, 1).await;
    reader.list_databases().await.expect("the token is valid");

    let revoke = AccessChange::RevokeToken { user: "user1".into(), name: "test".into() };
    change_right(&served, revoke).await;
    reader.list_databases().await.expect_err("the token was revoked");
    let lines = lines(&served, "Exchange").await;
    assert!(lines[0].contains("result=\"UNAUTHENTICATED\""), "{lines:?}");
}

#[tokio::test]
async fn lines_name_their_targets_and_keep_texts_inside_the_action() {
    let served = Served::start_with(&["--audit", "writes"]).await;
    let channel = channel(&served.address).await;
    let forged = "w9\" result=\"OK\"\n".to_owned() + &"x".repeat(5_000);
    // Each of these requests begins with one or two texts.
    let named = |first: &str, second: &str| {
        let mut body = Vec::new();
        for (number, text) in [(1, first), (2, second)].into_iter().filter(|it| !it.1.is_empty()) {
            prost::encoding::string::encode(number, &text.to_owned(), &mut body);
        }
        Bytes::from(body)
    };
    for (path, body, target) in [
        ("ClusterService/DrainWorker", named(&forged, ""), "w9"),
        ("ClusterService/RemoveWorker", named("w9", ""), "w9"),
        ("ClusterService/AddMaster", named(&forged, "far:1"), "far:1"),
        ("ClusterService/RemoveMaster", named("m9", ""), "m9"),
        ("DatabaseService/DeleteIndex", named("films", "by_year"), "by_year"),
        ("DatabaseService/DeleteRule", named("films", "has_year"), "has_year"),
        ("AccessService/GrantRight", named("ada", "owner"), "ada"),
        ("LockService/AcquireLock", named("films/import", ""), "films/import"),
    ] {
        call(&channel, &format!("/psdb.v1.{path}"), &body, Some(&served.tokens[0])).await;
        let lines = lines(&served, path.split_once('/').expect("a method").1).await;
        assert!(lines[0].contains(target) && lines[0].contains("PERMISSION_DENIED"), "{lines:?}");
        assert!(!lines[0].contains("result=\"OK\""), "{lines:?}");
    }

    let admin = client(&served, 3).await;
    let films = admin.create_database("films").await.expect("creates");
    films.set_rule("has_title", "lambda d: 'title' in d").await.expect("sets");
    let _held = admin.lock("films/export").acquire().await.expect("it is free");
    client(&served, 1).await.database("films").insert_one(&json!({})).await.expect_err("reads");
    for (action, target) in [
        ("Redefine", "'films', begins rule 'has_title'\""),
        ("SetRule", "'films', shard "),
        ("Redefine", "'films', sets rule 'has_title'\""),
        ("AcquireLock", "films/export"),
        ("write database", "'films', shard "),
    ] {
        eventually(target, Duration::from_secs(20), || async {
            let lines = lines(&served, action).await;
            if lines.iter().any(|line| line.contains(target)) { Ok(()) } else { Err(lines) }
        })
        .await;
    }
}
