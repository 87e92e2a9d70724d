//! The call that removes old backups of a directory. It needs no cluster.
//!
//! **See also:** `backup/prune.rs`, which does the work.

use std::future::{Future, IntoFuture};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use crate::backup::{self, PrunedBackups, Retention};
use crate::env::{Disk, EncryptionKey, Env, RealDisk};
use crate::types::Result;

/// Backups that are about to be pruned; await it.
#[must_use = "backups are pruned when this is awaited"]
pub struct PruneBackups {
    directory: PathBuf,
    retention: Retention,
    disk: Arc<dyn Disk>,
    key: Option<EncryptionKey>,
    env: Option<Env>,
}

impl Cluster {
    /// Removes old backups of a directory permanently, with the files that only they use.
    ///
    /// [`PruneBackups::keep`] and [`PruneBackups::older_than`] say which; with both, a backup is
    /// removed if both allow it. The newest backup always stays, and is read completely first. The
    /// newest one that is not partial stays too, and so does one that is being restored. After a
    /// crash, each backup that is left can be restored, and the next call frees the rest.
    ///
    /// # Errors
    ///
    /// Awaiting it returns [`crate::Error::InvalidRequest`] without a number or an age, or when the
    /// directory has no backup, [`crate::Error::DirectoryInUse`] while a backup is written to it,
    /// [`crate::Error::Corrupt`] when the newest backup is damaged, [`crate::Error::Storage`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    ///
    /// # let directory = tempfile::tempdir()?;
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// for _ in 0..3 {
    ///     cluster.client().backup_to(&directory).await?;
    /// }
    /// let pruned = Cluster::prune_backups(&directory).keep(2).await?;
    /// assert_eq!((pruned.removed, pruned.kept), (vec![1], vec![2, 3]));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prune_backups(directory: impl AsRef<Path>) -> PruneBackups {
        PruneBackups {
            directory: directory.as_ref().to_owned(),
            retention: Retention::default(),
            disk: Arc::new(RealDisk::new()),
            key: None,
            env: None,
        }
    }
}

impl PruneBackups {
    /// Sets the key of encrypted backups.
    pub fn key(mut self, key: EncryptionKey) -> PruneBackups {
        self.key = Some(key);
        self
    }

    /// Keeps this many of the newest backups, at least 1.
    pub fn keep(mut self, count: u64) -> PruneBackups {
        self.retention.count = Some(count);
        self
    }

    /// Removes only backups that began longer ago than this, by the clock of this machine.
    pub fn older_than(mut self, age: Duration) -> PruneBackups {
        self.retention.age = Some(age);
        self
    }

    /// Prunes on another disk, such as the one that `psdb::backup_disk` returns for S3.
    pub fn on_disk(mut self, disk: Arc<dyn Disk>) -> PruneBackups {
        self.disk = disk;
        self
    }
}

impl PruneBackups {
    /// Uses another clock and another disk, such as simulated ones in a test.
    pub fn within(mut self, env: Env, disk: Arc<dyn Disk>) -> PruneBackups {
        (self.env, self.disk) = (Some(env), disk);
        self
    }
}

impl IntoFuture for PruneBackups {
    type Output = Result<PrunedBackups>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let PruneBackups { directory, retention, disk, key, env } = self;
        Box::pin(async move {
            let env = env.unwrap_or_else(Env::real);
            let now = env.now();
            let prune = move || {
                let disk = backup::unlock(&disk, &directory, key.as_ref())?;
                backup::prune(&*disk, &directory, retention, now)
            };
            env.blocking(prune).await
        })
    }
}
