//! The messages between the replicas of a group.
//!
//! Each message is one frame in the body of a transport message. So a damaged message is an error
//! of that call, and has no other effect.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use super::append_size::Piece;
use super::{Engine, SnapshotMeta, Vote};
use crate::raft::account::{Account, Inquiry};
use crate::raft::election::{Consent, ElectionRequest};
use crate::raft::repair::fetch::{Fetch, Fetched};
use crate::raft::repair::health::Health;
use crate::types::NodeId;

/// A request to one particular replica. A node that now has another replica of the group must not
/// answer it.
#[derive(Serialize, Deserialize)]
pub(crate) struct RaftMessage {
    pub(crate) to: NodeId,
    pub(crate) request: RaftRequest,
}

/// A request between replicas.
#[derive(Serialize, Deserialize)]
pub(crate) enum RaftRequest {
    /// Entries, or a heartbeat without any.
    Append(AppendEntriesRequest<Engine>),
    /// A candidate asks for a vote.
    Vote(VoteRequest<NodeId>),
    /// The next part of a snapshot.
    Chunk(Chunk),
    /// Requests a replica's account.
    Inquire(Inquiry),
    /// A part of a message with entries that is too large to be sent at once.
    Piece(Piece),
    /// A pre-vote, or a step of a hand-over.
    Election(ElectionRequest),
    /// Requests a replica's health.
    Examine { with_digests: bool },
    /// A damaged replica requests a part of a snapshot.
    Fetch(Fetch),
    /// No majority has room, so the leader needs this replica although its disk is nearly full.
    UseReserve {
        /// The index at which the leader's log ends.
        last: u64,
    },
    /// Asks whether the disk has room for this many bytes, before a large write.
    Fits { bytes: u64 },
}

/// The answer to a [`RaftRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) enum RaftReply {
    Append(AppendEntriesResponse<NodeId>),
    Vote(VoteResponse<NodeId>),
    Chunk(ChunkReply),
    /// The replica cannot answer: it is stopping, has failed, or does not exist on this node.
    Refused(String),
    Account(Account),
    /// How many bytes of the message have arrived.
    Collected(u64),
    Election(Consent),
    Health(Health),
    Fetched(Fetched),
    /// The replica follows the sender, but its disk has no room for the entries or the snapshot.
    NoRoom,
    /// The request needs no other answer.
    Noted,
    Fits(bool),
}

/// A part of a snapshot file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The leader's vote; a stale leader's snapshot is not installed.
    pub(crate) vote: Vote,
    /// Which snapshot this is a part of.
    pub(crate) meta: SnapshotMeta,
    /// The id of this transfer.
    pub(crate) transfer: u64,
    /// The position of the part in the file, in bytes.
    pub(crate) offset: u64,
    /// The length of the whole file.
    pub(crate) total: u64,
    /// The bytes.
    pub(crate) bytes: Bytes,
}

/// A follower's answer to a [`Chunk`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ChunkReply {
    /// The follower needs the chunk at this offset next.
    Wants(u64),
    /// The snapshot is complete, and installed or not needed. Has the follower's vote.
    Installed(Vote),
    /// The chunk could not be stored. Begin a new transfer, or give up.
    Failed(String),
}

/// Returns the reply of a node that has no replica of the requested group.
pub fn refuse(reason: &str) -> Bytes {
    crate::codec::frame::encode(&RaftReply::Refused(reason.to_owned()))
}

/// Returns the voters of the group as the sender of a message knows them, if it names them.
pub(crate) fn voters_named_in(body: &[u8]) -> Option<Vec<NodeId>> {
    match crate::codec::frame::decode::<RaftMessage>(body).ok()?.request {
        RaftRequest::Inquire(Inquiry { members, .. })
        | RaftRequest::Election(ElectionRequest::PreVote { members, .. }) => {
            Some(members.voter_ids().collect())
        }
        _ => None,
    }
}
