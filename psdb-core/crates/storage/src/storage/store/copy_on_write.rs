//! Copy on write: which pages the writer may change in place, and where copies go.
//!
//! - A page that was made since the last checkpoint began, and that no snapshot can see, is changed
//!   in place. The writer *owns* it.
//! - Any other page is copied to a new place, and the old place is freed.
//!
//! Invariant: a page that the writer owns is dirty and in memory, and the pointer to it is
//! unsettled.
//!
//! **See also:** `insert` and `remove` for the walks that lead to a page.

use std::sync::Arc;

use super::{Lifetime, Root, Store};
use crate::storage::StorageError;
use crate::storage::page::{Kind, Page, PageId, Pointer};

/// The most pages that one change writes ahead of the checkpoint.
const MAX_WRITTEN_AHEAD: usize = 256;

impl Store {
    /// Begins a change: notes which snapshots there are, reclaims free pages, and writes pages
    /// ahead if necessary.
    pub(super) fn begin_write(&mut self) -> Result<(), StorageError> {
        self.shared.pager.check_usable()?;
        self.take_back();

        let cache = self.shared.pager.cache();
        if self.owner_writes_ahead && !cache.is_flooded() {
            return Ok(());
        }

        let count = cache.surplus(self.unwritten.len()).min(MAX_WRITTEN_AHEAD);
        if count > 0 && self.secure_room_ahead() {
            self.shared.pager.write(self.unwritten.drain(..count))?;
        }
        Ok(())
    }

    /// Notes which snapshots there are, and reclaims the pages that are free now.
    pub fn take_back(&mut self) {
        let discard = &mut |id| self.spare.keep(self.shared.pager.discard(id));
        if self.shared.eras.refresh(&mut self.era) {
            self.freelist.reclaim_held(&self.era, discard);
        }
        if self.freelist.has_retired() {
            let progress = self.shared.progress.lock();
            // A mirror frees as much as one more checkpoint.
            let durable = progress.newest.generation + u64::from(progress.is_mirrored());
            drop(progress);
            self.freelist.reclaim_retired(durable, &self.era, discard);
        }
    }

    /// Returns a free place of the file.
    pub(super) fn allocate(&mut self) -> Result<PageId, StorageError> {
        self.freelist.allocate().ok_or_else(|| StorageError::Refused {
            reason: format!("{} has no more page numbers", self.shared.pager.path().display()),
        })
    }

    /// Adds a new page in a free place.
    pub(super) fn add(&mut self, page: impl Into<Arc<Page>>) -> Result<Pointer, StorageError> {
        let page = page.into();
        let id = self.allocate()?;
        let generation = page.generation();
        self.place(id, page);
        Ok(Pointer::unsettled(id, generation))
    }

    /// Puts a new page in a place that was allocated for it.
    pub(super) fn place(&mut self, id: PageId, page: impl Into<Arc<Page>>) {
        let page = page.into();
        if page.kind() != Kind::Branch {
            self.unwritten.push_back((id, self.era.current));
        }
        self.changed_pages += 1;
        self.shared.pager.create(id, page, self.era.current);
    }

    /// Replaces the content of a page that the writer owns. The page keeps its birth, under which
    /// it is on the list of unwritten pages.
    pub(super) fn replace(&mut self, id: PageId, page: Page) {
        self.shared.pager.update(id, |old| *old = page);
    }

    /// Returns a page that the writer owns: this one, or else a copy in a new place.
    pub(super) fn own(&mut self, pointer: Pointer) -> Result<Pointer, StorageError> {
        if self.shared.pager.is_dirty_since(pointer.id, self.era.newest_snapshot()) {
            return Ok(Pointer::unsettled(pointer.id, pointer.generation));
        }
        let mut page = self.shared.pager.get(pointer)?;
        let id = self.allocate()?;
        self.free(pointer)?;
        let is_changed = pointer.generation == self.generation;
        let is_unwritten = || self.shared.pager.is_dirty_since(pointer.id, None);
        self.repeated_pages += u64::from(is_changed && is_unwritten());

        // Few readers want an old leaf again, and these find it in the file. So its memory serves
        // the new one. `make_mut` copies only a page that the cache or a reader still holds.
        if page.kind() == Kind::Leaf {
            self.shared.pager.evict(pointer.id);
        }
        self.spare.make_mut(&mut page).set_generation(self.generation);
        self.place(id, page);
        Ok(Pointer::unsettled(id, self.generation))
    }

    /// Frees a page of a tree.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] when the page is free already: then two pages have pointed to it.
    pub(super) fn free(&mut self, pointer: Pointer) -> Result<(), StorageError> {
        self.last_leaf.forget();

        let last_begun = self.generation - 1;
        let checkpoint = (pointer.generation <= last_begun).then_some(last_begun);
        let pager = &self.shared.pager;
        let lifetime = match self.era.newest_snapshot() {
            None => Lifetime::default(),
            Some(_) => Lifetime {
                generation: pointer.generation,
                birth: pager.birth(pointer),
                freed: self.era.current,
            },
        };
        pager.change_map(|map| map.retire(pointer.id));
        let discard = &mut |id| drop(pager.discard(id));
        let was_used = self.freelist.free(pointer.id, lifetime, checkpoint, &self.era, discard);

        let twice = || pager.corrupt(pointer.id, "more than one page points here");
        if was_used { Ok(()) } else { Err(twice()) }
    }

    /// Sets the root of a tree.
    pub(super) fn set_root(&mut self, tree: &[u8], root: Root) {
        match self.catalog.get(tree) {
            Some(known) if *known == root => {}
            _ => {
                self.catalog.insert(self.last_leaf.name_of(tree), root);
            }
        }
    }

    /// Fills in the checksums of pages that the last checkpoint wrote, wherever pages that the
    /// writer owns point to them. After that the pager can forget these checksums.
    ///
    /// Only dirty branches can have such pointers. In others the checksums were filled in when they
    /// were written.
    pub(super) fn settle_pointers(&mut self) -> Result<(), StorageError> {
        let roots: Vec<_> = self.catalog.iter().map(|(name, root)| (name.clone(), *root)).collect();
        for (name, root) in roots {
            let Some(page) = root.page else { continue };
            if page.generation == self.generation {
                self.settle_below(page)?;
            } else if page.checksum.is_none() {
                let page = Some(self.shared.pager.settled(page)?);
                self.catalog.insert(name, Root { page, ..root });
            }
        }

        self.shared.pager.forget_written(|generation, birth| {
            generation < self.generation && !self.era.needs_birth(generation, birth)
        });
        Ok(())
    }

    /// Does the work of [`Store::settle_pointers`] for the branches at and below `pointer`.
    fn settle_below(&self, pointer: Pointer) -> Result<(), StorageError> {
        let pager = &self.shared.pager;
        // Children that the last checkpoint wrote, and children that the next one will write.
        let mut stale = Vec::new();
        let mut own = Vec::new();

        let page = pager.get(pointer)?;
        if page.kind() != Kind::Branch {
            return Ok(());
        }

        for at in 0..page.children() {
            let child = page.child(at);
            if child.generation == self.generation {
                own.push(child);
            } else if child.checksum.is_none() {
                stale.push((at, pager.settled(child)?));
            }
        }
        let level = page.level();
        drop(page);

        if !stale.is_empty() {
            pager.update_if_dirty(pointer.id, |page| {
                for (at, child) in &stale {
                    page.set_child(*at, *child);
                }
            });
        }
        if level > 1 {
            own.into_iter().try_for_each(|child| self.settle_below(child))?;
        }
        Ok(())
    }
}
