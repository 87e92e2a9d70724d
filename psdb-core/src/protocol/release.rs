//! The release of a node, which every node tells on request.
//!
//! **See also:** `client::admin::releases`, which asks.

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// The release of this process.
const OWN: &str = env!("CARGO_PKG_VERSION");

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
        NodeRelease { node: NodeId::from_name(name), release: OWN.into() }
    }

    /// Whether it is an earlier release than that of this process.
    pub(crate) fn is_older(&self) -> bool {
        numbers(&self.release).lt(numbers(OWN))
    }
}

/// The major, the minor and the patch number of a release.
fn numbers(release: &str) -> impl Iterator<Item = Option<u32>> {
    release.split(['.', '-', '+']).take(3).map(|number| number.parse().ok())
}

#[cfg(test)]
mod tests {
    //! Proves that releases are compared by their numbers, not as text.

    use super::*;

    #[test]
    fn only_an_earlier_release_is_older() {
        for (release, is_older) in
            [("0.1.2", true), ("0.0.99", true), (OWN, false), ("10.0.0", false)]
        {
            let node = NodeRelease { release: release.into(), ..NodeRelease::own("w1") };
            assert_eq!(node.is_older(), is_older, "{release}");
        }
        assert!(numbers("0.1.9").lt(numbers("0.1.10-rc.1")));
    }
}
