//! Peer status: a replica's report about itself, and about the replica that asks for it.
//!
//! ```text
//! request ─► status     a restarted replica asks which of its entries the others have: `probation`
//!                       a leader asks the members for their level, disk and clock: `peers`
//!                       a leader asks who runs, before it changes the voters: `membership`
//!                       a replica without a vote asks who lacks its entries: `election::outsider`
//! ```
//! A replica answers a status request at any time, even while it may not vote yet.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use openraft::ServerState;

use crate::raft::engine::Raft;
use crate::raft::log::store::LogStore;
use crate::raft::network::message::{PeerStatus, RaftReply, RaftRequest, StatusRequest};
use crate::raft::network::{Link, Links};
use crate::transport::BoxFuture;
use crate::types::{Address, NodeId, Timestamp};

impl PeerStatus {
    /// Returns the status of the replica with this engine and log, for the replica `asker`.
    pub(crate) fn of(
        raft: &Raft,
        log: &LogStore,
        level: u32,
        now: Timestamp,
        asker: NodeId,
    ) -> PeerStatus {
        let metrics = raft.metrics();
        let metrics = metrics.borrow();
        let known = log.summary();
        let leads = metrics.state == ServerState::Leader;
        let acknowledged = metrics.replication.as_ref().and_then(|all| all.get(&asker).copied());
        // What this replica has received from a leader must be in that leader's log, because a
        // leader syncs its entries before it sends them.
        let received = known.last.filter(|last| known.leader == Some((last.leader_id.term, asker)));
        PeerStatus {
            level,
            term: known.term.max(metrics.current_term),
            leads,
            last: known.last.max(metrics.last_applied),
            committed: known.committed.max(metrics.last_applied),
            seen: if leads { acknowledged.flatten() } else { received },
            is_full: log.is_disk_full(),
            time: now,
        }
    }
}

/// Status requests that are under way.
pub(crate) type StatusRequests = FuturesUnordered<BoxFuture<'static, (NodeId, Option<PeerStatus>)>>;

/// Asks the replica at the other end of `link` for its status; `None` if it does not answer.
pub(crate) async fn ask_status(
    link: &Link,
    status_request: StatusRequest,
    timeout: Duration,
) -> Option<PeerStatus> {
    match link.request(RaftRequest::Status(status_request), timeout).await {
        Ok(RaftReply::PeerStatus(peer_status)) => Some(peer_status),
        _ => None,
    }
}

/// Asks several replicas at the same time. The results come in the order of their arrival.
pub(crate) fn ask_statuses(
    links: &Links,
    replicas: BTreeMap<NodeId, Address>,
    status_request: &StatusRequest,
    timeout: Duration,
) -> StatusRequests {
    let ask =
        |(node, address): (NodeId, Address)| -> BoxFuture<'static, (NodeId, Option<PeerStatus>)> {
            let link = links.link(node, address);
            let status_request = status_request.clone();
            Box::pin(async move { (node, ask_status(&link, status_request, timeout).await) })
        };
    replicas.into_iter().map(ask).collect()
}
