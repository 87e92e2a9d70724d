//! `backup`, `backup verify`, `backup prune`, `restore` and `restore --abandon`.
//!
//! **See also:** `psdb::client::Backup` and `psdb::client::Restore`, which do the work.

use std::fs;
use std::future::IntoFuture;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb::client::BackupProgress;
use psdb::cluster::{FailedCheck, PruneBackups, VerifiedBackup, VerifyBackup};
use psdb::env::Env;
use psdb::{Cluster, Error, Result};
use tokio::sync::watch;

use super::{Done, Runner};
use crate::backup_place::{BackupPlace, absolute};
use crate::command::{Backup, Prune, Verify};
use crate::failure::Failure;
use crate::output::simple::{bytes, counted, plural};
use crate::output::{Json, Output};
use crate::settings::keys::KeySource;
use crate::termination::GracefulStop;

/// What all answers about a partial backup end with.
const PARTIAL: &str =
    "; the backup is partial: without users, since saving them needs the permission 'cluster'";

impl Runner {
    pub(super) async fn backup(&mut self, backup: Backup) -> Done {
        match backup {
            Backup::Write { directory, plain_text } => {
                self.write_backup(&directory, plain_text).await
            }
            Backup::Restore { directory, number, shards, databases, plain_text } => {
                self.restore(&directory, number, shards, databases, plain_text).await
            }
            Backup::Abandon { .. } => self.abandon_restore().await,
            Backup::Verify(trial) => verify(&mut self.output, &trial, &self.backup_key).await,
            Backup::Prune(wanted) => prune(&mut self.output, &wanted, &self.backup_key).await,
        }
    }

    async fn write_backup(&mut self, directory: &str, plain_text: bool) -> Done {
        // An empty backup would pass for a good one until the day when it is needed.
        if let Some(missing) = self.connection.missing_directory() {
            let error = io::Error::new(ErrorKind::NotFound, "the data directory does not exist");
            return Err(Failure::file("back up", &missing.display().to_string(), error));
        }
        let (report, progress) = watch::channel(BackupProgress::default());
        let place = BackupPlace::find(directory).await?;
        let key = place.key(&self.backup_key).await?;
        let backup = self.client().backup_to(place.path).on_disk(place.disk);
        let backup = key.into_iter().fold(backup, psdb::client::Backup::key);
        let backup = if plain_text { backup.plain_text() } else { backup };
        let backup = backup.on_progress(move |now| {
            report.send_replace(now);
        });
        let done = show(&mut self.output, "saved", progress, backup.into_future()).await?;

        let damaged: Vec<String> =
            done.damaged_files.iter().map(|file| file.display().to_string()).collect();
        for file in &damaged {
            self.output.note(&format!(
                "{file} is missing or damaged: the new backup does not use it, but earlier ones \
                 that do cannot be restored"
            ));
        }

        if !done.moved_databases.is_empty() {
            self.output.note(&format!(
                "note: the backup leaves out what has moved to another cluster: {}",
                done.moved_databases.join(", ")
            ));
        }

        let users = match done.users {
            None => PARTIAL.to_owned(),
            Some(0) => String::new(),
            Some(users) => format!("; with {}", plural(users, "users")),
        };
        let moment = match done.spread {
            Duration::ZERO => "at one moment".to_owned(),
            spread => format!("within {}", time(spread)),
        };
        let text = format!(
            "Backup {} in {directory}: {}, {}, {}; {} written in {}; all shards {moment}{users}",
            done.number,
            plural(done.databases, "databases"),
            plural(done.documents, "documents"),
            bytes(done.bytes),
            bytes(done.written_bytes),
            time(done.took)
        );
        let fields = vec![
            ("directory", Json::text(directory)),
            ("number", done.number.into()),
            ("partial", Json::Bool(done.is_partial)),
            ("databases", done.databases.into()),
            ("moved_databases", Json::List(done.moved_databases.iter().map(Json::text).collect())),
            ("users", done.users.map_or(Json::Null, Json::from)),
            ("documents", done.documents.into()),
            ("bytes", done.bytes.into()),
            ("written_bytes", done.written_bytes.into()),
            ("damaged_files", Json::List(damaged.iter().map(Json::text).collect())),
            ("spread_ms", millis(done.spread)),
            ("took_ms", millis(done.took)),
            ("encrypted", Json::Bool(done.is_encrypted)),
        ];
        self.output.answer("backup", &text, fields)
    }

    async fn restore(
        &mut self,
        directory: &str,
        number: Option<u64>,
        shards: Option<u32>,
        databases: Vec<String>,
        plain_text: bool,
    ) -> Done {
        let (report, progress) = watch::channel(BackupProgress::default());
        let place = BackupPlace::existing(directory).await?;
        let key = match self.tried_key.take() {
            Some(key) => Some(key),
            None => place.key(&self.backup_key).await?,
        };
        let restore = self.client().restore_from(place.path).on_disk(place.disk);
        let restore = restore.databases(databases);
        let restore = key.into_iter().fold(restore, psdb::client::Restore::key);
        let restore = if plain_text { restore.plain_text() } else { restore };
        let mut restore = restore.on_progress(move |now| {
            report.send_replace(now);
        });
        if let Some(number) = number {
            restore = restore.number(number);
        }
        if let Some(shards) = shards {
            restore = restore.shards(shards);
        }
        let mut done = show(&mut self.output, "restored", progress, restore.into_future()).await;
        if let Err(Failure::Database { error: Error::DatabaseExists { .. }, hint, .. }) = &mut done
        {
            *hint = Some("a restore replaces nothing: delete it first, or restore elsewhere");
        }
        let done = done?;

        for (name, shards) in &done.with_fewer_shards {
            self.output.note(&format!(
                "'{name}' has {}, and a new database would get {1}; to spread it, delete it and \
                 restore it with shards={1}",
                counted((*shards).into(), "shards"),
                done.default_shards
            ));
        }
        let fewer = done.with_fewer_shards.iter().map(|(name, _)| Json::text(name)).collect();
        for constraint in &done.constraints_left_out {
            self.output.note(&format!("{constraint} is not ready, as in the backup; set it again"));
        }
        let left_out = done.constraints_left_out.iter().map(Json::text).collect();

        let mut users = match done.users {
            0 => String::new(),
            users => format!("; added {}", plural(users, "users")),
        };
        if let Some(reason) = done.users_left_out {
            users = format!("{users}; without the users of the backup, since {reason}");
        }
        if done.is_partial {
            users.push_str(PARTIAL);
        }
        if done.requires_users {
            users.push_str("; requests without a user are refused from now on");
        }
        let text = format!(
            "Restored backup {}: {}, {}, {} in {}{users}",
            done.number,
            plural(done.databases.len() as u64, "databases"),
            plural(done.documents, "documents"),
            bytes(done.bytes),
            time(done.took)
        );
        let fields = vec![
            ("number", done.number.into()),
            ("partial", Json::Bool(done.is_partial)),
            ("databases", Json::List(done.databases.iter().map(Json::text).collect())),
            ("users", done.users.into()),
            (
                "users_left_out",
                done.users_left_out.map_or(Json::Null, |reason| Json::text(reason.to_string())),
            ),
            ("constraints_left_out", Json::List(left_out)),
            ("with_fewer_shards", Json::List(fewer)),
            ("continues_lock_tokens", Json::Bool(done.continues_lock_tokens)),
            ("requires_users", Json::Bool(done.requires_users)),
            ("documents", done.documents.into()),
            ("bytes", done.bytes.into()),
            ("took_ms", millis(done.took)),
        ];
        self.output.answer("restore", &text, fields)
    }

    async fn abandon_restore(&mut self) -> Done {
        let deleted = self.client().abandon_restore().await?;
        let text = match &deleted {
            None => "No restore is unfinished".to_owned(),
            Some(names) if names.is_empty() => "Abandoned the restore".to_owned(),
            Some(names) => format!("Abandoned the restore, and deleted {}", names.join(", ")),
        };
        let fields = vec![
            ("abandoned", Json::Bool(deleted.is_some())),
            ("deleted", Json::List(deleted.iter().flatten().map(Json::text).collect())),
        ];
        self.output.answer("restore", &text, fields)
    }
}

/// Removes old backups. It needs no open database.
pub(crate) async fn prune(output: &mut Output, wanted: &Prune, key: &KeySource) -> Done {
    let place = BackupPlace::existing(&wanted.directory).await?;
    let key = place.key(key).await?;
    let pruning = Cluster::prune_backups(place.path).on_disk(place.disk);
    let pruning = key.into_iter().fold(pruning, PruneBackups::key);
    let pruning = wanted.keep.into_iter().fold(pruning, PruneBackups::keep);
    let done = wanted.older_than.into_iter().fold(pruning, PruneBackups::older_than).await?;

    for number in &done.in_use {
        output.note(&format!("backup {number} stays, because it is being restored or verified"));
    }
    let text = format!(
        "Removed {} from {}, and freed {}; {} left",
        plural(done.removed.len() as u64, "backups"),
        wanted.directory,
        bytes(done.freed_bytes),
        plural(done.kept.len() as u64, "backups")
    );
    let list = |numbers: &[u64]| Json::List(numbers.iter().copied().map(Json::from).collect());
    let fields = vec![
        ("directory", Json::text(&wanted.directory)),
        ("removed", list(&done.removed)),
        ("kept", list(&done.kept)),
        ("in_use", list(&done.in_use)),
        ("freed_bytes", done.freed_bytes.into()),
    ];
    output.answer("backup", &text, fields)
}

/// Restores a backup for trial. It needs no open database.
pub(crate) async fn verify(output: &mut Output, trial: &Verify, key: &KeySource) -> Done {
    let (report, progress) = watch::channel(BackupProgress::default());
    let place = BackupPlace::existing(&trial.directory).await?;
    let key = place.key(key).await?;
    let verification = Cluster::verify_backup(place.path).on_disk(place.disk);
    let verification = key.into_iter().fold(verification, VerifyBackup::key);
    let mut verification = verification.on_progress(move |now| {
        report.send_replace(now);
    });
    if let Some(number) = trial.number {
        verification = verification.number(number);
    }
    for (database, lambda) in &trial.checks {
        verification = verification.check(database, lambda);
    }

    let scratch = trial.scratch.as_deref().map(Scratch::within).transpose()?;
    if let Some(scratch) = &scratch {
        verification = verification.restore_in(&scratch.own);
    }
    // A signal ends the process only when the trial's directory is deleted.
    let stop = GracefulStop::begin();
    let verified = tokio::select! {
        verified = show(output, "restored", progress, verification.into_future()) => verified,
        () = stop.asked() => Err(Failure::Interrupted),
    };
    scratch.map(Scratch::delete).transpose()?;
    answer(output, &verified?)
}

fn answer(output: &mut Output, verified: &VerifiedBackup) -> Done {
    let documents: u64 = verified.databases.iter().map(|(_, documents)| documents).sum();
    let text = format!(
        "Backup {} of {} can be restored: {}, {}, {} in {}{}",
        verified.number,
        verified.began_at,
        plural(verified.databases.len() as u64, "databases"),
        plural(documents, "documents"),
        bytes(verified.bytes),
        time(verified.restored_in),
        if verified.is_partial { PARTIAL } else { "" }
    );
    let database = |(name, documents): &(String, u64)| {
        Json::Object(vec![("name", Json::text(name)), ("documents", (*documents).into())])
    };
    let fields = vec![
        ("number", verified.number.into()),
        ("partial", Json::Bool(verified.is_partial)),
        ("began_at", Json::text(verified.began_at.to_string())),
        ("databases", Json::List(verified.databases.iter().map(database).collect())),
        ("documents", documents.into()),
        ("bytes", verified.bytes.into()),
        ("spread_ms", millis(verified.spread)),
        ("restored_in_ms", millis(verified.restored_in)),
    ];

    let failed: Vec<String> = verified.failed_checks.iter().map(describe).collect();
    if failed.is_empty() {
        return output.answer("backup", &text, fields);
    }
    let failure = Failure::CheckFailed(failed.join("; "));
    output.failed_answer("backup", &text, &failure, fields)?;
    if output.format() != crate::settings::Format::Json {
        output.error_text(None, &failure);
    }
    Err(Failure::Reported(failure.exit()))
}

fn describe(check: &FailedCheck) -> String {
    let FailedCheck { database, lambda, documents, skipped } = check;
    let raised = match &skipped.first {
        Some((id, exception)) => format!("; on document '{id}' it raised {exception}"),
        None => String::new(),
    };
    let verb = if *documents == 1 { "does" } else { "do" };
    let documents = counted(*documents, "documents");
    format!("{documents} of database '{database}' {verb} not match {lambda}{raised}")
}

/// Waits for `work`, and shows its progress.
pub(super) async fn show<T>(
    output: &mut Output,
    done: &str,
    mut progress: watch::Receiver<BackupProgress>,
    work: impl Future<Output = Result<T>>,
) -> std::result::Result<T, Failure> {
    tokio::pin!(work);
    loop {
        tokio::select! {
            biased;
            result = &mut work => {
                output.clear_progress();
                return Ok(result?);
            }
            Ok(()) = progress.changed() => {
                let BackupProgress { documents, of_documents, .. } = *progress.borrow_and_update();
                let text = format!("{done} {documents} of {}", counted(of_documents, "documents"));
                output.detail(&text);
                output.progress(&text);
            }
        }
    }
}

/// Where a trial restores. Only what it has created is deleted at the end.
struct Scratch {
    /// A directory with a random name, within the one that the user has named.
    own: PathBuf,
    /// The directory of the user, if it did not exist.
    created: Option<PathBuf>,
}

impl Scratch {
    /// Checks that a directory does not exist yet or is empty.
    fn within(directory: &str) -> std::result::Result<Scratch, Failure> {
        if psdb::internal::backup::is_s3_url(Path::new(directory)) {
            return Err(Failure::usage("'in' needs a directory of this machine"));
        }
        let is_new = match fs::read_dir(directory).map(|mut entries| entries.next()) {
            Ok(None) => false,
            Ok(Some(_)) => {
                let reason = format!("{directory} is not empty; 'in' needs a new directory");
                return Err(Failure::usage(reason));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => true,
            Err(error) => return Err(Failure::file("read", directory, error)),
        };
        let named = absolute(directory)?;
        let own = named.join(format!("psdb-trial-{:016x}", Env::real().random_u64()));
        Ok(Scratch { own, created: is_new.then_some(named) })
    }

    fn delete(self) -> std::result::Result<(), Failure> {
        match fs::remove_dir_all(&self.own) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(Failure::file("delete", &self.own.display().to_string(), error));
            }
            _ => {}
        }
        // It stays if another program has put a file there.
        let _not_empty = self.created.map(fs::remove_dir);
        Ok(())
    }
}

fn millis(duration: Duration) -> Json {
    (duration.as_millis() as u64).into()
}

fn time(duration: Duration) -> String {
    if duration < Duration::from_secs(1) {
        format!("{} ms", duration.as_millis())
    } else {
        format!("{:.1} s", duration.as_secs_f64())
    }
}
