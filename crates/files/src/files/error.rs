//! The reasons why an import or an export fails.

use std::io;

use crate::Error;
use crate::internal::types::counted;

/// Why an import or an export has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The options do not fit each other, or the file. The text says what to change.
    #[error("{0}")]
    Options(String),
    /// The source has documents that name no database. Give one to the import.
    #[error("the documents need a database, and none is given")]
    NoDatabase,
    /// The source cannot be opened. Nothing is stored.
    #[error("could not open the file: {0}")]
    Open(io::Error),
    /// The source cannot be read, is damaged, or has a format that is not read.
    #[error("could not read the file: {0}")]
    Read(io::Error),
    /// A workbook is damaged or too large, or its sheet is missing or no table. The text says why.
    #[error("{0}")]
    Workbook(String),
    /// The target cannot be written. A file that existed is unchanged.
    #[error("could not write the file: {0}")]
    Write(io::Error),
    /// A document was not stored, and the import cannot continue, or was told not to.
    #[error("line {line}: {error}")]
    Document {
        /// As [`FailedDocument::line`](super::FailedDocument::line).
        line: u64,
        /// Why it was not stored.
        error: Error,
    },
    /// The import has reached the end of its source, and some documents are not stored. All others
    /// are. [`ImportEvent::Failed`](super::ImportEvent::Failed) has told of each.
    #[error("{} failed, the first in line {line}: {error}", counted(*.failed, "documents"))]
    Documents {
        /// How many have failed.
        failed: u64,
        /// The line of the first, as [`FailedDocument::line`](super::FailedDocument::line).
        line: u64,
        /// Why the first was not stored.
        error: Error,
    },
    /// The import has reached the end of a dump, and has left out a time series, or a collection
    /// whose file is missing. A note has told of each, and all other documents are stored.
    #[error("the collection '{name}' was not imported; write it with mongoexport, and import that")]
    Collection {
        /// The name of the first in MongoDB.
        name: String,
    },
    /// The database has refused a query, or to find or create a database or an index.
    #[error(transparent)]
    Database(#[from] Error),
    /// The caller has stopped the import.
    #[error("the import was stopped")]
    Stopped,
}
