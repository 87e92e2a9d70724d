//! Proves that a worker comes back with all acknowledged documents when its page file could not be
//! opened for a moment, and that a worker whose log is missing is refused and keeps its page files.
//! A worker whose directory is removed while it runs ends, and acknowledges no write.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use psdb::env::Env;
use psdb::internal::raft::Offline;
use psdb::internal::shard::Shard;
use psdb::internal::types::GroupId;
use psdb::{Client, Database};
use serde_json::json;

use super::support::deadline::eventually;
use super::support::processes::Processes;
use super::ways_back::healthy;

/// How long the cluster may take to serve again.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);

/// Inserts the documents `from..to`.
async fn insert(notes: &Database, from: u32, to: u32) {
    let documents = (from..to).map(|n| json!({"_id": format!("{n:05}"), "n": n}));
    let inserted = notes.insert_many(documents).await.expect("inserts");
    assert_eq!(inserted.len(), (to - from) as usize);
}

/// Counts the documents, when a majority is there.
async fn counted(client: &Client) -> u64 {
    let counted = || async { client.database("notes").count_all().await };
    eventually("the documents are counted", RECOVERY_TIMEOUT, counted).await.count
}

/// A cluster of one master and three workers with one shard, whose page files have been written.
async fn with_page_files() -> (Processes, Client) {
    let mut cluster = Processes::start(1, 3, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    insert(&client.database("notes"), 0, 100).await;

    // The insert has waited for two replicas only. The third may not even run yet.
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    for worker in ["w1", "w2", "w3"] {
        loop {
            healthy(&client).await;
            assert_eq!(cluster.node(worker).stop("-TERM").await.code(), Some(0));
            let stored = stored_documents(&cluster, worker);
            cluster.node(worker).start().await;
            if stored == Ok(100) {
                break;
            }
            assert!(Instant::now() < deadline, "the page file of {worker} has {stored:?}");
        }
    }
    assert_eq!(counted(&client).await, 100);
    (cluster, client)
}

/// Counts the documents in the page file of a worker that does not run.
fn stored_documents(cluster: &Processes, worker: &str) -> Result<u64, String> {
    let node = Offline::open(&Env::real(), &cluster.directory().join(worker)).expect("it is free");
    let found = node.check::<Shard>(GroupId(1)).map_err(|error| error.to_string())?.store;
    let documents = found.trees.iter().filter(|tree| tree.name.starts_with(b"documents/"));
    Ok(documents.map(|tree| tree.entries).sum())
}

/// The page file of a worker's only shard.
fn page_file(cluster: &Processes, worker: &str) -> PathBuf {
    cluster.directory().join(worker).join("groups/g1.psdb")
}

/// A replica whose page file cannot be opened does not vote as if it were empty, and returns with
/// all its documents.
#[tokio::test]
async fn a_page_file_that_cannot_be_opened_for_a_moment_loses_nothing() {
    let (mut cluster, client) = with_page_files().await;
    cluster.node("w3").kill();
    insert(&client.database("notes"), 100, 600).await;
    cluster.node("w1").kill();
    cluster.node("w2").kill();

    // A folder has the name of w1's page file. w3 lacks 500 documents, and asks w1 for its vote.
    let file = page_file(&cluster, "w1");
    let aside = cluster.directory().join("aside");
    fs::rename(&file, &aside).expect("it can be moved");
    fs::create_dir(&file).expect("it can be made");
    cluster.node("w1").start().await;
    cluster.node("w3").start().await;

    let refused = || async {
        let said = cluster.nodes["w1"].errors();
        if said.contains("a replica cannot be started") { Ok(()) } else { Err(said) }
    };
    eventually("w1 says what is wrong", RECOVERY_TIMEOUT, refused).await;

    // Now only w3 has a replica that runs, and one of three is no majority.
    let hasty = client.with_timeout(Duration::from_millis(1_500)).database("notes");
    hasty.count_all().await.expect_err("w3 lacks 500 documents, and cannot lead");

    fs::remove_dir(&file).expect("it can be removed");
    fs::rename(&aside, &file).expect("it can be moved back");

    // w1 and w3 are a majority, and w1 has all documents.
    assert_eq!(counted(&client).await, 600);
    cluster.node("w2").start().await;
    insert(&client.database("notes"), 600, 700).await;
    for worker in ["w1", "w2", "w3"] {
        let status = cluster.node(worker).stop("-TERM").await;
        assert_eq!(status.code(), Some(0), "{}", cluster.node(worker).errors());
    }
    cluster.start_all().await;
    assert_eq!(counted(&client).await, 700);
}

/// A worker without its log ends with exit code 65 at every start, and its page file stays as it
/// was.
#[tokio::test]
async fn workers_without_their_log_are_refused_with_65_and_keep_their_page_files() {
    let (mut cluster, _client) = with_page_files().await;
    for worker in ["w1", "w2"] {
        cluster.node(worker).kill();
        fs::remove_dir_all(cluster.directory().join(worker).join("wal"))
            .expect("it can be removed");
        let size = fs::metadata(page_file(&cluster, worker)).expect("it is there").len();
        for _ in 0..2 {
            let ended = cluster.node(worker).run();
            let said = String::from_utf8_lossy(&ended.stderr).into_owned();
            assert_eq!(ended.status.code(), Some(65), "{said}");
            assert!(said.contains("the log is missing") && said.contains("new name"), "{said}");
        }
        assert_eq!(fs::metadata(page_file(&cluster, worker)).expect("it stays").len(), size);
    }

    // The third worker has all documents, and no other replica has emptied it.
    assert_eq!(cluster.node("w3").stop("-TERM").await.code(), Some(0));
    assert_eq!(stored_documents(&cluster, "w3"), Ok(100));
}

#[tokio::test]
async fn a_worker_whose_directory_is_replaced_ends_and_leaves_the_new_one_empty() {
    let mut cluster = Processes::start(1, 1, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    insert(&client.database("notes"), 0, 10).await;

    let path = cluster.directory().join("w1");
    fs::rename(&path, cluster.directory().join("aside")).expect("it can be moved");
    fs::create_dir(&path).expect("it can be made");
    insert(&client.database("notes"), 10, 20).await;

    fs::remove_dir_all(cluster.directory().join("aside")).expect("it can be removed");
    let hasty = client.with_timeout(Duration::from_secs(2)).database("notes");
    hasty.insert_one(&json!({})).await.expect_err("it has no place for the write");
    assert!(!cluster.node("w1").end().await.success());
    assert!(cluster.node("w1").errors().contains("removed or replaced"));
    assert_eq!(fs::read_dir(&path).expect("it stays").count(), 0);
}
