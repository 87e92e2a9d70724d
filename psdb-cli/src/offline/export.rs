//! `export --offline`: writes the documents of a database that can be read.
//!
//! It names all damage, and writes everything else. The file appears under its name when it is
//! complete. If no document of a damaged directory can be read, an existing file is not changed.
//!
//! The directory of a worker has the numbers of databases, but not their names, so `-d` also takes
//! a number. If `-d` is missing or matches nothing, the command lists the databases that it finds.
//!
//! Documents that a prepared transaction writes are held back until the votes of all shards are
//! known. They come last. A shard has a bounded number of bytes of them.
//!
//! Documents that have expired by the clock of this machine are left out, as a node would delete
//! them. A shard whose definitions cannot be read has no expiry.
//!
//! **Not supported:** CSV and TSV, because all documents would have to be read twice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use psdb::env::Env;
use psdb::files::{DocumentWriter, ExportOptions, FileFormat};
use psdb::internal::codec::EncodedDocument;
use psdb::internal::metadata::Metadata;
use psdb::internal::raft::{Offline, Salvaged, StateError};
use psdb::internal::shard::{PreparedWrites, Shard, documents_tree};
use psdb::internal::storage::RecoveredStream;
use psdb::internal::types::{DatabaseId, GroupId};
use psdb::{Error, Timestamp};

use super::contents::DirectoryContents;
use super::prepared::{Outcomes, Votes, trees_of};
use super::{Damage, answer, collect_damage, is_only_worker, missing, open, read_log};
use crate::failure::Failure;
use crate::output::simple::{counted, plural};
use crate::output::{Json, Output};
use crate::settings::Format;
use crate::shell::interrupt;
use crate::termination;

/// What becomes of a transaction that cannot be decided.
const UNDECIDED: &str = "their documents are exported as they were before";

pub(super) fn export(
    output: &mut Output,
    env: &Env,
    directory: &Path,
    file: &str,
    database: Option<&str>,
) -> Result<(), Failure> {
    if file == "-" && output.format() == Format::Json {
        return Err(Failure::documents_as_json());
    }
    let mut options = ExportOptions::default();
    options.is_private = env.key().is_some();
    let to_failure = |error| Failure::of_file(file, error);
    if matches!(
        options.format_for(file).map_err(to_failure)?,
        FileFormat::Csv | FileFormat::Tsv | FileFormat::Parquet
    ) {
        return Err(Failure::usage(
            "export --offline cannot write CSV, TSV or Parquet: use a file name that ends with \
             .ndjson or .json",
        ));
    }
    let mut source = ExportedDirectory::open(env, directory)?;
    let database = source.choose(output, database)?;

    let mut terminal = crate::output::terminal_at(file);
    if file == "-" || terminal.is_some() {
        let out: &mut (dyn std::io::Write + Send) = match &mut terminal {
            Some(terminal) => terminal,
            None => output.raw(),
        };
        let mut writer = DocumentWriter::new(out, &options).map_err(to_failure)?;
        let read = source.write(database, &mut |json| writer.put(json).map_err(to_failure));
        let summary = writer.finish().map_err(to_failure);
        source.list_unless_found(output, database);
        read.inspect_err(|_| source.note_damages(output))?;
        return source.report(output, summary?.written);
    }

    interrupt::exit_at_once();
    termination::watch_signals();
    let mut writer = DocumentWriter::create(file, &options).map_err(to_failure)?;
    let read = source.write(database, &mut |json| writer.put(json).map_err(to_failure));
    source.list_unless_found(output, database);
    read.inspect_err(|_| source.note_damages(output))?;
    let written = writer.written();
    let mut lines = vec![source.summary(written)];
    lines.extend(source.outcomes().line(UNDECIDED));
    if written > 0 || source.damages.is_empty() {
        for note in writer.finish().map_err(to_failure)?.notes {
            output.note(&format!("note: {note}"));
        }
    } else {
        lines.push(format!("{file} was not changed"));
    }

    let fields = vec![
        ("exported", written.into()),
        ("expired", source.expired.into()),
        ("file", Json::text(file)),
        source.outcomes().field(),
    ];
    answer(output, "export", lines, fields, &source.damages)
}

/// A data directory. Its shards can be read once.
struct ExportedDirectory {
    offline: Offline,
    /// The databases that have a name in this directory.
    names: BTreeMap<String, DatabaseId>,
    /// The databases of the shards, as far as they have been read.
    contents: DirectoryContents,
    /// The log of each group.
    log: BTreeMap<GroupId, RecoveredStream>,
    /// Whether the log could be read.
    has_log: bool,
    /// The shards that have a page file or a part of the log.
    shards: BTreeSet<GroupId>,
    /// Whether the directory has the group of the masters and no shard.
    is_of_master: bool,
    /// Whether it has the log of all shards, and no other directory has a replica.
    has_all_votes: bool,
    votes: Votes,
    damages: Vec<Damage>,
    /// How many documents were left out, because their time has passed.
    expired: u64,
}

/// A document that a prepared transaction writes. `None` is no document.
struct HeldBack {
    transaction: u128,
    before: Option<Found>,
    after: Option<Found>,
}

/// A document of a shard.
enum Found {
    Living(EncodedDocument),
    Expired,
}

/// Gets a shard, and the transactions that it has prepared.
type Visit<'a> = dyn FnMut(&Salvaged<Shard>, Vec<PreparedWrites>) -> Result<(), Failure> + 'a;

impl ExportedDirectory {
    fn open(env: &Env, directory: &Path) -> Result<ExportedDirectory, Failure> {
        let offline = open(env, directory)?;
        let mut damages = Vec::new();
        let log = read_log(&offline, &mut damages)?.map(|(_, streams)| streams);
        let is_log_lost = log.as_ref().is_none_or(BTreeMap::is_empty);
        let lost = if is_log_lost { missing::page_files(&offline, directory)? } else { Vec::new() };
        let has_lost_shards = !lost.is_empty();
        damages.extend(lost);
        let has_log = log.is_some();
        let mut log = log.unwrap_or_default();

        let groups = offline.groups().map_err(Error::from)?;
        let mut shards: BTreeSet<GroupId> = groups.into_iter().chain(log.keys().copied()).collect();
        let has_only_masters = shards.remove(&GroupId::METADATA) && shards.is_empty();

        let stream = log.remove(&GroupId::METADATA).unwrap_or_default();
        let metadata = offline.salvage::<Metadata>(GroupId::METADATA, &stream);
        let metadata = metadata.ok().and_then(|salvaged| salvaged.state.ok());
        // An embedded directory has no shard either, before its first database.
        let is_empty = metadata.as_ref().is_some_and(|state| state.databases().next().is_none());
        let is_of_master = has_only_masters && !is_empty && !has_lost_shards;
        let has_all_votes =
            !is_log_lost && metadata.as_ref().is_some_and(|state| is_only_worker(state, directory));
        let records = metadata.iter().flat_map(Metadata::databases);
        let names = records.map(|record| (record.info.name.clone(), record.info.id)).collect();

        Ok(ExportedDirectory {
            offline,
            names,
            contents: DirectoryContents::default(),
            log,
            has_log,
            shards,
            is_of_master,
            has_all_votes,
            votes: Votes::default(),
            damages,
            expired: 0,
        })
    }

    /// Finds a database by its name, or else by its number. Otherwise it lists the choices.
    fn choose(&mut self, output: &mut Output, name: Option<&str>) -> Result<DatabaseId, Failure> {
        let by_name = name.and_then(|name| self.names.get(name).copied());
        let by_number = || name?.parse().ok().map(DatabaseId).filter(|id| !id.is_hidden());
        if let Some(database) = by_name.or_else(by_number) {
            return Ok(database);
        }

        if !self.names.is_empty() {
            // The user needs these numbers for the directories of the workers.
            for (name, database) in &self.names {
                output.note(&format!("database {}: {name}", database.0));
            }
            let names = self.names.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            return Err(match name {
                Some(name) => Error::DatabaseNotFound { name: name.to_owned() }.into(),
                None => Failure::usage(format!("name the database with -d; there are: {names}")),
            });
        }

        self.read_shards(&mut |_, _| Ok(()))?;
        self.list(output);
        self.note_damages(output);
        let advice = if self.is_of_master {
            "a master has no documents; use the directory of each worker"
        } else if self.contents.is_empty() {
            "no database was found in this directory"
        } else {
            "this directory has no names of databases; give the number of one with -d"
        };
        Err(name.map_or_else(|| Failure::usage(advice), |name| not_found(name.to_owned(), advice)))
    }

    /// Writes the documents of all shards.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`] if the user gave a number that no shard here knows, and for the
    /// directory of a master.
    fn write(
        &mut self,
        database: DatabaseId,
        write: &mut dyn FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (now, mut expired) = (Env::real().now(), 0);
        let mut put = |found| match found {
            Found::Living(document) => write(&document.to_json()),
            Found::Expired => {
                expired += 1;
                Ok(())
            }
        };
        let mut held_back = Vec::new();
        self.read_shards(&mut |shard, prepared| {
            held_back.extend(write_shard(shard, prepared, (database, now), &mut put)?);
            Ok(())
        })?;
        for HeldBack { transaction, before, after } in held_back {
            if let Some(found) = if self.votes.is_committed(transaction) { after } else { before } {
                put(found)?;
            }
        }
        self.expired = expired;

        let missing = |hint| Err(not_found(database.0.to_string(), hint));
        if self.is_of_master {
            return missing(
                "a master has no documents; use the number of the database with -d on each worker",
            );
        }
        // With damage the database may be in a part that cannot be read.
        if self.damages.is_empty() && !self.has(database) {
            return missing("no shard in this directory has it");
        }
        Ok(())
    }

    /// Reads each shard, notes its damage and its databases, and passes it to `visit`.
    fn read_shards(&mut self, visit: &mut Visit<'_>) -> Result<(), Failure> {
        for group in std::mem::take(&mut self.shards) {
            let stream = self.log.remove(&group).unwrap_or_default();
            let path = self.offline.path(group).display().to_string();
            match self.offline.salvage::<Shard>(group, &stream) {
                Ok(shard) => {
                    self.note_shard(&path, &shard);
                    let prepared =
                        self.votes.add(group, trees_of(&shard)).unwrap_or_else(|error| {
                            self.damages.push(Damage::new(&path, 0, error.to_string()));
                            Vec::new()
                        });
                    visit(&shard, prepared)?;
                }
                Err(StateError::Storage(error)) => {
                    collect_damage::<()>(Err(error), &mut self.damages)?;
                }
                Err(error) => self.damages.push(Damage::new(&path, 0, error.to_string())),
            }
        }
        Ok(())
    }

    fn note_shard(&mut self, path: &str, shard: &Salvaged<Shard>) {
        self.damages.extend(Damage::of_pages(path, shard.store.damages.clone()));
        match &shard.state {
            Ok(view) => self.contents.add_shard(view),
            Err((trees, reason)) => {
                self.damages.push(Damage::new(path, 0, reason.clone()));
                self.contents.add_trees(trees);
            }
        }
    }

    /// Whether the directory has the database, as far as it has been read.
    fn has(&self, database: DatabaseId) -> bool {
        self.contents.has(database) || self.names.values().any(|named| *named == database)
    }

    fn list(&self, output: &mut Output) {
        for line in self.contents.lines() {
            output.note(&line);
        }
    }

    fn list_unless_found(&self, output: &mut Output, database: DatabaseId) {
        if !self.has(database) {
            self.list(output);
        }
    }

    fn note_damages(&self, output: &mut Output) {
        for damage in &self.damages {
            output.note(&damage.line());
        }
    }

    fn outcomes(&self) -> Outcomes {
        self.votes.outcomes(self.has_all_votes && self.damages.is_empty())
    }

    fn summary(&self, written: u64) -> String {
        let missing = match (self.damages.is_empty(), self.has_log) {
            (true, _) => "",
            (false, true) => "; documents in damaged places are missing",
            (false, false) => "; writes that only the log had are missing",
        };
        let expired = match self.expired {
            0 => String::new(),
            count => format!(", and left out {}", plural(count, "expired documents")),
        };
        format!("Exported {}{expired}{missing}", counted(written, "documents"))
    }

    /// Reports the result on standard error, because standard output has the documents.
    fn report(&self, output: &mut Output, written: u64) -> Result<(), Failure> {
        self.note_damages(output);
        output.note(&self.summary(written));
        if let Some(line) = self.outcomes().line(UNDECIDED) {
            output.note(&line);
        }
        self.damages.first().map_or(Ok(()), |first| Err(first.failure()))
    }
}

/// Writes the documents of a shard, and returns those that it has to hold back.
fn write_shard(
    shard: &Salvaged<Shard>,
    prepared: Vec<PreparedWrites>,
    (database, now): (DatabaseId, Timestamp),
    put: &mut dyn FnMut(Found) -> Result<(), Failure>,
) -> Result<Vec<HeldBack>, Failure> {
    let view = shard.state.as_ref().ok().and_then(|view| view.database(database).ok());
    let found = |document| match &view {
        Some(view) if view.is_due(&document, now) => Found::Expired,
        _ => Found::Living(document),
    };

    let mut held_back = BTreeMap::new();
    for PreparedWrites { id: transaction, writes, .. } in prepared {
        for (_, id, after) in writes.into_iter().filter(|(of, ..)| *of == database) {
            let after = after.map(EncodedDocument::from_bytes).transpose()?.map(found);
            let key = id.as_str().as_bytes().to_vec();
            held_back.insert(key, HeldBack { transaction, before: None, after });
        }
    }

    for entry in trees_of(shard).iter(&documents_tree(database)) {
        let (id, value) = entry.map_err(Error::from)?;
        // A shard with such a document is among the damages.
        let Ok(document) = EncodedDocument::from_stored(value) else { continue };
        match held_back.get_mut(&id[..]) {
            Some(held) => held.before = Some(found(document)),
            None => put(found(document))?,
        }
    }
    Ok(held_back.into_values().collect())
}

fn not_found(name: String, hint: &'static str) -> Failure {
    let error = Error::DatabaseNotFound { name };
    Failure::Database { error, lambda: None, hint: Some(hint), is_write: false }
}
