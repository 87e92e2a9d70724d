//! The public gRPC services. Each node answers them through its own client of the cluster.
//!
//! ```text
//! request ─► Target ─► scope: permission, audit line, key, transaction ─► decode ─► call ─► encode
//! ```
//! So a master can answer requests for documents, and a worker those for databases. The client
//! finds the right node, retries within the caller's deadline, and reports the outcome of a write.
//!
//! Invariant: a service gets a client only for a user that a [`Permit`](permit::Permit) has
//! admitted.
//!
//! **See also:** `psdb::internal::wire::methods` for the operation of each method, and
//! `psdb::operations` and `psdb::client` for what the requests do.

mod access;
mod batch;
mod changes;
mod clusters;
mod conditions;
mod console;
mod databases;
mod documents;
mod feeds;
mod fields;
mod files;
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

pub(crate) use insertions::WholeAnswer;

use std::sync::Arc;
use std::time::Duration;

use psdb::env::Env;
use psdb::internal::protocol::UserKey;
use psdb::internal::wire::{document, status};
use psdb::proto::v1::access_service_server::AccessServiceServer;
use psdb::proto::v1::cluster_service_server::ClusterServiceServer;
use psdb::proto::v1::console_service_server::ConsoleServiceServer;
use psdb::proto::v1::database_service_server::DatabaseServiceServer;
use psdb::proto::v1::document_service_server::DocumentServiceServer;
use psdb::proto::v1::feed_service_server::FeedServiceServer;
use psdb::proto::v1::file_service_server::FileServiceServer;
use psdb::proto::v1::lock_service_server::LockServiceServer;
use psdb::proto::v1::pipeline_service_server::PipelineServiceServer;
use psdb::proto::v1::transaction_service_server::TransactionServiceServer;
use psdb::{Client, Cluster, Limits};
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Response, Status};
use tonic_health::pb::health_server::HealthServer;

use crate::access::Access;
use crate::limiter::time_left;
pub(crate) use health::HealthSubject;
use open_transactions::OpenTransactions;

/// How long a request without a deadline may take.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest possible deadline: a year. A much longer one could not be added to the present time.
const MAX_TIMEOUT: Duration = Duration::from_hours(365 * 24);
/// The largest message from a client, in bytes, unless it is about documents.
const MESSAGE_LIMIT_BYTES: usize = 17 << 20;
/// The largest message about documents: the longest text of one, and 1 MiB for the rest.
pub(crate) const DOCUMENT_MESSAGE_BYTES: usize = Limits::TEXT_BYTES + (1 << 20);
/// The largest pipeline: its parameters, and 1 MiB for its steps, which take much more memory when
/// they are decoded.
pub(crate) const PIPELINE_MESSAGE_BYTES: usize = parameters::JSON_BYTES + (1 << 20);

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
    imports: files::FileTurns,
    import_room: psdb::internal::files::ImportRoom,
    exports: files::FileTurns,
    /// The cluster in this process, if it may have faults.
    dev: Option<Arc<dyn console::Faults>>,
    /// Whether `client` has a user of its own, whose permissions other nodes check.
    is_remote: bool,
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
        let import_room = psdb::internal::files::ImportRoom::of(env.clone());
        let transactions = OpenTransactions::start(env, node.clone());
        Api {
            client,
            access,
            node,
            stopping,
            readiness: health::Readiness::default(),
            transactions,
            imports: files::FileTurns::default(),
            import_room,
            exports: files::FileTurns::default(),
            dev: None,
            is_remote: false,
        }
    }

    pub(crate) fn with_dev(self, dev: Option<Cluster>) -> Api {
        Api { dev: dev.map(|cluster| Arc::new(cluster) as _), ..self }
    }

    pub(crate) fn with_remote_client(self, is_remote: bool) -> Api {
        Api { is_remote, ..self }
    }

    /// How many transactions of clients are open, and their memory in bytes.
    pub(crate) fn open_transactions(&self) -> (usize, usize) {
        self.transactions.size()
    }

    /// Who may do what.
    pub(crate) fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// The services of `psdb.v1`.
    pub(crate) fn routes(&self) -> Routes {
        let api = Arc::new(self.clone());
        macro_rules! service {
            ($server:ident, $bytes:expr) => {
                $server::from_arc(api.clone()).max_decoding_message_size($bytes)
            };
        }
        Routes::new(service!(DatabaseServiceServer, MESSAGE_LIMIT_BYTES))
            .add_service(service!(DocumentServiceServer, DOCUMENT_MESSAGE_BYTES))
            .add_service(service!(PipelineServiceServer, PIPELINE_MESSAGE_BYTES))
            .add_service(service!(FeedServiceServer, PIPELINE_MESSAGE_BYTES))
            .add_service(service!(FileServiceServer, PIPELINE_MESSAGE_BYTES))
            // A decoded step takes much more memory than its text, so a batch has a lower limit.
            .add_service(service!(TransactionServiceServer, document::ACCEPTED_BYTES))
            .add_service(service!(ClusterServiceServer, MESSAGE_LIMIT_BYTES))
            .add_service(service!(LockServiceServer, MESSAGE_LIMIT_BYTES))
            .add_service(service!(AccessServiceServer, document::ACCEPTED_BYTES))
            .add_service(service!(ConsoleServiceServer, document::ACCEPTED_BYTES))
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

/// A timeout that ends shortly before the deadline of the caller.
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
