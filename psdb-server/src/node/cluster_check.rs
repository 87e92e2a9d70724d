//! Stops a node whose directory belongs to another cluster than the masters in its settings.
//!
//! Such a node is refused at every handshake, and would wait permanently: a master for other
//! members of its group, a worker for masters that accept it. So the node asks the masters in its
//! settings for their cluster. It asks without a name, since every node answers such a request:
//!
//! ```text
//! one master is in the node's cluster      ─► the settings are right: stop asking
//! most masters are in one other cluster    ─► stop the node with an error
//! anything else, such as no answers        ─► ask again
//! ```
//! Invariant: if one of the masters is in the node's cluster, the others never stop the node.
//!
//! **See also:** `NodeHandler::failed`, for nodes that were removed from their cluster.

use std::time::Duration;

use futures_util::future::join_all;
use psdb::Address;
use psdb::internal::tls::TlsDialer;
use psdb::internal::transport::{PROTOCOL, VERSION};
use psdb::proto::internal::HandshakeRequest;
use psdb::proto::internal::transport_service_client::TransportServiceClient;
use tonic::transport::Endpoint;

use super::local::LocalNode;
use crate::exit::ExitError;
use crate::settings::ProcessRole;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long one master may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What the answers of the masters mean.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    SameCluster,
    Unknown,
    /// Most masters are in this cluster.
    OtherCluster(u64),
}

/// The masters in the settings of a node.
struct ConfiguredMasters {
    /// The addresses of all masters but this node.
    others: Vec<Address>,
    /// How many masters there are, this node included if it is one.
    count: usize,
    /// The setting that names them, for the error.
    setting: &'static str,
    /// What a new node needs besides an empty directory, for the error.
    new_node_flag: &'static str,
}

impl ConfiguredMasters {
    fn of(role: &ProcessRole, own_name: &str) -> ConfiguredMasters {
        match role {
            ProcessRole::Master { peers, .. } => {
                let others = peers.iter().filter(|(name, _)| *name != own_name);
                let others: Vec<_> = others.map(|(_, address)| address.clone()).collect();
                ConfiguredMasters {
                    count: others.len() + 1,
                    others,
                    setting: "the other masters in --peers",
                    new_node_flag: " and --join",
                }
            }
            ProcessRole::Worker { masters, .. } => ConfiguredMasters {
                others: masters.clone(),
                count: masters.len(),
                setting: "the masters in --masters",
                new_node_flag: "",
            },
            ProcessRole::Dev { .. } => {
                ConfiguredMasters { others: Vec::new(), count: 1, setting: "", new_node_flag: "" }
            }
        }
    }
}

/// Waits until most masters of `role` have said that they are in another cluster than this node.
/// Never returns if one of them is in the same cluster.
pub(super) async fn wait_for_mismatch(
    local: &LocalNode,
    role: &ProcessRole,
    tls: Option<&TlsDialer>,
) -> ExitError {
    let masters = ConfiguredMasters::of(role, &local.entry().name);
    if masters.others.is_empty() {
        return std::future::pending().await;
    }

    loop {
        // A new node has no cluster until it has joined one.
        if let Some(own) = local.directory().identity().cluster {
            let clusters =
                join_all(masters.others.iter().map(|address| cluster_of(address, tls))).await;
            let clusters: Vec<u64> = clusters.into_iter().flatten().collect();
            match judge(own, &clusters, masters.count) {
                Verdict::SameCluster => return std::future::pending().await,
                Verdict::Unknown => {}
                Verdict::OtherCluster(theirs) => return mismatch(local, own, theirs, &masters),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Compares the node's own cluster with those of the masters that answered, of `masters` in total.
fn judge(own: u64, clusters: &[u64], masters: usize) -> Verdict {
    if clusters.contains(&own) {
        return Verdict::SameCluster;
    }
    let is_majority =
        |cluster: &&u64| clusters.iter().filter(|other| other == cluster).count() > masters / 2;
    let majority = clusters.iter().find(is_majority);
    majority.map_or(Verdict::Unknown, |cluster| Verdict::OtherCluster(*cluster))
}

fn mismatch(local: &LocalNode, own: u64, theirs: u64, masters: &ConfiguredMasters) -> ExitError {
    let ConfiguredMasters { setting, new_node_flag, .. } = masters;
    ExitError::configuration(format!(
        "directory {} belongs to cluster {own:016x}, but {setting} are of cluster {theirs:016x}; \
         point the node to its own masters, or start it under a new name with an empty \
         directory{new_node_flag}",
        local.directory().path().display()
    ))
}

/// The cluster of the node at `address`; `None` if it has none yet or does not answer.
async fn cluster_of(address: &Address, tls: Option<&TlsDialer>) -> Option<u64> {
    let cluster = async {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
        let endpoint = endpoint.connect_timeout(ANSWER_TIMEOUT);
        let channel = match tls {
            Some(tls) => tls.channel(&endpoint, address).await.ok()?.0,
            None => endpoint.connect().await.ok()?,
        };
        let request = HandshakeRequest {
            protocol: PROTOCOL,
            version: VERSION.to_owned(),
            node: None,
            cluster: None,
            wanted: String::new(),
        };
        let answer = TransportServiceClient::new(channel).handshake(request).await.ok()?;
        answer.into_inner().cluster
    };
    tokio::time::timeout(ANSWER_TIMEOUT, cluster).await.ok().flatten()
}

#[cfg(test)]
mod tests {
    //! Proves that masters of another cluster stop a node only if they are a majority.

    use super::*;

    #[test]
    fn a_majority_of_all_masters_decides() {
        for (clusters, masters, verdict) in [
            (&[][..], 3, Verdict::Unknown),
            (&[], 1, Verdict::Unknown),
            (&[2], 1, Verdict::OtherCluster(2)),
            (&[2], 2, Verdict::Unknown),
            (&[2], 3, Verdict::Unknown),
            (&[2, 1], 3, Verdict::SameCluster),
            (&[2, 2], 3, Verdict::OtherCluster(2)),
            (&[2, 3], 3, Verdict::Unknown),
            (&[2, 2, 1, 2], 5, Verdict::SameCluster),
            (&[3, 2, 2, 2], 5, Verdict::OtherCluster(2)),
        ] {
            assert_eq!(judge(1, clusters, masters), verdict, "{clusters:?} of {masters}");
        }
    }
}
