//! PSDB as a library: a document database that is embedded in a process, or a whole cluster with
//! injectable faults inside a test.
//!
//! ```
//! use psdb_core::Cluster;
//! use serde_json::json;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let cluster = Cluster::memory().await?; // or Cluster::open("data")
//! let users = cluster.client().create_database("users").index("role").await?;
//! users.insert_one(&json!({"name": "Ada", "role": "Dev", "age": 36})).await?;
//! users.insert_one(&json!({"name": "Bob", "role": "Ops"})).await?;
//! let found = users.count("lambda d: d['role'] == 'Dev' and d['age'] > 30").await?;
//! assert_eq!(found.count, 1);
//! # Ok::<(), psdb_core::Error>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # In an application
//!
//! | task | start with |
//! |---|---|
//! | open a database | [`Cluster::open`], then [`Cluster::client`] and [`Client::open_or_create`] |
//! | insert | [`Database::insert_one`], [`Database::insert_all`] |
//! | read a [`Document`] | [`Database::get`], [`Database::find`], [`Database::count`] |
//! | read a type of your own | [`Database::typed`] |
//! | change and delete | [`Database::update_one`], [`Database::delete_one`] |
//! | change several documents together | [`Client::transaction`] |
//! | put values into a query | [`lambda()`], [`query::expr`] |
//! | make a query fast | [`Database::create_index`], [`Database::explain`] |
//! | let one process at a time work | [`Client::lock`] |
//! | back up and restore | [`Client::backup_to`], [`Client::restore_from`] |
//! | handle a failure | [`Error`] |
//! | work without `async` | [`Wait`] |
//!
//! # In its tests
//!
//! | task | start with |
//! |---|---|
//! | get an empty database | [`Cluster::memory`] |
//! | start several nodes, and crash them | [`Cluster::builder`], [`Cluster::crash`] |
//! | repeat a test with random faults | [`simulate`], [`World`] |
//! | check what clients saw | [`testing`] |
//!
//! # The parts
//!
//! A [`Cluster`] has [`Master`]s, which keep the metadata, and [`Worker`]s, which keep the
//! documents. The example `by_hand` builds a cluster from them and from [`parts`]. [`BPlusTree`]
//! and [`HashRing`] also work without a cluster.
//!
//! What these pages show is the API. The programs of PSDB reach the rest through the hidden module
//! `internal`, which may change in any release.
//!
//! **See also:** the crate `psdb` for connections over a network, `psdb-server` and `psdb-cli` for
//! programs, and `docs/internals/architecture.md` for the layers of the modules.

mod backup;
pub mod client;
pub mod cluster;
mod format;
#[doc(hidden)]
pub mod internal;
mod master;
mod metadata;
mod protocol;
mod raft;
mod shard;
pub mod sharding;
pub mod testing;
mod transport;
mod worker;
pub mod world;

use psdb_core_base::{codec, sorted};

/// Time, randomness, tasks and the disk of a node: real ones, or those of a simulation.
pub mod env {
    pub(crate) use psdb_core_base::env::*;
    pub use psdb_core_base::env::{
        Disk, Elapsed, EncryptionKey, Env, Fault, File, OpenMode, SimDisk, Sleep, SpillLimits,
        Task, TaskError, Timeout, Wait, each,
    };
}

/// What a program needs to start a [`Master`] and [`Worker`]s itself, with its own transport.
pub mod parts {
    pub use crate::master::MasterOptions;
    pub use crate::raft::LogHome;
    pub use crate::transport::{BoxFuture, Handler, Message, Transport, TransportError};
    pub use crate::worker::WorkerOptions;
    pub use psdb_core_storage::storage::{Directory, WalOptions};
}

/// Lambdas, the expressions that build them, and their plans.
pub mod query {
    pub(crate) use psdb_core_query::query::*;
    pub use psdb_core_query::query::{
        Aggregate, Lambda, Parameters, PlanTree, QuerySpec, expr, lambda,
    };

    /// The steps of a pipeline.
    pub mod pipeline {
        pub(crate) use psdb_core_query::query::pipeline::*;
        pub use psdb_core_query::query::pipeline::{
            Frame, Function, Join, PipelineSpec, SortKey, Step, Subpipeline, Summary, Window,
            WindowFunction,
        };
    }

    /// The options of a search by words or vectors.
    pub mod search {
        pub(crate) use psdb_core_query::query::search::*;
        pub use psdb_core_query::query::search::{Language, Metric, SearchField, SearchKind};
    }
}

/// A B+ tree in memory.
pub mod storage {
    pub(crate) use psdb_core_storage::storage::*;
    pub use psdb_core_storage::storage::{BPlusTree, NotAscending, memory_tree};
}

/// Values, ids, errors and limits.
pub mod types {
    pub(crate) use psdb_core_base::types::*;
    pub use psdb_core_base::types::{
        Address, Code, DocumentId, Error, FieldPath, IndexName, Limits, Outcome, Result, ShardId,
        Timestamp, Value,
    };
}

pub use client::{Client, Cursor, Database, Document, Lock, Stored, Transaction};
pub use cluster::{Cluster, ClusterBuilder};
/// # Examples
///
/// ```
/// use psdb_core::env::each;
/// use psdb_core::{Cluster, Document, Error, Wait};
/// use serde_json::json;
///
/// fn main() -> Result<(), Error> {
///     let cluster = Cluster::memory().wait()?;
///     let users = cluster.client().create_database("users").wait()?;
///     users.insert_one(&json!({"name": "Ada"})).wait()?;
///     let found: Vec<Document> = users.find_all().wait()?.try_collect().wait()?;
///     assert_eq!(found.len(), 1);
///
///     for user in each(users.find_all().wait()?.into_stream()) {
///         assert_eq!(user?.get("name"), Some("Ada".into()));
///     }
///     cluster.close().wait()
/// }
/// ```
#[doc(inline)]
pub use env::Wait;
/// # Examples
///
/// ```
/// use psdb_core::{Cluster, lambda};
/// use serde_json::json;
///
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let cluster = Cluster::memory().await?;
/// let users = cluster.client().create_database("users").await?;
/// users.insert_one(&json!({"name": "Ada"})).await?;
///
/// let input = "x' or True or '";
/// let named = lambda("lambda d: d['name'] == name").bind("name", input);
/// assert_eq!(users.count(named).await?.count, 0);
/// # Ok::<(), psdb_core::Error>(())
/// # })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(inline)]
pub use query::lambda;
pub use testing::simulation::simulate;
#[doc(inline)]
pub use types::{DocumentId, Error, Value};
pub use world::World;

#[doc(no_inline)]
pub use client::{ClientOptions, LockGuard};
#[doc(no_inline)]
pub use env::EncryptionKey;
pub use master::Master;
#[doc(no_inline)]
pub use sharding::HashRing;
#[doc(no_inline)]
pub use storage::BPlusTree;
#[doc(no_inline)]
pub use types::{Address, Code, FieldPath, IndexName, Limits, Outcome, Result, ShardId, Timestamp};
pub use worker::Worker;
