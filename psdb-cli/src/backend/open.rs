//! Opens the database that the settings name.

use psdb::env::Env;
use psdb::{Client, Cluster, ConnectOptions};

use super::Backend;
use super::client::ClientBackend;
use crate::failure::Failure;
use crate::settings::{DevCluster, Location, Settings};

/// Opens an embedded database, starts a cluster in this process, or connects to a running cluster.
///
/// # Errors
///
/// Errors of the database, such as a data directory that another process uses.
pub(crate) async fn open(settings: &Settings) -> Result<Box<dyn Backend>, Failure> {
    if matches!(settings.location, Location::Directory(_) | Location::Dev(_)) {
        // A database with many shards opens many files. If the limit cannot be raised, a database
        // with few shards still works.
        let _unraised = psdb::env::descriptors::raise_limit();
    }
    let cluster = match &settings.location {
        Location::Memory => Cluster::memory().await?,
        Location::Directory(path) => match settings.cache_bytes {
            Some(bytes) => Cluster::open_with_cache(Env::real(), path, bytes).await?,
            None => Cluster::open(path).await?,
        },
        Location::Dev(dev) => start_cluster(dev, settings.cache_bytes).await?,
        Location::Remote(addresses) => {
            let mut options = ConnectOptions::default();
            if let Some(timeout) = settings.timeout {
                options.connect_timeout = timeout;
                options.client.timeout = timeout;
            }
            let connector = settings.security.connector(addresses).await?;
            let client = connector.options(options).connect().await?;
            return Ok(Box::new(ClientBackend::connected(client)));
        }
    };
    Ok(Box::new(ClientBackend::new(cluster, settings)))
}

/// The documents as `client` shows them, which is that of a transaction.
pub(crate) fn through(client: Client) -> Box<dyn Backend> {
    Box::new(ClientBackend::connected(client))
}

async fn start_cluster(dev: &DevCluster, cache_bytes: Option<u64>) -> psdb::Result<Cluster> {
    let mut builder =
        Cluster::builder().masters(dev.masters).workers(dev.workers).shards(dev.shards);
    if let Some(replicas) = dev.replicas {
        builder = builder.replicas(replicas);
    }
    if let Some(seed) = dev.seed {
        builder = builder.seed(seed);
    }
    if let Some(path) = &dev.data_dir {
        builder = builder.data_dir(path);
    }
    if let Some(bytes) = cache_bytes {
        builder = builder.cache_bytes(bytes);
    }
    builder.start().await
}
