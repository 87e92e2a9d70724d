//! `psdb check`, `psdb check --repair` and `psdb export --offline`: commands for a data directory
//! that no process uses. They also work when a node cannot start with it.
//!
//! - `check` finds damage and changes nothing. With `--repair` it rebuilds indexes and lists of
//!   used pages from other data, and names the damage that it cannot repair. It drops writes only
//!   with the user's consent.
//! - `export` reads all pages that are not damaged. If a page file is complete, it also applies the
//!   log to it.
//! - Both decide transactions that are prepared and not finished ([`prepared`]).
//!
//! **Not supported:** the directories of several nodes in one command.

mod check;
mod constraints;
mod contents;
mod export;
mod missing;
mod prepared;

use std::collections::BTreeMap;
use std::path::Path;

use psdb::Error;
use psdb::env::Env;
use psdb::internal::metadata::Metadata;
use psdb::internal::raft::Offline;
use psdb::internal::storage::wal::WalReport;
use psdb::internal::storage::{Identity, RecoveredStream, StorageError, store};
use psdb::internal::types::GroupId;

use crate::failure::Failure;
use crate::output::{Json, Output};
use crate::parse;
use crate::settings::{Format, Settings};
use crate::shell::confirm::PlanConsent;

/// A command for a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OfflineTask {
    /// Finds damage, and repairs it with `repair`. `yes` allows the repair to drop writes.
    Check { directory: String, repair: bool, yes: bool },
    /// Writes the documents of a database to a file, or to standard output if `file` is `-`.
    Export { directory: String, file: String },
}

const CHECK_USAGE: &str = "check [--repair [--yes]] DIR";
const EXPORT_USAGE: &str = "export --offline DIR [FILE]";

impl OfflineTask {
    /// Parses the words of a command; `None` if it is not one for a data directory.
    pub(crate) fn of(words: &[String]) -> Option<Result<OfflineTask, Failure>> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match &words[..] {
            ["check", rest @ ..] => {
                let repair = rest.contains(&"--repair");
                let yes = rest.contains(&"--yes") || rest.contains(&"-y");
                let mut names = rest.to_vec();
                names.retain(|word| !["--repair", "--yes", "-y"].contains(word));
                let checked = match names[..] {
                    [directory] => {
                        Ok(OfflineTask::Check { directory: directory.into(), repair, yes })
                    }
                    _ => Err(wrong_number_of_names(&names, 1, CHECK_USAGE)),
                };
                Some(check_paths(&names, CHECK_USAGE).and(checked))
            }
            ["export", "--offline", names @ ..] => {
                let exported = match *names {
                    [directory] => Ok((directory, "-")),
                    [directory, file] => Ok((directory, file)),
                    _ => Err(wrong_number_of_names(names, 2, EXPORT_USAGE)),
                };
                Some(check_paths(names, EXPORT_USAGE).and(exported).map(|(directory, file)| {
                    OfflineTask::Export { directory: directory.into(), file: file.into() }
                }))
            }
            _ => None,
        }
    }

    /// Runs the command.
    ///
    /// # Errors
    ///
    /// The first damage that is left, and errors of the operating system.
    pub(crate) async fn run(
        &self,
        output: &mut Output,
        settings: &Settings,
    ) -> Result<(), Failure> {
        let (OfflineTask::Check { directory, .. } | OfflineTask::Export { directory, .. }) = self;
        let key = settings.keys.data.key_of(Path::new(directory)).await?;
        let env = &key.into_iter().fold(Env::real(), Env::with_key);
        match self {
            OfflineTask::Check { directory, repair, yes } => {
                let consent = if *yes { PlanConsent::Given } else { PlanConsent::of(settings) };
                check::check(output, env, Path::new(directory), repair.then_some(consent)).await
            }
            OfflineTask::Export { directory, file } => export::export(
                output,
                env,
                Path::new(directory),
                file,
                settings.database.as_deref(),
            ),
        }
    }
}

/// Refuses unknown options among the names of a command.
fn check_paths(names: &[&str], usage: &'static str) -> Result<(), Failure> {
    let checked = names.iter().copied().try_for_each(parse::check_path);
    checked.map_err(|message| Failure::Usage { message, usage: Some(usage) })
}

/// The mistake in a command that has no name, or more than `max_names`.
fn wrong_number_of_names(names: &[&str], max_names: usize, usage: &'static str) -> Failure {
    let message = match names.get(max_names) {
        Some(surplus) => format!("unexpected '{surplus}'"),
        None => "a directory is missing".to_owned(),
    };
    Failure::Usage { message, usage: Some(usage) }
}

fn open(env: &Env, directory: &Path) -> Result<Offline, Failure> {
    if !directory.is_dir() {
        let error =
            std::io::Error::new(std::io::ErrorKind::NotFound, "the directory does not exist");
        let path = directory.display().to_string();
        return Err(Failure::File { action: "open", path, error });
    }
    Ok(Offline::open(env, directory).map_err(Error::from)?)
}

/// Whether this directory is the only worker of `metadata`, as that of an embedded database is.
fn is_only_worker(metadata: &Metadata, directory: &Path) -> bool {
    let identity = Identity::read(&Env::real(), directory).ok().flatten();
    let workers = metadata.workers().map(|worker| &worker.directory);
    identity.is_some_and(|identity| workers.eq([&identity.directory]))
}

/// A damaged place in a file.
struct Damage {
    file: String,
    offset: u64,
    reason: String,
}

impl Damage {
    fn new(file: &str, offset: u64, reason: String) -> Damage {
        Damage { file: file.to_owned(), offset, reason }
    }

    /// The damage that an error reports. Other errors become failures.
    fn of_error(error: Error) -> Result<Damage, Failure> {
        match error {
            Error::Corrupt { path, offset, reason } => Ok(Damage::new(&path, offset, reason)),
            error => Err(error.into()),
        }
    }

    /// The damaged pages of a file.
    fn of_pages(file: &str, found: Vec<store::Damage>) -> impl Iterator<Item = Damage> {
        found.into_iter().map(move |damage| Damage::new(file, damage.offset, damage.reason))
    }

    fn line(&self) -> String {
        match self.offset {
            0 => format!("{} is damaged: {}", self.file, self.reason),
            offset => format!("{} is damaged at offset {offset}: {}", self.file, self.reason),
        }
    }

    fn json(&self) -> Json {
        Json::Object(vec![
            ("file", Json::text(&*self.file)),
            ("offset", self.offset.into()),
            ("reason", Json::text(&*self.reason)),
        ])
    }

    fn failure(&self) -> Failure {
        let (path, reason) = (self.file.clone(), self.reason.clone());
        Error::Corrupt { path, offset: self.offset, reason }.into()
    }
}

/// Returns a result. If it is damage, adds it to `damages` and returns `None`. Returns other errors
/// as failures.
fn collect_damage<T>(
    result: Result<T, StorageError>,
    damages: &mut Vec<Damage>,
) -> Result<Option<T>, Failure> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(StorageError::Corrupt { path, offset, reason }) => {
            damages.push(Damage::new(&path.display().to_string(), offset, reason));
            Ok(None)
        }
        Err(error) => Err(Error::from(error).into()),
    }
}

/// A report on the log, and the part of each group.
type Log = (WalReport, BTreeMap<GroupId, RecoveredStream>);

/// Reads the log, or returns `None` if it is damaged. Adds that to `damages`, and also each page
/// file that is missing or does not belong to the log.
fn read_log(offline: &Offline, damages: &mut Vec<Damage>) -> Result<Option<Log>, Failure> {
    let Some((report, streams)) = collect_damage(offline.log(), damages)? else { return Ok(None) };
    // A missing log is one damage, and not one for each file.
    if report.segments > 0 {
        for error in offline.unmatched(&streams)? {
            damages.push(Damage::of_error(error)?);
        }
    }
    Ok(Some((report, streams)))
}

/// Writes the answer of a command. If there is damage, the answer is a failure.
fn answer(
    output: &mut Output,
    command: &'static str,
    mut lines: Vec<String>,
    mut fields: Vec<(&'static str, Json)>,
    damages: &[Damage],
) -> Result<(), Failure> {
    fields.push(("damages", Json::List(damages.iter().map(Damage::json).collect())));
    let Some(first) = damages.first() else {
        return output.answer(command, &lines.join("\n"), fields);
    };

    lines.extend(damages.iter().map(Damage::line));
    let failure = first.failure();
    output.failed_answer(command, &lines.join("\n"), &failure, fields)?;
    if output.format() != Format::Json {
        output.error_text(None, &failure);
    }
    Err(Failure::Reported(failure.exit()))
}
