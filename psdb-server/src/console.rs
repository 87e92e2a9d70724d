//! Serves the console for a client of this process: `psdb console`.
//!
//! Other users of the machine can connect to loopback too. So each request needs a secret, and the
//! port serves no gRPC. The secret is in the fragment of the link, which a browser sends to no
//! server.

use std::io;
use std::net::Ipv4Addr;

use psdb::access::{NewToken, hash_of_token};
use psdb::{Client, Cluster};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::access::Access;
use crate::api::Api;
use crate::serve::{self, Serving};

/// What a console shows.
pub struct Shown {
    /// The client whose permissions it has.
    pub client: Client,
    /// Where the data is, for the user.
    pub name: String,
    /// Whether the client is connected to servers, which know its user.
    pub is_remote: bool,
    /// The cluster of `psdb dev`, which can have faults.
    pub dev: Option<Cluster>,
}

/// A console that is served until it is dropped.
pub struct Console {
    link: String,
    stop: watch::Sender<bool>,
    serving: Serving,
}

impl Console {
    /// Listens on a port of loopback. With 0 the system chooses one.
    pub async fn start(shown: Shown, port: u16) -> io::Result<Console> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        let token = NewToken::random().map_err(io::Error::other)?.text.0;
        let secret = token.trim_start_matches("psdb_");
        let link = format!("http://{}/#secret={secret}", listener.local_addr()?);

        let Shown { client, name, is_remote, dev } = shown;
        let (stop, stopping) = watch::channel(false);
        let access = Access::open(client.clone());
        let api = Api::new(psdb::internal::client_env(), client, access, &name, stopping.clone());
        let api = api.with_dev(dev).with_remote_client(is_remote);
        let serving = serve::start_console(&api, hash_of_token(secret), listener, stopping);
        Ok(Console { link, stop, serving })
    }

    /// The address of the console, with its secret.
    pub fn link(&self) -> &str {
        &self.link
    }

    /// Stops it, and waits a few seconds for its open requests.
    pub async fn close(self) {
        self.stop.send_replace(true);
        self.serving.drain().await;
    }
}
