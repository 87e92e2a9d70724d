//! Proves that small reads of an embedded database wait for nothing, and still let other tasks run.

use futures_util::FutureExt as _;
use psdb_core::env::Env;
use psdb_core::{Cluster, Document, Error, lambda};
use serde_json::json;

#[tokio::test]
async fn lookups_are_ready_when_they_are_first_polled() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::open_with_cache(Env::real(), directory.path(), 1 << 20).await?;
    let items = cluster.client().create_database("items").index("n").await?;
    let item = |n| json!({"_id": format!("{n}"), "n": n, "text": "x".repeat(1_000)});
    // Five times the cache, so that it is full.
    items.insert_all((0..5_000).map(item)).await?;

    for n in (0..5_000).step_by(97) {
        let filter = || lambda("lambda d: n <= d['n'] < n + 50").bind("n", &n);
        let lookups = || async {
            let first = items.find(filter()).sort("lambda d: d['n']").limit(2).await?;
            let first: Vec<Document> = first.try_collect().await?;
            let count = items.count(filter()).await?.count;
            Ok::<_, Error>((first[0].clone(), count, items.get(&format!("{n}").into()).await?))
        };

        let (first, count, by_id) = lookups().await?;
        assert_eq!((first.get("n"), count, Some(&first)), (Some(n.into()), 50, by_id.as_ref()));
        // Their pages are in the cache now.
        let again = tokio::task::coop::unconstrained(lookups()).now_or_never();
        assert_eq!(again, Some(Ok((first, count, by_id))), "{n}");
    }
    cluster.close().await
}

#[tokio::test]
async fn a_loop_of_reads_lets_a_writer_on_its_thread_run() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let items = cluster.client().create_database("items").await?;
    for n in 0..3_u64 {
        let writer = items.clone();
        let written =
            tokio::spawn(async move { writer.insert_one(&json!({"_id": n.to_string()})).await });
        let filter = || lambda("lambda d: d['_id'] == id").bind("id", &n.to_string());
        let mut reads = 0;
        while !match n {
            0 => items.get(&"0".into()).await?.is_some(),
            1 => items.find_one(filter()).await?.is_some(),
            _ => items.count(filter()).await?.count == 1,
        } {
            reads += 1;
            assert!(reads < 1_000_000, "the writer does not run");
        }
        written.await.expect("it ends")?;
    }
    Ok(())
}
