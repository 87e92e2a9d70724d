//! Proves that updates have the same limits as inserts, that the error names the limit, and that a
//! document over a limit can be restored and shrunk.

use std::fmt::Debug;

use psdb_core::internal::codec::{EncodedDocument, Metadata};
use psdb_core::{Cluster, Database, DocumentId, Error, Limits, Timestamp};
use serde_json::json;

use crate::three_and_three;

async fn start(seed: u64) -> (Cluster, Database) {
    let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
    let items = cluster.client().create_database("items").await.expect("creates");
    (cluster, items)
}

#[track_caller]
fn assert_exceeds<T: Debug>(result: Result<T, Error>, limit: &str) {
    let error = result.expect_err(limit);
    assert!(matches!(error, Error::InvalidDocument { .. }), "{limit}: {error}");
    assert!(error.to_string().contains(limit), "{limit}: {error}");
}

/// A number takes 13 bytes, so 32 MiB have room for 2,581,110.
#[tokio::test(start_paused = true)]
async fn the_stored_form_has_one_limit() {
    let (_cluster, items) = start(61).await;
    let zeros = |name: &str, count: usize| format!("{{\"{name}\":[{}0]}}", "0,".repeat(count - 1));

    assert_exceeds(items.insert_json(&zeros("a", 2_600_000)).await, "stored form");
    let id = items.insert_json(&zeros("a", 2_500_000)).await.expect("it is within the limit").id;
    assert_exceeds(items.update_one(&id, &json!({"b": vec![0; 100_000]})).await, "stored form");
    assert_exceeds(items.update_one(&id, "lambda d: {'b': 'x' * 2**21}").await, "stored form");
    items.update_one(&id, &json!({"b": vec![0; 80_000]})).await.expect("it is within the limit");
}

/// A control character has six bytes as JSON, and the document around them has eight.
#[tokio::test(start_paused = true)]
async fn the_export_of_the_largest_document_is_imported() {
    let (cluster, items) = start(62).await;
    let room = Limits::DEFAULT.document_bytes - 8;
    let text = "\u{1}".repeat(room / 6) + &"x".repeat(room % 6);

    let id = items.insert_one(&json!({"a": text})).await.expect("it is within the limit").id;
    assert_exceeds(items.insert_one(&json!({"ab": text})).await, "as JSON");
    assert_exceeds(items.update_one(&id, &json!({"b": 1})).await, "as JSON");

    let exported = items.get(&id).await.expect("reads").expect("is there").to_json();
    let read = EncodedDocument::from_json(exported.as_bytes(), &Limits::DEFAULT).expect("is read");
    let copy = cluster.client().create_database("copy").await.expect("creates");
    let imported = copy.insert_encoded(vec![(None, read.without_metadata())]).await;
    imported.expect("the database exists").remove(0).expect("it is within the limit");
}

#[tokio::test(start_paused = true)]
async fn updates_nest_no_deeper_than_inserts() {
    let (_cluster, items) = start(63).await;
    let arrays = |count: usize| (0..count).fold(json!(0), |inner, _| json!([inner]));
    let wrap = "lambda d: {'a': [d['a']]}";

    assert_exceeds(items.insert_one(&json!({"a": arrays(100)})).await, "100 levels");
    let id = items.insert_one(&json!({"a": arrays(98)})).await.expect("99 levels").id;
    items.update_one(&id, wrap).await.expect("100 levels");
    assert_exceeds(items.update_one(&id, wrap).await, "100 levels");
}

#[tokio::test(start_paused = true)]
async fn a_document_that_is_too_deep_is_restored_and_shrunk() {
    let (_cluster, items) = start(64).await;
    let id = DocumentId::from("deep");
    let text = format!("{{\"a\":{}{}}}", "[".repeat(128), "]".repeat(128));
    let body =
        EncodedDocument::from_json(text.as_bytes(), &Limits { nesting: 129, ..Limits::DEFAULT });
    let (created_at, updated_at) = (Timestamp(1_000), Timestamp(1_000));
    let metadata = Metadata { id: id.clone(), version: 1, created_at, updated_at };
    let stored = body.expect("a document").with_metadata(&metadata);

    let restored = items.restore_encoded(vec![(Some(id.clone()), stored)]).await;
    restored.expect("the database exists").remove(0).expect("a restore has no limit");
    items.update_one(&id, &json!({"b": 1})).await.expect("it gets no deeper");
    items.update_one(&id, "lambda d: {'a': d['a'][0]}").await.expect("it gets less deep");
    assert_exceeds(items.update_one(&id, "lambda d: {'a': [d['a']]}").await, "100 levels");
    items.delete_one(&id).await.expect("deletes");
}
