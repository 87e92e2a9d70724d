//! What the two ends of the socket send: protobuf messages, each after its length in four bytes.
//!
//! ```text
//! owner ─► Greeting ... Greeting (ready)    repeated while the database is being opened
//!       ◄─ KeyProof                         only for an encrypted database
//!       ◄─ Message                          any number under way
//!       ─► ReplyFrame                       in any order
//! ```
//! Invariant: the fields of a [`Greeting`] keep their numbers, so all releases can read it.
//!
//! **See also:** `socket`, which reads and writes the frames.

use psdb_core::internal::env::encryption::Keyring;

use crate::proto::internal as proto;
use crate::transport::MESSAGE_LIMIT_BYTES;

/// A frame with a body of this size is handled without a change of tasks.
pub(super) const SMALL_BYTES: usize = 4 << 10;

/// The first frame of the owner.
#[derive(Clone, prost::Message)]
pub(super) struct Greeting {
    #[prost(uint32, tag = "1")]
    pub(super) protocol: u32,
    #[prost(string, tag = "2")]
    pub(super) version: String,
    /// Whether the owner accepts messages now. Otherwise another greeting follows.
    #[prost(bool, tag = "3")]
    pub(super) is_ready: bool,
    /// Whether the owner refuses the user of the other process.
    #[prost(bool, tag = "4")]
    pub(super) is_refused: bool,
}

/// Shows the owner that a process has the data keys.
#[derive(Clone, prost::Message)]
pub(super) struct KeyProof {
    /// An empty record of the first data key, which each owner has.
    #[prost(bytes, tag = "1")]
    record: Vec<u8>,
}

impl KeyProof {
    /// No stored record has this context.
    const CONTEXT: &[u8] = b"socket";

    /// Makes the proof with a keyring that writes no files.
    pub(super) fn of(keyring: &Keyring) -> KeyProof {
        let mut record = Vec::new();
        keyring.switch_to(1);
        keyring.encrypt(KeyProof::CONTEXT, &[], &mut record);
        KeyProof { record }
    }

    pub(super) fn is_valid(&mut self, keyring: &Keyring) -> bool {
        keyring.decrypt(KeyProof::CONTEXT, &mut self.record).is_some()
    }
}

/// The reply to a message.
#[derive(Clone, prost::Message)]
pub(super) struct ReplyFrame {
    #[prost(message, required, tag = "1")]
    pub(super) reply: proto::Reply,
    /// `Transport::finishes` of the owner, after it has handled the message.
    #[prost(uint64, tag = "2")]
    pub(super) finishes: u64,
    /// Whether the last requests of the owner all came from this process. Only then it may spin:
    /// otherwise it would keep a core from the others.
    #[prost(bool, tag = "3")]
    pub(super) is_alone: bool,
}

/// Why a body cannot be sent, if it is too large. The rest of a frame needs less than 1 KiB.
pub(super) fn excess(body: &[u8]) -> Option<String> {
    let (bytes, limit) = (body.len(), MESSAGE_LIMIT_BYTES - 1_024);
    (bytes > limit).then(|| format!("a message has {bytes} bytes, the limit is {limit}"))
}
