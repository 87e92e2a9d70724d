//! Answers `GET /health` and `GET /ready` on the port for clients.
//!
//! The probes of Kubernetes and of load balancers have no certificate and no user, so these two
//! paths need neither, and no TLS. Every other request goes on to the layers behind this one.
//!
//! Invariant: an answer says yes or no, and nothing about the cluster.
//!
//! **See also:** `api::health`, which decides, and gives the same answers over gRPC.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, Either};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use tonic::body::Body;
use tower::{Layer, Service};

use crate::api::{Api, Subject};

/// Puts [`Probes`] before a service. With `None` the port answers no probes.
#[derive(Clone)]
pub(super) struct ProbesLayer(pub(super) Option<Arc<Api>>);

impl<S> Layer<S> for ProbesLayer {
    type Service = Probes<S>;

    fn layer(&self, inner: S) -> Probes<S> {
        Probes { inner, layer: self.clone() }
    }
}

/// Answers probes, and passes all other requests to a service.
#[derive(Clone)]
pub(super) struct Probes<S> {
    inner: S,
    layer: ProbesLayer,
}

impl<S> Service<Request<Body>> for Probes<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Error: 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (api, subject) = match (&self.layer.0, request.method(), request.uri().path()) {
            (Some(api), &Method::GET | &Method::HEAD, "/health") => (api.clone(), Subject::Serving),
            (Some(api), &Method::GET | &Method::HEAD, "/ready") => (api.clone(), Subject::Ready),
            _ => return Either::Left(self.inner.call(request)),
        };
        Either::Right(Box::pin(async move { Ok(answer(api.passes_probe(subject).await)) }))
    }
}

fn answer(has_passed: bool) -> Response<Body> {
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
