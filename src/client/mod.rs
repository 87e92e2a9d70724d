//! Connects to a running cluster: makes a [`Client`] from `psdb://host:port,...`.
//!
//! ```text
//! connect ─► the nodes in the URL: each returns its name, the nodes that it knows, and the masters
//!         └► Client with a Routed transport: peer address ─► client address ─► connection
//! ```
//! This is the same client type as for an embedded database: it routes by the shard map, follows
//! hints, and retries. Only the transport differs. The shard map names nodes by their peer
//! addresses, and the transport finds the address at which each node serves clients.
//!
//! This module also exports everything of `psdb_core::client`.
//!
//! `psdbs://` is the same with TLS. [`Connector`] has the settings for TLS.

mod connector;
mod routed;
pub(crate) mod url;

use std::time::Duration;

use psdb_core::Result;

pub use connector::Connector;
#[doc(no_inline)]
pub use psdb_core::client::*;

/// How a client connects and behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectOptions {
    /// How long to look for a node that answers; 10 s.
    pub connect_timeout: Duration,
    /// How requests behave afterwards.
    pub client: ClientOptions,
}

impl Default for ConnectOptions {
    fn default() -> Self {
        ConnectOptions {
            connect_timeout: Duration::from_secs(10),
            client: ClientOptions::default(),
        }
    }
}

/// Connects to a cluster. `url` names one or more of its nodes, masters or workers.
///
/// `url` is `psdb://host:port,host:port`; the scheme is optional. With `psdbs://` the connections
/// are encrypted, and the certificates of the nodes must be from a CA that the operating system
/// trusts. [`Connector`] accepts other CAs.
///
/// # Errors
///
/// [`psdb_core::Error::InvalidRequest`] when `url` is not valid. [`psdb_core::Error::Unavailable`]
/// when none of its nodes answers within 10 s; it says for each node what failed, such as a
/// difference of versions.
pub async fn connect(url: &str) -> Result<Client> {
    Connector::new(url).connect().await
}
