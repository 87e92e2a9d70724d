//! Imports and exports files of documents. It needs the feature `files`, and `parquet` for
//! that format.
//!
//! | task | start with |
//! |---|---|
//! | store the documents of files, or see their fields first | [`Import`] |
//! | write a database, or the results of a query | [`Export`] |
//! | write documents that come from elsewhere | [`DocumentWriter`] |
//!
//! The client reads and writes the files, so an embedded database and a cluster behave alike. The
//! commands `import` and `export` of the shell call this module, and its messages name options as
//! the shell does: `--format csv` is [`ImportOptions::format`].
//!
//! ```
//! # tokio::runtime::Runtime::new()?.block_on(async {
//! # let folder = tempfile::tempdir()?;
//! # std::env::set_current_dir(folder.path())?;
//! # let cluster = psdb::Cluster::memory().await?;
//! # let client = cluster.client();
//! use psdb::files::{Export, Import, ImportEvent, ImportOptions, OnConflict};
//! use psdb::operations::Documents;
//!
//! client.create_database("people").await?;
//! std::fs::write("people.csv", "_id,name\n1,Ada\n2,Alan\n")?;
//!
//! let mut options = ImportOptions::default();
//! options.on_conflict = OnConflict::Replace;
//! let summary = Import::from_path("people.csv")
//!     .options(options)
//!     .on_event(|event| match event {
//!         ImportEvent::Failed(document) => eprintln!("line {}: {}", document.line, document.error),
//!         ImportEvent::Note { text, .. } => eprintln!("{text}"),
//!         _ => {}
//!     })
//!     .run(&client, Some("people"))
//!     .await?;
//! assert_eq!((summary.imported(), summary.failed), (2, 0));
//!
//! let people = Documents::new(&client, "people");
//! assert_eq!(Export::of(&people).to_path("people.ndjson.gz").await?.written, 2);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! ```text
//! import:  source ─► window ─► json | csv | bson | workbook | parquet ─► document
//!          ─► (file_sequence) ─► (sorted) ─► batches
//! export:  query ─► export ─► document_writer ─► atomic_file
//! ```

mod atomic_file;
mod batches;
mod bson;
pub(crate) mod columns;
mod csv;
mod document;
mod document_reader;
mod document_writer;
mod error;
mod export;
mod extended_json;
mod file_sequence;
mod format;
pub(crate) mod import;
mod input;
mod json;
mod non_finite;
#[cfg(feature = "parquet")]
mod parquet;
pub(crate) mod parquet_copies;
mod pattern;
pub(crate) mod room;
mod sorted;
mod source;
mod spool;
mod text;
mod window;
mod workbook;

pub use atomic_file::remove_unfinished_and;
pub use csv::{ColumnType, CsvOptions, Formula, Header, Mark};
pub use document_writer::{DocumentWriter, ExportOptions, ExportSummary};
pub use error::FileError;
pub use export::{Export, ExportProgress};
pub use format::FileFormat;
pub use import::{
    FailedDocument, FieldTypes, Import, ImportError, ImportEvent, ImportOptions, ImportSummary,
    OnConflict, PipelineFile,
};
pub use pattern::matching_paths;
