//! The health of the other replicas: which are healthy, and whether their digests agree.
//!
//! Digests are compared only at equal log indexes. A replica is *outvoted* if a majority of the
//! voters agrees on another digest than its own.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use crate::raft::network::Links;
use crate::raft::network::message::{Health, RaftReply, RaftRequest};
use crate::raft::state::integrity::Grade;
use crate::raft::state::replica::Digests;
use crate::types::{Address, LogIndex, NodeId};

/// How long a replica may take to report its health.
const EXAMINE_TIMEOUT: Duration = Duration::from_millis(500);

/// Another replica that has answered.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) address: Address,
    pub(super) health: Health,
}

impl Peer {
    fn digest_at(&self, index: u64) -> Option<u64> {
        self.health.digests.iter().find(|(at, _)| *at == index).map(|(_, digest)| *digest)
    }
}

/// How the digests of a replica compare with those of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// They have no log index in common.
    Unknown,
    Agreed,
    /// Another one differs at this index, and no digest has a majority.
    Disputed(u64),
    Outvoted(u64),
}

/// Asks these replicas at the same time. Returns those that answer.
pub(super) async fn examine(
    links: &Links,
    others: &BTreeMap<NodeId, Address>,
    with_digests: bool,
) -> Vec<Peer> {
    let ask = |node: NodeId, address: Address| async move {
        let link = links.link(node, address.clone());
        match link.request(RaftRequest::Examine { with_digests }, EXAMINE_TIMEOUT).await.ok()? {
            RaftReply::Health(health) => Some(Peer { node, address, health }),
            _ => None,
        }
    };
    let asked: Vec<_> = others.iter().map(|(node, address)| ask(*node, address.clone())).collect();
    join_all(asked).await.into_iter().flatten().collect()
}

/// Compares the digests of a replica with those of `others`, in a group of this many voters.
pub(super) fn judge(own: &[(u64, u64)], others: &[&Peer], voters: usize) -> Verdict {
    let majority = voters / 2 + 1;
    let judge_one = |&(index, digest): &(u64, u64)| {
        let theirs: Vec<u64> = others.iter().filter_map(|peer| peer.digest_at(index)).collect();
        let count = |wanted: u64| theirs.iter().filter(|other| **other == wanted).count();
        if theirs.is_empty() {
            Verdict::Unknown
        } else if theirs.iter().any(|other| *other != digest && count(*other) >= majority) {
            Verdict::Outvoted(index)
        } else if count(digest) == theirs.len() || count(digest) + 1 >= majority {
            Verdict::Agreed
        } else {
            Verdict::Disputed(index)
        }
    };
    own.iter().map(judge_one).max().unwrap_or(Verdict::Unknown)
}

/// Returns the peers that are healthy and not outvoted, the most advanced first. `own` are the
/// digests of the replica that needs them.
pub(super) fn sources(peers: &[Peer], own: Digests, voters: usize) -> Vec<&Peer> {
    let own = Health { grade: Grade::Damaged, finding: None, applied: LogIndex(0), digests: own };
    let own = Peer { node: NodeId(0), address: Address::from(""), health: own };
    let is_source = |peer: &&Peer| {
        let others = peers.iter().filter(|other| other.node != peer.node);
        let others: Vec<&Peer> = others.chain([&own]).collect();
        peer.health.grade == Grade::Whole
            && !matches!(judge(&peer.health.digests, &others, voters), Verdict::Outvoted(_))
    };
    let mut sources: Vec<&Peer> = peers.iter().filter(is_source).collect();
    sources.sort_by_key(|peer| std::cmp::Reverse(peer.health.applied));
    sources
}

#[cfg(test)]
mod tests {
    //! Proves that only an agreeing majority outvotes a replica, and that such a one is no source.

    use super::*;

    fn peer(node: u64, digests: &[(u64, u64)]) -> Peer {
        let (applied, digests) = (LogIndex(node), digests.to_vec());
        let health = Health { grade: Grade::Whole, finding: None, applied, digests };
        Peer { node: NodeId(node), address: Address::from("peer"), health }
    }

    #[test]
    fn only_a_majority_outvotes() {
        let (one, two, later) = (peer(1, &[(7, 1)]), peer(2, &[(7, 2)]), peer(3, &[(8, 1)]));
        assert_eq!(judge(&[(7, 1)], &[&one, &two], 3), Verdict::Agreed);
        assert_eq!(judge(&[(7, 2)], &[&one, &one], 3), Verdict::Outvoted(7));
        assert_eq!(judge(&[(7, 2)], &[&one, &one], 5), Verdict::Disputed(7));
        assert_eq!(judge(&[(7, 3)], &[&one, &two], 3), Verdict::Disputed(7));
        assert_eq!(judge(&[(7, 2)], &[&one, &later], 3), Verdict::Disputed(7));
        assert_eq!(judge(&[(7, 2)], &[&later], 3), Verdict::Unknown);

        let peers = [one, two];
        let found: Vec<_> = sources(&peers, vec![(7, 1)], 3).iter().map(|it| it.node).collect();
        assert_eq!(found, [NodeId(1)]);
    }
}
