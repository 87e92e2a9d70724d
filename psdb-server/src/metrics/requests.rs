//! Counts gRPC requests by method and code, and measures how long they took.
//!
//! A request ends when the last byte of its answer was sent, or when its caller has gone. Only the
//! end of the answer has the code of a success, and of a stream that fails late. So the body of the
//! answer counts the request when it is dropped. A feed has no natural end, so its duration is the
//! time until it has started.
//!
//! Invariant: callers cannot make the page grow. All methods that do not exist count as one. The
//! path decides that, since a call may be refused before its method is looked up.
//!
//! **See also:** `traffic` counts the core's own messages, many of which share one request.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{HeaderMap, Request, Response};
use psdb::internal::env::Instant;
use psdb::internal::env::lock::{Mutex, rank};
use psdb::internal::wire::methods::operation_of;
use tonic::Code;
use tonic::body::Body;

use crate::answer_end::{self, Watcher};

/// The upper limits of the histogram's steps; the last one has no limit.
pub(super) const STEPS_SECONDS: [f64; 8] =
    [0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0, f64::INFINITY];
/// The name for all methods that do not exist.
const UNKNOWN_METHOD: &str = "unknown";
/// How the methods begin that carry the core's own messages.
const INTERNAL_PREFIX: &str = "psdb.internal.";
const FEED_METHOD: &str = "psdb.v1.FeedService/Watch";
/// The methods that a node serves besides those of PSDB.
const STANDARD_METHODS: [&str; 4] = [
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/Watch",
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// All requests so far, by method.
#[derive(Debug, Default)]
pub(crate) struct RequestMetrics {
    ended: Mutex<BTreeMap<String, Served>, rank::ServedRequests>,
    open_feeds: AtomicUsize,
}

/// The requests of one method.
#[derive(Clone, Debug, Default)]
pub(super) struct Served {
    /// How many ended with each code.
    pub(super) codes: BTreeMap<&'static str, u64>,
    /// For each of [`STEPS_SECONDS`], how many took at most this time.
    pub(super) within: [u64; STEPS_SECONDS.len()],
    /// The sum of their durations.
    pub(super) time: Duration,
}

impl RequestMetrics {
    /// Passes a request to `next`, and counts it when its answer has ended.
    pub(crate) async fn measure<F: Future<Output = Response<Body>>>(
        self: &Arc<Self>,
        request: Request<Body>,
        next: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body> {
        let Some(method) = method_of(request.uri().path()).map(str::to_owned) else {
            return next(request).await;
        };

        let call = Call {
            #[cfg(feature = "opentelemetry")]
            span: crate::traces::RequestSpan::begin(&method, request.headers()),
            requests: self.clone(),
            method,
            begun: Instant::now(),
            feed_started: None,
            code: None,
        };
        answer_end::watch(next(request).await, call)
    }

    pub(super) fn all(&self) -> BTreeMap<String, Served> {
        self.ended.lock().clone()
    }

    pub(super) fn open_feeds(&self) -> usize {
        self.open_feeds.load(Ordering::Relaxed)
    }

    fn count(&self, method: String, code: Code, took: Duration) {
        let mut methods = self.ended.lock();
        let served = methods.entry(method).or_default();
        *served.codes.entry(name_of(code)).or_default() += 1;
        for (count, step) in served.within.iter_mut().zip(STEPS_SECONDS) {
            *count += u64::from(took.as_secs_f64() <= step);
        }
        served.time += took;
    }
}

/// The name under which the calls of a path are counted; `None` for the core's own messages.
fn method_of(path: &str) -> Option<&str> {
    let method = path.strip_prefix('/').unwrap_or_default();
    let exists = operation_of(path).is_some() || STANDARD_METHODS.contains(&method);
    (!method.starts_with(INTERNAL_PREFIX)).then_some(if exists { method } else { UNKNOWN_METHOD })
}

/// The name of a code in the gRPC protocol.
pub(crate) fn name_of(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// An open request. It is counted when it is dropped.
struct Call {
    requests: Arc<RequestMetrics>,
    method: String,
    begun: Instant,
    /// When the answer of a feed has begun; `None` for other requests.
    feed_started: Option<Instant>,
    /// The code of the answer; `None` until it has arrived.
    code: Option<Code>,
    #[cfg(feature = "opentelemetry")]
    span: crate::traces::RequestSpan,
}

impl Watcher for Call {
    fn note(&mut self, headers: &mut HeaderMap) {
        #[cfg(feature = "opentelemetry")]
        self.span.note(headers);
        self.code = answer_end::code_in(headers).or(self.code);
        if self.method == FEED_METHOD && self.feed_started.is_none() {
            self.feed_started = Some(Instant::now());
            self.requests.open_feeds.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // Without a code the caller has gone before the end of the answer.
        let code = self.code.unwrap_or(Code::Cancelled);
        let took = self.feed_started.unwrap_or_else(Instant::now).elapsed_since(self.begun);
        self.requests.count(take(&mut self.method), code, took);
        if self.feed_started.is_some() {
            self.requests.open_feeds.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that each request is counted once, by its code, and that all methods that do not
    //! exist share one line.

    use std::future::ready;

    use tonic::Status;

    use super::*;

    async fn ask(requests: &Arc<RequestMetrics>, path: &str, status: Option<Status>) {
        // Without trailers the answer has no code, as when the caller has gone.
        let answer = status.map_or(Response::new(Body::new("begun".to_owned())), Status::into_http);
        let request = Request::builder().uri(path).body(Body::empty()).expect("it is complete");
        drop(requests.measure(request, |_| ready(answer)).await);
    }

    #[tokio::test]
    async fn the_duration_of_a_feed_ends_with_its_start() {
        let requests = Arc::new(RequestMetrics::default());
        let service = |_| ready(Response::new(Body::new("begun".to_owned())));
        let request = Request::post(format!("/{FEED_METHOD}")).body(Body::empty()).unwrap();
        let begun = Instant::now();
        let feed = requests.measure(request, service).await;
        let start = Instant::now().elapsed_since(begun);
        while Instant::now().elapsed_since(begun) < 3 * start {
            tokio::task::yield_now().await;
        }
        drop(feed);
        assert!(requests.all()[FEED_METHOD].time <= start);
    }

    #[tokio::test]
    async fn each_request_counts_once_by_its_code() {
        let requests = Arc::new(RequestMetrics::default());
        let method = "psdb.v1.LockService/ListLocks";
        ask(&requests, &format!("/{method}"), Some(Status::not_found("x"))).await;
        ask(&requests, &format!("/{method}"), None).await;
        ask(&requests, "/made/up", Some(Status::unimplemented("x"))).await;
        ask(&requests, "/made/up-too", Some(Status::unauthenticated("x"))).await;
        ask(&requests, &format!("//{method}"), None).await;
        ask(&requests, "/psdb.internal.v1.TransportService/Call", None).await;

        let all = requests.all();
        assert_eq!(all.keys().collect::<Vec<_>>(), [method, UNKNOWN_METHOD]);
        assert_eq!(all[method].codes, BTreeMap::from([("CANCELLED", 1), ("NOT_FOUND", 1)]));
        assert_eq!(all[method].within.last(), Some(&2));
        let codes = [("CANCELLED", 1), ("UNAUTHENTICATED", 1), ("UNIMPLEMENTED", 1)];
        assert_eq!(all[UNKNOWN_METHOD].codes, BTreeMap::from(codes));
    }
}
