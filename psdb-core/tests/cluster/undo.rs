//! Proves that undo and copies return to an earlier state, and never overwrite a later write.

use std::time::Duration;

use psdb_core::client::{EventKind, NamedRequest, Retention, UndoReport};
use psdb_core::types::Result;
use psdb_core::{Cluster, Database, Document, Error, Timestamp};
use serde_json::json;

use crate::feed::{embedded, events, short};

/// A time of the simulated clock at which nothing is written.
async fn quiet_time(cluster: &Cluster) -> Timestamp {
    let time = Timestamp(cluster.env().now().0 + 1);
    cluster.env().sleep(Duration::from_millis(2)).await;
    time
}

fn counts(report: &UndoReport) -> [u64; 5] {
    [report.inserted, report.replaced, report.deleted, report.unchanged, report.conflicts]
}

async fn content(notes: &Database) -> Result<String> {
    let all = notes.find_all().select("lambda d: d['_id'] + str(d['n'])").typed::<String>();
    Ok(all.await?.try_collect::<Vec<_>>().await?.join(" "))
}

async fn insert(notes: &Database, ids: &str, n: u64) -> Result<()> {
    notes.insert_all_or_none(ids.chars().map(|id| json!({"_id": id, "n": n}))).await.map(drop)
}

/// Writes after the plan stay: also one that leaves the document absent, as the plan has seen it.
#[tokio::test(start_paused = true)]
async fn an_undo_leaves_later_writes_alone() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    insert(&notes, "abcd", 1).await?;
    let time = quiet_time(&cluster).await;
    insert(&notes, "e", 1).await?;
    notes.update_many("lambda d: True", &json!({"n": 2})).await?;
    notes.delete_many("lambda d: d['_id'] < 'c'").await?;
    let planned = notes.undo_since(time).plan().await?;
    assert_eq!((counts(&planned), content(&notes).await?), ([2, 2, 1, 0, 0], "c2 d2 e2".into()));
    assert_eq!(counts(&notes.undo_since(time).document("c".into()).plan().await?), [0, 1, 0, 0, 0]);
    assert_eq!(counts(&notes.undo_since(time).until(time).plan().await?), [0; 5]);

    insert(&notes, "bf", 9).await?;
    notes.delete_one(&"b".into()).await?;
    notes.update_one(&"d".into(), &json!({"n": 9})).await?;
    assert_eq!(counts(&notes.apply_undo(&planned.plan).await?), [1, 1, 1, 0, 2]);
    assert_eq!(counts(&notes.apply_undo(&planned.plan).await?), [0, 0, 0, 3, 2]);
    assert_eq!(content(&notes).await?, "a1 c1 d9 f9");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_undone_whole_or_not_at_all() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let mut feed = notes.watch().await?;
    for (ids, is_changed, expected) in
        [("abcde", false, [0, 0, 5, 0, 0]), ("vwxyz", true, [0, 0, 0, 0, 1])]
    {
        insert(&notes, ids, 1).await?;
        let change = events(&mut feed).await?[4].change.expect("has one");
        if is_changed {
            notes.update_one(&"x".into(), &json!({"n": 2})).await?;
        }
        let plan = notes.undo(change.to_string().parse()?).plan().await?.plan;
        assert_eq!(counts(&notes.apply_undo(&plan).await?), expected);
        events(&mut feed).await?;
    }
    assert_eq!(content(&notes).await?, "v1 w1 x2 y1 z1");
    Ok(())
}

/// An undo is stopped after its first batch. Two calls continue it, and write each document once.
#[tokio::test(start_paused = true)]
async fn an_interrupted_undo_is_continued() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let time = quiet_time(&cluster).await;
    notes.insert_all((0..7_000).map(|n| json!({"n": n}))).await?;
    let before = content(&notes).await?;
    notes.delete_many("lambda d: True").await?;

    // It begins only with a retention that keeps its changes until its end.
    let mut bytes = notes.feed_info().await?.expect("is on").bytes;
    let plan = loop {
        bytes += bytes / 8;
        notes.enable_feed(Retention { bytes, ..Retention::default() }).await?;
        match notes.undo_since(time).kind(EventKind::Delete).plan().await {
            Err(Error::NotReady { .. }) => {}
            planned => break planned?.plan,
        }
    };

    let mut feed = notes.watch().await?;
    tokio::select! {
        biased;
        first = events(&mut feed) => assert_eq!(first?.len(), 2_000),
        done = notes.apply_undo(&plan) => panic!("it was not stopped: {done:?}"),
    }
    let (one, other) = tokio::try_join!(notes.apply_undo(&plan), notes.apply_undo(&plan))?;
    assert_eq!((one.inserted + one.unchanged, other.conflicts), (7_000, 0));
    assert_eq!(content(&notes).await?, before);
    assert_eq!(notes.apply_undo(&plan).await?.unchanged, 7_000);
    assert_eq!(notes.count("lambda d: d['_version'] > 1").await?.count, 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn constraints_hold_in_an_undo() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    notes.create_index("n").unique().await?;
    for (id, n) in [("a", 1), ("b", 2), ("c", 3), ("d", 4)] {
        insert(&notes, id, n).await?;
    }
    let time = quiet_time(&cluster).await;
    notes.delete_many("lambda d: True").await?;
    insert(&notes, "x", 1).await?;
    let plan = notes.undo_since(time).plan().await?.plan;
    insert(&notes, "y", 2).await?;
    notes.set_rule("small", "lambda d: d['n'] < 4").await?;

    assert_eq!(counts(&notes.apply_undo(&plan).await?), [2, 0, 1, 0, 2]);
    assert_eq!(content(&notes).await?, "a1 c3 y2");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_copy_has_the_documents_of_its_time_and_nothing_crosses_a_clear() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    notes.create_index("lambda d: d['n'] * 2").await?;
    insert(&notes, "abcd", 1).await?;
    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    let then: Vec<Document> = notes.find_all().await?.try_collect().await?;
    let time = quiet_time(&cluster).await;
    notes.delete_one(&"a".into()).await?;
    let first = events(&mut notes.watch().since(time).await?).await?.remove(0);
    assert_eq!(short(&first), "delete a 2 -");
    notes.update_one(&"b".into(), &json!({"n": 3})).await?;
    insert(&notes, "ef", 1).await?;

    let keyed = cluster.client().named(NamedRequest::new("copy", false)?).database("notes");
    for _attempt in 0..2 {
        assert_eq!(keyed.copy_at(time, "then").await?, 4);
    }
    let future = notes.copy_at(Timestamp(time.0 + 3_600_000), "later").await;
    assert!(matches!(future, Err(Error::InvalidRequest { .. })), "{future:?}");
    assert!(matches!(notes.copy_at(time, "then").await, Err(Error::DatabaseExists { .. })));
    let copy = cluster.client().database("then");
    assert_eq!(copy.find_all().await?.try_collect::<Vec<_>>().await?, then);
    assert_eq!(copy.list_indexes().await?.len(), 1);

    let plan = notes.undo_since(time).plan().await?.plan;
    cluster.client().clear_database("notes").await?;
    for refused in [
        notes.copy_at(time, "later").await.map(drop),
        notes.apply_undo(&plan).await.map(drop),
        notes.undo(first.change.expect("has one")).plan().await.map(drop),
    ] {
        assert!(matches!(refused, Err(Error::AcrossClear { .. })), "{refused:?}");
    }
    assert_eq!(notes.copy_at(quiet_time(&cluster).await, "later").await?, 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_largest_documents_are_copied_and_undone() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let text = "x".repeat((16 << 20) - 100);
    notes.insert_all(["a", "b"].map(|id| json!({"_id": id, "n": 1, "text": text}))).await?;
    let time = quiet_time(&cluster).await;
    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    notes.delete_one(&"b".into()).await?;

    notes.copy_at(time, "then").await?;
    assert_eq!(content(&cluster.client().database("then")).await?, "a1 b1");
    notes.apply_undo(&notes.undo_since(time).plan().await?.plan).await?;
    assert_eq!(content(&notes).await?, "a1 b1");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_change_is_undone_although_another_shard_has_dropped_its_time() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    notes.enable_feed(Retention { bytes: 16 << 10, ..Retention::default() }).await?;
    let all = notes.insert_all((0..12).map(|n| json!({"n": n}))).await?;
    let busy = all.iter().find(|it| it.shard != all[0].shard).expect("they are spread");
    let time = quiet_time(&cluster).await;
    for n in 0..50 {
        notes.update_one(&busy.id, &json!({"n": n})).await?;
    }

    assert!(matches!(notes.undo_since(time).plan().await, Err(Error::FeedGap { .. })));
    let change = notes.history(&all[0].id).await?.try_collect().await?[0].change;
    let plan = notes.undo(change.expect("has one")).plan().await?.plan;
    assert_eq!(notes.apply_undo(&plan).await?.deleted, 1);
    Ok(())
}
