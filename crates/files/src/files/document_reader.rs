//! Reads the documents of a file one by one, whatever its format is.
//!
//! | format | how it is known | read by |
//! |---|---|---|
//! | CSV | `--format csv`, or the name `*.csv` or `*.tsv` | [`csv`](super::csv) |
//! | BSON, and archives of `mongodump` | the content | [`bson`](super::bson) |
//! | an Excel workbook | the content | [`workbook`](super::workbook) |
//! | Parquet | the content | `parquet`, with that feature |
//! | JSON in any arrangement | everything else | [`json`](super::json) |
//!
//! A [`FileRecord`] has a document that is ready for the database, and the line where it begins.
//! Text that is not a document is an error of its line.

use std::io;

use crate::{Error, Limits};

use super::bson::BsonDocuments;
use super::bson::archive::Archive;
use super::bson::folder::DumpFolder;
use super::csv::CsvDocuments;
use super::document::ImportedDocument;
use super::file_sequence::FileSequence;
use super::json::JsonDocuments;
use super::sorted::SortedDocuments;
use super::workbook::SheetDocuments;

/// The longest text of one document that is read into memory.
pub(crate) const MAX_LINE_BYTES: usize = Limits::TEXT_BYTES + (64 << 10);

/// One document of a file.
#[derive(Debug)]
pub(crate) struct FileRecord {
    /// The number of the line where it begins, from 1. In BSON and Parquet, the number of the
    /// document.
    pub(crate) line: u64,
    /// The document, or the reason why it cannot be read.
    pub(crate) document: Result<ImportedDocument, Error>,
    /// The collection that it belongs to, as a position in the list of collections.
    pub(crate) collection: usize,
    /// The position of its file among those of the import.
    pub(crate) file: usize,
}

impl FileRecord {
    /// A record of a file with one collection.
    pub(crate) fn new(line: u64, document: Result<ImportedDocument, Error>) -> FileRecord {
        FileRecord { line, document, collection: 0, file: 0 }
    }
}

/// The documents of one source.
pub(crate) enum DocumentReader {
    Json(JsonDocuments),
    Csv(Box<CsvDocuments>),
    Bson(BsonDocuments),
    Sheet(SheetDocuments),
    #[cfg(feature = "parquet")]
    Parquet(Box<super::parquet::ParquetDocuments>),
    Archive(Archive),
    Folder(DumpFolder),
    Files(Box<FileSequence>),
    Sorted(Box<SortedDocuments>),
    /// A file that is refused as a whole, for this reason.
    Refused(Option<FileRecord>),
}

impl DocumentReader {
    /// The names of the columns that the source declares, as Parquet does.
    pub(crate) fn names(&self) -> Vec<String> {
        match self {
            #[cfg(feature = "parquet")]
            DocumentReader::Parquet(rows) => rows.names(),
            _ => Vec::new(),
        }
    }

    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        match self {
            DocumentReader::Json(json) => json.next_record(),
            DocumentReader::Csv(csv) => csv.next_record(),
            DocumentReader::Bson(bson) => Ok(bson.next_record()),
            DocumentReader::Sheet(sheet) => sheet.next_record(),
            #[cfg(feature = "parquet")]
            DocumentReader::Parquet(rows) => rows.next_record(),
            DocumentReader::Archive(archive) => archive.next_record(),
            DocumentReader::Folder(folder) => folder.next_record(),
            DocumentReader::Files(files) => files.next_record(),
            DocumentReader::Sorted(sorted) => sorted.next_record(),
            DocumentReader::Refused(record) => Ok(record.take()),
        }
    }
}

/// The error of a document that is too large to be read.
pub(crate) fn too_large() -> Error {
    let limit = Limits::DEFAULT.document_bytes;
    let text = Limits::TEXT_BYTES;
    invalid(format!(
        "it is larger than the limit of {limit} bytes as JSON without spaces, or {text} with them"
    ))
}

pub(crate) fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidDocument { reason: reason.into() }
}
