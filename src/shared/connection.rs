//! The connection of a process to the owner. Any number of messages are under way on it.
//!
//! Waking the task of the connection takes longer than the owner needs for a read. So a caller
//! writes a small message itself if the socket is idle, and spins for the reply if no other call is
//! under way, in any process. The task then stands by: it leaves the socket to such callers for a
//! short time.
//!
//! Invariant: the task does not stand by while a caller sleeps.
//!
//! **See also:** `transport::exchange`, which matches replies with their callers.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use psdb_core::Address;
use psdb_core::env::Env;
use psdb_core::internal::env::lock::{Mutex, rank};
use psdb_core::internal::env::timeout;
use psdb_core::internal::protocol::RequestKind;
use psdb_core::internal::transport::{Message, Service, TransportError};
use tokio::sync::{Notify, mpsc};

use super::frame::{self, ReplyFrame};
use super::socket::{FrameReader, FrameWriter};
use super::spin::Spin;
use crate::transport::{Outgoing, Pending, call_in_batch};

/// How many messages wait for the socket. Other callers wait for a place, and keep their messages.
const QUEUE: usize = 16;
/// How long a caller spins for its reply. An owner that sleeps can wake and answer in this time.
const REPLY_SPIN: Duration = Duration::from_micros(120);
/// How long the task stands by. The end of the owner is noticed at most this much later.
const STANDBY: Duration = Duration::from_millis(10);

pub(super) struct OwnerConnection {
    env: Env,
    pending: Pending,
    queue: mpsc::Sender<Outgoing>,
    writer: FrameWriter,
    replies: Mutex<Replies, rank::OwnerReplies>,
    /// Tells the task to stand by.
    taken_over: Notify,
    /// Ends its standby.
    needed: Notify,
    finishes: AtomicU64,
    /// [`ReplyFrame::is_alone`] of the last reply.
    is_alone: AtomicBool,
}

struct Replies {
    reader: FrameReader,
    /// One for each kind of request, so that slow writes do not keep reads from spinning.
    spins: [Spin; RequestKind::ALL.len()],
}

/// Ends the stream and fails the calls of a connection when it is dropped.
struct Ending<'a>(&'a OwnerConnection);

impl OwnerConnection {
    /// Returns a connection, and the queue for [`OwnerConnection::run`].
    pub(super) fn new(
        env: Env,
        (reader, writer): (FrameReader, FrameWriter),
    ) -> (OwnerConnection, mpsc::Receiver<Outgoing>) {
        let (queue, queued) = mpsc::channel(QUEUE);
        let replies = Mutex::new(Replies { reader, spins: [Spin::default(); _] });
        let (pending, taken_over, needed, finishes, is_alone) = Default::default();
        let connection = OwnerConnection {
            env,
            pending,
            queue,
            writer,
            replies,
            taken_over,
            needed,
            finishes,
            is_alone,
        };
        (connection, queued)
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
        let kind =
            (message.service == Service::Shard).then(|| RequestKind::of_message(&message.body));
        let send = |outgoing| {
            let unsent = if is_small { self.send_at_once(outgoing) } else { Some(outgoing) };
            if unsent.is_some() || !kind.is_some_and(|kind| self.receive_at_once(kind)) {
                self.needed.notify_one();
            }
            unsent
        };
        call_in_batch(&self.env, &self.pending, (&self.queue, send), to, message).await
    }

    /// Writes a small message, or returns it if the socket is not idle.
    fn send_at_once(&self, outgoing: Outgoing) -> Option<Outgoing> {
        if self.queue.capacity() < QUEUE || !self.writer.is_flushed() {
            return Some(outgoing);
        }
        self.writer.send_at_once(&outgoing.into_message(&self.pending)?);
        None
    }

    /// Spins for the reply of the only caller. Returns whether no caller waits any more.
    fn receive_at_once(&self, kind: RequestKind) -> bool {
        if !self.is_alone.load(Ordering::Relaxed) || self.pending.callers() > 1 {
            return false;
        }
        let mut replies = self.replies.lock();
        let Replies { reader, spins } = &mut *replies;
        // The task may have delivered the reply already.
        if self.pending.callers() == 1 && reader.spin(&mut spins[kind as usize], REPLY_SPIN) {
            // An error is left to the task, which meets it or the end of the stream.
            while let Ok(Some(frame)) = reader.take() {
                self.deliver(frame);
            }
            // While the runtime watches the socket, each reply would wake one of its threads.
            if reader.unwatch() {
                self.taken_over.notify_one();
            }
        }
        self.pending.callers() == 0
    }

    /// The highest [`ReplyFrame::finishes`] so far.
    pub(super) fn finishes(&self) -> u64 {
        self.finishes.load(Ordering::SeqCst)
    }

    /// Sends messages and receives replies, until the socket fails.
    pub(super) async fn run(&self, queued: mpsc::Receiver<Outgoing>) -> io::Result<()> {
        let _ending = Ending(self);
        tokio::select! {
            ended = self.send(queued) => ended,
            ended = self.receive() => ended,
        }
    }

    async fn send(&self, mut queued: mpsc::Receiver<Outgoing>) -> io::Result<()> {
        loop {
            let mut next = self.writer.flush_until(queued.recv()).await?;
            while let Some(outgoing) = next {
                if let Some(message) = outgoing.into_message(&self.pending) {
                    self.writer.write(&message).await?;
                }
                next = queued.try_recv().ok();
            }
        }
    }

    async fn receive(&self) -> io::Result<()> {
        loop {
            Env::cooperate().await;
            // Delivered under the lock, so that no caller spins for a reply that has arrived.
            let receive_one = poll_fn(|context| {
                let mut replies = self.replies.lock();
                replies.reader.poll_read(context).map_ok(|frame| self.deliver(frame))
            });
            tokio::select! {
                biased;
                () = self.taken_over.notified() => self.stand_by().await,
                received = receive_one => received?,
            }
        }
    }

    async fn stand_by(&self) {
        // A caller that comes after this check leaves its notification.
        if self.pending.callers() == 0 {
            let _elapsed = timeout(STANDBY, self.needed.notified()).await;
        }
    }

    fn deliver(&self, ReplyFrame { reply, finishes, is_alone }: ReplyFrame) {
        self.is_alone.store(is_alone, Ordering::Relaxed);
        self.finishes.fetch_max(finishes, Ordering::SeqCst);
        self.pending.resolve(reply);
    }
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.writer.end();
        self.0.replies.lock().reader.unwatch();
        self.0.pending.end();
    }
}

#[cfg(test)]
mod tests {
    //! Proves that messages arrive whole when the socket is full while a caller writes, and that
    //! callers who read their own replies do not keep others from theirs.

    use futures_util::future::join_all;
    use futures_util::{FutureExt as _, poll};
    use psdb_core::internal::protocol::{Framed as _, ShardRequest};
    use psdb_core::internal::types::GroupId;
    use tokio::net::UnixStream;

    use super::*;
    use crate::proto::internal::{self as proto, reply};
    use crate::shared::socket::split;

    const PATIENCE: Duration = Duration::from_secs(30);

    fn message(body: Bytes) -> Message {
        Message { service: Service::Shard, group: GroupId(1), timeout: PATIENCE, body }
    }

    fn reply_to(id: u64) -> ReplyFrame {
        let result = Some(reply::Result::Body(id.to_string().into()));
        ReplyFrame { reply: proto::Reply { id, result }, finishes: id, is_alone: true }
    }

    /// The clock is paused, and the task is polled only by hand. So a standby never ends by itself.
    #[tokio::test(start_paused = true)]
    async fn a_lone_caller_needs_no_task_and_one_that_sleeps_ends_the_standby() {
        let (near, far) = UnixStream::pair().unwrap();
        let (_open, owner) = split(far).unwrap();
        let (connection, queued) = OwnerConnection::new(Env::real(), split(near).unwrap());
        let mut running = Box::pin(connection.run(queued));
        let to = Address::from("owner");
        let call = || Box::pin(connection.call(&to, message(ShardRequest::ReadIndex.to_frame())));
        // This answers no call. It tells the connection that it is alone.
        owner.send_at_once(&reply_to(0));
        assert!(poll!(&mut running).is_pending());

        owner.send_at_once(&reply_to(1));
        assert_eq!(call().now_or_never().unwrap().unwrap(), "1");
        assert_eq!(connection.finishes(), 1);
        assert!(poll!(&mut running).is_pending());
        assert!(!connection.replies.lock().reader.unwatch(), "the task stands by");

        let mut slow = call();
        assert!(poll!(&mut slow).is_pending());
        owner.send_at_once(&reply_to(2));
        assert!(poll!(&mut running).is_pending());
        assert_eq!(slow.now_or_never().unwrap().unwrap(), "2");

        // The end of the owner is noticed without a further call.
        owner.send_at_once(&reply_to(3));
        assert_eq!(call().now_or_never().unwrap().unwrap(), "3");
        drop(owner);
        assert!(timeout(PATIENCE, running).await.unwrap().is_err());
    }

    /// The owner begins to read only when all callers wait. The last one has filled the socket.
    #[tokio::test]
    async fn what_a_full_socket_has_refused_is_sent_later() {
        let (near, far) = UnixStream::pair().unwrap();
        let (mut far_reader, far_writer) = split(far).unwrap();
        let (connection, queued) = OwnerConnection::new(Env::real(), split(near).unwrap());
        let mut running = Box::pin(connection.run(queued));
        assert!(poll!(&mut running).is_pending());
        tokio::task::yield_now().await;

        let (to, mut calls) = (Address::from("owner"), Vec::new());
        let body_of = |number: usize| Bytes::from(vec![number as u8; 4_000]);
        while connection.writer.is_flushed() {
            let message = message(body_of(calls.len()));
            let mut call = Box::pin(tokio::task::unconstrained(connection.call(&to, message)));
            assert!(poll!(&mut call).is_pending());
            calls.push(call);
        }

        let echo = async {
            loop {
                let proto::Message { id, body, .. } = far_reader.read().await.unwrap();
                let reply = proto::Reply { id, result: Some(reply::Result::Body(body)) };
                far_writer
                    .write(&ReplyFrame { reply, finishes: 0, is_alone: false })
                    .await
                    .unwrap();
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
