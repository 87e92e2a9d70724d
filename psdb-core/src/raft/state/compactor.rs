//! Compacts page files: returns the disk space of deleted data to the system, while the group
//! works.
//!
//! A page file does not shrink by itself: its free pages are used for the next writes to it. When
//! more than half of a file is free, the compactor frees the rest of dropped trees and then moves
//! pages (`storage::store::compact`). Each step locks the replica for itself, so entries wait for
//! one step at most. While the disk is so full that writes are refused, a sixteenth of free pages
//! is enough to begin. The same holds for a small file when the only replica of a group is closed.
//!
//! Invariant: a compaction changes only where pages are. So each replica compacts its file at any
//! time, and the states of all replicas stay equal.
//!
//! **See also:** `retention`, which frees the old segments of the log.

use std::time::Duration;

use super::applier::Applier;
use super::state_machine::StateError;
use crate::env::Env;
use crate::raft::engine::Raft;
use crate::storage::store::Cut;
use crate::storage::{StorageError, Store};

/// A file is compacted when one page in two is free.
pub(crate) const ONE_HALF: u64 = 2;
/// While the disk is nearly full, one free page in 16 is enough.
pub(crate) const ONE_SIXTEENTH: u64 = 16;
/// How many pages one step frees, moves or cuts off. These are 256 KiB, and each page may have to
/// be read first.
const STEP_PAGES: usize = 32;
/// How long the compactor waits after a compaction, or after it found that readers still use
/// deleted pages. Also how often it checks a file to which nothing is written.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A file of more pages (256 MiB) is not compacted at its close, since that reads all of them.
const MAX_CLOSED_PAGES: u64 = 32_768;

/// Compacts the page file of a replica that is being closed, if that is quick and worth the work.
/// Both superblocks must have its last state.
pub(super) fn compact_closed(trees: &mut Store) -> Result<(), StorageError> {
    // A round also copies the branches above the pages that it moves. Some of the copies find no
    // free place before the new end, and the second round moves them.
    for _ in 0..2 {
        if trees.stats().pages > MAX_CLOSED_PAGES || !trees.is_roomy(ONE_SIXTEENTH) {
            break;
        }
        // This finds out which of the free pages readers still use.
        trees.begin_compaction()?;
        if trees.can_shrink(ONE_SIXTEENTH) {
            trees.compact(&trees.note())?;
        }
    }
    Ok(())
}

/// Compacts the group's page file whenever enough of it is free.
pub(crate) async fn compact_when_roomy(env: Env, applier: Applier, raft: Raft) {
    loop {
        while !applier.needs_compaction() {
            let _elapsed = env.timeout(CHECK_INTERVAL, applier.compaction_due()).await;
        }

        if let Err(error) = compact(&applier).await {
            applier.note_error(&error);
        }
        // This lets the log of the deleted data go.
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        env.sleep(CHECK_INTERVAL).await;
    }
}

/// Runs the steps of a compaction, as long as enough pages are free and the replica runs.
async fn compact(applier: &Applier) -> Result<(), StateError> {
    while applier.move_pages(|trees| trees.free_dropped(STEP_PAGES)).await? == Some(true) {}

    let one_in = if applier.is_disk_full() { ONE_SIXTEENTH } else { ONE_HALF };
    if applier.move_pages(move |trees| Ok(trees.is_roomy(one_in))).await? != Some(true) {
        return Ok(());
    }

    // Checkpoints make freed pages usable. Then move pages from the end of the file to free places.
    applier.checkpoint_again(2).await?;
    let begin = move |trees: &mut Store| Ok((trees.begin_compaction()?, trees.can_shrink(one_in)));
    let Some((mut walk, true)) = applier.move_pages(begin).await? else { return Ok(()) };
    loop {
        let step = move |trees: &mut Store| Ok((trees.move_some(&mut walk, STEP_PAGES)?, walk));
        match applier.move_pages(step).await? {
            Some((true, rest)) => walk = rest,
            Some((false, _)) => break,
            None => return Ok(()),
        }
    }

    // After more checkpoints the end of the file is free, and can be cut off.
    applier.checkpoint_again(3).await?;
    let cut = || applier.move_pages_then(|trees| trees.begin_cut(STEP_PAGES), Cut::finish);
    while cut().await? == Some(true) {}
    applier.checkpoint_again(1).await
}
