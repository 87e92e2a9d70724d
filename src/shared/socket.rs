//! Reads and writes the frames of a socket, in a task or without waiting.
//!
//! The runtime watches the socket only when a task has to wait for it. Otherwise each frame would
//! wake a thread of the runtime, also while another thread spins for it.
//!
//! Invariant: every future here can be cancelled, and the next call continues its frame.

use std::future::poll_fn;
use std::io::{self, ErrorKind, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use psdb_core::env::Env;
use psdb_core::internal::env::lock::{Mutex, rank};
use psdb_core::internal::env::sleep;
use rustix::buffer::spare_capacity;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::Notify;

use super::spin::Spin;
use crate::transport::MESSAGE_LIMIT_BYTES;

const LENGTH_BYTES: usize = size_of::<u32>();
/// Frames share a system call up to this size.
const BUFFER_BYTES: usize = 8 << 10;
/// The pause before a full socket is tried again, if the process has no free descriptor.
const FULL_PAUSE: Duration = Duration::from_millis(1);

pub(super) struct FrameReader {
    socket: Arc<UnixStream>,
    watched: Option<AsyncFd<Arc<UnixStream>>>,
    /// What has arrived. The frames before `start` are taken.
    buffer: Vec<u8>,
    start: usize,
}

/// Dropping it ends the stream for the other side, even if a forked child has a copy of the socket.
pub(super) struct FrameWriter {
    socket: Arc<UnixStream>,
    unsent: Mutex<BytesMut, rank::UnsentFrames>,
    /// Says that the socket has not taken all of [`FrameWriter::send_at_once`].
    left_over: Notify,
}

pub(super) fn split(stream: tokio::net::UnixStream) -> io::Result<(FrameReader, FrameWriter)> {
    let socket = Arc::new(stream.into_std()?);
    let reader =
        FrameReader { socket: socket.clone(), watched: None, buffer: Vec::new(), start: 0 };
    Ok((reader, FrameWriter { socket, unsent: Mutex::default(), left_over: Notify::new() }))
}

impl FrameReader {
    /// Whether more has arrived than the frames that were read.
    pub(super) fn has_more(&self) -> bool {
        self.start < self.buffer.len()
    }

    pub(super) async fn read<T: prost::Message + Default>(&mut self) -> io::Result<T> {
        Env::cooperate().await;
        poll_fn(|context| self.poll_read(context)).await
    }

    pub(super) fn poll_read<T: prost::Message + Default>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        loop {
            if let Some(frame) = self.take()? {
                return Poll::Ready(Ok(frame));
            }
            if self.fill()? {
                continue;
            }
            let watched = match &mut self.watched {
                Some(watched) => watched,
                none => none.insert(watch(self.socket.clone(), Interest::READABLE)?),
            };
            ready!(watched.poll_read_ready(context))?.clear_ready();
        }
    }

    /// Spins for at most `limit`. Returns whether bytes have arrived, or the stream has ended.
    pub(super) fn spin(&mut self, spin: &mut Spin, limit: Duration) -> bool {
        spin.until(limit, || self.fill().unwrap_or(true))
    }

    /// Makes the runtime stop watching the socket. Returns whether it was watching. A task that
    /// waits in [`FrameReader::poll_read`] is then no longer woken.
    pub(super) fn unwatch(&mut self) -> bool {
        self.watched.take().is_some()
    }

    /// The next frame, if it has arrived whole. One that cannot be decoded ends the stream.
    pub(super) fn take<T: prost::Message + Default>(&mut self) -> io::Result<Option<T>> {
        let (body, end) = (self.start + LENGTH_BYTES, self.start + self.next_frame_bytes()?);
        if self.buffer.len() < end {
            return Ok(None);
        }

        let bytes = if end - body > BUFFER_BYTES {
            let rest = self.buffer.split_off(end);
            self.start = 0;
            Bytes::from(std::mem::replace(&mut self.buffer, rest)).slice(body..)
        } else {
            self.start = end;
            Bytes::copy_from_slice(&self.buffer[body..end])
        };
        T::decode(bytes).map(Some).map_err(|error| {
            let _already_ended = self.socket.shutdown(Shutdown::Both);
            io::Error::other(error)
        })
    }

    /// The size of the next frame with its length, as far as that is known.
    fn next_frame_bytes(&self) -> io::Result<usize> {
        let length = self.buffer[self.start..].first_chunk().copied().map_or(0, u32::from_le_bytes);
        if length as usize > MESSAGE_LIMIT_BYTES {
            return Err(io::Error::other(format!("a frame has {length} bytes")));
        }
        Ok(LENGTH_BYTES + length as usize)
    }

    /// Reads what the socket has. Returns whether it had anything.
    fn fill(&mut self) -> io::Result<bool> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let wanted = self.next_frame_bytes()?.max(BUFFER_BYTES);
        self.buffer.reserve_exact(wanted.saturating_sub(self.buffer.len()).max(1));
        let read = || rustix::io::read(&self.socket, spare_capacity(&mut self.buffer));
        match rustix::io::retry_on_intr(read) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => Ok(true),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

impl FrameWriter {
    /// Whether all frames have reached the socket.
    pub(super) fn is_flushed(&self) -> bool {
        self.unsent.lock().is_empty()
    }

    /// Sends a frame without waiting. A task has to be in [`FrameWriter::flush_until`] or in a
    /// flush, to send the rest or to report the error.
    pub(super) fn send_at_once(&self, frame: &impl prost::Message) {
        if !matches!(self.push(frame).and_then(|_| self.send_unsent()), Ok(true)) {
            self.left_over.notify_one();
        }
    }

    /// Flushes, and sends what [`FrameWriter::send_at_once`] leaves, until `next` completes.
    pub(super) async fn flush_until<T>(&self, next: impl Future<Output = T>) -> io::Result<T> {
        let mut next = std::pin::pin!(next);
        loop {
            self.flush().await?;
            tokio::select! {
                next = &mut next => return Ok(next),
                () = self.left_over.notified() => {}
            }
        }
    }

    /// Writes a frame into the buffer, so that several can share a system call.
    pub(super) async fn write(&self, frame: &impl prost::Message) -> io::Result<()> {
        if self.push(frame)? >= BUFFER_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    pub(super) async fn flush(&self) -> io::Result<()> {
        Env::cooperate().await;
        while !self.send_unsent()? {
            // The runtime watches a descriptor only once, and the reader may use this one.
            match self.socket.try_clone() {
                Ok(copy) => drop(watch(copy.into(), Interest::WRITABLE)?.writable().await?),
                Err(_no_descriptor) => sleep(FULL_PAUSE).await,
            }
        }
        Ok(())
    }

    /// Ends the stream for the other side.
    pub(super) fn end(&self) {
        let _already_ended = self.socket.shutdown(Shutdown::Write);
    }

    /// Adds a frame to the buffer, and returns how many bytes that has.
    fn push(&self, frame: &impl prost::Message) -> io::Result<usize> {
        let length = frame.encoded_len();
        let mut bytes = BytesMut::with_capacity(LENGTH_BYTES + length);
        bytes.extend_from_slice(&u32::try_from(length).map_err(io::Error::other)?.to_le_bytes());
        frame.encode(&mut bytes).map_err(io::Error::other)?;

        let mut unsent = self.unsent.lock();
        unsent.unsplit(bytes);
        Ok(unsent.len())
    }

    /// Writes what the socket takes. Returns whether that was all.
    fn send_unsent(&self) -> io::Result<bool> {
        let mut unsent = self.unsent.lock();
        while !unsent.is_empty() {
            match (&*self.socket).write(&unsent) {
                Ok(sent) => unsent.advance(sent),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        *unsent = BytesMut::new();
        Ok(true)
    }
}

impl Drop for FrameWriter {
    fn drop(&mut self) {
        self.end();
    }
}

#[allow(deprecated, reason = "unsound only for a value that does not own its descriptor")]
fn watch(socket: Arc<UnixStream>, interest: Interest) -> io::Result<AsyncFd<Arc<UnixStream>>> {
    AsyncFd::with_interest(socket, interest)
}

#[cfg(test)]
mod tests {
    //! Proves that frames of all sizes arrive whole and in order, however their bytes are divided,
    //! and that a reader notices what is no frame.

    use super::*;

    fn pair() -> (FrameReader, FrameWriter, UnixStream) {
        let (near, far) = tokio::net::UnixStream::pair().unwrap();
        let (reader, writer) = split(near).unwrap();
        (reader, writer, far.into_std().unwrap())
    }

    #[tokio::test]
    async fn frames_of_all_sizes_arrive_in_order() {
        let (near, far) = tokio::net::UnixStream::pair().unwrap();
        let ((mut reader, _open), (_, writer)) = (split(near).unwrap(), split(far).unwrap());
        let sizes = [0, 1, 3 << 20, 5].into_iter().chain(BUFFER_BYTES - 12..BUFFER_BYTES + 4);
        let frames: Vec<_> = sizes.map(|size| vec![size as u8; size]).collect();

        let send = async {
            for frame in &frames {
                writer.write(frame).await.unwrap();
            }
            writer.flush().await.unwrap();
            writer.end();
        };
        let receive = async {
            for frame in &frames {
                assert!(reader.read::<Vec<u8>>().await.unwrap() == *frame, "{}", frame.len());
            }
            assert_eq!(reader.read::<()>().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
        };
        tokio::join!(send, receive);
        assert!(reader.buffer.capacity() <= 2 * BUFFER_BYTES);
    }

    #[tokio::test]
    async fn a_frame_is_taken_with_its_last_byte() {
        let (mut reader, _open, mut far) = pair();
        for byte in [2, 0, 0, 0, 8, 7] {
            assert_eq!(reader.take::<u64>().unwrap(), None);
            far.write_all(&[byte]).unwrap();
            assert!(reader.fill().unwrap());
        }
        assert_eq!(reader.take::<u64>().unwrap(), Some(7));
    }

    #[tokio::test]
    async fn after_bytes_that_are_no_frame_each_read_fails() {
        for bytes in [&[255; 4][..], &[1, 0, 0, 0, 255]] {
            let (mut reader, _open, mut far) = pair();
            far.write_all(bytes).unwrap();
            assert!(reader.read::<u64>().await.is_err() && reader.read::<u64>().await.is_err());
        }
    }
}
