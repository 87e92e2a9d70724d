//! `export --offline`: writes the documents of a database that can be read.
//!
//! It names all damage, and writes everything else. The file appears under its name when it is
//! complete. If no document of a damaged directory can be read, an existing file is not changed.
//!
//! The directory of a worker has the numbers of databases, but not their names, so `-d` also takes
//! a number.
//!
//! **Not supported:** CSV and TSV, because all documents would have to be read twice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use psdb::codec::EncodedDocument;
use psdb::metadata::Metadata;
use psdb::raft::{Offline, Salvaged, StateError};
use psdb::shard::{Shard, documents_tree};
use psdb::storage::RecoveredStream;
use psdb::{DatabaseId, Error, GroupId};

use super::{Damage, answer, collect_damage, open};
use crate::failure::Failure;
use crate::files::atomic_file::Target;
use crate::files::export_format::{Shape, Sink};
use crate::files::form::Form;
use crate::output::{Json, Output};
use crate::settings::Format;

pub(super) fn export(
    output: &mut Output,
    directory: &Path,
    file: &str,
    database: Option<&str>,
) -> Result<(), Failure> {
    if file == "-" && output.format() == Format::Json {
        return Err(Failure::documents_as_json());
    }
    let (form, note) = Form::to_write(file, None).map_err(Failure::usage)?;
    let shape = match form {
        Form::Json => Shape::Array,
        Form::Ndjson => Shape::Lines,
        _ => {
            return Err(Failure::usage(
                "export --offline cannot write CSV or TSV: use a file name that ends with .ndjson \
                 or .json",
            ));
        }
    };
    let mut source = Source::open(directory, database)?;

    if file == "-" {
        let written = source.write(&mut Sink::new(output.raw(), &shape, &Failure::from))?;
        output.flush()?;
        return source.report(output, written);
    }

    let write_failure = |error| Failure::file("write", file, error);
    let mut target = Target::open(file).map_err(write_failure)?;
    let written = source.write(&mut Sink::new(&mut target, &shape, &write_failure))?;
    let mut lines = vec![source.summary(written)];
    if written > 0 || source.damages.is_empty() {
        target.finish().map_err(write_failure)?;
        if let Some(note) = note {
            output.note(&note);
        }
    } else {
        lines.push(format!("{file} was not changed"));
    }

    let fields = vec![("exported", written.into()), ("file", Json::text(file))];
    answer(output, "export", lines, fields, &source.damages)
}

/// A data directory, and the database to read from it.
struct Source {
    offline: Offline,
    database: DatabaseId,
    /// The database as the user named it.
    name: String,
    /// Whether the directory has the database, as far as it has been read.
    is_found: bool,
    /// The log of each group.
    log: BTreeMap<GroupId, RecoveredStream>,
    /// Whether the log could be read.
    has_log: bool,
    damages: Vec<Damage>,
}

impl Source {
    fn open(directory: &Path, database: Option<&str>) -> Result<Source, Failure> {
        let offline = open(directory)?;
        let mut damages = Vec::new();
        let log = collect_damage(offline.log(), &mut damages)?.map(|(_, streams)| streams);
        let has_log = log.is_some();
        let mut log = log.unwrap_or_default();

        let stream = log.remove(&GroupId::METADATA).unwrap_or_default();
        let metadata = offline.salvage::<Metadata>(GroupId::METADATA, &stream);
        let metadata = metadata.ok().and_then(|salvaged| salvaged.state.ok());
        let name = database.ok_or_else(|| missing_name(metadata.as_ref()))?.to_owned();
        let database = find_database(metadata.as_ref(), &name)?;
        let is_found = metadata.is_some_and(|known| known.database_by_id(database).is_some());

        Ok(Source { offline, database, name, is_found, log, has_log, damages })
    }

    /// Writes the documents of all shards, and returns their number.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`] if the user gave a number that no shard here knows.
    fn write(&mut self, sink: &mut Sink<'_>) -> Result<u64, Failure> {
        sink.begin()?;
        let groups = self.offline.groups().map_err(Error::from)?;
        let groups: BTreeSet<GroupId> =
            groups.into_iter().chain(self.log.keys().copied()).collect();
        for group in groups.into_iter().filter(|group| *group != GroupId::METADATA) {
            let stream = self.log.remove(&group).unwrap_or_default();
            let path = self.offline.path(group).display().to_string();
            match self.offline.salvage::<Shard>(group, &stream) {
                Ok(salvaged) => self.write_shard(&path, salvaged, sink)?,
                Err(StateError::Storage(error)) => {
                    collect_damage::<()>(Err(error), &mut self.damages)?;
                }
                Err(error) => self.damages.push(Damage::new(&path, 0, error.to_string())),
            }
        }

        // With damage the database may be in a part that cannot be read.
        if !self.is_found && self.damages.is_empty() {
            return Err(Failure::Database {
                error: Error::DatabaseNotFound { name: self.name.clone() },
                lambda: None,
                hint: Some("no shard in this directory has it"),
                is_write: false,
            });
        }
        sink.end()
    }

    fn write_shard(
        &mut self,
        path: &str,
        salvaged: Salvaged<Shard>,
        sink: &mut Sink<'_>,
    ) -> Result<(), Failure> {
        self.damages.extend(Damage::of_pages(path, salvaged.store.damages));
        match salvaged.state {
            Ok(view) => {
                let Ok(database) = view.database(self.database) else { return Ok(()) };
                self.is_found = true;
                database.documents(None).try_for_each(|document| sink.put(&document?.to_json()))
            }
            // The trees are not a complete state, so the log cannot be applied to them.
            Err((trees, reason)) => {
                self.damages.push(Damage::new(path, 0, reason));
                for entry in trees.iter(&documents_tree(self.database)) {
                    let (_, value) = entry.map_err(Error::from)?;
                    if let Ok(document) = EncodedDocument::from_bytes(value) {
                        sink.put(&document.to_json())?;
                    }
                }
                Ok(())
            }
        }
    }

    fn summary(&self, written: u64) -> String {
        let missing = match (self.damages.is_empty(), self.has_log) {
            (true, _) => "",
            (false, true) => "; documents in damaged places are missing",
            (false, false) => "; writes that only the log had are missing",
        };
        format!("Exported {written} documents{missing}")
    }

    /// Reports the result on standard error, because standard output has the documents.
    fn report(&self, output: &mut Output, written: u64) -> Result<(), Failure> {
        for damage in &self.damages {
            output.note(&damage.line());
        }
        output.note(&self.summary(written));
        self.damages.first().map_or(Ok(()), |first| Err(first.failure()))
    }
}

/// The mistake of a command without `-d`, with the names to choose from if the directory has some.
fn missing_name(metadata: Option<&Metadata>) -> Failure {
    let names: Vec<&str> = metadata
        .into_iter()
        .flat_map(|known| known.databases().map(|record| record.info.name.as_str()))
        .collect();
    Failure::usage(if names.is_empty() {
        "this directory has no names of databases; give the number of one, such as -d 1".to_owned()
    } else {
        format!("name the database with -d; there are: {}", names.join(", "))
    })
}

/// Finds a database by its name, or else by its number.
fn find_database(metadata: Option<&Metadata>, name: &str) -> Result<DatabaseId, Failure> {
    let by_name = metadata.and_then(|known| known.database(name)).map(|record| record.info.id);
    let by_number = || name.parse().ok().map(DatabaseId);
    let not_found = || Error::DatabaseNotFound { name: name.to_owned() }.into();
    by_name.or_else(by_number).ok_or_else(not_found)
}
