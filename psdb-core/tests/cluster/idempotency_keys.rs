//! Proves that an idempotency key belongs to its user, and that of a write of documents also to its
//! database: the same key elsewhere is another write, and a retry is still applied once. Within its
//! scope a key names one write.
//!
//! **See also:** `key_pairs`, which tries every pair of operations.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use psdb_core::client::{NamedRequest, Retention};
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::protocol::{Framed, ShardRequest, TransactionRequest, UserKey};
use psdb_core::internal::storage::{PageCache, Store};
use psdb_core::internal::transport::{BoxFuture, Message, Transport, TransportError};
use psdb_core::query::lambda;
use psdb_core::{
    Address, Client, ClientOptions, Cluster, Database, Document, DocumentId, Error, Outcome,
    Result, Timestamp,
};
use serde_json::json;

use crate::clocks::stop_until_ahead;
use crate::outcomes::one_and_one;
use crate::three_and_three;

/// Every call that writes documents.
const WRITES: [&str; 10] = [
    "insert_one",
    "insert_many",
    "update_one",
    "count_up",
    "replace_one",
    "delete_one",
    "update_many",
    "delete_many",
    "find_one_and_update",
    "find_one_and_delete",
];

/// A client of a user, for a write with the key `name`.
fn writer(cluster: &Cluster, user: u8, name: &str, retry: bool) -> Client {
    let key = NamedRequest::new(name, retry).expect("a name");
    cluster.client().on_behalf_of(UserKey([user; 16])).named(key)
}

/// Changes the document `id` with one of [`WRITES`]; the insertions make the document `id+`.
async fn write(call: &str, database: &Database, id: &str) -> Result<()> {
    let new = json!({"_id": format!("{id}+")});
    let patch = json!({"n": 1});
    let only = || lambda("lambda d: d['_id'] == id").bind("id", id);
    let id = DocumentId::from(id);
    match call {
        "insert_one" => database.insert_one(&new).await.map(drop),
        "insert_many" => database.insert_all([new]).await.map(drop),
        "update_one" => database.update_one(&id, &patch).await.map(drop),
        "count_up" => database.update_one(&id, "lambda d: {'n': d['n'] + 1}").await.map(drop),
        "replace_one" => database.replace_one(&id, &patch).await.map(drop),
        "delete_one" => database.delete_one(&id).await.map(drop),
        "update_many" => database.update_many(only(), &patch).await.map(drop),
        "delete_many" => database.delete_many(only()).await.map(drop),
        "find_one_and_update" => database.find_one_and_update(only(), &patch).await.map(drop),
        "find_one_and_delete" => database.find_one_and_delete(only()).await.map(drop),
        _ => unreachable!("{call} is no write"),
    }
}

/// The ids and versions of all documents.
async fn versions(database: &Database) -> Vec<(String, u64)> {
    let found = database.find_all().await.expect("opens a cursor");
    let found: Vec<Document> = found.try_collect().await.expect("reads");
    found.iter().map(|found| (found.id().to_string(), found.version())).collect()
}

/// Two users write to two databases of one shard, all with the same key.
#[tokio::test(start_paused = true)]
async fn the_same_key_of_another_user_or_database_is_another_write() {
    let cluster = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).start().await;
    let cluster = cluster.expect("starts");
    let users = [(1, "ada"), (2, "bob")];

    for call in WRITES {
        let mut databases = Vec::new();
        for name in ["plain", "first", "second"] {
            let database = cluster.client().create_database(&format!("{call}-{name}")).await;
            let database = database.expect("creates");
            let documents = users.map(|(_, id)| json!({"_id": id, "n": 0}));
            database.insert_many(documents).await.expect("inserts");
            databases.push(database);
        }

        // What the writes do without a key.
        let before = versions(&databases[0]).await;
        for (_, id) in users {
            write(call, &databases[0], id).await.expect(call);
        }
        let expected = versions(&databases[0]).await;
        assert_ne!(expected, before, "{call}");

        for retry in [false, true, false] {
            for database in &databases[1..] {
                for (user, id) in users {
                    let named = writer(&cluster, user, "order-1", retry).database(database.name());
                    write(call, &named, id).await.expect(call);
                }
                assert_eq!(versions(database).await, expected, "{call}, retry: {retry}");
            }
        }
    }
}

/// The writer does not know that its database was deleted, and that another one has the name now.
#[tokio::test(start_paused = true)]
async fn a_key_of_a_deleted_database_does_not_swallow_a_write_to_the_next_one() {
    let cluster = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).start().await;
    let cluster = cluster.expect("starts");
    let administrator = cluster.new_client();

    for call in WRITES {
        let mut expected = None;
        for retry in [false, false, true] {
            let database = administrator.create_database(call).await.expect("creates");
            database.insert_one(&json!({"_id": "ada", "n": 0})).await.expect("inserts");
            let named = writer(&cluster, 1, "order-1", retry).database(call);
            write(call, &named, "ada").await.expect(call);

            let found = versions(&database).await;
            assert_eq!(expected.get_or_insert(found.clone()), &found, "{call}, retry: {retry}");
            administrator.delete_database(call).await.expect("deletes");
        }
    }
}

/// The second write is of another kind, or for another document of the shard.
#[tokio::test(start_paused = true)]
async fn the_same_key_with_other_content_is_refused() {
    let cluster = one_and_one(3_021).await;
    let notes = cluster.client().database("notes");

    for (at, call) in WRITES.into_iter().enumerate() {
        let (id, other_id) = (format!("{call}-a"), format!("{call}-b"));
        let documents = [&id, &other_id].map(|id| json!({"_id": id, "n": 0}));
        notes.insert_all(documents).await.expect("inserts");
        let named = |retry| writer(&cluster, 1, call, retry).database("notes");
        write(call, &named(false), &id).await.expect(call);
        let expected = versions(&notes).await;

        let other_call = WRITES[(at + 2) % WRITES.len()];
        for (second, id) in [(call, &other_id), (other_call, &id)] {
            for retry in [false, true] {
                let refused = write(second, &named(retry), id).await;
                let Err(error @ Error::KeyReused) = refused else {
                    panic!("{call}, then {second} of {id}, retry: {retry}: {refused:?}")
                };
                assert_eq!(error.outcome(), Outcome::NotApplied);
            }
        }

        write(call, &named(true), &id).await.expect("the first write keeps its key");
        assert_eq!(versions(&notes).await, expected, "{call}");
    }
}

/// On several shards, the second write differs only in a value or in its filter.
#[tokio::test(start_paused = true)]
async fn other_content_is_refused_on_any_number_of_shards() {
    let cluster = three_and_three(3_022).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
    notes.insert_all((0..8).map(|n| json!({"_id": n.to_string()}))).await.expect("inserts");

    for call in ["insert_one", "update_one", "update_many", "claim"] {
        let send = async |n: u8| {
            let notes = writer(&cluster, 1, call, false).database("notes");
            let only = format!("lambda d: d['_id'] == '{n}'");
            match call {
                "insert_one" => notes.insert_one(&json!({"_id": "new", "n": n})).await.map(drop),
                "update_one" => notes.update_one(&"0".into(), &json!({"n": n})).await.map(drop),
                "update_many" => notes.update_many(only, &json!({"n": 1})).await.map(drop),
                _ => notes.find_one_and_delete(only).await.map(drop),
            }
        };
        send(0).await.expect(call);
        let expected = versions(&notes).await;
        for n in 1..8 {
            let refused = send(n).await;
            assert!(matches!(refused, Err(Error::KeyReused)), "{call}: {refused:?}");
        }
        assert_eq!(versions(&notes).await, expected, "{call}");
    }
}

/// Generated ids are not content: another client, at a later time, gets those of the first attempt.
#[tokio::test(start_paused = true)]
async fn a_repeated_insert_without_an_id_inserts_once() {
    let cluster = three_and_three(3_023).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");

    let mut first = None;
    for retry in [false, false, true, true] {
        let named = |name| {
            let key = NamedRequest::new(name, retry).expect("a name");
            cluster.new_client().named(key).database("notes")
        };
        let one = named("one").insert_one(&json!({"n": 0})).await.expect("inserts");
        let many = named("many").insert_all(vec![json!({"n": 0}); 9]).await.expect("inserts");
        let ids: Vec<_> = many.into_iter().chain([one]).map(|inserted| inserted.id).collect();
        assert_eq!(first.get_or_insert(ids.clone()), &ids, "retry: {retry}");
        cluster.env().sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(notes.count_all().await.expect("counts").count, 10);
}

/// The keys of other changes belong to the user alone.
#[tokio::test(start_paused = true)]
async fn a_repeated_deletion_spares_the_next_database_of_that_name() {
    let cluster = Cluster::memory().await.expect("opens");
    let client = cluster.client();
    for (user, name) in [(1, "films"), (2, "cars")] {
        writer(&cluster, user, "create", false).create_database(name).await.expect("creates");
        client.get_database(name).await.expect("it was created");
        writer(&cluster, user, "delete", false).delete_database(name).await.expect("deletes");
        client.create_database(name).await.expect("it was deleted");
    }

    writer(&cluster, 1, "delete", true).delete_database("films").await.expect("it was done");
    client.get_database("films").await.expect("this is another database");
}

#[tokio::test(start_paused = true)]
async fn a_user_does_not_get_the_lock_of_another_one_with_the_same_key() {
    let cluster = Cluster::memory().await.expect("opens");
    let acquire =
        async |user, retry| writer(&cluster, user, "claim", retry).lock("job").acquire().await;

    let held = acquire(1, false).await.expect("it is free");
    let refused = acquire(2, false).await.expect_err("the first user holds it");
    assert!(matches!(refused, Error::LockHeld { .. }), "{refused}");
    assert_eq!(acquire(1, true).await.expect("it is its own").token(), held.token());
}

#[tokio::test(start_paused = true)]
async fn a_call_with_several_writes_uses_its_key_for_the_first_only() {
    let cluster = Cluster::memory().await.expect("opens");
    let client = cluster.client();

    let mut held = writer(&cluster, 1, "claim", false).lock("job").acquire().await.expect("free");
    held.renew().await.expect("renews");
    held.release().await.expect("releases");
    assert_eq!(client.locks().await.expect("lists"), []);

    client.create_database("films").await.expect("creates");
    let opened = writer(&cluster, 1, "open", false).open_or_create("films");
    let films = opened.index("year").unique("title").await.expect("adds the indexes");
    assert_eq!(films.list_indexes().await.expect("lists").len(), 2);
}

/// The shard knows the key only for the first batch.
#[tokio::test(start_paused = true)]
async fn no_batch_of_a_refused_insertion_is_stored() {
    let cluster = one_and_one(3_024).await;
    let notes = writer(&cluster, 1, "load", false).database("notes");
    notes.insert_one(&json!({})).await.expect("inserts");

    let results =
        notes.insert_many(vec![json!({"n": 1}); 2_500]).await.expect_err("is refused").results;
    assert_eq!(results.len(), 2_500);
    assert!(results.iter().all(|result| matches!(result, Err(Error::KeyReused))));
    assert_eq!(notes.count_all().await.expect("counts").count, 1);
}

#[tokio::test(start_paused = true)]
async fn receipts_keep_no_document_of_a_deleted_database() {
    const SECRET: &[u8] = b"4111-1111-1111-1111";
    let disk = SimDisk::with_seed(3_025);
    let env = Env::simulated(3_025, disk.clone());
    let is_stored = || {
        let cache = PageCache::new(1 << 20);
        let (store, _) = Store::open(&disk, Path::new("/d/groups/g1.psdb"), cache).expect("opens");
        let trees = store.snapshot();
        let receipts = trees.trees().filter(|tree| tree.starts_with(b"receipts"));
        let mut entries = receipts.flat_map(|tree| trees.iter(tree));
        entries.any(|entry| entry.expect("reads").1.windows(SECRET.len()).any(|it| it == SECRET))
    };

    let cluster = Cluster::open_in(env.clone(), "/d").await.expect("opens");
    let cards = cluster.client().create_database("cards").unique("owner").await.expect("creates");
    let number = std::str::from_utf8(SECRET).expect("text");
    let id = cards.insert_one(&json!({"number": number})).await.expect("inserts").id;
    let keyed = writer(&cluster, 1, "give", false).database("cards");
    keyed.update_one(&id, &json!({"owner": "ada"})).returning_new().await.expect("updates");
    cluster.close().await.expect("closes");
    assert!(is_stored(), "a retry needs the document");

    let cluster = Cluster::open_in(env, "/d").await.expect("opens");
    cluster.client().delete_database("cards").await.expect("deletes");
    cluster.close().await.expect("closes");
    assert!(!is_stored());
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_feed_is_tied_only_to_the_retention_that_was_given() -> Result<()> {
    let cluster = one_and_one(3_027).await;
    let keyed = |retry| writer(&cluster, 1, "feed", retry).database("notes");
    let (notes, age) = (cluster.client().database("notes"), Duration::from_secs(99));
    let first = keyed(false).adjust_feed(Some(age), None).await?;
    assert_eq!(first, Retention { age, ..Retention::default() });

    let smaller = notes.adjust_feed(None, Some(5 << 20)).await?;
    assert_eq!(smaller, Retention { age, bytes: 5 << 20 });
    assert_eq!(keyed(true).adjust_feed(Some(age), None).await, Ok(first));
    let other = keyed(false).adjust_feed(None, None).await;
    assert!(matches!(other, Err(Error::KeyReused)), "{other:?}");
    assert_eq!(notes.feed_info().await?.map(|feed| feed.retention), Some(smaller));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn two_limits_of_a_feed_that_are_set_at_the_same_time_both_hold() -> Result<()> {
    let cluster = one_and_one(3_032).await;
    let [one, other] = [(); 2].map(|()| cluster.new_client().database("notes"));
    let (age, bytes) = (Duration::from_secs(99), 5 << 20);
    cluster.delay(Duration::from_millis(4));
    tokio::try_join!(one.adjust_feed(Some(age), None), other.adjust_feed(None, Some(bytes)))?;
    assert_eq!(one.feed_info().await?.map(|feed| feed.retention), Some(Retention { age, bytes }));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_deny_the_creation_of_what_was_deleted_since() -> Result<()> {
    let cluster = one_and_one(3_028).await;
    let create = |retry| writer(&cluster, 1, "database", retry).create_database("gone");
    create(false).await?;
    cluster.client().delete_database("gone").await?;
    assert_eq!(create(true).await.expect_err("it is gone").outcome(), Outcome::Unknown);

    for name in ["plain", "unique"] {
        let create = |retry| {
            let create = writer(&cluster, 1, name, retry).database("notes").create_index(name);
            if name == "unique" { create.unique() } else { create }
        };
        create(false).await?;
        let notes = cluster.client().database("notes");
        notes.drop_index(name).await?;
        assert_eq!(create(true).await.expect_err("it is gone").outcome(), Outcome::Unknown);
        assert_eq!(notes.list_indexes().await?, []);
    }
    Ok(())
}

/// Receipts are kept for two hours. Each new one removes two that are older.
#[tokio::test(start_paused = true)]
async fn a_late_retry_is_not_applied_again_when_its_receipt_is_gone() -> Result<()> {
    let cluster = one_and_one(3_031).await;
    let (notes, id) = (cluster.client().database("notes"), DocumentId::from("a"));
    notes.create_index("n").unique().await?;
    notes.insert_one(&json!({"_id": "a", "n": 0})).await?;
    let keyed = |key| cluster.client().named(key).database("notes");
    let count_up = async |key| keyed(key).update_one(&id, "lambda d: {'n': d['n'] + 1}").await;

    // Nothing is forgotten yet, so a retry without an age may be the first attempt that arrives.
    let (counting, feed) = (NamedRequest::new("count", true)?, NamedRequest::new("feed", true)?);
    assert_eq!(count_up(counting).await?, count_up(counting).await?);
    keyed(feed).enable_feed(Retention::default()).await?;
    notes.disable_feed().await?;

    let write_at = async |ahead, n| {
        stop_until_ahead(&cluster, ahead).await;
        let key = NamedRequest::new(&format!("new-{n}"), false)?;
        keyed(key.first_sent_ago(Duration::from_secs(1))).insert_one(&json!({"n": n})).await
    };

    // One jump of the clock makes no receipt old, even if the shard does not see it.
    let age = Duration::from_hours(3);
    for n in 10..14 {
        write_at(age, n).await?;
    }
    assert_eq!(count_up(counting.first_sent_ago(Duration::from_secs(5))).await?.version, 2);

    for step in 1..20 {
        write_at(age + Duration::from_mins(9) * step, 100 + step).await?;
    }
    let late = [
        count_up(counting).await.map(drop),
        count_up(counting.first_sent_ago(age)).await.map(drop),
        keyed(feed).enable_feed(Retention::default()).await,
    ];
    assert!(late.iter().all(|it| matches!(it, Err(Error::SessionEvicted { .. }))), "{late:?}");
    assert_eq!(versions(&notes).await.into_iter().map(|it| it.1).max(), Some(2));
    assert_eq!(notes.feed_info().await?, None);
    Ok(())
}

/// Returns a cluster with a slow network, and a time at which `notes` had two documents.
async fn before_a_copy(seed: u64) -> Result<(Cluster, Timestamp)> {
    let cluster = one_and_one(seed).await;
    let notes = cluster.client().database("notes");
    notes.enable_feed(Retention::default()).await?;
    notes.insert_all([json!({"_id": "a"}), json!({"_id": "b"})]).await?;
    let time = cluster.env().now();
    cluster.env().sleep(Duration::from_millis(5)).await;
    cluster.delay(Duration::from_millis(4));
    Ok((cluster, time))
}

/// The second attempt begins at each moment of the first one in turn.
#[tokio::test(start_paused = true)]
async fn attempts_of_a_copy_that_overlap_have_one_answer() -> Result<()> {
    let (cluster, time) = before_a_copy(3_029).await?;
    for millis in (0..300).step_by(6) {
        let name = format!("copy-{millis}");
        let attempt = async |delay| {
            cluster.env().sleep(Duration::from_millis(delay)).await;
            writer(&cluster, 1, &name, false).database("notes").copy_at(time, &name).await
        };
        assert_eq!(tokio::join!(attempt(0), attempt(millis)), (Ok(2), Ok(2)), "{name}");
    }

    let taken = writer(&cluster, 1, "taken", true).database("notes").copy_at(time, "copy-0").await;
    assert!(matches!(taken, Err(Error::DatabaseExists { .. })), "{taken:?}");
    Ok(())
}

/// The caller gives up after each time in turn, as a server does.
#[tokio::test(start_paused = true)]
async fn a_copy_that_runs_out_of_time_can_be_retried() -> Result<()> {
    let (cluster, time) = before_a_copy(3_030).await?;
    for millis in (2..200).step_by(3) {
        let (name, limit) = (format!("copy-{millis}"), Duration::from_millis(millis));
        let hurried = writer(&cluster, 1, &name, false).with_timeout(limit).database("notes");
        let _ended = cluster.env().timeout(limit * 4, hurried.copy_at(time, &name)).await;
        let retried = writer(&cluster, 1, &name, true).database("notes").copy_at(time, &name).await;
        assert_eq!(retried, Ok(2), "{name}");
        cluster.client().delete_database(&name).await?;
    }
    Ok(())
}

/// Another client deletes the copy and creates a database of its name, after each number of the
/// copy's requests in turn.
#[tokio::test(start_paused = true)]
async fn a_copy_leaves_a_later_database_of_its_name_alone() {
    let cluster = one_and_one(3_026).await;
    let notes = cluster.client().database("notes");
    notes.create_index("n").await.expect("creates");
    notes.enable_feed(Retention::default()).await.expect("enables");
    notes.insert_all([json!({"_id": "a"}), json!({"_id": "b"})]).await.expect("inserts");
    let time = cluster.env().now();
    cluster.env().sleep(Duration::from_millis(5)).await;
    notes.update_one(&"a".into(), &json!({"n": 1})).await.expect("updates");

    let mut failures = 0;
    for requests in 0.. {
        let network = Replacing {
            inner: cluster.transport("copier"),
            stranger: cluster.new_client(),
            left: AtomicI64::new(requests),
        };
        let (network, masters) = (Arc::new(network), vec![Address::from("master-1")]);
        let options = ClientOptions::default();
        let client = Client::new(cluster.env().clone(), network.clone(), masters, options);
        let copied = client.database("notes").copy_at(time, "copy").await;
        if network.left.load(Ordering::Relaxed) >= 0 {
            assert_eq!(copied, Ok(2));
            break;
        }

        let stranger = cluster.new_client().database("copy");
        assert_eq!(versions(&stranger).await, [("a".into(), 1)], "after {requests}: {copied:?}");
        assert_eq!(stranger.list_indexes().await.expect("lists"), []);
        assert!(copied.is_err(), "after {requests}");
        failures += u32::from(!matches!(copied, Err(Error::DatabaseExists { .. })));
        cluster.client().delete_database("copy").await.expect("deletes");
    }
    assert!(failures > 3, "the copy was replaced while it was filled {failures} times");
}

/// A network on which another client takes the name `copy` before one of the requests.
#[derive(Debug)]
struct Replacing {
    inner: Arc<dyn Transport>,
    stranger: Client,
    /// How many requests come before that one.
    left: AtomicI64,
}

impl Transport for Replacing {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let to = to.clone();
        Box::pin(async move {
            // A snapshot ends with a message that the copy does not wait for.
            let is_awaited = !matches!(
                Framed::from_frame(&message.body),
                Ok(ShardRequest::Transaction(request))
                    if matches!(*request, TransactionRequest::Unpin { .. })
            );
            if is_awaited && self.left.fetch_sub(1, Ordering::Relaxed) == 0 {
                let _deleted_or_missing = self.stranger.delete_database("copy").await;
                let own = self.stranger.create_database("copy").await.expect("creates");
                own.insert_one(&json!({"_id": "a"})).await.expect("inserts");
            }
            self.inner.call(&to, message).await
        })
    }
}
