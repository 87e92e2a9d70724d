//! The task behind an open database: it owns the directory, or follows the owner.
//!
//! ```text
//! lock ──┬─ won ───────► listen, open the cluster, serve ─► close
//!   ▲    ├─ shared ────► connect, until the owner is gone ─┐
//!   │    └─ exclusive ─────────────────────────────────────┤
//!   └──────────────────────── pause ◄──────────────────────┘
//! ```
//! A failure ends the first opening. Later the member tries again, since the cause may pass.
//!
//! Invariants:
//! 1. The socket exists before the cluster is opened, so others can tell a long recovery from a
//!    stopped owner.
//! 2. A member only ever uses the database that it first opened, and looks for a new owner only
//!    while that database has its path.
//! 3. Root never takes over from another user: not all processes of that user could join it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::Env;
use psdb_core::internal::env::encryption::Keyring;
use psdb_core::internal::env::{Instant, sleep, timeout};
use psdb_core::internal::transport::BoxFuture;
use psdb_core::{Cluster, Error, Outcome, Result};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use super::connection::OwnerConnection;
use super::directory::{
    LockAttempt, ROOT, SharedDirectory, SocketFile, may_join, own_user, refusal,
};
use super::frame::{Greeting, KeyProof};
use super::route::{Publisher, RouteState};
use super::{OpenOptions, server, socket};
use crate::transport::check_protocol;

/// The first pause between two attempts. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// The pause after a takeover has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// How long opening waits for a process that does not share. It may be about to end.
const EXCLUSIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long opening waits for a silent owner at least.
const MIN_SILENCE: Duration = Duration::from_secs(2);
/// How often a member checks that its owner lives.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct DirectoryMember {
    env: Env,
    directory: SharedDirectory,
    options: OpenOptions,
    publisher: Publisher,
    stopped: watch::Receiver<bool>,
    /// The number of the database, once it was open.
    number: Option<u64>,
    /// The data keys of an encrypted database, once it was open.
    keyring: Option<Arc<Keyring>>,
    /// Whether it is root, and has joined the owner of another user.
    is_guest: bool,
    /// When the opening began, or an owner last greeted.
    heard_at: Instant,
    pause: Duration,
}

/// How a round ends, unless it fails.
enum Round {
    /// The member has no owner, for this reason.
    Again(String),
    Closed(Result<()>),
}

impl DirectoryMember {
    pub(super) fn new(
        directory: SharedDirectory,
        options: OpenOptions,
        publisher: Publisher,
        stopped: watch::Receiver<bool>,
    ) -> DirectoryMember {
        let env = directory.env().clone();
        let (number, is_guest, heard_at, pause) = (None, false, Instant::now(), FIRST_PAUSE);
        DirectoryMember {
            env,
            directory,
            options,
            publisher,
            stopped,
            number,
            keyring: None,
            is_guest,
            heard_at,
            pause,
        }
    }

    /// Runs until the database is closed, or cannot be opened.
    pub(super) fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut exclusive_since = None;
            let closed = loop {
                let pause = match self.round(&mut exclusive_since).await {
                    Ok(Round::Closed(closed)) => break closed,
                    Ok(Round::Again(reason)) => {
                        self.publisher.publish(RouteState::Searching(reason));
                        let longer = LONGEST_PAUSE.min(self.pause * 2);
                        std::mem::replace(&mut self.pause, longer)
                    }
                    Err(error) if self.number.is_none() => break Err(error),
                    Err(error) => {
                        tracing::warn!(%error, "the shared database has no owner");
                        self.publisher.publish(RouteState::Failed(error));
                        FAILURE_PAUSE
                    }
                };
                if timeout(pause, until_stopped(self.stopped.clone())).await.is_ok() {
                    break Ok(());
                }
            };
            self.publisher.publish(RouteState::Closed(closed));
        })
    }

    async fn round(&mut self, exclusive_since: &mut Option<Instant>) -> Result<Round> {
        self.check_number().await?;
        let attempt =
            if self.is_guest { LockAttempt::Shared } else { self.directory.try_lock().await };
        let socket = match attempt {
            LockAttempt::Shared => return self.follow().await,
            LockAttempt::Exclusive(error) => {
                let since = *exclusive_since.get_or_insert_with(Instant::now);
                let waited = Instant::now().elapsed_since(since.max(self.heard_at));
                if self.number.is_none() && waited >= EXCLUSIVE_TIMEOUT {
                    return Err(error);
                }
                return Ok(Round::Again(error.to_string()));
            }
            LockAttempt::Won(lock) => self.directory.listen(lock),
            LockAttempt::Unusable(_) if self.directory.is_of_another_user() => {
                return Err(self.refusal());
            }
            LockAttempt::Unusable(error) => Err(error),
        };

        // Some file systems have no sockets. One process can still use the database there.
        let socket = socket.inspect_err(|error| {
            let path = self.directory.path().display();
            tracing::warn!(%path, %error, "other processes cannot use this directory");
        });
        self.own(socket.ok()).await
    }

    /// Opens the database, and serves it until it is closed.
    async fn own(&mut self, socket: Option<(UnixListener, SocketFile)>) -> Result<Round> {
        // The file is dropped last: its lock tells others to wait until the cluster has closed.
        let (listener, _file) = socket.unzip();
        let (opened, target) = watch::channel(None);
        let user = self.directory.served_user();
        let server = listener.map(|listener| self.env.spawn(server::serve(listener, user, target)));

        // This is not interrupted, since its work on the disk would go on without the lock.
        let (env, path) = (self.env.clone(), self.directory.path());
        let cluster = match self.options.cache_bytes {
            Some(bytes) => Cluster::open_with_cache(env, path, bytes).await?,
            None => Cluster::open_in(env, path).await?,
        };
        if let Err(error) = self.read_keyring().await {
            return cluster.close().await.and(Err(error));
        }
        let transport = cluster.transport("client");
        opened.send_replace(Some((transport.clone(), self.keyring.clone())));
        self.publisher.publish(RouteState::Owner(transport));

        // After a failure the requests of this process get its error, and another one takes over.
        tokio::select! {
            () = until_stopped(self.stopped.clone()) => {}
            _failure = cluster.failed() => {}
        }
        drop(server);
        Ok(Round::Closed(cluster.close().await))
    }

    /// Uses the owner, until it is gone.
    async fn follow(&mut self) -> Result<Round> {
        let (directory, stopped) = (self.directory.clone(), self.stopped.clone());
        let connected =
            async { io::Result::Ok((directory.socket_number()?, directory.connect().await?)) };
        let reason = match connected.await {
            Ok((socket, stream)) => tokio::select! {
                ended = self.converse(stream) => ended?.to_string(),
                () = until_replaced(&directory, socket) => "it has ended".into(),
                () = until_stopped(stopped) => return Ok(Round::Closed(Ok(()))),
            },
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(self.refusal());
            }
            Err(error) => error.to_string(),
        };

        if self.silence_left().is_zero() {
            return Err(self.unavailable(reason));
        }
        let path = directory.path().display();
        let remark = if self.is_guest { "; root does not take over from another user" } else { "" };
        Ok(Round::Again(format!("the owner of {path} cannot be reached: {reason}{remark}")))
    }

    /// Waits until the owner is ready, and sends it the requests. Returns how the connection ended.
    async fn converse(&mut self, stream: UnixStream) -> Result<io::Error> {
        let owner = match stream.peer_cred() {
            Ok(owner) => owner.uid(),
            Err(error) => return Ok(error),
        };
        let (mut reader, writer) = match socket::split(stream) {
            Ok(halves) => halves,
            Err(error) => return Ok(error),
        };

        loop {
            let greeting: Greeting = match timeout(self.silence_left(), reader.read()).await {
                Ok(Ok(greeting)) => greeting,
                Ok(Err(error)) => return Ok(error),
                Err(_elapsed) => return Ok(io::Error::other("its process may be stopped")),
            };
            // Root decides itself whom it serves.
            if greeting.is_refused || (owner != ROOT && !may_join(own_user(), owner)) {
                return Err(self.refusal());
            }
            check_protocol("the owner", greeting.protocol, &greeting.version)
                .map_err(|reason| self.unavailable(reason))?;
            self.heard_at = Instant::now();
            self.is_guest = owner != ROOT && owner != own_user();
            if greeting.is_ready {
                break;
            }
        }
        self.check_number().await?;
        self.read_keyring().await?;
        if let Some(keyring) = &self.keyring {
            writer.send_at_once(&KeyProof::of(keyring));
        }
        self.number = self.directory.number().await?;
        self.pause = FIRST_PAUSE;

        let (connection, queued) = OwnerConnection::new(self.env.clone(), (reader, writer));
        let connection = Arc::new(connection);
        self.publisher.publish(RouteState::Joined(connection.clone()));
        let ended = connection.run(queued).await;
        Ok(ended.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into()))
    }

    /// How much longer the member waits for an owner. Only the first opening has a limit.
    fn silence_left(&self) -> Duration {
        let limit = self.options.client.timeout.max(MIN_SILENCE);
        let silent = Instant::now().elapsed_since(self.heard_at);
        if self.number.is_some() { Duration::MAX } else { limit.saturating_sub(silent) }
    }

    /// Checks the key at the first opening, since another process may have created the database
    /// meanwhile. After a rotation this member can still join each new owner.
    async fn read_keyring(&mut self) -> Result<()> {
        if self.number.is_none() {
            self.keyring = self.directory.keyring().await?;
        }
        Ok(())
    }

    async fn check_number(&self) -> Result<()> {
        if self.number.is_none()
            || (self.directory.is_at_its_path() && self.directory.number().await? == self.number)
        {
            return Ok(());
        }
        Err(Error::WrongIdentity {
            path: self.directory.path().display().to_string(),
            reason: "it was removed or replaced while it was open; open it again".into(),
            stale: false,
        })
    }

    fn unavailable(&self, reason: String) -> Error {
        let what = format!("the owner of {}", self.directory.path().display());
        Error::Unavailable { what, reason, outcome: Outcome::NotApplied }
    }

    fn refusal(&self) -> Error {
        refusal(self.directory.path())
    }
}

async fn until_stopped(mut stopped: watch::Receiver<bool>) {
    let _or_dropped = stopped.wait_for(|is_stopped| *is_stopped).await;
}

/// Waits until the owner with this socket is gone. Its connections do not end with it if it has
/// forked, since the child has copies of them.
async fn until_replaced(directory: &SharedDirectory, socket: u64) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let is_replaced = match directory.socket_number() {
            Ok(now) => now != socket,
            // An attempt to lock would create files in a directory that was emptied.
            Err(_) => matches!(directory.number().await, Ok(None)),
        };
        if is_replaced || matches!(directory.try_lock().await, LockAttempt::Won(_)) {
            return;
        }
    }
}
