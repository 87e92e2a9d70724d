//! Proves that indexes are created and dropped while clients write and masters crash. The leading
//! master builds every index on every shard, a dropped index is gone, and results stay the same.

use std::time::Duration;

use psdb_core::cluster::invariants::check_trees;
use psdb_core::internal::protocol::IndexState;
use psdb_core::{Client, Database, Error};
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, leading_master, restart_everything, three_and_three};

async fn filled(client: &Client, name: &str, documents: u32) -> Database {
    let database = client.create_database(name).shards(4).await.expect("creates");
    let document = |n: u32| json!({"_id": format!("d{n:04}"), "k": n % 7, "n": n});
    database.insert_many((0..documents).map(document)).await.expect("inserts");
    database
}

async fn names(database: &Database) -> Vec<String> {
    let indexes = database.list_indexes().await.expect("lists");
    indexes.iter().map(|index| index.name.to_string()).collect()
}

/// An index is built while clients write. Queries use it and return the right result. It can be
/// dropped once.
#[tokio::test(start_paused = true)]
async fn an_index_is_built_while_documents_flow() {
    let cluster = three_and_three(81).start().await.expect("starts");
    let client = cluster.client();
    let database = filled(&client, "built", 800).await;
    cluster.delay(DELAY);
    let writers = Writers::start(&cluster, "built", 3);
    writers.progress(&cluster, 50).await;

    let index = database.create_index("k").then("n").await.expect("creates");
    assert_eq!((index.name.as_str(), index.state), ("k,n", IndexState::Ready));
    assert!(index.entries >= 800 && index.entries == index.documents_done, "{index:?}");

    let plan = database.explain("lambda d: d['k'] == 3").await.expect("explains").to_string();
    assert!(plan.contains("index k,n"), "{plan}");

    let found = database.count("lambda d: d.get('k') == 3 and d['n'] >= 0").await.expect("counts");
    assert_eq!(found.count, (0..800).filter(|n| n % 7 == 3).count() as u64);

    writers.progress(&cluster, 50).await;
    let ledger = writers.stop().await;
    let count = database.count_all().await.expect("counts").count;
    assert!(count >= 800 + ledger.len() as u64, "{count} documents, of {} written", ledger.len());

    cluster.settle(TIMEOUT).await.expect("settles");
    check_trees(&cluster).await.expect("every index is the one its documents make");

    database.drop_index("k,n").await.expect("drops");
    let gone = database.drop_index("k,n").await.expect_err("it is gone");
    assert!(gone.is_not_found() && names(&database).await.is_empty(), "{gone}");

    check_trees(&cluster).await.expect("sound");
}

/// The leading master crashes while an index is created. The next one builds the index on all
/// shards.
#[tokio::test(start_paused = true)]
async fn an_index_that_a_master_began_is_finished_by_the_next() {
    let cluster = three_and_three(82).start().await.expect("starts");
    let client = cluster.client();
    let database = filled(&client, "orders", 200).await;
    cluster.delay(DELAY * 5);

    for round in 0..5 {
        let field = format!("field-{round}");
        let creating = {
            let database = database.clone();
            let field = field.clone();
            cluster.env().spawn(async move { database.create_index(field).await })
        };

        let leader = leading_master(&cluster).await;
        cluster.env().sleep(DELAY * (4 + 8 * round)).await;
        cluster.crash(&leader).await.expect("crashes");

        let created = creating.await.expect("does not panic");
        cluster.restart(&leader).await.expect("restarts");
        cluster.settle(TIMEOUT).await.expect("settles");

        let wanted = names(&database).await.contains(&field);
        assert!(wanted || created.is_err(), "{field} was acknowledged and is not listed");
        eventually(&cluster, "the end of all building", || async {
            let indexes = database.list_indexes().await.expect("lists");
            indexes.iter().all(|index| index.state == IndexState::Ready)
        })
        .await;
    }

    let before = names(&database).await;
    assert!(!before.is_empty(), "no index is left");

    restart_everything(&cluster).await;
    cluster.settle(TIMEOUT).await.expect("settles");
    assert_eq!(names(&database).await, before);
    check_trees(&cluster).await.expect("every index is the one its documents make");
}

/// Too many indexes, taken names and wrong fields are refused. The error says what the limit is.
#[tokio::test(start_paused = true)]
async fn wrong_index_definitions_are_refused_with_the_limit() {
    let cluster = three_and_three(83).start().await.expect("starts");
    let database = filled(&cluster.client(), "limits", 10).await;

    for n in 0..64 {
        database.create_index(format!("f{n}")).background().await.expect("creates");
    }
    let refused = database.create_index("one more").await.expect_err("is one too many");
    assert!(refused.to_string().contains("has 64 indexes, which is the limit"), "{refused}");

    let again = database.create_index("f7").await.expect("creating it again is no error");
    assert_eq!(again.entries, 10);

    let other = database.create_index("x").name("f7").await.expect_err("the name is taken");
    assert!(matches!(&other, Error::IndexExists { name, .. } if name == "f7"), "{other}");
    let other = database.create_index("f7").name("x").await.expect_err("the fields are taken");
    assert!(other.is_conflict(), "{other}");

    let wide = database.create_index_on((0..17).map(|n| n.to_string())).await;
    let wide = wide.expect_err("has too many fields").to_string();
    assert!(wide.contains("17 fields; 1 to 16"), "{wide}");

    let twice = database
        .create_index("a")
        .then("a")
        .await
        .expect_err("one field is named twice")
        .to_string();
    assert!(twice.contains("\"a\" is in the index twice"), "{twice}");

    let long = database.create_index("a").name("x".repeat(257)).await.expect_err("is too long");
    assert!(long.to_string().contains("257 bytes; 1 to 256"), "{long}");

    let nowhere = cluster.client().database("nowhere").create_index("a").await;
    assert!(nowhere.expect_err("is not there").is_not_found());
}

/// With `deny_full_scan` a database refuses every operation that needs a scan of all documents, and
/// no other one.
#[tokio::test(start_paused = true)]
async fn deny_full_scan_refuses_scans_and_nothing_else() {
    let cluster = three_and_three(84).start().await.expect("starts");
    let client = cluster.client();
    let database = client.create_database("strict").index("k").deny_full_scan().shards(2).await;
    let database = database.expect("creates");

    let documents = (0..20).map(|n| json!({"k": n % 2, "n": n}));
    database.insert_many(documents).await.expect("answers");

    let scan = "lambda d: d['n'] > 3";
    let denied = |result: Result<(), Error>, what: &str| match result {
        Err(error @ Error::FullScanDenied { .. }) => {
            let told = error.to_string();
            assert!(told.contains("deny_full_scan") && told.contains("index create"), "{told}");
        }
        other => panic!("{what}: {other:?}"),
    };

    denied(database.find(scan).await.map(|_| ()), "find");
    denied(database.find_all().sort("lambda d: d['n']").await.map(|_| ()), "sort");
    denied(database.count(scan).await.map(|_| ()), "count");
    denied(database.distinct("lambda d: d['k']").await.map(|_| ()), "distinct");
    denied(database.update_many(scan, &json!({"x": 1})).await.map(|_| ()), "update_many");
    denied(database.delete_many(scan).await.map(|_| ()), "delete_many");

    let narrow = "lambda d: d['k'] == 1 and d['n'] > 3";
    assert_eq!(database.count(narrow).await.expect("an index narrows it down").count, 8);
    let groups = database.distinct("lambda d: d['k']").filter(narrow).await.expect("groups");
    assert_eq!(groups.try_collect::<Vec<_>>().await.expect("collects").len(), 1);
    let all: Vec<psdb_core::Document> =
        database.find_all().await.expect("reads").try_collect().await.expect("collects");
    assert_eq!((all.len(), database.count_all().await.expect("counts").count), (20, 20));

    let done = database.update_many(narrow, &json!({"seen": true})).await.expect("updates");
    assert_eq!(done.modified, 8);

    // Another client has its own copy of the setting, and learns of a change within seconds.
    let other = cluster.new_client().database("strict");
    denied(other.count(scan).await.map(|_| ()), "another client's count");
    database.set_deny_full_scan(false).await.expect("changes");
    assert_eq!(database.count(scan).await.expect("is allowed at once").count, 16);
    cluster.env().sleep(Duration::from_secs(5)).await;
    assert_eq!(other.count(scan).await.expect("is allowed").count, 16);
}

/// A change of `deny_full_scan` also reaches queries that any replica may answer.
#[tokio::test(start_paused = true)]
async fn a_change_of_deny_full_scan_reaches_stale_queries_too() {
    let cluster = three_and_three(86).start().await.expect("starts");
    let database = cluster.client().create_database("notes").shards(2).await.expect("creates");
    database.insert_many((0..20).map(|n| json!({"n": n}))).await.expect("answers");

    let scan = "lambda d: d['n'] > 3";
    let stale = database.stale_ok(Duration::from_secs(30));
    let found = stale.find(scan).await.expect("is allowed");
    assert_eq!(found.try_collect::<Vec<_>>().await.expect("reads").len(), 16);

    let other = cluster.new_client().database("notes");
    other.set_deny_full_scan(true).await.expect("changes");
    cluster.env().sleep(Duration::from_secs(5)).await;
    let denied = |error: Error| matches!(error, Error::FullScanDenied { .. });

    assert!(denied(stale.find(scan).await.map(|_| ()).expect_err("find is denied")));
    assert!(denied(stale.count(Some(scan)).await.expect_err("count is denied")));
    let distinct = stale.distinct("lambda d: d['n']").await;
    assert!(denied(distinct.map(|_| ()).expect_err("distinct is denied")));

    other.set_deny_full_scan(false).await.expect("changes");
    cluster.env().sleep(Duration::from_secs(5)).await;
    let counted = stale.count(Some(scan)).await.expect("is allowed again");
    assert_eq!(counted.value.count, 16);

    // A name that is not allowed is reported as such.
    let nameless = cluster.client().database("no name").stale_ok(Duration::from_secs(30));
    let refused = nameless.find(scan).await.map(|_| ()).expect_err("has no name");
    assert!(matches!(refused, Error::InvalidName { .. }), "{refused}");
}

/// Without masters, queries still use indexes and still respect `deny_full_scan`.
#[tokio::test(start_paused = true)]
async fn queries_go_on_without_masters() {
    let cluster = three_and_three(85).start().await.expect("starts");
    let client = cluster.client();
    let database = client.create_database("kept").index("k").deny_full_scan().shards(4).await;
    let database = database.expect("creates");
    database.insert_many((0..50).map(|n| json!({"k": n % 5}))).await.expect("answers");

    for master in ["master-1", "master-2", "master-3"] {
        cluster.crash(master).await.expect("crashes");
    }

    // After this time the client would ask the masters again for the database's settings.
    cluster.env().sleep(Duration::from_secs(6)).await;
    let begin = cluster.env().instant();
    assert_eq!(database.count("lambda d: d['k'] == 1").await.expect("counts").count, 10);
    let took = cluster.env().instant().elapsed_since(begin);
    assert!(took < Duration::from_secs(1), "{took:?} for a count that needs no master");

    let scan = database.count("lambda d: d.get('x') == 1").await;
    assert!(matches!(scan, Err(Error::FullScanDenied { .. })), "{scan:?}");
}

/// A lambda can have 10,000 generated ids, but not as much code.
#[tokio::test(start_paused = true)]
async fn ten_thousand_ids_fit_into_a_lambda() {
    let cluster = psdb_core::Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let mut ids: Vec<_> = (0..9_999).map(|_| cluster.env().document_id()).collect();
    ids.push(notes.insert_json("{}").await.expect("inserts").id);

    let among = psdb_core::lambda("lambda d: d['_id'] in ids").bind("ids", &ids);
    assert_eq!(notes.count(among).await.expect("counts").count, 1);

    let computed = format!("lambda d: d['_id'] in [{}]", "'a' * 4000, ".repeat(10_000));
    let refused = notes.count(computed).await.expect_err("it is too long");
    assert!(refused.to_string().contains("the limit is 65536"), "{refused}");
}
