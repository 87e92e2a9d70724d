//! Checks a replica's page file, and replaces it with a repaired copy or a received snapshot.

use super::{Applier, ApplierCore, index_of};
use crate::raft::engine::SnapshotMeta;
use crate::raft::engine::snapshot_file::{SnapshotBody, Temporary};
use crate::raft::state::replica::{NEW_FILE, ReplicaState};
use crate::raft::state::state_machine::StateError;
use crate::storage::store::ScrubPosition;
use crate::storage::{self, StorageError, Wal, fits_above_floor};

impl Applier {
    /// Takes one step of a scrub on the last checkpoint; see [`storage::Snapshot::scrub`].
    pub(crate) async fn scrub(
        &self,
        from: ScrubPosition,
        pages: u64,
    ) -> Result<(u64, Option<ScrubPosition>), StorageError> {
        let Some((_, trees)) = self.last_checkpoint() else { return Ok((0, None)) };
        let shared = self.0.clone();
        let work = move || shared.begin_file_use().and_then(|_use| trees.scrub(&from, pages));
        self.0.place.env.blocking(work).await
    }

    /// Reads the superblocks and their lists, between two checkpoints.
    pub(crate) async fn scrub_header(&self) -> Result<(), StorageError> {
        let _turn = self.0.checkpoint_turn.lock().await;
        let Some((_, trees)) = self.last_checkpoint() else { return Ok(()) };
        let shared = self.0.clone();
        let work = move || shared.begin_file_use().and_then(|_use| trees.scrub_header());
        self.0.place.env.blocking(work).await
    }

    /// Returns whether the page file was deleted while this replica has it open.
    pub(crate) async fn look_for_deletion(&self) -> bool {
        let shared = self.0.clone();
        self.0.place.env.blocking(move || shared.look_for_deletion()).await
    }

    /// Waits until some look has found the page file deleted.
    pub(crate) async fn until_file_is_missed(&self) {
        self.0.file_missed.notified().await;
    }

    /// Writes a deleted page file again, from the one that is still open.
    pub(crate) async fn restore_file(&self) -> Result<(), StateError> {
        let _hold = self.hold_log();
        if self.last_checkpoint().is_none() {
            self.checkpoint_again(1).await?;
        }
        let shared = self.0.clone();
        let (copy, _file) = self.0.place.env.blocking(move || shared.copy("restoring")).await?;
        self.replace(copy).await
    }

    /// Applies this replica's log to a state from another replica, and then replaces the page file
    /// and the state with it. The engine must have passed the last entry of `new`. It sees nothing
    /// of this, because the new state ends at the entry that it has passed last.
    pub(crate) async fn replace(&self, mut new: ReplicaState) -> Result<(), StateError> {
        let env = &self.0.place.env;

        // Most entries are applied while the engine goes on, and only the last ones while it waits.
        let passed = *self.0.passed.lock().await;
        new = self.catch_up(new, passed).await?;
        let passed = self.0.passed.clone().lock_owned().await;
        new = self.catch_up(new, *passed).await?;

        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let work = move || {
            let _turns = (passed, turn);
            let _file_use = shared.begin_file_use()?;
            shared.switch_to(new)
        };
        env.blocking(work).await
    }
}

impl ApplierCore {
    /// Returns whether the page file was deleted, and then wakes its repair. If the log is gone
    /// too, the node is being deleted on purpose, and nothing may be written again.
    pub(super) fn look_for_deletion(&self) -> bool {
        let (disk, place) = (self.place.env.disk(), &self.place);
        if !Wal::exists(&**disk, &place.dir.with_file_name("wal")).unwrap_or(false) {
            return false;
        }
        self.home_lock.renew(&**disk, &place.dir);
        // In this order, the renaming of a new file does not look like a deletion.
        let is_deleted = !disk.exists(&place.part(NEW_FILE)) && !disk.exists(&place.path());
        if is_deleted {
            self.file_missed.notify_one();
        }
        is_deleted
    }

    /// Copies the last checkpoint into a new page file, which is removed unless it gets its name.
    pub(super) fn copy(&self, ending: &str) -> Result<(ReplicaState, Temporary), StateError> {
        let _file_use = self.begin_file_use()?;
        let (_, trees) = self.last_checkpoint.lock().clone().ok_or(StorageError::Closed)?;
        let disk = self.place.env.disk().clone();
        if !fits_above_floor(&*disk, &self.place.dir, trees.file_bytes()) {
            let reason = "this disk has no room for the copy".to_owned();
            return Err(StorageError::Refused { reason }.into());
        }
        let file = Temporary { disk, path: self.place.part(ending) };
        Ok((ReplicaState::copy(self.kind, (&self.place, ending), &trees)?, file))
    }

    /// Replaces the state with a snapshot that came from another replica.
    pub(super) fn install(
        &self,
        meta: &SnapshotMeta,
        body: &SnapshotBody,
    ) -> Result<(), StateError> {
        let _guard = self.panic_guard.guard();
        let SnapshotBody::Received(received) = body else {
            let reason = "a replica cannot install its own snapshot".to_owned();
            return Err(StorageError::Refused { reason }.into());
        };
        let _file_use = self.begin_file_use()?;

        // Make the new page file, and remove the received one.
        let replica = ReplicaState::load(self.kind, (&self.place, "installing"), meta, received)?;
        let disk = self.place.env.disk();
        if let Err(error) = disk.remove(&received.path) {
            tracing::debug!(%error, "could not remove an installed snapshot; a restart will");
        }

        self.switch_to(replica)?;
        self.snapshots.send_replace(index_of(meta.last_log_id));
        Ok(())
    }

    /// Replaces the page file, and then the state in memory. The caller has the turn.
    fn switch_to(&self, mut replica: ReplicaState) -> Result<(), StateError> {
        replica.publish()?;
        replica.trees().leave_surplus();
        replica.trees().grow_into(&self.file_room);

        let opened_at = replica.opened_at();
        let purgeable = replica.purgeable_up_to()?;
        let checkpointed = replica.checkpointed()?;
        let former = std::mem::replace(&mut *self.last_checkpoint.lock(), opened_at);
        drop(former);
        let old = self.change(|present| {
            self.integrity.begin_file(replica.trees());
            std::mem::replace(present, replica)
        });
        self.numbers.set_checkpointed(checkpointed);
        if let Some(Err(error)) = old.draft.map(storage::Draft::discard) {
            tracing::debug!(%error, "could not remove a page file; a restart will");
        }
        self.log.allow_purge(purgeable)?;
        Ok(())
    }
}
