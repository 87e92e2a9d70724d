//! Tests of whole clusters in this process, under faults. They prove that no acknowledged write is
//! lost, that a retry is applied once, and that the invariants (`cluster::invariants`) always hold.
//!
//! Time is virtual: the runtime is paused and single-threaded, so a test of a minute takes a
//! second. The tests wait for conditions, each with a deadline. Only tests that need real threads
//! or real files, such as `slow_disk` and `released`, run in real time.

mod addresses;
mod backups;
mod bootstrap;
mod busy_clients;
mod claims;
mod clocks;
mod compaction;
mod compression;
mod computed_changes;
mod conditions;
mod counts;
mod damage;
mod damaged_logs;
mod databases;
mod disk_full;
mod document_limits;
mod duplicates;
mod elections;
mod encryption;
mod expiry;
mod failover;
mod feed;
mod filled_disk;
mod full_minority;
mod group_and_select;
mod health;
mod idempotency_keys;
mod identity;
mod idle;
mod index_builds;
mod indexes;
mod interrupted_changes;
mod key_pairs;
mod lambda_indexes;
mod large_batches;
mod lifecycle;
mod local_reads;
mod locks;
mod long_queries;
mod lookups;
#[cfg(unix)]
mod lost_directories;
mod lost_workers;
mod masters;
mod migrations;
mod missed_reshardings;
mod newer_formats;
mod now;
mod offline;
mod opening;
mod outcomes;
mod overload;
mod page_files;
mod pages;
mod parameters;
mod partitions;
mod patch_names;
mod pipeline_mistakes;
mod pipeline_model;
mod pipeline_windows;
mod pipelines;
mod placement;
mod power_loss;
mod quoted_fields;
mod reads;
mod recovery;
mod released;
mod releases;
mod repairs;
mod resharding;
mod retries;
mod rules;
mod search;
mod sessions;
mod slow_disk;
mod slow_links;
mod small_writes;
mod snapshots;
mod solo;
mod space;
mod spilling;
mod starts;
mod status;
mod support;
mod times;
mod transaction_calls;
mod transactions;
mod undo;
mod unique;
mod unusable;
mod update_many;
mod waits;
mod workers;

use std::future::Future;
use std::time::Duration;

use psdb_core::Cluster;
use psdb_core::cluster::ClusterBuilder;
use psdb_core::cluster::invariants::Invariants;
use psdb_core::internal::raft::Role;

/// How long a cluster may take to recover from a fault, in virtual time.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Three masters and three workers. Each worker has a replica of each shard.
fn three_and_three(seed: u64) -> ClusterBuilder {
    Cluster::builder().masters(3).workers(3).replicas(3).shards(4).seed(seed)
}

/// Waits until `condition` holds.
async fn eventually<F: Future<Output = bool>>(
    cluster: &Cluster,
    what: &str,
    condition: impl Fn() -> F,
) {
    let waited = cluster.env().timeout(TIMEOUT, async {
        while !condition().await {
            cluster.env().sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "{what}: not reached within {TIMEOUT:?}");
}

/// Ends all faults, waits until every replica is up to date again, and checks the invariants.
async fn heal_and_check(cluster: &Cluster, invariants: &mut Invariants) {
    cluster.heal();

    for node in cluster.nodes().await.into_iter().filter(|node| !node.running) {
        cluster.restart(&node.name).await.expect("the node starts from its disk");
    }

    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(cluster).await.expect("holds");
}

/// Waits until a master leads, and returns its name.
async fn leading_master(cluster: &Cluster) -> String {
    let find = || async {
        let statuses = cluster.master_status().await;
        statuses.into_iter().find(|(_, status)| status.role == Role::Leader)
    };
    eventually(cluster, "a leading master", || async { find().await.is_some() }).await;
    find().await.expect("it has just been seen").0
}

/// Crashes every node, then starts them all again from their disks.
async fn restart_everything(cluster: &Cluster) {
    let names: Vec<_> = cluster.nodes().await.into_iter().map(|node| node.name).collect();
    for name in &names {
        cluster.crash(name).await.expect("the node exists");
    }
    for name in &names {
        cluster.restart(name).await.expect("the node starts from its disk");
    }
}
