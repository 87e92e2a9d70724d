//! The release of a node, which every node tells on request.
//!
//! **See also:** `client::admin::releases`, which asks.

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// A node's answer to [`super::MasterRequest::GetRelease`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRelease {
    /// The node that answers. It may have the address that another one had before.
    pub(crate) node: NodeId,
    /// Its release, such as `0.1.2`.
    pub(crate) release: String,
}

impl NodeRelease {
    /// Returns the answer of the node called `name` in this process.
    pub(crate) fn own(name: &str) -> NodeRelease {
        NodeRelease { node: NodeId::from_name(name), release: env!("CARGO_PKG_VERSION").into() }
    }
}
