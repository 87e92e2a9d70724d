//! Proves that a feed has each change once, that its tokens outlive failures, and that every gap is
//! an error. `simulation` checks feeds under random faults.

use std::time::Duration;

use psdb_core::client::{Event, EventKind, Expiry, Feed, Retention};
use psdb_core::cluster::invariants::Invariants;
use psdb_core::env::{Env, SimDisk};
use psdb_core::types::Result;
use psdb_core::{Cluster, Database, DocumentId, Error, lambda};
use serde_json::json;

use crate::disk_full::limit_disk;
use crate::{TIMEOUT, eventually, heal_and_check, restart_everything, three_and_three};

/// A database with a feed on four shards.
pub(crate) async fn notes_in(cluster: &Cluster) -> Result<Database> {
    let notes = cluster.client().create_database("notes").shards(4).await?;
    notes.enable_feed(Retention::default()).await?;
    Ok(notes)
}

pub(crate) async fn embedded() -> Result<(Cluster, Database)> {
    let cluster = Cluster::open_in(Env::simulated(1, SimDisk::new()), "/data").await?;
    let notes = notes_in(&cluster).await?;
    Ok((cluster, notes))
}

/// The next batch that has events.
pub(crate) async fn events(feed: &mut Feed) -> Result<Vec<Event>> {
    loop {
        let batch = tokio::time::timeout(TIMEOUT, feed.next()).await.expect("a batch comes");
        let events = batch.expect("the feed goes on")?.events;
        if !events.is_empty() {
            return Ok(events);
        }
    }
}

/// The kind, the id and the field `n` before and after.
pub(crate) fn short(event: &Event) -> String {
    let [before, after] = [&event.before, &event.after]
        .map(|it| it.as_ref().and_then(|it| it.get("n")).map_or("-".into(), |n| n.to_json()));
    let id = event.id.as_ref().map_or("-", DocumentId::as_str);
    format!("{} {id} {before} {after}", event.kind.as_str())
}

async fn take(feed: &mut Feed, batches: usize) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for _ in 0..batches {
        all.extend(events(feed).await?.iter().map(short));
    }
    Ok(all)
}

fn token(feed: &Feed) -> String {
    feed.token().expect("it is past its snapshot")
}

/// Each kind of change is one event, also in the history. A refused write is none.
#[tokio::test(start_paused = true)]
async fn every_change_is_an_event() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    notes.set_expiry(Expiry::at("ends")).await?;
    let mut feed = notes.watch().await?;
    let a = notes.insert_one(&json!({"_id": "a", "n": 1})).await?.id;
    assert!(notes.insert_one(&json!({"_id": "a"})).await.is_err());
    notes.update_one(&a, "lambda d: {'n': d['n'] + 1}").await?;
    notes.update_many("lambda d: True", &json!({"n": 3})).await?;
    notes.delete_one(&a).await?;
    notes.insert_one(&json!({"_id": "a", "n": 4, "ends": "2020-01-01T00:00Z"})).await?;
    notes.insert_one(&json!({"_id": "a", "n": 5})).await?;
    cluster.client().clear_database("notes").await?;
    notes.insert_one(&json!({"_id": "a", "n": 6})).await?;

    let expected = [
        "insert a - 1",
        "update a 1 2",
        "update a 2 3",
        "delete a 3 -",
        "insert a - 4",
        "expire a 4 -",
        "insert a - 5",
        "clear - - -",
        "insert a - 6",
    ];
    assert_eq!(take(&mut feed, 9).await?, expected);
    notes.insert_all((0..20).map(|n| json!({"n": n}))).await?;
    let history = notes.history(&a).await?.try_collect().await?;
    assert_eq!(history.iter().map(short).collect::<Vec<_>>(), expected);
    Ok(())
}

/// A waiting reader is woken by the write, and not by the end of its long poll.
#[tokio::test(start_paused = true)]
async fn readers_get_a_write_at_once() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let mut feeds =
        [notes.watch().await?, notes.watch().await?, notes.watch().filter("lambda d: True").await?];
    for n in 0..10 {
        notes.insert_one(&json!({"_id": format!("{n}"), "n": n})).await?;
        let written = cluster.env().now();
        for feed in &mut feeds {
            assert_eq!(take(feed, 1).await?, [format!("insert {n} - {n}")]);
        }
        assert!(cluster.env().now().0 - written.0 < 20);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_token_outlives_all_nodes_and_a_transaction_is_whole() -> Result<()> {
    let cluster = three_and_three(2).start().await?;
    let notes = notes_in(&cluster).await?;
    let start = token(&notes.watch().await?);
    notes.insert_all_or_none((0..40).map(|n| json!({"n": n}))).await?;
    restart_everything(&cluster).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;

    assert_eq!(events(&mut notes.watch().after(&start).await?).await?.len(), 40);
    let mut few =
        notes.watch().filter(lambda("lambda d: d['n'] == x").bind("x", &7)).after(start).await?;
    assert_eq!(events(&mut few).await?.len(), 1);
    notes.insert_one(&json!({"_id": "z", "n": 0})).await?;
    assert_eq!(take(&mut notes.watch().after(token(&few)).await?, 1).await?, ["insert z - 0"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_live_query_says_who_enters_changes_and_leaves() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    notes.insert_all([json!({"_id": "a", "n": 5}), json!({"n": 0})]).await?;
    let mut live = notes.skip_errors().live("lambda d: d['n'] > 2").await?;
    let mut feed = notes.watch().filter("lambda d: d['n'] > 2").await?;
    assert_eq!(live.token(), None);
    for n in [json!(6), json!(1), json!(2), json!(7), json!("text")] {
        notes.update_one(&"a".into(), &json!({"n": n})).await?;
    }

    let expected = [
        "snapshot a - 5",
        "ready - - -",
        "change a 5 6",
        "leave a 6 1",
        "enter a 2 7",
        "leave a 7 \"text\"",
    ];
    assert_eq!(take(&mut live, 6).await?, expected);
    assert_eq!(live.skipped().count, 1);
    let expected = ["update a 5 6", "update a 6 1", "update a 2 7", "update a 7 \"text\""];
    assert_eq!(take(&mut feed, 4).await?, expected);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_feed_raises_at_its_event_and_goes_on_behind_it() -> Result<()> {
    const FILTER: &str = "lambda d: d['n'] > 2";
    let (_cluster, notes) = embedded().await?;
    let mut feed = notes.watch().filter(FILTER).await?;
    for (id, n) in [("a", json!(3)), ("b", json!(null)), ("c", json!("text")), ("d", json!(4))] {
        notes.insert_one(&json!({"_id": id, "n": n})).await?;
        if id == "a" {
            assert_eq!(take(&mut feed, 1).await?, ["insert a - 3"]);
        }
    }

    let mut seen = 0;
    let error = loop {
        match feed.next().await.expect("it has not ended") {
            Ok(batch) => seen += batch.events.len(),
            Err(error) => break error,
        }
    };
    assert!(matches!(&error, Error::LambdaRaised { id, .. } if id.as_str() == "c"), "{error}");
    assert!(error.to_string().ends_with(&token(&feed)) && feed.next().await.is_none(), "{error}");
    assert_eq!(seen, 0);

    let mut feed = notes.watch().filter(FILTER).after(token(&feed)).await?;
    assert_eq!(take(&mut feed, 1).await?, ["insert d - 4"]);
    Ok(())
}

/// Only a token with dropped changes after it is too old. A filter without matches avoids that.
#[tokio::test(start_paused = true)]
async fn retention_ends_the_tokens_that_are_behind() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let mut nothing = notes.watch().filter("lambda d: False").await?;
    let (start, begun) = (token(&nothing), cluster.env().now());
    notes.enable_feed(Retention { age: Duration::from_secs(20), bytes: 64 << 10 }).await?;
    notes.insert_one(&json!({})).await?;
    assert_eq!(nothing.next().await.expect("goes on")?.events, []);

    let info = async || notes.feed_info().await.expect("reads").expect("is on");
    eventually(&cluster, "an empty feed", || async { info().await.changes == 0 }).await;
    assert!(cluster.env().now().0 - begun.0 >= 20_000);
    assert!(matches!(notes.watch().after(start).await, Err(Error::FeedGap { .. })));
    assert!(matches!(notes.watch().since(begun).await, Err(Error::FeedGap { .. })));
    let mut slow = notes.watch().after(token(&nothing)).await?;

    notes.insert_all((0..3_000).map(|n| json!({"n": n}))).await?;
    assert!((64 << 10..72 << 10).contains(&info().await.bytes), "{:?}", info().await);
    assert!(matches!(events(&mut slow).await, Err(Error::FeedGap { .. })));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn wrong_tokens_are_refused() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let mut feed = notes.watch().await?;
    let start = token(&feed);
    for at in 0..start.len() {
        let letter = if &start[at..=at] == "A" { "B" } else { "A" };
        for forged in [&start[..at], &[&start[..at], letter, &start[at + 1..]].concat()] {
            let refused = notes.watch().after(forged).await;
            assert!(matches!(refused, Err(Error::InvalidFeedToken { .. })), "{forged}");
        }
    }
    let other = cluster.client().create_database("other").await?;
    assert!(matches!(other.watch().after(&start).await, Err(Error::InvalidFeedToken { .. })));

    notes.disable_feed().await?;
    assert_eq!(events(&mut feed).await, Err(Error::FeedOff { database: "notes".into() }));
    assert_eq!(notes.feed_info().await?, None);
    notes.enable_feed(Retention::default()).await?;
    assert!(matches!(notes.watch().after(start).await, Err(Error::FeedGap { .. })));

    let mut feed = notes.watch().await?;
    cluster.client().delete_database("notes").await?;
    assert_eq!(events(&mut feed).await, Err(Error::DatabaseNotFound { name: "notes".into() }));
    notes_in(&cluster).await?;
    assert!(matches!(notes.watch().after(token(&feed)).await, Err(Error::FeedGap { .. })));
    Ok(())
}

/// The retention comes back with a backup, and the tokens do not.
#[tokio::test]
async fn a_restore_begins_a_new_feed() -> Result<()> {
    let place = tempfile::tempdir().expect("a directory");
    let (first, second) = (Cluster::memory().await?, Cluster::memory().await?);
    let start = token(&notes_in(&first).await?.watch().await?);
    first.backup_to(place.path()).await?;
    second.restore_from(place.path()).await?;

    let notes = second.client().database("notes");
    assert_eq!(notes.feed_info().await?.map(|info| info.retention), Some(Retention::default()));
    assert!(matches!(notes.watch().after(start).await, Err(Error::FeedGap { .. })));
    Ok(())
}

/// The sizes are around those at which a record gets other pieces, and the largest one.
#[tokio::test(start_paused = true)]
async fn documents_of_every_size_arrive() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let mut all = notes.watch().await?;
    let mut live = notes.live("lambda d: d['n'] == 2").await?;
    take(&mut live, 1).await?;
    for size in [900, 1_900, 16 << 10, 33 << 10, 600 << 10, (16 << 20) - 100] {
        let id = notes.insert_one(&json!({"n": 1, "text": "x".repeat(size)})).await?.id;
        let before = notes.get(&id).await?;
        notes.update_one(&id, &json!({"n": 2})).await?;
        let after = notes.get(&id).await?;

        assert!(events(&mut all).await?[0].after == before, "{size}");
        for (feed, kind) in [(&mut all, EventKind::Update), (&mut live, EventKind::Enter)] {
            let event = events(feed).await?.remove(0);
            assert!((event.kind, &event.before, &event.after) == (kind, &before, &after), "{size}");
        }
    }
    Ok(())
}

/// A full disk loses no event. Deletions wait until the feed no longer keeps their documents.
#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_what_the_feed_cannot_keep() -> Result<()> {
    let cluster =
        Cluster::builder().masters(1).workers(1).replicas(1).shards(4).seed(3).start().await?;
    let notes = notes_in(&cluster).await?;
    let mut feed = notes.watch().await?;
    limit_disk(&cluster, "worker-1", 64 << 20).await;
    let mut ids = Vec::new();
    while let Ok(inserted) = notes.insert_one(&json!({"text": "x".repeat(50_000)})).await {
        ids.push(inserted.id);
    }

    let refusal = notes.delete_one(&ids[0]).await.expect_err("the disk is full");
    assert!(matches!(&refusal, Error::DiskFull { path, .. } if path.contains("feed")), "{refusal}");
    assert_eq!(take(&mut feed, ids.len()).await?.len(), ids.len());
    notes.disable_feed().await?;
    notes.delete_one(&ids[0]).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_document_that_exceeds_a_limit_of_the_filter_is_named() -> Result<()> {
    const FILTER: &str = r"lambda d: re.search(r'\w+@\w+\.com', d['text'])";
    let cluster = Cluster::open_in(Env::simulated(1, SimDisk::new()), "/data").await?;
    let notes = cluster.client().create_database("notes").shards(1).await?;
    notes.enable_feed(Retention::default()).await?;
    let start = notes.feed_token().await?;
    for (id, text) in [
        ("a", "a@b.com".into()),
        ("log", "a pasted log ".repeat(300_000)),
        ("z", "y@z.com".to_owned()),
    ] {
        notes.insert_one(&json!({"_id": id, "text": text})).await?;
    }

    let mut feed = notes.skip_errors().watch().filter(FILTER).after(&start).await?;
    assert_eq!(take(&mut feed, 2).await?, ["insert a - -", "insert z - -"]);
    let mut live = notes.skip_errors().live(FILTER).await?;
    assert_eq!(take(&mut live, 2).await?, ["snapshot a - -", "snapshot z - -", "ready - - -"]);
    for skipped in [feed.skipped(), live.skipped()] {
        assert_eq!((skipped.count, skipped.first.map(|(id, _)| id)), (1, Some("log".into())));
    }

    let mut feed = notes.watch().filter(FILTER).after(&start).await?;
    assert_eq!(take(&mut feed, 1).await?, ["insert a - -"]);
    let ended = events(&mut feed).await.expect_err("it does not skip");
    assert!(ended.to_string().contains("'log'"), "{ended}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_live_query_with_now_is_refused() -> Result<()> {
    const OPEN: &str = "lambda d: datetime.fromisoformat(d['ends']) > now";
    let (_cluster, notes) = embedded().await?;
    let refused = notes.live(OPEN).await.map(drop).expect_err("no event would show the time");
    assert!(refused.to_string().contains("pass a fixed time as a parameter"), "{refused}");
    notes.watch().filter(OPEN).await.map(drop)
}

/// Together they would have 400 MiB of pages, so the first ones lose theirs.
#[tokio::test(start_paused = true)]
async fn readers_that_lose_their_pages_miss_and_repeat_nothing() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let (start, text) = (notes.feed_token().await?, "x".repeat(100_000));
    let mut expected = Vec::new();
    for _ in 0..40 {
        let id = notes.insert_one(&json!({"text": text})).await?.id;
        expected.push(format!("insert {id} - -"));
        notes.insert_one(&json!({"text": 0, "title": "the filter raises on it"})).await?;
    }
    expected.sort();

    let mut readers = Vec::new();
    for _ in 0..200 {
        let mut feed =
            notes.skip_errors().watch().filter("lambda d: len(d['text'])").after(&start).await?;
        let first = take(&mut feed, 2).await?;
        readers.push((feed, first));
    }
    for (mut feed, mut seen) in readers.into_iter().step_by(20) {
        seen.extend(take(&mut feed, 38).await?);
        while let Ok(batch) = tokio::time::timeout(TIMEOUT, feed.next()).await {
            assert!(batch.expect("the feed goes on")?.events.is_empty());
        }
        assert_eq!(feed.skipped().count, 40);
        seen.sort();
        assert_eq!(seen, expected);
    }
    Ok(())
}
