//! Compacts the page file of an only replica while it is closed. A program that writes and ends
//! leaves no other time for that.
//!
//! The time of a close is limited. A walk that it does not finish is saved beside the page file,
//! and the next close after a write continues it. So a file of any size is compacted in the end.
//!
//! Invariant: a saved walk is only a hint. Any walk is valid for any state of the file.

use std::time::Duration;

use super::{
    AGAIN, ONE_SIXTEENTH, PACKED_ONE_IN, Pace, SPARSE_ONE_IN, STEP_PAGES, Threshold, UNSAVED_PAGES,
    is_hoarded, pace, take_step,
};
use crate::raft::engine::snapshot_file::walk_file;
use crate::raft::state::replica::ReplicaPlace;
use crate::storage::store::{CHECKPOINTS_BEFORE_CUT, Compaction};
use crate::storage::{DiskRoom, StorageError, Store, read_note, write_note};

/// How long a close continues its walks.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Up to this many pages (256 MiB) are quick to free or to move.
const QUICK_PAGES: u64 = 32_768;
/// A close waits for a compaction only if that frees more pages than this: 1 MiB.
const MIN_GAINED_PAGES: u64 = 128;
/// An estimate of sparse leaves costs about as much as writing this many pages.
const ESTIMATE_PAGES: u64 = 128;
/// For each walk after the packing, whether it joins fragments. The others move pages down.
const REWRITING_ROUNDS: [bool; 4] = [false, false, true, false];

/// A walk, and the round that follows it.
type SavedWalk = (Compaction, usize);

/// Frees dropped trees, and moves the pages for which the disk has no space to free places. Needs
/// no checkpoint.
pub(in crate::raft::state) fn shrink_in_memory(trees: &mut Store) -> Result<(), StorageError> {
    trees.free_dropped(QUICK_PAGES as usize)?;
    if !trees.secure_room() {
        let mut walk = trees.begin_compaction()?;
        trees.move_some(&mut walk, QUICK_PAGES as usize)?;
    }
    Ok(())
}

/// Compacts the page file, if that is worth the work. Both superblocks must have its last state.
pub(in crate::raft::state) fn compact_closed(
    trees: &mut Store,
    place: &ReplicaPlace,
    room: DiskRoom,
) -> Result<(), StorageError> {
    // A program that only reads does not wait for this.
    if trees.stats().pages_written == 0 && !room.is_nearly_full() {
        return Ok(());
    }
    let deadline = place.env.instant() + TIME_LIMIT;
    Closing { trees, place, room, has_time: &mut || place.env.instant() < deadline }.compact()
}

struct Closing<'a> {
    trees: &'a mut Store,
    place: &'a ReplicaPlace,
    room: DiskRoom,
    has_time: &'a mut dyn FnMut() -> bool,
}

impl Closing<'_> {
    fn compact(&mut self) -> Result<(), StorageError> {
        if self.trees.has_dropped() {
            while self.trees.free_dropped(STEP_PAGES)? && (self.has_time)() {}
            if !self.checkpoints(2)? || self.trees.has_dropped() {
                return Ok(());
            }
        }

        // This finds out which of the free pages readers still use.
        self.trees.take_back();
        let pages = self.trees.space_use();
        let saved = self.take_saved_walk();
        let one_in = if pages.all - pages.free() > QUICK_PAGES { 8 } else { ONE_SIXTEENTH };
        let threshold = Threshold { one_in, pages: MIN_GAINED_PAGES };
        let is_due = saved.is_some() || self.is_worth(threshold, 0);
        let packable = if is_due || self.may_estimate() { self.packable_pages() } else { 0 };
        if !self.is_worth(if saved.is_some() { AGAIN } else { threshold }, packable) {
            return Ok(());
        }

        let packing = || AGAIN.is_met(packable, pages.all - pages.free());
        let first = saved.or_else(|| packing().then(|| (Store::begin_packing(PACKED_ONE_IN), 0)));
        let first_round = first.as_ref().map_or(0, |(_, next_round)| *next_round);
        if let Some((walk, next_round)) = first
            && !self.finish(walk, next_round)?
        {
            return Ok(());
        }
        for (round, rewrites) in REWRITING_ROUNDS.into_iter().enumerate().skip(first_round) {
            if !self.is_worth(AGAIN, 0) || !self.checkpoints(2)? {
                break;
            }
            let walk = if rewrites {
                self.trees.begin_rewriting()
            } else {
                Some(self.trees.begin_compaction()?)
            };
            let Some(walk) = walk else { break };
            if !self.finish(walk, round + 1)? {
                break;
            }
        }
        Ok(())
    }

    fn is_worth(&self, threshold: Threshold, packable: u64) -> bool {
        let pages = self.trees.space_use();
        let free = pages.available + pages.retired + packable;
        threshold.is_met(free, pages.all) || is_hoarded(free, self.room)
    }

    /// Decides at random whether to estimate. The chance grows with the pages that were written.
    fn may_estimate(&self) -> bool {
        let stats = self.trees.stats();
        stats.pages > MIN_GAINED_PAGES
            && self.place.env.random_below(ESTIMATE_PAGES) < stats.pages_written
    }

    /// A walk would end at the damage that makes an estimate fail.
    fn packable_pages(&self) -> u64 {
        self.trees.snapshot().packable_pages(SPARSE_ONE_IN).unwrap_or(0)
    }

    /// Continues a walk, and cuts the file after it. Returns whether another walk may follow.
    fn finish(&mut self, mut walk: Compaction, next_round: usize) -> Result<bool, StorageError> {
        loop {
            let pace = pace(&walk, self.room, self.trees.page_use());
            if pace == Pace::Stop || walk.is_packing() && self.trees.has_long_reader() {
                break;
            }
            // Without these checkpoints, most of the writing would come after the time limit.
            let is_due = pace == Pace::GiveBack || self.trees.changed_pages() >= UNSAVED_PAGES;
            if is_due && !self.checkpoints(2)? {
                return Ok(false);
            }
            if !take_step(self.trees, &mut walk)? {
                break;
            }
            if !(self.has_time)() {
                if self.checkpoints(2)? {
                    self.save(&(walk, next_round));
                }
                return Ok(false);
            }
        }

        if !self.checkpoints(CHECKPOINTS_BEFORE_CUT)? {
            return Ok(false);
        }
        while self.trees.cut_some(QUICK_PAGES as usize)? {}
        self.checkpoints(1)
    }

    /// Takes checkpoints of the same state. Returns whether the disk had room for them.
    fn checkpoints(&mut self, count: usize) -> Result<bool, StorageError> {
        for _ in 0..count {
            if !self.trees.secure_room() {
                return Ok(false);
            }
            self.trees.checkpoint(&self.trees.note())?;
        }
        self.trees.take_back();
        Ok(true)
    }

    fn take_saved_walk(&self) -> Option<SavedWalk> {
        let ReplicaPlace { env, dir, group, .. } = self.place;
        let name = walk_file(*group);
        let saved = read_note(env, dir, &name).transpose()?;
        env.disk().remove(&dir.join(name)).ok()?;
        saved.ok()
    }

    fn save(&self, walk: &SavedWalk) {
        let ReplicaPlace { env, dir, group, .. } = self.place;
        if let Err(error) = write_note(env, dir, &walk_file(*group), walk) {
            tracing::debug!(%error, "could not save a compaction; the next one begins again");
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that closes with very little time finish a compaction together.

    use super::*;
    use crate::env::{Env, SimDisk};
    use crate::storage::PageCache;
    use crate::types::GroupId;

    #[tokio::test(start_paused = true)]
    async fn each_close_continues_the_walk_of_the_last() {
        let (env, cache) = (Env::simulated(1, SimDisk::volatile()), PageCache::new(32 << 20));
        let place = &ReplicaPlace { env, dir: "/".into(), group: GroupId(1), cache };
        let disk = &**place.env.disk();
        let open = || Store::open(disk, &place.path(), place.cache.clone()).unwrap().0;
        let room =
            DiskRoom { unused_bytes: 1 << 40, free_bytes: 1 << 40, reserve_bytes: 0, files: 2 };

        // Eight entries fill a leaf, so 3,000 of them need 375.
        let mut trees = open();
        for n in 0..9_000_u32 {
            let noise: Vec<u8> =
                (0..125).flat_map(|_| place.env.random_u64().to_le_bytes()).collect();
            trees.insert(b"t", &n.to_be_bytes(), &noise).unwrap();
        }
        for n in (0..9_000_u32).filter(|n| n % 3 > 0) {
            trees.remove(b"t", &n.to_be_bytes()).unwrap();
        }
        trees.checkpoint(b"state").unwrap();

        let mut closes = 0;
        while closes == 0 || disk.exists(&place.dir.join(walk_file(place.group))) {
            closes += 1;
            assert!(closes < 200, "there is no progress");
            Closing { trees: &mut trees, place, room, has_time: &mut || false }.compact().unwrap();
            drop(trees);
            trees = open();
        }
        let pages = trees.space_use().all;
        assert!(closes > 30 && pages < 420, "{pages} pages after {closes} closes");
        assert!(trees.check().unwrap().is_sound() && trees.entries(b"t") == 3_000);
    }
}
