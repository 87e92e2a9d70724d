//! Writing ahead: dirty pages are written before the checkpoint that needs them, so that memory
//! stays bounded however long a checkpoint takes.
//!
//! Without further help, a store writes ahead during its changes, and they wait for the disk. An
//! owner that must not wait so long writes ahead between changes. The store can be changed at the
//! same time:
//!
//! ```text
//! Store::surplus   short   takes the oldest unwritten pages; they stay on their list
//! Surplus::write   long    writes images of them, on any thread; the store may change meanwhile
//! Store::let_go    short   pages that were not changed since are clean, and leave the list
//! ```
//! Invariants:
//! 1. A page is on the list of unwritten pages until its last image is on disk. So a checkpoint
//!    that begins at any time finds all pages that it has to write.
//! 2. If the owner is too slow, the store writes ahead during its changes, before dirty pages fill
//!    the cache. Only a lack of room on the disk prevents that (`growth`).
//!
//! The owner decides when to write ahead: it calls [`Store::surplus`] before each round of changes.

use std::sync::Arc;

use super::{Store, StoreCore};
use crate::storage::StorageError;
use crate::storage::page::PageId;
use crate::storage::pager::Written;

/// The most and the fewest pages that are written at once: 1 MiB and 128 KiB. There may be fewer
/// unwritten pages than that.
const MAX_PAGES: usize = 128;
const MIN_PAGES: usize = 16;

/// Pages that should be written ahead of the next checkpoint.
#[must_use = "pages stay dirty until they are written and let go"]
pub struct Surplus {
    shared: Arc<StoreCore>,
    pages: Vec<(PageId, u64)>,
    written: Vec<Written>,
}

impl Surplus {
    /// Writes the pages. Blocks.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] when the disk refuses; the store is poisoned then.
    pub fn write(&mut self) -> Result<(), StorageError> {
        let mut pages = self.pages.iter().copied();
        self.written = self.shared.pager.write_some(&mut pages)?;
        Ok(())
    }
}

impl Store {
    /// Leaves writing ahead to the owner, as long as the owner is fast enough.
    pub fn leave_surplus(&mut self) {
        self.owner_writes_ahead = true;
    }

    /// How many leaves and overflow pages the next checkpoint would have to write now.
    pub fn unwritten_pages(&self) -> usize {
        self.unwritten.len()
    }

    /// How many pages may change between two checkpoints without being written ahead.
    pub fn dirty_share(&self) -> u64 {
        self.shared.pager.cache().dirty_share() as u64
    }

    /// Returns some of the oldest unwritten pages, if there are more than the cache has room for,
    /// and the disk has room for them.
    pub fn surplus(&mut self) -> Option<Surplus> {
        // Pages that are free now need not be written.
        self.take_back();
        let surplus = self.shared.pager.cache().surplus(self.unwritten.len());
        if surplus == 0 || !self.secure_room_ahead() {
            return None;
        }

        let pager = &self.shared.pager;
        let wanted = surplus.clamp(MIN_PAGES, MAX_PAGES);
        let mut pages = Vec::with_capacity(wanted);
        while pages.len() < wanted
            && let Some((id, birth)) = self.unwritten.pop_front()
        {
            if pager.is_unwritten(id, birth) {
                pages.push((id, birth));
            }
        }

        // They stay on the list until they are on disk.
        for page in pages.iter().rev() {
            self.unwritten.push_front(*page);
        }

        let shared = self.shared.clone();
        (!pages.is_empty()).then(|| Surplus { shared, pages, written: Vec::new() })
    }

    /// Marks those pages as clean that were written and not changed since.
    pub fn let_go(&mut self, surplus: Surplus) {
        if !Arc::ptr_eq(&self.shared, &surplus.shared) {
            // The owner has replaced the store since.
            return;
        }
        let pager = &self.shared.pager;
        pager.mark_clean(surplus.written);
        self.release_room();

        // If a checkpoint has taken the list, other pages are first now. Any clean page may leave
        // the list. A page that was changed since is in use, so it goes to the end.
        let first = surplus.pages.len().min(self.unwritten.len());
        for _ in 0..first {
            let Some((id, birth)) = self.unwritten.pop_front() else { break };
            if pager.is_unwritten(id, birth) {
                self.unwritten.push_back((id, birth));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a page that changes while it is written is written again, and that the store
    //! writes ahead if the owner does not.

    use std::path::Path;

    use crate::env::SimDisk;
    use crate::storage::{PAGE_BYTES, PageCache, Store};

    const CACHE_PAGES: usize = 64;

    fn open(disk: &SimDisk) -> (Store, PageCache) {
        let cache = PageCache::new(CACHE_PAGES * PAGE_BYTES);
        let (mut store, _) = Store::open(disk, Path::new("/store"), cache.clone()).unwrap();
        store.leave_surplus();
        (store, cache)
    }

    fn insert(store: &mut Store, keys: std::ops::Range<u32>, byte: u8) {
        for key in keys {
            store.insert(b"t", &key.to_be_bytes(), &[byte; 1_000]).unwrap();
        }
    }

    #[test]
    fn what_changes_while_it_is_written_is_written_again() {
        let disk = SimDisk::new();
        let (mut store, _) = open(&disk);
        insert(&mut store, 0..200, 1);
        let mut surplus = store.surplus().expect("more than a quarter of the cache is dirty");
        surplus.write().unwrap();
        let unwritten = store.unwritten_pages();
        insert(&mut store, 0..20, 2);
        store.let_go(surplus);
        assert!(store.unwritten_pages() < unwritten, "some were not changed");
        store.checkpoint(b"").unwrap();
        drop(store);

        let (store, _) = open(&disk);
        for key in 0..200_u32 {
            let value = store.get(b"t", &key.to_be_bytes()).unwrap().unwrap();
            assert_eq!(value[0], if key < 20 { 2 } else { 1 }, "key {key}");
        }
    }

    #[test]
    fn a_checkpoint_that_begins_meanwhile_writes_everything() {
        let disk = SimDisk::new();
        let (mut store, _) = open(&disk);
        insert(&mut store, 0..200, 1);
        let surplus = store.surplus().expect("more than a quarter of the cache is dirty");
        let checkpoint = store.begin_checkpoint(b"").unwrap();
        checkpoint.write().unwrap();
        // This surplus was never written.
        store.let_go(surplus);
        drop(store);

        let report = Store::check_file(&disk, Path::new("/store")).unwrap();
        assert!(report.is_sound(), "{report:#?}");
        assert_eq!(open(&disk).0.entries(b"t"), 200);
    }

    #[test]
    fn a_store_that_is_left_alone_stays_within_the_cache() {
        let (mut store, cache) = open(&SimDisk::new());
        for from in (0..4_000).step_by(10) {
            insert(&mut store, from..from + 10, 1);
            assert!(cache.bytes() <= (CACHE_PAGES + 8) * PAGE_BYTES, "{} bytes", cache.bytes());
        }
    }
}
