//! Proves that a backup of a running cluster can be restored into any other one, whatever happens
//! meanwhile, and that a damaged or foreign one is refused.
//!
//! **See also:** `unfinished` for restores that are not complete, `overlapping` for those that meet
//! another call, `constraints` for unique indexes, rules and expiry, `tokens` for fencing tokens,
//! `pruning` for the removal of old backups.

mod constraints;
mod overlapping;
mod pruning;
mod tokens;
mod unfinished;

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use psdb_core::client::{Backup, FeedPlace, IndexDefinition, Restore, Retention, UsersLeftOut};
use psdb_core::env::{Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::protocol::{AccessChange, AccessRules, Hidden, Right};
use psdb_core::{Cluster, Document, Error};
use serde_json::json;
use tokio::sync::watch;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, restart_everything, three_and_three};

const DIRECTORY: &str = "/backup";

/// What a database has: its documents with versions and times, its indexes and its setting.
#[derive(Debug, PartialEq)]
struct Content {
    documents: Vec<String>,
    indexes: Vec<IndexDefinition>,
    deny_full_scan: bool,
}

async fn content(cluster: &Cluster) -> BTreeMap<String, Content> {
    let mut all = BTreeMap::new();
    for summary in cluster.client().list_databases().await.expect("lists") {
        let found = cluster.client().database(&summary.info.name).find_all().await.expect("finds");
        let documents: Vec<Document> = found.try_collect().await.expect("reads");
        let content = Content {
            documents: documents.iter().map(Document::to_json).collect(),
            indexes: summary.info.indexes,
            deny_full_scan: summary.info.deny_full_scan,
        };
        all.insert(summary.info.name, content);
    }
    all
}

fn backup(cluster: &Cluster, disk: &SimDisk) -> Backup {
    cluster.backup_to(DIRECTORY).on_disk(Arc::new(disk.clone()))
}

fn restore(cluster: &Cluster, disk: &SimDisk) -> Restore {
    cluster.restore_from(DIRECTORY).on_disk(Arc::new(disk.clone()))
}

/// An embedded database with a few documents.
async fn small() -> Cluster {
    let cluster = Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").index("n").await.expect("creates");
    let documents = (0..30).map(|n| json!({"_id": format!("{n:02}"), "n": n}));
    notes.insert_many(documents).await.expect("inserts");
    cluster
}

/// Inserts documents that need several answers of each shard.
async fn insert_large(cluster: &Cluster) {
    let notes = cluster.client().create_database("notes").shards(4).await.expect("creates");
    for batch in 0..10 {
        let text = "x".repeat(40_000);
        let large = (0..40).map(|n| json!({"_id": format!("{batch}-{n}"), "text": text}));
        notes.insert_many(large).await.expect("inserts each");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_chooses_the_shards_or_says_that_there_are_few() {
    let (embedded, disk) = (small().await, SimDisk::new());
    backup(&embedded, &disk).await.expect("saves");
    let cluster = three_and_three(899).shards(16).start().await.expect("starts");
    let client = cluster.client();
    for shards in [0, 17] {
        let refused = restore(&cluster, &disk).shards(shards).await.expect_err("impossible");
        assert!(refused.to_string().contains("1 to 16 shards"), "{refused}");
    }

    let kept = restore(&cluster, &disk).await.expect("restores");
    assert_eq!((kept.with_fewer_shards, kept.default_shards), (vec![("notes".into(), 1)], 4));
    client.delete_database("notes").await.expect("deletes");

    let spread = restore(&cluster, &disk).shards(8).await.expect("restores");
    assert_eq!(spread.with_fewer_shards, []);
    assert_eq!(client.get_database("notes").await.expect("exists").shards.len(), 8);
    assert_eq!(content(&cluster).await, content(&embedded).await);
}

#[tokio::test(start_paused = true)]
async fn a_restore_passes_over_a_lost_manifest_only_with_a_number() {
    let (cluster, disk) = (small().await, SimDisk::new());
    backup(&cluster, &disk).await.expect("saves");
    cluster.client().database("notes").insert_one(&json!({})).await.expect("inserts");
    backup(&cluster, &disk).await.expect("saves");
    disk.remove(&Path::new(DIRECTORY).join("backup-000002.psdb")).expect("removes");

    let empty = Cluster::memory().await.expect("opens");
    assert_asks_for_backup_1(restore(&empty, &disk).await);
    assert_eq!(content(&empty).await, BTreeMap::new());
    assert_eq!(restore(&empty, &disk).number(1).await.expect("restores").documents, 30);

    tokio::time::resume();
    let verify = || Cluster::verify_backup(DIRECTORY).on_disk(Arc::new(disk.clone()));
    assert_asks_for_backup_1(verify().await);
    assert_eq!(verify().number(1).await.expect("it is sound").number, 1);
}

#[track_caller]
fn assert_asks_for_backup_1(result: Result<impl std::fmt::Debug, Error>) {
    let Err(Error::InvalidRequest { reason }) = result else { panic!("{result:?}") };
    assert!(reason.contains("backup 2 is not complete") && reason.contains("number=1"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn the_next_backup_is_the_newest_after_several_manifests_were_lost() {
    let (cluster, disk) = (small().await, SimDisk::new());
    for _ in 0..3 {
        cluster.client().database("notes").insert_one(&json!({})).await.expect("inserts");
        backup(&cluster, &disk).await.expect("saves");
    }
    for name in ["backup-000002.psdb", "backup-000003.psdb"] {
        disk.remove(&Path::new(DIRECTORY).join(name)).expect("removes");
    }
    assert_eq!(backup(&cluster, &disk).await.expect("saves").number, 3);
    assert_restorable(&cluster, &disk, "after lost manifests").await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_manifest_is_noticed_although_its_backup_has_written_no_documents() {
    let (cluster, disk) = (small().await, SimDisk::new());
    backup(&cluster, &disk).await.expect("saves");
    cluster.client().clear_database("notes").await.expect("clears");
    backup(&cluster, &disk).await.expect("saves");
    disk.remove(&Path::new(DIRECTORY).join("backup-000002.psdb")).expect("removes");

    assert_asks_for_backup_1(restore(&Cluster::memory().await.expect("opens"), &disk).await);
}

/// A backup that is written while clients write can be restored into clusters of other sizes, and
/// into an embedded database. All have the same documents, indexes and settings.
#[tokio::test(start_paused = true)]
async fn a_backup_under_writes_is_restored_into_any_size() {
    let cluster = three_and_three(900).shards(8).start().await.expect("starts");
    let client = cluster.client();
    let notes = client.create_database("notes").index("writer").shards(8).await.expect("creates");
    let films = client.create_database("films").index_on(["director", "\"a.b\""]).deny_full_scan();
    let films = films.await.expect("creates");
    client.create_database("empty").await.expect("creates");
    for n in 0..50 {
        let film = films.insert_one(&json!({"director": n % 5, "a.b": n})).await.expect("inserts");
        films.update_one(&film.id, &json!({"seen": true})).await.expect("updates");
    }
    let early = notes.insert_one(&json!({"text": "before the backup"})).await.expect("inserts");

    cluster.delay(DELAY);
    let writers = Writers::start(&cluster, "notes", 4);
    writers.progress(&cluster, 100).await;
    let disk = SimDisk::new();
    let written = backup(&cluster, &disk).await.expect("writes a backup");
    writers.progress(&cluster, 20).await;
    writers.stop().await;
    let late = notes.insert_one(&json!({"text": "after the backup"})).await.expect("inserts");
    assert_eq!((written.number, written.databases), (1, 3));
    assert_eq!(written.spread, Duration::ZERO);

    let smaller = Cluster::builder().masters(1).workers(2).replicas(2).shards(3).seed(901);
    let smaller = smaller.start().await.expect("starts");
    restore(&smaller, &disk).await.expect("restores into fewer shards");
    let larger = Cluster::builder().masters(3).workers(5).replicas(3).shards(32).seed(902);
    let larger = larger.start().await.expect("starts");
    restore(&larger, &disk).await.expect("restores into more shards");
    let embedded = Cluster::memory().await.expect("opens");
    let restored = restore(&embedded, &disk).await.expect("restores into one process");
    assert_eq!(restored.documents, written.documents);

    let found = content(&embedded).await;
    assert_eq!(content(&smaller).await, found);
    assert_eq!(content(&larger).await, found);
    assert_eq!(found.keys().collect::<Vec<_>>(), ["empty", "films", "notes"]);
    assert_eq!(found["films"], content(&cluster).await["films"]);
    assert!(found["notes"].documents.len() > 100, "{}", found["notes"].documents.len());

    let notes = embedded.client().database("notes");
    assert!(notes.get(&early.id).await.expect("reads").is_some());
    assert!(notes.get(&late.id).await.expect("reads").is_none());
    let plan = notes.explain("lambda d: d['writer'] == 1").await.expect("explains").to_string();
    assert!(plan.contains("index"), "{plan}");
}

/// When a worker dies while a backup is written, the new leaders of its shards send the rest.
#[tokio::test(start_paused = true)]
async fn a_backup_survives_the_death_of_a_worker() {
    for worker in ["worker-1", "worker-2", "worker-3"] {
        let cluster = three_and_three(910).start().await.expect("starts");
        insert_large(&cluster).await;
        cluster.settle(TIMEOUT).await.expect("settles");
        cluster.delay(DELAY);

        let disk = SimDisk::new();
        let (begin, mut begun) = watch::channel(false);
        let writing = backup(&cluster, &disk).on_progress(move |_| {
            begin.send_replace(true);
        });
        let crash = async {
            begun.wait_for(|begun| *begun).await.expect("the backup begins");
            cluster.crash(worker).await.expect("exists");
        };
        let (written, ()) = join(writing.into_future(), crash).await;
        assert_eq!(written.expect("goes on without the worker").documents, 400);

        let restored = Cluster::memory().await.expect("opens");
        restore(&restored, &disk).await.expect("restores");
        assert_eq!(content(&restored).await, content(&cluster).await);
    }
}

/// The power may fail at any operation of a backup, and the disk may be full at any write. The next
/// backup continues, and there is never a backup that cannot be restored.
#[tokio::test(start_paused = true)]
async fn a_backup_continues_after_any_failure_of_its_disk() {
    let cluster = small().await;
    let expected = content(&cluster).await;

    // A small backup has two writes, and some more operations.
    for (fault, at_least) in [(Fault::PowerLoss, 5), (Fault::NoSpace, 2)] {
        let mut failures = 0;
        for n in 1.. {
            let disk = SimDisk::with_seed(n);
            disk.create_dir_all(Path::new(DIRECTORY)).expect("creates");
            disk.fail_at(n, fault);
            match backup(&cluster, &disk).await {
                // The fault was planned for a later operation than the last.
                Ok(_) if !disk.is_off() => break,
                Ok(_) => {}
                Err(error) => {
                    assert!(matches!(error, Error::Storage { .. }), "{error}");
                    let has_advice = error.to_string().contains("make room");
                    assert_eq!(has_advice, fault == Fault::NoSpace, "{error}");
                }
            }
            failures += 1;
            disk.power_on();
            disk.clear_faults();

            backup(&cluster, &disk).await.expect("the next one continues");
            let restored = Cluster::memory().await.expect("opens");
            restore(&restored, &disk).await.expect("restores");
            assert_eq!(content(&restored).await, expected, "{fault:?} at operation {n}");
        }
        assert!(failures >= at_least, "only {failures} operations of {fault:?}");
    }
}

/// A second backup in the same directory writes only what has changed, and both can be restored.
#[tokio::test(start_paused = true)]
async fn a_second_backup_writes_only_changes() {
    let cluster = Cluster::memory().await.expect("opens");
    insert_large(&cluster).await;
    let disk = SimDisk::new();
    let first = backup(&cluster, &disk).await.expect("writes everything");
    assert_eq!(first.written_bytes, first.bytes);
    let before = content(&cluster).await;

    let notes = cluster.client().database("notes");
    notes.update_one(&"3-7".into(), &json!({"text": "changed"})).await.expect("updates");
    notes.delete_one(&"5-5".into()).await.expect("deletes");
    let second = backup(&cluster, &disk).await.expect("writes the changes");
    assert_eq!((second.number, second.documents), (2, 399));
    assert!(second.written_bytes < first.bytes / 4, "{second:?} after {first:?}");

    for (number, expected) in [(1, before), (2, content(&cluster).await)] {
        let restored = Cluster::memory().await.expect("opens");
        restore(&restored, &disk).number(number).await.expect("restores");
        assert_eq!(content(&restored).await, expected, "backup {number}");
    }
}

/// A copy and a resharded database have the blocks of their origin under another id.
#[tokio::test(start_paused = true)]
async fn equal_blocks_of_two_databases_are_both_saved() {
    let (cluster, disk) = (Cluster::memory().await.expect("opens"), SimDisk::new());
    let notes = cluster.client().create_database("notes").shards(1).await.expect("creates");
    notes.enable_feed(Retention::default()).await.expect("enables");
    let large = (0..20).map(|n| json!({"_id": format!("{n:02}"), "text": "x".repeat(270_000)}));
    notes.insert_all(large).await.expect("inserts");
    backup(&cluster, &disk).await.expect("saves");

    let place = FeedPlace::token(notes.feed_token().await.expect("has one"));
    notes.delete_one(&"19".into()).await.expect("deletes");
    assert_eq!(notes.copy_as_of(place, "before").await, Ok(20));
    assert_eq!(backup(&cluster, &disk).await.expect("saves").documents, 39);
    assert_restorable(&cluster, &disk, "after a copy").await;

    // This backup finds the blocks of both in the file of an interrupted one.
    disk.remove(&Path::new(DIRECTORY).join("backup-000002.psdb")).expect("removes");
    notes.reshard(2).await.expect("reshards");
    notes.reshard(1).await.expect("reshards");
    assert_eq!(backup(&cluster, &disk).await.expect("continues").documents, 39);
    assert_restorable(&cluster, &disk, "after a resharding").await;
}

/// A restore that was interrupted is completed by the next one. Until then no other restore and no
/// backup is possible.
#[tokio::test(start_paused = true)]
async fn an_interrupted_restore_continues() {
    let source = Cluster::memory().await.expect("opens");
    insert_large(&source).await;
    let disk = SimDisk::new();
    backup(&source, &disk).await.expect("writes");
    let other = SimDisk::new();
    backup(&small().await, &other).await.expect("writes");

    let target = three_and_three(920).start().await.expect("starts");
    let (report, mut reported) = watch::channel(0);
    let restoring = restore(&target, &disk).on_progress(move |progress| {
        report.send_replace(progress.documents);
    });
    let some = reported.wait_for(|documents| *documents > 0);
    let mut restoring = restoring.into_future();
    tokio::select! {
        biased;
        documents = some => assert!(*documents.expect("it reports") < 400),
        _ = &mut restoring => panic!("it ended before it was interrupted"),
    }
    drop(restoring);

    let refused = restore(&target, &other).await.expect_err("another backup");
    assert!(matches!(refused, Error::NotReady { .. }), "{refused}");
    let refused = backup(&target, &SimDisk::new()).await.expect_err("half of the documents");
    assert!(matches!(refused, Error::NotReady { .. }), "{refused}");

    restore(&target, &disk).await.expect("continues");
    assert_eq!(content(&target).await, content(&source).await);
    let refused = restore(&target, &disk).await.expect_err("it is complete");
    assert_eq!(refused, Error::DatabaseExists { name: "notes".into() });
}

/// A resharding moves the documents that a running restore has written, and the restore follows.
#[tokio::test(start_paused = true)]
async fn a_restore_follows_a_resharding() {
    let (source, disk) = (Cluster::memory().await.expect("opens"), SimDisk::new());
    insert_large(&source).await;
    backup(&source, &disk).await.expect("writes");

    let target = three_and_three(921).start().await.expect("starts");
    let (report, mut reported) = watch::channel(false);
    let restoring = restore(&target, &disk).on_progress(move |_| {
        report.send_replace(true);
    });
    let mut restoring = restoring.into_future();
    tokio::select! {
        biased;
        _ = reported.wait_for(|has_begun| *has_begun) => {}
        _ = &mut restoring => panic!("it ended before the resharding"),
    }
    target.new_client().database("notes").reshard(3).await.expect("reshards");
    assert_eq!(restoring.await.expect("follows").documents, 400);
    assert!(content(&target).await == content(&source).await);
}

/// Creates a user, as soon as the cluster can have one.
async fn create_user(cluster: &Cluster, name: &str, password: &str, rights: &[&str]) {
    let rights = rights.iter().map(|right| Right::parse(right).expect("a right")).collect();
    let password = Hidden(password.to_owned());
    let user = AccessChange::CreateUser { name: name.into(), password, rights };
    let client = cluster.client();
    eventually(cluster, "a user", || async {
        let created = client.change_access(user.clone()).await;
        assert!(matches!(created, Ok(()) | Err(Error::NotReady { .. })), "{created:?}");
        created.is_ok()
    })
    .await;
}

async fn create_token(cluster: &Cluster, user: &str, number: u8) {
    let (user, name, hash) = (user.into(), "nightly".into(), Hidden([number; 32]));
    let lifetime = Duration::from_hours(24);
    let token = AccessChange::CreateToken { user, name, hash, lifetime };
    cluster.client().change_access(token).await.expect("the user exists");
}

/// The rules as a node gets them, with all hashes.
async fn rules(cluster: &Cluster) -> AccessRules {
    let client = cluster.client();
    let rules = client.follow_access("test", 0, Duration::from_secs(1), Vec::new()).await;
    rules.expect("the masters answer").unwrap_or_default()
}

/// A new cluster gets the users with their passwords, permissions and tokens, and refuses requests
/// without a user as the old one did. A cluster that has users keeps them and its setting.
#[tokio::test(start_paused = true)]
async fn users_are_saved_and_restored() {
    let cluster = three_and_three(940).start().await.expect("starts");
    cluster.client().create_database("notes").await.expect("creates");
    create_user(&cluster, "ada", "hash of ada", &["admin", "cluster"]).await;
    create_user(&cluster, "eve", "hash of eve", &["read:notes"]).await;
    create_token(&cluster, "ada", 1).await;
    create_token(&cluster, "eve", 2).await;
    cluster.client().change_access(AccessChange::Require(true)).await.expect("ada administers");
    let disk = SimDisk::new();
    assert_eq!(backup(&cluster, &disk).await.expect("writes").users, Some(2));
    let saved = rules(&cluster).await;

    let new = three_and_three(941).start().await.expect("starts");
    let restored = restore(&new, &disk).await.expect("restores");
    assert_eq!((restored.users, restored.users_left_out), (2, None));
    assert!(restored.requires_users);
    let found = rules(&new).await;
    assert!(found.is_required && found.login_key != saved.login_key);
    assert_eq!(found.tokens, saved.tokens);
    assert_eq!(found.users.len(), 2);
    for (name, user) in &found.users {
        let before = &saved.users[name];
        assert_eq!((&user.password, &user.rights), (&before.password, &before.rights), "{name}");
    }

    let other = three_and_three(942).start().await.expect("starts");
    other.client().change_access(AccessChange::Require(false)).await.expect("it has no users");
    create_user(&other, "eve", "another hash", &["write"]).await;
    let eve = rules(&other).await.users["eve"].clone();
    let single = restore(&other, &disk).databases(["notes"]).await.expect("restores one");
    assert_eq!((single.users, single.users_left_out), (0, None));
    assert_eq!(rules(&other).await.users.len(), 1);
    other.client().delete_database("notes").await.expect("deletes");
    let restored = restore(&other, &disk).await.expect("restores");
    assert_eq!((restored.users, restored.requires_users), (1, false));
    let found = rules(&other).await;
    assert_eq!((&found.users["eve"], found.users.len()), (&eve, 2));
    assert!(!found.is_required && found.tokens.values().all(|token| token.user == "ada"));

    let embedded = Cluster::memory().await.expect("opens");
    let restored = restore(&embedded, &disk).await.expect("restores");
    assert_eq!((restored.users, restored.users_left_out), (0, Some(UsersLeftOut::Embedded)));
    assert_eq!(rules(&embedded).await.users.len(), 0);
}

/// Every damaged byte of a backup is found, and so is every missing part.
#[tokio::test]
async fn a_damaged_backup_is_refused() {
    let disk = SimDisk::new();
    backup(&small().await, &disk).await.expect("writes");
    let verify = || Cluster::verify_backup(DIRECTORY).on_disk(Arc::new(disk.clone()));
    let verified = verify().check("notes", "lambda d: d['n'] < 29").await.expect("it is sound");
    assert_eq!(verified.databases, [("notes".to_owned(), 30)]);
    assert_eq!(verified.failed_checks.len(), 1);
    assert_eq!(verified.failed_checks[0].documents, 1);

    for path in files(&disk) {
        let file = disk.open(&path, OpenMode::Write).expect("opens");
        let length = file.len().expect("has a length");
        let mut whole = vec![0; length as usize];
        file.read_exact_at(&mut whole, 0).expect("reads");

        for at in 0..whole.len() {
            file.write_at(&[whole[at] ^ 0x10], at as u64).expect("writes");
            let error = verify().await.expect_err("a byte is wrong");
            assert!(matches!(error, Error::Corrupt { .. }), "{path:?} at {at}: {error}");
            file.write_at(&whole[at..=at], at as u64).expect("writes");
        }
        for cut in [0, 1, length / 2, length - 1] {
            file.set_len(cut).expect("cuts");
            let error = verify().await.expect_err("a part is missing");
            assert!(matches!(error, Error::Corrupt { .. }), "{path:?} cut at {cut}: {error}");
            file.write_at(&whole, 0).expect("writes");
        }
    }
    verify().await.expect("it is sound again");
}

fn files(disk: &SimDisk) -> Vec<PathBuf> {
    let directory = Path::new(DIRECTORY);
    let names = disk.list(directory).expect("lists").into_iter();
    let files: Vec<_> = names
        .map(|name| directory.join(name))
        .filter(|path| path.extension().is_some_and(|e| e == "psdb"))
        .collect();
    assert!(files.len() > 1, "{files:?}");
    files
}

/// Directories that are no place for a backup, and names that a backup does not have, are refused
/// with a reason.
#[tokio::test(start_paused = true)]
async fn wrong_directories_are_refused() {
    let cluster = small().await;
    let disk = SimDisk::new();
    let path = Path::new(DIRECTORY);
    let reason = |error: Error| error.to_string();

    disk.create_dir_all(path).expect("creates");
    let empty = restore(&cluster, &disk).await.expect_err("there is nothing");
    assert!(reason(empty.clone()).contains("it has no backup"), "{empty}");
    disk.open(&path.join("letter.txt"), OpenMode::Create).expect("creates");
    let foreign = backup(&cluster, &disk).await.expect_err("it has other files");
    assert!(reason(foreign.clone()).contains("letter.txt"), "{foreign}");
    disk.remove(&path.join("letter.txt")).expect("removes");
    for url in ["gs://backups/films", "/home/ada/HTTPS:/storage/backups"] {
        let saving = cluster.client().backup_to(url).on_disk(Arc::new(disk.clone()));
        let remote = saving.await.expect_err("it would be a local directory");
        assert!(reason(remote.clone()).contains("looks like a URL"), "{remote}");
    }

    backup(&cluster, &disk).await.expect("writes");
    disk.create_dir_all(&path.join("weekly")).expect("creates");
    let other = backup(&small().await, &disk).await.expect_err("it belongs to another cluster");
    assert!(reason(other.clone()).contains("another cluster"), "{other}");
    let target = Cluster::memory().await.expect("opens");
    let missing = restore(&target, &disk).number(2).await.expect_err("there is only one");
    assert!(reason(missing.clone()).contains("there are: 1"), "{missing}");
    let missing = restore(&target, &disk).databases(["films"]).await.expect_err("is not there");
    assert_eq!(missing, Error::DatabaseNotFound { name: "films".into() });
    assert_eq!(content(&target).await.len(), 0, "nothing was changed");
    backup(&cluster, &disk).await.expect("other files beside a backup do no harm");
}

/// A new cluster is founded and gets the state of a backup. Workers of the time before come back
/// with their old replicas, and are refused.
#[tokio::test(start_paused = true)]
async fn old_workers_do_not_mix_into_a_restored_cluster() {
    let cluster = three_and_three(930).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_one(&json!({"_id": "kept"})).await.expect("inserts");
    let disk = SimDisk::new();
    backup(&cluster, &disk).await.expect("writes");
    let expected = content(&cluster).await;
    notes.insert_one(&json!({"_id": "after the backup"})).await.expect("inserts");

    let nodes: Vec<String> = cluster.nodes().await.into_iter().map(|node| node.name).collect();
    for node in &nodes {
        cluster.crash(node).await.expect("exists");
    }
    for master in ["master-1", "master-2", "master-3"] {
        cluster.wipe(master).await.expect("wipes");
        cluster.restart(master).await.expect("starts on an empty disk");
    }
    for worker in ["new-1", "new-2", "new-3"] {
        cluster.add_worker(worker).await.expect("joins");
    }
    let client = cluster.new_client();
    eventually(&cluster, "the new cluster", || async {
        let shards = client.shards().await.unwrap_or_default();
        !shards.is_empty() && shards.iter().all(|shard| shard.leader.is_some())
    })
    .await;
    client.restore_from(DIRECTORY).on_disk(Arc::new(disk)).await.expect("restores");

    for worker in ["worker-1", "worker-2", "worker-3"] {
        cluster.restart(worker).await.expect("starts");
        eventually(&cluster, "the refusal", || async {
            cluster.failure(worker).await.expect("exists").is_some()
        })
        .await;
        let failure = cluster.failure(worker).await.expect("exists").expect("it is refused");
        assert!(matches!(failure, Error::WrongIdentity { .. }), "{failure}");
    }
    let found: Vec<Document> =
        client.database("notes").find_all().await.expect("finds").try_collect().await.expect("ok");
    let found: Vec<String> = found.iter().map(Document::to_json).collect();
    assert_eq!(found, expected["notes"].documents);
}

/// A later backup reads only the databases that have changed, and still has all of them.
#[tokio::test(start_paused = true)]
async fn unchanged_databases_are_not_read_again() {
    let cluster = Cluster::memory().await.expect("opens");
    insert_large(&cluster).await;
    let visits = cluster.client().create_database("visits").await.expect("creates");
    let id = visits.insert_one(&json!({"n": 1})).await.expect("inserts").id;

    let disk = SimDisk::new();
    let first = backup(&cluster, &disk).await.expect("writes");
    assert_eq!(first.read_bytes, first.bytes);
    assert_eq!(backup(&cluster, &disk).await.expect("writes").read_bytes, 0);

    // The number and the size of the documents stay the same.
    visits.update_one(&id, &json!({"n": 2})).await.expect("updates");
    let third = backup(&cluster, &disk).await.expect("writes");
    assert_eq!(third.read_bytes, visits.stats().await.expect("counts").bytes);

    let restored = Cluster::memory().await.expect("opens");
    restore(&restored, &disk).await.expect("restores");
    assert_eq!(content(&restored).await, content(&cluster).await);
}

/// The ways in which a file can be lost.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Removed,
    Emptied,
    Cut,
    FirstByte,
    LastByte,
    Longer,
}

impl Damage {
    const ALL: [Damage; 6] = [
        Damage::Removed,
        Damage::Emptied,
        Damage::Cut,
        Damage::FirstByte,
        Damage::LastByte,
        Damage::Longer,
    ];

    fn apply(self, disk: &SimDisk, path: &Path) {
        let file = disk.open(path, OpenMode::Write).expect("opens");
        let length = file.len().expect("has a length");
        let change = |at| {
            let mut byte = [0];
            file.read_exact_at(&mut byte, at)?;
            file.write_at(&[byte[0] ^ 0x10], at)
        };
        let applied = match self {
            Damage::Removed => disk.remove(path),
            Damage::Emptied => file.set_len(0),
            Damage::Cut => file.set_len(length / 2),
            Damage::FirstByte => change(0),
            Damage::LastByte => change(length - 1),
            Damage::Longer => file.set_len(length + 3),
        };
        applied.expect("the disk works");
    }
}

/// Checks that the newest backup passes the verification, and has what the cluster has.
async fn assert_restorable(cluster: &Cluster, disk: &SimDisk, case: &str) {
    let verified = Cluster::verify_backup(DIRECTORY).on_disk(Arc::new(disk.clone())).await;
    assert!(verified.is_ok(), "{case}: {verified:?}");
    let restored = Cluster::memory().await.expect("opens");
    restore(&restored, disk).await.expect("restores");
    assert_eq!(content(&restored).await, content(cluster).await, "{case}");
}

/// Whatever happens to whichever file of earlier backups, the next backup can be restored: with
/// unchanged databases, with unchanged blocks of a changed one, and after an interruption.
#[tokio::test(start_paused = true)]
async fn damaged_files_are_not_used_again() {
    let cluster = Cluster::memory().await.expect("opens");
    let client = cluster.client();
    let quiet = client.create_database("quiet").shards(1).await.expect("creates");
    quiet.insert_one(&json!({"n": 1})).await.expect("inserts");
    // Each of these large documents is a block.
    let busy = client.create_database("busy").shards(1).await.expect("creates");
    for id in ["a", "b"] {
        busy.insert_one(&json!({"_id": id, "text": "x".repeat(270_000)})).await.expect("inserts");
    }

    // The file of backup 1 has a block that backup 2 does not use. Backup 3 has no manifest.
    let sound = SimDisk::new();
    for number in 1..=3 {
        busy.update_one(&"b".into(), &json!({"n": number})).await.expect("updates");
        assert!(backup(&cluster, &sound).await.expect("writes").damaged_files.is_empty());
    }
    sound.remove(&Path::new(DIRECTORY).join("backup-000003.psdb")).expect("removes");

    for path in files(&sound) {
        for damage in Damage::ALL {
            let case = format!("{} {damage:?}", path.display());
            let disk = sound.backup();
            damage.apply(&disk, &path);
            let written = backup(&cluster, &disk).await;
            let written = written.unwrap_or_else(|error| panic!("{case}: {error}"));
            assert_restorable(&cluster, &disk, &case).await;

            assert!(written.damaged_files.iter().all(|file| *file == path), "{case}: {written:?}");
            if case.contains("documents-000001") {
                assert_eq!(written.damaged_files.len(), 1, "{case}");
            }
        }
    }
}

/// A damaged manifest does not stop backups, and does not open the directory to another cluster.
#[tokio::test(start_paused = true)]
async fn a_backup_follows_a_damaged_manifest() {
    let cluster = small().await;
    let disk = SimDisk::new();
    backup(&cluster, &disk).await.expect("writes");
    backup(&cluster, &disk).await.expect("writes");
    let manifest = Path::new(DIRECTORY).join("backup-000002.psdb");
    Damage::LastByte.apply(&disk, &manifest);

    let other = backup(&small().await, &disk).await.expect_err("backup 1 names the cluster");
    assert!(other.to_string().contains("another cluster"), "{other}");
    let written = backup(&cluster, &disk).await.expect("uses backup 1");
    assert_eq!((written.number, written.written_bytes), (3, 0));
    assert_eq!(written.damaged_files, [manifest]);
    assert_restorable(&cluster, &disk, "after a damaged manifest").await;
}

/// After a failed sync a file can be read, but the disk does not have all of it. The next backup
/// does not rely on it.
#[tokio::test(start_paused = true)]
async fn blocks_of_a_failed_sync_are_not_used_again() {
    let cluster = small().await;
    for seed in 1..=8 {
        let disk = SimDisk::with_seed(seed);
        disk.create_dir_all(Path::new(DIRECTORY)).expect("creates");
        disk.fail_at(1, Fault::SyncError);
        backup(&cluster, &disk).await.expect_err("its documents are not durable");

        let written = backup(&cluster, &disk).await.expect("writes");
        assert!(written.written_bytes > 0, "{written:?}");
        disk.power_loss(seed);
        disk.power_on();
        assert_restorable(&cluster, &disk, &format!("seed {seed}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_cluster_remembers_its_last_complete_backup() {
    let (cluster, disk) = (three_and_three(1).start().await.expect("starts"), SimDisk::new());
    let minutes = async || {
        let status = cluster.client().status().await.expect("answers");
        status.backup_age.map(|age| age.as_secs() / 60)
    };
    assert_eq!(minutes().await, None);
    backup(&cluster, &disk).await.expect("saves");
    cluster.env().sleep(Duration::from_mins(1)).await;
    assert_eq!(minutes().await, Some(1));

    let foreign = SimDisk::new();
    backup(&small().await, &foreign).await.expect("saves");
    backup(&cluster, &foreign).await.expect_err("the directory is another cluster's");
    restart_everything(&cluster).await;
    assert_eq!(minutes().await, Some(1));
    backup(&cluster, &disk).await.expect("saves");
    assert_eq!(minutes().await, Some(0));
}
