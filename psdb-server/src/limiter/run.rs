//! Runs a request within the limits, and corrects the status of its answer.
//!
//! **See also:** `admission` limits the number of requests, `deadline` reads their timeouts.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use http::{HeaderMap, Request, Response};
use psdb::internal::env::within_request;
use psdb::internal::protocol::Operation;
use psdb::internal::wire::methods::operation_of;
use psdb::internal::wire::status;
use psdb::{Error, Outcome};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic::body::Body;

use super::admission::RequestLimits;
use super::deadline::time_left;
use super::request_number;
use crate::answer_end::{WatchedBody, Watcher};

/// The limits of one port.
pub(crate) struct Limiter {
    /// `None` if the number of requests has no limit.
    admission: Option<RequestLimits>,
}

impl Limiter {
    /// A limiter that admits a limited number of requests.
    pub(crate) fn for_clients() -> Limiter {
        Limiter { admission: Some(RequestLimits::new()) }
    }

    /// A limiter that admits all requests, so that it never refuses a heartbeat.
    pub(crate) fn for_peers() -> Limiter {
        Limiter { admission: None }
    }

    /// Passes a request to `next` if it is admitted. Every answer has the number of the request.
    pub(crate) async fn run<F: Future<Output = Response<Body>>>(
        &self,
        request: Request<Body>,
        next: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let number = request_number::of(request.headers());
        let permit = match self.admission.as_ref().map_or(Ok(None), |it| it.admit(&path)) {
            Ok(permit) => permit,
            Err(full) => {
                return request_number::note(number, status::from_error(&full).into_http());
            }
        };

        let left = time_left(request.headers());
        let answered = async {
            let answer = AssertUnwindSafe(async { next(request).await }).catch_unwind();
            let answer = match left {
                Some(left) => match tokio::time::timeout(left, answer).await {
                    Ok(answer) => answer,
                    Err(_elapsed) => return deadline_exceeded(&path, left).into_http(),
                },
                None => answer.await,
            };

            match answer {
                Ok(answer) => refine(&path, answer, permit),
                Err(_panic) => {
                    tracing::error!(path, "the handler of a request has panicked; this is a bug");
                    panicked(&path).into_http()
                }
            }
        };
        request_number::note(number, within_request(number, answered).await)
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
                let bytes = psdb::internal::wire::document::ACCEPTED_BYTES;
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
            response
                .map(|body| Body::new(WatchedBody { body, watcher: Refiner { _permit: permit } }))
        }
    }
}

/// Shortens the status in the trailers of an answer.
struct Refiner {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Watcher for Refiner {
    fn note(&mut self, trailers: &mut HeaderMap) {
        status::fit(trailers);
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

    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    const GET: &str = "/psdb.v1.DocumentService/GetDocument";

    /// Sends a request through a limiter to a handler, and returns the status of the answer.
    async fn status_through<F>(
        limiter: &Limiter,
        timeout: Option<&str>,
        handler: impl FnOnce() -> F,
    ) -> Status
    where
        F: Future<Output = Response<Body>>,
    {
        let mut request = Request::builder().uri(GET);
        if let Some(timeout) = timeout {
            request = request.header("grpc-timeout", timeout);
        }
        let request = request.body(Body::empty()).expect("the request is complete");
        let response = limiter.run(request, |_| handler()).await;
        Status::from_header_map(response.headers()).expect("the response has a status")
    }

    #[tokio::test]
    async fn a_panic_is_internal_and_of_unknown_outcome() {
        let boom = || async { panic!("a bug") };
        let status = status_through(&Limiter::for_clients(), None, boom).await;
        assert_eq!(status.code(), tonic::Code::Internal);
        assert_eq!(status::outcome_of(&status), Outcome::Unknown);
    }

    #[tokio::test]
    async fn a_passed_deadline_is_reported_with_unknown_outcome() {
        let never = || std::future::pending();
        let status = status_through(&Limiter::for_clients(), Some("10m"), never).await;
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(status::outcome_of(&status), Outcome::Unknown);
    }

    #[tokio::test]
    async fn an_oversize_message_is_the_callers_mistake_and_not_applied() {
        let large = || async { Status::out_of_range("message too large").into_http() };
        let status = status_through(&Limiter::for_clients(), None, large).await;
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(status::outcome_of(&status), Outcome::NotApplied);
    }

    #[tokio::test]
    async fn every_status_is_short_enough_for_clients() {
        let text = |count| format!("symbol '{}' not found", "\u{e9}".repeat(count));
        let long = move || async move { Status::not_found(text(9_000)).into_http() };
        let status = status_through(&Limiter::for_peers(), None, long).await;
        assert!(status.message().len() < 2_000 && status.message().ends_with("' not found"));

        // The same for a status at the end of a stream.
        let mut trailers = HeaderMap::new();
        Status::not_found(text(9_000)).add_header(&mut trailers).expect("it is one");
        let frames =
            futures_util::stream::iter([Ok::<_, Status>(http_body::Frame::trailers(trailers))]);
        let late = |_| async { Response::new(Body::new(StreamBody::new(frames))) };
        let answer = Limiter::for_peers().run(Request::new(Body::empty()), late).await;
        let frame = answer.into_body().frame().await;
        let trailers = frame.expect("there is one").expect("it is read").into_trailers();
        let status = Status::from_header_map(&trailers.expect("they are trailers"));
        let status = status.expect("there is a status");
        assert!(status.message().len() < 2_000 && status.message().ends_with("' not found"));
    }

    #[tokio::test]
    async fn health_checks_are_never_refused() {
        let admission = RequestLimits::of(0, 0);
        assert!(matches!(admission.admit(GET), Err(Error::Overloaded { .. })));
        for method in ["Check", "Watch"] {
            let admitted = admission.admit(&format!("/grpc.health.v1.Health/{method}"));
            assert!(matches!(admitted, Ok(None)), "{admitted:?}");
        }
    }

    #[tokio::test]
    async fn requests_over_the_limit_are_refused_unseen() {
        let admission = RequestLimits::of(1, 1);
        let limiter = Limiter { admission: Some(admission.clone()) };
        let held = admission.admit(GET).expect("it admits one");
        let unseen = || async { unreachable!("no handler sees it") };
        let status = status_through(&limiter, Some("1S"), unseen).await;
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert_eq!(status::outcome_of(&status), Outcome::NotApplied);
        drop(held);
        let late = || async { Status::not_found("seen").into_http() };
        assert_eq!(status_through(&limiter, None, late).await.code(), tonic::Code::NotFound);
    }

    #[tokio::test]
    async fn a_feed_counts_in_its_own_limit_until_it_ends() {
        const WATCH: &str = "/psdb.v1.FeedService/Watch";
        let admission = RequestLimits::of(1, 1);
        let limiter = Limiter { admission: Some(admission.clone()) };
        let started = |_| async { Response::new(Body::new("started".to_owned())) };
        let request = Request::post(WATCH).body(Body::empty()).expect("it is complete");
        let feed = limiter.run(request, started).await;

        let paths = [WATCH, GET, "/psdb.v1.DocumentService/CountDocuments"];
        assert_eq!(paths.map(|path| admission.admit(path).is_ok()), [false, true, true]);
        drop(feed);
        assert!(admission.admit(WATCH).is_ok());
    }

    #[tokio::test]
    async fn long_requests_do_not_use_the_limit_of_short_ones() {
        let admission = RequestLimits::of(1, 1);
        let limiter = Limiter { admission: Some(admission.clone()) };
        let long = ["/psdb.v1.LockService/AcquireLock", "/psdb.v1.DocumentService/CountDocuments"];
        let _held = long.map(|path| admission.admit(path).expect("it admits one of each"));
        for path in long {
            assert!(matches!(admission.admit(path), Err(Error::Overloaded { .. })), "{path}");
        }
        let short = || async { Status::not_found("seen").into_http() };
        assert_eq!(status_through(&limiter, None, short).await.code(), tonic::Code::NotFound);
    }
}
