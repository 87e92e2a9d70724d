//! Writes checkpoints, also the last ones of a replica, and lets the log before them go.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::OptionFuture;
use tokio::sync::watch;

use super::{Applier, ApplierCore, index_of, public_error};
use crate::raft::engine::{LogId, SnapshotMeta};
use crate::raft::state::compactor::closing::{compact_closed, shrink_in_memory};
use crate::raft::state::pacer::Pacer;
use crate::raft::state::replica::{FrozenState, ReplicaState};
use crate::raft::state::state_machine::StateError;
use crate::storage::{self, StorageError};
use crate::types::{Error, LogIndex};

/// Freezes the trees for a checkpoint, if one is needed.
type Freeze = fn(&mut ReplicaState) -> Result<Option<FrozenState>, StateError>;

impl Applier {
    /// Returns how many entries have been applied since the last durable checkpoint.
    pub(crate) fn entries_since_checkpoint(&self) -> u64 {
        let checkpointed = self.0.numbers.checkpointed.load(Ordering::Relaxed);
        self.applied().0.saturating_sub(checkpointed)
    }

    /// Returns a watch of the last entry in the newest snapshot that the engine was given.
    pub(crate) fn snapshots(&self) -> watch::Receiver<LogIndex> {
        self.0.snapshots.subscribe()
    }

    /// Waits until a checkpoint is due because of its bytes.
    pub(crate) async fn checkpoint_due(&self) {
        self.0.checkpoint_due.notified().await;
    }

    /// Returns the last durable checkpoint.
    pub(crate) fn last_checkpoint(&self) -> Option<(SnapshotMeta, storage::Snapshot)> {
        self.0.last_checkpoint.lock().clone()
    }

    /// Keeps the log that is there now, until the result is dropped.
    pub(crate) fn hold_log(&self) -> Arc<()> {
        self.0.log_hold.clone()
    }

    /// Takes `times` checkpoints, even if nothing has changed.
    pub(crate) async fn checkpoint_again(&self, times: usize) -> Result<(), StateError> {
        for _ in 0..times {
            match self.checkpoint(ReplicaState::freeze_again, None).await {
                Err(StateError::Storage(StorageError::Closed)) => return Ok(()),
                done => done?,
            }
        }
        Ok(())
    }

    /// Ends this replica: nothing is applied any more. If `with_checkpoint` is set, the present
    /// state is made durable first. When this returns, there is no work on the page file.
    pub(crate) async fn close(&self, with_checkpoint: bool) -> Result<(), Error> {
        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let shared = self.0.clone();
        let work = move || {
            let _turn = turn;
            // The replica closes whatever the checkpoint returns, and also if it panics.
            let _closing = CloseOnDrop(&shared);
            if with_checkpoint { shared.last_checkpoints() } else { Ok(()) }
        };
        let result = self.0.place.env.blocking(work).await;
        result.map_err(|error| public_error(&self.0.place, &error))
    }

    /// Waits for its turn, then writes the checkpoint that `freeze` returns, if it returns one.
    pub(super) async fn checkpoint(
        &self,
        freeze: Freeze,
        pacer: Option<&Pacer>,
    ) -> Result<(), StateError> {
        let turn = self.0.checkpoint_turn.clone().lock_owned().await;
        let node_turn = OptionFuture::from(pacer.map(Pacer::checkpoint_turn)).await;
        let shared = self.0.clone();
        let work = move || {
            // If the caller gives up, the work goes on. So the work itself holds the turns.
            let _turns = (turn, node_turn);
            shared.checkpoint(freeze)
        };
        self.0.place.env.blocking(work).await
    }
}

/// When dropped, ends the applying of entries and waits for the work on the page file.
struct CloseOnDrop<'a>(&'a ApplierCore);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.change(ReplicaState::close);
        *self.0.is_closed.write() = true;
    }
}

impl ApplierCore {
    /// Writes the checkpoint that `freeze` returns, if it returns one. The caller has the turn.
    pub(super) fn checkpoint(&self, freeze: Freeze) -> Result<(), StateError> {
        let _guard = self.panic_guard.guard();
        let _file_use = self.begin_file_use()?;

        // Freeze the trees. Only this step stops entries from being applied.
        let Some(frozen) = self.change_slowly(freeze)? else {
            // Nothing has changed since the last checkpoint, or there is no disk space.
            return if self.file_room.is_denied() { self.mirror() } else { Ok(()) };
        };

        // Write the pages while entries are applied.
        let is_deleted = self.look_for_deletion();
        let before = self.numbers.checkpointed.load(Ordering::Relaxed);
        let entries = index_of(frozen.meta.last_log_id).0.saturating_sub(before);
        frozen.checkpoint.write_beside_log(entries)?;

        // A new replica's file gets its name only now that it has a durable checkpoint.
        let draft = self.change(|replica| replica.draft.take());
        if let Some(draft) = draft.filter(|_| !is_deleted) {
            draft.publish()?;
        }

        // From here on followers are sent this checkpoint.
        let former = self.last_checkpoint.lock().replace((frozen.meta, frozen.trees));
        drop(former);

        // The log before it may go, and the page file takes less new space.
        let (purgeable, checkpointed) = self.change(|replica| {
            replica.trees().release_room();
            (replica.purgeable_up_to(), replica.checkpointed())
        });
        self.numbers.set_checkpointed(checkpointed?);
        if is_deleted { Ok(()) } else { self.allow_purge(purgeable?) }
    }

    /// Gives up the older checkpoint, so that its log frees space for the next one. The caller has
    /// the turn.
    pub(super) fn mirror(&self) -> Result<(), StateError> {
        let mirror = self.change(|replica| replica.move_pages(|trees| Ok(trees.mirror())))?;
        let Some(mirror) = mirror.flatten() else { return Ok(()) };
        mirror.write()?;
        let purgeable = self.change(|replica| replica.purgeable_up_to())?;
        self.allow_purge(purgeable)
    }

    pub(super) fn allow_purge(&self, up_to: Option<LogId>) -> Result<(), StateError> {
        if Arc::strong_count(&self.log_hold) == 1 {
            self.log.allow_purge(up_to)?;
        }
        Ok(())
    }

    /// Makes the last state durable. If no other member may need entries, it is written to both
    /// superblocks, so that the whole log can go, and the page file is compacted. The caller
    /// has the turn.
    fn last_checkpoints(&self) -> Result<(), StateError> {
        let is_alone = self.replica.read().membership().nodes().count() == 1;
        let room = self.log.room();
        if is_alone && room.is_nearly_full() {
            // A program that only deletes and ends gives the compactor no time.
            let _file_use = self.begin_file_use()?;
            self.change(|replica| replica.move_pages(shrink_in_memory))?;
        }

        self.checkpoint(ReplicaState::freeze)?;
        if self.look_for_deletion() {
            let (mut copy, _file) = self.copy("closing")?;
            let _file_use = self.begin_file_use()?;
            return copy.publish();
        }
        if !is_alone {
            return Ok(());
        }
        self.checkpoint(ReplicaState::freeze)?;
        self.log.purge_all()?;

        // The pages of a snapshot could not be cut off.
        let last = self.last_checkpoint.lock().take();
        drop(last);
        let _file_use = self.begin_file_use()?;
        self.change(|replica| {
            // If a checkpoint was left out, the note of the file is not that of these trees.
            if replica.purgeable_up_to()? != replica.applied() {
                return Ok(());
            }
            replica.move_pages(|trees| compact_closed(trees, &self.place, room)).map(drop)
        })
    }
}
