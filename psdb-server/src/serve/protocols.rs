//! Tells gRPC from other HTTP on one port.
//!
//! gRPC is POST over HTTP/2 with a content type of its own. A page in a browser can send the first
//! two to any site, but not the third.
//!
//! **Not supported:** gRPC-Web.

use std::sync::Arc;

use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode, Version};
use tonic::body::Body;

use super::GrpcServices;
use crate::answer_end;
use crate::keyed_calls::{self, Repeatable};
use crate::tls::RemoteCaller;
use crate::web::HttpFrontEnd;

/// What a port serves.
pub(super) enum Protocols {
    /// Other requests get this line about the port.
    Grpc(Arc<GrpcServices>, &'static str),
    Http(HttpFrontEnd),
    Both(Arc<GrpcServices>, HttpFrontEnd),
}

impl Protocols {
    /// Passes a request to the front end of its protocol.
    pub(super) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        match self {
            Protocols::Grpc(grpc, _) | Protocols::Both(grpc, _) if is_grpc(&request) => {
                match Repeatable::of(request.uri().path()) {
                    Some(how) => {
                        Box::pin(keyed_calls::answer(how, request, |it| grpc.answer(it))).await
                    }
                    None => grpc.answer(request).await,
                }
            }
            Protocols::Grpc(_, line) => refusal(line, request.version()),
            Protocols::Http(web) | Protocols::Both(_, web) => {
                let usage =
                    request.extensions().get().map(|caller: &RemoteCaller| caller.usage.clone());
                let busy = usage.unwrap_or_default().begin();
                answer_end::watch(web.answer(request).await, busy)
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
