//! Bundles: messages from one node to another at the same moment, sent together.
//!
//! ```text
//! a, b, c for the same node ─► one bundle ─► the receiver answers each message by itself
//! ```
//! The first message opens a bundle. It is sent when the runtime has polled all tasks that are
//! ready; these add their messages to it. There is no timer, so a single message is not delayed. In
//! an idle cluster, all heartbeats from one node to another are one bundle.
//!
//! Invariant: each message is in one bundle, and each bundle is sent once.
//!
//! **See also:** `in_process`, which sends bundles.

use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;
use crate::types::Address;

/// The open bundles, by sender and receiver.
pub(super) struct Bundles<T> {
    open: Mutex<SortedMap<(Address, Address), Vec<T>>, rank::OpenBundles>,
}

impl<T> Default for Bundles<T> {
    fn default() -> Self {
        Bundles { open: Mutex::default() }
    }
}

impl<T> Bundles<T> {
    /// Adds `item` to the open bundle. Returns whether it is the first item: then the caller has to
    /// send the bundle.
    pub(super) fn put(&self, from: &Address, to: &Address, item: T) -> bool {
        let mut open = self.open.lock();
        let bundle = open.entry((from.clone(), to.clone())).or_default();
        bundle.push(item);
        bundle.len() == 1
    }

    /// Closes the open bundle and returns it.
    pub(super) fn take(&self, from: &Address, to: &Address) -> Vec<T> {
        self.open.lock().remove(&(from.clone(), to.clone())).unwrap_or_default()
    }
}
