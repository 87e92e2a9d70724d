//! `import`: stores the documents of files, and reports what happens.
//!
//! With `-v` it prints `imported N` when the first N documents that did not fail are durable. When
//! an import ends early, also after a signal, it says how many are stored, and prints the command
//! that stores the rest.
//!
//! **See also:** [`psdb::files::Import`], which does the work.

mod advice;
mod fields;
mod names;
mod report;

use std::path::{Path, PathBuf};

use psdb::files::{self, FileError, FileFormat};

use super::{Done, Runner};
use crate::command::Import;
use crate::failure::Failure;
use crate::shell::interrupt::OwnEnd;
use crate::termination::TerminationDelay;
use report::ImportFailures;

impl Runner {
    pub(super) async fn import(&mut self, import: &Import) -> Done {
        let import = &Import { files: names::separated(&import.files), ..import.clone() };
        let Import { files, options, dry_run } = import;
        // Only a dump names its own databases. A pipe would have to be read to find that out.
        if *files == ["-"] && !dry_run && options.format != Some(FileFormat::Bson) {
            self.current()?;
        }
        let paths = names::paths(files)?;
        let source = self.source(&paths)?.options(options.clone());
        let client = self.client();

        let mut report =
            ImportFailures::new(import, &paths, &mut self.output, self.location.as_deref());
        let source = source.on_event(|event| report.show(event));
        let _until_answered = (!dry_run).then(TerminationDelay::begin);
        let ended = if *dry_run {
            source.dry_run().await
        } else {
            let end = OwnEnd::begin();
            let source = source.stop_when(async move {
                tokio::select! {
                    () = end.asked() => {}
                    () = TerminationDelay::asked() => {}
                }
            });
            source.run(&client, self.database.as_deref()).await
        };

        if ended.as_ref().is_err_and(|error| matches!(error.cause, FileError::NoDatabase)) {
            return self.current().map(drop);
        }
        report.answer(ended)
    }

    fn source<'a>(&self, paths: &[PathBuf]) -> Result<files::Import<'a>, Failure> {
        if paths != [Path::new("-")] {
            Ok(files::Import::from_paths(paths))
        } else if self.stdin_taken {
            Err(Failure::usage(
                "'import -' cannot read standard input here, because the commands come from it",
            ))
        } else {
            Ok(files::Import::from_reader(std::io::stdin()))
        }
    }
}
