//! Accepts clients that name several servers in `:authority`.
//!
//! Clients in Python, C++, Ruby and PHP accept a target such as
//! `ipv4:10.0.0.1:50050,10.0.0.2:50050` and send the whole list as `:authority`. HTTP does not
//! allow this, and the HTTP/2 library resets every such request before PSDB sees it. So this module
//! reads the bytes of a connection first, and replaces all but the first server:
//!
//! ```text
//! what the client sent        :authority 27 127.0.0.1:50050,127.0.0.1:1
//! what the library reads      :authority 27 127.0.0.1:50050------------
//! ```
//! No request depends on the text after the first comma. The length must not change, since both
//! sides use it when they compress headers.
//!
//! Invariant: only the value of `:authority` in the headers of HTTP/2 changes.
//!
//! **Not supported:** compressed values, which no client with such targets sends.
//!
//! **See also:** `frames`, which passes the bytes of headers to [`Header`].

/// The beginning of an `:authority` header: a type byte (a literal that enters the compression
/// table), the length of the name, and the name. No value contains this, since it has a control
/// character.
const AUTHORITY_PREFIX: &[u8] = b"\x40\x0a:authority";
/// A length byte with this value continues in the next bytes. It is also the mask of the seven bits
/// of a length in each byte.
const LENGTH_MASK: u8 = 0x7f;

/// The part of a header that the next byte belongs to.
pub(super) enum Header {
    /// This number of bytes equals the beginning of [`AUTHORITY_PREFIX`].
    Name(usize),
    Length,
    /// The rest of a long length. The next seven bits are shifted by `shift`.
    LongLength {
        so_far: usize,
        shift: u32,
    },
    Value {
        left: usize,
        has_comma: bool,
    },
}

impl Default for Header {
    fn default() -> Self {
        Header::Name(0)
    }
}

impl Header {
    /// Reads the next byte, and changes it if it follows a comma in an `:authority`.
    pub(super) fn pass(&mut self, byte: &mut u8) {
        *self = match *self {
            Header::Name(read) if *byte == AUTHORITY_PREFIX[read] => {
                if read + 1 == AUTHORITY_PREFIX.len() {
                    Header::Length
                } else {
                    Header::Name(read + 1)
                }
            }
            Header::Name(_) => Header::Name(usize::from(*byte == AUTHORITY_PREFIX[0])),
            Header::Length if *byte == LENGTH_MASK => {
                Header::LongLength { so_far: usize::from(LENGTH_MASK), shift: 0 }
            }
            // The highest bit means that the value is compressed.
            Header::Length if *byte > LENGTH_MASK => Header::Name(0),
            Header::Length => value(usize::from(*byte), false),
            Header::LongLength { so_far, shift } if shift < 21 => {
                let length = so_far + (usize::from(*byte & LENGTH_MASK) << shift);
                // The highest bit means that the length continues.
                if *byte > LENGTH_MASK {
                    Header::LongLength { so_far: length, shift: shift + 7 }
                } else {
                    value(length, false)
                }
            }
            Header::LongLength { .. } => Header::Name(0),
            Header::Value { left, has_comma } => {
                let has_comma = has_comma || *byte == b',';
                if has_comma {
                    *byte = b'-';
                }
                value(left - 1, has_comma)
            }
        };
    }
}

fn value(left: usize, has_comma: bool) -> Header {
    if left == 0 { Header::Name(0) } else { Header::Value { left, has_comma } }
}

#[cfg(test)]
mod tests {
    //! Proves that the `:authority` of a real client becomes valid, in whatever parts its bytes
    //! arrive, and that no other byte changes.

    use super::*;
    use crate::serve::frames::{Frames, PREFACE};

    /// The first bytes from Python's grpcio 1.86, without its settings.
    fn request(authority: &[u8]) -> Vec<u8> {
        let mut block = b"\x40\x05:path\x06/a.B/C".to_vec();
        block.extend(AUTHORITY_PREFIX);
        match authority.len() {
            length if length < 0x7f => block.push(length as u8),
            length => {
                block.extend([0x7f, (length - 0x7f) as u8 | 0x80, ((length - 0x7f) >> 7) as u8]);
            }
        }
        block.extend(authority);
        block.extend(b"\x83\x86\x40\x0ccontent-type\x10application/grpc\x40\x01,\x01,");

        let settings = b"\0\0\0\x04\0\0\0\0\0";
        // A document may look like a header.
        let data = [&[0; 5], AUTHORITY_PREFIX, b"\x03a,b"].concat();
        let frame = |kind: u8, payload: &[u8]| {
            [&[0, (payload.len() >> 8) as u8, payload.len() as u8, kind, 4, 0, 0, 0, 1], payload]
                .concat()
        };
        [PREFACE, settings, &frame(1, &block), &frame(0, &data), &frame(1, &block)].concat()
    }

    fn read_in_parts(mut bytes: Vec<u8>, part: usize) -> Vec<u8> {
        let mut frames = Frames::default();
        bytes.chunks_mut(part).for_each(|part| frames.pass(part));
        bytes
    }

    #[test]
    fn several_servers_become_one_however_the_bytes_arrive() {
        for count in [1, 2, 3, 10, 40] {
            let servers = vec!["127.0.0.1:50050"; count].join(",");
            let rest = "-".repeat(servers.len() - 15);
            let one = format!("127.0.0.1:50050{rest}");
            let parsed = one.parse::<http::uri::Authority>();
            assert!(parsed.is_ok(), "{one}");
            for part in [1, 2, 7, 64, usize::MAX] {
                let read = read_in_parts(request(servers.as_bytes()), part);
                assert!(read == request(one.as_bytes()), "{count} servers, {part} bytes at a time");
            }
        }
    }

    #[test]
    fn other_protocols_pass_as_they_are() {
        let other = [&b"GET / HTTP/1.1\r\n\r\n"[..], &request(b"a,b")].concat();
        assert!(read_in_parts(other.clone(), usize::MAX) == other);
    }
}
