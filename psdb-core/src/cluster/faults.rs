//! The faults that a test can cause in an in-process cluster.
//!
//! [`Cluster::heal`] ends the faults of the network, [`Cluster::restart`] those of a node. For
//! faults of single disk operations, [`Cluster::fail_disk`] returns the simulated disk.

use std::time::Duration;

use futures_util::future::join_all;

use super::{Cluster, NodeRole, check_unused, find};
use crate::env::SimDisk;
use crate::types::{Address, Error, Result};

impl Cluster {
    /// Crashes a node as a power cut would: it stops at once, and data that it has not synced are
    /// lost.
    ///
    /// A node on real files keeps everything that it has written, as after `kill -9`.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`]. Nothing happens to a node that does not run.
    pub async fn crash(&self, node: &str) -> Result<()> {
        let mut nodes = self.0.nodes.lock().await;
        let node = nodes.get_mut(node).ok_or_else(|| Error::NodeNotFound { name: node.into() })?;
        node.crash(&self.0.network).await;
        Ok(())
    }

    /// Hands the leads of a node over to other nodes, as a server does before it stops. The node
    /// takes no new leads until it is started again. Call [`Cluster::crash`] next.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`]. Nothing happens to a node that does not run.
    pub async fn retire(&self, node: &str) -> Result<()> {
        if let Some(handler) = find(&*self.0.nodes.lock().await, node)?.handler() {
            handler.retire().await;
        }
        Ok(())
    }

    /// Crashes all nodes at the same moment, as a power cut of the whole room would.
    pub async fn crash_all(&self) {
        let mut nodes = self.0.nodes.lock().await;
        join_all(nodes.values_mut().map(|node| node.crash(&self.0.network))).await;
    }

    /// Starts a crashed node with the data on its disk. If the node is paused, this ends the pause.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`]; [`Error::Corrupt`] or [`Error::Storage`] when its data cannot be
    /// used; [`Error::InvalidRequest`] when another node runs at its address.
    pub async fn restart(&self, node: &str) -> Result<()> {
        let mut nodes = self.0.nodes.lock().await;
        check_unused(&nodes, node, find(&nodes, node)?.address())?;
        let found = nodes.get_mut(node).ok_or_else(|| Error::NodeNotFound { name: node.into() })?;
        self.0.network.resume(found.address());
        found.start(&self.0.settings, &self.0.network).await
    }

    /// Starts a worker at another address, as a new container with the old disk would. If the
    /// worker runs, it crashes first.
    ///
    /// [`Cluster::partition`] and [`Cluster::cut`] then know the worker by that address. All other
    /// methods keep taking its name.
    ///
    /// # Errors
    ///
    /// As [`Cluster::restart`]; [`Error::InvalidRequest`] for a master, which has to keep its
    /// address.
    pub async fn restart_at(&self, worker: &str, address: &str) -> Result<()> {
        let address = Address::from(address);
        let mut nodes = self.0.nodes.lock().await;
        check_unused(&nodes, worker, &address)?;
        let found =
            nodes.get_mut(worker).ok_or_else(|| Error::NodeNotFound { name: worker.into() })?;
        if found.state().role != NodeRole::Worker {
            let reason = format!("node '{worker}' is a master, and has to keep its address");
            return Err(Error::InvalidRequest { reason });
        }

        found.crash(&self.0.network).await;
        self.0.network.resume(&address);
        found.move_to(address);
        found.start(&self.0.settings, &self.0.network).await
    }

    /// Whether a node will stop at its next write, because its log has failed.
    pub(crate) async fn has_failed_log(&self, node: &str) -> bool {
        self.0.nodes.lock().await.get(node).is_some_and(super::node::Node::has_failed_log)
    }

    /// Crashes a node and replaces its disk by an empty one.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`]; [`Error::InvalidRequest`] when the cluster lives on real files.
    pub async fn wipe(&self, node: &str) -> Result<()> {
        self.replace_disk(node, SimDisk::new()).await
    }

    /// Returns a copy of a node's disk, for [`Cluster::restore`].
    ///
    /// # Errors
    ///
    /// As [`Cluster::wipe`].
    pub async fn backup(&self, node: &str) -> Result<SimDisk> {
        Ok(self.fail_disk(node).await?.backup())
    }

    /// Crashes a node and replaces its disk by an earlier copy.
    ///
    /// # Errors
    ///
    /// As [`Cluster::wipe`].
    pub async fn restore(&self, node: &str, backup: &SimDisk) -> Result<()> {
        self.replace_disk(node, backup.backup()).await
    }

    async fn replace_disk(&self, node: &str, disk: SimDisk) -> Result<()> {
        let mut nodes = self.0.nodes.lock().await;
        let found = nodes.get_mut(node).ok_or_else(|| Error::NodeNotFound { name: node.into() })?;
        if found.sim_disk().is_none() {
            return Err(on_real_files(node));
        }
        found.crash(&self.0.network).await;
        found.replace_disk(disk);
        Ok(())
    }

    /// Delays all messages to and from a node until [`Cluster::heal`] or a restart.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`].
    pub async fn pause(&self, node: &str) -> Result<()> {
        self.0.network.pause(find(&*self.0.nodes.lock().await, node)?.address());
        Ok(())
    }

    /// Sets a node's wall clock ahead of the others. Zero corrects it again.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`].
    pub async fn set_clock_ahead(&self, node: &str, by: Duration) -> Result<()> {
        find(&*self.0.nodes.lock().await, node)?.env().set_clock_ahead(by);
        Ok(())
    }

    /// Returns by how many milliseconds a node's wall clock is ahead of most others, as far as the
    /// node knows. The number is negative if the clock is behind.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`].
    pub async fn clock_ahead_millis(&self, node: &str) -> Result<i64> {
        Ok(find(&*self.0.nodes.lock().await, node)?.env().clock_ahead_millis())
    }

    /// Cuts the network between two sets of nodes, in both directions. Nodes in neither set still
    /// reach all others.
    pub fn partition(&self, one: &[&str], other: &[&str]) {
        self.0.network.partition(&addresses(one), &addresses(other));
    }

    /// Loses every message from a node in `from` to a node in `to`. Messages in the other direction
    /// arrive.
    pub fn cut(&self, from: &[&str], to: &[&str]) {
        self.0.network.cut(&addresses(from), &addresses(to));
    }

    /// Whether a cut, a partition or a pause keeps the messages of one node from another.
    pub fn is_cut(&self, from: &str, to: &str) -> bool {
        self.0.network.is_cut(&from.into(), &to.into())
    }

    /// Drops this percentage of all messages, requests as well as replies.
    pub fn drop_percent(&self, percent: u8) {
        self.0.network.drop_percent(percent);
    }

    /// Delays every message by a random time up to `longest`, so that messages may arrive in
    /// another order.
    pub fn delay(&self, longest: Duration) {
        self.0.network.delay(Duration::ZERO, longest);
    }

    /// Limits the bandwidth between each two nodes, and between each client and each node.
    pub fn limit_bandwidth(&self, bytes_per_second: u64) {
        self.0.network.limit_bandwidth(bytes_per_second);
    }

    /// Delivers this percentage of all requests twice.
    pub fn duplicate_percent(&self, percent: u8) {
        self.0.network.duplicate_percent(percent);
    }

    /// Delivers this percentage of the requests that a shard has carried out once more, up to four
    /// seconds later.
    pub fn echo_percent(&self, percent: u8) {
        self.0.network.echo_percent(percent);
    }

    /// Makes every query that a worker starts take longer by the time `by`, until the worker
    /// restarts or this is called again.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`].
    pub async fn hold_up_queries(&self, worker: &str, by: Duration) -> Result<()> {
        let nodes = self.0.nodes.lock().await;
        let handler = find(&nodes, worker)?.handler();
        if let Some(worker) = handler.and_then(|handler| handler.worker.as_ref()) {
            worker.hold_up_queries(by);
        }
        Ok(())
    }

    /// Ends every fault of the network.
    pub fn heal(&self) {
        self.0.network.heal();
    }

    /// Returns the simulated disk of a node, whose operations a test can let fail.
    ///
    /// # Errors
    ///
    /// [`Error::NodeNotFound`]; [`Error::InvalidRequest`] when the cluster lives on real files.
    pub async fn fail_disk(&self, node: &str) -> Result<SimDisk> {
        let nodes = self.0.nodes.lock().await;
        find(&nodes, node)?.sim_disk().cloned().ok_or_else(|| on_real_files(node))
    }
}

fn addresses(names: &[&str]) -> Vec<Address> {
    names.iter().map(|name| Address::from(*name)).collect()
}

fn on_real_files(node: &str) -> Error {
    Error::InvalidRequest {
        reason: format!("node '{node}' is on real files, which cannot be made to fail"),
    }
}
