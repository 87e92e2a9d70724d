//! A client that inserts documents during a long test, and the check that none of them is lost.

use std::collections::BTreeSet;

use psdb::{Database, Document, Error};
use serde_json::json;

use super::faults::pass;
use super::pace::Pace;

/// Inserts one document after the other. A failed insertion is tried once more, and must succeed
/// then.
pub(crate) async fn insert(database: Database, name: &str, pace: Pace) -> Vec<String> {
    let mut acknowledged = Vec::new();
    while !pace.is_stopped() {
        let id = format!("{name}-{}", acknowledged.len());
        let document = json!({"_id": id, "n": acknowledged.len() % 10});
        if let Err(error) = database.insert_one(&document).await {
            assert!(error.is_retryable(), "{id}: {error}");
            match database.insert_one(&document).await {
                Ok(_) | Err(Error::DocumentExists { .. }) => {}
                Err(again) => panic!("{id}: {error}, and once more: {again}"),
            }
        }
        acknowledged.push(id);

        if let Some(pause) = pace.pause() {
            pass(pause).await;
        }
    }
    acknowledged
}

/// Fails unless the documents and the index have exactly the acknowledged documents.
pub(crate) async fn check_documents(database: &Database, acknowledged: &BTreeSet<String>) {
    let found = database.find_all().await.expect("it answers");
    let found: Vec<Document> = found.try_collect().await.expect("it answers");
    let found: BTreeSet<String> = found.iter().map(|found| found.id().to_string()).collect();
    assert_eq!(&found, acknowledged);

    let mut in_index = 0;
    for n in 0..10 {
        in_index += database.count(format!("lambda d: d['n'] == {n}")).await.expect("counts").count;
    }
    assert_eq!(in_index, acknowledged.len() as u64);
}
