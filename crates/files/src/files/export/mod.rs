//! Writes a database, or the results of a query or of a pipeline.
//!
//! The documents go from the shards directly to the target. For CSV and Parquet the query runs
//! twice, because all columns must be known first. A pipeline may have other results each time, so
//! it runs once, and they wait in a temporary file without a name.

use std::io::{self, BufRead, BufReader, BufWriter, Lines, Write};
use std::path::Path;

use super::document_writer::{
    ColumnSurvey, DocumentWriter, ExportOptions, ExportSummary, FileLayout,
};
use super::spool::Spool;
use super::{FileError, FileFormat};
use crate::encryption::may_be_encrypted;
use crate::operations::{Documents, QuerySpec, Rows};
use crate::query::pipeline::PipelineSpec;

/// After how many documents the progress is reported again.
const REPORTED_DOCUMENTS: u64 = 1_000;

/// An export as NDJSON, JSON, CSV, TSV or Parquet.
///
/// Each shard has its own snapshot, unless the [`Documents`] read one of all shards. Dropping its
/// future stops it. Writes to the target block the task.
///
/// ```
/// use psdb::files::{Export, ExportOptions, FileFormat};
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
/// options.format = Some(FileFormat::Csv);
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
    source: ExportSource,
    options: ExportOptions,
    on_progress: Box<dyn FnMut(ExportProgress) + Send + 'a>,
}

/// What is exported.
enum ExportSource {
    Query(QuerySpec),
    Pipeline(PipelineSpec),
}

/// The results that are written.
struct Results {
    rows: Rows,
    /// One line for each, if `rows` is read already.
    kept: Option<Lines<BufReader<Spool>>>,
}

/// How far an export is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExportProgress {
    /// This many documents are read to find the columns of CSV or Parquet.
    Surveyed(u64),
    /// This many documents are written.
    Written(u64),
}

impl<'a> Export<'a> {
    /// An export of all documents of a database, with their metadata.
    pub fn of(documents: &Documents) -> Export<'a> {
        Export {
            documents: documents.clone(),
            source: ExportSource::Query(QuerySpec::default()),
            options: ExportOptions::default(),
            on_progress: Box::new(drop),
        }
    }

    /// Exports the results of a query instead. In CSV and Parquet, a result that is no object has
    /// the column `value`.
    pub fn query(self, query: QuerySpec) -> Export<'a> {
        Export { source: ExportSource::Query(query), ..self }
    }

    /// Exports the results of a pipeline instead, like those of a query. For CSV and Parquet they
    /// need room in the temporary directory too.
    pub fn pipeline(self, pipeline: PipelineSpec) -> Export<'a> {
        Export { source: ExportSource::Pipeline(pipeline), ..self }
    }

    /// Sets all options.
    pub fn options(self, options: ExportOptions) -> Export<'a> {
        Export { options, ..self }
    }

    /// Calls `on_progress` after every 1,000 documents.
    pub fn on_progress(self, on_progress: impl FnMut(ExportProgress) + Send + 'a) -> Export<'a> {
        Export { on_progress: Box::new(on_progress), ..self }
    }

    /// Writes a file completely or not at all, as [`DocumentWriter::create`] does. The file of an
    /// encrypted database has the mode 600.
    ///
    /// # Errors
    ///
    /// [`FileError::Options`], [`FileError::Database`] and [`FileError::Write`]. CSV and Parquet
    /// also fail if a document gets a new field while it is exported, and Parquet for a new type.
    pub async fn to_path(mut self, path: impl AsRef<Path>) -> Result<ExportSummary, FileError> {
        let path = path.as_ref();
        let (format, note) = self.options.format_and_note(path)?;
        let (shape, rows) = self.start(format).await?;
        let is_private = self.options.is_private || may_be_encrypted(&self.documents).await;
        self.write_all(rows, DocumentWriter::in_file(path, shape, note, is_private)?).await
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
    async fn start(&mut self, format: FileFormat) -> Result<(FileLayout, Results), FileError> {
        let Some(mut survey) = ColumnSurvey::of(format) else {
            let shape = FileLayout::without_columns(format)?;
            return Ok((shape, Results { rows: self.run().await?, kept: None }));
        };

        let mut rows = self.run().await?;
        let results = if let ExportSource::Pipeline(_) = self.source {
            let mut file = BufWriter::new(Spool::create().map_err(not_kept)?);
            self.survey(&mut rows, &mut survey, |json| writeln!(file, "{json}")).await?;
            let file = file.into_inner().map_err(|error| not_kept(error.into()))?;
            Results { rows, kept: Some(BufReader::new(file).lines()) }
        } else {
            self.survey(&mut rows, &mut survey, |_| Ok(())).await?;
            drop(rows);
            Results { rows: self.run().await?, kept: None }
        };
        Ok((survey.shape(self.options.for_spreadsheets)?, results))
    }

    async fn run(&mut self) -> crate::Result<Rows> {
        match &self.source {
            ExportSource::Query(query) => self.documents.find(query.clone()).await,
            ExportSource::Pipeline(pipeline) => self.documents.pipeline(pipeline.clone()).await,
        }
    }

    /// Reads all rows, and passes each to `keep`.
    async fn survey(
        &mut self,
        rows: &mut Rows,
        survey: &mut ColumnSurvey,
        mut keep: impl FnMut(&str) -> io::Result<()>,
    ) -> Result<(), FileError> {
        let mut read = 0;
        while let Some(row) = rows.next().await? {
            let json = row.to_json();
            survey.add(&json);
            keep(&json).map_err(not_kept)?;
            read += 1;
            if read % REPORTED_DOCUMENTS == 0 {
                self.report(ExportProgress::Surveyed(read)).await;
            }
        }
        Ok(())
    }

    async fn write_all(
        &mut self,
        mut results: Results,
        mut writer: DocumentWriter<'_>,
    ) -> Result<ExportSummary, FileError> {
        while let Some(json) = results.next().await? {
            writer.put(&json)?;
            if writer.written().is_multiple_of(REPORTED_DOCUMENTS) {
                self.report(ExportProgress::Written(writer.written())).await;
            }
        }
        let Results { rows, .. } = results;
        let mut summary = writer.finish()?;
        summary.notes.extend_from_slice(rows.notes());
        Ok(ExportSummary { skipped: rows.skipped(), age: rows.age(), ..summary })
    }

    /// Also lets the caller drop the export: results that come from a file never make it wait.
    async fn report(&mut self, progress: ExportProgress) {
        (self.on_progress)(progress);
        tokio::task::yield_now().await;
    }
}

impl Results {
    async fn next(&mut self) -> Result<Option<String>, FileError> {
        match &mut self.kept {
            Some(lines) => lines.next().transpose().map_err(not_kept),
            None => Ok(self.rows.next().await?.map(|row| row.to_json())),
        }
    }
}

/// An error of the temporary file, which is not where the target is.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn not_kept(error: io::Error) -> FileError {
    let directory = std::env::temp_dir();
    let directory = directory.display();
    FileError::Write(io::Error::other(format!(
        "this format needs a temporary file in {directory}: {error}"
    )))
}

#[cfg(test)]
mod tests;
