//! Proves what a migration to another cluster takes along, what each side refuses in each phase,
//! and that it can be undone.
//!
//! **See also:** the simulation's workload `migration`, which adds concurrent clients and faults.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::client::{EventKind, Expiry, Migration, MigrationPhase, NamedRequest, Retention};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::env::{Env, SimDisk};
use psdb_core::{Client, Cluster, Database, Document, DocumentId, Error, Outcome, Transaction};
use serde_json::json;

use crate::support::writers::DELAY;
use crate::{eventually, restart_everything, three_and_three};

const ADDRESS: &str = "psdbs://db1:50050";
const COUNT_UP: &str = "lambda d: {'visits': d['visits'] + 1}";

/// An embedded database with `users` and `notes`, and an empty cluster.
struct Sides {
    old: Cluster,
    new: Cluster,
    users: Database,
    migration: Migration,
}

async fn sides(count: u64) -> Sides {
    let old = Cluster::open_in(Env::simulated(2, SimDisk::new()), "/old").await.expect("opens");
    let new = three_and_three(1).start().await.expect("starts");
    let users = old.client().create_database("users").unique("email").await.expect("creates");
    old.client().create_database("notes").await.expect("creates");
    let all =
        (0..count).map(|n| json!({"_id": user(n), "email": format!("{n}@a.org"), "visits": 0}));
    users.insert_many(all).await.expect("inserts");
    let migration = old.client().migration_to(&new.client(), ADDRESS);
    Sides { old, new, users, migration }
}

impl Sides {
    fn copy(&self) -> Database {
        self.new.client().database("users")
    }

    fn of(&self, names: &[&str]) -> Migration {
        self.old.client().migration_to(&self.new.client(), ADDRESS).databases(names.iter().copied())
    }

    /// Drops a call as soon as all sources are in this phase.
    async fn interrupt_in(&self, phase: MigrationPhase, call: impl Future<Output: Debug>) {
        let is_reached = async {
            while !phases(self.old.client()).await.iter().all(|it| *it == phase) {
                self.new.env().sleep(DELAY / 4).await;
            }
        };
        tokio::select! {
            biased;
            () = is_reached => {}
            ended = call => panic!("it has ended: {ended:?}"),
        }
    }

    async fn assert_equal(&self) {
        assert_eq!(documents(&self.copy()).await, documents(&self.users).await);
    }
}

fn user(n: u64) -> DocumentId {
    format!("u{n:05}").into()
}

async fn documents(database: &Database) -> Vec<Document> {
    database.find_all().await.expect("finds").try_collect().await.expect("reads")
}

async fn phases(client: Client) -> Vec<MigrationPhase> {
    client.migrations().await.expect("lists").iter().map(|it| it.phase).collect()
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, words: &str) {
    let error = result.expect_err(words);
    assert!(error.to_string().contains(words), "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
}

#[tokio::test(start_paused = true)]
async fn documents_and_definitions_come_along() {
    let sides = sides(3_000).await;
    let (users, copy) = (&sides.users, sides.copy());
    users.set_rule("counted", "lambda d: d['visits'] >= 0").await.expect("sets it");
    users.set_expiry(Expiry::at("expires")).await.expect("sets it");
    users.enable_feed(Retention::default()).await.expect("enables");
    let token = users.feed_token().await.expect("has one");
    assert_eq!(sides.migration.copy().await.expect("copies").documents, 3_000);
    sides.assert_equal().await;

    // A unique value changes its owner, and the definitions change too.
    users.update_one(&user(1), &json!({"email": "free"})).await.expect("updates");
    users.update_one(&user(2), &json!({"email": "1@a.org"})).await.expect("updates");
    users.delete_one(&user(3)).await.expect("deletes");
    users.create_index("visits").await.expect("creates");
    users.set_deny_full_scan(true).await.expect("sets it");
    sides.old.client().create_database("later").await.expect("creates");
    let expected = documents(users).await;
    let done = sides.migration.switch().await.expect("switches");
    assert_eq!(
        (done.databases, done.documents),
        (["later", "notes", "users"].map(String::from).into(), 2_999)
    );

    restart_everything(&sides.new).await;
    assert_eq!(documents(&copy).await, expected);
    assert_eq!(copy.constraints().await, users.constraints().await);
    let (old, new) = (
        sides.old.client().get_database("users").await,
        sides.new.client().get_database("users").await,
    );
    assert_eq!(
        old.map(|it| (it.indexes, it.deny_full_scan)),
        new.map(|it| (it.indexes, it.deny_full_scan))
    );
    let owner = copy.get_by("email", "1@a.org").await.expect("reads").expect("it is taken");
    assert_eq!(owner.id(), &user(2));
    let twice = copy.insert_one(&json!({"email": "9@a.org", "visits": 0})).await;
    assert!(matches!(twice, Err(Error::UniqueViolation { .. })), "{twice:?}");

    // The feed is a new one, and a database that had none gets none.
    assert!(matches!(copy.watch().after(token).await, Err(Error::FeedGap { .. })));
    let mut feed = copy.watch().await.expect("watches");
    copy.insert_one(&json!({"email": "3@a.org", "visits": 0})).await.expect("its owner is gone");
    assert_eq!(
        feed.next().await.expect("goes on").expect("reads").events[0].kind,
        EventKind::Insert
    );
    assert_eq!(sides.new.client().database("notes").feed_info().await, Ok(None));
    assert_eq!(phases(sides.new.client()).await, []);
    check_trees(&sides.new).await.expect("every index has the entries of its documents");
}

#[tokio::test(start_paused = true)]
async fn only_one_side_accepts_changes() {
    let sides = sides(3).await;
    let (old, users, copy) = (sides.old.client(), &sides.users, sides.copy());
    let key = |is_retry| old.named(NamedRequest::new("visit", is_retry).expect("it is valid"));
    let first = key(false).database("users").update_one(&user(0), COUNT_UP).await;
    sides.of(&["users"]).copy().await.expect("copies");

    let waits = "waits for 'migrate switch'";
    assert_refused(copy.insert_one(&json!({"email": "new"})).await, waits);
    assert_refused(copy.delete_one(&user(0)).await, waits);
    assert_refused(copy.create_index("visits").await, waits);
    assert_refused(copy.reshard(3).await, waits);
    assert_refused(sides.new.client().clear_database("users").await, waits);
    assert_refused(users.create_index("visits").unique().await, "it is being migrated");
    assert_refused(users.drop_index("email").await, "it is being migrated");

    let expected = documents(users).await;
    assert_eq!(sides.migration.switch().await.expect("switches").staying, ["notes"]);
    let notes_of_a_user = |tx: Transaction| async move {
        tx.database("users").get(&user(0)).await?;
        tx.database("notes").insert_one(&json!({})).await.map(drop)
    };
    for refused in [
        users.insert_one(&json!({"email": "new"})).await.map(drop),
        users.update_one(&user(0), COUNT_UP).await.map(drop),
        users.update_many("lambda d: True", COUNT_UP).await.map(drop),
        users.delete_one(&user(0)).await.map(drop),
        users.create_index("visits").await.map(drop),
        users.set_expiry(Expiry::at("expires")).await.map(drop),
        users.reshard(3).await,
        old.clear_database("users").await.map(drop),
        old.transaction(notes_of_a_user).await,
    ] {
        let refusal = refused.expect_err("it has moved");
        assert_eq!(
            (refusal.new_address(), refusal.outcome()),
            (Some(ADDRESS), Outcome::NotApplied),
            "{refusal}"
        );
    }
    assert_eq!(key(true).database("users").update_one(&user(0), COUNT_UP).await, first);
    old.database("notes").insert_one(&json!({})).await.expect("it has stayed");
    assert_eq!(documents(&copy).await, expected);

    copy.update_one(&user(0), COUNT_UP).await.expect("updates");
    assert_refused(sides.migration.switch().await, "complete already for database 'users'");
    assert_refused(sides.of(&["notes"]).switch().await, "'notes' is in no migration");
    assert_eq!(copy.get(&user(0)).await.expect("reads").map(|it| it.version()), Some(3));
    assert_refused(sides.of(&["users"]).copy().await, "has moved already");

    // The source does not bring back what the target has deleted, and no undo is guessed.
    sides.new.client().delete_database("users").await.expect("deletes");
    assert_refused(sides.of(&["users"]).switch().await, "it is complete already");
    sides.migration.copy().await.expect("copies the notes");
    assert_refused(old.force_undo_migration(&[]).await, "there are several migrations");
}

/// An embedded source has the fast paths, and a cluster has lookups and stale reads.
#[tokio::test(start_paused = true)]
async fn no_read_returns_the_documents_of_a_database_that_has_moved() {
    let embedded = Cluster::memory().await.expect("starts");
    for source in [embedded, three_and_three(4).start().await.expect("starts")] {
        let old = source.client();
        let users = old.create_database("users").shards(2).unique("email").await.expect("creates");
        let all = (0..6_000).map(|n| json!({"_id": user(n), "email": format!("{n}@a.org")}));
        users.insert_all(all).await.expect("inserts");
        users.enable_feed(Retention::default()).await.expect("enables");
        let token = users.feed_token().await.expect("has one");
        let notes = old.create_database("notes").await.expect("creates");
        let target = Cluster::memory().await.expect("starts").client();
        let migration = old.migration_to(&target, ADDRESS).databases(["users"]);
        migration.copy().await.expect("copies");

        let cursor = users.find_all().await.expect("finds");
        let mut watcher = users.watch().await.expect("watches");
        let snapshot = old.snapshot(["users"]).await.expect("takes one");
        migration.switch().await.expect("switches");

        let one = "lambda d: d['email'] == '7@a.org'";
        let stale = users.stale_ok(Duration::from_millis(1));
        source.env().sleep(Duration::from_secs(1)).await;
        let read = |tx: Transaction| async move { tx.database("users").get(&user(0)).await };
        let watched = async {
            loop {
                watcher.next().await.expect("it ends with an error")?;
            }
        };
        for (path, refused) in [
            ("get", users.get(&user(0)).await.map(drop)),
            ("get_many", users.get_many(&[user(0), user(1)]).await.map(drop)),
            ("get_by", users.get_by("email", "7@a.org").await.map(drop)),
            ("a free value", users.get_by("email", "free").await.map(drop)),
            ("lookup", users.find(one).await.map(drop)),
            ("scan", users.find_all().await.map(drop)),
            ("count", users.count(one).await.map(drop)),
            ("count_all", users.count_all().await.map(drop)),
            ("pipeline", users.pipeline().filter(one).await.map(drop)),
            ("stale", stale.get(&user(0)).await.map(drop)),
            ("transaction", old.transaction(read).await.map(drop)),
            ("open cursor", cursor.try_collect().await.map(|_: Vec<Document>| ())),
            ("open snapshot", snapshot.database("users").get(&user(0)).await.map(drop)),
            ("open watcher", watched.await),
            ("watch", users.watch().await.map(drop)),
            ("watch after", users.watch().after(token).await.map(drop)),
        ] {
            let refusal = refused.expect_err(path);
            assert_eq!(refusal.new_address(), Some(ADDRESS), "{path}: {refusal}");
        }
        assert_eq!(notes.count_all().await.expect("it has stayed").count, 0);
        assert_eq!(old.list_databases().await.expect("lists")[1].documents, 6_000);

        migration.undo().await.expect("undoes");
        assert_eq!(users.count_all().await.expect("it is back").count, 6_000);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_in_the_feed_starts_the_copy_over() {
    let sides = sides(50).await;
    let (old, users) = (sides.old.client(), &sides.users);
    for cause in 0..3 {
        sides.migration.copy().await.expect("copies");
        users.delete_one(&user(cause)).await.expect("deletes");
        match cause {
            0 => users.reshard(3).await.expect("reshards"),
            1 => users.disable_feed().await.expect("disables"),
            _ => drop(old.clear_database("users").await.expect("clears")),
        }
        users.insert_one(&json!({"email": format!("{cause}@a.org")})).await.expect("inserts");
        sides.migration.copy().await.expect("copies again");
        sides.assert_equal().await;
    }
    sides.migration.switch().await.expect("switches");
    sides.copy().insert_one(&json!({"email": "7@a.org"})).await.expect("its owner is gone");
}

#[tokio::test(start_paused = true)]
async fn documents_expire_only_where_writes_are_accepted() {
    let sides = sides(3).await;
    let expiry = Expiry::after("_updated_at", Duration::from_secs(30));
    sides.users.set_expiry(expiry).await.expect("sets it");
    sides.migration.copy().await.expect("copies");
    sides.new.env().sleep(Duration::from_secs(20)).await;
    sides.users.update_one(&user(0), COUNT_UP).await.expect("updates");
    sides.new.env().sleep(Duration::from_secs(20)).await;
    assert_eq!(documents(&sides.copy()).await.len(), 3);

    assert_eq!(sides.migration.switch().await.expect("switches").documents, 1);
    sides.new.env().sleep(Duration::from_secs(20)).await;
    let is_empty = || async { documents(&sides.copy()).await.is_empty() };
    eventually(&sides.new, "the last one expires", is_empty).await;
    assert_eq!(sides.users.stats().await.expect("it has a size").documents, 1);
}

#[tokio::test(start_paused = true)]
async fn an_undo_loses_no_write_unless_it_is_forced() {
    let sides = sides(3).await;
    let (old, new, users) = (sides.old.client(), sides.new.client(), &sides.users);
    for switches in [false, true] {
        sides.migration.copy().await.expect("copies");
        if switches {
            sides.migration.switch().await.expect("switches");
        }
        assert_eq!(sides.of(&["notes"]).undo().await.expect("undoes"), ["notes", "users"]);
        assert_eq!(new.database_names().await.expect("lists"), []);
        assert_eq!((phases(old.clone()).await, users.feed_info().await), (Vec::new(), Ok(None)));
        users.update_one(&user(0), COUNT_UP).await.expect("updates");
    }

    sides.migration.copy().await.expect("copies");
    users.enable_feed(Retention::default()).await.expect("the application wants it now");
    sides.migration.switch().await.expect("switches");
    sides.copy().create_index("visits").await.expect("creates");
    assert_refused(sides.migration.undo().await, "'users' has changed in the target");
    sides.copy().drop_index("visits").await.expect("drops");
    sides.copy().update_one(&user(1), COUNT_UP).await.expect("updates");
    assert_refused(sides.migration.undo().await, "'users' has changed in the target");
    assert_eq!(phases(old.clone()).await, [MigrationPhase::Moved; 2]);
    sides.copy().update_one(&user(1), COUNT_UP).await.expect("it still accepts writes");

    // It may have moved on to a third cluster, with these writes.
    new.delete_database("users").await.expect("deletes");
    assert_refused(sides.migration.undo().await, "'users' was deleted in the target");
    assert_eq!(phases(old.clone()).await, [MigrationPhase::Moved; 2]);

    assert_eq!(old.force_undo_migration(&[]).await.expect("undoes"), ["notes", "users"]);
    assert_eq!(users.update_one(&user(1), COUNT_UP).await.expect("updates").version, 2);
    assert!(users.feed_info().await.expect("asks").is_some());
}

#[tokio::test(start_paused = true)]
async fn an_undo_knows_its_copy_from_another_database_of_that_name() {
    let sides = sides(3).await;
    let new = sides.new.client();
    for reshards in [true, false] {
        sides.migration.copy().await.expect("copies");
        sides.migration.switch().await.expect("switches");
        if reshards {
            sides.copy().reshard(3).await.expect("reshards");
            sides.migration.undo().await.expect("it is still the copy");
        }
    }

    new.delete_database("notes").await.expect("deletes");
    let other = new.create_database("notes").await.expect("it is as empty as the copy");
    assert_refused(sides.migration.undo().await, "'notes' was deleted in the target");
    other.insert_one(&json!({})).await.expect("it is left alone");
    sides.copy().update_one(&user(0), COUNT_UP).await.expect("it still accepts writes");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_undo_accepts_only_its_own_deletions() {
    for (phase, is_undone) in [(MigrationPhase::Returning, false), (MigrationPhase::Returned, true)]
    {
        let sides = sides(3).await;
        sides.new.delay(DELAY);
        sides.migration.copy().await.expect("copies");
        sides.migration.switch().await.expect("switches");
        sides.interrupt_in(phase, sides.migration.undo()).await;

        sides.new.client().delete_database("users").await.expect("deletes");
        assert_eq!(sides.migration.undo().await.is_ok(), is_undone);
        assert_eq!(sides.users.update_one(&user(0), COUNT_UP).await.is_ok(), is_undone);
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_switch_keeps_its_source_until_it_is_repeated() {
    let sides = sides(3).await;
    let old = sides.old.client();
    let expected = documents(&sides.users).await;
    sides.new.delay(DELAY);
    sides.migration.copy().await.expect("copies");
    sides.interrupt_in(MigrationPhase::Committed, sides.migration.switch()).await;

    assert_refused(old.delete_database("users").await, "its switch is not complete");
    assert_refused(sides.migration.copy().await, "is not complete; repeat that");
    sides.migration.switch().await.expect("continues");
    assert_eq!(documents(&sides.copy()).await, expected);
    old.delete_database("users").await.expect("deletes");
    sides.copy().update_one(&user(0), COUNT_UP).await.expect("updates");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_switch_ends_only_at_its_copy() {
    let sides = sides(3).await;
    let new = sides.new.client();
    sides.new.delay(DELAY);
    sides.migration.copy().await.expect("copies");
    sides.interrupt_in(MigrationPhase::Committed, sides.migration.switch()).await;

    // The source cannot know whether the deleted copy has accepted writes.
    new.delete_database("users").await.expect("deletes");
    assert_refused(sides.migration.switch().await, "'users' was deleted in the target");
    new.create_database("users").await.expect("creates");
    assert_refused(sides.migration.switch().await, "'users' was deleted in the target");
    assert_refused(sides.migration.undo().await, "'users' was deleted in the target");
    assert_eq!(phases(sides.old.client()).await, [MigrationPhase::Committed; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_mistake_changes_nothing() {
    let sides = sides(3).await;
    let (old, new) = (sides.old.client(), sides.new.client());
    new.create_database("users").await.expect("creates");
    assert_refused(sides.migration.copy().await, "the target has another database of this name");
    assert_refused(sides.of(&["nothing"]).copy().await, "'nothing' does not exist");
    assert_refused(sides.of(&["notes"]).shards(99).copy().await, "as many as the cluster has");
    assert_refused(old.migration_to(&old, ADDRESS).copy().await, "the same cluster");
    assert_refused(old.migration_to(&new, "a\nb").copy().await, "no control characters");
    assert_refused(sides.migration.switch().await, "no database is in a migration");
    assert_refused(sides.migration.undo().await, "no database is in a migration");
    assert_eq!(phases(old.clone()).await, []);

    new.delete_database("users").await.expect("deletes");
    for name in ["users", "notes"] {
        sides.of(&[name]).copy().await.expect("copies");
    }
    assert_refused(sides.migration.switch().await, "there are several migrations");
    let third = Cluster::memory().await.expect("starts").client();
    assert_refused(old.migration_to(&third, ADDRESS).copy().await, "in another migration");
    new.delete_database("notes").await.expect("deletes");
    assert_refused(sides.of(&["notes"]).switch().await, "the target has no copy");
    assert_eq!(phases(old).await, [MigrationPhase::Leaving; 2]);
}

#[tokio::test(start_paused = true)]
async fn backups_have_no_marks_no_unfinished_copies_and_nothing_that_has_moved() {
    let sides = sides(3).await;
    let disk = Arc::new(SimDisk::new());
    sides.migration.copy().await.expect("copies");
    let of_target = sides.new.client().backup_to("/new").on_disk(disk.clone()).await;
    assert_eq!(of_target.expect("saves").databases, 0);

    let save = || sides.old.client().backup_to("/old").on_disk(disk.clone());
    assert_eq!(save().await.expect("saves").databases, 2);
    sides.migration.switch().await.expect("switches");
    sides.old.client().create_database("later").await.expect("creates");
    let after = save().await.expect("saves");
    assert_eq!((after.databases, after.documents), (1, 0));
    assert_eq!(after.moved_databases, ["notes", "users"]);

    let restored = Cluster::memory().await.expect("starts").client();
    restored.restore_from("/old").number(1).on_disk(disk).await.expect("restores");
    let users = restored.database("users");
    users.update_one(&user(0), COUNT_UP).await.expect("it accepts writes");
    assert_eq!(users.feed_info().await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn fencing_tokens_continue_above_those_of_the_source() {
    let sides = sides(0).await;
    let token = async |cluster: &Cluster| {
        let lock = cluster.client().lock("users/import");
        let lease = lock.acquire().await.expect("it is free");
        let token = lease.token();
        lease.release().await.expect("releases");
        token
    };
    token(&sides.old).await;
    let last = token(&sides.old).await;
    sides.migration.copy().await.expect("copies");
    sides.migration.switch().await.expect("switches");
    assert!(token(&sides.new).await > last);
}
