//! Proves that a change applies only to the document that was read, also if its id is deleted and
//! inserted again, that other writers do not starve it, and that its errors are linearizable.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join, join_all};
use psdb_core::internal::raft::Role;
use psdb_core::{Cluster, Database, Document, DocumentId, Error, Outcome, ShardId, Stored};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::outcomes::one_and_one;
use crate::support::writers::DELAY;
use crate::three_and_three;

const COUNT: &str = "lambda d: {'n': d['n'] + 1}";

#[derive(Serialize, Deserialize)]
struct Seat {
    owner: String,
}

async fn read(database: &Database, id: &DocumentId) -> Document {
    database.get(id).await.expect("reads").expect("is there")
}

/// Three replicas of one shard, with an empty database.
async fn replicated(seed: u64) -> (Cluster, Database) {
    let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    (cluster, notes)
}

/// The clock is paused. Several insertions therefore have the same millisecond.
#[tokio::test(start_paused = true)]
async fn a_document_that_is_inserted_again_has_version_1_and_another_time() {
    let cluster = one_and_one(3_001).await;
    let notes = cluster.client().database("notes");
    let id = DocumentId::from("a");

    let mut times = BTreeSet::new();
    for round in 0..30 {
        notes.insert_one(&json!({"_id": "a"})).await.expect("inserts");
        let note = read(&notes, &id).await;
        assert_eq!(note.version(), 1);
        assert!(times.insert(note.created_at()), "round {round}: {note}");

        match round % 3 {
            0 => notes.delete_one(&id).await.map(drop),
            1 => notes.delete_many("lambda d: True").await.map(drop),
            _ => notes.find_one_and_delete("lambda d: True").await.map(drop),
        }
        .expect("deletes");
    }
}

/// Every form of a condition refuses the successor of the document, and accepts the document.
#[tokio::test(start_paused = true)]
async fn a_condition_tells_a_document_from_its_successor() {
    let cluster = one_and_one(3_002).await;
    let seats = cluster.client().database("notes");
    let typed = seats.typed::<Stored<Seat>>();
    let id = DocumentId::from("a");

    seats.insert_one(&json!({"_id": "a", "owner": "first", "n": 0})).await.expect("inserts");
    let first = read(&seats, &id).await;
    let first_typed = typed.get(&id).await.expect("reads").expect("is there");
    seats.delete_one(&id).await.expect("deletes");
    seats.insert_one(&json!({"_id": "a", "owner": "second", "n": 0})).await.expect("inserts");
    let second = read(&seats, &id).await;

    let (patch, old) = (json!({"n": 5}), first.created_at());
    let refusals = [
        seats.update_one(&id, &patch).if_created_at(old).await.err(),
        seats.update_one(&id, &patch).if_version(1).if_created_at(old).await.err(),
        seats.update_one(&id, COUNT).if_created_at(old).await.err(),
        seats.update_one(&id, COUNT).upsert().if_created_at(old).returning_new().await.err(),
        seats.replace_one(&id, &patch).if_created_at(old).await.err(),
        seats.delete_one(&id).if_created_at(old).await.err(),
        seats.delete_one(&id).if_created_at(old).returning_old().await.err(),
        seats.replace_one(&id, &first).await.err(),
        seats.replace_one(&id, &first).returning_old().await.err(),
        seats.replace_one_json(&id, &first.to_json()).await.err(),
        typed.replace_one(&id, &first_typed).await.err(),
        seats.update_one(&id, &patch).if_version(2).if_created_at(second.created_at()).await.err(),
    ];
    for (at, refusal) in refusals.iter().enumerate() {
        let is_conflict = matches!(refusal, Some(Error::VersionConflict { actual: 1, .. }));
        assert!(is_conflict, "{at}: {refusal:?}");
    }
    assert_eq!(read(&seats, &id).await, second);

    let new = second.created_at();
    seats.replace_one(&id, &second).await.expect("it is this document");
    let second_typed = typed.get(&id).await.expect("reads").expect("is there");
    typed.replace_one(&id, &second_typed).await.expect("it is this document");
    seats.update_one(&id, &patch).if_version(3).if_created_at(new).await.expect("updates");
    seats.update_one(&id, COUNT).if_created_at(new).await.expect("counts");
    assert_eq!(seats.delete_one(&id).if_created_at(new).await.expect("deletes").version, 5);

    let gone = seats.update_one(&id, &patch).if_created_at(new).await;
    assert_eq!(gone, Err(Error::DocumentNotFound { id }));
}

/// Inserts a document of the kind `old`, and then sends its deletion and the insertion of a `new`
/// one at the same time. Returns whether the new one was the last to be written.
async fn succeed(deleter: &Database, inserter: &Database, id: &DocumentId) -> bool {
    let of_kind = |kind: &str| json!({"_id": id.as_str(), "kind": kind});
    let _perhaps_gone = deleter.delete_one(id).await;
    inserter.insert_one(&of_kind("old")).await.expect("inserts");

    let new = of_kind("new");
    match join(async { deleter.delete_one(id).await }, inserter.insert_one(&new)).await {
        (Ok(deleted), Ok(inserted)) => deleted.index < inserted.index,
        (Err(_gone), inserted) => inserted.is_ok(),
        (Ok(_), Err(_exists)) => false,
    }
}

/// Changes are meant for old documents, while writers put new ones of the same version in their
/// place. No new document gets a change that was computed from an old one.
#[tokio::test(start_paused = true)]
async fn a_planned_change_spares_the_successor_of_its_document() {
    const OLD: &str = "lambda d: d['kind'] == 'old'";
    const SAW: &str = "lambda d: {'saw': d['kind']}";
    let (cluster, notes) = replicated(3_003).await;
    cluster.delay(DELAY);
    let ids: Vec<_> = (0..4).map(|n| DocumentId::from(format!("slot-{n}"))).collect();

    for call in ["update_many", "delete_many", "claim", "take_out", "update_one"] {
        let is_over = Cell::new(false);
        let changers = ids.iter().map(async |id| {
            while !is_over.get() {
                let changed = match call {
                    "update_many" => notes.update_many(OLD, SAW).await.map(drop),
                    "delete_many" => notes.delete_many(OLD).await.map(drop),
                    "claim" => notes.find_one_and_update(OLD, SAW).await.map(drop),
                    "take_out" => notes.find_one_and_delete(OLD).await.map(drop),
                    _ => notes.update_one(id, SAW).await.map(drop),
                };
                assert!(
                    matches!(changed, Ok(()) | Err(Error::DocumentNotFound { .. })),
                    "{changed:?}"
                );
                // Without a pause most old documents would have a higher version than the new ones.
                cluster.env().sleep(4 * DELAY).await;
            }
        });

        let writers = ids.iter().map(async |id| {
            let [deleter, inserter] = [(); 2].map(|()| cluster.new_client().database("notes"));
            let mut checked = 0;
            for round in 0.. {
                // A successor is rare, so go on until there were some.
                if round >= 20 && checked >= 3 {
                    break;
                }
                assert!(round < 1_000, "{call}: {id} had only {checked} successors");
                if succeed(&deleter, &inserter, id).await {
                    cluster.env().sleep(4 * DELAY).await;
                    let new = notes.get(id).await.expect("reads");
                    let new = new.unwrap_or_else(|| panic!("{call} has deleted the new {id}"));
                    assert_ne!(new.get("saw"), Some("old".into()), "{call}: {new}");
                    checked += 1;
                }
            }
        });
        let writers = async {
            join_all(writers).await;
            is_over.set(true);
        };

        join(writers, join_all(changers)).await;
    }
}

/// Sixteen clients keep writing one document, and the cache holds nothing. Computed changes of the
/// document still end soon, and none is left out.
#[tokio::test(start_paused = true)]
async fn changes_of_a_busy_document_finish() {
    let cluster = three_and_three(3_004).shards(1).cache_bytes(1).start().await.expect("starts");
    let pages = cluster.client().create_database("pages").await.expect("creates");
    pages.insert_all(vec![json!({"text": "x".repeat(1_000)}); 100]).await.expect("inserts");
    let id = pages.insert_one(&json!({"n": 0})).await.expect("inserts").id;
    cluster.delay(DELAY);

    let is_over = Cell::new(false);
    let writers = (0..16).map(async |writer| {
        let pages = cluster.new_client().database("pages");
        while !is_over.get() {
            match pages.update_one(&id, &json!({"seen": writer})).await {
                Ok(_) | Err(Error::DocumentNotFound { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    });
    let changes = async {
        let pages = cluster.new_client().with_timeout(Duration::from_secs(1)).database("pages");
        for _ in 0..5 {
            pages.update_one(&id, COUNT).await.expect("counts");
            let done = pages.update_many("lambda d: 'n' in d", COUNT).await.expect("counts");
            assert_eq!((done.matched, done.modified), (1, 1));
        }
        let page = read(&pages, &id).await;
        assert_eq!(page.get("n"), Some(10.into()));
        assert!(page.version() > 50, "the document was not busy: {page}");

        let done = pages.delete_many("lambda d: 'n' in d").await.expect("deletes");
        assert_eq!((done.matched, done.deleted), (1, 1));
        is_over.set(true);
    };
    join(join_all(writers), changes).await;
}

/// A read that begins after a conflict sees the version that the conflict names, or a later one.
#[tokio::test(start_paused = true)]
async fn a_conflict_names_a_version_that_can_be_read() {
    let (cluster, notes) = replicated(3_005).await;
    let id = notes.insert_one(&json!({"n": 0})).await.expect("inserts").id;
    cluster.delay(DELAY);

    let is_over = Cell::new(false);
    let counters = (0..4).map(async |_| {
        let notes = cluster.new_client().database("notes");
        while !is_over.get() {
            notes.update_one(&id, COUNT).await.expect("counts");
        }
    });
    let observer = async {
        for _ in 0..60 {
            let refused = notes.update_one(&id, COUNT).if_version(999_999).await;
            let Err(Error::VersionConflict { actual, .. }) = refused else { panic!("{refused:?}") };
            let version = read(&notes, &id).await.version();
            assert!(version >= actual, "a conflict with version {actual}, then version {version}");
        }
        is_over.set(true);
    };
    join(join_all(counters), observer).await;
}

/// A leader is cut off from its followers, so it commits nothing. It gets each change several
/// times. The first would make the others fail, but it is never written, and so none is refused.
#[tokio::test(start_paused = true)]
async fn no_change_is_refused_because_of_one_that_is_not_written() {
    for call in ["conflict", "not_found", "raised", "no_match"] {
        let (cluster, notes) = replicated(3_006).await;
        let id = notes.insert_one(&json!({"n": 0})).await.expect("inserts").id;
        let hasty = cluster.client().with_timeout(Duration::from_millis(300)).database("notes");

        // A replica that has not started yet would be on neither side.
        cluster.settle(Duration::from_secs(30)).await.expect("settles");
        let statuses = cluster.shard_status(ShardId(0)).await;
        let (leader, followers): (Vec<&str>, Vec<&str>) = statuses
            .keys()
            .map(String::as_str)
            .partition(|name| statuses[*name].role == Role::Leader);
        assert_eq!(leader.len(), 1);
        cluster.partition(&leader, &followers);

        let attempts = (0..4).map(async |_| match call {
            "conflict" => hasty.update_one(&id, COUNT).if_version(1).await.map(drop),
            "not_found" => hasty.delete_one(&id).returning_old().await.map(drop),
            "raised" => hasty.update_one(&id, "lambda d: {'n': 1 // (1 - d['n'])}").await.map(drop),
            _ => hasty.find_one_and_update("lambda d: d['n'] == 0", COUNT).await.map(drop),
        });
        for answer in join_all(attempts).await {
            assert!(answer.as_ref().is_err_and(Error::is_unavailable), "{call}: {answer:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unset_goes_through_an_array_by_index_or_is_refused() {
    let cluster = one_and_one(3_007).await;
    let notes = cluster.client().database("notes");
    let cards = json!([{"pin": 1, "bank": "a"}, {"pin": 2}, [{"pin": 3}]]);
    let note = json!({"cards": cards, "by": {"0": 1, "1": 2}});
    let id = notes.insert_one(&note).await.expect("inserts").id;

    for path in
        ["cards.pin", "cards.-1.pin", "cards.0", "cards.2.0", "cards.2.pin", "_id", "_version"]
    {
        let refusals = [
            notes.update_one(&id, &json!({"n": 1})).unset(path).await.err(),
            notes.find_one_and_update("lambda d: True", &json!({"n": 1})).unset(path).await.err(),
        ];
        for refusal in refusals {
            let Some(error @ Error::InvalidRequest { .. }) = refusal else {
                panic!("{path}: {refusal:?}")
            };
            assert_eq!(error.outcome(), Outcome::NotApplied);
        }
    }
    assert_eq!(read(&notes, &id).await.version(), 1);

    let mut update = notes.update_one(&id, &json!({}));
    for path in ["cards.0.pin", "cards.2.0.pin", "cards.9.pin", "by.0"] {
        update = update.unset(path);
    }
    let left: serde_json::Value =
        update.returning_new().await.expect("updates").deserialize().expect("JSON");
    assert_eq!(left["cards"], json!([{"bank": "a"}, {"pin": 2}, [{}]]));
    assert_eq!(left["by"], json!({"1": 2}));
}

/// As texts the indexes have another order than as numbers.
#[tokio::test(start_paused = true)]
async fn one_update_removes_thousands_of_paths() {
    const CARDS: usize = 10_000;
    let cluster = one_and_one(3_008).await;
    let notes = cluster.client().database("notes");
    let note = json!({"cards": vec![json!({"pin": 1}); CARDS]});
    let id = notes.insert_one(&note).await.expect("inserts").id;

    let mut update = notes.update_one(&id, &json!({}));
    for n in (0..CARDS).step_by(2) {
        update = update.unset(format!("cards.{n}.pin"));
    }
    let left: serde_json::Value =
        update.returning_new().await.expect("updates").deserialize().expect("JSON");
    for n in 0..CARDS {
        assert_eq!(left["cards"][n], if n % 2 == 0 { json!({}) } else { json!({"pin": 1}) }, "{n}");
    }
}
