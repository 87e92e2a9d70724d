//! Answers `GET /health` and `GET /ready` on the port for clients.
//!
//! The probes of Kubernetes and of load balancers have no certificate and no user, so these two
//! paths need neither, and no TLS. Every other request goes on to the checks of its protocol.
//!
//! Invariant: an answer says yes or no, and nothing about the cluster.
//!
//! **See also:** `api::health`, which decides, and gives the same answers over gRPC.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use tonic::body::Body;

use crate::api::HealthSubject;

/// What a request asks about; `None` if it is not a probe.
pub(super) fn subject_of(request: &Request<Body>) -> Option<HealthSubject> {
    match (request.method(), request.uri().path()) {
        (&Method::GET | &Method::HEAD, "/health") => Some(HealthSubject::Serving),
        (&Method::GET | &Method::HEAD, "/ready") => Some(HealthSubject::Ready),
        _ => None,
    }
}

pub(super) fn answer(has_passed: bool) -> Response<Body> {
    let (status, text) = if has_passed {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "unavailable\n")
    };
    let mut answer = Response::new(Body::new(text.to_owned()));
    *answer.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    answer.headers_mut().insert(CONTENT_TYPE, plain);
    answer
}
