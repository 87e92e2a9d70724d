//! The public gRPC services. Each node answers them through its own client of the cluster.
//!
//! ```text
//! request ─► Target ─► scope: right, audit line, key, transaction ─► decode ─► call ─► encode
//! ```
//! So a master can answer requests for documents, and a worker those for databases. The client
//! finds the right node, retries within the caller's deadline, and reports the outcome of a write.
//!
//! Invariant: a service gets a client only for a user that a [`Permit`](permit::Permit) has
//! admitted.
//!
//! **See also:** `psdb::wire::methods` for the operation of each method, and `psdb::operations` and
//! `psdb::client` for what the requests do.

mod access;
mod batch;
mod changes;
mod clusters;
mod conditions;
mod databases;
mod documents;
mod fields;
mod health;
mod insertions;
mod locks;
mod open_transactions;
mod parameters;
mod permit;
mod pipelines;
mod reads;
mod scope;
mod steps;
mod streams;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use psdb::env::Env;
use psdb::proto::v1::access_service_server::AccessServiceServer;
use psdb::proto::v1::cluster_service_server::ClusterServiceServer;
use psdb::proto::v1::database_service_server::DatabaseServiceServer;
use psdb::proto::v1::document_service_server::DocumentServiceServer;
use psdb::proto::v1::lock_service_server::LockServiceServer;
use psdb::proto::v1::pipeline_service_server::PipelineServiceServer;
use psdb::proto::v1::transaction_service_server::TransactionServiceServer;
use psdb::protocol::UserKey;
use psdb::wire::{document, status};
use psdb::{Client, Limits};
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};
use tonic_health::pb::health_server::HealthServer;

use crate::access::Access;
use crate::guard::time_left;
pub(crate) use health::Subject;
use open_transactions::OpenTransactions;

/// How long a request without a deadline may take.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest possible deadline: a year. A much longer one could not be added to the present time.
const MAX_TIMEOUT: Duration = Duration::from_hours(365 * 24);
/// The largest message from a client, in bytes, unless it is about documents.
const MESSAGE_LIMIT_BYTES: usize = 17 << 20;
/// The largest message about documents: the longest text of one, and 1 MiB for the rest.
const DOCUMENT_MESSAGE_BYTES: usize = Limits::TEXT_BYTES + (1 << 20);
/// The largest pipeline: its parameters, and 1 MiB for its steps, which take much more memory when
/// they are decoded.
const PIPELINE_MESSAGE_BYTES: usize = parameters::JSON_BYTES + (1 << 20);

/// The answer to a request.
type Answer<T> = Result<Response<T>, Status>;

/// What the services share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api {
    client: Client,
    access: Arc<Access>,
    node: Arc<str>,
    stopping: watch::Receiver<bool>,
    readiness: health::Readiness,
    transactions: OpenTransactions,
}

impl Api {
    pub(crate) fn new(
        env: Env,
        client: Client,
        access: Arc<Access>,
        node: &str,
        stopping: watch::Receiver<bool>,
    ) -> Api {
        let node: Arc<str> = node.into();
        let transactions = OpenTransactions::start(env, node.clone());
        Api {
            client,
            access,
            node,
            stopping,
            readiness: health::Readiness::default(),
            transactions,
        }
    }

    /// How many transactions of clients are open, and their memory in bytes.
    pub(crate) fn open_transactions(&self) -> (usize, usize) {
        self.transactions.size()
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

    pub(crate) fn pipeline_service(&self) -> PipelineServiceServer<Api> {
        PipelineServiceServer::new(self.clone()).max_decoding_message_size(PIPELINE_MESSAGE_BYTES)
    }

    pub(crate) fn transaction_service(&self) -> TransactionServiceServer<Api> {
        // A decoded step takes much more memory than its text, so a batch has a lower limit.
        TransactionServiceServer::new(self.clone())
            .max_decoding_message_size(document::ACCEPTED_BYTES)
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

    /// A client for a user that was admitted.
    fn client_of(&self, user: Option<UserKey>, timeout: Duration) -> Client {
        let client = self.client.with_timeout(timeout);
        match user {
            Some(user) => client.on_behalf_of(user),
            None => client,
        }
    }
}

/// A time limit that ends shortly before the deadline of the caller.
fn timeout_of(headers: &MetadataMap) -> Duration {
    time_left(headers.as_ref()).unwrap_or(DEFAULT_TIMEOUT).min(MAX_TIMEOUT)
}

/// Turns the core's error into a status.
#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn failed(error: psdb::Error) -> Status {
    status::from_error(&error)
}

#[cfg(test)]
mod tests {
    //! Proves that a request may take as long as its deadline allows, and 30 s without a deadline.

    use super::*;

    #[test]
    fn the_callers_deadline_is_kept_however_long_it_is() {
        let timeout_for = |timeout: Option<&str>| {
            let mut headers = MetadataMap::new();
            if let Some(timeout) = timeout {
                headers.insert("grpc-timeout", timeout.parse().expect("a header's value"));
            }
            timeout_of(&headers)
        };

        assert_eq!(timeout_for(Some("10M")), Duration::from_millis(599_980));
        assert_eq!(timeout_for(None), Duration::from_secs(30));
        // This addition would panic if the limit were too long.
        let latest = Env::memory().instant() + MAX_TIMEOUT;
        assert_eq!(timeout_for(Some("99999999H")), Duration::from_hours(8_760), "{latest:?}");
    }
}
