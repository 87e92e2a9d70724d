//! Frames one after the other in a stream, as snapshots write them.
//!
//! A frame begins with its own length, so there are no bytes between frames. Reading a frame takes
//! exactly its bytes from the stream, so anything may follow it.
//!
//! **Not supported:** buffering. The caller passes a buffered stream.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::frame::{self, FrameError};

/// The bytes of a frame that its length does not include: the length itself and the checksum.
const UNCOUNTED_BYTES: usize = 8;

/// Why no frame could be read from a stream.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The stream failed, or ended before the frame did.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The bytes are damaged or of another type.
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// Writes `value` as the next frame of `sink`.
///
/// # Errors
///
/// The error of `sink`, if writing fails.
pub fn write<T: Serialize>(sink: &mut dyn Write, value: &T) -> io::Result<()> {
    sink.write_all(&frame::encode(value))
}

/// Reads the next frame of `source`, and no byte after it.
///
/// Memory is allocated while bytes arrive. So even with a damaged length it takes no more memory
/// than the stream has bytes.
///
/// # Errors
///
/// [`ReadError`]. The position in the stream is then undefined.
pub fn read<T: DeserializeOwned>(source: &mut dyn Read) -> Result<T, ReadError> {
    let mut bytes = vec![0; UNCOUNTED_BYTES];
    source.read_exact(&mut bytes)?;
    let length = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
    let read = source.take(u64::from(length)).read_to_end(&mut bytes)?;
    if read < length as usize {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    Ok(frame::decode(&bytes)?)
}

#[cfg(test)]
mod tests {
    //! Proves that frames follow each other without a byte lost between them, and that damage and
    //! truncation are errors.

    use super::{ReadError, read, write};

    fn stream() -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&mut bytes, &7_u64).unwrap();
        write(&mut bytes, &"seven".to_owned()).unwrap();
        bytes.extend_from_slice(b"rest");
        bytes
    }

    #[test]
    fn frames_follow_each_other() {
        let bytes = stream();
        let mut source = bytes.as_slice();
        assert_eq!(read::<u64>(&mut source).unwrap(), 7);
        assert_eq!(read::<String>(&mut source).unwrap(), "seven");
        assert_eq!(source, b"rest");
        assert!(matches!(read::<u64>(&mut source), Err(ReadError::Io(_))));
    }

    #[test]
    fn damage_is_an_error() {
        let bytes = stream();
        let first = bytes.len() - b"rest".len() - second_frame_bytes(&bytes);
        for at in 0..first {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(read::<u64>(&mut damaged.as_slice()).is_err(), "byte {at}");
            assert!(read::<u64>(&mut &bytes[..at]).is_err(), "cut at {at}");
        }
    }

    /// The size of the second frame.
    fn second_frame_bytes(bytes: &[u8]) -> usize {
        let mut source = bytes;
        read::<u64>(&mut source).unwrap();
        source.len() - b"rest".len()
    }
}
