//! The public gRPC services. Each node answers them through its own client of the cluster.
//!
//! So a master can answer requests for documents, and a worker those for databases. The client
//! finds the right node, retries within the caller's deadline, and reports the outcome of a write.
//!
//! Invariant: a service gets its client from [`Api::client`], which checks what the user may do.
//!
//! **See also:** `psdb::client`, for what the requests do.

mod access;
mod changes;
mod clusters;
mod databases;
mod documents;
mod fields;
mod groups;
mod health;
mod idempotency;
mod insertions;
mod locks;
mod parameters;
mod permit;
mod queries;

use std::sync::Arc;
use std::time::Duration;

use http::Extensions;
use psdb::proto::v1::access_service_server::AccessServiceServer;
use psdb::proto::v1::cluster_service_server::ClusterServiceServer;
use psdb::proto::v1::database_service_server::DatabaseServiceServer;
use psdb::proto::v1::document_service_server::DocumentServiceServer;
use psdb::proto::v1::lock_service_server::LockServiceServer;
use psdb::protocol::Need;
use psdb::transport::BoxFuture;
use psdb::wire::status;
use psdb::{Client, Limits};
use tokio::sync::watch;
use tonic::{Request, Status};
use tonic_health::pb::health_server::HealthServer;

use crate::access::Access;
use crate::guard::time_left;

/// How long a request without a deadline may take.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest possible deadline: a year. A much longer one could not be added to the present time.
const MAX_TIMEOUT: Duration = Duration::from_hours(365 * 24);
/// The largest message from a client, in bytes, unless it is about documents.
const MESSAGE_LIMIT_BYTES: usize = 17 << 20;
/// The largest message about documents: the longest text of one, and 1 MiB for the rest.
const DOCUMENT_MESSAGE_BYTES: usize = Limits::TEXT_BYTES + (1 << 20);

/// What the services share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api {
    client: Client,
    access: Arc<Access>,
    node: Arc<str>,
    stopping: watch::Receiver<bool>,
    readiness: health::Readiness,
}

impl Api {
    pub(crate) fn new(
        client: Client,
        access: Arc<Access>,
        node: &str,
        stopping: watch::Receiver<bool>,
    ) -> Api {
        Api { client, access, node: node.into(), stopping, readiness: health::Readiness::default() }
    }

    /// Who may do what.
    pub(crate) fn access(&self) -> &Arc<Access> {
        &self.access
    }

    pub(crate) fn database_service(&self) -> DatabaseServiceServer<Api> {
        DatabaseServiceServer::new(self.clone()).max_decoding_message_size(MESSAGE_LIMIT_BYTES)
    }

    pub(crate) fn document_service(&self) -> DocumentServiceServer<Api> {
        DocumentServiceServer::new(self.clone()).max_decoding_message_size(DOCUMENT_MESSAGE_BYTES)
    }

    pub(crate) fn cluster_service(&self) -> ClusterServiceServer<Api> {
        ClusterServiceServer::new(self.clone()).max_decoding_message_size(MESSAGE_LIMIT_BYTES)
    }

    pub(crate) fn lock_service(&self) -> LockServiceServer<Api> {
        LockServiceServer::new(self.clone()).max_decoding_message_size(MESSAGE_LIMIT_BYTES)
    }

    pub(crate) fn access_service(&self) -> AccessServiceServer<Api> {
        AccessServiceServer::new(self.clone())
    }

    pub(crate) fn health_service(&self) -> HealthServer<Api> {
        HealthServer::new(self.clone())
    }

    /// A client for a request, if its user may do what the request needs. Idempotency keys that
    /// are given to the client belong to this user.
    ///
    /// This is the only way to a client, so no request can be answered without such a check.
    fn client<'a, T>(
        &'a self,
        request: &'a Request<T>,
        need: Need<'a>,
    ) -> BoxFuture<'a, Result<Client, Status>> {
        self.admit(self.client_in_time(request), request.extensions(), need)
    }

    /// The part of [`Api::client`] that is compiled once for all types of requests.
    #[inline(never)]
    fn admit<'a>(
        &'a self,
        client: Client,
        request: &'a Extensions,
        need: Need<'a>,
    ) -> BoxFuture<'a, Result<Client, Status>> {
        Box::pin(async move {
            self.access.describe(request, need, need.action()).await;
            let user =
                self.access.admit(&self.permit_of(request).bearer, need).await.map_err(failed)?;
            Ok(match user {
                Some(user) => client.on_behalf_of(user),
                None => client,
            })
        })
    }

    /// A client whose time limit ends shortly before the deadline of the caller.
    fn client_in_time<T>(&self, request: &Request<T>) -> Client {
        let left = time_left(request.metadata().as_ref());
        self.client.with_timeout(left.unwrap_or(DEFAULT_TIMEOUT).min(MAX_TIMEOUT))
    }
}

/// Turns the core's error into a status.
#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn failed(error: psdb::Error) -> Status {
    status::from_error(&error)
}

#[cfg(test)]
mod tests {
    //! Proves that a request may take as long as its deadline allows, and 30 s without a deadline.

    use psdb::Cluster;

    use super::*;

    #[tokio::test]
    async fn the_callers_deadline_is_kept_however_long_it_is() {
        let cluster = Cluster::memory().await.expect("an embedded database");
        let api = Api::new(
            cluster.client(),
            Access::open(cluster.client()),
            "n",
            watch::channel(false).1,
        );
        let client_for = |timeout: Option<&str>| {
            let mut request = Request::new(());
            if let Some(timeout) = timeout {
                let timeout = timeout.parse().expect("a header's value");
                request.metadata_mut().insert("grpc-timeout", timeout);
            }
            format!("{:?}", api.client_in_time(&request))
        };

        assert!(client_for(Some("10M")).contains("599.98s"), "{}", client_for(Some("10M")));
        assert!(client_for(None).contains("30s"), "{}", client_for(None));
        // This addition would panic if the limit were too long.
        let latest = psdb::env::Env::memory().instant() + MAX_TIMEOUT;
        assert!(client_for(Some("99999999H")).contains("31536000s"), "{latest:?}");
    }
}
