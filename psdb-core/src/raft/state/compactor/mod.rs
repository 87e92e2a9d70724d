//! Compacts page files: returns the disk space of deleted data to the system, while the group
//! works.
//!
//! A page file does not shrink by itself: its free pages are used for the next writes to it. The
//! compactor frees the rest of dropped trees, packs sparse leaves, and then moves pages
//! (`storage::store::compact`). Each step locks the replica for itself, so entries wait for one
//! step at most. Busy replicas pause between their steps (`pacer`), unless the disk is nearly full.
//!
//! | the replica | is compacted if this much of its file is unused | its leaves are packed |
//! |---|---|---|
//! | is busy | half | no |
//! | has a nearly full disk | a sixteenth, or twice its share of the reserve | no |
//! | is idle | an eighth | where they are sparse |
//! | is asked | one page in 64 | wherever that frees a page |
//! | is closed (`closing`) | an eighth, or a sixteenth of a small file | where they are sparse |
//!
//! Invariants:
//! 1. A compaction changes only where entries are. So each replica compacts its file at any time,
//!    and the states of all replicas stay equal.
//! 2. While a replica runs, one compaction of its file runs at a time.
//!
//! **See also:** `retention`, which frees the old segments of the log; `worker::compaction`, which
//! finds the idle replicas.

pub(super) mod closing;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex as Turn;

use super::applier::Applier;
use super::give_back::{pages_in, step_pages};
use super::integrity::Grade;
use super::state_machine::StateError;
use crate::env::Instant;
use crate::raft::engine::Raft;
use crate::storage::store::{CHECKPOINTS_BEFORE_CUT, Compaction, Cut, PageUse};
use crate::storage::{DiskRoom, Snapshot, StorageError, Store};
use crate::types::LogIndex;

/// The file of a busy replica is compacted when one page in two is free.
pub(crate) const ONE_HALF: u64 = 2;
/// While the disk is nearly full, one free page in 16 is enough.
pub(crate) const ONE_SIXTEENTH: u64 = 16;
/// A busy replica is compacted only if that frees more pages than this: 4 MiB.
const ROOMY_PAGES: u64 = 512;
/// About how many free pages a file needs for its checkpoints.
const WORKING_PAGES: u64 = 32;

const IDLE: Threshold = Threshold { one_in: 8, pages: WORKING_PAGES };
const ASKED: Threshold = Threshold { one_in: 64, pages: WORKING_PAGES / 4 };
/// For one more walk of a compaction that has begun.
const AGAIN: Threshold = Threshold { one_in: 32, pages: WORKING_PAGES / 2 };

/// Leaves are sparse if packing frees one in three. Inserts in random order leave them fuller.
const SPARSE_ONE_IN: usize = 3;
/// A walk packs more than the sparse leaves, so that the next estimate finds none.
const PACKED_ONE_IN: usize = 4;
const ASKED_ONE_IN: usize = 16;

/// How many pages one step frees, moves or cuts off. These are 256 KiB, and each page may have to
/// be read first.
const STEP_PAGES: usize = 32;
/// How many pages (32 MiB) a walk may replace before checkpoints free their old places.
const UNSAVED_PAGES: u64 = 4_096;
/// After this many moved images a checkpoint syncs them, since the log has to wait for that sync.
const UNSYNCED_PAGES: u64 = 1_024;

/// How long the compactor waits after a compaction, or after it found that readers still use
/// deleted pages. Also how often it checks a file to which nothing is written.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest such wait while the disk is nearly full and entries are applied.
const URGENT_INTERVAL: Duration = Duration::from_millis(500);
/// How long an idle replica waits after a compaction that did not shrink its file.
const FUTILE_INTERVAL: Duration = Duration::from_mins(5);

/// How long a compaction waits for the end of readers, and how often it checks that.
const READER_TIMEOUT: Duration = Duration::from_secs(2);
const READER_INTERVAL: Duration = Duration::from_millis(100);

/// Why a compaction has left unused space in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hindrance {
    /// A reader would keep the old pages, so the file would only grow.
    Reader,
    /// The disk has no room for the copies of one step.
    FullDisk,
}

/// The end of some work; `Ok(None)` if nothing has hindered it.
type Ended = Result<Option<Hindrance>, StateError>;

/// Work is worth it for more than one page in `one_in`, and more than `pages`.
#[derive(Clone, Copy)]
struct Threshold {
    one_in: u64,
    pages: u64,
}

impl Threshold {
    fn is_met(self, gained: u64, all: u64) -> bool {
        gained > self.pages.max(all / self.one_in)
    }
}

/// The compactor of one replica. Clones are the same one.
#[derive(Clone)]
pub(crate) struct Compactor {
    applier: Applier,
    turn: Arc<Turn<Option<IdleLook>>>,
    /// Whether this is the clone that compacts the busy replica.
    is_paced: bool,
}

/// The replica as it was after its file was last looked at because it was idle.
#[derive(Clone, Copy)]
struct IdleLook {
    applied: LogIndex,
    /// Until then, new entries are no reason for another look.
    rests_until: Instant,
}

impl Compactor {
    pub(crate) fn new(applier: Applier) -> Compactor {
        Compactor { applier, turn: Arc::default(), is_paced: false }
    }

    /// Compacts the page file whenever so much of it is free that this cannot wait for idle time.
    pub(crate) async fn run(mut self, raft: Raft) {
        self.is_paced = true;
        let applier = &self.applier;
        let env = &applier.place().env;
        let is_due = || {
            let pages = applier.space_use();
            applier.needs_compaction()
                || is_hoarded(pages.free(), applier.room())
                || applier.waits_for_room() && pages.available > 0
        };
        loop {
            while !is_due() {
                let _elapsed = env.timeout(CHECK_INTERVAL, applier.compaction_due()).await;
            }

            let turn = self.turn.lock().await;
            let began = env.instant();
            let before = (applier.applied(), applier.space_use().all);
            let one_in = if applier.is_disk_full() { ONE_SIXTEENTH } else { ONE_HALF };
            if let Err(error) = self.compact_busy(Threshold { one_in, pages: ROOMY_PAGES }).await {
                applier.note_error(&error);
            }
            drop(turn);
            // This lets the log of the deleted data go.
            if raft.checkpoint().await.is_err() {
                return;
            }

            // Writes may wait for the next compaction. But it gets at most half of the time, and it
            // is of no use before something has changed.
            let ended = env.instant();
            let pause = ended.elapsed_since(began).clamp(URGENT_INTERVAL, CHECK_INTERVAL);
            env.sleep(pause).await;
            while env.instant().elapsed_since(ended) < CHECK_INTERVAL {
                let has_changed =
                    applier.applied() > before.0 || applier.space_use().all < before.1;
                if has_changed && applier.is_disk_full() {
                    break;
                }
                env.sleep(pause).await;
            }
        }
    }

    /// Shrinks the file. Its fragments are joined only if too much stays free otherwise.
    async fn compact_busy(&self, threshold: Threshold) -> Result<(), StateError> {
        self.shrink(threshold).await?;
        let PageUse { all, available, .. } = self.applier.space_use();
        if threshold.is_met(available, all) || is_hoarded(available, self.applier.room()) {
            self.rewrite().await?;
            self.shrink(threshold).await?;
        }
        Ok(())
    }

    /// Compresses the pages of an older release, and joins fragments of free space.
    async fn rewrite(&self) -> Ended {
        match self.applier.move_pages(|trees| Ok(trees.begin_rewriting())).await?.flatten() {
            Some(walk) => self.finish(walk).await,
            None => Ok(None),
        }
    }

    /// Encrypts all pages with the current key. Returns whether nothing has hindered that.
    pub(crate) async fn renew_key(&self) -> bool {
        let _turn = self.turn.lock().await;
        let applier = &self.applier;
        let renewed = async {
            applier.checkpoint_again(1).await?;
            let walk = applier.move_pages(|trees| Ok(trees.begin_rekeying())).await?.flatten();
            let Some(walk) = walk.filter(|_| !applier.waits_for_room()) else {
                return Ok(false);
            };
            let (_, has_passed_all) = self.take_steps(walk).await?;
            applier.checkpoint_again(2).await?;
            let is_complete = has_passed_all && !applier.waits_for_room();
            self.shrink(IDLE).await?;
            Ok(is_complete)
        };
        renewed.await.inspect_err(|error| _ = applier.note_error(error)).unwrap_or(false)
    }

    /// Compacts the page file as far as possible.
    pub(crate) async fn compact_now(&self) -> Ended {
        let _turn = self.turn.lock().await;
        self.compact(Some(ASKED_ONE_IN), ASKED).await
    }

    /// Compacts the page file of an idle replica, if that is worth the work.
    pub(crate) async fn compact_idle(&self) -> Result<(), StateError> {
        let mut last = self.turn.lock().await;
        let applier = &self.applier;
        let env = &applier.place().env;
        if applier.space_use().all <= IDLE.pages || applier.integrity().grade() != Grade::Whole {
            return Ok(());
        }

        let applied = applier.applied();
        if last.is_some_and(|last| applied == last.applied || env.instant() < last.rests_until)
            || self.has_long_reader().await?
        {
            return Ok(());
        }

        // A walk would end at the damage that makes an estimate fail.
        let estimate = |trees: Snapshot| Ok(trees.packable_pages(SPARSE_ONE_IN).unwrap_or(0));
        let packable = applier.move_pages_then(|trees| Ok(trees.snapshot()), estimate);
        let packable = packable.await?.unwrap_or(0);
        let pages = applier.space_use();
        let mut rests_until = env.instant();
        if IDLE.is_met(pages.free() + packable, pages.all) {
            let packs = AGAIN.is_met(packable, pages.all - pages.free());
            if self.compact(packs.then_some(PACKED_ONE_IN), AGAIN).await?.is_some() {
                // A hindrance can end without a new entry.
                return Ok(());
            }
            if applier.space_use().all >= pages.all {
                rests_until = env.instant() + FUTILE_INTERVAL;
            }
        }
        *last = Some(IdleLook { applied, rests_until });
        Ok(())
    }

    /// Packs leaves where that frees one in `packing`, and then shrinks the file.
    async fn compact(&self, packing: Option<usize>, first: Threshold) -> Ended {
        self.free_dropped().await?;
        let mut hindrance = self.free_old_places().await?;
        if let (Some(one_in), None) = (packing, hindrance) {
            hindrance = self.finish(Store::begin_packing(one_in)).await?;
        }

        // The first round fills most fragments, so that few have to be joined. Some pages may find
        // no free place before the new end, and the last round moves them.
        for (rewrites, threshold) in [(false, first), (true, first), (false, AGAIN)] {
            if rewrites && hindrance.is_none() {
                hindrance = self.rewrite().await?;
            }
            if hindrance != Some(Hindrance::Reader) {
                self.shrink(threshold).await?;
                hindrance = self.await_readers().await?.or(hindrance);
            }
        }
        Ok(hindrance)
    }

    /// Makes the old places of all replaced pages available.
    async fn free_old_places(&self) -> Ended {
        self.applier.give_back().await?;
        if self.applier.waits_for_room() {
            return Ok(Some(Hindrance::FullDisk));
        }
        self.await_readers().await
    }

    /// Waits briefly for the end of the readers that are older than the last two checkpoints.
    async fn await_readers(&self) -> Ended {
        let env = &self.applier.place().env;
        let deadline = env.instant() + READER_TIMEOUT;
        while self.has_long_reader().await? {
            if env.instant() >= deadline {
                return Ok(Some(Hindrance::Reader));
            }
            env.sleep(READER_INTERVAL).await;
        }
        Ok(None)
    }

    async fn has_long_reader(&self) -> Result<bool, StateError> {
        Ok(self.applier.move_pages(|trees| Ok(trees.has_long_reader())).await? == Some(true))
    }

    async fn free_dropped(&self) -> Result<(), StateError> {
        let step = |trees: &mut Store| trees.free_dropped(STEP_PAGES);
        while self.paced(self.applier.move_pages(step)).await? == Some(true) {}
        Ok(())
    }

    /// Takes one step of the work.
    async fn paced<T>(&self, step: impl Future<Output = T>) -> T {
        match self.applier.pacer().filter(|_| self.is_paced) {
            Some(pacer) => pacer.step(step).await,
            None => step.await,
        }
    }

    async fn checkpoints(&self, times: usize) -> Result<(), StateError> {
        self.paced(self.applier.checkpoint_again(times)).await
    }

    /// Moves pages and cuts the file, if enough pages are free and as long as the replica runs.
    async fn shrink(&self, threshold: Threshold) -> Result<(), StateError> {
        let applier = &self.applier;
        self.free_dropped().await?;
        let (room, pages) = (applier.room(), applier.space_use());
        let is_worth = threshold.is_met(pages.free(), pages.all) || is_hoarded(pages.free(), room);
        if !is_worth && !applier.waits_for_room() {
            return Ok(());
        }

        // Checkpoints make freed pages usable. Then pages move from the end of the file to these.
        self.checkpoints(2).await?;
        let waits_for_room = applier.waits_for_room();
        let begin = move |trees: &mut Store| {
            let walk = trees.begin_compaction()?;
            let PageUse { all, available, retired, .. } = trees.space_use();
            let is_needed = is_hoarded(available + retired, room) || waits_for_room;
            Ok((walk, threshold.is_met(available, all) || is_needed && available > 0))
        };
        let Some((walk, true)) = self.paced(applier.move_pages(begin)).await? else {
            return Ok(());
        };
        self.finish(walk).await?;

        // After more checkpoints the end of the file is free, and can be cut off.
        self.checkpoints(CHECKPOINTS_BEFORE_CUT).await?;
        let cut = || applier.move_pages_then(|trees| trees.begin_cut(STEP_PAGES), Cut::finish);
        while self.paced(cut()).await? == Some(true) {}
        self.checkpoints(1).await
    }

    /// Takes the steps of a walk, as long as the replica runs and the disk has room.
    async fn finish(&self, walk: Compaction) -> Ended {
        Ok(self.take_steps(walk).await?.0)
    }

    /// As [`Compactor::finish`], and also returns [`Compaction::has_passed_all`].
    async fn take_steps(
        &self,
        mut walk: Compaction,
    ) -> Result<(Option<Hindrance>, bool), StateError> {
        let applier = &self.applier;
        loop {
            match pace(&walk, applier.room(), applier.page_use()) {
                Pace::Step => {}
                Pace::GiveBack => {
                    if let Some(hindrance) = self.free_old_places().await? {
                        return Ok((Some(hindrance), false));
                    }
                }
                Pace::Stop => return Ok((Some(Hindrance::FullDisk), false)),
            }
            let step = move |trees: &mut Store| {
                Ok((take_step(trees, &mut walk)?, walk, trees.changed_pages()))
            };
            let Some((has_more, rest, changed)) = self.paced(applier.move_pages(step)).await?
            else {
                return Ok((None, false));
            };
            walk = rest;
            if !has_more {
                return Ok((None, walk.has_passed_all()));
            }
            if walk.is_relocating() && changed >= UNSYNCED_PAGES {
                self.checkpoints(1).await?;
            }
        }
    }
}

/// What a walk does next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Step,
    /// It takes two checkpoints before its step, so that the step finds free places.
    GiveBack,
    /// The disk has no room for a step.
    Stop,
}

/// Limits by how much a walk lets a file grow.
fn pace(walk: &Compaction, room: DiskRoom, pages: PageUse) -> Pace {
    let step = STEP_PAGES as u64;
    if !walk.grows() || pages.available >= step {
        return Pace::Step;
    }

    // Like a deletion, packing may use three quarters of the reserve.
    let usable = pages.available + pages_in(room.free_bytes.saturating_sub(room.reserve_bytes / 4));
    let waiting = pages.retired + pages.held;
    if usable >= step && waiting < step_pages(room, pages).clamp(step, UNSAVED_PAGES) {
        Pace::Step
    } else if usable + waiting >= step {
        Pace::GiveBack
    } else {
        Pace::Stop
    }
}

/// Continues a walk. Returns whether there is more to do.
///
/// A page that cannot be read ends the walk, and the store reports it to `integrity`. The replica
/// still serves its other pages.
fn take_step(trees: &mut Store, walk: &mut Compaction) -> Result<bool, StorageError> {
    match trees.move_some(walk, STEP_PAGES) {
        Err(_) if !trees.is_poisoned() => Ok(false),
        stepped => stepped,
    }
}

/// Whether a nearly full disk needs this many free pages of one file back.
fn is_hoarded(free_pages: u64, room: DiskRoom) -> bool {
    room.is_nearly_full() && free_pages > 2 * pages_in(room.share_bytes()) + WORKING_PAGES
}
