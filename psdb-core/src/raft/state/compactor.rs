//! Compacts page files: returns the disk space of deleted data to the system, while the group
//! works.
//!
//! A page file does not shrink by itself: its free pages are used for the next writes to it. When
//! more than half of a file is free, the compactor frees the rest of dropped trees and then moves
//! pages (`storage::store::compact`). Each step locks the replica for itself, so entries wait for
//! one step at most. While the disk is so full that writes are refused, a sixteenth of free pages
//! is enough to begin, and so is twice the file's share of the reserve. A sixteenth is also enough
//! for a small file when the only replica of a group is closed.
//!
//! Invariant: a compaction changes only where pages are. So each replica compacts its file at any
//! time, and the states of all replicas stay equal.
//!
//! **See also:** `retention`, which frees the old segments of the log.

use std::time::Duration;

use super::applier::Applier;
use super::give_back::pages_in;
use super::state_machine::StateError;
use crate::env::Env;
use crate::raft::engine::Raft;
use crate::storage::store::Cut;
use crate::storage::{DiskRoom, StorageError, Store};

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
/// The shortest such wait while the disk is nearly full and entries are applied.
const URGENT_INTERVAL: Duration = Duration::from_millis(500);
/// About how many free pages a file needs for its checkpoints.
const WORKING_PAGES: u64 = 32;
/// A close reads at most this many pages (256 MiB) to free them, and as many to move them.
const MAX_CLOSED_PAGES: u64 = 32_768;

/// Frees dropped trees, and moves the pages for which the disk has no space to free places. Needs
/// no checkpoint. It is for a replica that is being closed.
pub(super) fn shrink_in_memory(trees: &mut Store) -> Result<(), StorageError> {
    trees.free_dropped(MAX_CLOSED_PAGES as usize)?;
    if !trees.secure_room() {
        let mut walk = trees.begin_compaction()?;
        trees.move_some(&mut walk, MAX_CLOSED_PAGES as usize)?;
    }
    Ok(())
}

/// Compacts the page file of a replica that is being closed, if that is quick and worth the work.
/// Both superblocks must have its last state.
pub(super) fn compact_closed(trees: &mut Store, room: DiskRoom) -> Result<(), StorageError> {
    // A round also copies the branches above the pages that it moves. Some of the copies find no
    // free place before the new end, and the second round moves them.
    for _ in 0..2 {
        let pages = trees.page_use();
        let is_worth = trees.is_roomy(ONE_SIXTEENTH) || is_hoarded(pages.free(), room);
        if pages.all - pages.free() > MAX_CLOSED_PAGES || !is_worth || !trees.secure_room() {
            break;
        }
        // This finds out which of the free pages readers still use.
        trees.take_back();
        let pages = trees.page_use();
        if trees.can_shrink(ONE_SIXTEENTH) || is_hoarded(pages.available + pages.retired, room) {
            trees.compact(&trees.note())?;
        }
    }
    Ok(())
}

/// Whether a nearly full disk needs this many free pages of one file back.
fn is_hoarded(free_pages: u64, room: DiskRoom) -> bool {
    room.is_nearly_full() && free_pages > 2 * pages_in(room.share_bytes()) + WORKING_PAGES
}

/// Compacts the group's page file whenever enough of it is free.
pub(crate) async fn compact_when_roomy(env: Env, applier: Applier, raft: Raft) {
    let is_due = || {
        let pages = applier.page_use();
        applier.needs_compaction()
            || is_hoarded(pages.free(), applier.room())
            || applier.waits_for_room() && pages.available > 0
    };
    loop {
        while !is_due() {
            let _elapsed = env.timeout(CHECK_INTERVAL, applier.compaction_due()).await;
        }

        let began = env.instant();
        let before = (applier.applied(), applier.page_use().all);
        if let Err(error) = compact(&applier).await {
            applier.note_error(&error);
        }
        // This lets the log of the deleted data go.
        if raft.checkpoint().await.is_err() {
            return;
        }

        // Writes may wait for the next compaction. But it gets at most half of the time, and it is
        // of no use before something has changed.
        let ended = env.instant();
        let pause = ended.elapsed_since(began).clamp(URGENT_INTERVAL, CHECK_INTERVAL);
        env.sleep(pause).await;
        while env.instant().elapsed_since(ended) < CHECK_INTERVAL {
            let has_changed = applier.applied() > before.0 || applier.page_use().all < before.1;
            if has_changed && applier.is_disk_full() {
                break;
            }
            env.sleep(pause).await;
        }
    }
}

/// Runs the steps of a compaction, as long as enough pages are free and the replica runs.
async fn compact(applier: &Applier) -> Result<(), StateError> {
    while applier.move_pages(|trees| trees.free_dropped(STEP_PAGES)).await? == Some(true) {}

    let room = applier.room();
    let one_in = if room.is_nearly_full() { ONE_SIXTEENTH } else { ONE_HALF };
    let is_worth = move |trees: &mut Store| {
        Ok(trees.is_roomy(one_in) || is_hoarded(trees.page_use().free(), room))
    };
    if !applier.waits_for_room() && applier.move_pages(is_worth).await? != Some(true) {
        return Ok(());
    }

    // Checkpoints make freed pages usable. Then move pages from the end of the file to free places.
    applier.checkpoint_again(2).await?;
    let waits_for_room = applier.waits_for_room();
    let begin = move |trees: &mut Store| {
        let walk = trees.begin_compaction()?;
        let pages = trees.page_use();
        let is_needed = is_hoarded(pages.available + pages.retired, room) || waits_for_room;
        Ok((walk, trees.can_shrink(one_in) || is_needed && pages.available > 0))
    };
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
