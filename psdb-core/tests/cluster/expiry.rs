//! Proves that a document is there until its time and gone from then on, for every read and write,
//! and that one wrong clock deletes nothing.

use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::Expiry;
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::{Env, SimDisk};
use psdb_core::raft::Role;
use psdb_core::{Cluster, Database, Document, DocumentId, Error, ShardId, Timestamp, lambda};
use serde_json::json;

use crate::{eventually, heal_and_check, restart_everything, three_and_three};

const MILLISECOND: Duration = Duration::from_millis(1);
const HOUR: Duration = Duration::from_hours(1);
const ALL: &str = "lambda d: d['n'] == 1";

async fn embedded(seed: u64) -> Cluster {
    Cluster::open_in(Env::simulated(seed, SimDisk::new()), "/data").await.expect("opens")
}

async fn sessions(cluster: &Cluster, shards: u32) -> Database {
    let sessions = cluster.client().create_database("sessions").index("n").shards(shards);
    let sessions = sessions.await.expect("creates");
    sessions.set_expiry(Expiry::at("ends")).await.expect("sets");
    sessions
}

fn after(cluster: &Cluster, time: Duration) -> Timestamp {
    Timestamp(cluster.env().now().0 + time.as_millis() as u64)
}

/// Lets the simulated clock reach `time`.
async fn pass(cluster: &Cluster, time: Timestamp) {
    cluster.env().sleep(Duration::from_millis(time.0 - cluster.env().now().0)).await;
}

/// The documents of all replicas. Unlike a read, this lets nothing expire.
async fn stored(cluster: &Cluster) -> u64 {
    let groups = cluster.reports().await.into_values().flat_map(|report| report.groups);
    groups.filter_map(|group| group.stats).map(|stats| stats.documents).sum()
}

async fn leader(cluster: &Cluster) -> String {
    let statuses = cluster.shard_status(ShardId(0)).await;
    statuses.into_iter().find(|(_, status)| status.role == Role::Leader).expect("one leads").0
}

/// How many ways [`sees`] has.
const WAYS: usize = 14;

/// Whether one way to read or write finds the only document. If so, that stays due as it was.
async fn sees(way: usize, cluster: &Cluster, sessions: &Database) -> Result<bool, Error> {
    let (id, client, patch) = (DocumentId::from("a"), cluster.client(), json!({"seen": true}));
    let found = |result: Result<(), Error>| match result {
        Err(Error::DocumentNotFound { .. }) => Ok(false),
        result => result.map(|()| true),
    };
    Ok(match way {
        0 => sessions.get(&id).await?.is_some(),
        // A busy client sends lookups.
        1 => join_all((0..40).map(|_| sessions.get(&id))).await.iter().any(|it| *it != Ok(None)),
        2 => sessions.find_one(ALL).await?.is_some(),
        3 => sessions.count(ALL).await?.count == 1,
        4 => sessions.count_all().await?.count == 1,
        5 => {
            let all: Vec<Document> = sessions.find_all().await?.try_collect().await?;
            !all.is_empty()
        }
        6 => sessions.within(&client.begin()).get(&id).await?.is_some(),
        7 => sessions.within(&client.begin()).count(ALL).await?.count == 1,
        8 => client.snapshot(["sessions"]).await?.database("sessions").get(&id).await?.is_some(),
        9 => found(sessions.update_one(&id, &patch).await.map(drop))?,
        10 => found(sessions.update_one(&id, &lambda("lambda d: {'m': 1}")).await.map(drop))?,
        11 => sessions.update_many(ALL, &patch).await?.matched == 1,
        12 => sessions.find_one_and_update(ALL, &patch).await?.is_some(),
        _ => match sessions.insert_one(&json!({"_id": "a"})).await {
            Err(Error::DocumentExists { .. }) => true,
            inserted => inserted.map(|inserted| inserted.version != 1)?,
        },
    })
}

/// Every way finds a document in its last millisecond, and not in the next. That is before the
/// worker deletes it by itself.
#[tokio::test(start_paused = true)]
async fn a_document_is_gone_at_its_time_for_every_request() {
    for cluster in [embedded(3_210).await, three_and_three(3_211).start().await.expect("starts")] {
        let sessions = sessions(&cluster, 2).await;
        for way in 0..WAYS {
            let ends = after(&cluster, 200 * MILLISECOND);
            let session = json!({"_id": "a", "n": 1, "ends": ends.to_string()});
            sessions.insert_one(&session).await.expect("the one before is gone");
            pass(&cluster, Timestamp(ends.0 - 1)).await;
            assert_eq!(sees(way, &cluster, &sessions).await, Ok(true), "way {way}");
            cluster.env().sleep(MILLISECOND).await;
            assert_eq!(sees(way, &cluster, &sessions).await, Ok(false), "way {way}");
        }
    }
}

/// Documents that were there before expire too, on all replicas and without any read. An update
/// renews an age, and a restart keeps it.
#[tokio::test(start_paused = true)]
async fn an_age_counts_from_the_last_update() {
    let cluster = three_and_three(3_212).shards(1).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_all(["old", "used"].map(|id| json!({"_id": id}))).await.expect("inserts");
    let expiry = Expiry::after("_updated_at", Duration::from_secs(30));
    notes.set_expiry(Expiry::after("_updated_at", HOUR)).await.expect("sets");
    notes.set_expiry(expiry.clone()).await.expect("replaces it");
    let found = notes.constraints().await.expect("answers").expiry.expect("is set");
    assert_eq!((found.expiry, found.backlog), (expiry, 0));

    // Queries do not see its index.
    assert_eq!(notes.list_indexes().await, Ok(Vec::new()));
    assert_eq!(notes.count("lambda d: d['_updated_at'] > '2000'").await.expect("counts").count, 2);

    restart_everything(&cluster).await;
    cluster.env().sleep(Duration::from_secs(15)).await;
    notes.update_one(&"used".into(), &json!({"n": 1})).await.expect("is still there");
    eventually(&cluster, "one document on each replica", || async { stored(&cluster).await == 3 })
        .await;
    assert!(notes.get(&"used".into()).await.expect("reads").is_some());

    notes.drop_expiry().await.expect("drops");
    cluster.env().sleep(Duration::from_secs(40)).await;
    assert_eq!(notes.count_all().await.expect("counts").count, 1);
    heal_and_check(&cluster, &mut Invariants::default()).await;
    check_trees(&cluster).await.expect("the indexes have the entries of the documents");
}

/// A query waits for one batch only. A read by id is exact nevertheless, and the worker deletes the
/// rest by itself.
#[tokio::test(start_paused = true)]
async fn a_backlog_is_reported_and_deleted() {
    let cluster = embedded(3_213).await;
    let sessions = sessions(&cluster, 1).await;
    let ends = after(&cluster, Duration::from_millis(1_234));
    let all = (0..3_500).map(|n| json!({"_id": format!("{n:04}"), "ends": ends}));
    sessions.insert_all(all.chain([json!({"ends": 1_700_000_000})])).await.expect("inserts");

    pass(&cluster, ends).await;
    assert_eq!(sessions.get(&"3499".into()).await, Ok(None));
    assert_eq!(sessions.count_all().await.expect("counts").count, 2_500);
    let backlog = sessions.constraints().await.expect("answers").expiry.expect("is set").backlog;
    assert!((750..=3_000).contains(&backlog), "{backlog}");
    eventually(&cluster, "only the one without a time", || async { stored(&cluster).await == 1 })
        .await;
}

/// The clock of the leader jumps ahead, and a read comes at once. Nothing is deleted, and the
/// status says so. A follower's clock deletes nothing either.
#[tokio::test(start_paused = true)]
async fn one_wrong_clock_deletes_nothing() {
    let cluster = three_and_three(3_214).shards(1).start().await.expect("starts");
    let sessions = sessions(&cluster, 1).await;
    let session = json!({"n": 1, "ends": after(&cluster, HOUR)});
    let id = sessions.insert_one(&session).await.expect("inserts").id;
    let has_backlog = || async {
        let problems = cluster.client().status().await.expect("answers").problems;
        problems.iter().any(|problem| problem.to_string().contains("backlog of about 1 "))
    };

    for worker in ["worker-1", "worker-2", "worker-3"] {
        cluster.set_clock_ahead(worker, 2 * HOUR).await.expect("exists");
        assert!(sessions.get(&id).await.expect("reads").is_some(), "{worker}");
        assert_eq!(sessions.count(ALL).await.expect("counts").count, 1, "{worker}");
        if worker == leader(&cluster).await {
            eventually(&cluster, "a backlog", has_backlog).await;
        }
        cluster.set_clock_ahead(worker, Duration::ZERO).await.expect("exists");
        cluster.env().sleep(Duration::from_secs(2)).await;
        eventually(&cluster, "no backlog", || async { !has_backlog().await }).await;
    }
    assert_eq!(stored(&cluster).await, 3);
}

/// A new leader knows no other clock at first. Its first read waits for them.
#[tokio::test(start_paused = true)]
async fn a_new_leader_returns_no_expired_document() {
    let cluster = three_and_three(3_215).shards(1).start().await.expect("starts");
    let sessions = sessions(&cluster, 1).await;
    let ends = after(&cluster, 100 * MILLISECOND);
    let id = sessions.insert_one(&json!({"ends": ends})).await.expect("inserts").id;
    cluster.pause(&leader(&cluster).await).await.expect("exists");
    pass(&cluster, ends).await;
    assert_eq!(sessions.get(&id).await, Ok(None));
}

/// Expiry is a write like any other for a transaction that has read the document.
#[tokio::test(start_paused = true)]
async fn a_transaction_cannot_renew_what_has_expired() {
    let cluster = embedded(3_216).await;
    let sessions = sessions(&cluster, 1).await;
    let ends = after(&cluster, 100 * MILLISECOND);
    let id = sessions.insert_one(&json!({"ends": ends})).await.expect("inserts").id;
    let transaction = cluster.client().begin();
    let renewed = json!({"ends": after(&cluster, HOUR)});
    sessions.within(&transaction).update_one(&id, &renewed).await.expect("is still there");

    pass(&cluster, ends).await;
    assert_eq!(sessions.get(&id).await, Ok(None));
    let committed = transaction.commit().await;
    assert!(matches!(committed, Err(Error::TransactionConflict { .. })), "{committed:?}");
}

/// The shards learn of a commit after its caller, so the next write may come first.
#[tokio::test(start_paused = true)]
async fn a_write_does_not_find_what_a_transaction_has_just_left_expired() -> psdb_core::Result<()> {
    let cluster = three_and_three(1).start().await?;
    let sessions = sessions(&cluster, 3).await;
    cluster.delay(5 * MILLISECOND);
    for round in 0..20 {
        let ids = [0, 1, 2, 3].map(|n| format!("{round}-{n}"));
        let expired = ids.each_ref().map(|id| json!({"_id": id, "ends": "2020-01-01"}));
        sessions.insert_all_or_none(expired).await?;
        let updated = sessions.update_one(&ids[0].as_str().into(), &json!({"ends": null})).await;
        assert!(matches!(updated, Err(Error::DocumentNotFound { .. })), "{round}: {updated:?}");
    }
    Ok(())
}

/// Expiry that would delete every document at once, or that names no field, is refused.
#[tokio::test(start_paused = true)]
async fn wrong_expiry_is_refused() {
    let cluster = embedded(3_217).await;
    let notes = cluster.client().create_database("notes").await.expect("creates");
    for (expiry, why) in [
        (Expiry::at("_created_at"), "add an age"),
        (Expiry::after("_updated_at", Duration::ZERO), "add an age"),
        (Expiry::at("lambda d: d['a'] + 'Z'"), "not a lambda"),
        (Expiry::at(""), "0 bytes"),
    ] {
        let refused = notes.set_expiry(expiry).await.expect_err(why);
        assert!(refused.to_string().contains(why), "{refused}");
    }

    notes.set_expiry(Expiry::after("at", Duration::MAX)).await.expect("any age is allowed");
    notes.insert_one(&json!({"at": "1970-01-01"})).await.expect("inserts");
    assert_eq!(notes.count_all().await.expect("counts").count, 1);
}

#[tokio::test(start_paused = true)]
async fn an_expiry_that_does_not_fit_the_documents_has_a_note() -> psdb_core::Result<()> {
    use psdb_core::client::TimeUnit::{Milliseconds, Seconds};

    let cluster = three_and_three(1).start().await?;
    let later = cluster.env().now().0 + 3_600_000;
    let cases = [
        (json!({"a": {"b": later}}), Milliseconds, None),
        (json!({"a": {"b": later / 1_000}}), Seconds, None),
        (json!({"a": {"b": "2999-01-01"}}), Seconds, None),
        (json!({"a": {"b": "2999-01-01T10:00-05:00"}}), Milliseconds, None),
        (json!({"a": {"b": later / 1_000}}), Milliseconds, Some("look like seconds")),
        (json!({"a": {"b": later}}), Seconds, Some("look like milliseconds")),
        (json!({"a": {"b": later * 1_000}}), Milliseconds, Some("look like microseconds")),
        (json!({"a": {"b": later as f64 * 1e6}}), Seconds, Some("or nanoseconds")),
        (json!({"a": {"b": "tomorrow"}}), Milliseconds, Some("is a time")),
        (json!({"a": {"c": later}}), Milliseconds, Some("no document has")),
        (json!({"a": {"b": "2999-01-01T10:00"}}), Milliseconds, Some("without a zone")),
    ];
    for (number, (document, unit, expected)) in cases.into_iter().enumerate() {
        let database = cluster.client().create_database(&format!("t{number}")).await?;
        assert_eq!(database.set_expiry_in(Expiry::at("a.b"), unit).await?, None, "it is empty");
        // The document is not among the first ones.
        database.insert_all(vec![json!({}); 1_200 * (number % 2)]).await?;
        database.insert_one(&document).await?;
        let note = database.set_expiry_in(Expiry::at("a.b"), unit).await?;
        assert_eq!(note.is_some(), expected.is_some(), "{document}: {note:?}");
        assert!(note.zip(expected).is_none_or(|(note, part)| note.contains(part)), "{document}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn another_unit_applies_to_the_documents_that_are_there() -> psdb_core::Result<()> {
    use psdb_core::client::TimeUnit;

    let cluster = three_and_three(1).start().await?;
    let sessions = cluster.client().create_database("sessions").await?;
    let now = cluster.env().now().0 as f64 / 1_000.0;
    sessions.set_expiry(Expiry::at("exp")).await?;
    sessions.insert_all([now - 0.5, now + 100.5, 0.0].map(|exp| json!({"exp": exp}))).await?;
    assert_eq!(sessions.count_all().await?.count, 3);

    sessions.set_expiry_in(Expiry::at("exp"), TimeUnit::Seconds).await?;
    assert_eq!(sessions.count_all().await?.count, 2);
    restart_everything(&cluster).await;
    cluster.env().sleep(Duration::from_secs(101)).await;
    assert_eq!(sessions.count_all().await?.count, 1, "0 means never");
    assert_eq!(sessions.constraints().await?.expiry.map(|it| it.unit), Some(TimeUnit::Seconds));
    Ok(())
}
