//! Proves that a cluster of processes is backed up while clients write, and that a new cluster gets
//! the state of the backup while workers of the old one come back. Also proves what the rights of a
//! user mean for backups, and that other accounts of the machine cannot read the files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use psdb::access::hash_password;
use psdb::client::Problem;
use psdb::internal::protocol::{AccessChange, Right};
use psdb::{Client, Cluster, Code, Connector, Document, Error};
use serde_json::json;

use super::support::deadline::eventually;
use super::support::processes::{Process, Processes};

const TIMEOUT: Duration = Duration::from_mins(1);
/// The exit code of a node whose folder belongs to another cluster.
const WRONG_CLUSTER: i32 = 78;

async fn documents(client: &Client) -> Vec<String> {
    let found = client.database("notes").find_all().await.expect("finds");
    let found: Vec<Document> = found.try_collect().await.expect("reads");
    found.iter().map(Document::to_json).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_gets_the_backup_and_nothing_of_old_workers() {
    let mut cluster = Processes::start(1, 2, 4).await;
    let client = cluster
        .serving(&["m1"], |client| client.create_database("notes").index("n").shards(4))
        .await;
    let notes = client.database("notes");
    for n in 0..200 {
        notes.insert_one(&json!({"_id": format!("{n:03}"), "n": n})).await.expect("inserts");
    }

    // Clients write while the backup is made.
    let saved = cluster.directory().join("saved");
    let writing = async {
        for n in 200..400 {
            notes.insert_one(&json!({"_id": format!("{n:03}"), "n": n})).await.expect("inserts");
        }
    };
    let (written, ()) = tokio::join!(async { client.backup_to(&saved).await }, writing);
    let written = written.expect("the cluster is saved");
    assert!((200..=400).contains(&written.documents), "{written:?}");
    notes.insert_one(&json!({"_id": "after the backup"})).await.expect("inserts");
    Cluster::verify_backup(&saved).await.expect("it can be restored");

    // The master and one worker are lost. A new cluster is founded with the same addresses.
    for name in ["m1", "w1", "w2"] {
        cluster.node(name).kill();
    }
    fs::remove_dir_all(cluster.directory().join("m1")).expect("the folder is deleted");
    cluster.node("m1").start().await;
    cluster.add("w3").await;
    cluster.add("w4").await;

    let client = cluster.client(&["m1"]).await;
    // Masters can refuse a node of another cluster as soon as they are in one themselves.
    eventually("the new cluster is founded", TIMEOUT, || async {
        match client.workers().await {
            Ok(workers) if workers.len() == 2 => Ok(()),
            other => Err(other),
        }
    })
    .await;

    // An old worker comes back before the restore, and one after it.
    refused(cluster.node("w1")).await;
    eventually("the new cluster serves", TIMEOUT, || async { client.restore_from(&saved).await })
        .await;
    refused(cluster.node("w2")).await;

    let found = documents(&client).await;
    assert_eq!(found.len() as u64, written.documents);
    let embedded = Cluster::memory().await.expect("opens");
    embedded.restore_from(&saved).await.expect("restores");
    assert_eq!(found, documents(&embedded.client()).await);
    let workers = client.workers().await.expect("lists");
    let names: Vec<&str> = workers.iter().map(|worker| worker.name.as_str()).collect();
    assert_eq!(names, ["w3", "w4"]);
}

/// Starts an old worker, and waits until it ends because it belongs to another cluster.
async fn refused(worker: &mut Process) {
    worker.start().await;
    let ended = worker.end().await;
    assert_eq!(ended.code(), Some(WRONG_CLUSTER), "{}", worker.errors());
}

/// Creates a user, and returns a client that has logged in as it.
async fn user(cluster: &Processes, name: &str, rights: &[&str]) -> Client {
    const PASSWORD: &str = "correct horse";
    let create = AccessChange::CreateUser {
        name: name.to_owned(),
        password: hash_password(PASSWORD).expect("it is long enough"),
        rights: rights.iter().map(|right| Right::parse(right).expect("a right")).collect(),
    };
    let client = cluster.client(&["m1"]).await;
    super::support::users::make_users_optional(&client).await;
    eventually("users can be created", TIMEOUT, || async {
        match client.change_access(create.clone()).await {
            Err(Error::UserExists { .. }) => Ok(()),
            created => created,
        }
    })
    .await;
    let connector = Connector::new(&cluster.clients["m1"]).user(name, PASSWORD);
    connector.connect().await.expect("the password is right")
}

/// A cluster with one document, and a client without a user.
async fn with_one_note() -> (Processes, Client) {
    let cluster = Processes::start(1, 1, 2).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    client.database("notes").insert_one(&json!({"n": 1})).await.expect("inserts");
    (cluster, client)
}

/// A backup has all databases, or is refused before it writes anything.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_needs_the_right_to_read_all_databases() {
    let (cluster, _) = with_one_note().await;
    let saved = cluster.directory().join("saved");

    let operator = user(&cluster, "operator", &["cluster"]).await;
    let single = user(&cluster, "single", &["admin:notes"]).await;
    for client in [&operator, &single] {
        let refusal = client.backup_to(&saved).await.expect_err("it may not read all");
        assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal}");
        assert!(refusal.to_string().contains("'read' for all databases"), "{refusal}");
        assert!(!saved.exists());
    }
}

/// A backup without the users says that it is partial, wherever it is used.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_without_users_is_partial() {
    let (cluster, _) = with_one_note().await;
    let saved = cluster.directory().join("saved");

    let reader = user(&cluster, "reader", &["read"]).await;
    let owner = user(&cluster, "owner", &["admin", "cluster"]).await;
    for (client, is_partial) in [(&owner, false), (&reader, true), (&owner, false)] {
        let written = client.backup_to(&saved).await.expect("it may read all");
        let verified = Cluster::verify_backup(&saved).await.expect("it can be restored");
        let embedded = Cluster::memory().await.expect("opens");
        let restored = embedded.restore_from(&saved).await.expect("restores");
        assert_eq!([written.is_partial, verified.is_partial, restored.is_partial], [is_partial; 3]);
        assert_eq!(restored.documents, 1);
    }

    reader.backup_to(&saved).await.expect("it may read all");
    let pruned = Cluster::prune_backups(&saved).keep(1).await.expect("prunes");
    assert_eq!(pruned.kept, [3, 4], "the last backup with users stays");
}

/// A restore fails without its documents. An operator sees that, but may not delete databases.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_abandons_a_restore() {
    let (cluster, client) = with_one_note().await;
    let saved = cluster.directory().join("saved");
    client.backup_to(&saved).await.expect("writes");
    let operator = user(&cluster, "operator", &["cluster"]).await;
    let single = user(&cluster, "single", &["admin:notes"]).await;
    let owner = user(&cluster, "owner", &["admin"]).await;

    fail_to_restore(&owner, &saved).await;
    let problems = operator.status().await.expect("answers").problems;
    assert!(problems.contains(&Problem::UnfinishedRestore { databases: Vec::new() }));
    assert!(Right::parse("read:$restore").is_err());
    for client in [&operator, &single] {
        let refusal = client.abandon_restore().await.expect_err("it is no administrator");
        assert!(refusal.to_string().contains("'admin' for all databases"), "{refusal}");
    }
    assert_eq!(owner.abandon_restore().await, Ok(Some(vec!["notes".to_owned()])));
}

/// The administrator of one database restores, continues and abandons only that one.
#[tokio::test(flavor = "multi_thread")]
async fn the_administrator_of_a_database_restores_it() {
    let (cluster, client) = with_one_note().await;
    let [saved, broken] = ["saved", "broken"].map(|name| cluster.directory().join(name));
    let old = Cluster::memory().await.expect("opens");
    for name in ["films", "notes"] {
        let database = old.client().create_database(name).index("n").await.expect("creates");
        database.set_rule("n", "lambda d: d['n'] > 0").await.expect("sets");
        database.insert_one(&json!({"n": 1})).await.expect("inserts");
    }
    old.client().backup_to(&saved).await.expect("writes");
    client.backup_to(&broken).await.expect("writes");
    let single = user(&cluster, "single", &["admin:notes"]).await;
    let writer = user(&cluster, "writer", &["write:notes", "admin:films"]).await;

    client.delete_database("notes").await.expect("deletes");
    for (user, names) in [(&single, &[][..]), (&single, &["films"]), (&writer, &["notes"])] {
        let refusal = user.restore_from(&saved).databases(names.iter().copied()).await;
        let refusal = refusal.expect_err("it lacks a right").to_string();
        assert!(refusal.contains("needs the permission 'admin"), "{names:?}: {refusal}");
    }

    lose_documents(&broken);
    single.restore_from(&broken).databases(["notes"]).await.expect_err("a file is empty");
    let problems = client.status().await.expect("answers").problems;
    assert!(problems.contains(&Problem::UnfinishedRestore { databases: vec!["notes".into()] }));
    let refusal = client.backup_to(&broken).await.expect_err("it would lack documents");
    assert!(refusal.to_string().contains("database 'notes'"), "{refusal}");
    writer.abandon_restore().await.expect_err("it is not its restore");
    assert_eq!(single.abandon_restore().await, Ok(Some(vec!["notes".to_owned()])));

    single.restore_from(&saved).databases(["notes"]).await.expect("restores");
    assert_eq!(documents(&single).await, documents(&old.client()).await);
    assert!(single.lock("notes").acquire().await.expect("it is free").token() > 1 << 40);
    client.backup_to(&broken).await.expect("no restore is unfinished");
}

/// Deletes the database `notes`, and restores it from a backup that has lost its documents.
async fn fail_to_restore(client: &Client, saved: &Path) {
    client.delete_database("notes").await.expect("deletes");
    lose_documents(saved);
    client.restore_from(saved).await.expect_err("a file is empty");
}

fn lose_documents(saved: &Path) {
    for file in fs::read_dir(saved).expect("lists").map(|file| file.expect("lists")) {
        if file.file_name().to_string_lossy().starts_with("documents-") {
            fs::write(file.path(), "").expect("empties it");
        }
    }
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

/// Checks that only the owner can use a directory and everything in it.
fn assert_private(directory: &Path) {
    assert_eq!(mode(directory), 0o700, "{}", directory.display());
    for path in fs::read_dir(directory).expect("lists").map(|file| file.expect("lists").path()) {
        if path.is_dir() {
            assert_private(&path);
        } else {
            assert_eq!(mode(&path), 0o600, "{}", path.display());
        }
    }
}

/// New backups and data directories are closed to others. What an administrator has opened stays
/// open.
#[tokio::test(flavor = "multi_thread")]
async fn new_files_are_private_and_existing_ones_keep_their_modes() {
    let (mut cluster, client) = with_one_note().await;
    let [saved, master, worker] = ["saved", "m1", "w1"].map(|name| cluster.directory().join(name));
    client.backup_to(&saved).await.expect("writes");
    cluster.node("w1").kill();
    cluster.node("m1").kill();
    for directory in [&saved, &master, &worker] {
        assert_private(directory);
    }

    // Each start replaces the file `identity`.
    let opened = [
        (saved.clone(), 0o750),
        (saved.join("lock"), 0o640),
        (master.clone(), 0o750),
        (master.join("identity"), 0o640),
    ];
    for (path, mode) in &opened {
        fs::set_permissions(path, fs::Permissions::from_mode(*mode)).expect("it is ours");
    }
    cluster.start_all().await;
    eventually("a backup", TIMEOUT, || async { client.backup_to(&saved).await }).await;
    for (path, expected) in &opened {
        assert_eq!(mode(path), *expected, "{}", path.display());
    }
    assert_eq!(mode(&saved.join("backup-000002.psdb")), 0o600);
}
