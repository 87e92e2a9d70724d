//! Finishes the rotation of a key: encrypts all pages and entries of a node with its newest key.
//!
//! ```text
//! adopt the key ─► each replica rewrites its old pages ─► the log copies its entries ─► settled
//! ```
//! A task looks for a new key now and then. `compact` does the same at once, and waits for it.
//! That task also repairs a damaged copy of the keys.
//!
//! Invariant: old keys still decrypt. So a round may end at any step, and the next one repeats it.
//!
//! **See also:** `storage::data_keys` for the files of the keys.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex as Turn, watch};

use super::LogHome;
use crate::env::encryption::Keyring;
use crate::env::{EncryptionKey, Env};
use crate::raft::engine::snapshot_file::groups_in;
use crate::raft::state::compactor::Compactor;
use crate::raft::state::home_lock::HomeLock;
use crate::sorted::SortedMap;
use crate::storage::{DataKeys, StorageError, Wal};
use crate::types::GroupId;

/// How often a node looks for a new key.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause between rounds that cannot finish.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The rotation of one encrypted directory.
#[derive(Debug)]
pub(crate) struct KeyRotation {
    env: Env,
    dir: PathBuf,
    key: EncryptionKey,
    keyring: Arc<Keyring>,
    wal: Wal,
    lock: HomeLock,
    /// Held during a round.
    turn: Turn<()>,
    replicas: watch::Sender<SortedMap<GroupId, ReplicaKey>>,
}

/// The key of a running replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaKey {
    Unknown,
    /// A round waits until it has rewritten its pages.
    Due,
    /// All its pages have this one.
    Known(u32),
}

/// Takes a replica out of the rounds when its task ends.
struct Membership<'a>(&'a KeyRotation, GroupId);

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        self.0.replicas.send_modify(|replicas| _ = replicas.remove(&self.1));
    }
}

impl LogHome {
    /// Returns the rotation of an encrypted node, and starts its task unless that runs.
    pub(crate) fn key_rotation(&self) -> Option<Arc<KeyRotation>> {
        let (key, keyring) = self.env.key().zip(self.env.disk().keyring())?;
        let dir = self.groups.parent()?;
        let (rotation, _task) = self.key_rotation.get_or_init(|| {
            let rotation = Arc::new(KeyRotation {
                env: self.env.clone(),
                dir: dir.to_owned(),
                key: key.clone(),
                keyring: keyring.clone(),
                wal: self.wal.clone(),
                lock: self.lock(),
                turn: Turn::default(),
                replicas: watch::Sender::default(),
            });
            (rotation.clone(), self.env.spawn(rotation.run()))
        });
        Some(rotation.clone())
    }
}

impl KeyRotation {
    /// Rewrites the pages of a replica whenever a round asks for that. Never returns.
    pub(in crate::raft) async fn serve(self: Arc<Self>, group: GroupId, compactor: Compactor) {
        let report = |key| self.replicas.send_modify(|replicas| _ = replicas.insert(group, key));
        let _membership = Membership(&self, group);
        report(ReplicaKey::Unknown);
        loop {
            // The task of an earlier replica of this group may have ended after this one began.
            if self.until(group, |key| matches!(key, None | Some(ReplicaKey::Due))).await.is_none()
            {
                report(ReplicaKey::Unknown);
                continue;
            }
            let known = ReplicaKey::Known(self.keyring.current());
            report(if compactor.renew_key().await { known } else { ReplicaKey::Unknown });
        }
    }

    /// Takes one round. Returns whether all data have the newest key. They do not while the disk is
    /// too full, or a replica is damaged or does not run.
    pub(crate) async fn finish(self: &Arc<Self>) -> Result<bool, StorageError> {
        let _turn = self.turn.lock().await;
        if self.with_files(|own, files| files.is_settled(&own.keyring)).await? {
            return Ok(true);
        }
        self.with_files(|own, files| files.adopt(&own.key, &own.keyring)).await?;

        let wanted = ReplicaKey::Known(self.keyring.current());
        let mut groups =
            self.with_files(|own, _| groups_in(&**own.env.disk(), &own.dir.join("groups"))).await?;
        // The file of a new replica has no name yet.
        groups.extend(self.replicas.borrow().keys());
        let mut is_complete = true;
        for group in groups {
            self.replicas.send_modify(|replicas| {
                if let Some(key) = replicas.get_mut(&group).filter(|key| **key != wanted) {
                    *key = ReplicaKey::Due;
                }
            });
            is_complete &=
                self.until(group, |key| key != Some(ReplicaKey::Due)).await == Some(wanted);
        }
        if !is_complete || !self.wal.rewrite().await? {
            return Ok(false);
        }

        self.with_files(|own, files| files.settle(&own.keyring)).await?;
        let (dir, key) = (self.dir.display(), self.keyring.current());
        tracing::info!(%dir, key, "all data are encrypted with the new data key");
        Ok(true)
    }

    async fn run(self: Arc<Self>) {
        let mut pause = CHECK_INTERVAL;
        loop {
            // A round reports keys that cannot be read, and the next look repeats a failed write.
            let _repaired = self.with_files(|_, files| files.repair()).await;

            let longer = LONGEST_PAUSE.min(2 * pause);
            pause = match self.finish().await {
                Ok(true) => CHECK_INTERVAL,
                Ok(false) => longer,
                Err(StorageError::Closed) => return,
                Err(error) => {
                    tracing::warn!(%error, "the data keys cannot be read again, or not be rotated");
                    longer
                }
            };
            self.env.sleep(pause).await;
        }
    }

    /// Waits until the key of a group fulfils a condition, and returns it.
    async fn until(
        &self,
        group: GroupId,
        condition: fn(Option<ReplicaKey>) -> bool,
    ) -> Option<ReplicaKey> {
        let mut replicas = self.replicas.subscribe();
        let replicas = replicas.wait_for(|all| condition(all.get(&group).copied())).await.ok()?;
        replicas.get(&group).copied()
    }

    async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: fn(&KeyRotation, DataKeys<'_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let own = self.clone();
        let held = move || {
            let _held = own.lock.hold()?;
            work(&own, DataKeys::of(&**own.env.disk(), &own.dir))
        };
        self.env.blocking(held).await
    }
}
