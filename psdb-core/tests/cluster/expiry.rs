//! Proves that a document is there until its time and gone from then on, for every read and write,
//! that no write stores an unclear time, and that one wrong clock deletes nothing.

use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::{Expiry, TimeUnit};
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::raft::Role;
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
    sessions.insert_all(all.chain([json!({"ends": 0})])).await.expect("inserts");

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
        let expired = ids.each_ref().map(|id| json!({"_id": id, "ends": "2020-01-01T00:00Z"}));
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
    notes.insert_one(&json!({"at": "1970-01-01T00:00Z"})).await.expect("inserts");
    assert_eq!(notes.count_all().await.expect("counts").count, 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_expiry_tells_seconds_from_milliseconds() -> psdb_core::Result<()> {
    let cluster = three_and_three(1).start().await?;
    let sessions = cluster.client().create_database("sessions").await?;
    let now = cluster.env().now().0 as f64 / 1_000.0;
    let times = [now - 0.5, now + 100.5, (now - 1.0) * 1e3, (now + 100.0) * 1e3, 0.0];
    sessions.insert_all(times.map(|exp| json!({"exp": exp}))).await?;

    sessions.set_expiry(Expiry::at("exp")).await?;
    assert_eq!(sessions.count_all().await?.count, 3);
    restart_everything(&cluster).await;
    cluster.env().sleep(Duration::from_secs(101)).await;
    assert_eq!(sessions.count_all().await?.count, 1, "0 means never");
    assert_eq!(sessions.constraints().await?.expiry.map(|it| it.unit), Some(TimeUnit::Auto));
    Ok(())
}

/// A unique index sends writes through transactions of the client, which checks them first.
#[tokio::test(start_paused = true)]
async fn no_way_of_writing_stores_an_unclear_time() -> psdb_core::Result<()> {
    let clusters = [embedded(3_218).await, three_and_three(3_219).start().await?];
    for (cluster, is_unique) in clusters.iter().flat_map(|it| [(it, false), (it, true)]) {
        let name = format!("unique-{is_unique}");
        let offers = cluster.client().create_database(&name).shards(2).await?;
        if is_unique {
            offers.create_index("u").unique().await?;
        }
        // This client does not learn of the expiry.
        let unaware = cluster.new_client().database(&name);
        let id = unaware.insert_one(&json!({"n": 1, "u": 0, "ends": null})).await?.id;
        offers.set_expiry(Expiry::at("ends")).await?;

        for ends in [json!("2999-01-01T12:00"), json!("2999-01-01"), json!(3_600), json!(false)] {
            let unclear = json!({"u": 1, "ends": ends});
            let computed = lambda("lambda d: {'ends': ends}").bind("ends", &ends);
            let transaction = cluster.client().begin();
            offers.within(&transaction).update_one(&id, &unclear).await?;
            let results = [
                transaction.commit().await.map(drop),
                unaware.insert_one(&unclear).await.map(drop),
                offers.insert_one(&unclear).await.map(drop),
                offers.insert_all([&unclear]).await.map(drop),
                offers.insert_all_or_none([&json!({}), &unclear]).await.map(drop),
                offers.update_one(&id, &unclear).await.map(drop),
                offers.update_one(&id, &computed).await.map(drop),
                offers.replace_one(&id, &unclear).await.map(drop),
                offers.update_many(ALL, &unclear).await.map(drop),
                offers.find_one_and_update(ALL, &unclear).await.map(drop),
            ];
            for (way, result) in results.into_iter().enumerate() {
                let refusal = result.expect_err("it is unclear").to_string();
                assert!(refusal.contains("'expiry': 'ends' has"), "{name}, {way}: {refusal}");
            }
        }
        let all: Vec<Document> = offers.find_all().await?.try_collect().await?;
        assert_eq!(all.iter().map(Document::version).collect::<Vec<_>>(), [1]);

        // The other client still believes in the expiry.
        unaware.drop_expiry().await?;
        offers.insert_one(&json!({"u": 2, "ends": "soon"})).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_new_expiry_over_unclear_times_changes_nothing() -> psdb_core::Result<()> {
    let cluster = embedded(3_220).await;
    let sessions = sessions(&cluster, 2).await;
    let times = [("a", "2001-01-01T00:00Z"), ("b", "2001-01-01T00:00"), ("c", "never")];
    sessions.insert_all(times.map(|(id, until)| json!({"_id": id, "until": until}))).await?;

    let refused = sessions.set_expiry(Expiry::at("until")).await;
    let Err(Error::Violators { count, examples, .. }) = refused else { panic!("{refused:?}") };
    assert_eq!((count, examples), (2, vec!["b".into(), "c".into()]));
    assert_eq!(sessions.constraints().await?.expiry.map(|it| it.expiry), Some(Expiry::at("ends")));
    sessions.insert_one(&json!({"until": "later"})).await?;
    assert_eq!(sessions.count_all().await?.count, 4);
    Ok(())
}

/// As times, these durations in milliseconds and in seconds would end a document at once.
#[tokio::test(start_paused = true)]
async fn a_number_long_before_its_write_is_no_end() -> psdb_core::Result<()> {
    let cluster = three_and_three(3_224).start().await?;
    let client = cluster.client();
    let (day, year) = (86_400_u64, 365 * 86_400);
    let durations = [14_000 * day, 14_000 * day - 1, 12_500 * day, 50 * year, 50_000 * year];
    for is_unique in [false, true] {
        let offers = client.create_database(&format!("offers-{is_unique}")).await?;
        if is_unique {
            offers.create_index("u").unique().await?;
        }
        let id = offers.insert_one(&json!({"u": 0, "ends": durations[0]})).await?.id;
        let refused = offers.set_expiry(Expiry::at("ends")).await;
        assert!(matches!(refused, Err(Error::Violators { count: 1, .. })), "{refused:?}");
        offers.update_one(&id, &json!({"ends": null})).await?;
        offers.set_expiry(Expiry::at("ends")).await?;

        for ends in durations {
            let fields = json!({"u": 1, "ends": ends});
            for refused in [
                offers.insert_one(&fields).await.map(drop),
                offers.update_one(&id, &fields).await.map(drop),
            ] {
                assert!(matches!(refused, Err(Error::RuleViolated { .. })), "{ends}: {refused:?}");
            }
        }
        let now = offers.get(&id).await?.expect("it is kept").updated_at().as_millis() / 1_000;
        offers.insert_one(&json!({"u": 2, "ends": now - 364 * day})).await?;
        offers.insert_one(&json!({"u": 3, "ends": "2008-05-01T00:00Z"})).await?;

        // An age counts, and with a unit an old number is a time.
        offers.set_expiry(Expiry::after("began", HOUR)).await?;
        offers.insert_one(&json!({"began": durations[0]})).await.expect_err("it is long past");
        offers.set_expiry(Expiry::after("ends", Duration::from_secs(30 * year))).await?;
        offers.insert_one(&json!({"u": 4, "ends": durations[0]})).await?;
        assert_eq!(offers.count("lambda d: d['u'] == 4").await?.count, 1);
        offers.set_expiry_in(Expiry::at("ends"), TimeUnit::Seconds).await?;
        offers.insert_one(&json!({"u": 5, "ends": durations[0]})).await?;
        assert_eq!(offers.count_all().await?.count, 1);
    }
    Ok(())
}

/// The write begins a little later in each round, so it meets every step of the call.
#[tokio::test(start_paused = true)]
async fn either_the_expiry_or_a_concurrent_unclear_write_is_refused() -> psdb_core::Result<()> {
    let cluster = three_and_three(3_221).start().await?;
    let (writer, mut winners) = (cluster.new_client(), Vec::new());
    cluster.delay(5 * MILLISECOND);
    for round in 0..30 {
        let name = format!("round-{round}");
        let offers = cluster.client().create_database(&name).shards(2).await?;
        let write = async {
            cluster.env().sleep(8 * round * MILLISECOND).await;
            writer.database(&name).insert_one(&json!({"ends": "2001-01-01T00:00"})).await
        };
        let (set, written) = tokio::join!(offers.set_expiry(Expiry::at("ends")), write);
        assert_ne!(set.is_ok(), written.is_ok(), "{round}: {set:?}, {written:?}");
        assert_eq!(offers.count_all().await?.count, u64::from(written.is_ok()));
        assert_eq!(offers.insert_one(&json!({"ends": "soon"})).await.is_ok(), set.is_err());
        winners.push(set.is_ok());
    }
    assert!(winners.contains(&true) && winners.contains(&false), "{winners:?}");
    Ok(())
}

/// Only an undo can bring unclear times under an expiry, so it stands in for the data of 0.1.3.
#[tokio::test(start_paused = true)]
async fn an_expiry_that_is_there_keeps_its_meaning_and_its_documents() -> psdb_core::Result<()> {
    let cluster = three_and_three(3_222).start().await?;
    let client = cluster.client();
    let old = client.create_database("old").unique("u").shards(1).await?;
    old.enable_feed(psdb_core::client::Retention::default()).await?;
    let local = json!({"_id": "local", "u": 1, "ends": "2999-01-01T12:00"});
    old.insert_all([local, json!({"_id": "seconds", "u": 2, "ends": 1_760_000_000})]).await?;
    let before = psdb_core::client::FeedPlace::token(old.feed_token().await?);
    old.delete_one(&"local".into()).await?;
    old.update_one(&"seconds".into(), &json!({"ends": 0})).await?;
    old.set_expiry_in(Expiry::at("ends"), TimeUnit::Milliseconds).await?;
    let undone = old.apply_undo(&old.undo_from(before).plan().await?.plan).await?;
    assert_eq!((undone.inserted, undone.replaced, undone.conflicts), (1, 1, 0));

    let disk = std::sync::Arc::new(SimDisk::new());
    old.reshard(2).await?;
    client.backup_to("/saved").on_disk(disk.clone()).await?;
    let other = embedded(3_223).await;
    other.client().restore_from("/saved").on_disk(disk).await?;

    for old in [old, other.client().database("old")] {
        old.set_expiry(Expiry::at("ends")).await?;
        let unit = old.constraints().await?.expiry.map(|it| it.unit);
        assert_eq!(unit, Some(TimeUnit::Milliseconds));
        assert_eq!(old.update_many("lambda d: True", &json!({"n": 1})).await?.matched, 2);
        old.replace_one(&"seconds".into(), &json!({"ends": 1_760_000_000})).await?;

        let refused = old.update_one(&"seconds".into(), &json!({"ends": 1_760_000_001})).await;
        assert!(matches!(refused, Err(Error::RuleViolated { .. })), "{refused:?}");
        let refused = old.set_expiry_in(Expiry::at("ends"), TimeUnit::Auto).await;
        assert!(matches!(refused, Err(Error::Violators { count: 1, .. })), "{refused:?}");
        assert_eq!(old.count_all().await?.count, 2);

        old.update_one(&"local".into(), &json!({"ends": "2999-01-01T12:00Z"})).await?;
        old.set_expiry_in(Expiry::at("ends"), TimeUnit::Auto).await?;
        assert_eq!(old.count_all().await?.count, 1);
    }
    Ok(())
}
