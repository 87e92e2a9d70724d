//! `query ... into FILE`: writes the results of a query to a file.
//!
//! The file has the same forms as that of `export`, and is written completely or not at all. For
//! CSV the query runs twice, because the names of all columns must be known first.
//!
//! **See also:** [`export`](super::export), which writes all documents.

use psdb::operations::{QuerySpec, Rows};

use super::queries::skipped_fields;
use super::{Done, Runner};
use crate::failure::Failure;
use crate::output::Json;
use psdb::files::atomic_file::Target;
use psdb::files::export_format::{CsvSurvey, Shape, Sink};
use psdb::files::form::Form;

impl Runner {
    pub(super) async fn find_into(&mut self, find: QuerySpec, file: &str) -> Done {
        let documents = self.documents()?;
        if file == "-" {
            return Err(Failure::usage(
                "'into' needs the name of a file; without it the results go to \
                                       standard output",
            ));
        }

        let (form, note) = Form::to_write(file, None).map_err(Failure::usage)?;
        let shape = match form.delimiter() {
            Some(delimiter) => {
                survey(documents.find(find.clone()).await?).await?.shape(delimiter, false)
            }
            None if form == Form::Json => Shape::Array,
            None => Shape::Lines,
        };
        let mut cursor = documents.find(find).await?;

        let write_failure = |error| Failure::file("write", file, error);
        let mut target = Target::open(file).map_err(write_failure)?;
        let mut sink = Sink::new(&mut target, &shape, &write_failure);
        sink.begin()?;
        while let Some(result) = cursor.next().await? {
            sink.put(&result.to_json())?;
        }
        let written = sink.end()?;
        target.finish().map_err(write_failure)?;
        if let Some(note) = note {
            self.output.note(&note);
        }

        let skipped = cursor.skipped();
        let mut fields = vec![("written", written.into()), ("file", Json::text(file))];
        fields.extend(skipped_fields(&skipped));
        self.output.answer("query", &format!("Wrote {written} results to {file}"), fields)?;
        self.note_skipped(&skipped);
        Ok(())
    }
}

/// Reads all results for the columns of a CSV file.
async fn survey(mut cursor: Rows) -> psdb::Result<CsvSurvey> {
    let mut survey = CsvSurvey::default();
    while let Some(result) = cursor.next().await? {
        survey.add(&result.to_json());
    }
    Ok(survey)
}
