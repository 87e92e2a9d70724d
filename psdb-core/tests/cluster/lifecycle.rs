//! Proves when a cluster ends, and that no task is left after it.

use std::time::Duration;

use psdb_core::{Cluster, Error};
use serde_json::json;
use tokio::runtime::Handle;

use crate::{eventually, three_and_three};

async fn no_tasks_are_left(cluster: Cluster) {
    let env = cluster.env().clone();
    let metrics = Handle::current().metrics();

    drop(cluster);
    let gone = env.timeout(Duration::from_secs(30), async {
        while metrics.num_alive_tasks() > 0 {
            env.sleep(Duration::from_millis(100)).await;
        }
    });
    assert!(gone.await.is_ok(), "{} tasks are left", metrics.num_alive_tasks());
}

/// The network and its message handlers refer to each other. Dropping the cluster has to break this
/// cycle, or all its tasks would go on.
#[tokio::test(start_paused = true)]
async fn a_dropped_cluster_stops() {
    no_tasks_are_left(Cluster::memory().await.expect("opens")).await;
    no_tasks_are_left(three_and_three(12).start().await.expect("starts")).await;
}

/// A cluster that was closed and then dropped leaves no task.
#[tokio::test(start_paused = true)]
async fn a_closed_cluster_stops() {
    let cluster = three_and_three(13).start().await.expect("starts");
    cluster.close().await.expect("closes");
    no_tasks_are_left(cluster).await;
}

/// A database that a program keeps also keeps its embedded cluster open. After `close`, calls end
/// at once.
#[tokio::test(start_paused = true)]
async fn a_database_keeps_its_cluster_open_until_it_is_closed() {
    let cluster = Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    drop(cluster);
    notes.insert_one(&json!({"text": "kept"})).await.expect("inserts");

    let cluster = Cluster::memory().await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    cluster.close().await.expect("closes");
    let env = cluster.env().clone();
    let before = env.instant();
    let refusal = notes.count_all().await.expect_err("it is closed");
    assert!(refusal.to_string().contains("was closed"), "{refusal}");
    let took = env.instant().elapsed_since(before);
    assert!(took < Duration::from_secs(1), "{took:?}");
}

/// A second process learns which one has the folder open.
#[tokio::test]
async fn the_owner_of_a_folder_is_named() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let cluster = Cluster::open(folder.path()).await.expect("opens");
    let refusal = Cluster::open(folder.path()).await.err().expect("it is open");
    assert!(refusal.to_string().contains("(open in this process)"), "{refusal}");
    cluster.close().await.expect("closes");
    Cluster::open(folder.path()).await.expect("it is free again").close().await.expect("closes");
}

/// A write first asks for the free space, if the last answer is old. That fails as well.
#[tokio::test]
async fn a_node_stops_when_the_folder_of_its_log_is_gone() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let cluster = Cluster::builder().masters(1).workers(1).replicas(1).shards(1);
    let cluster = cluster.data_dir(folder.path()).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");

    std::fs::remove_dir_all(folder.path().join("worker-1/wal")).expect("it can be removed");
    tokio::time::pause();
    tokio::time::advance(Duration::from_millis(100)).await;
    tokio::time::resume();
    let notes = cluster.client().with_timeout(Duration::from_secs(1)).database(notes.name());
    notes.insert_one(&json!({"n": 1})).await.expect_err("nothing can be made durable");

    let failure = || async { cluster.failure("worker-1").await.expect("exists") };
    eventually(&cluster, "the end of the node", || async { failure().await.is_some() }).await;
    assert!(matches!(failure().await, Some(Error::Storage { .. })));
}
