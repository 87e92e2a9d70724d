//! Sends messages to nodes: finds or creates the link for each message.
//!
//! **See also:** `client::routed` for the addresses at which clients reach nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use psdb_core::Address;
use psdb_core::env::Env;
use psdb_core::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};

use super::Connection;
use super::exchange::LARGE_BYTES;
use super::handshake::Acquaintance;
use super::link::Link;
use super::protection::{DialFailure, Protection};
use crate::access::{Credentials, Login};
use crate::tls::TlsDialer;
use psdb_core::internal::env::lock::{Mutex, rank};

/// How many connections a [`Dialer`] keeps to one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lanes {
    /// One for all messages. Clients use this.
    One,
    /// One for urgent messages and one for the others. Nodes use this.
    Two,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Control,
    Data,
}

/// Sends messages to nodes over gRPC, by their addresses.
pub struct Dialer {
    env: Env,
    own: Arc<dyn Acquaintance>,
    lanes: Lanes,
    protection: Protection,
    links: Mutex<BTreeMap<(Address, Lane), Arc<Link>>, rank::Links>,
}

impl Dialer {
    /// A dialer that identifies itself as `own` in handshakes. It connects when the first message
    /// is sent.
    pub fn new(env: Env, own: Arc<dyn Acquaintance>, lanes: Lanes) -> Dialer {
        Dialer { env, own, lanes, protection: Protection::default(), links: Mutex::default() }
    }

    /// Encrypts all connections with TLS. Call this before the first message is sent.
    pub fn with_tls(mut self, tls: Option<TlsDialer>) -> Dialer {
        self.protection.tls = tls;
        self
    }

    /// Logs in as the user of a client.
    pub(crate) fn with_login(mut self, credentials: Option<Credentials>) -> Dialer {
        self.protection.login = credentials.map(|credentials| Arc::new(Login::new(credentials)));
        self
    }

    /// Sends `message` for the node at `to` over a connection to `address`.
    pub(crate) async fn call_over(
        &self,
        address: &Address,
        to: &Address,
        message: Message,
    ) -> Result<Bytes, TransportError> {
        self.link(address, self.lane(&message)).call(to, message).await
    }

    /// The connection to `address`, for requests of the transport itself.
    pub(crate) async fn connection(&self, address: &Address) -> Result<Connection, DialFailure> {
        self.link(address, Lane::Data).connection().await
    }

    fn lane(&self, message: &Message) -> Lane {
        let urgent = match message.service {
            Service::Raft | Service::Master => message.body.len() <= LARGE_BYTES,
            Service::Shard => false,
        };
        if urgent && self.lanes == Lanes::Two { Lane::Control } else { Lane::Data }
    }

    fn link(&self, address: &Address, lane: Lane) -> Arc<Link> {
        let mut links = self.links.lock();
        let expected = match self.lanes {
            Lanes::One => "",
            Lanes::Two => address.as_str(),
        };
        let link = links.entry((address.clone(), lane)).or_insert_with(|| {
            let Dialer { env, own, protection, .. } = self;
            Arc::new(Link::new(env, own, protection, address, expected))
        });
        link.clone()
    }
}

impl Transport for Dialer {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let to = to.clone();
        Box::pin(async move { self.call_over(&to, &to, message).await })
    }

    fn until_closed(&self, to: &Address) -> BoxFuture<'_, ()> {
        let link = self.link(to, if self.lanes == Lanes::Two { Lane::Control } else { Lane::Data });
        Box::pin(async move { link.until_closed().await })
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let links: Vec<_> = self.links.lock().keys().cloned().collect();
        f.debug_struct("Dialer").field("links", &links).finish_non_exhaustive()
    }
}
