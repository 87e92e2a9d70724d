//! Proves that data which needs the feature `stemmers` is read with it, and refused without it.
//! `.ci/full` also runs these tests without the feature.
//!
//! Each directory has a database `texts`, and uses the German stemmer in one way:
//!
//! ```text
//! index/         in a text index; backup/ is its backup
//! rule/          in a check constraint
//! dropped/       in an index that was dropped before the process was killed
//! transaction/   in the filter of a transaction on two shards, just before the process was killed
//! queried/       in a query, which stores nothing; it has an English index, and was killed
//! ```

use psdb_core::{Cluster, Error, Result};
use serde_json::json;

use super::archive::unpack;

const ARCHIVE: &str = "level-5/stemmed.tar.xz";
const GERMAN: &str = "lambda d: search.matches(d['text'], 'Haus', 'german')";

/// Returns the value with the feature. Without it, checks that the error names it.
fn with_feature<T>(result: Result<T>, case: &str) -> Option<T> {
    match (result, cfg!(feature = "stemmers")) {
        (Ok(value), true) => Some(value),
        (Err(error), false) if error.to_string().contains("the feature `stemmers`") => None,
        (other, _) => panic!("{case}: {:?}", other.err()),
    }
}

#[tokio::test]
async fn stored_uses_of_a_stemmer_need_the_feature() -> Result<()> {
    let place = unpack(ARCHIVE);
    for (name, count) in [("index", 1), ("rule", 1), ("dropped", 2), ("transaction", 9)] {
        // A refusal leaves nothing behind that lets the next attempt pass.
        for _ in 0..2 {
            let opened = Cluster::open(place.path().join("stemmed").join(name)).await;
            assert!(matches!(opened, Ok(_) | Err(Error::NewerFormat { .. })), "{name}");
            let Some(cluster) = with_feature(opened, name) else { continue };
            let texts = cluster.client().database("texts");
            assert_eq!(texts.count(GERMAN).await?.count, count, "{name}");
            cluster.close().await?;
        }
    }

    let cluster = Cluster::memory().await?;
    let restored = cluster.restore_from(place.path().join("stemmed/backup")).await;
    if with_feature(restored, "backup").is_some() {
        assert_eq!(cluster.client().database("texts").count(GERMAN).await?.count, 1);
    }
    cluster.close().await
}

#[tokio::test]
async fn a_refused_request_leaves_the_directory_usable() -> Result<()> {
    let place = unpack(ARCHIVE);
    let cluster = Cluster::open(place.path().join("stemmed/queried")).await?;
    let texts = cluster.client().database("texts");
    with_feature(texts.count(GERMAN).await, "query");
    with_feature(texts.create_index("text").text("de").name("de").await, "index");
    with_feature(texts.set_rule("house", GERMAN).await, "rule");
    assert_eq!(texts.count_all().await?.count, 1);
    cluster.close().await
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_after_a_refused_filter() -> Result<()> {
    let cluster = Cluster::builder().seed(6_114).start().await?;
    let texts = cluster.client().create_database("texts").await?;
    let run = async |transaction: psdb_core::Transaction| {
        let texts = transaction.database("texts");
        with_feature(texts.count(GERMAN).await, "filter");
        for id in 0..8 {
            texts.insert_one(&json!({"_id": id.to_string(), "text": "Haus"})).await?;
        }
        Ok(())
    };
    cluster.client().transaction(run).await?;
    assert_eq!(texts.count_all().await?.count, 8);
    Ok(())
}
