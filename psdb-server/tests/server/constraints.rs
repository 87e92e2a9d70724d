//! Proves that programs without our client can use unique indexes, expiry and rules, and that they
//! can read from an error which documents are in the way.

use std::time::Duration;

use psdb::proto::v1;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use serde_json::{Value, json};
use tonic::transport::Channel;

use super::metrics::node;
use super::support::deadline::eventually;
use super::support::processes::{Process, channel};
use super::transactions::details;

/// A node with the database `users`.
struct Users {
    databases: DatabaseServiceClient<Channel>,
    documents: DocumentServiceClient<Channel>,
    database: psdb::Database,
    _process: (Process, tempfile::TempDir),
}

fn users() -> String {
    "users".into()
}

fn parsed(text: impl AsRef<[u8]>) -> Value {
    serde_json::from_slice(text.as_ref()).expect("it is JSON")
}

impl Users {
    async fn start(documents: &[Value]) -> Users {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let mut process = node("dev --listen 127.0.0.1:0 --shards 2 --workers 1", directory.path());
        process.start().await;
        let address = process.address("clients");
        let client = psdb::connect(&address).await.expect("it answers");
        let database = client.create_database("users").shards(2).await.expect("it is new");
        database.insert_all(documents).await.expect("they are new");

        let channel = channel(&address).await;
        let databases = DatabaseServiceClient::new(channel.clone());
        let documents = DocumentServiceClient::new(channel);
        Users { databases, documents, database, _process: (process, directory) }
    }

    async fn insert(&mut self, document: Value) -> Result<(), tonic::Status> {
        let document = document.to_string().into();
        let insert =
            v1::InsertDocumentRequest { database: users(), document, ..Default::default() };
        self.documents.insert_document(insert).await.map(drop)
    }

    async fn constraints(&mut self) -> v1::ListConstraintsResponse {
        let list = v1::ListConstraintsRequest { database: users() };
        self.databases.list_constraints(list).await.expect("it lists").into_inner()
    }
}

#[tokio::test]
async fn a_unique_index_names_duplicates_and_finds_its_documents() {
    let ada = json!({"_id": "ada", "email": "a@b.c", "active": true});
    let mut node =
        Users::start(&[ada, json!({"_id": "old", "email": "a@b.c", "active": false})]).await;
    let index = Some(v1::IndexFields { fields: vec!["email".into()] });
    let create =
        v1::CreateIndexRequest { database: users(), index, unique: true, ..Default::default() };

    let (reason, metadata) = details(node.databases.create_index(create.clone()).await);
    assert_eq!([&reason, &metadata["index"], &metadata["count"]], ["DUPLICATES", "email", "1"]);
    let example = &parsed(&metadata["examples"])[0];
    assert_eq!(example["value"], r#""a@b.c""#);
    assert!([json!(["ada", "old"]), json!(["old", "ada"])].contains(&example["ids"]), "{example}");

    let background = v1::CreateIndexRequest { background: true, ..create.clone() };
    assert_eq!(details(node.databases.create_index(background).await).0, "INVALID_REQUEST");

    let only_if = Some("lambda d: d['active']".to_owned());
    let create = v1::CreateIndexRequest { only_if: only_if.clone(), ..create };
    node.databases.create_index(create).await.expect("only one is active");
    let listed = node.databases.list_indexes(v1::ListIndexesRequest { database: users() }).await;
    let listed = listed.expect("it lists").into_inner().indexes;
    assert!(listed[0].unique && listed[0].only_if == only_if, "{listed:?}");
    assert_eq!(node.constraints().await.unique[0].state(), v1::IndexState::Ready);

    let (reason, metadata) = details(node.insert(json!({"email": "a@b.c", "active": true})).await);
    assert_eq!(
        [&reason, &metadata["index"], &metadata["id"]],
        ["UNIQUE_VIOLATION", "email", "ada"]
    );

    for (email, version) in [("a@b.c", 2), ("new@b.c", 1)] {
        let document = json!({"email": email, "active": true, "age": 36}).to_string().into();
        let upsert = v1::UpsertDocumentByIndexRequest {
            database: users(),
            index: "email".into(),
            document,
            ..Default::default()
        };
        let written = node.documents.upsert_document_by_index(upsert).await.expect("it is valid");
        let written = written.into_inner();
        assert_eq!(written.receipt.map(|receipt| receipt.version), Some(version));

        let value = json!(email).to_string().into();
        let get = v1::GetDocumentByIndexRequest {
            database: users(),
            index: "email".into(),
            value,
            ..Default::default()
        };
        let found = node.documents.get_document_by_index(get).await.expect("it reads");
        let found = parsed(found.into_inner().document);
        assert_eq!((&found["_id"], &found["age"]), (&json!(written.id), &json!(36)));
    }
}

#[tokio::test]
async fn rules_and_expiry_are_set_listed_and_deleted() {
    let mut node = Users::start(&[json!({"_id": "ada", "age": -1})]).await;
    let rule =
        v1::Rule { name: "born".into(), filter: "lambda d: d['age'] >= 0".into(), ready: true };
    let set = v1::SetRuleRequest { database: users(), rule: Some(rule.clone()), request_id: None };

    let (reason, metadata) = details(node.databases.set_rule(set.clone()).await);
    assert_eq!(
        [&reason, &metadata["rule"], &metadata["examples"]],
        ["VIOLATORS", "born", r#"["ada"]"#]
    );

    // The document expires, and then the rule can be set.
    let expiry = Some(v1::Expiry {
        field: "_updated_at".into(),
        age_millis: Some(1_000),
        ..Default::default()
    });
    let set_expiry =
        v1::SetExpiryRequest { database: users(), expiry: expiry.clone(), request_id: None };
    node.databases.set_expiry(set_expiry).await.expect("it is valid");
    eventually("the document expires", Duration::from_secs(30), || async {
        node.database.get(&"ada".into()).await.expect("it reads").map_or(Ok(()), Err)
    })
    .await;
    node.databases.set_rule(set).await.expect("no document breaks it");
    let (reason, metadata) = details(node.insert(json!({"_id": "bob", "age": -1})).await);
    assert_eq!([&reason, &metadata["rule"], &metadata["id"]], ["RULE_VIOLATED", "born", "bob"]);

    let listed = node.constraints().await;
    assert_eq!((listed.expiry, listed.rules), (expiry, vec![rule]));
    let delete = v1::DeleteExpiryRequest { database: users(), request_id: None };
    node.databases.delete_expiry(delete).await.expect("it is set");
    let delete = v1::DeleteRuleRequest { database: users(), name: "born".into(), request_id: None };
    node.databases.delete_rule(delete.clone()).await.expect("it is set");
    assert_eq!(details(node.databases.delete_rule(delete).await).0, "RULE_NOT_FOUND");
    assert_eq!(node.constraints().await, v1::ListConstraintsResponse::default());
}
