//! `RemoteCaller`: who is on the other side of a connection. Each request on it has this as an
//! extension.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::serve::Usage;

/// The other side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct RemoteCaller {
    /// Its address; `None` if it has closed the connection already.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) is_encrypted: bool,
    pub(crate) certificate: CallerCertificate,
    pub(crate) usage: Usage,
}

/// What the certificate of the other side says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallerCertificate {
    /// It has shown none, or this port does not ask for one.
    Missing,
    /// It is not valid, for this reason.
    Refused(Arc<str>),
    /// It is that of a client.
    OfClient,
    /// It is that of the node with this name.
    OfNode(Arc<str>),
}

impl RemoteCaller {
    /// A caller without TLS.
    pub(crate) fn plain(address: Option<SocketAddr>) -> RemoteCaller {
        RemoteCaller {
            address,
            is_encrypted: false,
            certificate: CallerCertificate::Missing,
            usage: Usage::default(),
        }
    }

    /// Whether it has shown a valid certificate.
    pub(crate) fn is_certified(&self) -> bool {
        matches!(self.certificate, CallerCertificate::OfClient | CallerCertificate::OfNode(_))
    }

    /// The node that its certificate names.
    pub(crate) fn node(&self) -> Option<&str> {
        match &self.certificate {
            CallerCertificate::OfNode(name) => Some(name),
            _ => None,
        }
    }
}
