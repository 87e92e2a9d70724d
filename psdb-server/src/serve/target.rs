//! `MessageTarget`: what answers the core's own messages behind a listener.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use psdb::Address;
use psdb::internal::transport::{BoxFuture, Hello, Message, NodeEntry};

/// Why a message was refused before the core saw it.
pub(crate) type MessageRefusal = String;

/// A node, or a whole cluster in one process.
pub(crate) trait MessageTarget: Debug + Send + Sync + 'static {
    /// How this side introduces itself in a handshake.
    fn hello(&self) -> Hello;

    /// All nodes that this side knows.
    fn nodes(&self) -> Vec<NodeEntry>;

    /// The peer addresses for which this side accepts messages.
    fn answering(&self) -> Vec<Address>;

    /// Notes a node that has introduced itself.
    fn introduced(&self, node: NodeEntry);

    /// Notes that the node `name` was refused for its earlier release.
    fn refused_as_older(&self, _name: &str) {}

    /// Begins to answer a message for the node at `to`. The caller runs the future in a task of its
    /// own.
    fn handle(
        self: Arc<Self>,
        to: &Address,
        message: Message,
    ) -> Result<BoxFuture<'static, Result<Bytes, String>>, MessageRefusal>;
}
