//! The embedded database: one node that is master and worker, with one log for both.
//!
//! It has all features of a cluster. Every shard has its only replica here, so the database is open
//! only when all replicas can answer. If one cannot be started, opening fails, since no other node
//! could answer for it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;

use super::Cluster;
use super::REPLACE_AFTER;
use super::builder::{READY_TIMEOUT, assemble};
use super::node::{ClusterSettings, Node, NodeRole};
use crate::env::Env;
use crate::raft::{Group, RaftConfig, Role};
use crate::shard::Shard;
use crate::sharding::EMBEDDED_SHARDS;
use crate::sorted::SortedMap;
use crate::storage::PageCache;
use crate::transport::BoxFuture;
use crate::transport::in_process::Network;
use crate::types::{Address, Result, ShardId};
use crate::worker::QueryBounds;

/// The name and address of the only node.
const NODE_NAME: &str = "node-1";
/// How often opening checks whether all replicas run.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Starts the embedded database in `path`, and waits until it can answer.
#[inline(never)]
pub(super) fn start(
    env: Env,
    path: &Path,
    cache_bytes: Option<u64>,
) -> BoxFuture<'_, Result<Cluster>> {
    Box::pin(async move {
        let settings = ClusterSettings {
            masters: BTreeMap::from([(NODE_NAME.to_owned(), Address::from(NODE_NAME))]),
            shards: EMBEDDED_SHARDS,
            replicas: 1,
            workers: 1,
            raft: RaftConfig::default(),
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

        let Err(error) = cluster.wait_until_served().await else { return Ok(cluster) };
        let cause = cluster.failure(NODE_NAME).await?.unwrap_or(error);
        if let Err(error) = cluster.close().await {
            tracing::debug!(%error, "a database that could not be opened was not closed cleanly");
        }
        Err(cause)
    })
}

impl Cluster {
    /// Waits until the replicas of all shards can answer, with all features of this release. The
    /// error says why one cannot.
    async fn wait_until_served(&self) -> Result<()> {
        self.wait_until_placed().await?;
        let shards: Vec<ShardId> = self.client().shards().await?.iter().map(|s| s.shard).collect();
        let deadline = self.env().instant() + READY_TIMEOUT;
        // Replaying a long log may take longer than this. Then the first requests wait for it.
        while !(self.serves_all(&shards).await? && self.has_newest_rules().await)
            && self.env().instant() < deadline
        {
            self.env().sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Whether the replicas of all these shards lead and have applied their whole logs.
    async fn serves_all(&self, shards: &[ShardId]) -> Result<bool> {
        let nodes = self.0.nodes.lock().await;
        let node = super::find(&nodes, NODE_NAME)?;
        if let Some(failure) = node.failure() {
            return Err(failure);
        }
        let Some(worker) = node.handler().and_then(|handler| handler.worker.as_ref()) else {
            return Ok(false);
        };
        if let Some(error) = worker.unusable().into_values().next() {
            return Err(error);
        }
        let serves = |replica: Group<Shard>| {
            let status = replica.status();
            status.role == Role::Leader && status.applied >= status.last_log
        };
        Ok(shards.iter().all(|shard| worker.replica(*shard).is_some_and(serves)))
    }
}
