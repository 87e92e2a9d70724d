//! Follows the frames that a caller sends, before the HTTP/2 library reads them.
//!
//! This tells `connection` the protocol and the answers to pings, and gives `authority` the bytes
//! of headers.
//!
//! Invariant: the result does not depend on the parts in which the bytes arrive.

use super::authority::Header;

/// The first bytes of every HTTP/2 connection.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// The types of frames that contain headers.
const HEADER_FRAME_TYPES: [u8; 2] = [0x1, 0x9];
/// The type and the flags of the frame that answers a ping.
const PING_ANSWER: [u8; 2] = [0x6, 0x1];

/// How far the frames of a connection were read.
#[derive(Default)]
pub(super) struct Frames {
    position: FramePosition,
    header: Header,
    has_ping_answer: bool,
}

/// The part of the connection that the next byte belongs to.
enum FramePosition {
    /// The preface, after this number of its bytes.
    Preface(usize),
    /// The header of a frame, after this number of its bytes, with these bytes.
    FrameHeader(usize, [u8; FRAME_HEADER_BYTES]),
    /// The payload of a frame.
    Payload { left: usize, is_headers: bool },
    /// The connection does not use HTTP/2.
    OtherProtocol,
}

impl Default for FramePosition {
    fn default() -> Self {
        FramePosition::Preface(0)
    }
}

impl Frames {
    pub(super) fn is_http1(&self) -> bool {
        matches!(self.position, FramePosition::OtherProtocol)
    }

    pub(super) fn is_http2(&self) -> bool {
        !matches!(self.position, FramePosition::Preface(_) | FramePosition::OtherProtocol)
    }

    /// Whether the answer to a ping has passed since the last call.
    pub(super) fn take_ping_answer(&mut self) -> bool {
        std::mem::take(&mut self.has_ping_answer)
    }

    /// Reads the next bytes of a connection, and changes those of `:authority` values.
    pub(super) fn pass(&mut self, mut bytes: &mut [u8]) {
        use FramePosition::{FrameHeader, OtherProtocol, Payload, Preface};
        while !bytes.is_empty() {
            let (next, passed) = match self.position {
                OtherProtocol => return,
                Preface(read) if bytes[0] != PREFACE[read] => (OtherProtocol, 1),
                Preface(read) if read + 1 < PREFACE.len() => (Preface(read + 1), 1),
                Preface(_) => (FrameHeader(0, [0; FRAME_HEADER_BYTES]), 1),
                FrameHeader(read, mut header) => {
                    header[read] = bytes[0];
                    let is_complete = read + 1 == FRAME_HEADER_BYTES;
                    self.has_ping_answer |= is_complete && header[3..5] == PING_ANSWER;
                    let next =
                        if is_complete { after(header) } else { FrameHeader(read + 1, header) };
                    (next, 1)
                }
                Payload { left, is_headers } => {
                    let part = left.min(bytes.len());
                    if is_headers {
                        bytes[..part].iter_mut().for_each(|byte| self.header.pass(byte));
                    }
                    (payload(left - part, is_headers), part)
                }
            };
            self.position = next;
            bytes = &mut bytes[passed..];
        }
    }
}

/// The position after the header of a frame.
fn after(header: [u8; FRAME_HEADER_BYTES]) -> FramePosition {
    let left = usize::from(header[0]) << 16 | usize::from(header[1]) << 8 | usize::from(header[2]);
    payload(left, HEADER_FRAME_TYPES.contains(&header[3]))
}

/// The position in a payload, or at the next frame if nothing of the payload is left.
fn payload(left: usize, is_headers: bool) -> FramePosition {
    if left == 0 {
        return FramePosition::FrameHeader(0, [0; FRAME_HEADER_BYTES]);
    }
    FramePosition::Payload { left, is_headers }
}
