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
//! **See also:** `group::pieces`, which collects them; `snapshot_transfer` for snapshots.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::Link;
use super::message::{Piece, RaftReply, RaftRequest};
use crate::codec::wire;
use crate::raft::engine::{Engine, EntrySize, LogId, Vote};
use crate::types::NodeId;

/// The size of a message before the speed of the connection is known.
const FIRST_PIECE_BYTES: usize = 64 << 10;
const MIN_PIECE_BYTES: usize = 4 << 10;
const MAX_PIECE_BYTES: usize = 4 << 20;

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
            let body = wire::encode(&request);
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
pub(super) async fn append_whole(
    link: &Link,
    request: Request,
    limit: Duration,
) -> io::Result<Response> {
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
