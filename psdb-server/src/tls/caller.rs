//! `Caller`: who is on the other side of a connection. Each request on it has this as an extension.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::serve::Usage;

/// The other side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// Its address; `None` if it has closed the connection already.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) is_encrypted: bool,
    pub(crate) certificate: Certificate,
    pub(crate) usage: Usage,
}

/// What the certificate of the other side says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Certificate {
    /// It has shown none, or this port does not ask for one.
    Missing,
    /// It is not valid, for this reason.
    Refused(Arc<str>),
    /// It is that of a client.
    OfClient,
    /// It is that of the node with this name.
    OfNode(Arc<str>),
}

impl Caller {
    /// A caller without TLS.
    pub(crate) fn plain(address: Option<SocketAddr>) -> Caller {
        Caller {
            address,
            is_encrypted: false,
            certificate: Certificate::Missing,
            usage: Usage::default(),
        }
    }

    /// The node that its certificate names.
    pub(crate) fn node(&self) -> Option<&str> {
        match &self.certificate {
            Certificate::OfNode(name) => Some(name),
            _ => None,
        }
    }
}
