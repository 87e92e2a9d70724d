//! Adapts the size of messages with entries to the speed of the connection to a follower.
//!
//! The engine allows each message to a follower one heartbeat interval, whatever its size. On a
//! slow connection a large message would never arrive in time, and heartbeats would wait behind it.
//! So a message has only as many bytes as the connection transfers in a part of that time. A single
//! entry that is larger is sent in pieces. Each piece is acknowledged before the next one is sent:
//!
//! ```text
//! engine ─► append: a, b, c ─► a, b ─►              "up to b": the engine sends the rest again
//! engine ─► append: D ─► piece, piece, ...          until the time of the message is half over
//!                 └◄─ "nothing of it yet" ◄┘        the engine sends D again, and the rest follows
//!           append: D ─► piece ... last piece ─►    the follower's engine gets the message
//! ```
//! Each piece is also a heartbeat. The follower's engine gets the leader's vote with it, and
//! answers at once if it follows another leader or lacks earlier entries.
//!
//! Invariants:
//! 1. The follower's engine gets a complete entry or nothing of it.
//! 2. A replica collects one message at a time. A newer message replaces it.
//!
//! **See also:** `snapshot::transfer`, which sends snapshots as files.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::message::{RaftReply, RaftRequest};
use super::network::Link;
use super::{Engine, EntrySize, LogId, Vote};
use crate::codec::frame;
use crate::raft::group::Parts;
use crate::types::NodeId;

/// The size of a message before the speed of the connection is known.
const FIRST_PIECE_BYTES: usize = 64 << 10;
const MIN_PIECE_BYTES: usize = 4 << 10;
const MAX_PIECE_BYTES: usize = 4 << 20;
/// A message that claims to be longer is refused: no leader sends one.
const MAX_MESSAGE_BYTES: u64 = 1 << 30;

/// A part of a message with entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// The id of this transfer.
    pub(crate) transfer: u64,
    /// The leader's vote.
    pub(crate) vote: Vote,
    /// The entry before those of the message.
    pub(crate) prev: Option<LogId>,
    /// The last committed entry.
    pub(crate) committed: Option<LogId>,
    /// The position of the piece in the message, in bytes.
    pub(crate) offset: u64,
    /// The length of the whole message.
    pub(crate) total: u64,
    pub(crate) bytes: Bytes,
}

type Request = AppendEntriesRequest<Engine>;
type Response = AppendEntriesResponse<NodeId>;

/// The sending half, one for each follower.
pub(crate) struct Sender {
    /// How many bytes one message or piece may have.
    piece_bytes: usize,
    /// Whether a message has no answer yet. If this is set when the next one begins, the engine
    /// gave up waiting: the message was too large.
    has_unanswered_message: bool,
    outgoing: Option<Outgoing>,
}

/// A message that is sent in pieces.
struct Outgoing {
    /// The leader's vote, the entry before the message and its last entry. The engine may request
    /// the same message several times.
    name: (Vote, Option<LogId>, Option<LogId>),
    transfer: u64,
    body: Bytes,
    /// How many bytes have arrived.
    sent: usize,
}

impl Default for Sender {
    fn default() -> Self {
        Sender { piece_bytes: FIRST_PIECE_BYTES, has_unanswered_message: false, outgoing: None }
    }
}

impl Sender {
    /// Sends as many entries of `request` as the connection transfers in a part of `limit`.
    pub(crate) async fn append(
        &mut self,
        link: &Link,
        mut request: Request,
        limit: Duration,
    ) -> io::Result<Response> {
        if request.entries.is_empty() {
            return append_whole(link, request, limit).await;
        }
        if std::mem::replace(&mut self.has_unanswered_message, false) {
            self.piece_bytes = (self.piece_bytes / 2).max(MIN_PIECE_BYTES);
        }

        let (count, bytes) = self.count_fitting(&request);
        let last = request.entries[count - 1].log_id;
        let is_part = count < request.entries.len();
        request.entries.truncate(count);

        let response = if bytes > self.piece_bytes {
            self.append_in_pieces(link, request, limit).await?
        } else {
            self.append_at_once(link, request, bytes, limit).await?
        };
        Ok(match response {
            Response::Success if is_part => Response::PartialSuccess(Some(last)),
            response => response,
        })
    }

    /// Sends a message that is small enough for the connection.
    async fn append_at_once(
        &mut self,
        link: &Link,
        request: Request,
        bytes: usize,
        limit: Duration,
    ) -> io::Result<Response> {
        let begun = link.env().instant();
        self.has_unanswered_message = bytes > MIN_PIECE_BYTES;
        let response = append_whole(link, request, limit).await?;
        self.has_unanswered_message = false;
        if bytes > self.piece_bytes / 2 {
            self.adapt_piece_size(link.env().instant().elapsed_since(begun), limit);
        }
        Ok(response)
    }

    /// Returns how many entries fit into one message, at least one, and how many bytes they have.
    fn count_fitting(&self, request: &Request) -> (usize, usize) {
        let mut count = 0;
        let mut bytes = 0;
        for entry in &request.entries {
            let size = entry.size_bytes();
            if count > 0 && bytes + size > self.piece_bytes {
                break;
            }
            count += 1;
            bytes += size;
        }
        (count, bytes)
    }

    /// Sends a message with one entry in pieces, for about half of `limit`. If that is not enough,
    /// the engine requests the message again, and this continues after the last piece.
    async fn append_in_pieces(
        &mut self,
        link: &Link,
        request: Request,
        limit: Duration,
    ) -> io::Result<Response> {
        let begun = link.env().instant();
        let name = (request.vote, request.prev_log_id, request.entries.last().map(|e| e.log_id));
        if self.outgoing.as_ref().is_none_or(|outgoing| outgoing.name != name) {
            let transfer = link.env().random_u64();
            let body = frame::encode(&request);
            self.outgoing = Some(Outgoing { name, transfer, body, sent: 0 });
        }

        loop {
            let Some(outgoing) = &mut self.outgoing else { return Err(unexpected_reply()) };
            let piece = outgoing.next(&request, self.piece_bytes);
            let sent = link.env().instant();
            self.has_unanswered_message = true;
            let reply = link.request(RaftRequest::Piece(piece), limit).await?;
            self.has_unanswered_message = false;

            match reply {
                RaftReply::Collected(offset) if offset <= outgoing.body.len() as u64 => {
                    outgoing.sent = offset as usize;
                }
                RaftReply::Append(response) => {
                    self.outgoing = None;
                    return Ok(response);
                }
                RaftReply::Refused(reason) => return Err(io::Error::other(reason)),
                RaftReply::NoRoom => {
                    self.outgoing = None;
                    return Err(io::ErrorKind::StorageFull.into());
                }
                _ => return Err(unexpected_reply()),
            }

            let now = link.env().instant();
            self.adapt_piece_size(now.elapsed_since(sent), limit);
            if now.elapsed_since(begun) >= limit / 2 && request.prev_log_id.is_some() {
                return Ok(Response::PartialSuccess(request.prev_log_id));
            }
        }
    }

    /// Adapts the size of the next message, so that it needs only a part of `limit`.
    fn adapt_piece_size(&mut self, took: Duration, limit: Duration) {
        if took < limit / 8 {
            self.piece_bytes = (self.piece_bytes * 2).min(MAX_PIECE_BYTES);
        } else if took > limit / 3 {
            self.piece_bytes = (self.piece_bytes / 2).max(MIN_PIECE_BYTES);
        }
    }
}

impl Outgoing {
    fn next(&self, request: &Request, piece_bytes: usize) -> Piece {
        let end = (self.sent + piece_bytes).min(self.body.len());
        Piece {
            transfer: self.transfer,
            vote: request.vote,
            prev: request.prev_log_id,
            committed: request.leader_commit,
            offset: self.sent as u64,
            total: self.body.len() as u64,
            bytes: self.body.slice(self.sent..end),
        }
    }
}

/// Sends a message as it is.
async fn append_whole(link: &Link, request: Request, limit: Duration) -> io::Result<Response> {
    match link.request(RaftRequest::Append(request), limit).await? {
        RaftReply::Append(response) => Ok(response),
        RaftReply::Refused(reason) => Err(io::Error::other(reason)),
        RaftReply::NoRoom => Err(io::ErrorKind::StorageFull.into()),
        _ => Err(unexpected_reply()),
    }
}

fn unexpected_reply() -> io::Error {
    io::Error::other("the reply is not to an append")
}

/// The receiving half, one for each replica.
#[derive(Default)]
pub(crate) struct Collector(Mutex<Option<Collected>>);

struct Collected {
    transfer: u64,
    bytes: Vec<u8>,
    /// Whether the engine has got the message. Then `bytes` is empty.
    is_taken: bool,
}

impl Collected {
    fn new(transfer: u64) -> Collected {
        Collected { transfer, bytes: Vec::new(), is_taken: false }
    }
}

impl Collector {
    /// Takes one piece. After the last one, the engine gets the message.
    pub(in crate::raft) async fn take(&self, piece: Piece, replica: &Parts) -> RaftReply {
        // Held until the end, so that the pieces are taken one after another.
        let mut slot = self.0.lock().await;

        // Each piece is also a heartbeat.
        let heartbeat = Request {
            vote: piece.vote,
            prev_log_id: piece.prev,
            entries: Vec::new(),
            leader_commit: piece.committed,
        };
        match replica.raft.append_entries(heartbeat).await {
            Ok(Response::Success) => {}
            Ok(other) => return RaftReply::Append(other),
            Err(error) => return RaftReply::Refused(error.to_string()),
        }

        if slot.as_ref().is_none_or(|collected| collected.transfer != piece.transfer) {
            *slot = Some(Collected::new(piece.transfer));
        }
        let Some(collected) = slot.as_mut() else { return RaftReply::Collected(0) };
        if collected.is_taken {
            // The answer was lost.
            return RaftReply::Append(Response::Success);
        }

        // Add the bytes to the message, unless they are a duplicate or too early.
        let end = piece.offset.saturating_add(piece.bytes.len() as u64);
        if piece.total > MAX_MESSAGE_BYTES || end > piece.total {
            *slot = None;
            return RaftReply::Refused("a piece does not fit into its message".into());
        }
        if piece.offset == collected.bytes.len() as u64 {
            collected.bytes.extend_from_slice(&piece.bytes);
        }
        if (collected.bytes.len() as u64) < piece.total {
            return RaftReply::Collected(collected.bytes.len() as u64);
        }

        let request = match frame::decode::<Request>(&collected.bytes) {
            Ok(request) => request,
            Err(error) => {
                *slot = None;
                return RaftReply::Refused(format!("a message in pieces is damaged: {error}"));
            }
        };
        let reply = replica.append(request).await;
        collected.is_taken = matches!(reply, RaftReply::Append(Response::Success));
        collected.bytes = Vec::new();
        reply
    }
}
