//! Decides when a data directory that does not exist is created.
//!
//! A command that could store something is first tried on an empty cluster in memory, until it
//! ends or has created a database. If it fails before that, it creates no directory.

use std::io;
use std::path::Path;
use std::time::Duration;

use psdb::Client;
use psdb::files::FileFormat;

use super::{Done, Runner};
use crate::backup_place::BackupPlace;
use crate::command::{Backup, Command, Import, MemberChange};
use crate::connection::ShellConnection;
use crate::failure::Failure;
use crate::output::Output;
use crate::settings::{DataLocation, Format, Settings};

/// How often a trial is asked whether it has created a database.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Runner {
    /// Creates a missing data directory if the command needs it, or else says once that it is
    /// missing.
    ///
    /// # Errors
    ///
    /// The failure of the command in its trial, or of opening the directory. A command that reports
    /// on a missing directory fails too, since the answer would be that of the cluster in memory.
    pub(super) async fn open_directory(&mut self, command: &Command) -> Done {
        if let (Command::Console { .. }, Some(path)) =
            (command, self.connection.missing_directory())
        {
            self.output
                .note(&format!("note: the console creates the directory {}", path.display()));
        }

        let mut tried = Ok(());
        self.tried_key = None;
        // A transaction belongs to the cluster on which it began.
        if self.transaction_state().is_none() {
            self.connection.open_directory(false).await?;
            if let Some(settings) = self.connection.postponed()
                && command.changes_an_empty_cluster()
            {
                if let Command::Backup(Backup::Restore { directory, .. }) = command {
                    let place = BackupPlace::find(directory).await?;
                    self.tried_key = place.key(&self.backup_key).await?;
                }
                if self.can_try(command) {
                    tried = Box::pin(self.try_in_memory(settings, command.clone())).await;
                }
                self.connection.open_directory(tried.is_ok()).await?;
            }
        }

        let Some(directory) = self.connection.missing_directory() else { return Ok(()) };
        if command.reports_on_cluster() {
            let why = "the directory does not exist; 'create NAME' creates it";
            return Err(no_data(directory, why));
        }
        if command.operation().is_some()
            && !command.uses_no_database()
            && !std::mem::replace(&mut self.knows_of_missing_directory, true)
        {
            self.output.note(&format!(
                "note: the directory {} does not exist, so it has no databases; 'create NAME' \
                 creates it",
                directory.display()
            ));
        }
        // The report of the trial is not shown. The command fails again, and writes it.
        tried.or_else(|it| if matches!(it, Failure::Reported(_)) { Ok(()) } else { Err(it) })
    }

    /// Whether a trial of the command has no effect outside of its own cluster.
    fn can_try(&self, command: &Command) -> bool {
        match command {
            // A pipe can be read only once. An import into a missing database fails before that.
            Command::Import(_) if self.database.is_some() => true,
            Command::Import(Import { files, options, .. }) if *files == ["-"] => {
                self.stdin_taken || options.format != Some(FileFormat::Bson)
            }
            Command::Import(Import { files, .. }) => files
                .iter()
                .all(|file| std::fs::metadata(file).map_or(true, |it| it.is_file() || it.is_dir())),
            Command::Member(MemberChange::AddMaster { .. }) | Command::Console { .. } => false,
            Command::Member(_) | Command::Fault(_) => self.connection.dev_cluster().is_none(),
            _ => true,
        }
    }

    /// Returns the failure of the command, if it has stored nothing until then.
    async fn try_in_memory(&self, settings: &Settings, mut command: Command) -> Done {
        if let Command::Import(import) = &mut command {
            // Sorting would read the whole file.
            import.options.sort = false;
        }
        if let Command::Backup(Backup::Restore { plain_text, .. }) = &mut command {
            // The trial has no key, but stands for a directory that may get one.
            *plain_text |= settings.keys.data.encrypts_new_directory()?;
        }
        let mut output = Output::new(settings, Box::new(io::sink()), Box::new(io::sink()));
        // This format never writes to the screen.
        output.set_format(Format::Json);
        let connection = ShellConnection::in_memory(settings).await?;
        let client = connection.client().clone();
        let mut runner = Runner::new(connection, output, self.database.clone(), self.stdin_taken);
        runner.tried_key.clone_from(&self.tried_key);

        let has_stored = async {
            while !has_databases(&client).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let ended = tokio::select! {
            ended = runner.dispatch(command) => ended.map(drop),
            () = has_stored => Ok(()),
        };
        let tried = match ended {
            Err(Failure::Interrupted) => ended,
            Err(_) if !has_databases(&client).await => ended,
            _ => Ok(()),
        };
        // Nothing of this cluster is needed any more.
        let _ = runner.connection.close().await;
        tried
    }
}

/// Refuses a single command that would succeed on a new, empty database, although the user means
/// another one: a variable may be missing, or a disk may not be mounted.
pub(crate) fn check_has_data(command: &Command, location: &DataLocation) -> Done {
    let is_unused = |path: &Path| {
        let lacks = |name: &&str| matches!(path.join(name).try_exists(), Ok(false));
        path.is_dir() && ["identity", "wal", "groups"].iter().all(lacks)
    };
    match (command, location) {
        (
            Command::Status { .. } | Command::Backup(Backup::Write { .. }),
            DataLocation::Directory(path),
        ) if is_unused(path) => {
            Err(no_data(path, "it is not a data directory; 'create NAME' makes it one"))
        }
        (
            Command::Status { .. }
            | Command::Backup(Backup::Write { .. } | Backup::Restore { .. })
            | Command::Import(Import { dry_run: false, .. }),
            DataLocation::Memory,
        ) => Err(Failure::usage(
            "this command needs a database that outlasts it; add --data-dir DIR or --masters \
             HOST:PORT",
        )),
        _ => Ok(()),
    }
}

fn no_data(directory: &Path, why: &str) -> Failure {
    let error = io::Error::new(io::ErrorKind::NotFound, why);
    Failure::file("open", &directory.display().to_string(), error)
}

async fn has_databases(client: &Client) -> bool {
    client.list_databases().await.is_ok_and(|databases| !databases.is_empty())
}
