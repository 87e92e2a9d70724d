//! Counts the requests under way. A node that stops waits for them.
//!
//! ```text
//! arriving ─ last byte of the request ─► under way ─ last byte of the answer ─► answered
//! ```
//! The node cannot wait for connections instead: a client may keep an idle connection, an
//! incomplete request, or a stream open as long as it wants.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::{Request, Response};
use http_body::Body as _;
use psdb::internal::env::lock::{Mutex, rank};
use tokio::sync::Notify;
use tonic::body::Body;

use crate::answer_end::{self, NextFrame, WatchedBody, Watcher};
use crate::web::is_feed;

/// The methods whose answers end only when their clients want. They do not count.
const ENDLESS_METHODS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/psdb.v1.FeedService/Watch"];

/// The number of requests under way. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct InFlightRequests(Arc<UnderWayCount>);

#[derive(Debug, Default)]
struct UnderWayCount {
    count: AtomicUsize,
    all_ended: Notify,
}

/// One request under way, until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightTicket(Arc<UnderWayCount>);

impl InFlightRequests {
    /// Counts a request until the ticket is dropped.
    pub(crate) fn begin(&self) -> InFlightTicket {
        self.0.count.fetch_add(1, Ordering::SeqCst);
        InFlightTicket(self.0.clone())
    }

    /// Passes a request to `next`, and counts it while it is under way.
    pub(super) async fn track<F: Future<Output = Response<Body>>>(
        &self,
        request: Request<Body>,
        next: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body> {
        let path = request.uri().path();
        if ENDLESS_METHODS.contains(&path) || is_feed(path) {
            return next(request).await;
        }

        let progress = Progress(Arc::new(Mutex::new(Stage::Arriving(self.clone()))));
        let end_guard = EndGuard(progress.clone());
        let request = request.map(|body| {
            // A request without a body has arrived already.
            if body.is_end_stream() {
                progress.arrived();
            }
            Body::new(WatchedBody { body, watcher: progress })
        });
        answer_end::watch(next(request).await, end_guard)
    }

    pub(crate) fn count(&self) -> usize {
        self.0.count.load(Ordering::SeqCst)
    }

    /// Waits until no request is under way.
    pub(crate) async fn all_ended(&self) {
        loop {
            // Enabled before the count is read, so that no notification is lost between the two.
            let mut ended = std::pin::pin!(self.0.all_ended.notified());
            ended.as_mut().enable();
            if self.count() == 0 {
                return;
            }
            ended.await;
        }
    }
}

impl Drop for InFlightTicket {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.all_ended.notify_waiters();
        }
    }
}

/// How far a request has got.
enum Stage {
    Arriving(InFlightRequests),
    UnderWay { _ticket: InFlightTicket },
    Answered,
}

/// The stage of a request. The bodies of the request and of its answer share it.
#[derive(Clone)]
struct Progress(Arc<Mutex<Stage, rank::RequestStage>>);

impl Progress {
    /// Notes that the last byte of the request has arrived.
    fn arrived(&self) {
        let mut stage = self.0.lock();
        if let Stage::Arriving(under_way) = &*stage {
            let ticket = under_way.begin();
            *stage = Stage::UnderWay { _ticket: ticket };
        }
    }
}

impl Watcher for Progress {
    fn see(&mut self, frame: &mut NextFrame, rest: &mut Body) {
        if frame.is_none() || rest.is_end_stream() {
            self.arrived();
        }
    }
}

/// Ends the request when it is dropped: after the answer, or when the client has gone.
struct EndGuard(Progress);

impl Watcher for EndGuard {}

impl Drop for EndGuard {
    fn drop(&mut self) {
        *self.0.0.lock() = Stage::Answered;
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a request counts exactly from its last byte to the last byte of its answer.

    use bytes::Bytes;
    use futures_util::FutureExt as _;
    use http_body::Frame;
    use http_body_util::{BodyExt as _, StreamBody};
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;
    use tonic::Status;

    use super::*;

    #[tokio::test]
    async fn a_request_is_under_way_from_its_last_byte_to_that_of_its_answer() {
        let under_way = InFlightRequests::default();
        let service = |request: Request<Body>| async {
            request.into_body().collect().await.expect("it ends");
            Response::new(Body::new("read".to_owned()))
        };
        let (client, parts) = mpsc::unbounded_channel::<Result<_, Status>>();
        let request = Request::new(Body::new(StreamBody::new(UnboundedReceiverStream::new(parts))));

        let mut answer = Box::pin(under_way.track(request, service));
        client.send(Ok(Frame::data(Bytes::from_static(b"half")))).expect("it is read");
        assert!((&mut answer).now_or_never().is_none(), "it waits for the other half");
        assert_eq!(under_way.count(), 0, "half a request does not count");
        under_way.all_ended().await;

        drop(client);
        let answer = answer.await;
        assert_eq!(under_way.count(), 1, "the answer was not sent yet");
        assert!(under_way.all_ended().now_or_never().is_none());
        drop(answer);
        under_way.all_ended().await;
    }
}
