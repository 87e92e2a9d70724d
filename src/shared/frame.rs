//! What the two ends of the socket send: protobuf messages, each after its length in four bytes.
//!
//! ```text
//! owner ─► Greeting ... Greeting (ready)    repeated while the database is being opened
//!       ◄─ Message                          any number under way
//!       ─► ReplyFrame                       in any order
//! ```
//! Invariant: the fields of a [`Greeting`] keep their numbers, so all releases can read it.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use crate::proto::internal as proto;
use crate::transport::MESSAGE_LIMIT_BYTES;

/// A frame with a body of this size fits into the buffers of both ends.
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

/// The reply to a message.
#[derive(Clone, prost::Message)]
pub(super) struct ReplyFrame {
    #[prost(message, required, tag = "1")]
    pub(super) reply: proto::Reply,
    /// `Transport::finishes` of the owner, after it has handled the message.
    #[prost(uint64, tag = "2")]
    pub(super) finishes: u64,
}

pub(super) struct FrameReader(BufReader<OwnedReadHalf>);

/// Dropping it ends the stream for the other side, even if a forked child has a copy of the socket.
pub(super) struct FrameWriter(BufWriter<OwnedWriteHalf>);

pub(super) fn split(stream: UnixStream) -> (FrameReader, FrameWriter) {
    let (reader, writer) = stream.into_split();
    (FrameReader(BufReader::new(reader)), FrameWriter(BufWriter::new(writer)))
}

impl FrameReader {
    /// Whether more has arrived than the frames that were read.
    pub(super) fn has_more(&self) -> bool {
        !self.0.buffer().is_empty()
    }

    /// Reads a frame. If this is cancelled, the stream cannot be read any more.
    pub(super) async fn read<T: prost::Message + Default>(&mut self) -> io::Result<T> {
        let length = self.0.read_u32_le().await? as usize;
        if length > MESSAGE_LIMIT_BYTES {
            return Err(io::Error::other(format!("a frame has {length} bytes")));
        }
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).await?;
        T::decode(Bytes::from(bytes)).map_err(io::Error::other)
    }
}

impl FrameWriter {
    /// Writes a frame into the buffer, so that several can share a system call.
    pub(super) async fn write(&mut self, frame: &impl prost::Message) -> io::Result<()> {
        let bytes = frame.encode_to_vec();
        self.0.write_u32_le(u32::try_from(bytes.len()).map_err(io::Error::other)?).await?;
        self.0.write_all(&bytes).await
    }

    /// Whether all frames have reached the socket.
    pub(super) fn is_flushed(&self) -> bool {
        self.0.buffer().is_empty()
    }

    /// If this is cancelled, the next call continues it.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.0.flush().await
    }
}

/// Why a body cannot be sent, if it is too large. The rest of a frame needs less than 1 KiB.
pub(super) fn excess(body: &[u8]) -> Option<String> {
    let (bytes, limit) = (body.len(), MESSAGE_LIMIT_BYTES - 1_024);
    (bytes > limit).then(|| format!("a message has {bytes} bytes, the limit is {limit}"))
}
