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
//! Invariant: a place is cut off only if no checkpoint that recovery could take uses it. So a file
//! may be shorter than its superblock says. The missing pages are free.
//!
//! The owner decides when to compact, with [`Store::is_roomy`].

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::{Root, Shared, Store};
use crate::storage::StorageError;
use crate::storage::freelist::FIRST_PAGE;
use crate::storage::page::{OVERFLOW_BYTES, PageId, Pointer, Value, ValueCell};

/// A compaction is not worth the work for this many free pages (4 MiB) or fewer.
const MIN_FREE_PAGES: u64 = 512;
/// How many pages one step of [`Store::compact`] moves or cuts off.
const STEP_PAGES: usize = 1_024;

/// The size of a file before and after it was compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The number of pages before.
    pub pages_before: u64,
    /// The number of pages after.
    pub pages_after: u64,
}

/// A walk over all trees that moves pages towards the file's beginning.
#[derive(Clone, Debug)]
pub struct Compaction {
    /// Pages from this one on are moved.
    end: PageId,
    /// The tree where the walk continues.
    tree: Bytes,
    /// The key where the walk continues.
    key: Vec<u8>,
}

/// The result of one step of the walk.
struct Moved {
    /// How many pages the step has read.
    pages: usize,
    /// The key where the walk continues in this tree; `None` at the end of the tree.
    next: Option<Vec<u8>>,
}

/// A cut of the file's end that has begun. If it is not finished, the file stays longer than
/// necessary.
#[must_use = "the file is cut when this is finished"]
#[doc(hidden)]
pub struct Cut {
    shared: Arc<Shared>,
    /// The new number of pages, if any page is cut off.
    end: Option<u32>,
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
        if let Some(end) = self.end {
            self.shared.pager.cut(end)?;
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
        let mut end = PageId(FIRST_PAGE + self.freelist.used().len() as u32);
        if !self.secure_room() {
            // No place gets free without checkpoints. So the places are for the pages that have
            // none on disk.
            end = end.max(PageId(self.shared.pager.stored_pages()));
        }
        Ok(Compaction { end, tree: Bytes::new(), key: Vec::new() })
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

            let moved = self.move_leaf(walk, pages - seen);
            let moved = moved.map_err(|error| self.shared.pager.fail(error))?;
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
        self.shared.pager.begin_cut();

        let is_complete = ((before - after) as usize) < pages;
        let end = (after < before).then_some(after);
        Ok(Cut { shared: self.shared.clone(), end, is_complete })
    }

    /// Moves the leaf at the walk's key, the branches above it, and the chains of its long values
    /// from that key on. Stops after about `limit` pages of chains.
    fn move_leaf(&mut self, walk: &Compaction, limit: usize) -> Result<Moved, StorageError> {
        let root = self.root(&walk.tree);
        let Some(top) = root.page else { return Ok(Moved { pages: 1, next: None }) };

        // Find the leaf. The next one begins at the separator to its right.
        let mut next = None;
        let (path, place) = self.descend(top, &walk.key, |branch, at| {
            if at < branch.count() {
                next = Some(branch.key(at).to_vec());
            }
        })?;

        let from = place.at.unwrap_or_else(|at| at);
        let (mut child, mut moved) = self.move_chains(place.leaf, from, walk.end, limit)?;

        // Correct the pointers in the branches above.
        let mut old = place.leaf;
        for step in path.into_iter().rev() {
            let mut branch = self.move_page(step.branch, walk.end)?;
            if child.id != old.id {
                branch = self.own(branch)?;
                self.shared.pager.update(branch.id, |page| page.set_child(step.at, child));
            }
            old = step.branch;
            child = branch;
        }

        self.set_root(&walk.tree, Root { page: Some(child), ..root });
        moved.next = moved.next.or(next);
        Ok(moved)
    }

    /// Moves a leaf and the chains of its values from the `from`-th on. When these have `limit`
    /// pages, the rest is left for the next step.
    fn move_chains(
        &mut self,
        pointer: Pointer,
        from: usize,
        end: PageId,
        limit: usize,
    ) -> Result<(Pointer, Moved), StorageError> {
        let page = self.shared.pager.get(pointer)?;
        let mut own = self.move_page(pointer, end)?;
        let mut chained = 0;
        for at in from..page.count() {
            let Value::Chain { length, head } = page.value(at) else { continue };
            if chained >= limit {
                return Ok((own, Moved { pages: chained, next: Some(page.key(at).to_vec()) }));
            }
            chained += 1 + length as usize / OVERFLOW_BYTES;

            let pages = super::value::chain_pages(&self.shared.pager, length, head)?;
            if pages.iter().all(|pointer| pointer.id < end)
                || pages.len() > self.freelist.available()
            {
                continue;
            }

            let value = super::value::read_chain(&self.shared.pager, length, head)?;
            let head = self.add_chain(&value)?;
            self.free_chain(length, pages[0])?;

            own = self.own(own)?;
            let cell = ValueCell::new(page.key(at), Value::Chain { length, head });
            let fits = self.shared.pager.update(own.id, |page| page.put_entry(at, &cell, true));
            assert!(fits, "the new cell is as long as the old one");
        }
        Ok((own, Moved { pages: 1 + chained, next: None }))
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
