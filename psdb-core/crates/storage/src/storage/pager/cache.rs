//! The page cache: pages of all stores of a process in memory, within one byte budget.
//!
//! Pages are spread over shards by a hash of store and page. A reader locks one shard for reading
//! while it looks at a page, so readers do not wait for each other. A writer locks one shard for
//! the time of one change.
//!
//! Clean pages are evicted by the clock algorithm. Each page has a mark that a read sets. When the
//! turn of a page comes, a marked page loses its mark and waits for another round, and an unmarked
//! page is dropped. Dirty pages stay until they are written. The more dirty pages there are, the
//! fewer clean pages may stay.
//!
//! Invariants:
//! 1. Only the store that owns a dirty page drops it.
//! 2. The content of a page never changes while a snapshot can see it. A store changes only dirty
//!    pages that no snapshot sees. Otherwise it replaces a page by one with the same content.
//!
//! The budget does not count pages that readers still hold after they were dropped here. A reader
//! holds one page at a time. Nor does it count the few spare pages of each store.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use crate::env::Env;
use crate::env::lock::{RwLock, rank};
use crate::sorted::Sort as _;
use crate::storage::page::{Kind, PAGE_BYTES, Page, PageId};

const MAX_SHARDS: usize = 64;
/// The budget if the size of the memory is unknown: 64 MiB.
const DEFAULT_BUDGET_BYTES: u64 = 64 << 20;
/// The smallest budget of a process: 1 MiB.
const MIN_BUDGET_BYTES: u64 = 1 << 20;
/// A shard of a small cache holds at least this many pages.
const MIN_SHARD_PAGES: usize = 64;
/// Dirty pages may take a quarter of the budget before some are written ahead.
const DIRTY_DIVISOR: usize = 4;
/// If the owner of a store writes ahead, the store itself does so only when dirty pages take more
/// than this many quarters of their part of the budget. See [`PageCache::is_flooded`].
const MAX_DIRTY_QUARTERS: usize = 3;
/// Clean pages always keep an eighth of the budget.
const CLEAN_DIVISOR: usize = 8;

/// Pages in memory, shared by all stores that are opened with clones of it.
#[derive(Clone)]
pub struct PageCache(Arc<CacheCore>);

struct CacheCore {
    shards: Box<[RwLock<Shard, rank::CacheShard>]>,
    budget_pages: usize,
    dirty: AtomicUsize,
    next_store: AtomicU32,
    /// The number of open stores.
    stores: AtomicUsize,
    /// Whether a page was ever dropped because the cache was full.
    was_full: AtomicBool,
}

type Frames = HashMap<u64, Frame, BuildHasherDefault<KeyHasher>>;

#[derive(Default)]
struct Shard {
    frames: Frames,
    /// Pages in the order of their turns. Some may be dropped or dirty by now.
    clock: VecDeque<u64>,
    clean: usize,
}

/// A page in memory.
struct Frame {
    page: Arc<Page>,
    is_dirty: bool,
    /// The era in which the page was made; 0 for pages that were read from disk.
    birth: u64,
    /// Whether the page is in `Shard::clock`.
    is_queued: bool,
    was_read: AtomicBool,
}

/// Names a page of one of the stores.
#[derive(Clone, Copy)]
pub(super) struct Key(u64);

impl Key {
    pub(super) fn new(store: u32, id: PageId) -> Key {
        Key(u64::from(store) << 32 | u64::from(id.0))
    }
}

/// Keys are small numbers. One multiplication spreads them.
#[derive(Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(self.0 ^ u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = product ^ product >> 32;
    }
}

impl PageCache {
    /// Makes a cache of about `bytes` bytes, and of at least 8 pages.
    pub fn new(bytes: usize) -> PageCache {
        let budget_pages = (bytes / PAGE_BYTES).max(8);
        let shards = (budget_pages / MIN_SHARD_PAGES).clamp(1, MAX_SHARDS);
        // Powers of two, so that a few bits of the hash choose the shard.
        let shards = 1 << shards.ilog2();
        PageCache(Arc::new(CacheCore {
            shards: (0..shards).map(|_| RwLock::default()).collect(),
            budget_pages,
            dirty: AtomicUsize::new(0),
            next_store: AtomicU32::new(0),
            stores: AtomicUsize::new(0),
            was_full: AtomicBool::new(false),
        }))
    }

    /// Makes a cache for all stores of a process. Its budget is `bytes`, or a quarter of the memory
    /// that the process may use.
    pub fn for_process(env: &Env, bytes: Option<u64>) -> PageCache {
        let quarter = || env.memory_bytes().map_or(DEFAULT_BUDGET_BYTES, |bytes| bytes / 4);
        let bytes = bytes.unwrap_or_else(quarter).max(MIN_BUDGET_BYTES);
        PageCache::new(usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// The budget in bytes.
    pub fn budget_bytes(&self) -> usize {
        self.0.budget_pages * PAGE_BYTES
    }

    /// The size of all pages in memory, in bytes.
    pub fn bytes(&self) -> usize {
        let pages = self.0.shards.iter().map(|shard| shard.read().frames.len());
        pages.sum::<usize>() * PAGE_BYTES
    }

    /// Whether pages were dropped because the cache was full, so that any lookup may have to read
    /// one.
    pub fn was_full(&self) -> bool {
        self.0.was_full.load(Ordering::Relaxed)
    }

    /// Adds a store and returns its number, which no other store of this cache has.
    pub(super) fn add_store(&self) -> u32 {
        self.0.stores.fetch_add(1, Ordering::Relaxed);
        self.0.next_store.fetch_add(1, Ordering::Relaxed)
    }

    /// Whether dirty pages take more than a quarter of the budget.
    pub fn is_too_dirty(&self) -> bool {
        self.0.dirty.load(Ordering::Relaxed) > self.0.budget_pages / DIRTY_DIVISOR
    }

    /// Whether there are so many dirty pages that the next change has to wait for the disk.
    pub(in crate::storage) fn is_flooded(&self) -> bool {
        let max_dirty = self.0.budget_pages / DIRTY_DIVISOR * MAX_DIRTY_QUARTERS;
        self.0.dirty.load(Ordering::Relaxed) > max_dirty
    }

    /// Returns how many of a store's `unwritten` pages should be written now.
    ///
    /// Dirty pages may take a quarter of the budget. Half of that is shared equally among the
    /// stores. The other half is for pages that a checkpoint is writing.
    pub fn surplus(&self, unwritten: usize) -> usize {
        if self.is_too_dirty() { unwritten.saturating_sub(self.dirty_share()) } else { 0 }
    }

    /// How many dirty pages each store may keep between its checkpoints.
    pub(crate) fn dirty_share(&self) -> usize {
        let stores = self.0.stores.load(Ordering::Relaxed).max(1);
        self.0.budget_pages / DIRTY_DIVISOR / 2 / stores
    }

    fn shard_at(&self, key: Key) -> usize {
        let spread = key.0.wrapping_mul(0xd6e8_feb8_6659_fd93) >> 40;
        spread as usize & (self.0.shards.len() - 1)
    }

    fn shard(&self, key: Key) -> &RwLock<Shard, rank::CacheShard> {
        &self.0.shards[self.shard_at(key)]
    }

    /// Calls `look` with a page, if it is in memory.
    pub(super) fn with<R>(&self, key: Key, look: impl FnOnce(&Page) -> R) -> Result<R, ()> {
        let shard = self.shard(key).read();
        let frame = shard.frames.get(&key.0).ok_or(())?;
        frame.mark_read();
        Ok(look(&frame.page))
    }

    pub(super) fn get(&self, key: Key) -> Option<Arc<Page>> {
        let shard = self.shard(key).read();
        let frame = shard.frames.get(&key.0)?;
        frame.mark_read();
        Some(frame.page.clone())
    }

    /// Returns several pages at once; `None` for each that is not in memory.
    ///
    /// Cloning an `Arc` writes a counter in the page's own memory, and the processor waits until
    /// that memory is loaded. So all counters are read first, and the waits overlap.
    pub(super) fn get_all(&self, keys: &[Key]) -> Vec<Option<Arc<Page>>> {
        let mut shards: Vec<usize> = keys.iter().map(|key| self.shard_at(*key)).collect();
        shards.sort_small();
        shards.dedup();
        // No deadlock: readers lock shards in ascending order, and a writer locks only one shard.
        let locked: Vec<_> = RwLock::read_some(&self.0.shards, &shards).collect();

        let frame = |key: &Key| {
            let (_, shard) = locked.iter().find(|(at, _)| *at == self.shard_at(*key))?;
            shard.frames.get(&key.0)
        };
        let frames: Vec<Option<&Frame>> = keys.iter().map(frame).collect();

        // Load the memory of all pages before the first is cloned.
        black_box(frames.iter().flatten().fold(0, |sum, frame| sum ^ frame.page.count()));

        let hold = |frame: &Frame| {
            frame.mark_read();
            frame.page.clone()
        };
        frames.into_iter().map(|frame| frame.map(hold)).collect()
    }

    /// Returns a page that waits to be written, and its birth.
    pub(super) fn dirty_page(&self, key: Key) -> Option<(Arc<Page>, u64)> {
        let shard = self.shard(key).read();
        let frame = shard.frames.get(&key.0).filter(|frame| frame.is_dirty)?;
        Some((frame.page.clone(), frame.birth))
    }

    /// Whether a dirty leaf or overflow page with this birth is in memory.
    pub(super) fn is_unwritten(&self, key: Key, birth: u64) -> bool {
        let shard = self.shard(key).read();
        let frame = shard.frames.get(&key.0);
        frame.is_some_and(|frame| {
            frame.is_dirty && frame.birth == birth && frame.page.kind() != Kind::Branch
        })
    }

    /// Whether `page` is still the dirty page at its place.
    pub(super) fn is_unchanged(&self, key: Key, page: &Arc<Page>) -> bool {
        let shard = self.shard(key).read();
        let frame = shard.frames.get(&key.0);
        frame.is_some_and(|frame| frame.is_dirty && Arc::ptr_eq(&frame.page, page))
    }

    /// The birth of a page that is in memory, and whether it is dirty.
    pub(super) fn birth(&self, key: Key) -> Option<(u64, bool)> {
        let shard = self.shard(key).read();
        shard.frames.get(&key.0).map(|frame| (frame.birth, frame.is_dirty))
    }

    /// Adds a page that was read from disk. If there is one already, that one stays and is
    /// returned.
    pub(super) fn add_clean(&self, key: Key, page: Arc<Page>) -> Arc<Page> {
        let mut shard = self.shard(key).write();
        if let Some(frame) = shard.frames.get(&key.0) {
            return frame.page.clone();
        }

        let frame = Frame {
            page: page.clone(),
            is_dirty: false,
            birth: 0,
            is_queued: true,
            was_read: AtomicBool::new(false),
        };
        shard.frames.insert(key.0, frame);
        shard.clock.push_back(key.0);
        shard.clean += 1;
        self.evict(&mut shard);
        page
    }

    /// Adds a page that has to be written, in place of any other.
    pub(super) fn put_dirty(&self, key: Key, page: Arc<Page>, birth: u64) {
        let mut shard = self.shard(key).write();
        let old = shard.frames.remove(&key.0);
        match &old {
            Some(frame) if frame.is_dirty => {}
            Some(_) => {
                shard.clean -= 1;
                self.0.dirty.fetch_add(1, Ordering::Relaxed);
            }
            None => {
                self.0.dirty.fetch_add(1, Ordering::Relaxed);
            }
        }

        let frame = Frame {
            page,
            is_dirty: true,
            birth,
            is_queued: old.is_some_and(|frame| frame.is_queued),
            was_read: AtomicBool::new(true),
        };
        shard.frames.insert(key.0, frame);
        self.evict(&mut shard);
    }

    /// Changes a dirty page.
    pub(super) fn update<R>(&self, key: Key, change: impl FnOnce(&mut Page) -> R) -> Option<R> {
        let mut shard = self.shard(key).write();
        let frame = shard.frames.get_mut(&key.0).filter(|frame| frame.is_dirty)?;
        Some(change(Arc::make_mut(&mut frame.page)))
    }

    /// Changes a dirty page that was made after `era`.
    pub(super) fn update_since<R>(
        &self,
        key: Key,
        era: Option<u64>,
        change: impl FnOnce(&mut Page) -> R,
    ) -> Option<R> {
        let mut shard = self.shard(key).write();
        let frame = shard.frames.get_mut(&key.0)?;
        let is_own = frame.is_dirty && Some(frame.birth) > era;
        is_own.then(|| change(Arc::make_mut(&mut frame.page)))
    }

    /// Marks a page as clean and replaces it by `image`, which is on disk. Does nothing and returns
    /// `false`, if the page is not `written` any more.
    pub(super) fn mark_clean(&self, key: Key, written: &Arc<Page>, image: Arc<Page>) -> bool {
        let mut shard = self.shard(key).write();
        let Some(frame) = shard.frames.get_mut(&key.0) else { return false };
        if !frame.is_dirty || !Arc::ptr_eq(&frame.page, written) {
            return false;
        }

        frame.page = image;
        frame.is_dirty = false;
        let enters_clock = !std::mem::replace(&mut frame.is_queued, true);
        if enters_clock {
            shard.clock.push_back(key.0);
        }
        shard.clean += 1;
        self.0.dirty.fetch_sub(1, Ordering::Relaxed);
        self.evict(&mut shard);
        true
    }

    /// Removes a page whose place in the file is free. Returns it, and whether it was dirty.
    pub(super) fn discard(&self, key: Key) -> Option<(Arc<Page>, bool)> {
        self.remove_if(key, |_| true).map(|frame| (frame.page, frame.is_dirty))
    }

    /// Evicts a page now, unless it is dirty.
    pub(super) fn evict_page(&self, key: Key) {
        self.remove_if(key, |frame| !frame.is_dirty);
    }

    fn remove_if(&self, key: Key, may_go: fn(&Frame) -> bool) -> Option<Frame> {
        let mut shard = self.shard(key).write();
        let Entry::Occupied(place) = shard.frames.entry(key.0) else { return None };
        if !may_go(place.get()) {
            return None;
        }
        let frame = place.remove();
        self.forget(&mut shard, &frame);
        if frame.is_queued {
            // The clock skips dropped pages when their turn comes. It is trimmed only if it has
            // many of them.
            shard.trim_clock();
        }
        Some(frame)
    }

    /// Removes a store and drops all its pages.
    pub(super) fn remove_store(&self, store: u32) {
        self.0.stores.fetch_sub(1, Ordering::Relaxed);
        for shard in &self.0.shards {
            let mut shard = shard.write();
            let all = std::mem::take(&mut shard.frames);
            let (gone, kept): (Frames, Frames) =
                all.into_iter().partition(|(key, _)| (*key >> 32) as u32 == store);
            shard.frames = kept;

            for frame in gone.values() {
                self.forget(&mut shard, frame);
            }
            shard.trim_clock();
        }
    }

    /// Updates the counts after `frame` was dropped.
    fn forget(&self, shard: &mut Shard, frame: &Frame) {
        if frame.is_dirty {
            self.0.dirty.fetch_sub(1, Ordering::Relaxed);
        } else {
            shard.clean -= 1;
        }
    }

    /// Drops clean pages until the shard is within its part of the budget.
    fn evict(&self, shard: &mut Shard) {
        let budget = self.0.budget_pages;
        let dirty = self.0.dirty.load(Ordering::Relaxed);
        let clean = budget.saturating_sub(dirty).max(budget / CLEAN_DIVISOR);
        let limit = (clean / self.0.shards.len()).max(1);

        // Two rounds clear all marks.
        let mut turns = 2 * shard.clock.len();
        while shard.clean > limit && turns > 0 {
            turns -= 1;
            let Some(key) = shard.clock.pop_front() else { break };
            match shard.frames.get_mut(&key) {
                None => {}
                Some(frame) if frame.is_dirty => frame.is_queued = false,
                Some(frame) if frame.was_read.swap(false, Ordering::Relaxed) => {
                    shard.clock.push_back(key);
                }
                Some(_) => {
                    shard.frames.remove(&key);
                    shard.clean -= 1;
                    self.0.was_full.store(true, Ordering::Relaxed);
                }
            }
        }
    }
}

impl Shard {
    /// Removes dropped pages from the clock when there are more of them than pages in memory.
    fn trim_clock(&mut self) {
        if self.clock.len() <= 2 * self.frames.len() + MIN_SHARD_PAGES {
            return;
        }

        // Keep the first turn of each page. `is_queued` shows which pages have had theirs.
        let mut kept = VecDeque::with_capacity(self.frames.len());
        for frame in self.frames.values_mut() {
            frame.is_queued = false;
        }
        for key in std::mem::take(&mut self.clock) {
            if let Some(frame) = self.frames.get_mut(&key)
                && !std::mem::replace(&mut frame.is_queued, true)
            {
                kept.push_back(key);
            }
        }
        self.clock = kept;
    }
}

impl Frame {
    /// Notes that the page was read. Writes only if the mark is not set, since other readers use
    /// the same memory.
    fn mark_read(&self) {
        if !self.was_read.load(Ordering::Relaxed) {
            self.was_read.store(true, Ordering::Relaxed);
        }
    }
}

impl fmt::Debug for PageCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PageCache").field("budget_bytes", &self.budget_bytes()).finish()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the cache keeps its budget, that pages in use stay, and that dirty pages always
    //! stay.

    use super::*;

    fn key(n: u32) -> Key {
        Key::new(0, PageId(n))
    }

    #[test]
    fn clean_pages_go_when_there_are_too_many_and_the_used_ones_last() {
        let cache = PageCache::new(8 * PAGE_BYTES);
        for n in 0..100 {
            cache.add_clean(key(n), Arc::new(Page::leaf(1)));
            cache.with(key(0), |_| ()).expect("the page that is read all the time stays");
            assert!(cache.bytes() <= 8 * PAGE_BYTES);
        }
        assert!(cache.get(key(1)).is_none(), "the others have gone");
    }

    #[test]
    fn dirty_pages_stay_until_they_are_clean() {
        let cache = PageCache::new(8 * PAGE_BYTES);
        for n in 0..20 {
            cache.put_dirty(key(n), Arc::new(Page::leaf(1)), 1);
        }
        assert!(cache.is_too_dirty());
        for n in 100..200 {
            cache.add_clean(key(n), Arc::new(Page::leaf(1)));
        }
        for n in 0..20 {
            let (page, birth) = cache.dirty_page(key(n)).expect("dirty pages stay");
            assert_eq!(birth, 1);
            cache.mark_clean(key(n), &page, Arc::new(Page::leaf(1)));
        }
        assert!(!cache.is_too_dirty());
        for n in 200..300 {
            cache.add_clean(key(n), Arc::new(Page::leaf(1)));
        }
        assert!(cache.bytes() <= 8 * PAGE_BYTES);
    }

    #[test]
    fn pages_read_together_are_those_read_one_by_one() {
        let cache = PageCache::new(1_000 * PAGE_BYTES);
        for n in (0..200).filter(|n| n % 3 > 0) {
            cache.add_clean(key(n), Arc::new(Page::leaf(u64::from(n))));
        }
        let keys: Vec<Key> = [7, 3, 199, 7, 0, 100, 500].map(key).into();
        let generation = |page: &Option<Arc<Page>>| page.as_ref().map(|page| page.generation());
        let found: Vec<_> = cache.get_all(&keys).iter().map(generation).collect();
        assert_eq!(found, [Some(7), None, Some(199), Some(7), None, Some(100), None]);
        assert!(cache.get_all(&[]).is_empty());
    }

    #[test]
    fn reusing_a_place_needs_no_more_memory() {
        let cache = PageCache::new(64 * PAGE_BYTES);
        for _ in 0..10_000 {
            cache.put_dirty(key(3), Arc::new(Page::leaf(1)), 1);
            let (page, _) = cache.dirty_page(key(3)).unwrap();
            cache.mark_clean(key(3), &page, Arc::new(Page::leaf(1)));
            cache.put_dirty(key(4), Arc::new(Page::leaf(1)), 1);
            let (page, _) = cache.dirty_page(key(4)).unwrap();
            cache.mark_clean(key(4), &page, Arc::new(Page::leaf(1)));
            cache.discard(key(4));
        }
        assert!(cache.shard(key(3)).read().clock.len() < 1_000);
        cache.add_store();
        cache.remove_store(0);
        assert_eq!(cache.bytes(), 0);
    }
}
