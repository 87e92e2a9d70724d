//! The embedded database: one node that is master and worker, with one log for both.
//!
//! It has all features of a cluster. Every shard in use has its only replica here, so the database
//! is open only when all replicas can answer. If one cannot be started, opening fails, since no
//! other node could answer for it.
//!
//! Invariant: opening and closing wait for no timer, except once after an upgrade. A step begins
//! when the last has ended.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use super::Cluster;
use super::REPLACE_AFTER;
use super::builder::{READY_TIMEOUT, assemble};
use super::node::{ClusterSettings, Node, NodeHandler, NodeRole};
use crate::client::{Client, ClientOptions};
use crate::env::Env;
use crate::master::Master;
use crate::raft::{Group, GroupStatus, NEWEST_LEVEL, RaftConfig, Role, StateMachine};
use crate::sharding::EMBEDDED_SHARDS;
use crate::sorted::SortedMap;
use crate::storage::{PageCache, hold_directory};
use crate::transport::in_process::Network;
use crate::transport::{BoxFuture, Transport};
use crate::types::{Address, Result};
use crate::worker::QueryBounds;

/// The name and address of the only node.
const NODE_NAME: &str = Address::EMBEDDED;
/// After how many entries a shard takes a checkpoint. An entry often has only one write here, and
/// each checkpoint copies and writes most of the leaves that these change. The bytes of the entries
/// are limited as in a cluster, and so is the time to apply them after a crash.
const CHECKPOINT_ENTRIES: u64 = 50_000;

/// Starts the embedded database in `path`, and waits until it can answer.
#[inline(never)]
pub(super) fn start(
    env: Env,
    path: &Path,
    cache_bytes: Option<u64>,
) -> BoxFuture<'_, Result<Cluster>> {
    Box::pin(async move {
        // The client spills into the directory, so it has to hold it too.
        let env = hold_directory(&env, path).await?;
        let settings = ClusterSettings {
            scrub_pause: crate::raft::SCRUB_PAUSE,
            masters: BTreeMap::from([(NODE_NAME.to_owned(), Address::from(NODE_NAME))]),
            shards: EMBEDDED_SHARDS,
            replicas: 1,
            slow_query: None,
            workers: 1,
            raft: RaftConfig { snapshot_after: CHECKPOINT_ENTRIES, ..RaftConfig::default() },
            queries: QueryBounds::default(),
            replace_after: REPLACE_AFTER,
            cache: PageCache::for_process(&env, cache_bytes),
            root: path.to_owned(),
            simulated_disks: false,
            is_embedded: true,
            first_failure: watch::channel(None).0,
        };

        let network = Network::of_one(env.clone());
        let mut node = Node::new(NODE_NAME, NodeRole::Both, &settings, &env);
        node.start(&settings, &network).await?;
        let cluster =
            assemble(env, network, settings, SortedMap::from([(NODE_NAME.to_owned(), node)]));

        let Err(error) = cluster.wait_until_served().await else {
            cluster.renew_indexes().await;
            return Ok(cluster);
        };
        let cause = cluster.failure(NODE_NAME).await?.unwrap_or(error);
        if let Err(error) = cluster.close().await {
            tracing::debug!(%error, "a database that could not be opened was not closed cleanly");
        }
        Err(cause)
    })
}

/// Returns a client of the embedded database in `path`, which it reaches through `transport`.
/// The client keeps `owner` alive, as does everything that it makes.
pub fn embedded_client(
    env: Env,
    path: &Path,
    transport: Arc<dyn Transport>,
    options: ClientOptions,
    owner: Arc<dyn Send + Sync>,
) -> Client {
    env.spill_into(path);
    Client::new(env, transport, vec![Address::from(NODE_NAME)], options).keeping(owner)
}

impl Cluster {
    /// Builds outdated indexes again, so that the first query after an upgrade has them.
    async fn renew_indexes(&self) {
        let nodes = self.0.nodes.lock().await;
        for worker in nodes.values().filter_map(|node| node.handler()?.worker.as_ref()) {
            worker.renew_indexes().await;
        }
    }

    /// Waits until all replicas can answer, with all features of this release. The error says why
    /// one cannot.
    async fn wait_until_served(&self) -> Result<()> {
        let served = async {
            let nodes = self.0.nodes.lock().await;
            let Some(handler) = super::find(&nodes, NODE_NAME)?.handler() else { return Ok(()) };
            tokio::select! {
                biased;
                failure = self.failed() => Err(failure),
                served = serve_all(handler) => served,
            }
        };
        match self.env().timeout(READY_TIMEOUT, served).await {
            Ok(served) => served,
            // Replaying a long log may take longer. Then the first requests wait for it.
            Err(_elapsed) => self.wait_until_placed().await,
        }
    }
}

/// Waits until the groups of the node can answer. Never returns if one of them has ended.
async fn serve_all(node: &NodeHandler) -> Result<()> {
    let Some(worker) = &node.worker else { return Ok(()) };
    worker.joined().await;
    if let Some(error) = worker.unusable().into_values().next() {
        return Err(error);
    }

    if let Some(metadata) = node.master.as_ref().and_then(Master::group) {
        serve(metadata).await;
    }
    for replica in worker.shards().into_iter().filter_map(|shard| worker.replica(shard)) {
        serve(&replica).await;
    }
    Ok(())
}

/// Waits until a replica leads, has applied its whole log, and follows the newest rules.
async fn serve<S: StateMachine>(replica: &Group<S>) {
    let serves = |status: &GroupStatus| {
        status.role == Role::Leader
            && status.applied >= status.last_log
            && replica.level() == NEWEST_LEVEL
    };
    if replica.watch().until(serves).await.is_none() {
        // The node reports why.
        std::future::pending::<()>().await;
    }
}
