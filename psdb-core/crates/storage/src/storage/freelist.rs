//! The freelist: which pages of a file may be written.
//!
//! ```text
//!            allocate                      free
//! available ──────────▶ used by the trees ──────▶ retired: a checkpoint still needs the page
//!     ▲                                                │
//!     │                                                ▼
//!     └────────────────────────────────────────── held: a snapshot still sees it
//! ```
//! A page that belongs to checkpoint `c` may be written again when two later checkpoints are
//! durable, since neither superblock leads to it then. After that it waits for the snapshots that
//! see it, and for no others: it is held for the newest of them, and when that one is dropped, for
//! the next. A page skips each state that it does not need. So one snapshot keeps at most the pages
//! that the trees had when it was taken, however long it exists.
//!
//! A checkpoint stores which pages it *uses*, one bit for each page. After opening, every page is
//! free that the checkpoint of neither superblock uses.
//!
//! The lowest available page is used first, so that pages at the end of the file get free.
//!
//! Invariants:
//! 1. A page is used, available, held or retired, and only one of these.
//! 2. No available page is used by a checkpoint that recovery could choose.
//! 3. No available page is seen by a snapshot.
//!
//! **See also:** `store::compact`, which returns free space to the file system.

use std::collections::VecDeque;
use std::ops::Range;

use super::page::PageId;
use super::store::{Era, Lifetime};
use crate::sorted::SortedMap;

/// The first page that is not a superblock. Superblocks are never free.
pub(super) const FIRST_PAGE: u32 = 2;

/// A set of pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PageSet {
    words: Vec<u64>,
    /// How many pages are in the set.
    len: usize,
}

impl PageSet {
    pub(super) fn contains(&self, id: PageId) -> bool {
        let word = id.0 as usize / 64;
        let bit = id.0 % 64;
        self.words.get(word).is_some_and(|word| word >> bit & 1 == 1)
    }

    /// Adds a page. Returns whether it is new.
    pub(super) fn insert(&mut self, id: PageId) -> bool {
        let word = id.0 as usize / 64;
        let bit = id.0 % 64;
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        let is_new = self.words[word] >> bit & 1 == 0;
        self.words[word] |= 1 << bit;
        self.len += usize::from(is_new);
        is_new
    }

    /// Removes a page. Returns whether it was in the set.
    pub(super) fn remove(&mut self, id: PageId) -> bool {
        let was_there = self.contains(id);
        if was_there {
            self.words[id.0 as usize / 64] &= !(1 << (id.0 % 64));
            self.len -= 1;
        }
        was_there
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The pages in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = PageId> {
        (0..self.words.len() * 64).map(|id| PageId(id as u32)).filter(|id| self.contains(*id))
    }

    /// The pages of `range` that are not in the set.
    fn others(&self, range: Range<u32>) -> impl Iterator<Item = PageId> {
        let words = (0..range.end.div_ceil(64))
            .filter(|at| self.words.get(*at as usize) != Some(&u64::MAX));
        let ids = words.flat_map(|at| at * 64..=at * 64 + 63).filter(move |id| range.contains(id));
        ids.map(PageId).filter(|id| !self.contains(*id))
    }

    /// The lowest page from the `from`-th word on, and the index of its word.
    fn lowest(&self, from: usize) -> Option<(PageId, usize)> {
        let words = self.words.iter().enumerate().skip(from);
        let (at, word) = words.into_iter().find(|(_, word)| **word != 0)?;
        Some((PageId(at as u32 * 64 + word.trailing_zeros()), at))
    }

    /// The highest page.
    pub(super) fn highest(&self) -> Option<PageId> {
        let (at, word) = self.words.iter().enumerate().rev().find(|(_, word)| **word != 0)?;
        Some(PageId(at as u32 * 64 + 63 - word.leading_zeros()))
    }

    /// How many bytes [`PageSet::encode`] returns for a file of `page_count` pages.
    pub(super) fn encoded_bytes(page_count: u32) -> usize {
        page_count.div_ceil(64) as usize * 8
    }

    /// Encodes the set as one bit for each page of the file.
    pub(super) fn encode(&self, page_count: u32) -> Vec<u8> {
        let mut bytes: Vec<u8> = self.words.iter().flat_map(|word| word.to_le_bytes()).collect();
        bytes.resize(PageSet::encoded_bytes(page_count), 0);
        bytes
    }

    /// Decodes what [`PageSet::encode`] returned, or returns what is wrong with it.
    pub(super) fn decode(bytes: &[u8], page_count: u32) -> Result<PageSet, String> {
        if bytes.len() != PageSet::encoded_bytes(page_count) {
            return Err(format!("{} bytes for {page_count} pages", bytes.len()));
        }

        let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        let words: Vec<u64> = words.collect();
        let len = words.iter().map(|word| word.count_ones() as usize).sum();
        let set = PageSet { words, len };

        match set.highest() {
            Some(id) if id.0 >= page_count => Err(format!("{id} is beyond the file's end")),
            _ => Ok(set),
        }
    }
}

impl FromIterator<PageId> for PageSet {
    fn from_iter<I: IntoIterator<Item = PageId>>(pages: I) -> PageSet {
        let mut set = PageSet::default();
        for id in pages {
            set.insert(id);
        }
        set
    }
}

/// A free page that must not be written yet.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    id: PageId,
    lifetime: Lifetime,
}

/// The pages of one file, by their use.
#[derive(Debug)]
pub(super) struct Freelist {
    used: PageSet,
    available: PageSet,
    /// No word of `available` below this one has a page.
    lowest: usize,
    /// By the era of the newest snapshot that sees them.
    held: SortedMap<u64, Vec<Waiting>>,
    /// Each with the last checkpoint that it belongs to. The oldest come first.
    retired: VecDeque<(u64, Waiting)>,
    page_count: u32,
}

impl Freelist {
    /// Makes the freelist of a file of `page_count` pages. `used` are the pages that the newest
    /// checkpoint, number `durable`, uses, and `older` those that the checkpoint before it uses.
    pub(super) fn new(page_count: u32, used: PageSet, older: &PageSet, durable: u64) -> Freelist {
        let mut available = PageSet::default();
        let mut retired = VecDeque::new();
        let checkpoint = durable.saturating_sub(1);
        for id in used.others(FIRST_PAGE..page_count) {
            if older.contains(id) {
                retired.push_back((checkpoint, Waiting { id, lifetime: Lifetime::default() }));
            } else {
                available.insert(id);
            }
        }
        Freelist { used, available, lowest: 0, held: SortedMap::new(), retired, page_count }
    }

    pub(super) fn page_count(&self) -> u32 {
        self.page_count
    }

    /// The pages that the trees and the lists of the last checkpoint use.
    pub(super) fn used(&self) -> &PageSet {
        &self.used
    }

    /// The pages that are used, held or retired.
    pub(super) fn unavailable(&self) -> PageSet {
        let all = (FIRST_PAGE..self.page_count).map(PageId);
        all.filter(|id| !self.available.contains(*id)).collect()
    }

    /// How many free pages may be written now.
    pub(super) fn available(&self) -> usize {
        self.available.len()
    }

    /// How many free pages must wait for snapshots or checkpoints.
    pub(super) fn waiting(&self) -> usize {
        self.held.values().map(Vec::len).sum::<usize>() + self.retired.len()
    }

    /// How many free pages wait for checkpoints.
    pub(super) fn retired(&self) -> usize {
        self.retired.len()
    }

    /// Whether the next page that is allocated comes before `id`.
    pub(super) fn has_place_before(&self, id: PageId) -> bool {
        self.available.lowest(self.lowest).is_some_and(|(lowest, _)| lowest < id)
    }

    /// Whether any free page waits for a checkpoint.
    pub(super) fn has_retired(&self) -> bool {
        !self.retired.is_empty()
    }

    /// Returns the lowest available page, or a new one at the end of the file. `None` if there are
    /// no more page numbers.
    pub(super) fn allocate(&mut self) -> Option<PageId> {
        let id = match self.available.lowest(self.lowest) {
            Some((id, word)) => {
                self.lowest = word;
                self.available.remove(id);
                id
            }
            None => {
                self.lowest = self.available.words.len();
                let id = PageId(self.page_count);
                self.page_count = self.page_count.checked_add(1)?;
                id
            }
        };
        assert!(self.used.insert(id), "{id} is used already");
        Some(id)
    }

    /// Frees a page. `checkpoint` is the last one that it belongs to. Returns whether it was used.
    ///
    /// This method and the next two call `discard` with each page that becomes available.
    pub(super) fn free(
        &mut self,
        id: PageId,
        lifetime: Lifetime,
        checkpoint: Option<u64>,
        era: &Era,
        discard: &mut dyn FnMut(PageId),
    ) -> bool {
        let was_used = self.used.remove(id);
        let page = Waiting { id, lifetime };
        match checkpoint {
            _ if !was_used => {}
            Some(last) => self.retired.push_back((last, page)),
            None => self.hold_if_seen(page, era, discard),
        }
        was_used
    }

    /// Ends the wait for checkpoints that recovery cannot choose any more. `durable` is the newest
    /// durable checkpoint.
    pub(super) fn reclaim_retired(
        &mut self,
        durable: u64,
        era: &Era,
        discard: &mut dyn FnMut(PageId),
    ) {
        while let Some((_, page)) = self.retired.pop_front_if(|(last, _)| *last + 2 <= durable) {
            self.hold_if_seen(page, era, discard);
        }
    }

    /// Ends the wait for snapshots that were dropped.
    pub(super) fn reclaim_held(&mut self, era: &Era, discard: &mut dyn FnMut(PageId)) {
        let mut released = Vec::new();
        self.held.retain(|snapshot, pages| {
            let exists = era.has_snapshot(*snapshot);
            if !exists {
                released.append(pages);
            }
            exists
        });

        for page in released {
            self.hold_if_seen(page, era, discard);
        }
    }

    /// Holds a page that no checkpoint needs, or makes it available if no snapshot sees it.
    fn hold_if_seen(&mut self, page: Waiting, era: &Era, discard: &mut dyn FnMut(PageId)) {
        if let Some(snapshot) = era.newest_to_see(page.lifetime) {
            self.held.entry(snapshot).or_default().push(page);
            return;
        }
        discard(page.id);
        self.available.insert(page.id);
        self.lowest = self.lowest.min(page.id.0 as usize / 64);
    }

    /// Removes available pages at the end of the file, `max_pages` at most. Returns the new number
    /// of pages.
    pub(super) fn cut(&mut self, max_pages: u32) -> u32 {
        let min_count = FIRST_PAGE.max(self.page_count.saturating_sub(max_pages));
        while self.page_count > min_count && self.available.remove(PageId(self.page_count - 1)) {
            self.page_count -= 1;
        }
        self.page_count
    }

    /// Checks that every page is in one list only.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut seen = self.used.clone();
        let retired = self.retired.iter().map(|(_, page)| page);
        for &Waiting { id, .. } in self.held.values().flatten().chain(retired) {
            if !seen.insert(id) {
                return Err(format!("{id} is in two lists"));
            }
        }

        for id in (FIRST_PAGE..self.page_count).map(PageId) {
            if seen.contains(id) == self.available.contains(id) {
                let known = if seen.contains(id) { "in two lists" } else { "lost" };
                return Err(format!("{id} is {known}"));
            }
        }

        let highest = seen.highest().max(self.available.highest());
        match highest {
            Some(id) if id.0 >= self.page_count => Err(format!("{id} is beyond the file's end")),
            _ => Ok(()),
        }
    }
}
