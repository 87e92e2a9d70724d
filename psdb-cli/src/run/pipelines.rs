//! `from` and `explain from`: run a pipeline, or show its plan.

use std::io;
use std::path::PathBuf;

use psdb::files::{self, FileError, PipelineFile};
use psdb::operations::Documents;

use super::{Done, Runner};
use crate::command::{Pipeline, SourceFile};
use crate::failure::Failure;

impl Runner {
    pub(super) async fn pipeline(&mut self, pipeline: Pipeline) -> Done {
        let Pipeline { source, spec, files, to, .. } = pipeline;
        let documents = self.with_files(self.documents_of(&source.database), files).await?;
        if let Some(file) = to {
            let results = files::Export::of(&documents).pipeline(spec);
            return self.write_results("from", results, &file).await;
        }
        let rows = documents.pipeline(spec).await?;
        self.show_rows("from", "results", rows).await
    }

    pub(super) async fn explain_pipeline(&mut self, pipeline: Pipeline, analyze: bool) -> Done {
        let documents = Documents::new(&self.client(), &pipeline.source.database);
        let documents = documents.skip_errors(self.skips_errors);
        let documents = self.with_files(documents, pipeline.files).await?;
        self.show_plan(&documents.explain_pipeline(pipeline.spec, analyze).await?).await
    }

    /// Lets the pipelines of `documents` read these files.
    async fn with_files(
        &mut self,
        documents: Documents,
        files: Vec<SourceFile>,
    ) -> Result<Documents, Failure> {
        let mut opened = Vec::new();
        for SourceFile { name, options } in files {
            let paths = match name.as_str() {
                // This is a valid name, and earlier releases have read such a database.
                "-" if self.client().get_database(&name).await.is_ok() => continue,
                "-" if self.stdin_taken => {
                    let message =
                        "'-' cannot read standard input here, because the commands come from it";
                    return Err(Failure::usage(message));
                }
                "-" => None,
                pattern => Some(existing(pattern)?),
            };
            opened.push((name.clone(), PipelineFile::new(&name, paths, options)));
        }
        Ok(documents.with_files(opened))
    }
}

/// The files that a name or a pattern stands for. A missing one has its own exit code.
fn existing(pattern: &str) -> Result<Vec<PathBuf>, Failure> {
    let failed = |error| Failure::File { action: "read", path: pattern.to_owned(), error };
    let paths = files::matching_paths(pattern).map_err(|error| match error {
        FileError::Open(error) => failed(error),
        other => failed(io::Error::other(other)),
    })?;
    paths.iter().try_for_each(|path| path.metadata().map(drop)).map_err(failed)?;
    Ok(paths)
}
