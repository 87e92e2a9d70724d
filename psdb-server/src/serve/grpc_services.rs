//! `GrpcServices`: the services of a port, behind the steps that each call of gRPC or HTTP passes.
//!
//! ```text
//! metrics ─► TLS check ─► access: which user? ─► limiter ─► the service
//! ```
//! Invariant: the metrics also count the calls that a later step refuses.

use std::sync::Arc;

use http::{Request, Response};
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::access::Access;
use crate::limiter::Limiter;
use crate::metrics::RequestMetrics;
use crate::tls::TlsCheck;

pub(crate) struct GrpcServices {
    pub(super) requests: Arc<RequestMetrics>,
    pub(super) tls_check: TlsCheck,
    /// `None` if the port has no users.
    pub(super) access: Option<Arc<Access>>,
    pub(super) limiter: Limiter,
    /// After [`Routes::prepare`], without which each call would build its route again.
    pub(super) routes: Routes,
}

impl GrpcServices {
    pub(crate) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let routed = move |request: Request<Body>| async move {
            let Ok(answer) = self.routes.clone().oneshot(request).await;
            answer
        };
        let limited = move |request| self.limiter.run(request, routed);
        let checked = move |request| async move {
            match (self.tls_check.check(&request), &self.access) {
                (Err(refusal), _) => refusal.into_http(),
                (Ok(()), Some(access)) => access.authenticate(request, limited).await,
                (Ok(()), None) => limited(request).await,
            }
        };
        self.requests.measure(request, checked).await
    }
}
