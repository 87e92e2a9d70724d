//! Tells gRPC from other HTTP on one port.
//!
//! gRPC is POST over HTTP/2 with a content type of its own. A page in a browser can send the first
//! two to any site, but not the third.
//!
//! **Not supported:** gRPC-Web.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, Either};
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode, Version};
use tonic::body::Body;
use tower::{Layer, Service};

use crate::answer_end;
use crate::tls::Caller;
use crate::web::{Door, Grpc, Web};

/// What a port serves. As a layer, it puts a [`Switch`] before the gRPC services.
#[derive(Clone)]
pub(super) enum Protocols<W = Door> {
    /// Other requests get this line about the port.
    Grpc(&'static str),
    Http(W),
    Both(W),
}

impl<S> Layer<S> for Protocols
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
{
    type Service = Switch<S>;

    fn layer(&self, inner: S) -> Switch<S> {
        let web = |door: &Door| Arc::new(Web::new(door.clone(), Grpc::new(inner.clone())));
        let protocols = match self {
            Protocols::Grpc(line) => Protocols::Grpc(line),
            Protocols::Http(door) => Protocols::Http(web(door)),
            Protocols::Both(door) => Protocols::Both(web(door)),
        };
        Switch { inner, protocols }
    }
}

/// Passes each request to the front end of its protocol.
#[derive(Clone)]
pub(super) struct Switch<S> {
    inner: S,
    protocols: Protocols<Arc<Web>>,
}

impl<S> Service<Request<Body>> for Switch<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match &self.protocols {
            Protocols::Grpc(_) | Protocols::Both(_) if is_grpc(&request) => {
                Either::Left(self.inner.call(request))
            }
            Protocols::Grpc(line) => {
                Either::Right(Box::pin(std::future::ready(Ok(refusal(line, request.version())))))
            }
            Protocols::Http(web) | Protocols::Both(web) => {
                let web = web.clone();
                let usage = request.extensions().get().map(|caller: &Caller| caller.usage.clone());
                let busy = usage.unwrap_or_default().begin();
                Either::Right(Box::pin(async move {
                    Ok(answer_end::watch(web.answer(request).await, busy))
                }))
            }
        }
    }
}

fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

fn refusal(line: &str, version: Version) -> Response<Body> {
    let mut answer = Response::new(Body::new(format!("{line}\n")));
    answer
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if version == Version::HTTP_2 {
        *answer.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    } else {
        *answer.status_mut() = StatusCode::HTTP_VERSION_NOT_SUPPORTED;
        answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    answer
}
