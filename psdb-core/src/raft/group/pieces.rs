//! Collects the pieces of a large message with entries, on a follower.
//!
//! Invariants:
//! 1. The engine gets a complete entry or nothing of it.
//! 2. A replica collects one message at a time. A newer message replaces it.
//!
//! **See also:** `network::append_size`, which sends them.

use super::Parts;
use crate::codec::wire;
use crate::raft::engine::Engine;
use crate::raft::network::message::{Piece, RaftReply};
use crate::types::NodeId;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use tokio::sync::Mutex;

/// A message that claims to be longer is refused: no leader sends one.
const MAX_MESSAGE_BYTES: u64 = 1 << 30;

type Request = AppendEntriesRequest<Engine>;
type Response = AppendEntriesResponse<NodeId>;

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
    pub(super) async fn take(&self, piece: Piece, replica: &Parts) -> RaftReply {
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

        let request = match wire::decode::<Request>(&collected.bytes) {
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
