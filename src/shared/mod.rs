//! An embedded database that several processes have open at the same time.
//!
//! ```text
//! the owner    Client ─► route ─► Cluster ◄─ server ◄─┐
//! the others   Client ─► route ─► connection ─► DIR/socket
//! ```
//! Each [`open`] starts a *member*: a task that owns the directory, or else connects to the owner.
//! When the owner is gone, the members compete for the directory again. The client only sees that
//! its messages got no reply, and repeats them under the same idempotency keys.
//!
//! | module | job |
//! |---|---|
//! | `member` | owns or joins, again and again |
//! | `directory` | the locks and the socket in the directory |
//! | `route` | the transport of the client |
//! | `server`, `connection` | the two ends of the socket |
//! | `frame` | what they send |
//!
//! Invariant: the owner is a [`Cluster`] that has the lock of the directory. No process ever takes
//! that lock from another, so there are never two owners.

mod connection;
mod directory;
mod frame;
mod member;
mod route;
mod server;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::{DiskStats, Env, fork};
use psdb_core::{Client, ClientOptions, Cluster, Error, Outcome, Result};
use tokio::sync::watch;

use directory::SharedDirectory;
use member::DirectoryMember;
use route::{OwnerRoute, RouteState};

/// How long closing waits for the owner to hear that the queries of this process have stopped.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// The settings of [`open_with`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenOptions {
    /// How many bytes of pages this process keeps in memory while it is the owner. The default is
    /// a quarter of the machine's memory.
    pub cache_bytes: Option<u64>,
    /// How requests behave. Their timeout is also how long opening waits for a silent owner.
    pub client: ClientOptions,
}

/// An embedded database that other processes may have open too. [`open`] returns it.
///
/// It is cheap to clone. It stays open until [`Shared::close`], or as long as there is a clone, a
/// [`Client`] or a [`psdb_core::Database`] of it.
#[derive(Clone)]
pub struct Shared {
    client: Client,
    env: Env,
    route: Arc<OwnerRoute>,
    /// The member ends when this is true or dropped.
    stop: Arc<watch::Sender<bool>>,
}

/// Opens the embedded database in the directory `path`, or creates it there, and shares it with
/// the other processes of this user that open it.
///
/// The first process is the *owner*, and is as fast as with [`Cluster::open`]. The others send it
/// their requests through a socket in the directory. When the owner ends or is killed, one of them
/// takes over. Requests go on, and each write is applied once.
///
/// The database keeps to the directory that it has opened. If that is removed, its writes fail, and
/// opening the path again returns a new database.
///
/// Tasks of the caller's runtime serve the other processes. So the runtime needs its I/O driver,
/// and must keep running.
///
/// # Errors
///
/// [`Error::DirectoryInUse`] when a process has the directory that does not share it, such as a
/// server. [`Error::Unavailable`] when the owner is silent for 30 s, or has another protocol.
/// [`Error::PermissionDenied`] when another user runs it. Otherwise as [`Cluster::open`].
///
/// # Examples
///
/// ```
/// # let directory = std::env::temp_dir().join(format!("psdb-open-{}", std::process::id()));
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let first = psdb::open(&directory).await?;
/// let second = psdb::open(&directory).await?; // usually in another process
/// assert!(first.is_owner() && !second.is_owner());
///
/// let notes = second.client().create_database("notes").await?;
/// notes.insert_json(r#"{"text": "hello"}"#).await?;
/// first.close().await?;
/// assert_eq!(notes.count_all().await?.count, 1);
/// assert!(second.is_owner());
/// second.close().await
/// # })?;
/// # std::fs::remove_dir_all(directory)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub async fn open(path: impl AsRef<Path>) -> Result<Shared> {
    open_with(path, OpenOptions::default()).await
}

/// Opens as [`open`] does, with other settings.
///
/// # Errors
///
/// As [`open`].
pub async fn open_with(path: impl AsRef<Path>, options: OpenOptions) -> Result<Shared> {
    Shared::open(path.as_ref(), options).await
}

impl Shared {
    async fn open(path: &Path, options: OpenOptions) -> Result<Shared> {
        let directory = SharedDirectory::create(path).await?;
        let env = directory.env().clone();
        let (route, publisher) = OwnerRoute::new();
        let (stop, stopped) = watch::channel(false);
        let stop = Arc::new(stop);
        let client = Cluster::embedded_client(
            env.clone(),
            directory.path(),
            route.clone(),
            options.client,
            stop.clone(),
        );

        env.spawn(DirectoryMember::new(directory, options, publisher, stopped).run()).detach();
        match route.until(|state| !matches!(state, RouteState::Searching(_))).await {
            Some(RouteState::Failed(error) | RouteState::Closed(Err(error))) => Err(error),
            Some(_) => Ok(Shared { client, env, route, stop }),
            None => Err(Error::Internal {
                reason: "opening was interrupted; the runtime needs its I/O driver".into(),
                outcome: Outcome::NotApplied,
            }),
        }
    }

    /// Returns a client. It and its databases stay valid when the owner changes.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Whether the database runs here, so that requests need no other process.
    pub fn is_owner(&self) -> bool {
        self.route.is_owner()
    }

    /// Closes the database in this process. An owner hands it over, and waits for no other process.
    /// Later requests of its clients fail at once.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] when a disk fails at the last write.
    pub async fn close(&self) -> Result<()> {
        if !self.is_owner() {
            let _expire = self.env.timeout(STOP_TIMEOUT, self.client.queries_stopped()).await;
        }
        self.stop.send_replace(true);
        match self.route.until(|state| matches!(state, RouteState::Closed(_))).await {
            Some(RouteState::Closed(closed)) => closed,
            // Its runtime has ended, and has dropped the database.
            _ => Ok(()),
        }
    }

    /// How often this process has used the disk for the database.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn disk_stats(&self) -> DiskStats {
        self.env.disk().stats()
    }

    /// Prepares all databases of this process for a `fork` without `exec`.
    ///
    /// Register it together with [`Shared::after_fork_in_parent`] and
    /// [`Shared::after_fork_in_child`], as for `pthread_atfork`. Without them a child keeps the
    /// lock of the directory, and no process can take over from a killed parent.
    ///
    /// It waits while another thread forks. So do not hold a lock that this thread needs to
    /// finish its fork, such as Python's GIL.
    pub fn before_fork() {
        fork::before();
    }

    /// Ends what [`Shared::before_fork`] began, on the same thread.
    pub fn after_fork_in_parent() {
        fork::after_in_parent();
    }

    /// Closes the child's copies of the parent's locks. It never waits.
    ///
    /// The child opens its databases again, on a new runtime. It must neither use nor drop the
    /// runtime, the databases and the clients of the parent: pass them to [`std::mem::forget`].
    pub fn after_fork_in_child() {
        fork::after_in_child();
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("is_owner", &self.is_owner()).finish_non_exhaustive()
    }
}
