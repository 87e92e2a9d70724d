//! Proves that real connections carry every document that can be stored: the export of the largest
//! one, and one that is far over the limit, as release 0.1.1 has stored them.

use psdb::internal::codec::{EncodedDocument, Metadata};
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Document, DocumentId, Limits, Timestamp};
use serde_json::json;
use tonic::transport::Channel;

use super::support::processes::{Processes, channel};

async fn documents(cluster: &Processes) -> DocumentServiceClient<Channel> {
    DocumentServiceClient::new(channel(&cluster.clients["m1"]).await)
        .max_decoding_message_size(32 << 20)
}

/// The spaces of 2 million numbers make the text longer than 17 MiB.
#[tokio::test(flavor = "multi_thread")]
async fn grpc_accepts_the_text_of_the_largest_document() {
    let cluster = Processes::start(1, 1, 1).await;
    cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    let mut api = documents(&cluster).await;

    let text = format!("{{\"a\": [{}0]}}", "1234567, ".repeat(2_097_000));
    let document = text.clone().into();
    let insert =
        v1::InsertDocumentRequest { database: "notes".into(), document, ..Default::default() };
    let id = api.insert_document(insert).await.expect("it is within the limit").into_inner().id;

    let get = v1::GetDocumentRequest { database: "notes".into(), id, ..Default::default() };
    let found = api.get_document(get).await.expect("it is there").into_inner();
    assert!(found.document.len() > text.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_document_over_the_limit_is_read_saved_restored_and_shrunk() {
    let cluster = Processes::start(1, 1, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    let notes = client.database("notes");

    // 16 MiB as JSON are 104 MiB in the stored form.
    let id = DocumentId::from("large");
    let text = format!("{{\"b\":1,\"a\":[{}0]}}", "0,".repeat((8 << 20) - 8));
    let wide = Limits { document_bytes: 64 << 20, ..Limits::DEFAULT };
    let body = EncodedDocument::from_json(text.as_bytes(), &wide).expect("a document");
    let (created_at, updated_at) = (Timestamp(1_000), Timestamp(1_000));
    let stored =
        body.with_metadata(&Metadata { id: id.clone(), version: 1, created_at, updated_at });
    let restored = notes.restore_encoded(vec![(Some(id.clone()), stored.clone())]).await;
    restored.expect("the database exists").remove(0).expect("a restore has no limit");

    let saved = cluster.directory().join("saved");
    client.backup_to(&saved).await.expect("it is saved");
    client.delete_database("notes").await.expect("deletes");
    client.restore_from(&saved).await.expect("it is restored");

    let notes = client.database("notes");
    let found = notes.find_all().await.expect("finds");
    let found: Vec<Document> = found.try_collect().await.expect("reads");
    assert!(found.iter().map(Document::encoded).eq([&stored]));

    // The result is still over the limit.
    notes.update_one(&id, &json!({})).unset("b").await.expect("it gets smaller");
    let get = v1::GetDocumentRequest {
        database: "notes".into(),
        id: "large".into(),
        ..Default::default()
    };
    let found = documents(&cluster).await.get_document(get).await.expect("it is there");
    assert!(found.into_inner().document.starts_with(br#"{"_id": "large", "a": [0, 0, "#));
    notes.delete_one(&id).await.expect("deletes");
}
