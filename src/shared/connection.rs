//! The connection of a process to the owner. Any number of messages are under way on it.
//!
//! A caller writes a small message itself if the socket is idle, because waking the task of the
//! connection takes longer than the owner needs for a read.
//!
//! **See also:** `transport::exchange`, which matches replies with their callers.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt as _;
use psdb_core::Address;
use psdb_core::env::Env;
use psdb_core::env::lock::{Mutex, rank};
use psdb_core::transport::{Message, TransportError};
use tokio::sync::{Notify, mpsc};

use super::frame::{self, FrameReader, FrameWriter, ReplyFrame};
use crate::transport::{Outgoing, Pending, call_in_batch};

/// How many messages wait for the socket. Other callers wait for a place, and keep their messages.
const QUEUE: usize = 16;

pub(super) struct OwnerConnection {
    env: Env,
    pending: Pending,
    queue: mpsc::Sender<Outgoing>,
    /// The writer, while the task of the connection does not use it.
    idle: Mutex<Option<FrameWriter>, rank::IdleSocket>,
    /// Tells the task that the socket has not taken all that a caller has written.
    unflushed: Notify,
    finishes: AtomicU64,
}

/// Ends the stream and fails the calls of a connection when it is dropped.
struct Ending<'a>(&'a OwnerConnection);

impl OwnerConnection {
    /// Returns a connection, and the queue for [`OwnerConnection::run`].
    pub(super) fn new(env: Env) -> (OwnerConnection, mpsc::Receiver<Outgoing>) {
        let (queue, queued) = mpsc::channel(QUEUE);
        let (pending, idle, unflushed, finishes) = Default::default();
        (OwnerConnection { env, pending, queue, idle, unflushed, finishes }, queued)
    }

    pub(super) async fn call(
        &self,
        to: &Address,
        message: Message,
    ) -> Result<Bytes, TransportError> {
        if let Some(reason) = frame::excess(&message.body) {
            return Err(TransportError::NotSent { to: to.clone(), reason });
        }
        let is_small = message.body.len() + to.as_str().len() <= frame::SMALL_BYTES;
        let send = |outgoing| if is_small { self.send_at_once(outgoing) } else { Some(outgoing) };
        call_in_batch(&self.env, &self.pending, (&self.queue, send), to, message).await
    }

    /// Writes a small message, or returns it if the socket is not idle.
    fn send_at_once(&self, outgoing: Outgoing) -> Option<Outgoing> {
        let mut idle = self.idle.lock();
        let Some(writer) = idle.as_mut().filter(|it| it.is_flushed()) else {
            return Some(outgoing);
        };
        let message = outgoing.into_message(&self.pending)?;
        // The empty buffer takes the whole frame, so only the flush can be left undone.
        let sent = async { writer.write(&message).await.and(writer.flush().await) };
        if !matches!(sent.now_or_never(), Some(Ok(()))) {
            self.unflushed.notify_one();
        }
        None
    }

    /// The highest [`ReplyFrame::finishes`] so far.
    pub(super) fn finishes(&self) -> u64 {
        self.finishes.load(Ordering::SeqCst)
    }

    /// Sends messages and receives replies, until the socket fails.
    pub(super) async fn run(
        &self,
        queued: mpsc::Receiver<Outgoing>,
        reader: FrameReader,
        writer: FrameWriter,
    ) -> io::Result<()> {
        let _ending = Ending(self);
        tokio::select! {
            ended = self.send(queued, writer) => ended,
            ended = self.receive(reader) => ended,
        }
    }

    async fn send(
        &self,
        mut queued: mpsc::Receiver<Outgoing>,
        mut writer: FrameWriter,
    ) -> io::Result<()> {
        loop {
            *self.idle.lock() = Some(writer);
            let mut next = tokio::select! {
                next = queued.recv() => next,
                () = self.unflushed.notified() => None,
            };
            writer = self.idle.lock().take().expect("callers only borrow it");

            while let Some(outgoing) = next {
                if let Some(message) = outgoing.into_message(&self.pending) {
                    writer.write(&message).await?;
                }
                next = queued.try_recv().ok();
            }
            writer.flush().await?;
        }
    }

    async fn receive(&self, mut reader: FrameReader) -> io::Result<()> {
        loop {
            let ReplyFrame { reply, finishes } = reader.read().await?;
            self.finishes.fetch_max(finishes, Ordering::SeqCst);
            self.pending.resolve(reply);
        }
    }
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        drop(self.0.idle.lock().take());
        self.0.pending.end();
    }
}

#[cfg(test)]
mod tests {
    //! Proves that messages arrive whole when the socket is full while a caller writes.

    use std::time::Duration;

    use futures_util::future::join_all;
    use psdb_core::GroupId;
    use psdb_core::transport::Service;
    use tokio::net::UnixStream;

    use super::*;
    use crate::proto::internal::{self as proto, reply};

    /// The owner begins to read only when all callers wait. The last one has filled the socket.
    #[tokio::test]
    async fn what_a_full_socket_has_refused_is_sent_later() {
        let (near, far) = UnixStream::pair().unwrap();
        let ((reader, writer), (mut far_reader, mut far_writer)) =
            (frame::split(near), frame::split(far));
        let (connection, queued) = OwnerConnection::new(Env::real());
        let mut running = Box::pin(connection.run(queued, reader, writer));
        assert!(futures_util::poll!(&mut running).is_pending());
        tokio::task::yield_now().await;

        let (to, mut calls) = (Address::from("owner"), Vec::new());
        let body_of = |number: usize| Bytes::from(vec![number as u8; 4_000]);
        while connection.idle.lock().as_ref().unwrap().is_flushed() {
            let (group, timeout) = (GroupId(1), Duration::from_secs(30));
            let body = body_of(calls.len());
            let message = Message { service: Service::Shard, group, timeout, body };
            let mut call = Box::pin(tokio::task::unconstrained(connection.call(&to, message)));
            assert!(futures_util::poll!(&mut call).is_pending());
            calls.push(call);
        }

        let echo = async {
            loop {
                let proto::Message { id, body, .. } = far_reader.read().await.unwrap();
                let reply = proto::Reply { id, result: Some(reply::Result::Body(body)) };
                far_writer.write(&ReplyFrame { reply, finishes: 0 }).await.unwrap();
                far_writer.flush().await.unwrap();
            }
        };
        let replies = tokio::select! {
            replies = join_all(calls) => replies,
            ended = running => panic!("{ended:?}"),
            () = echo => unreachable!(),
        };
        for (number, reply) in replies.into_iter().enumerate() {
            assert_eq!(reply.unwrap(), body_of(number));
        }
    }
}
