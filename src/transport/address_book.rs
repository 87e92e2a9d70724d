//! The address book: all known nodes, with two addresses for each.
//!
//! The core names a node by its *peer address*, which other nodes connect to. The shard map and the
//! hints of replicas contain only peer addresses. Clients connect to another one, the *client
//! address*. The book has both. Every node adds each node that it has a handshake with, and clients
//! copy the books of the nodes.
//!
//! A node that was a member of the cluster and no longer is was removed, and the book forgets it. A
//! dead node stays in the book, since it may come back.
//!
//! A worker may start at the peer address that another one had. The incarnations of two nodes
//! cannot be compared, and a copied book may be old. So the book keeps both entries until a
//! handshake shows which node is there.
//!
//! Invariants:
//! 1. Of two entries of one node at one peer address, the one with the higher incarnation stays.
//! 2. A peer address belongs to the node that had it in the last handshake.
//! 3. A removed master is added again only when it is a member again, not because another node
//!    still has it in its book.
//!
//! **See also:** the masters know which nodes are members ([`AddressBook::follow`]).

use std::collections::{BTreeMap, BTreeSet};

use psdb_core::Address;
use psdb_core::cluster::NodeRole;

use psdb_core::internal::env::lock::{Mutex, rank};

/// A node and its two addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEntry {
    /// Its name, unique in the cluster.
    pub name: String,
    /// Whether it is a master, a worker or both.
    pub role: NodeRole,
    /// The address for other nodes.
    pub peer: Address,
    /// The address for clients.
    pub client: Address,
    /// A number that grows with every start of the node.
    pub incarnation: u64,
}

/// The nodes that one node or client knows.
#[derive(Debug, Default)]
pub struct AddressBook {
    state: Mutex<AddressBookState, rank::AddressBook>,
}

#[derive(Debug, Default)]
struct AddressBookState {
    /// The nodes that claim each peer address. The first one counts.
    nodes: BTreeMap<Address, Vec<NodeEntry>>,
    masters: BTreeSet<Address>,
    /// The members of the cluster, from the last update.
    members: BTreeSet<Address>,
    /// Former members.
    removed: BTreeSet<Address>,
}

impl AddressBookState {
    fn add(&mut self, entry: NodeEntry) {
        let is_master = matches!(entry.role, NodeRole::Master | NodeRole::Both);
        if is_master && !self.removed.contains(&entry.peer) {
            self.masters.insert(entry.peer.clone());
        }
        let claims = self.nodes.entry(entry.peer.clone()).or_default();
        match claims.iter_mut().find(|known| known.name == entry.name) {
            Some(known) if known.incarnation <= entry.incarnation => *known = entry,
            Some(_newer) => {}
            None => claims.push(entry),
        }
    }
}

impl AddressBook {
    /// Adds a node, unless there is a newer entry.
    pub fn learn(&self, entry: NodeEntry) {
        self.state.lock().add(entry);
    }

    /// Adds a node that has introduced itself in a handshake. It replaces any other node at its
    /// peer address.
    pub fn meet(&self, entry: NodeEntry) {
        let mut state = self.state.lock();
        if let Some(claims) = state.nodes.get_mut(&entry.peer) {
            claims.retain(|known| known.name == entry.name);
        }
        state.add(entry);
    }

    /// Adds addresses of masters, also of masters without an entry.
    pub fn learn_masters(&self, masters: impl IntoIterator<Item = Address>) {
        let mut state = self.state.lock();
        for master in masters {
            if !state.removed.contains(&master) {
                state.masters.insert(master);
            }
        }
    }

    /// Sets the current members of the cluster, by peer address, and removes former members.
    pub fn follow(&self, members: BTreeSet<Address>) {
        let mut state = self.state.lock();
        let gone: Vec<Address> = state.members.difference(&members).cloned().collect();
        for gone in gone {
            state.nodes.remove(&gone);
            state.masters.remove(&gone);
            state.removed.insert(gone);
        }
        state.removed.retain(|address| !members.contains(address));
        state.members = members;
    }

    /// Keeps only these nodes and masters.
    pub fn keep(&self, nodes: &BTreeSet<Address>, masters: &BTreeSet<Address>) {
        let mut state = self.state.lock();
        state.nodes.retain(|peer, _| nodes.contains(peer));
        state.masters.retain(|master| masters.contains(master));
    }

    /// The entry of the node with the peer address `peer`.
    pub fn entry(&self, peer: &Address) -> Option<NodeEntry> {
        self.state.lock().nodes.get(peer)?.first().cloned()
    }

    /// All nodes, sorted by peer address. Several may claim the same one.
    pub fn nodes(&self) -> Vec<NodeEntry> {
        self.state.lock().nodes.values().flatten().cloned().collect()
    }

    /// The peer addresses of the masters.
    pub fn masters(&self) -> Vec<Address> {
        self.state.lock().masters.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that newer entries replace older ones, and never the other way round.

    use super::*;

    fn entry(client: &str, incarnation: u64) -> NodeEntry {
        NodeEntry {
            name: "m1".into(),
            role: NodeRole::Master,
            peer: "h:1".into(),
            client: client.into(),
            incarnation,
        }
    }

    #[test]
    fn a_later_start_wins_whatever_order_it_is_heard_in() {
        let book = AddressBook::default();
        book.learn(entry("h:20", 2));
        book.learn(entry("h:10", 1));
        assert_eq!(book.entry(&"h:1".into()).map(|e| e.client), Some("h:20".into()));
        book.learn(entry("h:30", 3));
        assert_eq!(book.entry(&"h:1".into()).map(|e| e.client), Some("h:30".into()));
        assert_eq!(book.masters(), ["h:1".into()]);
    }

    #[test]
    fn a_handshake_decides_which_node_has_an_address() {
        let book = AddressBook::default();
        let former = entry("h:10", 7);
        let present = NodeEntry { name: "w2".into(), ..entry("h:20", 2) };
        book.meet(former.clone());
        book.learn(present.clone());
        assert_eq!(book.nodes(), [former.clone(), present.clone()], "a client has to try both");

        book.meet(present.clone());
        assert_eq!(book.nodes(), std::slice::from_ref(&present));
        // Other nodes may still have the former one in their books.
        book.learn(former);
        assert_eq!(book.entry(&"h:1".into()), Some(present));
    }

    #[test]
    fn who_was_removed_is_forgotten_and_who_was_never_a_member_is_not() {
        let book = AddressBook::default();
        let named = |peer: &str| NodeEntry { peer: peer.into(), ..entry("h:10", 1) };
        let one = Address::from("h:1");
        let two = Address::from("h:2");
        let waits = Address::from("h:3");
        for peer in ["h:1", "h:2", "h:3"] {
            book.learn(named(peer));
        }
        book.follow([one.clone(), two.clone()].into());
        assert_eq!(book.nodes().len(), 3, "one waits to be added");
        book.follow([one.clone()].into());
        assert_eq!(book.entry(&two), None);
        assert_eq!(book.masters(), [one.clone(), waits.clone()]);
        // Other nodes may still have it in their books.
        book.learn_masters([two.clone()]);
        assert_eq!(book.masters(), [one.clone(), waits]);
        book.follow([one.clone(), two.clone()].into());
        book.learn(named("h:2"));
        assert!(book.masters().contains(&two), "it is a member again");
        book.keep(&[one.clone()].into(), &[one.clone()].into());
        assert_eq!((book.nodes().len(), book.masters()), (1, vec![one]));
    }
}
