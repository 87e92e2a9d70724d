//! The client: one type for a database in this process, in a test cluster or far away.
//!
//! ```text
//! Client ── Database<T> ── write one    router ─► the shard of the document's id
//!                       ├─ find, count  router ─► every shard of the database ─► Cursor merges
//!                       ├─ group        router ─► every shard of the database ─► GroupCursor joins
//!                       └─ write many   router ─► the leader of every shard plans and writes
//!        ── Backup, Restore        ─► every shard, and a directory of this machine
//!        ── Lock ── acquire, renew, release        ─► the masters
//! ```
//! A call takes these steps:
//!
//! 1. It looks at its scope. In a transaction a write is only noted, and is sent with the commit.
//!    In a snapshot a read uses the state of that snapshot.
//! 2. The router finds the shards: one by the id of a document, or all of the database. It keeps
//!    copies of the shard map and of the databases that it has used, so most calls need no master.
//!    If an answer shows that a copy is outdated, the router fetches it again.
//! 3. The request goes to the replica that was last known to lead. The client follows a hint at
//!    another leader, or tries the replicas in turn, until its timeout has passed.
//! 4. A write keeps its request id while any attempt may have been applied. The shard remembers its
//!    answer to that id, so a write whose answer was lost is not applied twice.
//! 5. For a query, each shard returns its results in order, page by page, and a cursor merges them.
//!    If one shard fails, the query fails: a part of the results would look like all of them.
//!
//! The client has no network code of its own: its messages go through a `Transport`. So the same
//! steps serve an embedded database, a simulation and a real cluster.
//!
//! | folder | has |
//! |---|---|
//! | `route` | how a request finds its node, and is repeated. It imports none of the others |
//! | `read` | queries, their cursors and their pages. It imports neither of the next two |
//! | `transaction` | reads and writes inside a transaction, and its commit. It uses `read` |
//! | `write` | writes of documents. Those that must be atomic across shards use `transaction` |
//! | `pipeline` | pipelines, whose steps run on the shards and in the client |
//! | `feed` | the change feed, and what is built on it |
//! | `migration` | moving databases to another cluster |
//! | `admin`, `backup` | everything else |
//!
//! Invariant: an error of a write says whether the write was applied ([`crate::Error::outcome`]).

mod admin;
mod backup;
mod changed;
mod cluster_snapshot;
mod database;
mod document;
mod feed;
mod migration;
mod new_document;
mod pipeline;
mod read;
mod route;
mod scope;
mod shared_snapshots;
mod snapshot;
mod transaction;
mod typed;
mod unique;
mod write;

use std::sync::Arc;
use std::time::Duration;

use crate::env::Env;
use crate::protocol::UserKey;
use crate::transport::Transport;
use crate::types::Address;
use route::router::Router;
use scope::Scope;

pub use crate::query::search::{Language, Metric, SearchField, SearchKind};
pub use crate::query::time_field::TimeUnit;
pub use admin::constraints::{Constraints, Expiry, ExpiryInfo, Rule, UniqueIndex};
pub use admin::database_info::{DatabaseInfo, IndexDefinition};
pub use admin::databases::{CreateDatabase, DatabaseSummary};
pub use admin::indexes::{CreateIndex, IndexInfo};
pub use admin::lock::{Lock, LockGuard};
pub use admin::node_disk::NodeDisk;
pub use admin::problem::Problem;
pub use admin::search_indexes::SearchIndexInfo;
pub use admin::status::ClusterStatus;
pub use backup::restore::{Restore, RestoreSummary};
pub use backup::save::{Backup, BackupProgress, BackupSummary};
pub use backup::saved_users::UsersLeftOut;
pub use database::Database;
pub use document::{Document, FromDocument, Stored};
pub use feed::{
    ChangeId, Event, EventKind, Feed, FeedBatch, FeedInfo, FeedPlace, History, Retention, Undo,
    UndoAction, UndoReport, Watch,
};
pub use migration::{Migration, MigrationInfo, MigrationSummary};
pub use pipeline::{Pipeline, PipelineCursor};
pub use read::count::Count;
pub use read::cursor::{Cursor, ResultStream, SelectedCursor};
pub use read::find::{Find, Select};
pub use read::group::{Group, GroupBy, GroupCursor};
pub use read::paging::{FindPage, ResultPage};
pub use read::stale::{Stale, StaleReads};
pub use route::idempotency::NamedRequest;
pub use route::options::ClientOptions;
pub use route::receipt::{Inserted, Updated};
pub use snapshot::Snapshot;
pub use transaction::{Transaction, TransactionOutcome};
pub use write::claim::FindOneAnd;
pub use write::insert_error::InsertManyError;
pub use write::many::{DeletedMany, UpdatedMany};
pub use write::one::{ReturningNew, ReturningOld, WriteOne};

// What the client's methods return, so that programs need no other module.
pub use crate::protocol::{
    AccessChange, AccessRules, DatabaseState, Hidden, IndexState, LockInfo, LockLease, MasterInfo,
    MigrationPhase, Resharding, Right, ShardInfo, ShardStats, SkippedDocuments, WorkerInfo,
    WorkerStatus,
};

#[cfg(test)]
pub(crate) use write::atomic::tests::check_keys_from_before_the_upgrade;

pub(crate) mod internal {
    pub use crate::client::pipeline::{
        DocumentFile, explain_steps, pipeline_with_file, pipeline_with_local_env, run_steps,
    };
    pub use crate::client::read::find::Search;
    pub use crate::client::transaction::Attempt;
    pub use crate::client::typed::DocumentType;
    pub use crate::client::write::many::{ManyFields, update_many_with};
    pub use crate::client::write::runs::{UniqueValues, independent_runs};
}

/// A client of a PSDB cluster, in this process or elsewhere. Cheap to clone; clones share caches
/// and session.
#[derive(Clone)]
pub struct Client {
    router: Arc<Router>,
    timeout: Duration,
    idempotency_key: Option<NamedRequest>,
    /// The user to whom idempotency keys belong, if this is the client of a node.
    user: Option<UserKey>,
    /// The scope of its databases.
    scope: Scope,
    skips_errors: bool,
}

impl Client {
    /// A client that reaches nodes through `transport`, and learns of the other nodes from
    /// `masters`.
    ///
    /// Nothing is sent before the first request.
    pub fn new(
        env: Env,
        transport: Arc<dyn Transport>,
        masters: Vec<Address>,
        options: ClientOptions,
    ) -> Client {
        let router = Router::new(env, transport, masters, options);
        let (router, timeout) = (Arc::new(router), options.timeout);
        let scope = Scope::Plain;
        Client { router, timeout, idempotency_key: None, user: None, scope, skips_errors: false }
    }

    /// The same client, which also keeps `owner` alive, as does everything that it makes.
    pub(crate) fn keeping(&self, owner: Arc<dyn Send + Sync>) -> Client {
        Client { router: Arc::new(self.router.keeping(owner)), ..self.clone() }
    }

    fn in_scope(&self, scope: Scope) -> Client {
        Client { router: self.router.clone(), scope, ..*self }
    }

    /// The same client with another timeout for each request, retries included.
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// The same client, whose databases [skip errors](Database::skip_errors).
    pub fn skip_errors(&self) -> Client {
        Client { skips_errors: true, ..self.clone() }
    }

    /// The timeout of each request of this client.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The same client for one write, which is sent under an idempotency key of the caller.
    ///
    /// A write is applied once, however often the client retries it. With a key this is also true
    /// when the caller itself sends the write again, perhaps through another client: the write is
    /// applied once, and each answer is the first one, with the ids that were generated then.
    /// Another write under the same key is refused by the masters or the shards that know the key.
    ///
    /// The key belongs to the client's user, and for a write of documents also to the database.
    pub fn named(&self, request: NamedRequest) -> Client {
        Client { idempotency_key: Some(request.of_user(self.user)), ..self.clone() }
    }

    /// The same client without an idempotency key.
    fn without_key(&self) -> Client {
        Client { idempotency_key: None, ..self.clone() }
    }

    /// The database called `name`, which need not exist yet; nothing is sent.
    pub fn database(&self, name: &str) -> Database {
        Database::new(self, name)
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
