//! Backups of a cluster in this process, and the trial restore that verifies a backup.
//!
//! **See also:** `client::backup::save` and `client::backup::restore`, which also work over a
//! network.

use std::future::{Future, IntoFuture};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use crate::backup::{self, Manifest, SavedBackup};
use crate::client::{Backup, BackupProgress, Restore};
use crate::env::{Disk, EncryptionKey, Env, RealDisk, TemporaryDirectory};
use crate::protocol::SkippedDocuments;
use crate::types::{Error, Result, Timestamp};

/// The largest backup that a trial restores into memory: that needs many times its bytes.
const IN_MEMORY_BYTES: u64 = 4 << 20;
/// The page cache of a trial restore into a directory.
const CACHE_BYTES: u64 = 64 << 20;

/// A backup that is about to be verified; await it.
#[must_use = "a backup is verified when this is awaited"]
pub struct VerifyBackup {
    directory: PathBuf,
    disk: Arc<dyn Disk>,
    key: Option<EncryptionKey>,
    number: Option<u64>,
    scratch: Option<PathBuf>,
    checks: Vec<(String, String)>,
    report: Option<Box<dyn Fn(BackupProgress) + Send + Sync>>,
}

/// A backup that can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedBackup {
    /// Its number in the directory.
    pub number: u64,
    /// Whether it is partial: it has all databases, but its user was not allowed to save the users.
    pub is_partial: bool,
    /// When it was begun.
    pub began_at: Timestamp,
    /// Each shard is as it was at one moment. All these moments are within this time.
    pub spread: Duration,
    /// The names of its databases, and how many documents each has.
    pub databases: Vec<(String, u64)>,
    /// How many bytes the documents have in encoded form.
    pub bytes: u64,
    /// How long the restore took.
    pub restored_in: Duration,
    /// The checks that some documents have failed.
    pub failed_checks: Vec<FailedCheck>,
}

/// A check that does not hold for all documents of its database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCheck {
    /// The database.
    pub database: String,
    /// The lambda.
    pub lambda: String,
    /// How many documents it does not match.
    pub documents: u64,
    /// Those of them for which it raised an exception.
    pub skipped: SkippedDocuments,
}

impl Cluster {
    /// Writes a backup of all databases to a directory, while the cluster serves. See
    /// [`crate::Client::backup_to`]. ([`Cluster::backup`] copies a simulated disk.)
    ///
    /// Prefer [`crate::Client::backup_to`], which works for every cluster.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    ///
    /// # let directory = tempfile::tempdir()?;
    /// # let directory = directory.path().join("backup");
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let notes = cluster.client().create_database("notes").await?;
    /// let note = notes.insert_one(&serde_json::json!({"text": "kept"})).await?;
    /// cluster.backup_to(&directory).await?;
    ///
    /// let restored = Cluster::memory().await?;
    /// restored.restore_from(&directory).await?;
    /// assert!(restored.client().database("notes").get(&note.id).await?.is_some());
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn backup_to(&self, directory: impl AsRef<Path>) -> Backup {
        self.client().backup_to(directory)
    }

    /// Restores the newest backup of a directory. See [`crate::Client::restore_from`].
    ///
    /// Prefer that method, which works for every cluster.
    pub fn restore_from(&self, directory: impl AsRef<Path>) -> Restore {
        self.client().restore_from(directory)
    }

    /// Verifies the newest backup of a directory: reads every byte of it, restores it into a new
    /// database of this process, and compares counts and digests of the documents. None of them
    /// expires there. A backup of more than 4 MiB is restored into a temporary directory, unless
    /// [`VerifyBackup::restore_in`] names one.
    ///
    /// # Errors
    ///
    /// Awaiting it returns [`Error::Corrupt`] with the first damaged place, and the errors of
    /// [`crate::Client::restore_from`].
    pub fn verify_backup(directory: impl AsRef<Path>) -> VerifyBackup {
        VerifyBackup {
            directory: directory.as_ref().to_owned(),
            disk: Arc::new(RealDisk::new()),
            key: None,
            number: None,
            scratch: None,
            checks: Vec::new(),
            report: None,
        }
    }
}

impl IntoFuture for VerifyBackup {
    type Output = Result<VerifiedBackup>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl VerifyBackup {
    /// Sets the key of an encrypted backup. The directory of the trial gets it too.
    pub fn key(mut self, key: EncryptionKey) -> VerifyBackup {
        self.key = Some(key);
        self
    }

    /// Verifies the backup with this number, instead of the newest one.
    pub fn number(mut self, number: u64) -> VerifyBackup {
        self.number = Some(number);
        self
    }

    /// Restores into an embedded database in this new directory. The caller deletes it afterwards.
    pub fn restore_in(mut self, scratch: impl AsRef<Path>) -> VerifyBackup {
        self.scratch = Some(scratch.as_ref().to_owned());
        self
    }

    /// Also checks that `lambda` matches every document of a database.
    pub fn check(mut self, database: &str, lambda: &str) -> VerifyBackup {
        self.checks.push((database.into(), lambda.into()));
        self
    }

    /// Reads from another disk, such as the one that `psdb::backup_disk` returns for S3.
    pub fn on_disk(mut self, disk: Arc<dyn Disk>) -> VerifyBackup {
        self.disk = disk;
        self
    }

    /// Calls `report` now and then with the progress of the restore.
    pub fn on_progress(
        mut self,
        report: impl Fn(BackupProgress) + Send + Sync + 'static,
    ) -> VerifyBackup {
        self.report = Some(Box::new(report));
        self
    }

    async fn run(mut self) -> Result<VerifiedBackup> {
        let env = self.key.iter().cloned().fold(Env::real(), Env::with_key);
        let (disk, path, number) = (self.disk.clone(), self.directory.clone(), self.number);
        let key = self.key.clone();
        let read = move || {
            let disk = backup::unlock(&disk, &path, key.as_ref())?;
            let (SavedBackup { manifest, .. }, held) = backup::hold(&*disk, &path, number)?;
            backup::check_files(&*disk, &path, &manifest)?;
            Ok::<_, Error>((manifest, held))
        };
        let (manifest, _held) = env.blocking(read).await?;

        let needs_directory = self.scratch.is_none() && manifest.bytes() > IN_MEMORY_BYTES;
        let temporary = needs_directory.then(|| TemporaryDirectory::create(&env)).transpose()?;
        let directory =
            self.scratch.as_deref().or(temporary.as_ref().map(TemporaryDirectory::path));
        let cluster = match directory {
            Some(directory) => Cluster::open_with_cache(env, directory, CACHE_BYTES).await?,
            None => Cluster::memory().await?,
        };
        let restored = self.restore(&cluster, &manifest).await;
        let closed = cluster.close().await;
        let verified = restored?;
        closed.map(|()| verified)
    }

    async fn restore(&mut self, cluster: &Cluster, manifest: &Manifest) -> Result<VerifiedBackup> {
        let mut restore = cluster.restore_from(&self.directory).number(manifest.number);
        // The trial is in memory, or has the key of the backup.
        restore = restore.on_disk(self.disk.clone()).without_expiry().plain_text();
        restore = self.key.iter().cloned().fold(restore, Restore::key);
        if let Some(report) = self.report.take() {
            restore = restore.on_progress(report);
        }
        let restored = restore.await?;

        let mut failed_checks = Vec::new();
        for (name, lambda) in &self.checks {
            let database = cluster.client().database(name);
            database.set_deny_full_scan(false).await?;
            let matching = database.skip_errors().count(lambda.clone()).await?;
            let documents = database.count_all().await?.count - matching.count;
            if documents > 0 {
                failed_checks.push(FailedCheck {
                    database: name.clone(),
                    lambda: lambda.clone(),
                    documents,
                    skipped: matching.skipped,
                });
            }
        }

        let count = |saved: &backup::SavedDatabase| (saved.name.clone(), saved.totals.documents);
        Ok(VerifiedBackup {
            number: manifest.number,
            is_partial: restored.is_partial,
            began_at: manifest.began_at,
            spread: manifest.spread,
            databases: manifest.databases.iter().map(count).collect(),
            bytes: manifest.bytes(),
            restored_in: restored.took,
            failed_checks,
        })
    }
}
