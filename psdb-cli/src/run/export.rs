//! `export`, `query ... into FILE` and `from ... to FILE`: write a file, and report it.
//!
//! **See also:** [`psdb::files::Export`], which does the work.

use std::io::IsTerminal as _;

use psdb::files::{self, ExportProgress, ExportSummary, FileFormat};
use psdb::operations::QuerySpec;

use super::queries::skipped_fields;
use super::suggestions::Doubt;
use super::{Done, Runner};
use crate::command::Export;
use crate::failure::Failure;
use crate::output::simple::counted;
use crate::output::{Json, terminal_at};
use crate::settings::Format;
use crate::termination;

impl Runner {
    pub(super) async fn export(&mut self, export: &Export) -> Done {
        let Export { file, .. } = export;
        let written = self.write_file(files::Export::of(&self.documents()?), export).await?.written;
        let text = format!("Exported {}", counted(written, "documents"));
        if file == "-" {
            self.output.note(&text);
            return Ok(());
        }
        let fields = vec![("exported", written.into()), ("file", Json::text(file))];
        self.output.answer("export", &text, fields)
    }

    pub(super) async fn find_into(&mut self, query: QuerySpec, export: &Export) -> Done {
        if export.file == "-" {
            return Err(Failure::usage(
                "'into' needs the name of a file; without it the results go to standard output",
            ));
        }
        let results = files::Export::of(&self.documents()?).query(query);
        self.write_results("query", results, export).await
    }

    pub(super) async fn write_results(
        &mut self,
        command: &'static str,
        results: files::Export<'_>,
        export: &Export,
    ) -> Done {
        let Export { file, .. } = export;
        let ExportSummary { written, skipped, .. } = self.write_file(results, export).await?;

        let mut fields = vec![("written", written.into()), ("file", Json::text(file))];
        fields.extend(skipped_fields(&skipped));
        let text = format!("Wrote {} to {file}", counted(written, "results"));
        self.output.answer(command, &text, fields)?;
        self.note_skipped(&skipped);
        self.note_unknown_field(Doubt::after(written, &skipped)).await;
        Ok(())
    }

    /// Writes the results, and shows the progress and the notes.
    async fn write_file(
        &mut self,
        results: files::Export<'_>,
        Export { file, options }: &Export,
    ) -> Result<ExportSummary, Failure> {
        let mut options = options.clone();
        // The option before the command does not choose the format.
        let has_rows = matches!(options.format_for(file), Ok(FileFormat::Csv | FileFormat::Tsv));
        options.for_spreadsheets |= self.output.for_spreadsheets && has_rows;
        let terminal = terminal_at(file);
        let is_shown = terminal.is_some() || (file == "-" && std::io::stdout().is_terminal());
        if is_shown && matches!(options.format_for(file), Ok(FileFormat::Parquet)) {
            return Err(Failure::usage(
                "Parquet is no text for a terminal; name a file, or use a pipe",
            ));
        }
        if terminal.is_some() {
            let format = options.format_for(file).map_err(|error| Failure::of_file(file, error))?;
            options.format = Some(format);
        }

        let export = results.options(options);
        let output = &mut self.output;
        let summary = if let Some(terminal) = terminal {
            export.to_writer(terminal).await
        } else if file != "-" {
            termination::watch_signals();
            let show = |progress| match progress {
                ExportProgress::Surveyed(read) => {
                    output.progress(&format!(
                        "looking for columns in {}",
                        counted(read, "documents")
                    ));
                }
                ExportProgress::Written(written) => {
                    output.progress(&format!("exported {}", counted(written, "documents")));
                }
                _ => {}
            };
            export.on_progress(show).to_path(file).await
        } else if output.format() == Format::Json {
            return Err(Failure::documents_as_json());
        } else {
            export.to_writer(output.raw()).await
        };

        output.clear_progress();
        let summary = summary.map_err(|error| Failure::of_file(file, error))?;
        let formula = summary.formula.iter().map(ToString::to_string);
        for note in summary.notes.iter().cloned().chain(formula) {
            output.note(&format!("note: {note}"));
        }
        Ok(summary)
    }
}
