//! Compaction: returns the space of removed entries to the file system.
//!
//! ```text
//! checkpoint, twice      freed pages may be overwritten now
//! move_some, until done  pages near the end of the file move to free places near its beginning
//! checkpoint, 4 times    nothing leads to their old places any more
//! cut_some, until done   the file ends behind its last used page
//! checkpoint             the superblock has the new number of pages
//! ```
//! [`Store::compact`] does all this in one call. An owner that has other work calls the steps one
//! by one, with changes in between. Each step is bounded and leaves the store valid.
//!
//! A walk of [`Store::begin_packing`] before these steps frees the space inside leaves (`pack`).
//! In a file of version 2 only images move (`relocate`). In version 1 a page needs another id for
//! that, so the walk goes through the trees.
//!
//! Invariants:
//! 1. A place is cut off only if no checkpoint that recovery could take uses it. So a file may be
//!    shorter than its superblock says. The missing pages are free.
//! 2. A step reads its leaves and values before it changes a page. So damage there ends the walk,
//!    but does not poison the store.
//!
//! The owner decides when to compact, with [`Store::is_roomy`].

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::insert::Step;
use super::relocate::{Purpose, Relocation};
use super::value::{chain_pages, read_chain};
use super::{Root, Store, StoreCore};
use crate::storage::StorageError;
use crate::storage::freelist::FIRST_PAGE;
use crate::storage::page::{OVERFLOW_BYTES, Page, PageId, Pointer, Value, ValueCell};
use crate::storage::page_map::PageMap;

/// A compaction is not worth the work for this many free pages (4 MiB) or fewer.
const MIN_FREE_PAGES: u64 = 512;
/// How many pages one step of [`Store::compact`] moves or cuts off.
const STEP_PAGES: usize = 1_024;
/// For this many used pages, one free place is left for the copies of branches above moved pages.
const PAGES_PER_BRANCH: u32 = 128;

/// How many checkpoints after a walk free the end of the file. Two free the old places of its
/// pages, and the lists of two more find places there.
pub const CHECKPOINTS_BEFORE_CUT: usize = 4;

/// The size of a file before and after it was compacted, in units of an uncompressed page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The number of pages before.
    pub pages_before: u64,
    /// The number of pages after.
    pub pages_after: u64,
}

/// A walk that moves pages towards the file's beginning, or packs leaves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Compaction {
    goal: Goal,
    /// The tree where the walk continues.
    tree: Bytes,
    /// The key where the walk continues.
    key: Vec<u8>,
}

impl Compaction {
    /// Whether it packs leaves.
    pub fn is_packing(&self) -> bool {
        matches!(self.goal, Goal::Pack { .. })
    }

    /// Whether its steps write to the file, and only a checkpoint syncs that.
    pub fn is_relocating(&self) -> bool {
        matches!(self.goal, Goal::Relocate(_))
    }

    /// Whether it lets the file grow until checkpoints have freed the old places.
    pub fn grows(&self) -> bool {
        self.is_packing() || matches!(&self.goal, Goal::Relocate(walk) if walk.rises())
    }

    /// Whether it moves images, and has passed all of them.
    pub fn has_passed_all(&self) -> bool {
        matches!(&self.goal, Goal::Relocate(walk) if walk.is_complete())
    }

    fn new(goal: Goal) -> Compaction {
        Compaction { goal, tree: Bytes::new(), key: Vec::new() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Goal {
    /// Moves the pages from this one on.
    Move { end: u32 },
    /// Packs leaves where that frees at least one leaf in `one_in`.
    Pack { one_in: usize },
    /// Moves images.
    Relocate(Relocation),
}

/// Takes one step at a tree and a key, for about this many pages at most.
type TreeStep = dyn Fn(&mut Store, (&[u8], &[u8]), usize) -> Result<Moved, StorageError>;

/// The result of one step of the walk.
pub(super) struct Moved {
    /// How many pages the step has read.
    pub(super) pages: usize,
    /// The key where the walk continues in this tree; `None` at the end of the tree.
    pub(super) next: Option<Vec<u8>>,
}

impl Moved {
    /// The tree has nothing to do for the walk.
    pub(super) const END: Moved = Moved { pages: 1, next: None };
}

/// A cut of the file's end that has begun. If it is not finished, the file stays longer than
/// necessary.
#[must_use = "the file is cut when this is finished"]
pub struct Cut {
    shared: Arc<StoreCore>,
    /// The most pages that it cuts off.
    pages: u64,
    end: CutEnd,
}

enum CutEnd {
    /// In version 1: this many pages have left the freelist.
    Pages(u64),
    /// In version 2: free sectors, except the places for this many pages of lists.
    Sectors { lists: u64 },
}

impl Cut {
    /// Cuts the file. Returns whether there may be more to cut off. Blocks.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] when the disk refuses. The store is poisoned then.
    pub fn finish(self) -> Result<bool, StorageError> {
        let pager = &self.shared.pager;
        match self.end {
            CutEnd::Pages(0) => Ok(false),
            CutEnd::Pages(removed) => pager.cut().map(|()| removed == self.pages),
            CutEnd::Sectors { lists } => pager.cut_sectors(self.pages, lists),
        }
    }
}

impl Store {
    /// Whether more than one page in `one_in` is free, and more than 4 MiB, so that a compaction
    /// may be worth the work. Free pages that snapshots or checkpoints still need count as well.
    pub fn is_roomy(&self, one_in: u64) -> bool {
        let space = self.space_use();
        space.free() > MIN_FREE_PAGES.max(space.all / one_in)
    }

    /// Whether a snapshot is older than the last two checkpoints. It would keep the old places of
    /// the pages that a compaction replaces.
    pub fn has_long_reader(&self) -> bool {
        self.shared.eras.now().oldest_generation().is_some_and(|taken| taken + 2 <= self.generation)
    }

    /// Moves pages from the end of the file to free places and cuts the file. Takes several
    /// checkpoints with `note`. Pages that snapshots show keep their space.
    ///
    /// Costs a walk over all pages, and a copy of each page that moves.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`] and [`Store::checkpoint`].
    pub fn compact(&mut self, note: &[u8]) -> Result<Compacted, StorageError> {
        let pages_before = self.space_use().all;

        // What was freed before becomes available with these.
        self.checkpoint(note)?;
        self.checkpoint(note)?;

        let mut walk = self.begin_compaction()?;
        while self.move_some(&mut walk, STEP_PAGES)? {}

        for _ in 0..CHECKPOINTS_BEFORE_CUT {
            self.checkpoint(note)?;
        }

        while self.cut_some(STEP_PAGES)? {}
        self.checkpoint(note)?;
        Ok(Compacted { pages_before, pages_after: self.space_use().all })
    }

    /// Begins a walk that moves all pages behind the place where the file could end if it had no
    /// free pages.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn begin_compaction(&mut self) -> Result<Compaction, StorageError> {
        self.begin_write()?;
        let page_count = self.freelist.page_count();
        let lowering = |map: &mut PageMap| {
            // Stored chunks still have the extents of deleted pages.
            if map.sectors.places() > 2 * map.pages_of_next_copy(page_count, page_count.into()) {
                map.renew_copies();
            }
            Relocation::lowering(map)
        };
        if let Some(walk) = self.shared.pager.change_map(lowering) {
            return Ok(Compaction::new(Goal::Relocate(walk)));
        }

        let used = FIRST_PAGE + self.freelist.used().len() as u32;
        let end = if self.secure_room() {
            used.saturating_add(used / PAGES_PER_BRANCH)
        } else {
            // No place gets free without checkpoints. So the places are for the pages that have
            // none on disk.
            used.max(self.shared.pager.stored_pages())
        };
        Ok(Compaction::new(Goal::Move { end }))
    }

    /// Begins a walk that compresses the pages of version 1, and joins fragments of free space.
    /// The file grows as with [`Store::begin_packing`]. `None` in a file of version 1.
    pub fn begin_rewriting(&self) -> Option<Compaction> {
        self.begin_rising(Purpose::Rewriting)
    }

    /// As [`Store::begin_rewriting`], for the images that have an earlier key. With one checkpoint
    /// before the walk and two after it, no checkpoint needs such a key any more.
    pub fn begin_rekeying(&self) -> Option<Compaction> {
        self.shared.pager.change_map(PageMap::renew_copies);
        self.begin_rising(Purpose::Rekeying)
    }

    fn begin_rising(&self, purpose: Purpose) -> Option<Compaction> {
        let walk = self.shared.pager.with_map(|map| Relocation::rising(map, purpose))?;
        Some(Compaction::new(Goal::Relocate(walk)))
    }

    /// Begins a walk that packs neighbouring leaves wherever that frees one in `one_in` of them.
    /// The file grows by the packed leaves until checkpoints have freed the old ones.
    pub fn begin_packing(one_in: usize) -> Compaction {
        Compaction::new(Goal::Pack { one_in })
    }

    /// Continues a walk for about `pages` pages, or more if a value is long. Returns whether there
    /// is more to do. There may be changes and checkpoints between two calls.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn move_some(&mut self, walk: &mut Compaction, pages: usize) -> Result<bool, StorageError> {
        match walk.goal {
            Goal::Relocate(ref mut walk) => self.relocate_some(walk, pages),
            // The file has changed its version since the walk began.
            Goal::Move { .. } if self.shared.pager.is_compressed() => Ok(false),
            Goal::Move { end } => self.walk_trees(walk, pages, &move |store, at, left| {
                store.move_leaf(at, PageId(end), left)
            }),
            Goal::Pack { one_in } => {
                self.walk_trees(walk, pages, &move |store, at, _| store.pack_window(at, one_in))
            }
        }
    }

    fn walk_trees(
        &mut self,
        walk: &mut Compaction,
        pages: usize,
        step: &TreeStep,
    ) -> Result<bool, StorageError> {
        let mut seen = 0;
        while seen < pages {
            self.begin_write()?;
            let from = (Bound::Included(&walk.tree[..]), Bound::Unbounded);
            let next = self.catalog.range::<[u8], _>(from).map(|(name, _)| name.clone()).next();
            let Some(tree) = next else { return Ok(false) };

            if tree != walk.tree {
                // The last tree is finished or does not exist any more.
                walk.tree = tree;
                walk.key = Vec::new();
            }

            let moved = step(self, (&walk.tree, &walk.key), pages - seen)?;
            seen += moved.pages;
            match moved.next {
                Some(key) => walk.key = key,
                // There is no name between a name and the same name followed by a zero byte.
                None => (walk.tree, walk.key) = ([&walk.tree[..], &[0]].concat().into(), vec![]),
            }
        }
        Ok(true)
    }

    /// Cuts free pages off the end of the file, `pages` at most. Returns whether there may be more.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn cut_some(&mut self, pages: usize) -> Result<bool, StorageError> {
        self.begin_cut(pages)?.finish()
    }

    /// The first of two steps of [`Store::cut_some`]. It removes the pages from the freelist.
    /// [`Cut::finish`] cuts the file while the store can be used.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn begin_cut(&mut self, pages: usize) -> Result<Cut, StorageError> {
        self.begin_write()?;
        let end = if self.shared.pager.is_compressed() {
            self.freelist.cut(u32::MAX);
            let is_writing = self.shared.progress.lock().is_writing;
            CutEnd::Sectors { lists: if is_writing { self.places_for_lists(0) } else { 0 } }
        } else {
            let before = self.freelist.page_count();
            let after = self.freelist.cut(pages as u32);
            self.shared.pager.begin_cut(after);
            CutEnd::Pages((before - after).into())
        };
        Ok(Cut { shared: self.shared.clone(), pages: pages as u64, end })
    }

    /// Moves the leaf of `key`, the branches above it, and the chains of its long values from that
    /// key on. Stops after about `limit` pages of chains.
    fn move_leaf(
        &mut self,
        (tree, key): (&[u8], &[u8]),
        end: PageId,
        limit: usize,
    ) -> Result<Moved, StorageError> {
        let root = self.root(tree);
        let Some(top) = root.page else { return Ok(Moved::END) };

        // Find the leaf. The next one begins at the separator to its right.
        let mut next = None;
        let (path, place) = self.descend(top, key, |branch, at| {
            if at < branch.count() {
                next = Some(branch.key(at).to_vec());
            }
        })?;

        // Find the entries whose chains have to move.
        let leaf = self.shared.pager.get(place.leaf)?;
        let mut entries = Vec::new();
        let mut chained = 0;
        for at in place.at.unwrap_or_else(|at| at)..leaf.count() {
            let Value::Chain { length, head } = leaf.value(at) else { continue };
            if chained >= limit {
                next = Some(leaf.key(at).to_vec());
                break;
            }
            let pages = chain_pages(&self.shared.pager, length, head)?;
            chained += pages.len();
            entries.extend(pages.iter().any(|pointer| pointer.id >= end).then_some(at));
        }

        let page = self.move_chains((place.leaf, &leaf), &entries, end);
        let page = page.and_then(|new| self.move_branches(path, (place.leaf, new), end));
        let page = page.map_err(|error| self.shared.pager.fail(error))?;
        self.set_root(tree, Root { page: Some(page), ..root });
        Ok(Moved { pages: 1 + chained, next })
    }

    /// Moves a leaf and the chains of these entries. Returns the pointer to its new place.
    fn move_chains(
        &mut self,
        (pointer, leaf): (Pointer, &Page),
        entries: &[usize],
        end: PageId,
    ) -> Result<Pointer, StorageError> {
        let mut own = self.move_page(pointer, end)?;
        for &at in entries {
            let Value::Chain { length, head: old } = leaf.value(at) else { continue };
            if (length as usize).div_ceil(OVERFLOW_BYTES) > self.freelist.available() {
                continue;
            }

            let value = read_chain(&self.shared.pager, length, old)?;
            let head = self.add_chain(&value)?;
            self.free_chain(length, old)?;

            own = self.own(own)?;
            let cell = ValueCell::new(leaf.key(at), Value::Chain { length, head });
            let fits = self.shared.pager.update(own.id, |page| page.put_entry(at, &cell, true));
            assert!(fits, "the new cell is as long as the old one");
        }
        Ok(own)
    }

    /// Moves the branches above a leaf that was at `old`, and corrects their pointers. Returns the
    /// new root page.
    fn move_branches(
        &mut self,
        path: Vec<Step>,
        (mut old, mut child): (Pointer, Pointer),
        end: PageId,
    ) -> Result<Pointer, StorageError> {
        for step in path.into_iter().rev() {
            let mut branch = self.move_page(step.branch, end)?;
            if child.id != old.id {
                branch = self.own(branch)?;
                self.shared.pager.update(branch.id, |page| page.set_child(step.at, child));
            }
            old = step.branch;
            child = branch;
        }
        Ok(child)
    }

    /// Moves a page if it is at `end` or behind it, and there is a free place before it. Returns
    /// the pointer to its new place.
    fn move_page(&mut self, pointer: Pointer, end: PageId) -> Result<Pointer, StorageError> {
        if pointer.id < end || !self.freelist.has_place_before(pointer.id) {
            return Ok(pointer);
        }
        let mut page = self.shared.pager.get(pointer)?;
        Arc::make_mut(&mut page).set_generation(self.generation);
        let moved = self.add(page)?;
        self.free(pointer)?;
        Ok(moved)
    }
}
