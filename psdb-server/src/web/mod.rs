//! HTTP with plain JSON, and the files of the console.
//!
//! ```text
//! sites ─► routes ─► request, body, to_proto ─► a method of gRPC, in this process
//!             └─► console_files, openapi               └─► to_json, answer, feed, failure
//! ```
//! Each route calls one method of `psdb.v1` through the steps that every gRPC request passes. So
//! users, limits, the audit log and metrics need no code here, and cannot differ. `schema` knows
//! the fields of all messages, for both directions and for `openapi`.
//!
//! Invariants:
//! 1. A request that `sites` refuses reaches no route.
//! 2. A body is read only after the request's user is known and the node has admitted it.
//! 3. Documents pass as text, so their numbers and the order of their fields stay.

mod accept;
mod answer;
mod body;
mod console_files;
mod failure;
mod feed;
mod file;
mod json;
mod openapi;
mod proxies;
mod request;
mod routes;
mod schema;
mod sites;
mod tags;
mod to_json;
mod to_proto;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, get, on};
use http::StatusCode;
use http::header::{self, HeaderValue};
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::access::Access;
use crate::serve::GrpcServices;
use crate::tls::{RemoteCaller, TlsCheck};
use body::BodyBudget;
use failure::HttpRefusal;
pub(crate) use proxies::{Proxies, is_forwarded_from_outside};
pub(crate) use request::PREFIX_BYTES;
pub(crate) use routes::is_feed;
use routes::{HttpRoute, ROUTES};
pub(crate) use schema::key_field;
pub(crate) use sites::Sites;

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const EVENTS: &str = "text/event-stream";

/// Who may send HTTP to a port.
pub(crate) struct OriginCheck {
    pub(crate) sites: Sites,
    pub(crate) tls_check: TlsCheck,
    pub(crate) access: Arc<Access>,
    /// The hash of the secret of `psdb console`, which takes the place of users.
    pub(crate) secret: Option<psdb::internal::protocol::TokenHash>,
}

/// Answers the HTTP requests of a port.
pub(crate) struct HttpFrontEnd {
    origin_check: OriginCheck,
    router: Router,
}

impl HttpFrontEnd {
    pub(crate) fn new(origin_check: OriginCheck, grpc: Arc<GrpcServices>) -> HttpFrontEnd {
        let backend = Arc::new((grpc, BodyBudget::default()));
        let mut router = Router::new();
        for route in &*ROUTES {
            let verb =
                MethodFilter::try_from(route.verb.clone()).expect("the table has usual verbs");
            let backend = backend.clone();
            let handler = move |request: Request| call(backend, route, request);
            router = router.route(&route.path, on(verb, handler));
        }

        let description = async || ([(header::CONTENT_TYPE, JSON)], openapi::TEXT.as_str());
        let router = console_files::add_to(router)
            .route(openapi::PATH, get(description))
            .method_not_allowed_fallback(async || {
                HttpRefusal::WRONG_METHOD
                    .answer("this route has only the methods in the header Allow")
            })
            .fallback(async || {
                HttpRefusal::NO_ROUTE.answer("there is no such route; /v1/openapi.json lists all")
            });
        HttpFrontEnd { origin_check, router: router.with_state(()) }
    }

    pub(crate) async fn answer(&self, request: http::Request<Body>) -> http::Response<Body> {
        let version = request.version();
        let (mut head, body) = request.into_parts();
        if let Some(RemoteCaller { address: Some(address), .. }) = head.extensions.get_mut() {
            *address = self.origin_check.sites.proxies.caller(*address, &head.headers);
        }
        let request = Request::from_parts(head, body::drained(body, version));
        let guest = self.origin_check.sites.guest(request.headers());
        let mut answer = match self.origin_check.check(&request, guest.is_some()) {
            Err(refusal) => failure::answer(&refusal, b""),
            Ok(()) if guest.is_some() && request.method() == http::Method::OPTIONS => {
                (StatusCode::NO_CONTENT, sites::preflight(request.headers())).into_response()
            }
            Ok(()) => self.router.clone().oneshot(request).await.into_response(),
        };

        let headers = answer.headers_mut();
        headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if let Some(origin) = guest {
            sites::share(headers, origin);
        }
        answer.map(Body::new)
    }
}

/// Answers a request with the method of its route.
async fn call(
    backend: Arc<(Arc<GrpcServices>, BodyBudget)>,
    route: &'static HttpRoute,
    request: Request,
) -> Response {
    let (grpc, budget) = &*backend;
    let (head, body) = request.into_parts();
    let resumed = request::is_resumed(route, &head.headers).then(|| head.clone());
    let (request, asked) = request::translate(route, (head, body), budget.share()).await;
    let reply = grpc.answer(request).await;

    // A browser cannot change its URL. So a live query that has a gap begins again by itself.
    if let Some(mut head) = resumed.filter(|_| feed::needs_snapshot(&asked, reply.headers())) {
        head.extensions.insert(request::WithoutStart);
        let request = (head, axum::body::Body::empty());
        let (request, asked) = request::translate(route, request, budget.share()).await;
        return answer::translate(asked, Box::pin(grpc.answer(request)).await).await;
    }
    answer::translate(asked, reply).await
}
