//! `import`: inserts the documents of a file into the database, in batches.
//!
//! An error that concerns one document (not JSON, a duplicate id, a broken rule) is reported, and
//! the import goes on, unless the user wants it to stop there. After any other error (no leader, a
//! full disk) the import stops, because all later documents would fail in the same way.
//!
//! Batches are inserted one after the other, so the acknowledged documents are always the first
//! ones of the file. When an import ends early, it says how many these are, and `--skip` leaves
//! them out the next time. With `-v` it prints `imported N` when the first N documents that did not
//! fail are durable. With `--sort`, all of this counts in the order of the ids.
//!
//! A dump of MongoDB can have several collections. Each becomes a database. An index on a path with
//! dots becomes unique only at the end, because it would refuse documents that have an array there.

mod report;
mod summary;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb::files::encoding::TextEncoding;
use psdb::{Code, Error};

use super::{Done, Runner};
use crate::command::Import;
use crate::failure::Failure;
use crate::shell::interrupt::OwnEnd;
use psdb::files::bson::dump::{Collection, Index};
use psdb::files::csv::CsvOptions;
use psdb::files::form::Form;
use psdb::files::import::{Batch, Input, ReadOptions, Refused, batches};
use psdb::files::source::Remarks;
use report::Report;
use summary::Summary;

/// With `-v` a line is printed for this many documents.
const REPORTED_DOCUMENTS: usize = 1_000;
/// How long Ctrl-C waits for the batch that is being inserted.
const LAST_BATCH_TIMEOUT: Duration = Duration::from_secs(5);

impl Runner {
    pub(super) async fn import(&mut self, import: &Import) -> Done {
        let options = read_options(import)?;
        if import.dry_run {
            let input = self.open_input(&import.file)?;
            return self.dry_run(import, input, options).await;
        }

        // A dump names its own databases, which is known when its first batch arrives.
        let may_be_dump = import.file != "-" || import.form == Some(Form::Bson);
        if !may_be_dump {
            self.current()?;
        }
        let input = self.open_input(&import.file)?;
        if !matches!(input, Input::Folder(_))
            && let Some(database) = &self.database
        {
            // With an empty file nothing else would report a missing database.
            self.client().get_database(database).await?;
        }

        let remarks = Remarks::default();
        let mut batches = batches(input, options, remarks.clone());
        let mut report = Report::new(import);
        let (mut databases, mut later) = (Vec::new(), Vec::new());
        if import.sort {
            self.output.progress("reading and sorting all documents");
        }
        let end = OwnEnd::begin();
        while !report.is_stopped() {
            let batch = tokio::select! {
                biased;
                () = end.asked() => return Err(self.interrupted(&report, 0)),
                batch = batches.next() => batch,
            };
            for remark in remarks.take() {
                self.output.note(&format!("{}: {remark}", import.file));
            }
            match batch {
                None => break,
                Some(Err(error)) => {
                    report.stop(&mut self.output, Failure::file("read", &import.file, error));
                }
                Some(Ok(mut batch)) => {
                    if databases.is_empty() {
                        let collections = std::mem::take(&mut batch.collections);
                        databases = self.databases_for(import, collections, &mut later).await?;
                    }
                    let count = batch.len() as u64;
                    let database = &databases[batch.collection];
                    report.begin_batch((databases.len() > 1).then_some(database));
                    let late = async {
                        end.asked().await;
                        tokio::time::sleep(LAST_BATCH_TIMEOUT).await;
                    };
                    let inserted = tokio::select! {
                        biased;
                        () = self.import_batch(database, import, batch, &mut report) => true,
                        () = late => false,
                    };
                    if !inserted {
                        return Err(self.interrupted(&report, count));
                    }
                }
            }
        }

        self.output.clear_progress();
        drop(end);
        for (database, index) in &later {
            if report.is_stopped() {
                let remark = "does not refuse equal values until the import is complete";
                self.note_index(import, database, index, remark);
            } else {
                self.make_unique(import, database, index).await?;
            }
        }
        report.answer(&mut self.output, &databases)
    }

    /// Opens a file, a folder or a pipe.
    fn open_input(&self, file: &str) -> Result<Input, Failure> {
        if file == "-" {
            if self.stdin_taken {
                return Err(Failure::usage(
                    "'import -' cannot read standard input here, because the commands come from it",
                ));
            }
            return Ok(Input::Pipe(Box::new(io::stdin())));
        }

        let path = Path::new(file);
        let failure = |error| Failure::file("read", file, error);
        let metadata = fs::metadata(path).map_err(failure)?;
        if metadata.is_dir() {
            return Ok(Input::Folder(PathBuf::from(path)));
        }
        let opened = File::open(path).map_err(failure)?;
        Ok(if metadata.is_file() {
            Input::File(opened, PathBuf::from(path))
        } else {
            Input::Pipe(Box::new(opened))
        })
    }

    /// The database for each collection of a source. Creates the databases and indexes that a dump
    /// names. `later` gets those that have to become unique after the documents.
    async fn databases_for(
        &mut self,
        import: &Import,
        collections: Vec<Collection>,
        later: &mut Vec<(String, Index)>,
    ) -> Result<Vec<String>, Failure> {
        if collections.is_empty() {
            return Ok(vec![self.current()?]);
        }

        let mut databases = Vec::new();
        for collection in collections {
            if collection.is_left_out {
                databases.push(String::new());
                continue;
            }
            let database = match collection.database {
                None => self.current()?,
                Some(name) => match self.client().create_database(&name).await {
                    Ok(_) | Err(Error::DatabaseExists { .. }) => name,
                    Err(error) => return Err(error.into()),
                },
            };

            for index in collection.indexes {
                if index.is_unique && index.fields.iter().any(|field| field.contains('.')) {
                    later.push((database.clone(), index.clone()));
                } else if index.is_unique {
                    self.make_unique(import, &database, &index).await?;
                }
                self.create_dumped_index(import, &database, &index).await?;
            }
            for remark in collection.remarks {
                self.output.note(&format!("{}: {database}: {remark}", import.file));
            }
            databases.push(database);
        }
        Ok(databases)
    }

    /// Creates an index of a dump as an ordinary one, unless its fields have an index.
    async fn create_dumped_index(
        &mut self,
        import: &Import,
        database: &str,
        index: &Index,
    ) -> Done {
        if let Some(command) = &index.expiry {
            let how = match &self.location {
                Some(option) => format!(": psdb {option} -d {database}"),
                None => format!(", after 'use {database}':"),
            };
            let remark =
                format!("deletes no documents here; this switches expiry on{how} {command}");
            self.note_index(import, database, index, &remark);
        }

        let request = self.client().database(database).create_index_on(&index.fields);
        match request.name(&index.name).background().await {
            Ok(_) | Err(Error::IndexExists { .. }) => {}
            Err(error) if error.code() == Code::InvalidArgument => {
                self.note_index(import, database, index, &format!("is left out: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Creates a unique index of a dump, or says why that is not possible.
    async fn make_unique(&mut self, import: &Import, database: &str, index: &Index) -> Done {
        let Index { name, fields, condition, .. } = index;
        match self.create_unique(database, fields, Some(name), condition.as_deref()).await {
            Ok(_) => {}
            Err(error) if is_refusal_of_index(&error) => {
                let remark = format!("does not refuse equal values here: {error}");
                self.note_index(import, database, index, &remark);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn note_index(&mut self, import: &Import, database: &str, index: &Index, remark: &str) {
        let (file, name) = (&import.file, &index.name);
        self.output.note(&format!("{file}: {database}: the index '{name}' {remark}"));
    }

    async fn import_batch(
        &mut self,
        database: &str,
        import: &Import,
        mut batch: Batch,
        report: &mut Report,
    ) {
        // Nothing after the first wrong document is stored, if that is the wish.
        if import.stop_on_error
            && let Some(first) = batch.refused.first()
        {
            let position = first.position;
            batch.refused.truncate(1);
            batch.documents.truncate(position);
            batch.numbers.truncate(position);
        }

        let Batch { numbers, documents, refused, .. } = batch;
        let count = documents.len();
        let results = if documents.is_empty() {
            Ok(Vec::new())
        } else {
            store(self.client().database(database), documents, import.on_conflict).await
        };
        let results = results.unwrap_or_else(|error| vec![Err(error); count]);

        // Both lists are in the order of the file.
        let mut refused = refused.into_iter().peekable();
        for (position, (line, result)) in numbers.into_iter().zip(results).enumerate() {
            while let Some(Refused { line, error, .. }) =
                refused.next_if(|refused| refused.position <= position)
            {
                report.failed(&mut self.output, line, error);
            }
            match result {
                Ok(stored) => report.stored(stored),
                Err(error) => report.failed(&mut self.output, line, error),
            }
            if (position + 1) % REPORTED_DOCUMENTS == 0 && position + 1 < count {
                self.output.detail(&format!("imported {}", report.imported()));
            }
        }
        for Refused { line, error, .. } in refused {
            report.failed(&mut self.output, line, error);
        }

        report.end_batch();
        self.output.detail(&format!("imported {}", report.imported()));
        self.output.progress(&format!("imported {} documents", report.imported()));
    }

    /// Says what is stored after Ctrl-C. The last `unknown` documents may be stored or not.
    fn interrupted(&mut self, report: &Report, unknown: u64) -> Failure {
        self.output.clear_progress();
        self.output.note(&report.how_to_go_on(unknown));
        Failure::Interrupted
    }

    /// Reads everything, and shows the fields and their types.
    async fn dry_run(&mut self, import: &Import, input: Input, options: ReadOptions) -> Done {
        let remarks = Remarks::default();
        let mut batches = batches(input, options, remarks.clone());
        let mut report = Report::new(import);
        let mut summary = Summary::default();
        while let Some(batch) = batches.next().await {
            for remark in remarks.take() {
                self.output.note(&format!("{}: {remark}", import.file));
            }
            match batch {
                Err(error) => {
                    report.stop(&mut self.output, Failure::file("read", &import.file, error));
                }
                Ok(batch) => {
                    batch.documents.iter().for_each(|document| summary.add(document));
                    for Refused { line, error, .. } in batch.refused {
                        report.failed(&mut self.output, line, error);
                    }
                }
            }
            self.output.progress(&format!("read {} documents", summary.documents()));
        }
        self.output.clear_progress();
        report.dry_answer(&mut self.output, &summary)
    }
}

/// Whether the error concerns only a unique index, so that documents can still be imported.
fn is_refusal_of_index(error: &Error) -> bool {
    matches!(error, Error::Duplicates { .. } | Error::IndexExists { .. } | Error::NotReady { .. })
        || error.code() == Code::InvalidArgument
}

fn read_options(import: &Import) -> Result<ReadOptions, Failure> {
    let form = import.form.or_else(|| Form::of(&import.file));
    let is_csv = matches!(form, Some(Form::Csv | Form::Tsv));
    if !is_csv && !import.types.is_empty() {
        return Err(Failure::usage(
            "'--text' and '--types' are for CSV; if the file is CSV, add --format csv",
        ));
    }
    let encoding = match &import.encoding {
        None => None,
        Some(name) => Some(TextEncoding::named(name).ok_or_else(|| {
            Failure::usage(format!(
                "there is no encoding '{name}'; some names are utf-8, latin1, windows-1250 and utf-16le"
            ))
        })?),
    };
    let csv = CsvOptions {
        types: import.types.clone(),
        has_tabs: form == Some(Form::Tsv),
        ..CsvOptions::default()
    };
    let Import { features, sort, skip, keep_metadata, .. } = *import;
    Ok(ReadOptions { form, encoding, csv, features, sort, skip, keep_metadata })
}

/// How many existing documents an import changes at the same time.
const CHANGES_AT_ONCE: usize = 64;

/// What became of a document of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stored {
    Inserted,
    /// It existed already, and was replaced or changed.
    Changed,
    /// It existed already, and was kept.
    Kept,
}

/// Stores documents. Each succeeds or fails by itself, and the results are in their order.
async fn store(
    database: psdb::Database,
    documents: Vec<psdb::files::NewDocument>,
    on_conflict: crate::command::OnConflict,
) -> psdb::Result<Vec<psdb::Result<Stored>>> {
    let changes = matches!(
        on_conflict,
        crate::command::OnConflict::Replace | crate::command::OnConflict::Merge
    );
    let kept = if changes { documents.clone() } else { Vec::new() };

    let inserted = database.restore_encoded(documents).await?;
    let mut results = Vec::with_capacity(inserted.len());
    let mut existing = Vec::new();
    for (position, result) in inserted.into_iter().enumerate() {
        results.push(match result {
            Ok(_) => Ok(Stored::Inserted),
            Err(Error::DocumentExists { .. })
                if on_conflict == crate::command::OnConflict::Skip =>
            {
                Ok(Stored::Kept)
            }
            Err(error) => {
                if changes && matches!(error, Error::DocumentExists { .. }) {
                    existing.push(position);
                }
                Err(error)
            }
        });
    }

    change_existing(&database, &kept, &existing, on_conflict, &mut results).await;
    Ok(results)
}

/// Changes the documents of an import that exist already, at the positions `existing`.
///
/// Several are changed at the same time. Of documents with the same id, the last one wins.
async fn change_existing(
    database: &psdb::client::Database,
    documents: &[psdb::files::NewDocument],
    existing: &[usize],
    on_conflict: crate::command::OnConflict,
    results: &mut [psdb::Result<Stored>],
) {
    let mut running: Vec<(
        usize,
        &psdb::DocumentId,
        tokio::task::JoinHandle<psdb::Result<psdb::client::Updated>>,
    )> = Vec::new();
    for position in existing {
        let (Some(id), body) = &documents[*position] else { continue };
        if running.len() == CHANGES_AT_ONCE || running.iter().any(|(_, other, _)| *other == id) {
            finish_changes(&mut running, results).await;
        }
        let body = body.to_json();
        let change = match on_conflict {
            crate::command::OnConflict::Merge => database.update_one_json(id, &body),
            _ => database.replace_one_json(id, &body),
        };
        running.push((*position, id, tokio::spawn(change.into_future())));
    }
    finish_changes(&mut running, results).await;
}

/// Waits for changes that run, and keeps their results.
async fn finish_changes(
    running: &mut Vec<(
        usize,
        &psdb::DocumentId,
        tokio::task::JoinHandle<psdb::Result<psdb::client::Updated>>,
    )>,
    results: &mut [psdb::Result<Stored>],
) {
    for (position, _, change) in running.drain(..) {
        let stopped = |error: tokio::task::JoinError| {
            Err(Error::Internal { reason: error.to_string(), outcome: psdb::Outcome::Unknown })
        };
        results[position] = change.await.unwrap_or_else(stopped).map(|_| Stored::Changed);
    }
}
