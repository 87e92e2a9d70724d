//! Proves that undo and copies return to an earlier state, and never overwrite a later write.

use std::time::{Duration, UNIX_EPOCH};

use psdb_core::client::{EventKind, Expiry, FeedPlace, NamedRequest, Retention, Undo, UndoReport};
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

async fn apply(notes: &Database, undo: Undo) -> Result<[u64; 5]> {
    let planned = undo.plan().await?;
    let applied = notes.apply_undo(&planned.plan).await?;
    assert_eq!(counts(&planned), counts(&applied));
    Ok(counts(&applied))
}

/// The documents of a copy.
async fn copied(cluster: &Cluster, notes: &Database, place: FeedPlace) -> Result<String> {
    notes.copy_as_of(place, "copy").await?;
    let content = content(&cluster.client().database("copy")).await;
    cluster.client().delete_database("copy").await?;
    content
}

/// The clock stands still while a good write, its reading, and a mistake happen.
#[tokio::test(start_paused = true)]
async fn a_reading_of_a_clock_orders_no_change_of_its_millisecond() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    insert(&notes, "o", 1).await?;
    let before = quiet_time(&cluster).await;
    insert(&notes, "abc", 1).await?;
    let time = cluster.env().now();
    let reading = FeedPlace::from(UNIX_EPOCH + Duration::from_millis(time.0));
    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    assert_eq!(cluster.env().now(), time);
    let after = quiet_time(&cluster).await;
    notes.delete_one(&"b".into()).await?;
    notes.update_one(&"o".into(), &json!({"n": 2})).await?;

    for place in [reading.clone(), FeedPlace::start_of(time)] {
        let refused = copied(&cluster, &notes, place.clone()).await;
        assert!(matches!(refused, Err(Error::InvalidRequest { .. })), "{refused:?}");
        assert_eq!(counts(&notes.undo_since(before).up_to(place).plan().await?), [0, 0, 0, 0, 3]);
    }
    assert_eq!(copied(&cluster, &notes, FeedPlace::during(before)).await?, "o1");
    assert_eq!(copied(&cluster, &notes, FeedPlace::during(after)).await?, "a2 b1 c1 o1");

    // The time of the events includes them, and an age counts from the end of a millisecond.
    let age = FeedPlace::ago(Duration::from_secs(1), Timestamp(time.0 + 1_000));
    for (place, expected) in [
        (time.into(), [0, 1, 2, 1, 0]),
        (FeedPlace::start_of(time), [0, 1, 2, 1, 0]),
        (age.clone(), [1, 1, 0, 0, 0]),
    ] {
        assert_eq!(counts(&notes.undo_from(place).plan().await?), expected);
    }
    for place in [time.into(), age] {
        assert_eq!(copied(&cluster, &notes, place).await?, "a2 b1 c1 o1");
    }

    // Only the changes of the chosen kind are in doubt.
    let deletions = notes.undo_from(reading.clone()).kind(EventKind::Delete);
    assert_eq!(counts(&deletions.plan().await?), [1, 0, 0, 0, 0]);
    assert_eq!(apply(&notes, notes.undo_from(reading)).await?, [0, 1, 0, 0, 3]);
    assert_eq!(content(&notes).await?, "a2 c1 o1");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_token_divides_the_changes_of_one_millisecond() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let token = async || notes.feed_token().await.map(FeedPlace::token);
    insert(&notes, "abc", 1).await?;
    let start = token().await?;
    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    notes.delete_one(&"b".into()).await?;
    let end = token().await?;
    insert(&notes, "de", 1).await?;
    let history = notes.history(&"a".into()).await?.try_collect().await?;
    assert_eq!([history[0].time, history[1].time], [cluster.env().now(); 2]);

    assert_eq!(copied(&cluster, &notes, start.clone()).await?, "a1 b1 c1");
    assert_eq!(copied(&cluster, &notes, end.clone()).await?, "a2 c1");
    let reversed = notes.undo_from(end.clone()).up_to(start.clone()).plan().await;
    assert!(matches!(reversed, Err(Error::InvalidRequest { .. })), "{reversed:?}");
    assert_eq!(apply(&notes, notes.undo_from(start).up_to(end)).await?, [1, 1, 0, 0, 0]);
    assert_eq!(content(&notes).await?, "a1 b1 c1 d1 e1");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_token_that_is_no_place_of_the_feed_is_refused() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let refusal = async |token: &str| {
        let place = FeedPlace::token(token);
        let undo = notes.undo_from(place.clone()).plan().await.expect_err("refuses");
        assert_eq!(copied(&cluster, &notes, place).await, Err(undo.clone()));
        undo
    };
    let other = cluster.client().create_database("other").shards(4).await?;
    other.enable_feed(Retention::default()).await?;
    for token in [other.feed_token().await?, notes.feed_token().await? + "x"] {
        assert!(matches!(refusal(&token).await, Error::InvalidFeedToken { .. }));
        let until = notes.undo_from(FeedPlace::token(notes.feed_token().await?));
        let until = until.up_to(FeedPlace::token(token)).plan().await;
        assert!(matches!(until, Err(Error::InvalidFeedToken { .. })), "{until:?}");
    }

    // A clear is before a token of its own millisecond.
    let token = notes.feed_token().await?;
    cluster.client().clear_database("notes").await?;
    assert!(matches!(refusal(&token).await, Error::AcrossClear { .. }));
    let token = notes.feed_token().await?;
    insert(&notes, "a", 0).await?;
    assert_eq!(copied(&cluster, &notes, FeedPlace::token(&token)).await?, "");

    notes.enable_feed(Retention { bytes: 4 << 10, ..Retention::default() }).await?;
    for n in 1..50 {
        notes.update_one(&"a".into(), &json!({"n": n})).await?;
    }
    assert!(matches!(refusal(&token).await, Error::FeedGap { .. }));

    let token = notes.feed_token().await?;
    notes.disable_feed().await?;
    notes.enable_feed(Retention::default()).await?;
    assert!(matches!(refusal(&token).await, Error::FeedGap { .. }));
    Ok(())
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

async fn seated(notes: &Database, count: u64) -> Result<FeedPlace> {
    notes.create_index("n").unique().await?;
    notes.insert_all((0..count).map(|n| json!({"_id": format!("p{n}"), "n": n}))).await?;
    Ok(FeedPlace::token(notes.feed_token().await?))
}

async fn change_all(cluster: &Cluster, notes: &Database, filter: &str, patch: &str) -> Result<()> {
    let change = async |tx| notes.within(&tx).update_many(filter, patch).await.map(drop);
    cluster.client().transaction(change).await
}

#[tokio::test(start_paused = true)]
async fn a_refused_document_holds_back_only_those_that_need_its_value() -> Result<()> {
    let (cluster, notes) = embedded().await?;
    let before = seated(&notes, 6).await?;
    change_all(&cluster, &notes, "lambda d: d['n'] < 2", "lambda d: {'n': 1 - d['n']}").await?;
    change_all(&cluster, &notes, "lambda d: d['n'] >= 2", "lambda d: {'n': d['n'] + 1}").await?;
    notes.set_rule("not_three", "lambda d: d['_id'] != 'p3' or d['n'] != 3").await?;

    // `p3` keeps the 4 that `p4` needs, which so keeps the 5 that `p5` needs.
    let report = notes.apply_undo(&notes.undo_from(before).plan().await?.plan).await?;
    assert_eq!(counts(&report), [0, 3, 0, 0, 3]);
    assert_eq!(content(&notes).await?, "p00 p11 p22 p34 p45 p56");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cycle_beyond_a_transaction_is_refused_before_any_write() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let text = "x".repeat(3 << 20);
    notes.create_index("n").unique().await?;
    notes.insert_all((0..6).map(|n| json!({"_id": format!("p{n}"), "n": n, "text": text}))).await?;
    let before = FeedPlace::token(notes.feed_token().await?);
    insert(&notes, "a", 100).await?;
    for (id, n) in [(5, 6), (4, 5), (3, 4), (2, 3), (1, 2), (0, 1)] {
        notes.update_one(&format!("p{id}").into(), &json!({"n": n})).await?;
    }
    let shifted = notes.undo_from(before.clone()).plan().await?;
    assert_eq!(counts(&shifted), [0, 6, 1, 0, 0]);

    notes.update_one(&"p5".into(), &json!({"n": 0})).await?;
    let refused = notes.undo_from(before).plan().await.expect_err("18 MiB are in one cycle");
    assert!(matches!(refused, Error::TransactionLimit { .. }), "{refused}");
    assert_eq!(content(&notes).await?, "a100 p01 p12 p23 p34 p45 p50");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn documents_that_would_expire_again_stay_in_the_feed() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let documents = [("a", "2020-01-01T00:00Z"), ("b", "1990-01-01T00:00Z")];
    notes.insert_all(documents.map(|(id, at)| json!({"_id": id, "n": 1, "at": at}))).await?;
    let before = FeedPlace::token(notes.feed_token().await?);
    notes.set_expiry(Expiry::at("at")).await?;
    assert_eq!(content(&notes).await?, "");

    let refused = notes.undo_from(before.clone()).plan().await.expect_err("both would expire");
    assert!(refused.to_string().contains("drop or change the expiry"), "{refused}");
    notes.set_expiry(Expiry::after("at", Duration::from_hours(24 * 365 * 20))).await?;
    assert_eq!(apply(&notes, notes.undo_from(before.clone())).await?, [1, 0, 0, 0, 1]);
    notes.drop_expiry().await?;
    assert_eq!(apply(&notes, notes.undo_from(before)).await?, [1, 0, 0, 1, 0]);
    assert_eq!(content(&notes).await?, "a1 b1");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_live_document_does_not_get_a_time_back_that_would_end_it() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    let times = [("a", json!("2020-01-01T00:00Z")), ("b", json!(1_209_600_000)), ("c", json!(0))];
    notes.insert_all(times.map(|(id, at)| json!({"_id": id, "n": 1, "at": at}))).await?;
    let before = FeedPlace::token(notes.feed_token().await?);
    notes.update_many("lambda d: True", &json!({"n": 2, "at": "2999-01-01T00:00Z"})).await?;
    notes.set_expiry(Expiry::at("at")).await?;

    assert_eq!(apply(&notes, notes.undo_from(before)).await?, [0, 1, 0, 0, 2]);
    assert_eq!(content(&notes).await?, "a2 b2 c1");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_undo_of_a_part_of_a_transaction_says_so() -> Result<()> {
    for shards in [1, 4] {
        let cluster = crate::three_and_three(1).start().await?;
        let client = cluster.client();
        let notes = client.create_database("notes").shards(shards).await?;
        let without_feed = client.create_database("other").shards(shards).await?;
        notes.enable_feed(Retention::default()).await?;
        notes.create_index("u").unique().await?;

        for (id, crosses) in [("a", false), ("b", true)] {
            let before = FeedPlace::token(notes.feed_token().await?);
            let write = async |tx| {
                notes.within(&tx).insert_one(&json!({"_id": id, "u": id})).await?;
                let more = (0..8).filter(|_| crosses).map(|_| json!({}));
                without_feed.within(&tx).insert_all(more).await
            };
            client.transaction(write).await?;
            let planned = notes.undo_from(before).document(id.into()).plan().await?;
            let applied = notes.apply_undo(&planned.plan).await?;
            assert_eq!([planned.note.is_some(), applied.note.is_some()], [crosses; 2]);
        }
    }
    Ok(())
}

/// A write after the plan is deliberate, also if it leaves the same fields.
#[tokio::test(start_paused = true)]
async fn only_changes_before_the_plan_can_cancel_each_other() -> Result<()> {
    let (_cluster, notes) = embedded().await?;
    insert(&notes, "a", 1).await?;
    let before = FeedPlace::token(notes.feed_token().await?);
    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    let plan = notes.undo_from(before).plan().await?.plan;
    notes.apply_undo(&plan).await?;

    notes.update_one(&"a".into(), &json!({"n": 2})).await?;
    assert_eq!(counts(&notes.apply_undo(&plan).await?), [0, 0, 0, 0, 1]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_copy_outlives_the_workers_that_it_reads_and_can_have_constraints() -> Result<()> {
    let cluster = crate::three_and_three(2).start().await?;
    let notes = crate::feed::notes_in(&cluster).await?;
    notes.set_rule("counted", "lambda d: d['n'] >= 0").await?;
    let before = seated(&notes, 12_000).await?;
    let expected = content(&notes).await?;

    cluster.delay(Duration::from_millis(20));
    let copy = cluster.client().database("copy");
    let disturb = async {
        let has_begun = || async { copy.count_all().await.is_ok_and(|it| it.count > 0) };
        crate::eventually(&cluster, "the first documents", has_begun).await;
        cluster.crash("worker-1").await?;
        notes.delete_one(&"p9999".into()).await?;
        insert(&notes, "z", 50_000).await?;
        cluster.restart("worker-1").await
    };
    let (copied, disturbed) = tokio::join!(notes.copy_with_constraints(before, "copy"), disturb);
    disturbed?;
    assert_eq!(copied?, 12_000);
    assert!(content(&copy).await? == expected);
    assert_eq!(copy.constraints().await?, notes.constraints().await?);
    Ok(())
}
