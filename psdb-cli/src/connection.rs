//! Opens what the settings name: an embedded database, a cluster in this process, or a running one.
//!
//! A data directory that does not exist is created by the first command that stores something.
//! Until then an empty database in memory answers, so a mistyped path leaves nothing behind.

use std::path::Path;
use std::time::Duration;

use psdb::env::{DiskStats, Env};
use psdb::{Client, Cluster, ConnectOptions};

use crate::failure::Failure;
use crate::settings::{DevCluster, Location, Settings};

/// How long the end waits for workers to hear that its queries have stopped.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// A client, and its cluster if that runs in this process.
pub(crate) struct Connection {
    client: Client,
    cluster: Option<Cluster>,
    /// Whether this is `psdb dev`, which can cause faults.
    is_dev: bool,
    /// Whether the cluster in this process keeps its data in files.
    is_on_disk: bool,
    /// The settings, while their data directory does not exist.
    postponed: Option<Box<Settings>>,
}

impl Connection {
    /// Opens the database, and creates no directory.
    ///
    /// # Errors
    ///
    /// Errors of the database, such as a data directory that another process uses.
    pub(crate) async fn open(settings: &Settings) -> Result<Connection, Failure> {
        let directory = settings.location.directory();
        // A seed is refused together with a directory, and that must not wait for a write.
        let has_seed = matches!(&settings.location, Location::Dev(dev) if dev.seed.is_some());
        if has_seed || !directory.is_some_and(is_missing) {
            return Connection::open_in(settings, directory).await;
        }
        let empty = Connection::in_memory(settings).await?;
        Ok(Connection { postponed: Some(Box::new(settings.clone())), ..empty })
    }

    /// An empty cluster in memory, with the nodes that the data directory would have.
    pub(crate) async fn in_memory(settings: &Settings) -> Result<Connection, Failure> {
        Connection::open_in(settings, None).await
    }

    /// A connection that has only a client.
    pub(crate) fn of_client(client: Client) -> Connection {
        Connection { client, cluster: None, is_dev: false, is_on_disk: false, postponed: None }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Whether the nodes run in other processes.
    pub(crate) fn is_remote(&self) -> bool {
        self.cluster.is_none()
    }

    /// The cluster of `psdb dev`.
    pub(crate) fn dev_cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref().filter(|_| self.is_dev)
    }

    /// The settings, while their data directory does not exist.
    pub(crate) fn postponed(&self) -> Option<&Settings> {
        self.postponed.as_deref()
    }

    /// The data directory, if it is not open because it did not exist.
    pub(crate) fn missing_directory(&self) -> Option<&Path> {
        self.postponed.as_ref()?.location.directory()
    }

    /// Opens the missing directory if another process has created it, or if `creates` says so.
    pub(crate) async fn open_directory(&mut self, creates: bool) -> Result<(), Failure> {
        let Some(settings) = &self.postponed else { return Ok(()) };
        let directory = settings.location.directory();
        if creates || !directory.is_some_and(is_missing) {
            let opened = Box::pin(Connection::open_in(settings, directory)).await?;
            std::mem::replace(self, opened).close().await?;
        }
        Ok(())
    }

    /// How often this process wrote to its disk; `None` if it keeps no data in files.
    pub(crate) fn disk_stats(&self) -> Option<DiskStats> {
        let cluster = self.cluster.as_ref().filter(|_| self.is_on_disk)?;
        Some(cluster.env().disk().stats())
    }

    /// Stops the cluster if it runs in this process, or else the queries on it. Acknowledged writes
    /// are durable already.
    pub(crate) async fn close(&self) -> psdb::Result<()> {
        match &self.cluster {
            Some(cluster) => cluster.close().await,
            None => {
                let _expires =
                    tokio::time::timeout(STOP_TIMEOUT, self.client.queries_stopped()).await;
                Ok(())
            }
        }
    }

    /// Without a `directory`, a cluster in this process is in memory.
    async fn open_in(settings: &Settings, directory: Option<&Path>) -> Result<Connection, Failure> {
        let is_dev = matches!(settings.location, Location::Dev(_));
        if is_dev || directory.is_some() {
            // A database with many shards opens many files. If the limit cannot be raised, a
            // database with few shards still works.
            let _unraised = psdb::env::descriptors::raise_limit();
        }
        let cluster = match (&settings.location, directory, settings.cache_bytes) {
            (Location::Remote(addresses), ..) => return connect(settings, addresses).await,
            (Location::Dev(dev), _, bytes) => start_cluster(dev, directory, bytes).await?,
            (_, None, _) => Cluster::memory().await?,
            (_, Some(path), None) => Cluster::open(path).await?,
            (_, Some(path), Some(bytes)) => {
                Cluster::open_with_cache(Env::real(), path, bytes).await?
            }
        };

        let client = match settings.timeout {
            Some(timeout) => cluster.client().with_timeout(timeout),
            None => cluster.client(),
        };
        let is_on_disk = directory.is_some();
        Ok(Connection { client, cluster: Some(cluster), is_dev, is_on_disk, postponed: None })
    }
}

/// Any other error is reported when the directory is opened.
fn is_missing(directory: &Path) -> bool {
    matches!(directory.try_exists(), Ok(false))
}

async fn connect(settings: &Settings, addresses: &str) -> Result<Connection, Failure> {
    let mut options = ConnectOptions::default();
    if let Some(timeout) = settings.timeout {
        options.connect_timeout = timeout;
        options.client.timeout = timeout;
    }
    let connector = settings.security.connector(addresses).await?;
    Ok(Connection::of_client(connector.options(options).connect().await?))
}

async fn start_cluster(
    dev: &DevCluster,
    directory: Option<&Path>,
    cache_bytes: Option<u64>,
) -> psdb::Result<Cluster> {
    let mut builder =
        Cluster::builder().masters(dev.masters).workers(dev.workers).shards(dev.shards);
    if let Some(replicas) = dev.replicas {
        builder = builder.replicas(replicas);
    }
    if let Some(seed) = dev.seed {
        builder = builder.seed(seed);
    }
    if let Some(path) = directory {
        builder = builder.data_dir(path);
    }
    if let Some(bytes) = cache_bytes {
        builder = builder.cache_bytes(bytes);
    }
    builder.start().await
}
