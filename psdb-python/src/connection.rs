//! `Connection`: a directory, a database in memory or a cluster, from its opening to `close`.
//!
//! A child of `fork` opens a directory or a cluster again at its first request. It refuses a
//! directory that is not the one that its parent has opened.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use psdb::env::Env;
use psdb::internal::storage::Identity;
use psdb::{
    ClientOptions, Cluster, ClusterBuilder, ConnectOptions, Connector, OpenOptions, Shared,
};
use pyo3::prelude::*;
use tokio::sync::watch;

use crate::call::Call;
use crate::client::Client;
use crate::failure::{self, OrRaise as _, refused};
use crate::input::Seconds;
use crate::keys::Key;
use crate::mutex::Mutex;
use crate::process::{Local, Process};
use crate::reply::Reply;

/// The directories that may be open. It is locked only with the GIL.
static DIRECTORIES: Mutex<Vec<Weak<Connection>>> = Mutex::new(Vec::new());

pub(crate) struct Connection {
    place: Place,
    /// `None` when it is closed. It is locked only with the GIL, which a thread that forks has too.
    opened: Mutex<Option<Local<Arc<Opened>>>>,
}

#[derive(Clone)]
enum Place {
    /// `number` is that of the directory, from its first opening on.
    Directory {
        path: PathBuf,
        cache_bytes: Option<u64>,
        key: Option<Key>,
        number: Option<u64>,
    },
    Memory,
    Nodes {
        masters: u32,
        workers: u32,
        shards: u32,
        replicas: Option<u32>,
    },
    Remote(Connector),
}

pub(crate) struct Opened {
    pub(crate) client: psdb::Client,
    pub(crate) host: Host,
    /// Becomes true at `close`, which wakes the readers of feeds.
    pub(crate) closed: watch::Sender<bool>,
}

/// What runs the database.
pub(crate) enum Host {
    Directory(Box<Shared>),
    Here(Cluster),
    Remote,
}

#[pyfunction]
pub(crate) fn open(
    py: Python<'_>,
    path: PathBuf,
    cache_bytes: Option<u64>,
    key: Option<Key>,
) -> PyResult<Call> {
    Place::Directory { path: std::path::absolute(path)?, cache_bytes, key, number: None }
        .first_opening(py)
}

#[pyfunction]
pub(crate) fn memory(py: Python<'_>) -> PyResult<Call> {
    Place::Memory.first_opening(py)
}

#[pyfunction]
pub(crate) fn cluster(
    py: Python<'_>,
    masters: u32,
    workers: u32,
    shards: u32,
    replicas: Option<u32>,
) -> PyResult<Call> {
    Place::Nodes { masters, workers, shards, replicas }.first_opening(py)
}

#[pyfunction]
pub(crate) fn connect(
    py: Python<'_>,
    url: &str,
    connect_timeout: Seconds,
    authority: Option<PathBuf>,
    certificate: Option<(PathBuf, PathBuf)>,
    user: Option<(String, String)>,
    token: Option<String>,
) -> PyResult<Call> {
    let options = ConnectOptions { connect_timeout: connect_timeout.0, ..Default::default() };
    let mut connector = Connector::new(url).options(options);
    if let Some(file) = authority {
        connector = connector.authority(std::path::absolute(file)?);
    }
    if let Some((cert, key)) = certificate {
        connector = connector.certificate(std::path::absolute(cert)?, std::path::absolute(key)?);
    }
    connector = match (user, token) {
        (Some(_), Some(_)) => return Err(refused("give a user or a token, not both")).or_raise(py),
        (Some((name, password)), None) => connector.user(&name, &password),
        (None, Some(token)) => connector.token(&token),
        (None, None) => connector,
    };
    Place::Remote(connector).first_opening(py)
}

/// The connections to directories that have not been dropped.
pub(crate) fn directories() -> Vec<Arc<Connection>> {
    DIRECTORIES.lock().iter().filter_map(Weak::upgrade).collect()
}

impl Place {
    fn first_opening(mut self, py: Python<'_>) -> PyResult<Call> {
        let process = Process::current(py)?;
        Ok(Call::new(process, async move {
            let opened = process.local(Arc::new(self.clone().open(None).await?));
            if let Place::Directory { path, number, .. } = &mut self {
                *number = number_of(path).await?;
            }
            let connection = Connection { place: self, opened: Mutex::new(Some(opened)) };
            Ok(Reply::Object(Box::new(move |py| {
                Ok(Bound::new(py, Client::new(connection.listed()))?.into_any())
            })))
        }))
    }

    async fn open(self, timeout: Option<Duration>) -> psdb::Result<Opened> {
        let here = |cluster: Cluster| (cluster.client(), Host::Here(cluster));
        let (client, host) = match self {
            Place::Directory { path, cache_bytes, key, number } => {
                if number.is_some() && number_of(&path).await? != number {
                    return Err(psdb::Error::WrongIdentity {
                        path: path.display().to_string(),
                        reason: "it was removed or replaced while it was open; open it again"
                            .into(),
                        stale: false,
                    });
                }
                let usual = ClientOptions::default();
                let client = ClientOptions { timeout: timeout.unwrap_or(usual.timeout), ..usual };
                let options = OpenOptions { cache_bytes, client };
                let shared = match key {
                    Some(Key(key)) => psdb::open_encrypted(path, key, options).await?,
                    None => psdb::open_with(path, options).await?,
                };
                (shared.client().with_timeout(usual.timeout), Host::Directory(Box::new(shared)))
            }
            Place::Memory => here(Cluster::memory().await?),
            Place::Nodes { masters, workers, shards, replicas } => {
                let builder = Cluster::builder().masters(masters).workers(workers).shards(shards);
                let builder = replicas.into_iter().fold(builder, ClusterBuilder::replicas);
                here(builder.start().await?)
            }
            Place::Remote(connector) => (connector.connect().await?, Host::Remote),
        };
        Ok(Opened { client, host, closed: watch::Sender::default() })
    }
}

impl Connection {
    fn listed(self) -> Arc<Connection> {
        let connection = Arc::new(self);
        if let Place::Directory { .. } = connection.place {
            let mut listed = DIRECTORIES.lock();
            listed.retain(|other| other.strong_count() > 0);
            listed.push(Arc::downgrade(&connection));
        }
        connection
    }

    /// What is open in this process. A child has `timeout` to open it again.
    pub(crate) fn opened(
        &self,
        py: Python<'_>,
        timeout: Option<Duration>,
    ) -> PyResult<(Process, Arc<Opened>)> {
        if let Some(opened) = self.opened_here(py)? {
            return Ok(opened);
        }
        if let Place::Memory | Place::Nodes { .. } = self.place {
            let text = "a database in memory belongs to the process before fork; make a new one \
                        here, or share a directory with psdb.open(path)";
            return Err(failure::closed(py, text));
        }

        let process = Process::current(py)?;
        let opened = crate::call::wait(py, process, Box::pin(self.place.clone().open(timeout)))?;
        let opened = process.local(Arc::new(opened.or_raise(py)?));
        // Another thread may have opened or closed it meanwhile.
        if self.opened_here(py)?.is_none() {
            *self.opened.lock() = Some(opened);
        }
        self.opened(py, timeout)
    }

    /// Refuses a closed connection. Returns `None` if only the parent process has it open.
    pub(crate) fn opened_here(&self, py: Python<'_>) -> PyResult<Option<(Process, Arc<Opened>)>> {
        let here = |it: &Local<Arc<Opened>>| it.here().map(|(process, it)| (process, it.clone()));
        let opened = self.opened.lock().as_ref().map(here);
        opened.ok_or_else(|| failure::closed(py, "the client is closed"))
    }

    pub(crate) fn close(&self, py: Python<'_>) -> PyResult<Call> {
        let opened = self.take();
        Ok(Call::new(Process::current(py)?, async move {
            if let Some((_, opened)) = opened.as_ref().and_then(Local::here) {
                opened.close().await?;
            }
            Ok(Reply::NONE)
        }))
    }

    /// Refuses further requests, and returns what the caller has to close.
    pub(crate) fn take(&self) -> Option<Local<Arc<Opened>>> {
        self.opened.lock().take()
    }
}

impl Opened {
    pub(crate) async fn close(&self) -> psdb::Result<()> {
        /// How long the queries of this client get to stop on a cluster.
        const STOP_QUERIES: Duration = Duration::from_secs(1);

        self.closed.send_replace(true);
        match &self.host {
            Host::Directory(shared) => shared.close().await,
            Host::Here(cluster) => cluster.close().await,
            Host::Remote => {
                let stopped = self.client.queries_stopped();
                let _too_late = tokio::time::timeout(STOP_QUERIES, stopped).await;
                Ok(())
            }
        }
    }
}

/// The random number of the database at `path`, or `None` if `path` holds no database.
async fn number_of(path: &Path) -> psdb::Result<Option<u64>> {
    let path = path.to_owned();
    let identity = Env::real().blocking(move || Identity::read(&Env::real(), &path)).await?;
    Ok(identity.map(|identity| identity.directory))
}
