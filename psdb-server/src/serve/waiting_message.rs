//! Waits for the answer to a message, and replaces it if the node stops meanwhile.
//!
//! Lock claims and queries may take long, and their senders ask this node again until they have a
//! result. A node that stops cannot be asked again, so it answers differently:
//!
//! | message | the answer when the node stops |
//! |---|---|
//! | a claim that waits for its lock | at once "shutting down": the sender asks another master |
//! | the start of a query | "shutting down" instead of "ask again": it starts again elsewhere |
//! | the next page of a query | "cursor expired" instead of "ask again": the rest is lost |
//! | anything else | the usual answer |
//!
//! Workers answer queries within a second, so the node does not wait long for "ask again".

use bytes::Bytes;
use psdb::internal::env::task::caught;
use psdb::internal::protocol::{
    Envelope, Framed, LockRequest, MasterRequest, Reply, ShardRequest, ShardResponse,
};
use psdb::internal::transport::BoxFuture;
use psdb::proto::internal as proto;
use psdb::proto::internal::reply::Result as Answer;
use psdb::{Address, Error};
use tokio::sync::watch;

use crate::signals::stopped;

/// The largest size of a reply that says "ask again". Longer ones need not be decoded.
const MAX_ASK_AGAIN_BYTES: usize = 64;

/// A message that waits for its answer.
pub(super) struct WaitingMessage {
    service: proto::Service,
    request: Bytes,
    node: Address,
}

impl WaitingMessage {
    pub(super) fn new(message: &proto::Message) -> WaitingMessage {
        WaitingMessage {
            service: message.service(),
            request: message.body.clone(),
            node: Address::from(message.to.as_str()),
        }
    }

    /// Waits for the answer. A request to a shard is decoded only if the node stops meanwhile.
    pub(super) async fn wait(
        self,
        answer: BoxFuture<'static, Result<Bytes, String>>,
        stopping: &watch::Receiver<bool>,
    ) -> Answer {
        if self.is_claim() {
            // In a task of its own, which continues when the sender is sent away.
            return tokio::select! {
                biased;
                answered = tokio::spawn(answer) => result(answered.ok()),
                () = stopped(stopping.clone()) => Answer::Body(self.shutting_down()),
            };
        }
        match result(caught(answer).await.ok()) {
            Answer::Body(reply) if *stopping.borrow() => {
                Answer::Body(self.replace_ask_again(reply))
            }
            other => other,
        }
    }

    /// Whether this is a claim that waits for its lock.
    fn is_claim(&self) -> bool {
        self.service == proto::Service::Master
            && matches!(
                Envelope::from_frame(&self.request).map(|envelope| envelope.request),
                Ok(MasterRequest::Lock(LockRequest::Acquire { wait, .. })) if !wait.is_zero()
            )
    }

    /// Returns the reply, or an error in its place if it says "ask again".
    fn replace_ask_again(&self, reply: Bytes) -> Bytes {
        if self.service != proto::Service::Shard || reply.len() > MAX_ASK_AGAIN_BYTES {
            return reply;
        }
        match Reply::<ShardResponse>::from_frame(&reply) {
            Ok(Reply::Done(response)) if says_ask_again(&response) => {}
            _ => return reply,
        }

        match ShardRequest::from_frame(&self.request) {
            Ok(ShardRequest::NextPage { .. }) => {
                let what = format!("{}, which is shutting down", self.node);
                Reply::<()>::Failed(Error::CursorExpired { what }).to_frame()
            }
            _ => self.shutting_down(),
        }
    }

    fn shutting_down(&self) -> Bytes {
        let error = Error::ShuttingDown { node: self.node.clone() };
        Reply::<()>::Failed(error).to_frame()
    }
}

fn says_ask_again(response: &ShardResponse) -> bool {
    match response {
        ShardResponse::Working { .. } => true,
        ShardResponse::Stale { response, .. } => says_ask_again(response),
        _ => false,
    }
}

/// `answered` is `None` after a panic.
fn result(answered: Option<Result<Bytes, String>>) -> Answer {
    match answered {
        Some(Ok(body)) => Answer::Body(body),
        Some(Err(reason)) => Answer::Failed(reason),
        None => Answer::Failed("the node has met a bug: its answer panicked".into()),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a node that stops replaces the answers to claims and queries, and no others.

    use std::time::Duration;

    use futures_util::FutureExt as _;
    use psdb::internal::protocol::MasterResponse;
    use psdb::internal::types::{ClientId, LogIndex, RequestId};

    use super::*;

    fn waiting(service: proto::Service, request: Bytes) -> WaitingMessage {
        let message = proto::Message {
            service: service.into(),
            body: request,
            to: "n:1".into(),
            ..proto::Message::default()
        };
        WaitingMessage::new(&message)
    }

    fn claim(wait: Duration) -> Bytes {
        MasterRequest::Lock(LockRequest::Acquire {
            request: RequestId {
                client: ClientId(1),
                sequence: 1,
                settled_below: 0,
                observed: LogIndex(0),
            },
            name: "l".into(),
            holder: "h".into(),
            ttl: Duration::from_secs(1),
            wait,
        })
        .to_frame()
    }

    fn decoded<T>(answer: Answer) -> Reply<T>
    where
        Reply<T>: Framed,
    {
        match answer {
            Answer::Body(body) => Framed::from_frame(&body).expect("a reply"),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn a_claim_that_waits_ends_at_once_and_another_request_does_not() {
        let (stop, stopping) = watch::channel(true);
        let never = || Box::pin(std::future::pending());

        let claim_that_waits = waiting(proto::Service::Master, claim(Duration::from_secs(9)));
        let answer = claim_that_waits.wait(never(), &stopping).await;
        let reply = decoded::<MasterResponse>(answer);
        assert_eq!(reply, Reply::Failed(Error::ShuttingDown { node: "n:1".into() }));

        for request in [claim(Duration::ZERO), MasterRequest::ListMasters.to_frame()] {
            let short = waiting(proto::Service::Master, request);
            assert!(short.wait(never(), &stopping).now_or_never().is_none());
        }
        drop(stop);
    }

    #[tokio::test]
    async fn a_query_is_not_told_to_ask_again() {
        let (stop, stopping) = watch::channel(true);
        let next = ShardRequest::NextPage { handle: 1, cursor: 2 }.to_frame();
        let working = Reply::Done(ShardResponse::Working { cursor: u64::MAX });

        for (request, error) in [
            (next.clone(), Error::CursorExpired { what: "n:1, which is shutting down".into() }),
            (Bytes::new(), Error::ShuttingDown { node: "n:1".into() }),
        ] {
            let reply = working.to_frame();
            assert!(reply.len() <= MAX_ASK_AGAIN_BYTES);
            let answer = Box::pin(async move { Ok(reply) });
            let query = waiting(proto::Service::Shard, request);
            let reply = decoded::<ShardResponse>(query.wait(answer, &stopping).await);
            assert_eq!(reply, Reply::Failed(error));
        }

        let done = Reply::Done(ShardResponse::CursorClosed);
        let reply = done.to_frame();
        let answer = Box::pin(async move { Ok(reply) });
        let query = waiting(proto::Service::Shard, next);
        assert_eq!(decoded::<ShardResponse>(query.wait(answer, &stopping).await), done);
        drop(stop);
    }
}
