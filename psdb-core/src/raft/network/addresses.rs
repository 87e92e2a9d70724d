//! The present addresses of members, as the owner of their groups knows them.
//!
//! The log of a group has the address of each member, but only a leader can change it. If a
//! majority has moved, no leader can be elected at the addresses in the log. So a worker takes the
//! addresses from the shard map, and links use them besides those of the log.
//!
//! Invariant: an address says only where to look for a member. The log alone decides who is a
//! member, and a replica refuses a message to another one. So a wrong address does no harm.
//!
//! **See also:** `membership`, which writes new addresses to the log once there is a leader.

use std::sync::Arc;

use crate::env::lock::{RwLock, rank};
use crate::sorted::SortedMap;
use crate::types::{Address, GroupId, NodeId};

type ByMember = SortedMap<(GroupId, NodeId), Address>;

/// The addresses of the members of all groups of one node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Addresses(Arc<RwLock<ByMember, rank::MemberAddresses>>);

impl Addresses {
    /// Replaces all addresses.
    pub(crate) fn set(&self, addresses: ByMember) {
        *self.0.write() = addresses;
    }

    /// Returns the address of a member, if it is known and is not the one in the log.
    pub(in crate::raft) fn moved(
        &self,
        group: GroupId,
        node: NodeId,
        logged: &Address,
    ) -> Option<Address> {
        self.0.read().get(&(group, node)).filter(|address| *address != logged).cloned()
    }
}
