//! The place of one [`super::Shared`] among the processes that have its directory open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::Env;
use psdb_core::internal::cluster::embedded_client;
use psdb_core::{Client, EncryptionKey, Error, Outcome, Result};
use tokio::sync::watch;

use super::OpenOptions;
use super::directory::SharedDirectory;
use super::member::DirectoryMember;
use super::route::{OwnerRoute, RouteState};

/// How long closing waits for the owner to hear that the queries of this process have stopped.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Place {
    route: Arc<OwnerRoute>,
    /// The member ends when this is true or dropped.
    stop: Arc<watch::Sender<bool>>,
}

impl Place {
    pub(super) async fn open(
        path: &Path,
        key: Option<EncryptionKey>,
        options: OpenOptions,
    ) -> Result<(Client, Env, Place)> {
        let directory = SharedDirectory::create(path).await?.with_key(key);
        // A wrong key is refused before a lock or a socket is made.
        directory.keyring().await?;
        let env = directory.env().clone();
        let (route, publisher) = OwnerRoute::new();
        let (stop, stopped) = watch::channel(false);
        let stop = Arc::new(stop);
        let client = embedded_client(
            env.clone(),
            directory.path(),
            route.clone(),
            options.client,
            stop.clone(),
        );

        env.spawn(DirectoryMember::new(directory, options, publisher, stopped).run()).detach();
        match route.until(|state| !matches!(state, RouteState::Searching(_))).await {
            Some(RouteState::Failed(error) | RouteState::Closed(Err(error))) => Err(error),
            Some(_) => Ok((client, env, Place { route, stop })),
            None => Err(Error::Internal {
                reason: "opening was interrupted; the runtime needs its I/O driver".into(),
                outcome: Outcome::NotApplied,
            }),
        }
    }

    pub(super) fn is_owner(&self) -> bool {
        self.route.is_owner()
    }

    pub(super) async fn close(&self, client: &Client, env: &Env) -> Result<()> {
        if !self.is_owner() {
            let _expire = env.timeout(STOP_TIMEOUT, client.queries_stopped()).await;
        }
        self.stop.send_replace(true);
        match self.route.until(|state| matches!(state, RouteState::Closed(_))).await {
            Some(RouteState::Closed(closed)) => closed,
            // Its runtime has ended, and has dropped the database.
            _ => Ok(()),
        }
    }
}
