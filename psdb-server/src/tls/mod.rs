//! TLS on the ports of a node, and who is on the other side.
//!
//! ```text
//! files ─► parts ─► keys ─┬─► accept: a connection with its caller ─► check ─► services
//!   ▲                     └─► a dialer for connections to other nodes
//! certs, renew
//! ```
//! A port accepts connections with and without TLS, and those with a wrong certificate, and then
//! refuses each of their requests. So the other side gets a status that says what to do, whatever
//! library it uses. A refusal inside TLS would only end the connection.
//!
//! Invariant: no service sees a request that [`TlsCheck`] refuses. Only probes are answered before
//! it.
//!
//! **See also:** `psdb::internal::tls`, which begins connections.

mod accept;
mod ca;
mod caller;
pub(crate) mod certs;
mod check;
mod expiry;
mod keys;
mod parts;
pub(crate) mod renew;
mod replacement;

pub(crate) use accept::with_tls;
#[cfg(test)]
pub(crate) use caller::CallerCertificate;
pub(crate) use caller::RemoteCaller;
pub(crate) use check::TlsCheck;
pub(crate) use keys::{ListenCertificate, Tls, TlsSettings};
