//! `export`: writes all documents of the database to a file. The ending of its name decides the
//! form.
//!
//! The documents go from the shards directly into the file, which appears under its name when it is
//! complete ([`Target`]). For CSV they are read twice, because the names of all columns must be
//! known first.

use psdb::operations::{QuerySpec, Rows};

use super::{Done, Runner};
use crate::command::Export;
use crate::failure::Failure;
use crate::output::{Json, Output};
use crate::settings::Format;
use psdb::files::atomic_file::Target;
use psdb::files::export_format::{CsvSurvey, Shape, Sink};
use psdb::files::form::Form;

/// After how many documents the progress is shown again.
const PROGRESS_DOCUMENTS: u64 = 1_000;

impl Runner {
    pub(super) async fn export(&mut self, export: &Export) -> Done {
        let Export { file, form, for_spreadsheets } = export;
        self.current_documents()?;
        if file == "-" && self.output.format() == Format::Json {
            return Err(Failure::documents_as_json());
        }
        let with_rows = Form::of(file).filter(|form| *form == Form::Tsv).unwrap_or(Form::Csv);
        let given = form.or(for_spreadsheets.then_some(with_rows));
        let (form, note) = Form::to_write(file, given).map_err(Failure::usage)?;
        let shape = match form.delimiter() {
            Some(delimiter) => self.survey().await?.shape(delimiter, *for_spreadsheets),
            None if *for_spreadsheets => {
                let message = "'--for-spreadsheets' writes CSV or TSV, and no other form";
                return Err(Failure::usage(message));
            }
            None if form == Form::Json => Shape::Array,
            None => Shape::Lines,
        };
        let mut cursor = self.documents()?.find(QuerySpec::default()).await?;

        if file == "-" {
            let sink = Sink::new(self.output.raw(), &shape, &Failure::from);
            let exported = write_all(&mut cursor, sink, None).await?;
            self.output.flush()?;
            self.output.note(&format!("Exported {exported} documents"));
            return Ok(());
        }

        let write_failure = |error| Failure::file("write", file, error);
        let mut target = Target::open(file).map_err(write_failure)?;
        let sink = Sink::new(&mut target, &shape, &write_failure);
        let exported = write_all(&mut cursor, sink, Some(&mut self.output)).await?;
        target.finish().map_err(write_failure)?;

        self.output.clear_progress();
        if let Some(note) = note {
            self.output.note(&note);
        }
        let fields = vec![("exported", exported.into()), ("file", Json::text(file))];
        self.output.answer("export", &format!("Exported {exported} documents"), fields)
    }

    /// Reads all documents for the columns of a CSV file.
    async fn survey(&mut self) -> Result<CsvSurvey, Failure> {
        let mut cursor = self.documents()?.find(QuerySpec::default()).await?;
        let mut survey = CsvSurvey::default();
        let mut read = 0;
        while let Some(document) = cursor.next().await? {
            survey.add(&document.to_json());
            read += 1;
            if read % PROGRESS_DOCUMENTS == 0 {
                self.output.progress(&format!("looking for columns in {read} documents"));
            }
        }
        Ok(survey)
    }
}

/// Writes all documents of `cursor` and returns their number. `output` shows the progress.
async fn write_all(
    cursor: &mut Rows,
    mut sink: Sink<'_, Failure>,
    mut output: Option<&mut Output>,
) -> Result<u64, Failure> {
    sink.begin()?;
    let mut written = 0;
    while let Some(document) = cursor.next().await? {
        sink.put(&document.to_json())?;
        written += 1;
        if written % PROGRESS_DOCUMENTS == 0
            && let Some(output) = &mut output
        {
            output.progress(&format!("exported {written} documents"));
        }
    }
    sink.end()
}
