//! Counts the requests under way. A node that stops waits for them.
//!
//! ```text
//! arriving ─ last byte of the request ─► under way ─ last byte of the answer ─► answered
//! ```
//! The node cannot wait for connections instead: a client may keep an idle connection, an
//! incomplete request, or a stream open as long as it wants.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Body as _, Frame, SizeHint};
use psdb::env::lock::{Mutex, rank};
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

use crate::web::is_feed;

/// The methods whose answers end only when their clients want. They do not count.
const ENDLESS_METHODS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/psdb.v1.FeedService/Watch"];

/// The number of requests under way. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnderWay(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: AtomicUsize,
    all_ended: Notify,
}

/// One request under way, until it is dropped.
#[derive(Debug)]
pub(crate) struct Ticket(Arc<Shared>);

impl UnderWay {
    /// Counts a request until the ticket is dropped.
    pub(crate) fn begin(&self) -> Ticket {
        self.0.count.fetch_add(1, Ordering::SeqCst);
        Ticket(self.0.clone())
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

impl Drop for Ticket {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.all_ended.notify_waiters();
        }
    }
}

/// Puts a [`Watched`] before a service.
#[derive(Clone)]
pub(super) struct UnderWayLayer(pub(super) UnderWay);

impl<S> Layer<S> for UnderWayLayer {
    type Service = Watched<S>;

    fn layer(&self, inner: S) -> Watched<S> {
        Watched { inner, under_way: self.0.clone() }
    }
}

/// A service whose requests are counted while they are under way.
#[derive(Clone)]
pub(super) struct Watched<S> {
    inner: S,
    under_way: UnderWay,
}

impl<S> Service<Request<Body>> for Watched<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let path = request.uri().path();
        if ENDLESS_METHODS.contains(&path) || is_feed(path) {
            return Box::pin(self.inner.call(request));
        }

        let progress = Progress(Arc::new(Mutex::new(Stage::Arriving(self.under_way.clone()))));
        let end_guard = EndGuard(progress.clone());
        let request = request.map(|body| {
            // A request without a body has arrived already.
            if body.is_end_stream() {
                progress.arrived();
            }
            Body::new(RequestBody { body, progress })
        });

        let answer = self.inner.call(request);
        Box::pin(async move {
            let answer = answer.await?;
            Ok(answer.map(|body| Body::new(AnswerBody { body, _end_guard: end_guard })))
        })
    }
}

/// How far a request has got.
enum Stage {
    Arriving(UnderWay),
    UnderWay { _ticket: Ticket },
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

/// Ends the request when it is dropped: after the answer, or when the client has gone.
struct EndGuard(Progress);

impl Drop for EndGuard {
    fn drop(&mut self) {
        *self.0.0.lock() = Stage::Answered;
    }
}

/// The body of a request.
struct RequestBody {
    body: Body,
    progress: Progress,
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if matches!(polled, Poll::Ready(None)) || self.body.is_end_stream() {
            self.progress.arrived();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of an answer.
struct AnswerBody {
    body: Body,
    _end_guard: EndGuard,
}

impl http_body::Body for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a request counts exactly from its last byte to the last byte of its answer.

    use std::convert::Infallible;
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::sync::mpsc;
    use tower::service_fn;

    use super::*;

    /// A body that is sent part by part.
    struct Parts(mpsc::UnboundedReceiver<Bytes>);

    impl http_body::Body for Parts {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            self.0.poll_recv(context).map(|part| part.map(|part| Ok(Frame::data(part))))
        }
    }

    #[tokio::test]
    async fn a_request_is_under_way_from_its_last_byte_to_that_of_its_answer() {
        let under_way = UnderWay::default();
        let service = service_fn(|request: Request<Body>| async {
            let mut body = request.into_body();
            while poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await.is_some() {}
            Ok::<_, Infallible>(Response::new(Body::new("read".to_owned())))
        });
        let mut service = UnderWayLayer(under_way.clone()).layer(service);
        let (client, parts) = mpsc::unbounded_channel();

        let mut answer = service.call(Request::new(Body::new(Parts(parts))));
        client.send(Bytes::from_static(b"half")).expect("it is read");
        assert!((&mut answer).now_or_never().is_none(), "it waits for the other half");
        assert_eq!(under_way.count(), 0, "half a request does not count");
        under_way.all_ended().await;

        drop(client);
        let answer = answer.await.expect("it is answered");
        assert_eq!(under_way.count(), 1, "the answer was not sent yet");
        assert!(under_way.all_ended().now_or_never().is_none());
        drop(answer);
        under_way.all_ended().await;
    }
}
