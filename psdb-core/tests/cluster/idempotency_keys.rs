//! Proves that an idempotency key belongs to its user, and that of a write of documents also to its
//! database: the same key elsewhere is another write, and a retry is still applied once. Within its
//! scope a key names one write.

use std::time::Duration;

use psdb_core::client::NamedRequest;
use psdb_core::protocol::UserKey;
use psdb_core::query::lambda;
use psdb_core::{Client, Cluster, Database, Document, DocumentId, Error, Outcome, Result};
use serde_json::json;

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
        "insert_many" => database.insert_many([new]).await?.remove(0).map(drop),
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
                let Err(error @ Error::InvalidRequest { .. }) = refused else {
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
            assert!(matches!(refused, Err(Error::InvalidRequest { .. })), "{call}: {refused:?}");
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
