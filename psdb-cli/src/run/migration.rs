//! `migrate`: moves databases to another cluster while they are in use, and shows or undoes that.
//!
//! **See also:** `psdb::client::Migration`, which does the work.

use psdb::ConnectOptions;
use psdb::client::{BackupProgress, Migration, MigrationInfo, MigrationSummary};
use tokio::sync::watch;

use super::backup::show;
use super::{Done, Runner};
use crate::command::{Migrate, MigrationTarget};
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::{bytes, elapsed, plural, table};
use crate::settings::security::Security;

const LEFT_BEHIND: &str = "note: users, locks, idempotency keys, and the history and tokens of \
                           feeds do not move; create the users in the target";
const OF_TARGET: &str =
    "that is the target, which has its own options, such as ca=FILE and user=NAME";
const INTERRUPTED: &str = "'migrate' shows the state; the same command continues from there";

impl Runner {
    pub(super) async fn migrate(&mut self, migrate: Migrate) -> Done {
        match migrate {
            Migrate::Show => self.show_migrations().await,
            Migrate::Copy(target) => self.copy_or_switch(target, false).await,
            Migrate::Switch { target, .. } => self.copy_or_switch(target, true).await,
            Migrate::Undo { target, .. } => {
                let names = self.migration(target).await?.undo().await.map_err(resumable)?;
                self.undone(&names, "the target has no copy of them")
            }
            Migrate::ForceUndo { databases, .. } => {
                let names = self.client().force_undo_migration(&databases).await;
                self.undone(&names.map_err(resumable)?, "delete their copies in the target")
            }
        }
    }

    /// Connects to the target.
    async fn migration(&self, target: MigrationTarget) -> Result<Migration, Failure> {
        let source = self.client();
        let mut options =
            ConnectOptions { connect_timeout: source.timeout(), ..Default::default() };
        options.client.timeout = source.timeout();
        let connector = Security::of_target(*target.security).connector(&target.url).await?;
        let connected = connector.options(options).connect().await.map_err(|error| {
            Failure::Database { error, lambda: None, hint: Some(OF_TARGET), is_write: false }
        })?;
        let mut migration =
            source.migration_to(&connected, &target.url).databases(target.databases);
        if target.plain_text {
            migration = migration.plain_text();
        }
        Ok(target.shards.into_iter().fold(migration, Migration::shards))
    }

    async fn copy_or_switch(&mut self, target: MigrationTarget, switches: bool) -> Done {
        let url = target.url.clone();
        let (report, progress) = watch::channel(BackupProgress::default());
        let migration = self.migration(target).await?.on_progress(move |now| {
            report.send_replace(now);
        });
        let work = async { Ok(if switches { migration.switch() } else { migration.copy() }.await) };
        let done = show(&mut self.output, "copied", progress, work).await?.map_err(resumable)?;
        self.note_what_stays(&done);

        let verified = format!(
            "{}, {}, {}, verified by digests",
            plural(done.databases.len() as u64, "databases"),
            plural(done.documents, "documents"),
            bytes(done.bytes)
        );
        let text = if switches {
            let pause = elapsed(done.pause);
            format!("Switched to {url} after a pause of {pause}: {verified}. Connect there now")
        } else {
            format!("The copy at {url} has caught up: {verified}. 'migrate switch' switches to it")
        };
        let fields = vec![
            ("target", Json::text(&url)),
            ("switched", Json::Bool(switches)),
            ("databases", names(&done.databases)),
            ("staying", names(&done.staying)),
            ("documents", done.documents.into()),
            ("bytes", done.bytes.into()),
            ("pause_ms", (done.pause.as_millis() as u64).into()),
            ("took_ms", (done.took.as_millis() as u64).into()),
        ];
        self.output.answer("migrate", &text, fields)
    }

    fn note_what_stays(&mut self, done: &MigrationSummary) {
        self.output.note(LEFT_BEHIND);
        if !done.staying.is_empty() {
            self.output
                .note(&format!("note: these databases stay here: {}", done.staying.join(", ")));
        }
    }

    fn undone(&mut self, databases: &[String], advice: &str) -> Done {
        let text = format!("The migration of {} is undone; {advice}", databases.join(", "));
        self.output.answer("migrate", &text, vec![("databases", names(databases))])
    }

    async fn show_migrations(&mut self) -> Done {
        let all = self.client().migrations().await?;
        let row = |it: &MigrationInfo| {
            let target = it.target.clone().unwrap_or_default();
            vec![it.database.clone(), it.phase.as_str().to_owned(), target]
        };
        let text = match &all[..] {
            [] => "No database is in a migration".to_owned(),
            all => {
                table(&["DATABASE", "PHASE", "TARGET"], &all.iter().map(row).collect::<Vec<_>>())
            }
        };
        let object = |it: &MigrationInfo| {
            Json::Object(vec![
                ("database", Json::text(&it.database)),
                ("phase", Json::text(it.phase.as_str())),
                ("target", it.target.as_ref().map_or(Json::Null, Json::text)),
            ])
        };
        let fields = vec![("migrations", Json::List(all.iter().map(object).collect()))];
        self.output.answer("migrate", &text, fields)
    }
}

fn names(databases: &[String]) -> Json {
    Json::List(databases.iter().map(Json::text).collect())
}

/// Says of a failure in the middle how to go on.
fn resumable(error: psdb::Error) -> Failure {
    let is_partly_done = error.is_retryable() || error.outcome() == psdb::Outcome::Unknown;
    let hint = is_partly_done.then_some(INTERRUPTED);
    Failure::Database { error, lambda: None, hint, is_write: true }
}
