//! The connection of a process to the owner. Any number of messages are under way on it.
//!
//! **See also:** `transport::exchange`, which matches replies with their callers.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use psdb_core::Address;
use psdb_core::env::Env;
use psdb_core::transport::{Message, TransportError};
use tokio::sync::mpsc;

use super::frame::{self, FrameReader, FrameWriter, ReplyFrame};
use crate::transport::{Outgoing, Pending, call_in_batch};

/// How many messages wait for the socket. Other callers wait for a place, and keep their messages.
const QUEUE: usize = 16;

pub(super) struct OwnerConnection {
    env: Env,
    pending: Pending,
    queue: mpsc::Sender<Outgoing>,
    finishes: AtomicU64,
}

/// Fails the calls of a connection when it is dropped.
struct Ending<'a>(&'a Pending);

impl OwnerConnection {
    /// Returns a connection, and the queue for [`OwnerConnection::run`].
    pub(super) fn new(env: Env) -> (OwnerConnection, mpsc::Receiver<Outgoing>) {
        let (queue, queued) = mpsc::channel(QUEUE);
        (OwnerConnection { env, pending: Pending::default(), queue, finishes: 0.into() }, queued)
    }

    pub(super) async fn call(
        &self,
        to: &Address,
        message: Message,
    ) -> Result<Bytes, TransportError> {
        if let Some(reason) = frame::excess(&message.body) {
            return Err(TransportError::NotSent { to: to.clone(), reason });
        }
        call_in_batch(&self.env, &self.pending, &self.queue, to, message).await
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
        let _ending = Ending(&self.pending);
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
        while let Some(outgoing) = queued.recv().await {
            if let Some(message) = outgoing.into_message(&self.pending) {
                writer.write(&message).await?;
            }
            if queued.is_empty() {
                writer.flush().await?;
            }
        }
        Ok(())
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
        self.0.end();
    }
}
