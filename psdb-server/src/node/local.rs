//! The node as its connections see it: its name and addresses, the nodes it knows, its answers.
//!
//! **See also:** `serve` receives messages, `psdb::internal::transport` sends them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use psdb::Address;
use psdb::internal::cluster::NodeHandler;
use psdb::internal::storage::Directory;
use psdb::internal::transport::{
    Acquaintance, AddressBook, BoxFuture, Handler as _, Hello, Message, NodeEntry,
};

use crate::serve::{MessageRefusal, MessageTarget};

/// This node.
#[derive(Debug)]
pub(crate) struct LocalNode {
    entry: NodeEntry,
    directory: Directory,
    book: AddressBook,
    /// Empty until the role has started.
    handler: OnceLock<Running>,
}

/// The handler of a role that has started. It exists for its `Debug`, which the handler lacks.
struct Running(Arc<NodeHandler>);

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Running")
    }
}

impl LocalNode {
    pub(super) fn new(entry: NodeEntry, directory: Directory, masters: &[Address]) -> LocalNode {
        let book = AddressBook::default();
        book.learn(entry.clone());
        book.learn_masters(masters.iter().cloned());
        LocalNode { entry, directory, book, handler: OnceLock::new() }
    }

    pub(crate) fn entry(&self) -> &NodeEntry {
        &self.entry
    }

    pub(super) fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Replaces the members of the cluster in the address book.
    pub(super) fn follow(&self, members: BTreeSet<Address>) {
        self.book.follow(members);
    }

    /// From now on `handler` answers messages.
    pub(super) fn serve(&self, handler: Arc<NodeHandler>) {
        // This cannot fail: it is called once, when the role has started.
        let _was_empty = self.handler.set(Running(handler));
    }

    fn note_release(&self, name: &str, is_older: bool) {
        if let Some(master) = self.handler.get().and_then(|running| running.0.master.as_ref()) {
            master.note_release(name, is_older);
        }
    }
}

impl Acquaintance for LocalNode {
    fn node(&self) -> Option<NodeEntry> {
        Some(self.entry.clone())
    }

    fn cluster(&self) -> Option<u64> {
        self.directory.identity().cluster
    }

    fn met(&self, hello: &Hello) {
        self.book.meet(hello.node.clone());
        self.book.learn_masters(hello.masters.iter().cloned());
    }
}

impl MessageTarget for LocalNode {
    fn hello(&self) -> Hello {
        Hello { node: self.entry.clone(), cluster: self.cluster(), masters: self.book.masters() }
    }

    fn nodes(&self) -> Vec<NodeEntry> {
        self.book.nodes()
    }

    fn answering(&self) -> Vec<Address> {
        vec![self.entry.peer.clone()]
    }

    fn introduced(&self, node: NodeEntry) {
        self.note_release(&node.name, false);
        self.book.meet(node);
    }

    fn refused_as_older(&self, name: &str) {
        self.note_release(name, true);
    }

    fn handle(
        self: Arc<Self>,
        to: &Address,
        message: Message,
    ) -> Result<BoxFuture<'static, Result<bytes::Bytes, String>>, MessageRefusal> {
        if *to != self.entry.peer {
            return Err(format!("this is node '{}' at {}", self.entry.name, self.entry.peer));
        }
        let Some(Running(handler)) = self.handler.get() else {
            return Err(format!("node '{}' is starting", self.entry.name));
        };
        let handler = handler.clone();
        Ok(Box::pin(async move { Ok(handler.handle(message).await) }))
    }
}
