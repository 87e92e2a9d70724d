//! Takes a worker out of its cluster when its stateful set shrinks, and in again when it returns.
//!
//! ```text
//! SIGTERM ─► does the set still have this worker? ─ yes ─► stop: it only restarts
//!              no ─► drain, while it serves ─► end the heartbeats ─► remove it ─► stop
//! ```
//! The worker does this as a node, so its pod needs no password and no token of a user. A set that
//! is smaller than a shard has replicas could not take the data, so then its workers only stop.
//!
//! The file `leaving` in the directory says that the drain is this worker's own. If the worker is
//! killed meanwhile, it ends that drain at its next start. It never ends the drain of an operator.
//!
//! Invariant: the masters remove a worker only if it holds no replica, whatever happens here.

use std::path::PathBuf;
use std::time::Duration;

use psdb::Error;
use psdb::internal::env::OpenMode;

use super::Node;
use super::stateful_set::StatefulSet;
use crate::signals;

/// The file that exists while the worker is draining itself.
const MARKER: &str = "leaving";
/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// How long the API server may fail before the signal counts as a restart.
const API_TIMEOUT: Duration = Duration::from_secs(30);
/// How long one request to the masters may take.
const MASTERS_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a departure stands.
#[derive(PartialEq, Eq)]
enum Progress {
    Draining,
    Empty,
    /// The other workers could not take the data.
    Impossible,
}

/// Returns when the worker was asked to stop and may do so. Never returns without a set.
pub(super) async fn until_stop(node: &Node, set: Option<&StatefulSet>) {
    let Some(set) = set else { return std::future::pending().await };
    let returned = async {
        while end_own_drain(node).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = returned => {}
        () = signals::asked() => {}
    }

    let Some(mut size) = first_size(set).await else { return };
    while (1..=set.ordinal).contains(&size) {
        match drain(node, size).await {
            Ok(Progress::Empty) => return remove(node).await,
            Ok(Progress::Impossible) => break,
            Ok(Progress::Draining) => {}
            Err(error) => tracing::warn!(%error, "this worker cannot leave its cluster yet"),
        }
        tokio::time::sleep(PAUSE).await;
        // The set may grow again meanwhile.
        size = set.size().await.unwrap_or(size);
    }

    if size <= set.ordinal {
        tracing::warn!(size, "too few workers remain to take the data; this one stops with it");
    }
    // After a failure the next start does this.
    let _failed = end_own_drain(node).await;
}

/// Lets the next start of a worker succeed that was refused with a new directory: a pod cannot get
/// another name. This works as soon as the earlier worker of this name holds no replicas.
pub(super) async fn free_name(node: &Node) {
    if node.directory.identity().cluster.is_some() {
        return;
    }
    match node.client.with_timeout(MASTERS_TIMEOUT).remove_worker(name(node)).await {
        Ok(()) => {
            tracing::info!("the earlier worker of this name is removed; the next start joins");
        }
        Err(error) => tracing::warn!(%error, "the earlier worker of this name cannot be removed"),
    }
}

async fn first_size(set: &StatefulSet) -> Option<u64> {
    let deadline = tokio::time::Instant::now() + API_TIMEOUT;
    loop {
        match set.size().await {
            Ok(size) => return Some(size),
            Err(reason) if tokio::time::Instant::now() >= deadline => {
                tracing::error!(reason, "the size of the set is unknown; stopping without a drain");
                return None;
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Begins the drain if necessary, and returns how far it is.
async fn drain(node: &Node, size: u64) -> Result<Progress, Error> {
    let client = node.client.with_timeout(MASTERS_TIMEOUT);
    let workers = client.workers().await?;
    let Some(own) = workers.iter().find(|worker| worker.name == name(node)) else {
        return Ok(Progress::Empty);
    };
    let shards = client.shards().await?;
    if shards.iter().any(|shard| shard.replicas.len() as u64 > size) {
        return Ok(Progress::Impossible);
    }

    if !own.draining {
        let created = node.env.disk().open(&marker(node), OpenMode::Create);
        if let Err(error) = created.and_then(|file| file.sync()) {
            tracing::warn!(%error, "could not write down that this worker is leaving");
        }
        client.drain_worker(name(node), true).await?;
        tracing::info!(size, replicas = own.shards, "the set has shrunk; this worker is draining");
        return Ok(Progress::Draining);
    }

    let is_placed = shards.iter().any(|shard| {
        shard.replicas.contains(&own.address)
            || shard.moving.as_ref().is_some_and(|(_, to)| *to == own.address)
    });
    let is_running = node.handler.worker.as_ref().is_some_and(|worker| !worker.shards().is_empty());
    Ok(if is_placed || is_running { Progress::Draining } else { Progress::Empty })
}

/// Removes the empty worker from the cluster.
async fn remove(node: &Node) {
    // A heartbeat registers the worker again. One may still be under way, so the removal is
    // repeated until it finds nothing.
    node.handler.stop_duties().await;
    loop {
        match node.client.with_timeout(MASTERS_TIMEOUT).remove_worker(name(node)).await {
            Err(Error::NodeNotFound { .. }) => break,
            Err(error) if matches!(error, Error::NotReady { .. }) || !error.is_retryable() => {
                return tracing::error!(%error, "this worker could not be removed");
            }
            Ok(()) | Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    forget_drain(node);
    tracing::info!("this worker has left its cluster");
}

/// Lets the worker have replicas again, if it has begun to drain itself.
async fn end_own_drain(node: &Node) -> Result<(), Error> {
    if !node.env.disk().exists(&marker(node)) {
        return Ok(());
    }
    match node.client.with_timeout(MASTERS_TIMEOUT).drain_worker(name(node), false).await {
        Ok(()) | Err(Error::NodeNotFound { .. }) => {}
        Err(error) => return Err(error),
    }
    forget_drain(node);
    tracing::info!("this worker stays in its cluster, and takes replicas again");
    Ok(())
}

fn forget_drain(node: &Node) {
    // A file that stays causes only one more request at the next start.
    let _missing = node.env.disk().remove(&marker(node));
}

fn marker(node: &Node) -> PathBuf {
    node.directory.path().join(MARKER)
}

fn name(node: &Node) -> &str {
    &node.local.entry().name
}
