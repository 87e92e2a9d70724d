//! Gathers the frames that an HTTP/2 connection has ready into one system call.
//!
//! The HTTP/2 library copies small frames into its buffer. But it writes and flushes each frame of
//! data over 256 bytes by itself, as two slices. So an answer with one document would cost two
//! system calls here and two wake-ups of the client, and no two answers would share one:
//!
//! ```text
//! the library   write(headers, data) flush   write(trailers, headers, data) flush   write flush
//! the socket                                                                        write
//! ```
//! After such a frame the library always looks for further ones, and flushes again before it waits.
//! So the frame is kept, and the flush that belongs to it is left out. There is no timer.
//!
//! Invariants:
//! 1. Bytes are written in their order, and at most [`MAX_BYTES`] are kept.
//! 2. Of two flushes without a write between them, the second one writes everything.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::AsyncWrite;

/// The most bytes that are kept. Above this size a system call costs less than the copy.
const MAX_BYTES: usize = 32 << 10;

/// The bytes that a connection has accepted and not written yet.
#[derive(Default)]
pub(super) struct Gathered {
    bytes: BytesMut,
    /// Whether the last write was a frame of data that is kept.
    skips_flush: bool,
}

impl Gathered {
    /// Keeps `parts`, or writes them to `socket`. Only HTTP/2 may write several parts at once.
    pub(super) fn poll_write(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let is_data = parts.len() > 1;
        self.skips_flush = false;
        if (is_data || !self.bytes.is_empty()) && self.bytes.len() + length <= MAX_BYTES {
            // A little more, so that the trailers fit too.
            self.bytes.reserve(length + length / 4);
            for part in parts {
                self.bytes.extend_from_slice(part);
            }
            self.skips_flush = is_data;
            return Poll::Ready(Ok(length));
        }

        ready!(self.poll_empty(socket, context))?;
        Pin::new(socket).poll_write_vectored(context, parts)
    }

    /// Writes the kept bytes and flushes `socket`, unless another flush follows.
    pub(super) fn poll_flush(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.skips_flush) {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_empty(socket, context))?;
        Pin::new(socket).poll_flush(context)
    }

    /// Writes the kept bytes.
    pub(super) fn poll_empty(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.bytes.is_empty() {
            match ready!(Pin::new(&mut *socket).poll_write(context, &self.bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.bytes.advance(written),
            }
        }
        // An idle connection keeps no memory.
        self.bytes = BytesMut::new();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    //! Proves that frames of data share a write, and that a slow socket gets all bytes in order.

    use std::task::Waker;

    use super::*;

    /// A socket that accepts at most `limit` bytes at once.
    struct Socket {
        writes: Vec<Vec<u8>>,
        limit: usize,
    }

    impl AsyncWrite for Socket {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let accepted = &bytes[..bytes.len().min(self.limit)];
            self.writes.push(accepted.to_vec());
            Poll::Ready(Ok(accepted.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes frames as the library does, and returns what the socket got.
    fn writes(frames: &[Vec<u8>], limit: usize) -> Vec<Vec<u8>> {
        let context = &mut Context::from_waker(Waker::noop());
        let mut socket = Socket { writes: Vec::new(), limit };
        let mut gathered = Gathered::default();
        for frame in frames {
            let mut parts = [IoSlice::new(&frame[..9]), IoSlice::new(&frame[9..])];
            let mut parts = &mut parts[..];
            while !parts.is_empty() {
                let written = gathered.poll_write(&mut socket, context, parts);
                let Poll::Ready(Ok(written)) = written else { panic!("{written:?}") };
                IoSlice::advance_slices(&mut parts, written);
                assert!(gathered.bytes.len() <= MAX_BYTES);
            }
            assert!(gathered.poll_flush(&mut socket, context).is_ready());
        }
        assert!(gathered.poll_flush(&mut socket, context).is_ready());
        socket.writes
    }

    #[test]
    fn frames_share_a_write_and_keep_their_order() {
        let frames: Vec<_> = (0..100).map(|number| vec![number; 1_000]).collect();
        assert_eq!(writes(&frames[..3], usize::MAX), [frames[..3].concat()]);
        for limit in [7, 5_000, usize::MAX] {
            assert!(writes(&frames, limit).concat() == frames.concat(), "{limit} bytes at once");
        }
    }
}
