//! The messages between the replicas of a group.
//!
//! Each message is one frame in the body of a transport message. So a damaged message is an error
//! of that call, and has no other effect.

use crate::raft::engine::{Engine, LogId, Membership, SnapshotMeta, Vote};
use crate::raft::state::integrity::Grade;
use crate::raft::state::replica::Digests;
use crate::types::LogIndex;
use crate::types::Timestamp;
use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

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
    /// Requests a replica's status.
    Status(StatusRequest),
    /// A part of a message with entries that is too large to be sent at once.
    Piece(Piece),
    /// A pre-vote, or a step of a hand-over.
    Election(ElectionRequest),
    /// Requests a replica's health.
    Examine { with_digests: bool },
    /// A damaged replica requests a part of a snapshot.
    Fetch(Fetch),
    /// No majority has space, so the leader needs this replica although its disk is nearly full.
    UseReserve {
        /// The index at which the leader's log ends.
        last: u64,
    },
    /// Asks whether the disk has space for this many bytes, before a large write.
    Fits { bytes: u64 },
    /// A damaged replica requests entries that it cannot read.
    Keys(KeysRequest),
}

/// The answer to a [`RaftRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) enum RaftReply {
    Append(AppendEntriesResponse<NodeId>),
    Vote(VoteResponse<NodeId>),
    Chunk(ChunkReply),
    /// The replica cannot answer: it is stopping, has failed, or does not exist on this node.
    Refused(String),
    PeerStatus(PeerStatus),
    /// How many bytes of the message have arrived.
    Collected(u64),
    Election(Consent),
    Health(Health),
    Fetched(Fetched),
    /// The replica follows the sender, but its disk has no space for the entries or the snapshot.
    NoRoom,
    /// The request needs no other answer.
    Noted,
    Fits(bool),
    Keys(KeysReply),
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
    crate::codec::wire::encode(&RaftReply::Refused(reason.to_owned()))
}

/// Returns the voters of the group as the sender of a message knows them, if it names them.
pub(crate) fn voters_named_in(body: &[u8]) -> Option<Vec<NodeId>> {
    match crate::codec::wire::decode::<RaftMessage>(body).ok()?.request {
        RaftRequest::Status(StatusRequest { members, .. })
        | RaftRequest::Election(ElectionRequest::PreVote { members, .. }) => {
            Some(members.voter_ids().collect())
        }
        _ => None,
    }
}

/// Asks a replica for its status.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StatusRequest {
    /// The replica that asks.
    pub(crate) from: NodeId,
    /// The time that most clocks show, if a leader asks.
    pub(crate) time: Option<Timestamp>,
    /// The members of the group, as far as the replica that asks knows.
    pub(crate) members: Membership,
}

/// A replica's report about itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PeerStatus {
    /// The highest level that it understands (`level`).
    pub(crate) level: u32,
    /// The newest term it knows.
    pub(crate) term: u64,
    /// Whether it leads in that term, as far as it knows.
    pub(crate) leads: bool,
    /// The last entry in its log.
    pub(crate) last: Option<LogId>,
    /// The last entry that it knows to be committed.
    pub(crate) committed: Option<LogId>,
    /// The last entry that the asking replica must have had in its log.
    pub(crate) seen: Option<LogId>,
    /// Whether its disk is so full that only deletions are allowed.
    pub(crate) is_full: bool,
    /// The time that its clock shows.
    pub(crate) time: Timestamp,
}

/// A message about who should lead.
#[derive(Serialize, Deserialize)]
pub(crate) enum ElectionRequest {
    /// Would the receiver vote for a log that ends at `last`? The answer binds it to nothing.
    PreVote { last: Option<LogId>, members: Membership },
    /// Would the receiver take over the lead?
    Offer,
    /// The leader of this term asks the receiver to start an election now.
    TakeOver { term: u64 },
}

/// The answer to an [`ElectionRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Consent {
    Yes,
    No,
    /// No, because the receiver leads.
    Leads,
}

/// Requests the chunk at `offset`. An offset behind the file ends the transfer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Fetch {
    pub(in crate::raft) from: NodeId,
    pub(in crate::raft) transfer: u64,
    /// The snapshot must have this entry, because the log of the damaged replica begins after it.
    pub(in crate::raft) at_least: LogIndex,
    pub(in crate::raft) offset: u64,
}

/// The answer to a [`Fetch`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Fetched {
    /// The file is being written. Ask again.
    Preparing,
    Chunk {
        total: u64,
        bytes: Bytes,
    },
}

/// Requests the entries of a tree in a range of keys, from the last checkpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeysRequest {
    pub(in crate::raft) tree: Bytes,
    pub(in crate::raft) from: Bytes,
    /// The first key that is not wanted; `None` for the end of the tree.
    pub(in crate::raft) until: Option<Bytes>,
    /// The last entry in the checkpoint of the replica that asks.
    pub(in crate::raft) checkpoint: LogIndex,
}

/// The first entries for a [`KeysRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeysReply {
    /// The last entry in the checkpoint that they come from.
    pub(in crate::raft) checkpoint: LogIndex,
    pub(in crate::raft) entries: Vec<(Bytes, Bytes)>,
    /// Whether no more keys follow in the range.
    pub(in crate::raft) is_last: bool,
}

/// A replica's report about its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Health {
    pub(in crate::raft) grade: Grade,
    /// Its problem in words, if it has one.
    pub(in crate::raft) finding: Option<String>,
    pub(in crate::raft) applied: LogIndex,
    pub(in crate::raft) digests: Digests,
}

/// A part of a message with entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// The id of this transfer.
    pub(in crate::raft) transfer: u64,
    /// The leader's vote.
    pub(in crate::raft) vote: Vote,
    /// The entry before those of the message.
    pub(in crate::raft) prev: Option<LogId>,
    /// The last committed entry.
    pub(in crate::raft) committed: Option<LogId>,
    /// The position of the piece in the message, in bytes.
    pub(in crate::raft) offset: u64,
    /// The length of the whole message.
    pub(in crate::raft) total: u64,
    pub(in crate::raft) bytes: Bytes,
}
