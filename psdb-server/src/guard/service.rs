//! The guard as a layer around a service.
//!
//! **See also:** `admission` limits the number of requests, `deadline` reads their time limits.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use psdb::env::within_request;
use psdb::protocol::Operation;
use psdb::wire::methods::operation_of;
use psdb::wire::status;
use psdb::{Error, Outcome};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

use super::admission::Admission;
use super::deadline::time_left;
use super::request_number;

/// Puts a [`Guard`] before a service.
#[derive(Clone)]
pub(crate) struct GuardLayer {
    /// `None` if the number of requests has no limit.
    admission: Option<Admission>,
}

impl GuardLayer {
    /// A guard that admits a limited number of requests.
    pub(crate) fn for_clients() -> GuardLayer {
        GuardLayer { admission: Some(Admission::new()) }
    }

    /// A guard that admits all requests, so that it never refuses a heartbeat.
    pub(crate) fn for_peers() -> GuardLayer {
        GuardLayer { admission: None }
    }
}

impl<S> Layer<S> for GuardLayer {
    type Service = Guard<S>;

    fn layer(&self, inner: S) -> Guard<S> {
        Guard { inner, admission: self.admission.clone() }
    }
}

/// A service with its guard.
#[derive(Clone)]
pub(crate) struct Guard<S> {
    inner: S,
    admission: Option<Admission>,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<Response<Body>, E>> + Send>>;

impl<S> Service<Request<Body>> for Guard<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Answer<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        let number = request_number::of(request.headers());
        let admitted = self.admission.as_ref().map(|admission| admission.admit(&path));
        let permit = match admitted.transpose() {
            Ok(permit) => permit,
            Err(full) => {
                let refused = request_number::note(number, status::from_error(&full).into_http());
                return Box::pin(async move { Ok(refused) });
            }
        };

        let left = time_left(request.headers());
        // Only the service that `poll_ready` was called on may be called, so the clone stays here.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);

        let answered = async move {
            let permit = permit.flatten();

            let answer = AssertUnwindSafe(async move { inner.call(request).await }).catch_unwind();
            let answer = match left {
                Some(left) => match tokio::time::timeout(left, answer).await {
                    Ok(answer) => answer,
                    Err(_elapsed) => return Ok(deadline_exceeded(&path, left).into_http()),
                },
                None => answer.await,
            };

            match answer {
                Ok(answer) => answer.map(|answer| refine(&path, answer, permit)),
                Err(_panic) => {
                    tracing::error!(path, "the handler of a request has panicked; this is a bug");
                    Ok(panicked(&path).into_http())
                }
            }
        };
        Box::pin(async move {
            let answer = within_request(number, answered).await;
            answer.map(|answer| request_number::note(number, answer))
        })
    }
}

/// Replaces the status of a message over the size limit, and shortens a status that is too long for
/// clients. A feed keeps its permit until it ends.
fn refine(
    path: &str,
    mut response: Response<Body>,
    permit: Option<OwnedSemaphorePermit>,
) -> Response<Body> {
    status::fit(response.headers_mut());
    match Status::from_header_map(response.headers()) {
        // PSDB never uses this code. The gRPC library uses it for a message over the size limit,
        // which no handler has seen.
        Some(status) if status.code() == tonic::Code::OutOfRange => {
            let error = if path.ends_with("/ExecuteBatch") {
                let bytes = psdb::wire::document::ACCEPTED_BYTES;
                let limit = format!("a batch has over {bytes} bytes; use BeginTransaction");
                Error::TransactionLimit { limit }
            } else {
                Error::InvalidRequest { reason: status.message().to_owned() }
            };
            status::from_error(&error).into_http()
        }
        Some(_) => response,
        None => {
            let permit = permit.filter(|_| operation_of(path) == Some(Operation::Watch));
            response.map(|body| Body::new(Refined { body, _permit: permit }))
        }
    }
}

/// The body of an answer. Its trailers may have a status that is too long.
struct Refined {
    body: Body,
    _permit: Option<OwnedSemaphorePermit>,
}

impl http_body::Body for Refined {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
        {
            status::fit(trailers);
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

fn deadline_exceeded(path: &str, after: std::time::Duration) -> Status {
    let what = path.trim_start_matches('/').to_owned();
    status::from_error(&Error::DeadlineExceeded { what, after, outcome: Outcome::Unknown })
}

fn panicked(path: &str) -> Status {
    status::from_error(&Error::Internal {
        reason: format!(
            "{} panicked; the log of the node says where",
            path.trim_start_matches('/')
        ),
        outcome: Outcome::Unknown,
    })
}

#[cfg(test)]
mod tests {
    //! Proves that callers receive the right status if a handler does not return an answer.

    use std::convert::Infallible;

    use http_body::Body as _;
    use tower::service_fn;

    use super::*;

    const GET: &str = "/psdb.v1.DocumentService/GetDocument";

    /// Sends a request through a guard to a handler, and returns the status of the answer.
    async fn status_through<F>(
        layer: &GuardLayer,
        timeout: Option<&str>,
        handler: impl Fn() -> F + Clone + Send + 'static,
    ) -> Status
    where
        F: Future<Output = Response<Body>> + Send + 'static,
    {
        let service = service_fn(move |_request: Request<Body>| {
            let answer = handler();
            async move { Ok::<_, Infallible>(answer.await) }
        });
        let mut request = Request::builder().uri(GET);
        if let Some(timeout) = timeout {
            request = request.header("grpc-timeout", timeout);
        }
        let request = request.body(Body::empty()).expect("the request is complete");
        let response = layer.layer(service).call(request).await.expect("it cannot fail");
        Status::from_header_map(response.headers()).expect("the response has a status")
    }

    #[tokio::test]
    async fn a_panic_is_internal_and_of_unknown_outcome() {
        let boom = || async { panic!("a bug") };
        let status = status_through(&GuardLayer::for_clients(), None, boom).await;
        assert_eq!(status.code(), tonic::Code::Internal);
        assert_eq!(status::outcome_of(&status), Outcome::Unknown);
    }

    #[tokio::test]
    async fn a_passed_deadline_is_reported_with_unknown_outcome() {
        let never = || std::future::pending();
        let status = status_through(&GuardLayer::for_clients(), Some("10m"), never).await;
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(status::outcome_of(&status), Outcome::Unknown);
    }

    #[tokio::test]
    async fn an_oversize_message_is_the_callers_mistake_and_not_applied() {
        let large = || async { Status::out_of_range("message too large").into_http() };
        let status = status_through(&GuardLayer::for_clients(), None, large).await;
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(status::outcome_of(&status), Outcome::NotApplied);
    }

    #[tokio::test]
    async fn every_status_is_short_enough_for_clients() {
        let text = |count| format!("symbol '{}' not found", "\u{e9}".repeat(count));
        let long = move || async move { Status::not_found(text(9_000)).into_http() };
        let status = status_through(&GuardLayer::for_peers(), None, long).await;
        assert!(status.message().len() < 2_000 && status.message().ends_with("' not found"));

        // The same for a status at the end of a stream.
        let late = service_fn(move |_request: Request<Body>| async move {
            let mut trailers = http::HeaderMap::new();
            Status::not_found(text(9_000)).add_header(&mut trailers).expect("it is one");
            Ok::<_, Infallible>(Response::new(Body::new(Trailers(Some(trailers)))))
        });
        let answer = GuardLayer::for_peers().layer(late).call(Request::new(Body::empty())).await;
        let mut body = answer.expect("it cannot fail").into_body();
        let frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        let trailers = frame.expect("there is one").expect("it is read").into_trailers();
        let status = Status::from_header_map(&trailers.expect("they are trailers"));
        let status = status.expect("there is a status");
        assert!(status.message().len() < 2_000 && status.message().ends_with("' not found"));
    }

    /// An answer without messages.
    struct Trailers(Option<http::HeaderMap>);

    impl http_body::Body for Trailers {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.take().map(|trailers| Ok(Frame::trailers(trailers))))
        }
    }

    #[tokio::test]
    async fn health_checks_are_never_refused() {
        let admission = Admission::of(0, 0);
        assert!(matches!(admission.admit(GET), Err(Error::Overloaded { .. })));
        for method in ["Check", "Watch"] {
            let admitted = admission.admit(&format!("/grpc.health.v1.Health/{method}"));
            assert!(matches!(admitted, Ok(None)), "{admitted:?}");
        }
    }

    #[tokio::test]
    async fn requests_over_the_limit_are_refused_unseen() {
        let admission = Admission::of(1, 1);
        let layer = GuardLayer { admission: Some(admission.clone()) };
        let held = admission.admit(GET).expect("it admits one");
        let unseen = || async { unreachable!("no handler sees it") };
        let status = status_through(&layer, Some("1S"), unseen).await;
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert_eq!(status::outcome_of(&status), Outcome::NotApplied);
        drop(held);
        let late = || async { Status::not_found("seen").into_http() };
        assert_eq!(status_through(&layer, None, late).await.code(), tonic::Code::NotFound);
    }

    #[tokio::test]
    async fn a_feed_counts_in_its_own_limit_until_it_ends() {
        const WATCH: &str = "/psdb.v1.FeedService/Watch";
        let admission = Admission::of(1, 1);
        let layer = GuardLayer { admission: Some(admission.clone()) };
        let started = service_fn(|_request: Request<Body>| async {
            Ok::<_, Infallible>(Response::new(Body::new("started".to_owned())))
        });
        let request = Request::post(WATCH).body(Body::empty()).expect("it is complete");
        let feed = layer.layer(started).call(request).await;

        let paths = [WATCH, GET, "/psdb.v1.DocumentService/CountDocuments"];
        assert_eq!(paths.map(|path| admission.admit(path).is_ok()), [false, true, true]);
        drop(feed);
        assert!(admission.admit(WATCH).is_ok());
    }

    #[tokio::test]
    async fn long_requests_do_not_use_the_limit_of_short_ones() {
        let admission = Admission::of(1, 1);
        let layer = GuardLayer { admission: Some(admission.clone()) };
        let long = ["/psdb.v1.LockService/AcquireLock", "/psdb.v1.DocumentService/CountDocuments"];
        let _held = long.map(|path| admission.admit(path).expect("it admits one of each"));
        for path in long {
            assert!(matches!(admission.admit(path), Err(Error::Overloaded { .. })), "{path}");
        }
        let short = || async { Status::not_found("seen").into_http() };
        assert_eq!(status_through(&layer, None, short).await.code(), tonic::Code::NotFound);
    }
}
