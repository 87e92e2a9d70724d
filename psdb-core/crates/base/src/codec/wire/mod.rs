//! The encoding of messages, in which a later release can add fields.
//!
//! A message is a [`frame`] of [`MESSAGE_VERSION`]. Its payload has no names and no types:
//!
//! | value | bytes |
//! |---|---|
//! | `bool`, `u8`, `i8` | one |
//! | other integers, `char` | one below 251; else 251 to 254, and 2, 4, 8 or 16. Signed in zigzag |
//! | floats | 4 or 8 |
//! | text, bytes, sequence, map | the length, the items |
//! | option | 0, or 1 and the value |
//! | tuple, newtype | the items |
//! | struct | the number of fields (1), their bytes (4), the fields |
//! | enum | twice the variant's position, plus 1 if it has named fields; the content |
//!
//! The number of a field or a variant is its position, so **new ones go last**. A reader skips the
//! fields that it does not know, and a field with `#[serde(default)]` may be missing. A variant
//! without content can get named fields in the same way. An unknown variant is an error.
//!
//! Invariants:
//! 1. The codec allocates nothing by itself, and copies each byte once.
//! 2. A length that exceeds the rest of the input is an error before any memory is reserved.
//!
//! **Not supported:** `untagged`, `flatten` and `skip_serializing_if`; sequences of `()`.
//!
//! **See also:** `types::nesting`, which limits the depth.

mod reader;
#[cfg(test)]
mod tests;
mod writer;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::Error;

use super::frame::{self, FrameError, MESSAGE_VERSION};
use reader::Reader;
use writer::Writer;

/// The first bytes of integers that have 2, 4, 8 and 16 more.
const TWO_BYTES: u8 = 251;
const FOUR_BYTES: u8 = 252;
const EIGHT_BYTES: u8 = 253;
const SIXTEEN_BYTES: u8 = 254;

/// Encodes `value` into one frame.
///
/// # Panics
///
/// If `value` cannot be serialized, which no message of PSDB is.
pub fn encode<T: Serialize>(value: &T) -> Bytes {
    encode_sized(value, 0)
}

/// As [`encode`], for a value that takes about `size_bytes` bytes.
pub fn encode_sized<T: Serialize>(value: &T, size_bytes: usize) -> Bytes {
    frame::build(MESSAGE_VERSION, size_bytes, &|bytes| append_bare(value, bytes))
}

/// Decodes `bytes`, which must be exactly one frame.
///
/// # Errors
///
/// [`FrameError`] when the bytes are damaged, cut, too long, or of another type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FrameError> {
    let payload = frame::payload_of(MESSAGE_VERSION, bytes)?;
    let (value, rest) = read(payload).map_err(|error| FrameError::Payload(error.to_string()))?;
    if !rest.is_empty() {
        return Err(FrameError::Payload(format!("{} bytes are left over", rest.len())));
    }
    Ok(value)
}

/// Decodes the first fields of a message into a struct that has only those. The checksum is not
/// verified, so the cost does not depend on the size of the message.
pub fn peek<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let is_message = frame::version_of(bytes) == Some(MESSAGE_VERSION);
    is_message.then(|| T::deserialize(&mut Reader(frame::unchecked_payload(bytes))).ok())?
}

/// Appends the payload of a frame alone, for bytes that have a checksum around them already.
pub fn append_bare<T: Serialize>(value: &T, bytes: &mut Vec<u8>) {
    frame::count_encoding();
    value.serialize(&mut Writer(bytes)).expect("PSDB's own types serialize into memory");
}

/// Decodes what [`append_bare`] has written, and returns the bytes after it too.
pub fn read_bare<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, &[u8])> {
    read(bytes).ok()
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Error> {
    frame::count_decoding();
    let mut reader = Reader(bytes);
    let value = T::deserialize(&mut reader)?;
    Ok((value, reader.0))
}
