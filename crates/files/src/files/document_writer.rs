//! Writes documents as NDJSON, as a JSON array, as CSV with commas or tabs, or as Parquet.
//!
//! For CSV the names of all columns must be known first, and whether a string is the text of an
//! array or an object. So all documents are read once before. If a document changes so that this is
//! not true any more while it is exported, the export fails. The same holds for Parquet and the
//! types of its columns.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::atomic_file::AtomicFile;
use super::columns::{Columns, fields};
use super::csv::{CsvWriter, Formula, Style, is_json_text};
#[cfg(feature = "parquet")]
use super::parquet::{ParquetSurvey, ParquetWriter};
use super::{FileError, FileFormat};
use crate::internal::protocol::SkippedDocuments;

/// How to write documents. Begin with the default, and set fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportOptions {
    /// The format. By default the name of the file decides, and otherwise it is NDJSON.
    pub format: Option<FileFormat>,
    /// Write CSV for people, not for an import: with a byte order mark, null as an empty cell, and
    /// an apostrophe before text that would be a formula. It makes CSV the default format.
    pub for_spreadsheets: bool,
    /// Give a file the mode 600, also if it replaces one. An [`Export`](super::Export) of an
    /// encrypted database always does that.
    pub is_private: bool,
}

/// What an export has done.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ExportSummary {
    /// The number of documents or results that are written.
    pub written: u64,
    /// The documents on which a lambda of the query raised an exception.
    pub skipped: SkippedDocuments,
    /// How old the documents may be. Zero unless the read is stale.
    pub age: Duration,
    /// What the user should know, such as a format that the name of the file does not say.
    pub notes: Vec<String>,
    /// The first cell of CSV that a spreadsheet would run as a formula.
    pub formula: Option<Formula>,
}

impl ExportOptions {
    /// The format in which a file with this name is written.
    ///
    /// # Errors
    ///
    /// [`FileError::Options`] for a format that is not written, or a name that promises one.
    pub fn format_for(&self, path: impl AsRef<Path>) -> Result<FileFormat, FileError> {
        self.format_and_note(path.as_ref()).map(|(format, _)| format)
    }

    /// The format, and a note if the name does not say it.
    pub(super) fn format_and_note(
        &self,
        path: &Path,
    ) -> Result<(FileFormat, Option<String>), FileError> {
        let name = path.to_string_lossy();
        let with_rows = FileFormat::of(&name)
            .filter(|format| *format == FileFormat::Tsv)
            .unwrap_or(FileFormat::Csv);
        let given = self.format.or(self.for_spreadsheets.then_some(with_rows));
        let (format, note) = FileFormat::to_write(&name, given).map_err(FileError::Options)?;
        if self.for_spreadsheets && format.delimiter().is_none() {
            let reason = "'--for-spreadsheets' writes CSV or TSV, and no other form";
            return Err(FileError::Options(reason.to_owned()));
        }
        Ok((format, note))
    }
}

/// Writes documents that can be read only once, such as [`Rows`](crate::operations::Rows), as
/// NDJSON or as a JSON array. CSV and Parquet need their columns first, so only
/// [`Export`](super::Export) writes them.
///
/// ```
/// use psdb::files::{DocumentWriter, ExportOptions, FileFormat};
///
/// let mut options = ExportOptions::default();
/// options.format = Some(FileFormat::Json);
/// let mut json = Vec::new();
/// let mut writer = DocumentWriter::new(&mut json, &options)?;
/// writer.put(r#"{"n": 1}"#)?;
/// writer.put(r#"{"n": 2}"#)?;
/// assert_eq!(writer.finish()?.written, 2);
/// assert_eq!(json, b"[\n{\"n\": 1},\n{\"n\": 2}\n]\n");
/// # Ok::<(), psdb::files::FileError>(())
/// ```
pub struct DocumentWriter<'a> {
    sink: Sink<'a>,
    shape: FileLayout,
    written: u64,
    note: Option<String>,
}

enum Sink<'a> {
    File(Box<AtomicFile>),
    Writer(Box<dyn Write + Send + 'a>),
}

impl<'a> DocumentWriter<'a> {
    /// Begins a file, which is compressed if its name ends with `.gz` or `.zst`.
    ///
    /// The file appears, durable, at [`DocumentWriter::finish`]. Until then, and if the writer is
    /// dropped, an existing file is unchanged. The new one gets its permissions. A symbolic link
    /// stays, and the file that it names is written. A device or a named pipe is written directly.
    pub fn create(path: impl AsRef<Path>, options: &ExportOptions) -> Result<Self, FileError> {
        let (format, note) = options.format_and_note(path.as_ref())?;
        let shape = FileLayout::without_columns(format)?;
        DocumentWriter::in_file(path.as_ref(), shape, note, options.is_private)
    }

    /// Begins to write to `writer`, which should have a buffer.
    pub fn new(writer: impl Write + Send + 'a, options: &ExportOptions) -> Result<Self, FileError> {
        let shape = FileLayout::without_columns(options.format_for("-")?)?;
        DocumentWriter::in_writer(Box::new(writer), shape)
    }

    pub(super) fn in_file(
        path: &Path,
        shape: FileLayout,
        note: Option<String>,
        is_private: bool,
    ) -> Result<Self, FileError> {
        let target = AtomicFile::open(path, is_private).map_err(FileError::Write)?;
        DocumentWriter { sink: Sink::File(Box::new(target)), shape, written: 0, note }.begin()
    }

    pub(super) fn in_writer(
        writer: Box<dyn Write + Send + 'a>,
        shape: FileLayout,
    ) -> Result<Self, FileError> {
        DocumentWriter { sink: Sink::Writer(writer), shape, written: 0, note: None }.begin()
    }

    fn begin(mut self) -> Result<Self, FileError> {
        self.shape.begin(self.sink.writer()).map_err(FileError::Write)?;
        Ok(self)
    }

    /// Writes one document. `json` must be JSON on one line, which is not checked.
    pub fn put(&mut self, json: &str) -> Result<(), FileError> {
        self.shape.put(self.sink.writer(), self.written, json).map_err(FileError::Write)?;
        self.written += 1;
        Ok(())
    }

    /// The number of documents so far.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Writes the end, and completes the file or flushes the writer.
    pub fn finish(self) -> Result<ExportSummary, FileError> {
        let DocumentWriter { mut sink, shape, written, note } = self;
        let formula = shape.end(sink.writer()).map_err(FileError::Write)?;
        let finished = match sink {
            Sink::File(target) => target.finish(),
            Sink::Writer(mut writer) => writer.flush(),
        };
        finished.map_err(FileError::Write)?;
        let notes = note.into_iter().collect();
        Ok(ExportSummary { written, notes, formula, ..ExportSummary::default() })
    }
}

impl Sink<'_> {
    fn writer(&mut self) -> &mut (dyn Write + Send) {
        match self {
            Sink::File(target) => target,
            Sink::Writer(writer) => writer,
        }
    }
}

/// The format in which documents are written.
pub(super) enum FileLayout {
    /// NDJSON.
    Lines,
    /// A JSON array.
    Array,
    Csv(CsvWriter),
    #[cfg(feature = "parquet")]
    Parquet(Box<ParquetWriter>),
}

impl FileLayout {
    /// The shape of a format for which the documents need not be known.
    pub(super) fn without_columns(format: FileFormat) -> Result<FileLayout, FileError> {
        match format {
            FileFormat::Ndjson => Ok(FileLayout::Lines),
            FileFormat::Json => Ok(FileLayout::Array),
            _ => Err(FileError::Options(
                "documents that are read only once cannot be written as CSV, TSV or Parquet: use a \
                 file name that ends with .ndjson or .json"
                    .to_owned(),
            )),
        }
    }

    /// Writes what comes before the first document.
    fn begin(&mut self, target: &mut (dyn Write + Send)) -> io::Result<()> {
        match self {
            FileLayout::Array => target.write_all(b"["),
            FileLayout::Csv(csv) => csv.write_names(target),
            _ => Ok(()),
        }
    }

    /// Writes a document. `written` is the number of documents before it.
    fn put(
        &mut self,
        target: &mut (dyn Write + Send),
        written: u64,
        document: &str,
    ) -> io::Result<()> {
        match self {
            FileLayout::Lines => writeln!(target, "{document}"),
            FileLayout::Array => {
                write!(target, "{}{document}", if written > 0 { ",\n" } else { "\n" })
            }
            FileLayout::Csv(csv) => {
                let fields = fields(document);
                if let Some(new) = csv.field_without_column(&fields) {
                    return Err(io::Error::other(format!(
                        "a document got the new field '{new}' while it was exported; try again"
                    )));
                }
                if csv.style == Style::Plain && fields.values().any(is_json_string) {
                    let reason = "a document was changed while it was exported; try again";
                    return Err(io::Error::other(reason));
                }
                csv.write_record(target, &fields)
            }
            #[cfg(feature = "parquet")]
            FileLayout::Parquet(parquet) => parquet.put(target, document),
        }
    }

    /// Writes what comes after the last document. Returns the first cell that is a formula.
    fn end(self, target: &mut (dyn Write + Send)) -> io::Result<Option<Formula>> {
        match self {
            FileLayout::Lines => Ok(None),
            FileLayout::Array => target.write_all(b"\n]\n").map(|()| None),
            FileLayout::Csv(csv) => Ok(csv.formula),
            #[cfg(feature = "parquet")]
            FileLayout::Parquet(parquet) => parquet.finish(target).map(|()| None),
        }
    }
}

/// Finds the columns of a format that needs them before its first document.
pub(super) enum ColumnSurvey {
    Csv {
        delimiter: char,
        columns: Columns,
        has_json_text: bool,
    },
    #[cfg(feature = "parquet")]
    Parquet(ParquetSurvey),
}

impl ColumnSurvey {
    /// `None` for a format without columns.
    pub(super) fn of(format: FileFormat) -> Option<ColumnSurvey> {
        #[cfg(feature = "parquet")]
        if format == FileFormat::Parquet {
            return Some(ColumnSurvey::Parquet(ParquetSurvey::default()));
        }
        let delimiter = format.delimiter()?;
        Some(ColumnSurvey::Csv { delimiter, columns: Columns::default(), has_json_text: false })
    }

    /// Adds one more document.
    pub(super) fn add(&mut self, document: &str) {
        match self {
            ColumnSurvey::Csv { columns, has_json_text, .. } => {
                let fields = fields(document);
                columns.add(&fields);
                *has_json_text |= fields.values().any(is_json_string);
            }
            #[cfg(feature = "parquet")]
            ColumnSurvey::Parquet(parquet) => parquet.add(document),
        }
    }

    /// The shape in which all documents can be written.
    #[cfg_attr(not(feature = "parquet"), expect(clippy::unnecessary_wraps))]
    pub(super) fn shape(self, for_spreadsheets: bool) -> Result<FileLayout, FileError> {
        match self {
            ColumnSurvey::Csv { delimiter, columns, has_json_text } => {
                let style = match (for_spreadsheets, has_json_text) {
                    (true, _) => Style::Spreadsheet,
                    (false, true) => Style::JsonStrings,
                    (false, false) => Style::Plain,
                };
                Ok(FileLayout::Csv(CsvWriter::new(columns.in_order(), delimiter, style)))
            }
            #[cfg(feature = "parquet")]
            ColumnSurvey::Parquet(parquet) => Ok(FileLayout::Parquet(Box::new(parquet.writer()?))),
        }
    }
}

/// Whether a value is a string that is the text of an array or an object.
fn is_json_string(value: &Value) -> bool {
    value.as_str().is_some_and(is_json_text)
}
