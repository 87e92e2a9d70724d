//! Finds the user of each request, and refuses requests without one.
//!
//! Services get the [`Bearer`] as an extension of the request, and check with it what the user may
//! do. Health checks and logins need no user. The handshake of a Rust client needs one, so that the
//! client learns at once that it has to log in.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderMap, Request, Response};
use psdb::protocol::{Effect, Need, Operation};
use psdb::wire::methods::operation_of;
use psdb::wire::status;
use psdb::{Error, Outcome};
use tonic::body::Body;
use tower::{Layer, Service};

use super::audit::{AuditMode, OpenLine, Record, Slot};
use super::rules::FIRST_ANSWER_TIMEOUT;
use super::{Access, Bearer, check_with};
use crate::answer_end;
use crate::guard::time_left;
use crate::tls::Caller;

/// How the paths of health checks begin.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// How long a request without a deadline waits until this node knows the rules.
const RULES_TIMEOUT: Duration = Duration::from_secs(30);

/// Puts an [`Identified`] before a service; without rules, the service alone.
#[derive(Clone)]
pub(crate) struct AccessLayer(pub(crate) Option<Arc<Access>>);

impl<S> Layer<S> for AccessLayer {
    type Service = Identified<S>;

    fn layer(&self, inner: S) -> Identified<S> {
        Identified { inner, access: self.0.clone() }
    }
}

/// A service whose requests have a known user.
#[derive(Clone)]
pub(crate) struct Identified<S> {
    inner: S,
    access: Option<Arc<Access>>,
}

impl<S> Service<Request<Body>> for Identified<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let path = request.uri().path().to_owned();
        let access = self.access.clone().filter(|_| !path.starts_with(HEALTH));
        let Some(access) = access else { return Box::pin(self.inner.call(request)) };

        // Only the service that `poll_ready` was called on may be called, so the clone stays here.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);
        Box::pin(async move {
            let from = request.extensions().get().and_then(|caller: &Caller| caller.address);
            let is_open = operation_of(&path).is_some_and(Operation::is_open);
            let line = OpenLine::new(access.audit, path, from);
            request.extensions_mut().insert(line.slot.clone());

            let bearer = if is_open {
                Ok(Bearer::Unknown)
            } else {
                // A node that has just started does not know the rules yet.
                let limit = time_left(request.headers()).unwrap_or(RULES_TIMEOUT);
                let identified = access.identify(request.headers());
                tokio::time::timeout(limit, identified).await.unwrap_or_else(|_elapsed| {
                    Err(Error::Unavailable {
                        what: "the masters".into(),
                        reason: "they have not told this node who may use it".into(),
                        outcome: Outcome::NotApplied,
                    })
                })
            };
            let answer = match bearer {
                Ok(bearer) => {
                    request.extensions_mut().insert(bearer);
                    inner.call(request).await?
                }
                Err(refusal) => status::from_error(&refusal).into_http(),
            };
            Ok(answer_end::watch(answer, line))
        })
    }
}

impl Access {
    /// The user in the headers of a request.
    ///
    /// # Errors
    ///
    /// [`Error::Unauthenticated`] when there is none and one is needed, or when it is not valid.
    pub(crate) async fn identify(&self, headers: &HeaderMap) -> Result<Bearer, Error> {
        let bearer = Bearer::of(headers, &*self.rules().await?)?;
        self.check(&bearer, Need::User).await?;
        Ok(bearer)
    }

    /// Describes a request for the audit log. Only the first description counts.
    pub(crate) async fn describe(
        &self,
        slot: &Slot,
        bearer: &Bearer,
        effect: Effect,
        action: String,
    ) {
        if slot.record.get().is_some() {
            return;
        }
        let user = self.name_of_user(bearer).await;
        let _first = slot.record.set(Record { mode: AuditMode::of(effect), user, action });
    }

    /// Checks whether the metrics may be read. With users, this needs the right `cluster`.
    ///
    /// # Errors
    ///
    /// [`Error::Unauthenticated`], [`Error::PermissionDenied`].
    pub(crate) async fn check_scrape(&self, headers: &HeaderMap) -> Result<(), Error> {
        // Within this time, a node that had no users goes on without the masters.
        let Ok(Ok(rules)) = tokio::time::timeout(FIRST_ANSWER_TIMEOUT, self.rules()).await else {
            let reason = "this node does not know the users yet; no master has answered it".into();
            return Err(Error::Unauthenticated { reason });
        };
        let bearer = Bearer::of(headers, &rules)?;
        let user = self.user(&rules, &bearer)?;
        check_with(&rules, user, Need::Cluster)
    }
}
