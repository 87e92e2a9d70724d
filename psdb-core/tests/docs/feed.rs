//! Runs the Rust examples of the page on the change feed.

use psdb_core::client::{EventKind, FeedPlace, Retention};
use psdb_core::{Cluster, Error};
use serde_json::json;

#[tokio::test]
async fn the_examples_of_the_feed_run() -> Result<(), Error> {
    let client = Cluster::memory().await?.client();
    let orders = client.create_database("orders").await?;

    orders.enable_feed(Retention::default()).await?;
    let mut feed = orders.watch().filter("lambda d: d['total'] > 100").await?;
    orders.insert_one(&json!({"total": 120})).await?;

    let batch = feed.next().await.expect("a feed has no end")?;
    assert_eq!(batch.events[0].kind, EventKind::Insert);
    let token = batch.token().expect("only a snapshot has none");
    let mut later = orders.watch().after(token).await?;

    let time = batch.events[0].time;
    orders.delete_many("lambda d: True").await?;
    assert_eq!(later.next().await.expect("goes on")?.events[0].kind, EventKind::Delete);

    let report = orders.undo_since(time).kind(EventKind::Delete).plan().await?;
    assert_eq!((report.inserted, report.conflicts), (1, 0));
    orders.apply_undo(&report.plan).await?;
    assert_eq!(orders.count_all().await?.count, 1);

    let before = FeedPlace::token(orders.feed_token().await?);
    orders.update_many("lambda d: True", &json!({"total": 0})).await?;

    orders.copy_as_of(before.clone(), "orders-before").await?;
    let report = orders.undo_from(before).plan().await?;
    assert_eq!((report.replaced, report.conflicts), (1, 0));
    Ok(())
}
