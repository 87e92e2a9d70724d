//! Proves that a restore which meets another call, at any of its steps, leaves complete databases,
//! none, or a problem in `status`.

use std::future::IntoFuture;
use std::time::Duration;

use futures_util::future::join;
use psdb_core::env::SimDisk;
use psdb_core::{Cluster, Error};
use serde_json::json;

use super::{backup, content, restore};

/// How long a message takes on average. The other call begins after up to [`STEPS`] of them.
const STEP: Duration = Duration::from_millis(1);
const STEPS: u32 = 120;

/// A database for each name, and its backup.
async fn saved() -> (Cluster, SimDisk) {
    let source = Cluster::memory().await.expect("opens");
    for name in ["a", "b", "c"] {
        let database = source.client().create_database(name).await.expect("creates");
        database.insert_one(&json!({"name": name})).await.expect("inserts");
    }
    let disk = SimDisk::new();
    backup(&source, &disk).await.expect("writes");
    (source, disk)
}

async fn slow_cluster() -> Cluster {
    let cluster = Cluster::builder().masters(1).workers(1).replicas(1).shards(1).start().await;
    let cluster = cluster.expect("starts");
    cluster.delay(2 * STEP);
    cluster
}

async fn delete_all(cluster: &Cluster) {
    for name in content(cluster).await.keys() {
        cluster.client().delete_database(name).await.expect("deletes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_is_abandoned_while_it_runs_leaves_all_or_nothing() {
    let (source, disk) = saved().await;
    let target = slow_cluster().await;
    let mut stopped = 0;

    for steps in (0..STEPS).step_by(3) {
        let abandon = async {
            target.env().sleep(STEP * steps).await;
            target.new_client().abandon_restore().await.expect("abandons")
        };
        let (restored, _) = join(restore(&target, &disk).into_future(), abandon).await;
        let left = content(&target).await;
        match restored {
            // The restore may be abandoned between its last check and its end.
            Ok(_) if !left.is_empty() => assert_eq!(left, content(&source).await, "{steps} steps"),
            Ok(_) => {}
            Err(error) => {
                assert!(matches!(error, Error::NotReady { .. }), "{steps} steps: {error}");
                assert!(left.is_empty(), "{steps} steps: {left:?}");
                stopped += 1;
            }
        }
        assert_eq!(target.client().abandon_restore().await, Ok(None), "{steps} steps");
        delete_all(&target).await;
    }
    assert!(stopped > 5, "only {stopped} restores were still running");
}

#[tokio::test(start_paused = true)]
async fn of_two_restores_at_once_one_completes() {
    let (source, disk) = saved().await;
    let target = slow_cluster().await;

    for steps in (0..STEPS).step_by(3) {
        let later = async {
            target.env().sleep(STEP * steps).await;
            restore(&target, &disk).await
        };
        let (first, second) = join(restore(&target, &disk).into_future(), later).await;
        assert!(first.is_ok() || second.is_ok(), "{steps} steps: {first:?}, {second:?}");
        for error in [first.err(), second.err()].into_iter().flatten() {
            let is_plain = matches!(error, Error::NotReady { .. } | Error::DatabaseExists { .. });
            assert!(is_plain, "{steps} steps: {error}");
        }
        assert_eq!(content(&target).await, content(&source).await, "{steps} steps");
        delete_all(&target).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_that_is_named_twice_is_restored_once() {
    let (_, disk) = saved().await;
    let target = Cluster::memory().await.expect("opens");
    let restored = restore(&target, &disk).databases(["b", "a", "b"]).await.expect("restores");
    assert_eq!((restored.databases, restored.documents), (vec!["b".into(), "a".into()], 2));
}
