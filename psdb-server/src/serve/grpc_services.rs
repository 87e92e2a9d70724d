//! `GrpcServices`: the services of a port, behind the steps that each call of gRPC or HTTP passes.
//!
//! ```text
//! metrics ─► gate ─► access: which user? ─► guard ─► the service
//! ```
//! Invariant: the metrics also count the calls that a later step refuses.

use std::sync::Arc;

use http::{Request, Response};
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::access::Access;
use crate::guard::Guard;
use crate::metrics::Requests;
use crate::tls::Gate;

pub(crate) struct GrpcServices {
    pub(super) requests: Arc<Requests>,
    pub(super) gate: Gate,
    /// `None` if the port has no users.
    pub(super) access: Option<Arc<Access>>,
    pub(super) guard: Guard,
    /// After [`Routes::prepare`], without which each call would build its route again.
    pub(super) routes: Routes,
}

impl GrpcServices {
    pub(crate) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let routed = move |request: Request<Body>| async move {
            let Ok(answer) = self.routes.clone().oneshot(request).await;
            answer
        };
        let limited = move |request| self.guard.run(request, routed);
        let checked = move |request| async move {
            match (self.gate.check(&request), &self.access) {
                (Err(refusal), _) => refusal.into_http(),
                (Ok(()), Some(access)) => access.authenticate(request, limited).await,
                (Ok(()), None) => limited(request).await,
            }
        };
        self.requests.measure(request, checked).await
    }
}
