//! Opens what the settings name: an embedded database, a cluster in this process, or a running one.
//!
//! A data directory that does not exist is created by the first command that stores something.
//! Until then an empty database in memory answers, so a mistyped path leaves nothing behind.

use std::path::Path;
use std::time::Duration;

use psdb::internal::env::DiskStats;
use psdb::{Client, Cluster, ConnectOptions, OpenOptions, Shared};

use crate::failure::Failure;
use crate::settings::{DataLocation, DevCluster, Settings};

/// How long the end waits for workers to hear that its queries have stopped.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// A client, and where its database is.
pub(crate) struct ShellConnection {
    client: Client,
    host: Host,
    /// The settings, while their data directory does not exist.
    postponed: Option<Box<Settings>>,
}

/// What runs the database.
enum Host {
    Servers,
    Memory(Cluster),
    /// This process, or another one that has the directory open.
    Directory(Box<Shared>),
    /// The cluster of `psdb dev`, which can cause faults.
    Dev {
        cluster: Cluster,
        is_on_disk: bool,
    },
}

impl ShellConnection {
    /// Opens the database, and creates no directory.
    ///
    /// # Errors
    ///
    /// Errors of the database, such as a data directory that a server uses.
    pub(crate) async fn open(settings: &Settings) -> Result<ShellConnection, Failure> {
        let directory = settings.location.directory();
        if directory.is_none() && settings.keys.data.has_flag() {
            return Err(Failure::usage(
                "an encryption key needs --data-dir; each node of a cluster gets its own key",
            ));
        }
        // A seed is refused together with a directory, and that must not wait for a write.
        let has_seed = matches!(&settings.location, DataLocation::Dev(dev) if dev.seed.is_some());
        if has_seed || !directory.is_some_and(is_missing) {
            return ShellConnection::open_in(settings, directory).await;
        }
        let empty = ShellConnection::in_memory(settings).await?;
        Ok(ShellConnection { postponed: Some(Box::new(settings.clone())), ..empty })
    }

    /// An empty cluster in memory, with the nodes that the data directory would have.
    pub(crate) async fn in_memory(settings: &Settings) -> Result<ShellConnection, Failure> {
        ShellConnection::open_in(settings, None).await
    }

    /// A connection that has only a client.
    pub(crate) fn of_client(client: Client) -> ShellConnection {
        ShellConnection { client, host: Host::Servers, postponed: None }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns false only if the database is known not to be encrypted.
    pub(crate) async fn may_be_encrypted(&self) -> bool {
        match (&self.postponed, &self.host) {
            // The next command may create the directory, or find it created by another process.
            (Some(settings), _) => settings.keys.data.encrypts_new_directory().unwrap_or(true),
            (None, Host::Memory(_) | Host::Dev { is_on_disk: false, .. }) => false,
            (None, _) => self.client.may_be_encrypted().await,
        }
    }

    /// Whether the nodes are servers.
    pub(crate) fn is_remote(&self) -> bool {
        matches!(self.host, Host::Servers)
    }

    /// The cluster of `psdb dev`.
    pub(crate) fn dev_cluster(&self) -> Option<&Cluster> {
        if let Host::Dev { cluster, .. } = &self.host { Some(cluster) } else { None }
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
            let opened = Box::pin(ShellConnection::open_in(settings, directory)).await?;
            std::mem::replace(self, opened).close().await?;
        }
        Ok(())
    }

    /// How often this process wrote to its disk; `None` if it keeps no data in files.
    pub(crate) fn disk_stats(&self) -> Option<DiskStats> {
        match &self.host {
            Host::Directory(shared) => Some(shared.disk_stats()),
            Host::Dev { cluster, is_on_disk: true } => Some(cluster.env().disk().stats()),
            Host::Servers | Host::Memory(_) | Host::Dev { .. } => None,
        }
    }

    /// Stops the cluster if it runs in this process, or else the queries on it. Acknowledged writes
    /// are durable already.
    pub(crate) async fn close(&self) -> psdb::Result<()> {
        match &self.host {
            Host::Memory(cluster) | Host::Dev { cluster, .. } => cluster.close().await,
            Host::Directory(shared) => shared.close().await,
            Host::Servers => {
                let _expires =
                    tokio::time::timeout(STOP_TIMEOUT, self.client.queries_stopped()).await;
                Ok(())
            }
        }
    }

    /// Without a `directory`, a cluster in this process is in memory.
    async fn open_in(
        settings: &Settings,
        directory: Option<&Path>,
    ) -> Result<ShellConnection, Failure> {
        let is_dev = matches!(settings.location, DataLocation::Dev(_));
        if is_dev || directory.is_some() {
            // A database with many shards opens many files. If the limit cannot be raised, a
            // database with few shards still works.
            let _unraised = psdb::internal::env::descriptors::raise_limit();
        }
        let (client, host) = match (&settings.location, directory) {
            (DataLocation::Remote(addresses), _) => return connect(settings, addresses).await,
            (DataLocation::Dev(dev), _) => {
                let cluster = start_cluster(dev, directory, settings).await?;
                (cluster.client(), Host::Dev { cluster, is_on_disk: directory.is_some() })
            }
            (_, None) => {
                let cluster = Cluster::memory().await?;
                (cluster.client(), Host::Memory(cluster))
            }
            (_, Some(path)) => {
                let mut options =
                    OpenOptions { cache_bytes: settings.cache_bytes, ..Default::default() };
                options.client.timeout = settings.timeout.unwrap_or(options.client.timeout);
                let shared = match settings.keys.data.key_of(path).await? {
                    Some(key) => psdb::open_encrypted(path, key, options).await?,
                    None => psdb::open_with(path, options).await?,
                };
                (shared.client(), Host::Directory(Box::new(shared)))
            }
        };

        let client = match settings.timeout {
            Some(timeout) => client.with_timeout(timeout),
            None => client,
        };
        Ok(ShellConnection { client, host, postponed: None })
    }
}

/// Any other error is reported when the directory is opened.
fn is_missing(directory: &Path) -> bool {
    matches!(directory.try_exists(), Ok(false))
}

async fn connect(settings: &Settings, addresses: &str) -> Result<ShellConnection, Failure> {
    let mut options = ConnectOptions::default();
    if let Some(timeout) = settings.timeout {
        options.connect_timeout = timeout;
        options.client.timeout = timeout;
    }
    let connector = settings.security.connector(addresses).await?;
    Ok(ShellConnection::of_client(connector.options(options).connect().await?))
}

async fn start_cluster(
    dev: &DevCluster,
    directory: Option<&Path>,
    settings: &Settings,
) -> Result<Cluster, Failure> {
    let mut builder =
        Cluster::builder().masters(dev.masters).workers(dev.workers).shards(dev.shards);
    if let Some(replicas) = dev.replicas {
        builder = builder.replicas(replicas);
    }
    if let Some(seed) = dev.seed {
        builder = builder.seed(seed);
    }
    if let Some(path) = directory {
        let key = settings.keys.data.key_of(&path.join("master-1")).await?;
        builder = key.into_iter().fold(builder.data_dir(path), psdb::ClusterBuilder::key);
    }
    if let Some(bytes) = settings.cache_bytes {
        builder = builder.cache_bytes(bytes);
    }
    Ok(builder.start().await?)
}
