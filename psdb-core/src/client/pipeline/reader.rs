//! Where a pipeline reads documents: in a database, or in a file that its caller has opened.
//!
//! Invariant: a name stands for a file only if the caller has given that file. So no request to a
//! node makes it read one.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;

use crate::client::ResultStream;
use crate::client::database::Database;
use crate::client::document::Document;
use crate::client::read::cursor::Merge;
use crate::client::read::find::Find;
use crate::codec::EncodedDocument;
use crate::env::Env;
use crate::query::Lambda;
use crate::types::Result;

/// Documents that are in no database.
pub trait DocumentFile: Debug + Send + Sync {
    /// Reads all of them, in batches. A pipeline calls this once for each step that names it.
    fn read(&self) -> ResultStream<Vec<EncodedDocument>>;

    /// What reading it has shown since the last call, such as a guessed encoding.
    fn take_notes(&self) -> Vec<String>;
}

/// The files of a pipeline, each with its name.
pub(super) type Files = Vec<(String, Arc<dyn DocumentFile>)>;

/// A database or a file, as a pipeline reads it.
#[derive(Clone)]
pub(super) struct Reader {
    /// For a file, only its name counts.
    pub(super) database: Database,
    pub(super) max_age: Option<Duration>,
    pub(super) files: Arc<Files>,
    /// That of the steps in the client.
    pub(super) env: Env,
}

/// The documents of a [`Reader`], one by one.
pub(super) enum ReadDocuments {
    Database(Merge),
    File(ResultStream<Vec<EncodedDocument>>, std::vec::IntoIter<EncodedDocument>),
}

impl Reader {
    /// Another database or file, which is read in the same way.
    pub(super) fn sibling(&self, name: &str) -> Reader {
        Reader { database: self.database.sibling(name), ..self.clone() }
    }

    pub(super) fn file(&self) -> Option<&dyn DocumentFile> {
        self.files.iter().find(|(name, _)| name == self.database.name()).map(|(_, file)| &**file)
    }

    /// The time for one page of results. A file takes as long as it takes, and its reader can stop
    /// at any time.
    pub(super) fn timeout(&self) -> Duration {
        const YEAR: Duration = Duration::from_hours(365 * 24);
        if self.files.is_empty() { self.database.timeout() } else { YEAR }
    }

    /// The documents of a database that match, or all, in the order of their ids. A file returns
    /// all in its own order.
    pub(super) async fn find(&self, filter: Option<Lambda>) -> Result<ReadDocuments> {
        self.find_at_most(filter, None).await
    }

    /// As [`Reader::find`]. A database returns at most `limit` documents.
    pub(super) async fn find_at_most(
        &self,
        filter: Option<Lambda>,
        limit: Option<u64>,
    ) -> Result<ReadDocuments> {
        if let Some(file) = self.file() {
            return Ok(ReadDocuments::File(file.read(), Vec::new().into_iter()));
        }
        let mut find = Find::<Document>::new(self.database.clone(), filter);
        find.spec.limit = limit;
        Find { max_age: self.max_age, ..find }.merge(None, false).await.map(ReadDocuments::Database)
    }
}

impl ReadDocuments {
    pub(super) async fn next(&mut self) -> Result<Option<EncodedDocument>> {
        match self {
            ReadDocuments::Database(documents) => {
                documents.next().await?.map(|(_, item)| item.into_document()).transpose()
            }
            ReadDocuments::File(batches, batch) => {
                while batch.len() == 0
                    && let Some(next) = batches.next().await
                {
                    *batch = next?.into_iter();
                }
                Ok(batch.next())
            }
        }
    }
}
