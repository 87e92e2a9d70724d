//! The client: one type for a database in this process, in a test cluster or far away.
//!
//! ```text
//! Client ── Database<T> ── write one    router ─► the shard of the document's id
//!                       ├─ find, count  router ─► every shard of the database ─► Cursor merges
//!                       ├─ group        router ─► every shard of the database ─► GroupCursor joins
//!                       └─ write many   router ─► every shard selects, then is written to
//!        ── Backup, Restore        ─► every shard, and a directory of this machine
//!        ── Lock ── acquire, renew, release        ─► the masters
//! ```
//! A client finds leaders, follows their hints, and retries within its time limit under one request
//! id. It keeps copies of the shard map and of the databases it has used. It has no network code of
//! its own: its messages go through a `Transport`.
//!
//! Invariant: an error of a write says whether the write was applied ([`crate::Error::outcome`]).

mod admin;
mod backup;
mod database;
mod document;
mod read;
mod route;
mod typed;
mod write;

use std::sync::Arc;
use std::time::Duration;

use crate::env::Env;
use crate::protocol::UserKey;
use crate::transport::Transport;
use crate::types::Address;
use route::router::Router;

pub use admin::databases::{CreateDatabase, DatabaseSummary};
pub use admin::indexes::{CreateIndex, IndexInfo};
pub use admin::lock::{Lock, LockGuard};
pub use admin::status::{ClusterStatus, Problem};
pub use backup::restore::{Restore, RestoreSummary};
pub use backup::save::{Backup, BackupProgress, BackupSummary};
pub use backup::saved_users::UsersLeftOut;
pub use database::{Count, Database};
pub use document::{Document, FromDocument, Stored};
pub use read::cursor::{Cursor, ResultStream, SelectedCursor};
pub use read::find::{Find, Select};
pub use read::group::{Group, GroupBy, GroupCursor};
pub use read::paging::{FindPage, ResultPage};
pub use read::stale::{Stale, StaleReads};
pub use route::idempotency::NamedRequest;
pub use write::claim::FindOneAnd;
pub use write::many::{DeletedMany, UpdatedMany};
pub use write::one::{Inserted, ReturningNew, ReturningOld, Updated, WriteOne};

#[cfg_attr(not(psdb_internals), doc(hidden))]
pub use typed::DocumentType;

// What the client's methods return, so that programs need no other module.
pub use crate::protocol::{
    DatabaseInfo, DatabaseState, IndexDefinition, IndexState, LockInfo, LockLease, MasterInfo,
    ShardInfo, ShardStats, SkippedDocuments, WorkerInfo, WorkerStatus,
};

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// How long a request may take, retries included; 30 s.
    pub timeout: Duration,
    /// The most operations that one write to a shard has; 1,000.
    pub batch_operations: usize,
    /// The most bytes of documents that one write to a shard has, unless a single document is
    /// larger; 4 MiB.
    pub batch_bytes: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            timeout: Duration::from_secs(30),
            batch_operations: 1_000,
            batch_bytes: 4 << 20,
        }
    }
}

/// A client of a PSDB cluster, in this process or elsewhere. Cheap to clone; clones share caches
/// and session.
#[derive(Clone)]
pub struct Client {
    router: Arc<Router>,
    timeout: Duration,
    named: Option<NamedRequest>,
    /// The user to whom idempotency keys belong, if this is the client of a node.
    user: Option<UserKey>,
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
        Client { router: Arc::new(router), timeout: options.timeout, named: None, user: None }
    }

    /// The same client, which also keeps `owner` alive, as does everything that it makes.
    pub(crate) fn keeping(&self, owner: Arc<dyn Send + Sync>) -> Client {
        Client { router: Arc::new(self.router.keeping(owner)), ..*self }
    }

    /// The same client with another time limit for each request, retries included.
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// The same client for one write, which is sent under an idempotency key of the caller.
    ///
    /// A write is applied once, however often the client retries it. With a key this is also true
    /// when the caller itself sends the write again, perhaps through another client: the write is
    /// applied once, and each answer is the first one. The caller must give a document without an
    /// `_id` the same `_id` each time.
    ///
    /// The key belongs to the client's user, and for a write of documents also to the database.
    pub fn named(&self, request: NamedRequest) -> Client {
        Client { named: Some(request.of_user(self.user)), ..self.clone() }
    }

    /// The same client for a server that writes on behalf of a user: the keys that are given to
    /// [`Client::named`] from now on belong to this user.
    ///
    /// Applications do not need this. A node knows the user of each of their requests.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn on_behalf_of(&self, user: UserKey) -> Client {
        Client { user: Some(user), ..self.clone() }
    }

    /// The database called `name`, which need not exist yet; nothing is sent.
    pub fn database(&self, name: &str) -> Database {
        Database::new(self.router.clone(), self.timeout, self.named, name)
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
