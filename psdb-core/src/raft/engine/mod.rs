//! The types of an engine, which is the Raft library or `solo`. `handle` has what both do.
//!
//! The payload of a log entry is a [`Batch`] of encoded commands. So one entry, one sync and one
//! quorum round serve all requests that waited. The engine does not know the types of the commands,
//! so the masters' group and all shards use the same engine.
//!
//! **See also:** `state::replica`, which decodes the commands for its state machine.

pub(super) mod handle;
pub(super) mod heartbeats;
pub(super) mod members;
pub(super) mod role_watch;
pub(super) mod runtime;
pub(super) mod snapshot_file;
pub(super) mod status;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::AnyError;
use serde::{Deserialize, Serialize};

use crate::env::lock::{Mutex, rank};
use crate::types::{Address, NodeId, RequestId, Timestamp};
pub(crate) use handle::Raft;
use runtime::SeededRuntime;
use snapshot_file::SnapshotBody;

/// One request inside a batch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// Makes a repeated request apply once; `None` for commands that may be applied twice.
    pub(crate) id: Option<RequestId>,
    /// The framed command.
    pub(crate) command: Bytes,
    /// What only the proposer knows. It is empty for a request from a log or from another node.
    #[serde(skip)]
    pub(crate) proposed: Proposed,
}

impl Request {
    /// A request that has only its encoded command.
    pub(crate) fn new(id: Option<RequestId>, command: Bytes) -> Request {
        Request { id, command, proposed: Proposed::default() }
    }
}

/// A command as its proposer had it, so that the applier of that process need not decode it.
#[derive(Debug, Default)]
pub(crate) struct Proposed {
    /// A `GroupCommand`.
    pub(crate) command: Local,
    /// Whether the proposer has checked it
    /// ([`Group::propose_checked`](crate::raft::Group::propose_checked)).
    pub(crate) is_checked: bool,
}

/// A copy is like a request from the log.
impl Clone for Proposed {
    fn clone(&self) -> Proposed {
        Proposed::default()
    }
}

/// Requests are equal if the log has the same bytes for them.
impl PartialEq for Proposed {
    fn eq(&self, _: &Proposed) -> bool {
        true
    }
}

/// A value that passes through the engine without an encoding, and so stays in this process.
#[derive(Debug, Default)]
pub(crate) struct Local(Mutex<Option<Box<dyn Any + Send>>, rank::LocalValue>);

impl Local {
    pub(crate) fn new<T: Any + Send>(value: T) -> Local {
        Local(Mutex::new(Some(Box::new(value))))
    }

    /// Returns the value, but only once.
    pub(crate) fn take<T: Any>(&self) -> Option<T> {
        let value = self.0.lock().take()?;
        value.downcast().ok().map(|value| *value)
    }
}

/// The payload of one log entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// The time that the proposer's clock showed.
    pub(crate) time: Timestamp,
    /// Shared, because the engine clones entries on their way to every follower.
    pub(crate) requests: Arc<[Request]>,
}

/// The answer to one request of a batch.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The framed response, which may be that of an earlier attempt.
    Applied(Bytes),
    /// Nothing was applied, because the session of the client is forgotten. See
    /// [`Verdict::Evicted`](crate::raft::state::sessions::Verdict::Evicted) for the index.
    Evicted(crate::types::LogIndex),
    /// Nothing was applied, because the group was raised to a level at which a request id needs a
    /// scope, and the leader did not know that yet.
    NeedsScope,
    /// The response to a command that this replica has proposed.
    #[serde(skip)]
    Own(Local),
}

/// The answers of a batch, in its order.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Answers(pub(crate) Vec<Answer>);

/// A member of a group, with its address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    address: String,
}

impl Member {
    pub(crate) fn new(address: &Address) -> Member {
        Member { address: address.as_str().to_owned() }
    }

    pub(crate) fn address(&self) -> Address {
        Address::new(self.address.as_str())
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

openraft::declare_raft_types!(
    /// The engine's configuration.
    pub(crate) Engine:
        D = Batch,
        R = Answers,
        NodeId = NodeId,
        Node = Member,
        Entry = openraft::Entry<Engine>,
        SnapshotData = SnapshotBody,
        AsyncRuntime = SeededRuntime,
);

pub(crate) type Library = openraft::Raft<Engine>;
pub(crate) type Metrics = openraft::RaftMetrics<NodeId, Member>;
pub(crate) type Roles = openraft::metrics::RaftServerMetrics<NodeId, Member>;
pub(crate) type Fatal = openraft::error::Fatal<NodeId>;
pub(crate) type Entry = openraft::Entry<Engine>;
pub(crate) type LogId = openraft::LogId<NodeId>;
pub(crate) type Vote = openraft::Vote<NodeId>;
pub(crate) type Membership = openraft::StoredMembership<NodeId, Member>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<NodeId, Member>;
pub(crate) type Snapshot = openraft::Snapshot<Engine>;
pub(crate) type EngineError = openraft::StorageError<NodeId>;

/// The cause of an [`EngineError`]. Users read it, and `AnyError::new` adds the name of a type.
pub(crate) fn cause(error: &dyn std::error::Error) -> AnyError {
    AnyError::error(error)
}

/// The text of the [`cause`] of an error of the engine, without the library's words around it.
pub(crate) fn reason_of(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), reason_of)
}

/// How many bytes an entry takes in a message.
pub(crate) trait EntrySize {
    fn size_bytes(&self) -> usize;
}

impl EntrySize for Entry {
    fn size_bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        match &self.payload {
            openraft::EntryPayload::Normal(batch) => {
                batch.requests.iter().map(|request| request.command.len() + OVERHEAD).sum()
            }
            openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => OVERHEAD,
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that no other node, and no log, can say that a command was checked.

    use bytes::Bytes;

    use super::{Local, Proposed, Request};
    use crate::codec::frame;

    #[test]
    fn a_decoded_command_is_not_checked() {
        let unchecked = Request::new(None, Bytes::from_static(b"command"));
        let proposed = Proposed { command: Local::new("command"), is_checked: true };
        let checked = Request { proposed, ..unchecked.clone() };
        assert_eq!(frame::encode(&checked), frame::encode(&unchecked));
        let decoded: Request = frame::decode(&frame::encode(&checked)).expect("decodes");
        assert!(!decoded.proposed.is_checked && decoded.proposed.command.take::<&str>().is_none());
    }
}
