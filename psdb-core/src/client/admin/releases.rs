//! Finds out the release of each node, and whether an upgrade is finished.
//!
//! The client asks each node itself, so the answer does not depend on the release of the leading
//! master. Releases 0.1.0 and 0.1.1 do not know the question, and both call themselves 0.1.0. They
//! differ in the requests that they can read:
//!
//! | release | `GetRelease` | `ListProblems` on a master, `IndexBefore` on a replica |
//! |---|---|---|
//! | 0.1.0 | no | no |
//! | 0.1.1 | no | yes |
//! | later | yes | yes |
//!
//! Invariant: a release is never guessed. It is unknown unless the node's answers prove it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, try_join3};
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::codec::frame;
use crate::env::Instant;
use crate::protocol::{
    MasterInfo, MasterRequest, MasterResponse, NodeRelease, Reply, ShardInfo, ShardRequest,
    ShardResponse, WorkerInfo, WorkerStatus,
};
use crate::raft::NEWEST_LEVEL;
use crate::transport::Service;
use crate::types::{Address, Error, GroupId, NodeId, Result};

/// How long a node may take for one answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// Returns the release of each master and worker, such as `0.1.2`, by the name of the node.
    ///
    /// It is `None` for a node that does not answer within a second, and for a worker of a release
    /// before 0.1.2 that has no replica. On a cluster with users this needs the permission
    /// `cluster`.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    ///
    /// # Examples
    ///
    /// ```
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = psdb_core::Cluster::memory().await?;
    /// let releases = cluster.client().releases().await?;
    /// assert_eq!(releases["node-1"].as_deref(), Some(env!("CARGO_PKG_VERSION")));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub async fn releases(&self) -> Result<BTreeMap<String, Option<String>>> {
        let (masters, workers, shards) =
            try_join3(self.masters(), self.workers(), self.shards()).await?;
        let of_masters = join_all(masters.iter().map(|master| self.master_release(master)));
        let of_workers = join_all(workers.iter().map(|info| self.worker_release(info, &shards)));
        let (of_masters, of_workers) = join(of_masters, of_workers).await;

        let masters = masters.into_iter().map(|master| master.name).zip(of_masters);
        let workers = workers.into_iter().map(|worker| worker.name).zip(of_workers);
        Ok(masters.chain(workers).collect())
    }

    /// Checks that all nodes have a release with transactions.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] if one has not.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub async fn require_transactions(&self) -> Result<()> {
        let deadline = self.router.deadline(self.timeout);
        self.router.require_base(deadline).await
    }

    /// Waits until all shards have followed the masters, who have agreed to finish an upgrade.
    pub(super) async fn await_upgrade(&self, deadline: Instant) -> Result<()> {
        // A leader of an earlier release knows no later level, so it sees nothing to finish.
        let level = self.router.ask_level(GroupId::METADATA, deadline).await?;
        if level < NEWEST_LEVEL {
            self.check_one_release().await?;
        }

        for ShardInfo { shard, .. } in self.shards().await? {
            self.router.await_level(shard, level, deadline).await?;
        }
        Ok(())
    }

    /// Refuses to finish an upgrade unless all nodes are known to have the same release.
    async fn check_one_release(&self) -> Result<()> {
        let releases = self.releases().await?;
        let first = releases.values().next();
        if releases.values().all(|release| release.is_some() && Some(release) == first) {
            return Ok(());
        }
        let reason = "not all nodes run with the same release; 'status' shows their releases";
        Err(Error::NotReady { what: "finishing the upgrade".into(), reason: reason.into() })
    }

    async fn master_release(&self, master: &MasterInfo) -> Option<String> {
        match self.ask_about_itself(&master.address, &MasterRequest::GetRelease).await? {
            Reply::Done(response) => release_in(response, master.node),
            Reply::Failed(Error::InvalidRequest { .. }) => {
                let body = frame::encode(&MasterRequest::ListProblems);
                let to = (Service::Master, GroupId::METADATA);
                self.early_release::<MasterResponse>(&master.address, to, &body).await
            }
            _ => None,
        }
    }

    async fn worker_release(&self, worker: &WorkerInfo, shards: &[ShardInfo]) -> Option<String> {
        let is_alive = worker.status == WorkerStatus::Alive;
        match self.ask_about_itself(&worker.address, &MasterRequest::GetRelease).await? {
            Reply::Done(response) => release_in(response, worker.node),
            // An early worker answers this to every request for the masters. It does not say who it
            // is, so only heartbeats show that the address is still that of this worker.
            Reply::NotLeader(_) if is_alive => {
                let held = shards.iter().find(|info| info.replicas.contains(&worker.address))?;
                let body = frame::encode(&ShardRequest::IndexBefore { age: Duration::ZERO });
                let to = (Service::Shard, GroupId::of_shard(held.shard));
                self.early_release::<ShardResponse>(&worker.address, to, &body).await
            }
            _ => None,
        }
    }

    /// Asks one node, once.
    pub(super) async fn ask_about_itself(
        &self,
        at: &Address,
        request: &MasterRequest,
    ) -> Option<Reply<MasterResponse>> {
        let body = frame::encode(request);
        let timeout = NODE_TIMEOUT.min(self.timeout);
        self.router.ask_node(at, Service::Master, GroupId::METADATA, &body, timeout).await
    }

    /// Tells the first two releases apart by a request that only the second one can read.
    async fn early_release<A: DeserializeOwned>(
        &self,
        at: &Address,
        (service, group): (Service, GroupId),
        body: &Bytes,
    ) -> Option<String> {
        match self.router.ask_node::<A>(at, service, group, body, NODE_TIMEOUT).await? {
            Reply::Failed(Error::InvalidRequest { .. }) => Some("0.1.0".into()),
            Reply::Done(_) | Reply::NotLeader(_) => Some("0.1.1".into()),
            Reply::NotHere | Reply::Failed(_) => None,
        }
    }
}

/// Returns the release in a response, if it comes from the node that was `asked`.
fn release_in(response: MasterResponse, asked: NodeId) -> Option<String> {
    match response {
        MasterResponse::Release(NodeRelease { node, release }) if node == asked => Some(release),
        _ => None,
    }
}
