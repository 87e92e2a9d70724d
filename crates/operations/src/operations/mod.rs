//! The operations on documents, for programs that get their requests as data.
//!
//! ```text
//! gRPC ──┐ decode                                 ┌─ QuerySpec, GroupSpec ─► Rows, Groups
//!        ├───────► Operation: permission, limit ──┤
//! shell ─┘                            Documents ──└─ WriteSpec ─► receipts and documents
//! ```
//! The server and the shell only decode a request, call [`Documents`], and encode its answer. So
//! both have the same abilities, and the same errors. Databases, indexes, locks, nodes and users
//! need no more than the methods of [`Client`].
//!
//! An application that knows its queries when it is compiled is better served by [`Database`].
//!
//! ```
//! use psdb::operations::{Documents, GroupSpec};
//! use psdb::query::Aggregate;
//!
//! # tokio::runtime::Runtime::new()?.block_on(async {
//! let cluster = psdb::Cluster::memory().await?;
//! cluster.client().create_database("films").await?;
//! let films = Documents::new(&cluster.client(), "films");
//! films.insert(r#"{"year": 1979, "minutes": 117}"#).await?;
//! films.insert(r#"{"year": 1979, "minutes": 153}"#).await?;
//!
//! let aggregates = vec![Aggregate::Count, Aggregate::max("lambda d: d['minutes']")];
//! let spec = GroupSpec { aggregates, ..GroupSpec::by("lambda d: d['year']") };
//! let year = films.group(spec).await?.next().await?.expect("there is one group");
//! assert_eq!(year.values, [2.into(), 153.into()]);
//! # Ok::<(), psdb::Error>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod describe;
mod groups;
mod insert;
mod read;
#[cfg(test)]
mod tests;
mod write;

use std::sync::Arc;
use std::time::Duration;

use psdb_core::client::StaleReads;
use psdb_core::internal::client::{DocumentFile, explain_steps, run_steps};
use psdb_core::internal::query::pipeline::StepError;
use psdb_core::query::PlanTree;
use psdb_core::{Client, Database, Error};

pub use describe::{Description, FieldInfo};
pub use groups::{GroupOrder, GroupRow, GroupSpec, Groups};
pub use insert::IdempotencyKey;
#[doc(inline)]
pub use psdb_core::internal::protocol::{Effect, LimitClass, Operation, Returned};
#[doc(no_inline)]
pub use psdb_core::query::{QuerySpec, pipeline::PipelineSpec};
pub use read::{Row, Rows};
pub use write::{ChangedMany, Edit, Patch, WriteSpec};

/// Which state of the documents a read sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reading {
    /// The latest state of each shard.
    #[default]
    Latest,
    /// A consistent snapshot of all shards ([`Database::at_one_moment`]).
    AtOneMoment,
    /// The state of any replica that is at most this old ([`Database::stale_ok`]).
    Stale(Duration),
}

/// The documents of one database. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Documents {
    pub(crate) client: Client,
    database: Database,
    reading: Reading,
    key: Option<IdempotencyKey>,
    /// The names that stand for files in pipelines. `None` unless a local program runs them.
    files: Option<Vec<(String, Arc<dyn DocumentFile>)>>,
}

impl Documents {
    /// The documents of `database`, as `client` sees them. It may be that of a transaction or of a
    /// snapshot. Nothing is sent.
    pub fn new(client: &Client, database: &str) -> Documents {
        let database = client.database(database);
        let (client, reading) = (client.clone(), Reading::Latest);
        Documents { client, database, reading, key: None, files: None }
    }

    /// The same documents, whose reads see another state.
    pub fn reading(self, reading: Reading) -> Documents {
        let database = self.client.database(self.database.name());
        let is_moment = reading == Reading::AtOneMoment;
        let database = if is_moment { database.at_one_moment() } else { database };
        Documents { database, reading, ..self }
    }

    /// The same documents, whose requests [skip errors](Database::skip_errors) if `skips`.
    pub fn skip_errors(self, skips: bool) -> Documents {
        if !skips {
            return self;
        }
        Documents {
            client: self.client.skip_errors(),
            database: self.database.skip_errors(),
            ..self
        }
    }

    /// The same documents for one write, which has an idempotency key ([`Client::named`]).
    pub fn with_key(self, key: IdempotencyKey) -> Documents {
        let client = self.client.named(key.name());
        Documents { key: Some(key), ..Documents::new(&client, self.database.name()) }
    }

    /// The database that has them.
    pub fn database(&self) -> &Database {
        &self.database
    }

    fn stale(&self) -> Option<StaleReads> {
        match self.reading {
            Reading::Stale(max_age) => Some(self.database.stale_ok(max_age)),
            Reading::Latest | Reading::AtOneMoment => None,
        }
    }
}

#[doc(hidden)]
impl Documents {
    /// The same documents for the shell or Python, in whose pipelines these names stand for files.
    /// A pipeline of files or given values then spills to disk, also if the database is in memory.
    pub fn with_files<F: DocumentFile + 'static>(self, files: Vec<(String, F)>) -> Documents {
        let shared = |(name, file)| (name, Arc::new(file) as Arc<dyn DocumentFile>);
        Documents { files: Some(files.into_iter().map(shared).collect()), ..self }
    }

    /// As [`Documents::pipeline`], for a server, which tells its client the step of an error.
    pub async fn run_steps(&self, spec: PipelineSpec) -> Result<Rows, StepError> {
        Ok(Rows(read::RowsCursor::Pipeline(run_steps(self.steps(spec)).await?)))
    }

    /// As [`Documents::run_steps`], for [`Documents::explain_pipeline`].
    pub async fn explain_steps(
        &self,
        spec: PipelineSpec,
        analyze: bool,
    ) -> Result<PlanTree, StepError> {
        explain_steps(self.steps(spec), analyze).await
    }
}

fn refused(reason: impl Into<String>) -> Error {
    Error::InvalidRequest { reason: reason.into() }
}
