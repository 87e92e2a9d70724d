//! Keeps the directory of a log locked while any work on its page files is under way.

use crate::env::Disk;
use crate::env::lock::Mutex;
use crate::env::lock::rank;
use crate::storage::StorageError;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// Keeps other owners away from the page files. Clones share one lock.
#[derive(Clone)]
pub(crate) struct HomeLock(Arc<Mutex<LockState, rank::HomeLock>>);

struct LockState {
    /// Shared by all work on page files; `None` after closing, when no work may begin.
    open: Option<Arc<OpenDirectory>>,
    /// The lock of the directory. It is held until the last work has ended.
    directory: Option<Arc<dyn Send + Sync>>,
}

struct OpenDirectory {
    _directory: Arc<dyn Send + Sync>,
    /// Dropped when the last work has ended.
    ended: watch::Sender<()>,
}

impl HomeLock {
    pub(crate) fn new(directory: Box<dyn Send + Sync>) -> HomeLock {
        let directory: Arc<dyn Send + Sync> = directory.into();
        let held = OpenDirectory { _directory: directory.clone(), ended: watch::channel(()).0 };
        let state = LockState { open: Some(Arc::new(held)), directory: Some(directory) };
        HomeLock(Arc::new(Mutex::new(state)))
    }

    /// Keeps other owners away from the page files until the result is dropped.
    pub(crate) fn hold(&self) -> Result<Arc<dyn Send + Sync>, StorageError> {
        match &self.0.lock().open {
            Some(held) => Ok(held.clone()),
            None => Err(StorageError::Closed),
        }
    }

    /// Refuses new work from now on. The returned future waits for the work that is under way.
    pub(crate) fn close(&self) -> impl Future<Output = ()> + use<> {
        let held = self.0.lock().open.take();
        let ended = held.map(|held| held.ended.subscribe());
        async move {
            if let Some(mut ended) = ended {
                // Nothing is ever sent. This returns when the sender is dropped.
                let _gone = ended.changed().await;
            }
        }
    }

    /// Takes the lock again if it was removed, with or without the directory `groups`. This blocks.
    pub(crate) fn renew(&self, disk: &dyn Disk, groups: &Path) {
        let Ok(_held) = self.hold() else { return };
        match disk.renew_lock(&groups.join("lock")) {
            Ok(None) => {}
            Ok(Some(lock)) => {
                let lost = self.0.lock().directory.replace(lock.into());
                drop(lost);
            }
            Err(error) => tracing::debug!(%error, "could not lock the page files again"),
        }
    }

    /// Releases the directory for its next owner. It is free when no work is under way.
    pub(crate) fn release(&self) {
        let directory = self.0.lock().directory.take();
        drop(directory);
    }
}

impl std::fmt::Debug for HomeLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HomeLock").field("open", &self.0.lock().open.is_some()).finish()
    }
}
