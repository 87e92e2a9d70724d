//! Compaction: returns the space of removed entries to the file system.
//!
//! ```text
//! checkpoint, twice      freed pages may be overwritten now
//! move_some, until done  pages near the end of the file move to free places near its beginning
//! checkpoint, 3 times    nothing leads to their old places any more
//! cut_some, until done   the file ends behind its last used page
//! checkpoint             the superblock has the new number of pages
//! ```
//! [`Store::compact`] does all this in one call. An owner that has other work calls the steps one
//! by one, with changes in between. Each step is bounded and leaves the store valid.
//!
//! A walk of [`Store::begin_packing`] before these steps frees the space inside leaves (`pack`).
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
use super::value::{chain_pages, read_chain};
use super::{Root, Shared, Store};
use crate::storage::StorageError;
use crate::storage::freelist::FIRST_PAGE;
use crate::storage::page::{OVERFLOW_BYTES, Page, PageId, Pointer, Value, ValueCell};

/// A compaction is not worth the work for this many free pages (4 MiB) or fewer.
const MIN_FREE_PAGES: u64 = 512;
/// How many pages one step of [`Store::compact`] moves or cuts off.
const STEP_PAGES: usize = 1_024;
/// For this many used pages, one free place is left for the copies of branches above moved pages.
const PAGES_PER_BRANCH: u32 = 128;

/// The size of a file before and after it was compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The number of pages before.
    pub pages_before: u64,
    /// The number of pages after.
    pub pages_after: u64,
}

/// A walk over all trees that moves pages towards the file's beginning, or packs leaves.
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
    #[doc(hidden)]
    pub fn is_packing(&self) -> bool {
        matches!(self.goal, Goal::Pack { .. })
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Goal {
    /// Moves the pages from this one on.
    Move { end: u32 },
    /// Packs leaves where that frees at least one leaf in `one_in`.
    Pack { one_in: usize },
}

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
#[doc(hidden)]
pub struct Cut {
    shared: Arc<Shared>,
    /// Whether any page is cut off.
    is_shorter: bool,
    /// Whether no page that may be cut off is left at the end of the file.
    is_complete: bool,
}

impl Cut {
    /// Cuts the file. Returns whether there may be more to cut off. Blocks.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] when the disk refuses. The store is poisoned then.
    pub fn finish(self) -> Result<bool, StorageError> {
        if self.is_shorter {
            self.shared.pager.cut()?;
        }
        Ok(!self.is_complete)
    }
}

impl Store {
    /// Whether more than one page in `one_in` is free, and more than 4 MiB, so that a compaction
    /// may be worth the work. Free pages that snapshots or checkpoints still need count as well.
    pub fn is_roomy(&self, one_in: u64) -> bool {
        let pages = u64::from(self.freelist.page_count());
        let free = pages - u64::from(FIRST_PAGE) - self.freelist.used().len() as u64;
        free > MIN_FREE_PAGES && free > pages / one_in
    }

    /// As [`Store::is_roomy`], but only pages count that may be written again now.
    pub fn can_shrink(&self, one_in: u64) -> bool {
        let pages = self.freelist.page_count();
        let free = self.freelist.available() as u64;
        free > MIN_FREE_PAGES && free > u64::from(pages) / one_in
    }

    /// Whether a snapshot is older than the last two checkpoints. It would keep the old places of
    /// the pages that a compaction replaces.
    #[doc(hidden)]
    pub fn has_long_reader(&self) -> bool {
        self.shared.eras.now().oldest_generation().is_some_and(|taken| taken + 2 <= self.generation)
    }

    /// Moves pages from the end of the file to free places and cuts the file. Takes several
    /// checkpoints with `note`. Pages that snapshots show stay where they are.
    ///
    /// Costs a walk over all pages, and a copy of each page that moves.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`] and [`Store::checkpoint`].
    pub fn compact(&mut self, note: &[u8]) -> Result<Compacted, StorageError> {
        let pages_before = u64::from(self.freelist.page_count());

        // What was freed before becomes available with these.
        self.checkpoint(note)?;
        self.checkpoint(note)?;

        let mut walk = self.begin_compaction()?;
        while self.move_some(&mut walk, STEP_PAGES)? {}

        // The first checkpoint makes the moves durable. The next two free the old places in both
        // superblocks. The lists of the last one are near the beginning of the file.
        for _ in 0..3 {
            self.checkpoint(note)?;
        }

        while self.cut_some(STEP_PAGES)? {}
        self.checkpoint(note)?;
        Ok(Compacted { pages_before, pages_after: u64::from(self.freelist.page_count()) })
    }

    /// Begins a walk that moves all pages behind the place where the file could end if it had no
    /// free pages.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn begin_compaction(&mut self) -> Result<Compaction, StorageError> {
        self.begin_write()?;
        let used = FIRST_PAGE + self.freelist.used().len() as u32;
        let end = if self.secure_room() {
            used.saturating_add(used / PAGES_PER_BRANCH)
        } else {
            // No place gets free without checkpoints. So the places are for the pages that have
            // none on disk.
            used.max(self.shared.pager.stored_pages())
        };
        Ok(Compaction { goal: Goal::Move { end }, tree: Bytes::new(), key: Vec::new() })
    }

    /// Begins a walk that packs neighbouring leaves wherever that frees one in `one_in` of them.
    /// The file grows by the packed leaves until checkpoints have freed the old ones.
    #[doc(hidden)]
    pub fn begin_packing(one_in: usize) -> Compaction {
        Compaction { goal: Goal::Pack { one_in }, tree: Bytes::new(), key: Vec::new() }
    }

    /// Continues a walk for about `pages` pages, or more if a value is long. Returns whether there
    /// is more to do. There may be changes and checkpoints between two calls.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`].
    pub fn move_some(&mut self, walk: &mut Compaction, pages: usize) -> Result<bool, StorageError> {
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

            let at = (&walk.tree[..], &walk.key[..]);
            let moved = match walk.goal {
                Goal::Move { end } => self.move_leaf(at, PageId(end), pages - seen)?,
                Goal::Pack { one_in } => self.pack_window(at, one_in)?,
            };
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
    #[doc(hidden)]
    pub fn begin_cut(&mut self, pages: usize) -> Result<Cut, StorageError> {
        self.begin_write()?;
        let before = self.freelist.page_count();
        let after = self.freelist.cut(pages as u32);
        self.shared.pager.begin_cut(after);

        let is_complete = ((before - after) as usize) < pages;
        Ok(Cut { shared: self.shared.clone(), is_shorter: after < before, is_complete })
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
