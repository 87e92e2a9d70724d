//! Writes a database, or the results of a query.
//!
//! The documents go from the shards directly to the target. For CSV the query runs twice, because
//! the names of all columns must be known first.

use std::io::Write;
use std::path::Path;

use super::document_writer::{CsvSurvey, DocumentWriter, ExportOptions, ExportSummary, Shape};
use super::{FileError, Form};
use crate::operations::{Documents, QuerySpec, Rows};

/// After how many documents the progress is reported again.
const REPORTED_DOCUMENTS: u64 = 1_000;

/// An export as NDJSON, JSON, CSV or TSV.
///
/// It has each shard at a moment of its own, unless its [`Documents`] see one moment. Dropping its
/// future stops it. Writes to the target block the task.
///
/// ```
/// use psdb::files::{Export, ExportOptions, Form};
/// use psdb::operations::{Documents, QuerySpec};
///
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let cluster = psdb::Cluster::memory().await?;
/// cluster.client().create_database("films").await?;
/// let films = Documents::new(&cluster.client(), "films");
/// films.insert(r#"{"title": "Alien", "year": 1979}"#).await?;
/// films.insert(r#"{"title": "Brazil", "year": 1985}"#).await?;
///
/// let query = QuerySpec {
///     filter: Some("lambda d: d['year'] < 1980".into()),
///     select: Some("lambda d: {'title': d['title'], 'year': d['year']}".into()),
///     ..QuerySpec::default()
/// };
/// let mut options = ExportOptions::default();
/// options.format = Some(Form::Csv);
/// let mut csv = Vec::new();
/// Export::of(&films).query(query).options(options).to_writer(&mut csv).await?;
/// assert_eq!(csv, b"title,year\nAlien,1979\n");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "an export does nothing until it has a target"]
pub struct Export<'a> {
    documents: Documents,
    query: QuerySpec,
    options: ExportOptions,
    on_progress: Box<dyn FnMut(ExportProgress) + Send + 'a>,
}

/// How far an export is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExportProgress {
    /// This many documents are read to find the columns of CSV.
    Surveyed(u64),
    /// This many documents are written.
    Written(u64),
}

impl<'a> Export<'a> {
    /// An export of all documents of a database, with their metadata.
    pub fn of(documents: &Documents) -> Export<'a> {
        Export {
            documents: documents.clone(),
            query: QuerySpec::default(),
            options: ExportOptions::default(),
            on_progress: Box::new(drop),
        }
    }

    /// Exports the results of a query instead. In CSV, a result that is no object has the column
    /// `value`.
    pub fn query(self, query: QuerySpec) -> Export<'a> {
        Export { query, ..self }
    }

    /// Sets all options.
    pub fn options(self, options: ExportOptions) -> Export<'a> {
        Export { options, ..self }
    }

    /// Calls `on_progress` after every 1,000 documents.
    pub fn on_progress(self, on_progress: impl FnMut(ExportProgress) + Send + 'a) -> Export<'a> {
        Export { on_progress: Box::new(on_progress), ..self }
    }

    /// Writes a file completely or not at all, as [`DocumentWriter::create`] does.
    ///
    /// # Errors
    ///
    /// [`FileError::Options`], [`FileError::Database`] and [`FileError::Write`]. CSV also fails if
    /// a document gets a new field while it is exported.
    pub async fn to_path(mut self, path: impl AsRef<Path>) -> Result<ExportSummary, FileError> {
        let path = path.as_ref();
        let (form, note) = self.options.form_and_note(path)?;
        let (shape, rows) = self.start(form).await?;
        self.write_all(rows, DocumentWriter::in_file(path, shape, note)?).await
    }

    /// Writes to `writer`, by default as NDJSON, and flushes it. The writes are small, so it should
    /// have a buffer.
    ///
    /// # Errors
    ///
    /// As for [`Export::to_path`]. A part of the documents may be written.
    pub async fn to_writer(
        mut self,
        writer: impl Write + Send,
    ) -> Result<ExportSummary, FileError> {
        let (shape, rows) = self.start(self.options.format_for("-")?).await?;
        self.write_all(rows, DocumentWriter::in_writer(Box::new(writer), shape)?).await
    }

    /// Finds the shape of the file, and starts the query whose results are written.
    async fn start(&mut self, form: Form) -> Result<(Shape, Rows), FileError> {
        let shape = match form.delimiter() {
            Some(delimiter) => self.survey().await?.shape(delimiter, self.options.for_spreadsheets),
            None => Shape::without_columns(form)?,
        };
        Ok((shape, self.documents.find(self.query.clone()).await?))
    }

    async fn survey(&mut self) -> Result<CsvSurvey, FileError> {
        let mut rows = self.documents.find(self.query.clone()).await?;
        let mut survey = CsvSurvey::default();
        let mut read = 0;
        while let Some(row) = rows.next().await? {
            survey.add(&row.to_json());
            read += 1;
            if read % REPORTED_DOCUMENTS == 0 {
                (self.on_progress)(ExportProgress::Surveyed(read));
            }
        }
        Ok(survey)
    }

    async fn write_all(
        &mut self,
        mut rows: Rows,
        mut writer: DocumentWriter<'_>,
    ) -> Result<ExportSummary, FileError> {
        while let Some(row) = rows.next().await? {
            writer.put(&row.to_json())?;
            if writer.written().is_multiple_of(REPORTED_DOCUMENTS) {
                (self.on_progress)(ExportProgress::Written(writer.written()));
            }
        }
        Ok(ExportSummary { skipped: rows.skipped(), age: rows.age(), ..writer.finish()? })
    }
}

#[cfg(test)]
mod tests;
