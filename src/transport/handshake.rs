//! The handshake, the first message on every connection: both sides name their node, release,
//! protocol and cluster.
//!
//! It fails if the two releases have different protocols, and the error names both. Without it they
//! would fail later, when one cannot decode the messages of the other. It also fails between nodes
//! of two clusters, and if the address now belongs to another node than the caller expects.
//!
//! **Not supported:** authentication. A node trusts everything that connects to its peer port.

use std::fmt::Debug;

use psdb_core::Address;

use super::address_book::NodeEntry;
use crate::proto::internal as proto;
use crate::wire::node_entry;

/// The number of the internal protocol. It grows with every change that an older release would not
/// understand, also in the frames of `psdb-core`.
pub const PROTOCOL: u32 = 2;

/// The release, as it is sent in a handshake.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The handshake of the other side of a connection.
#[derive(Clone, Debug)]
pub struct Hello {
    /// The node on the other side.
    pub node: NodeEntry,
    /// The cluster it belongs to, if it has joined one.
    pub cluster: Option<u64>,
    /// The peer addresses of the masters that it knows.
    pub masters: Vec<Address>,
}

/// The own side of a connection: what a [`super::Dialer`] sends in its handshakes, and what happens
/// with the answers.
pub trait Acquaintance: Debug + Send + Sync + 'static {
    /// This node; `None` for a client.
    fn node(&self) -> Option<NodeEntry>;

    /// The cluster this node belongs to, if it has joined one.
    fn cluster(&self) -> Option<u64>;

    /// Called after each successful handshake, with the answer of the other side.
    fn met(&self, hello: &Hello);
}

/// Checks that the other side has the same protocol as this release.
///
/// # Errors
///
/// A sentence that names both releases and what to do.
pub fn check_protocol(other: &str, protocol: u32, version: &str) -> Result<(), String> {
    if protocol == PROTOCOL {
        return Ok(());
    }
    Err(format!(
        "{other} runs psdb {version}, which cannot work with psdb {VERSION}; the shell and programs \
         need the release of the nodes, and to upgrade those, stop all nodes and start all again"
    ))
}

pub(super) fn request(own: &dyn Acquaintance, wanted: &str) -> proto::HandshakeRequest {
    proto::HandshakeRequest {
        protocol: PROTOCOL,
        version: VERSION.to_owned(),
        node: own.node().map(|node| node_entry::to_proto(&node)),
        cluster: own.cluster(),
        wanted: wanted.to_owned(),
    }
}

/// Reads the answer to [`request`].
pub(super) fn understand(
    own: &dyn Acquaintance,
    at: &Address,
    response: proto::HandshakeResponse,
) -> Result<Hello, String> {
    let name = response.node.as_ref().map_or("", |node| node.name.as_str());
    check_protocol(&format!("node '{name}' at {at}"), response.protocol, &response.version)?;
    let node = response.node.ok_or_else(|| format!("{at} does not say which node it is"))?;
    let node = node_entry::from_proto(node).map_err(|reason| format!("{at}: {reason}"))?;
    check_cluster(own.cluster(), response.cluster, &node.name)?;
    let masters = response.masters.into_iter().map(Address::from).collect();
    Ok(Hello { node, cluster: response.cluster, masters })
}

fn check_cluster(own: Option<u64>, other: Option<u64>, name: &str) -> Result<(), String> {
    match (own, other) {
        (Some(own), Some(other)) if own != other => Err(format!(
            "node '{name}' belongs to cluster {other:016x}, this one to cluster {own:016x}"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the error for different versions names both and says what to do.

    use super::*;

    #[test]
    fn another_protocol_is_refused_with_the_steps_of_an_upgrade() {
        assert_eq!(check_protocol("node 'w1'", PROTOCOL, "9.9.9"), Ok(()));
        for (protocol, release) in [(PROTOCOL + 1, "9.9.9"), (PROTOCOL - 1, "0.1.3")] {
            let refusal = check_protocol("node 'w1'", protocol, release).expect_err("they differ");
            assert!(refusal.starts_with(&format!("node 'w1' runs psdb {release}")), "{refusal}");
            assert!(refusal.contains(VERSION) && refusal.contains("stop all nodes"), "{refusal}");
        }
    }
}
