//! The owner's end of the socket: passes the messages of other processes to its cluster.
//!
//! Invariants:
//! 1. Each connection has its own bounds. So a process that does not read delays only itself.
//! 2. The requests of a connection stop when it ends, and all stop when the server is dropped.
//! 3. Polls of feeds have separate bounds, so no other request waits for them.
//!
//! **See also:** `spinner`, by which a connection waits for its next request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use prost::Message as _;
use psdb_core::Address;
use psdb_core::internal::env::encryption::Keyring;
use psdb_core::internal::env::{sleep, timeout};
use psdb_core::internal::transport::{Message, Service, Transport};
use psdb_core::internal::types::GroupId;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;

use super::directory::may_join;
use super::frame::{self, Greeting, KeyProof, ReplyFrame};
use super::read_by_id::reply_at_once;
use super::socket::{self, FrameReader, FrameWriter};
use super::spinner::Spinner;
use crate::proto::internal::{self as proto, reply};
use crate::transport::{PROTOCOL, VERSION, is_feed_poll};

/// How often a process hears that the owner is still opening the database.
const GREETING_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a connection could not be accepted, usually for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The most bytes of a connection's requests under way, and also of its replies that are not sent.
const BUDGET_BYTES: usize = 128 << 20;
/// As how many bytes a small request counts.
const MIN_REQUEST_BYTES: usize = 8 << 10;

/// The way to the cluster, once that is open, and the data keys of an encrypted one.
pub(super) type ServedCluster = watch::Receiver<Option<(Arc<dyn Transport>, Option<Arc<Keyring>>)>>;

/// An answer that waits for the socket, with its share of both budgets.
struct Unsent {
    answer: ReplyFrame,
    _shares: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

/// Serves the processes of `user` and of root that connect.
pub(super) async fn serve(listener: UnixListener, user: u32, target: ServedCluster) -> ! {
    let mut connections = JoinSet::new();
    let spinners = Spinner::default();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                connections.spawn(serve_one(stream, user, target.clone(), spinners.sibling()));
            }
            Err(error) => {
                tracing::debug!(%error, "a process could not be accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_one(
    stream: UnixStream,
    user: u32,
    mut target: ServedCluster,
    spinner: Spinner,
) -> io::Result<()> {
    let is_refused = !may_join(stream.peer_cred()?.uid(), user);
    let (mut reader, writer) = socket::split(stream)?;

    let (cluster, keyring) = loop {
        let cluster = target.borrow_and_update().clone();
        let is_ready = cluster.is_some();
        let version = VERSION.to_owned();
        writer.write(&Greeting { protocol: PROTOCOL, version, is_ready, is_refused }).await?;
        writer.flush().await?;
        if is_refused {
            return Ok(());
        }
        if let Some(cluster) = cluster {
            break cluster;
        }
        if let Ok(Err(_not_opened)) = timeout(GREETING_INTERVAL, target.changed()).await {
            return Ok(());
        }
    };

    if let Some(keyring) = keyring
        && !reader.read::<KeyProof>().await?.is_valid(&keyring)
    {
        return Ok(());
    }

    // The budgets of requests and polls bound this queue.
    let (answers, unsent) = mpsc::unbounded_channel();
    tokio::select! {
        ended = send(unsent, &writer) => ended,
        ended = receive((reader, &writer), cluster, answers, spinner) => ended,
    }
}

async fn receive(
    (mut reader, writer): (FrameReader, &FrameWriter),
    cluster: Arc<dyn Transport>,
    answers: mpsc::UnboundedSender<Unsent>,
    mut spinner: Spinner,
) -> io::Result<()> {
    let [requests, replies, polls, pages] =
        [(); 4].map(|()| Arc::new(Semaphore::new(BUDGET_BYTES)));
    let mut under_way = JoinSet::new();
    loop {
        let message: proto::Message = reader.read().await?;
        spinner.count_request();
        let bytes = message.body.len().max(MIN_REQUEST_BYTES) as u32;
        let is_poll = is_feed_poll(&message);
        let (share, is_refused) = match is_poll.then(|| polls.clone().try_acquire_many_owned(bytes))
        {
            Some(Ok(share)) => (share, false),
            // The refusal of a poll needs room too, but only until it is sent.
            _ => {
                let share = requests.clone().acquire_many_owned(bytes).await;
                (share.map_err(io::Error::other)?, is_poll)
            }
        };
        let replies = if is_poll { &pages } else { &replies };

        let (cluster, replies) = (cluster.clone(), replies.clone());
        let begins_here = message.body.len() <= frame::SMALL_BYTES && !reader.has_more();
        let is_alone = spinner.is_alone();
        let mut answering = Box::pin(async move {
            let id = message.id;
            let (result, reply_share) = if is_refused {
                (reply::Result::Refused("too many feeds of this process wait".into()), None)
            } else {
                within_budget(handle(&*cluster, message).await, replies)
            };
            let reply = proto::Reply { id, result: Some(result) };
            let answer = ReplyFrame { reply, finishes: cluster.finishes().unwrap_or(0), is_alone };
            Unsent { answer, _shares: (share, reply_share) }
        });
        // A read is answered without waiting. A task for it would wake another thread.
        match begins_here.then(|| (&mut answering).now_or_never()).flatten() {
            Some(Unsent { answer, .. })
                if answer.encoded_len() <= frame::SMALL_BYTES && writer.is_flushed() =>
            {
                writer.send_at_once(&answer);
                if writer.is_flushed() {
                    spinner.spin(&mut reader).await;
                }
            }
            Some(unsent) => drop(answers.send(unsent)),
            None => {
                let answers = answers.clone();
                under_way.spawn(async move { drop(answers.send(answering.await)) });
            }
        }
        while under_way.try_join_next().is_some() {}
    }
}

async fn handle(cluster: &dyn Transport, message: proto::Message) -> reply::Result {
    let service = match message.service() {
        proto::Service::Master => Service::Master,
        proto::Service::Shard => Service::Shard,
        _ => return reply::Result::Refused("the message is not a request of a client".into()),
    };
    let to = message.to;
    let timeout = Duration::from_millis(message.timeout_millis.into());
    let message = Message { service, group: GroupId(message.group), timeout, body: message.body };
    if let Some(body) = reply_at_once(cluster, &message) {
        return reply::Result::Body(body);
    }
    match cluster.call(&Address::from(to), message).await {
        Ok(body) => reply::Result::Body(body),
        Err(psdb_core::internal::transport::TransportError::NotSent { reason, .. }) => {
            reply::Result::Refused(reason)
        }
        Err(error) => reply::Result::Failed(error.to_string()),
    }
}

/// Drops a reply for which there is no room. Its client asks again, as after any lost reply.
fn within_budget(
    result: reply::Result,
    budget: Arc<Semaphore>,
) -> (reply::Result, Option<OwnedSemaphorePermit>) {
    let reply::Result::Body(body) = &result else { return (result, None) };
    if let Some(reason) = frame::excess(body) {
        return (reply::Result::Failed(reason), None);
    }
    match budget.try_acquire_many_owned(body.len() as u32) {
        Ok(share) => (result, Some(share)),
        Err(_) => (reply::Result::Failed("too many replies wait for this process".into()), None),
    }
}

async fn send(mut unsent: mpsc::UnboundedReceiver<Unsent>, writer: &FrameWriter) -> io::Result<()> {
    while let Some(first) = writer.flush_until(unsent.recv()).await? {
        let mut next = Some(first);
        while let Some(waiting) = next {
            writer.write(&waiting.answer).await?;
            next = unsent.try_recv().ok();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! Proves that the replies for a process that does not read are bounded in bytes, and that
    //! waiting feeds leave room for other requests.

    use bytes::Bytes;
    use psdb_core::internal::protocol::{FeedRequest, Framed as _, ShardRequest, Stamp, Wanted};
    use psdb_core::internal::transport::{BoxFuture, TransportError};
    use psdb_core::internal::types::DatabaseId;

    use super::*;

    /// Answers only empty messages.
    #[derive(Debug)]
    struct Answering(Bytes);

    impl Transport for Answering {
        fn call(
            &self,
            _: &Address,
            message: Message,
        ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
            if !message.body.is_empty() {
                return Box::pin(std::future::pending());
            }
            Box::pin(async { Ok(self.0.clone()) })
        }
    }

    /// Serves a connection, but sends no answer. Returns the writer of requests, and the answers.
    fn start(cluster: Answering) -> (FrameWriter, mpsc::UnboundedReceiver<Unsent>) {
        let (near, far) = UnixStream::pair().unwrap();
        let (reader, writer) = socket::split(near).unwrap();
        let (answers, unsent) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            // With a frame in the buffer, no answer is sent at once.
            writer.write(&()).await?;
            receive((reader, &writer), Arc::new(cluster), answers, Spinner::default()).await
        });
        (socket::split(far).unwrap().1, unsent)
    }

    #[tokio::test]
    async fn too_many_polls_are_refused_and_other_requests_are_answered() {
        let (writer, mut unsent) = start(Answering("done".into()));
        let mut ask = async |body, count| {
            let service = proto::Service::Shard.into();
            let message = proto::Message { service, body, ..Default::default() };
            for _ in 0..count {
                writer.write(&message).await.unwrap();
            }
            writer.flush().await.unwrap();
            let next = timeout(Duration::from_secs(30), unsent.recv()).await.unwrap();
            next.unwrap().answer.reply.result.unwrap()
        };

        let poll = ShardRequest::Feed(Box::new(FeedRequest {
            skips_errors: false,
            database: DatabaseId(1),
            feed: 0,
            stamp: Stamp::default(),
            wanted: Wanted::All,
            wait: Duration::from_secs(1),
        }));
        let last = ask(poll.to_frame(), BUDGET_BYTES / MIN_REQUEST_BYTES + 1).await;
        assert!(matches!(last, reply::Result::Refused(_)), "{last:?}");
        assert_eq!(ask(Bytes::new(), 1).await, reply::Result::Body("done".into()));
    }

    #[tokio::test]
    async fn replies_beyond_the_budget_are_dropped_until_others_are_sent() {
        let (writer, mut unsent) = start(Answering(vec![0; BUDGET_BYTES / 4].into()));
        let mut ask = async || {
            let service = proto::Service::Shard.into();
            writer.write(&proto::Message { service, ..Default::default() }).await.unwrap();
            writer.flush().await.unwrap();
            let next = unsent.recv().await.unwrap();
            matches!(next.answer.reply.result, Some(reply::Result::Body(_))).then_some(next)
        };

        let mut waiting = Vec::new();
        for _ in 0..6 {
            waiting.extend(ask().await);
        }
        assert_eq!(waiting.len(), 4);
        waiting.pop();
        assert!(ask().await.is_some());
    }
}
