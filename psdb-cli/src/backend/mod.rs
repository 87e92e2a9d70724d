//! The database as the commands of the shell see it.
//!
//! [`Backend`] takes texts, and returns texts and numbers. Tests of commands use a fake backend,
//! which can fail in ways that cannot be caused in a healthy cluster.

mod client;
#[cfg(test)]
pub(crate) mod fake;
mod faults;
mod open;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use psdb::client::{ClusterStatus, Group as ComputedGroup, IndexInfo, ResultPage};
use psdb::env::DiskStats;
use psdb::protocol::{
    IndexDefinition, LockInfo, LockLease, MasterInfo, ShardInfo, SkippedDocuments, WorkerInfo,
};
use psdb::query::{Aggregate, PlanTree};
use psdb::transport::BoxFuture;
use psdb::{Client, DocumentId, Result, ShardId};

use crate::command::{Condition, OnConflict, Page};
use psdb::files::NewDocument;

pub(crate) use open::{open, through};

/// The release of each node by its name; `None` if it is not known.
pub(crate) type Releases = BTreeMap<String, Option<String>>;

/// The answer of the backend, once it is there.
pub(crate) type Reply<'a, T> = BoxFuture<'a, Result<T>>;

/// One database, as `list` shows it.
#[derive(Clone, Debug)]
pub(crate) struct DatabaseSummary {
    pub(crate) name: String,
    /// The number of shards that have its documents.
    pub(crate) shards: u64,
    pub(crate) documents: u64,
    pub(crate) bytes: u64,
    pub(crate) indexes: Vec<IndexDefinition>,
    pub(crate) deny_full_scan: bool,
}

/// The id and version of a new document.
#[derive(Clone, Debug)]
pub(crate) struct Inserted {
    pub(crate) id: DocumentId,
    pub(crate) version: u64,
}

/// What became of a document of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Inserted,
    /// It existed already, and was replaced or changed.
    Changed,
    /// It existed already, and was kept.
    Kept,
}

/// A query for documents. All lambdas are texts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Find {
    /// `None` finds all documents.
    pub(crate) filter: Option<String>,
    /// `None` sorts by `_id`.
    pub(crate) sort: Option<String>,
    pub(crate) descending: bool,
    pub(crate) skip: u64,
    pub(crate) limit: Option<u64>,
    /// `None` returns the documents themselves.
    pub(crate) select: Option<String>,
    pub(crate) strict: bool,
}

/// A query that groups documents. All lambdas are texts.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) key: String,
    pub(crate) aggregate: Aggregate,
    /// `None` groups all documents.
    pub(crate) filter: Option<String>,
    pub(crate) strict: bool,
}

/// The result of a change of many documents.
#[derive(Clone, Debug)]
pub(crate) struct ChangedMany {
    pub(crate) matched: u64,
    pub(crate) changed: u64,
    pub(crate) skipped: SkippedDocuments,
}

/// Reads groups one by one.
pub(crate) trait Groups: Send {
    /// The next group; `None` at the end.
    fn next(&mut self) -> Reply<'_, Option<ComputedGroup>>;
    /// The documents on which a lambda raised an exception.
    fn skipped(&self) -> SkippedDocuments;
}

/// Reads the results of a query one by one: documents, or the values that were selected.
pub(crate) trait Cursor: Send {
    /// The next result as a JSON text; `None` at the end.
    fn next(&mut self) -> Reply<'_, Option<String>>;
    /// The documents on which a lambda raised an exception; complete when the cursor is at its end.
    fn skipped(&self) -> SkippedDocuments;
}

/// An embedded PSDB or a cluster.
pub(crate) trait Backend: Send + Sync {
    fn create_database<'a>(
        &'a self,
        name: &'a str,
        indexes: &'a [Vec<String>],
        shards: Option<u32>,
        deny_full_scan: bool,
    ) -> Reply<'a, ()>;
    fn set_deny_full_scan<'a>(&'a self, database: &'a str, deny: bool) -> Reply<'a, ()>;
    /// Returns when the masters know the index. The shards build it later.
    fn create_index<'a>(
        &'a self,
        database: &'a str,
        fields: &'a [String],
        name: Option<&'a str>,
    ) -> Reply<'a, IndexInfo>;
    fn list_indexes<'a>(&'a self, database: &'a str) -> Reply<'a, Vec<IndexInfo>>;
    fn drop_index<'a>(&'a self, database: &'a str, name: &'a str) -> Reply<'a, ()>;
    /// Fails if there is no such database.
    fn check_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()>;
    fn list_databases(&self) -> Reply<'_, Vec<DatabaseSummary>>;
    fn delete_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()>;
    /// Returns how many documents were deleted.
    fn clear_database<'a>(&'a self, name: &'a str) -> Reply<'a, u64>;

    fn insert<'a>(&'a self, database: &'a str, document: &'a str) -> Reply<'a, Inserted>;
    /// Inserts the documents of an import. Those that have their metadata keep it. Each one
    /// succeeds or fails by itself, and the results are in the order of the documents.
    fn import<'a>(
        &'a self,
        database: &'a str,
        documents: Vec<NewDocument>,
        on_conflict: OnConflict,
    ) -> Reply<'a, Vec<Result<Stored>>>;
    fn read<'a>(&'a self, database: &'a str, id: &'a str) -> Reply<'a, String>;
    fn find<'a>(&'a self, database: &'a str, find: Find) -> Reply<'a, Box<dyn Cursor>>;
    /// Reads one page of a query's results.
    fn page<'a>(
        &'a self,
        database: &'a str,
        find: Find,
        page: Page,
    ) -> Reply<'a, ResultPage<String>>;
    /// Returns how a query would be run, or with `analyze` runs it and returns what it did.
    fn explain<'a>(&'a self, database: &'a str, find: Find, analyze: bool) -> Reply<'a, PlanTree>;
    fn count<'a>(
        &'a self,
        database: &'a str,
        filter: Option<&'a str>,
    ) -> Reply<'a, (u64, SkippedDocuments)>;
    fn group<'a>(&'a self, database: &'a str, group: Group) -> Reply<'a, Box<dyn Groups>>;
    fn update_many<'a>(
        &'a self,
        database: &'a str,
        filter: &'a str,
        patch: &'a str,
    ) -> Reply<'a, ChangedMany>;
    fn delete_many<'a>(&'a self, database: &'a str, filter: &'a str) -> Reply<'a, ChangedMany>;
    /// Returns the new version of the document.
    fn update<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64>;
    /// Returns the new version of the document.
    fn replace<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64>;
    fn delete<'a>(&'a self, database: &'a str, id: &'a str, condition: Condition) -> Reply<'a, ()>;

    fn workers(&self) -> Reply<'_, Vec<WorkerInfo>>;
    fn masters(&self) -> Reply<'_, Vec<MasterInfo>>;
    fn shards(&self) -> Reply<'_, Vec<ShardInfo>>;
    /// Asks every node, and returns all members and shards with their problems.
    fn status(&self) -> Reply<'_, ClusterStatus>;
    /// Asks every node for its release.
    fn releases(&self) -> Reply<'_, Releases>;

    /// Begins to move all replicas off a worker, or allows replicas on it again.
    fn drain_worker<'a>(&'a self, worker: &'a str, draining: bool) -> Reply<'a, ()>;
    fn remove_worker<'a>(&'a self, worker: &'a str) -> Reply<'a, ()>;
    /// Returns when the new master votes.
    fn add_master<'a>(&'a self, master: &'a str, address: &'a str) -> Reply<'a, ()>;
    fn remove_master<'a>(&'a self, master: &'a str) -> Reply<'a, ()>;
    /// Returns when the move has begun.
    fn move_shard<'a>(&'a self, shard: ShardId, from: &'a str, to: &'a str) -> Reply<'a, ()>;

    fn acquire_lock<'a>(
        &'a self,
        name: &'a str,
        ttl: Option<Duration>,
        wait: Option<Duration>,
    ) -> Reply<'a, LockLease>;
    fn renew_lock<'a>(
        &'a self,
        name: &'a str,
        token: u64,
        ttl: Option<Duration>,
    ) -> Reply<'a, LockLease>;
    fn release_lock<'a>(&'a self, name: &'a str, token: u64) -> Reply<'a, ()>;
    fn list_locks(&self) -> Reply<'_, Vec<LockInfo>>;

    /// The client of the database; `None` in tests of commands.
    fn client(&self) -> Option<&Client>;

    /// The client of a running cluster; `None` for a database in this process.
    fn cluster_client(&self) -> Option<&Client> {
        None
    }
    /// The faults that can be caused; `None` unless this is `psdb dev`.
    fn faults(&self) -> Option<&dyn Faults>;
    /// How often this process wrote to its disk; `None` if it keeps no data in files.
    fn disk_stats(&self) -> Option<DiskStats>;
    /// Stops the cluster if it runs in this process. Acknowledged writes are durable already.
    fn close(&self) -> Reply<'_, ()>;
}

/// A change of one document.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    pub(crate) id: &'a str,
    pub(crate) document: &'a str,
    pub(crate) condition: Condition,
    pub(crate) upsert: bool,
    pub(crate) unset: &'a [String],
}

/// One node of a cluster in this process.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// `master` or `worker`.
    pub(crate) role: &'static str,
    pub(crate) running: bool,
}

/// The faults that `psdb dev` can cause in its cluster.
pub(crate) trait Faults: Send + Sync {
    fn nodes(&self) -> Reply<'_, Vec<Node>>;
    fn kill<'a>(&'a self, node: &'a str) -> Reply<'a, ()>;
    fn restart<'a>(&'a self, node: &'a str) -> Reply<'a, ()>;
    fn pause<'a>(&'a self, node: &'a str) -> Reply<'a, ()>;
    fn partition<'a>(&'a self, left: &'a [&'a str], right: &'a [&'a str]) -> Reply<'a, ()>;
    fn heal(&self);
    fn drop_percent(&self, percent: u8);
}
