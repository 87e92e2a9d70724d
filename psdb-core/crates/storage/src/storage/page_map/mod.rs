//! The page map: in which sectors a file of version 2 has the image of each page.
//!
//! ```text
//! page id ──▶ extent: first sector, number of sectors ──▶ image ──▶ page
//! ```
//! A page gets its extent when it is written, and loses it when its id is available again
//! (`freelist`). Pointers have only ids. So an image can move without a change of any tree. Its old
//! extent then waits until neither superblock leads to it.
//!
//! A file of version 1 has page `n` at sector `16 n`. That is a valid map too, so such a file
//! becomes one of version 2 without moving a page.
//!
//! - `table`: the extents in memory. `stored`: their copies in the file. `sectors`: free sectors.
//!
//! Invariants:
//! 1. A sector is free, or belongs to exactly one extent or superblock.
//! 2. No free sector is used by a checkpoint that recovery could choose.
//! 3. An extent is entered only after its image was written.
//!
//! **See also:** `page::image` for the content of an extent; `store::relocate`, which moves images.

mod sectors;
mod stored;
mod table;

use std::collections::VecDeque;
use std::ops::Range;

use sectors::{Sectors, TakenSectors};
pub(super) use stored::{MapCopy, MapRoot, StoredMap};
use table::{CHUNK_PAGES, ExtentTable};

use super::freelist::{FIRST_PAGE, PageSet};
use super::page::PageId;
use super::page::image::{PAGE_SECTORS, SECTOR_BYTES};
use crate::types::{PlantedBug, is_planted};

/// The first sector behind the superblocks.
pub(super) const FIRST_SECTOR: u64 = FIRST_PAGE as u64 * PAGE_SECTORS;
/// Fragments of up to one sector in this many are usual, and compaction leaves them.
pub(super) const USUAL_FRAGMENTS: u64 = 16;

/// The sectors of one image. Extents sort by their place in the file.
///
/// ```text
/// | first sector, 40 bits | 0, 2 bits | written as version 2, 1 bit | sectors, 5 bits |
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Extent(u64);

impl Extent {
    const BYTES: usize = 6;
    /// For a page that has no image.
    const NONE: Extent = Extent(0);
    const CONVERTED: u64 = 1 << 5;

    pub(super) fn new(start: u64, count: u64) -> Extent {
        Extent(start << 8 | Extent::CONVERTED | count)
    }

    /// The place of a page in a file of version 1.
    pub(super) fn fixed(id: PageId) -> Extent {
        Extent((u64::from(id.0) * PAGE_SECTORS) << 8 | PAGE_SECTORS)
    }

    pub(super) fn start(self) -> u64 {
        self.0 >> 8
    }

    pub(super) fn count(self) -> u64 {
        self.0 % Extent::CONVERTED
    }

    pub(super) fn sectors(self) -> Range<u64> {
        self.start()..self.start() + self.count()
    }

    /// Where it begins, in bytes.
    pub(super) fn offset(self) -> u64 {
        self.start() * SECTOR_BYTES as u64
    }

    /// Whether its page was written to a file of version 1, and so was never compressed.
    pub(super) fn is_outdated(self) -> bool {
        self.0 & Extent::CONVERTED == 0
    }

    fn encode(self) -> [u8; Extent::BYTES] {
        let [bytes @ .., _, _] = self.0.to_le_bytes();
        bytes
    }

    fn decode(bytes: [u8; Extent::BYTES]) -> Extent {
        let mut number = [0; 8];
        number[..Extent::BYTES].copy_from_slice(&bytes);
        Extent(u64::from_le_bytes(number))
    }
}

/// What a checkpoint has in the file.
#[derive(Clone, Copy)]
pub(super) struct Occupied<'a> {
    pub(super) slot: usize,
    pub(super) generation: u64,
    pub(super) used: &'a PageSet,
    /// `None` in version 1.
    pub(super) map: Option<&'a StoredMap>,
}

impl Occupied<'_> {
    fn extents(&self) -> ExtentTable {
        let fixed = || {
            let mut table = ExtentTable::default();
            self.used.iter().for_each(|id| table.set(id, Extent::fixed(id)));
            table
        };
        self.map.map_or_else(fixed, |map| map.extents.clone())
    }
}

/// The sectors of a file, as they will be when its dirty pages are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct SectorUse {
    pub(super) all: u64,
    /// Free sectors, without the usual fragments.
    pub(super) available: u64,
    /// Sectors that only older checkpoints or snapshots need.
    pub(super) waiting: u64,
}

/// The extents of one file.
#[derive(Debug, Default)]
pub(super) struct PageMap {
    extents: ExtentTable,
    /// The pages that the trees and lists use now, and the free ones that keep their extents.
    used: PageSet,
    waiting: PageSet,
    /// The number and the sectors of the extents of all pages.
    images: u64,
    image_sectors: u64,
    /// The sectors of waiting pages and of `vacated`.
    waiting_sectors: u64,
    /// The old extents of moved images, each with the last checkpoint that may lead to it.
    vacated: VecDeque<(u64, Extent)>,
    /// For each chunk of the map, how often it has changed.
    changes: Vec<u64>,
    /// The copy of the map that each superblock leads to.
    copies: [MapCopy; 2],
    pub(super) sectors: Sectors,
}

impl PageMap {
    /// A map that only finds pages.
    pub(super) fn for_reading(stored: &StoredMap) -> PageMap {
        PageMap { extents: stored.extents.clone(), ..PageMap::default() }
    }

    /// The map of a file with `end` sectors and these checkpoints. A page whose extent is not in
    /// the file, or overlaps another, gets none, so that reading it reports damage. No image has
    /// more than `place` sectors.
    pub(super) fn new(
        end: u64,
        place: u64,
        newest: Occupied<'_>,
        older: Option<Occupied<'_>>,
    ) -> PageMap {
        let mut taken = TakenSectors::new(end.max(FIRST_SECTOR));
        taken.claim(0..FIRST_SECTOR);
        let stored = newest.extents();
        let mut map =
            PageMap { used: newest.used.clone(), extents: stored.clone(), ..PageMap::default() };
        stored.iter().for_each(|(extent, id)| {
            if newest.used.contains(id) && taken.claim(extent.sectors()) {
                map.images += 1;
                map.image_sectors += extent.count();
            } else {
                map.extents.set(id, Extent::NONE);
            }
        });
        map.adopt_copy(newest, &mut taken);

        if let Some(older) = older {
            map.keep_older(older, newest.generation.saturating_sub(1), &mut taken);
            map.adopt_copy(older, &mut taken);
        }

        for checkpoint in older.into_iter().chain([newest]) {
            map.compare_copy(checkpoint);
        }
        map.sectors = taken.into_free(place);
        map
    }

    /// Claims the extents that only the older checkpoint, number `generation`, has.
    fn keep_older(&mut self, older: Occupied<'_>, generation: u64, taken: &mut TakenSectors) {
        let stored = older.extents();
        for at in 0..stored.chunk_count() {
            if stored.shares_chunk(&self.extents, at) {
                continue;
            }
            for (extent, id) in stored.in_chunk(at) {
                if self.extents.get(id) == extent
                    || !older.used.contains(id)
                    || !taken.claim(extent.sectors())
                {
                    continue;
                }
                if self.used.contains(id) {
                    self.vacate(extent, generation);
                } else {
                    self.waiting.insert(id);
                    self.replace(id, extent);
                }
            }
        }
    }

    /// Treats all free sectors as taken, because a checkpoint that cannot be read may use them.
    pub(super) fn keep_free_sectors(&mut self) {
        self.sectors = Sectors::new(self.sectors.end(), self.sectors.place);
    }

    pub(super) fn get(&self, id: PageId) -> Option<Extent> {
        Some(self.extents.get(id)).filter(|extent| *extent != Extent::NONE)
    }

    /// The images that begin in these sectors, in any order.
    pub(super) fn images_in(&self, sectors: &Range<u64>) -> Vec<(Extent, PageId)> {
        self.extents.iter().filter(|(extent, _)| sectors.contains(&extent.start())).collect()
    }

    /// Notes that an id has a new page.
    pub(super) fn add(&mut self, id: PageId) {
        self.used.insert(id);
    }

    /// Notes that a page was freed. It keeps its extent until [`PageMap::release`].
    pub(super) fn retire(&mut self, id: PageId) {
        if self.used.remove(id) {
            self.waiting.insert(id);
            self.waiting_sectors += self.get(id).map_or(0, Extent::count);
        }
    }

    /// Frees the extent of a page whose id is available.
    pub(super) fn release(&mut self, id: PageId) {
        if self.get(id).is_some() {
            let old = self.replace(id, Extent::NONE);
            self.give_back(old);
        }
        self.used.remove(id);
        self.waiting.remove(id);
    }

    /// Enters the image of a page that belongs to no durable checkpoint yet.
    pub(super) fn set(&mut self, id: PageId, extent: Extent) {
        // The page may have been released while it was written.
        let exists = self.used.contains(id) || self.waiting.contains(id);
        let unneeded = if exists { self.replace(id, extent) } else { extent };
        self.give_back(unneeded);
    }

    /// Enters a copy of an image. `checkpoint` is the last one that may lead to the original.
    pub(super) fn relocate(&mut self, id: PageId, extent: Extent, checkpoint: u64) {
        let old = self.replace(id, extent);
        self.vacate(old, checkpoint);
    }

    /// How many old extents of moved images wait for checkpoints.
    pub(super) fn vacated(&self) -> u64 {
        self.vacated.len() as u64
    }

    /// Frees the old extents that neither superblock leads to. `durable` is the newest checkpoint.
    fn reclaim(&mut self, durable: u64) {
        let age = if is_planted(PlantedBug::SectorsReusedEarly) { 1 } else { 2 };
        while let Some((_, extent)) = self.vacated.pop_front_if(|(last, _)| *last + age <= durable)
        {
            self.waiting_sectors -= extent.count();
            self.give_back(extent);
        }
    }

    /// About how many sectors this many pages take.
    pub(super) fn sectors_for(&self, pages: u64) -> u64 {
        (pages * self.image_sectors).checked_div(self.images).unwrap_or(pages * PAGE_SECTORS)
    }

    /// Counts the sectors. Each of the `dirty` pages is assumed to get an image of average size.
    pub(super) fn sector_use(&self, dirty: u64) -> SectorUse {
        let taken = self.sectors.taken() + self.sectors_for(dirty);
        let all = self.sectors.end().max(taken);
        let fragments = self.sectors.in_runs_below(self.sectors_for(1).min(PAGE_SECTORS));
        let available = (all - taken).saturating_sub(fragments.min(taken / USUAL_FRAGMENTS));
        SectorUse { all, available, waiting: self.waiting_sectors }
    }

    /// The number and the sectors of the images of all pages.
    pub(super) fn image_totals(&self) -> (u64, u64) {
        (self.images, self.image_sectors)
    }

    /// Checks that each sector has one use. No write may be under way.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut taken = TakenSectors::new(self.sectors.end());
        taken.claim(0..FIRST_SECTOR);
        let pages = self.extents.iter().map(|(extent, _)| extent);
        let vacated = self.vacated.iter().map(|(_, extent)| *extent);
        for extent in pages.chain(vacated).chain(self.extents_of_copies()) {
            if !taken.claim(extent.sectors()) {
                return Err(format!("sector {} is used twice", extent.start()));
            }
        }
        let (used, known) = (taken.into_free(self.sectors.place).taken(), self.sectors.taken());
        if used == known { Ok(()) } else { Err(format!("{used} sectors are used, not {known}")) }
    }

    fn vacate(&mut self, extent: Extent, checkpoint: u64) {
        self.waiting_sectors += extent.count();
        self.vacated.push_back((checkpoint, extent));
    }

    fn give_back(&mut self, extent: Extent) {
        if extent != Extent::NONE {
            self.sectors.give_back(extent.sectors());
        }
    }

    /// Sets the extent of a page, and returns the old one.
    fn replace(&mut self, id: PageId, extent: Extent) -> Extent {
        let chunk = id.0 as usize / CHUNK_PAGES;
        if self.changes.len() <= chunk {
            self.changes.resize(chunk + 1, 0);
        }
        // A stored chunk may keep the extents of pages that its checkpoint does not use.
        self.changes[chunk] += u64::from(extent != Extent::NONE);

        let old = self.extents.get(id);
        self.extents.set(id, extent);
        self.images = self.images + extent.count().min(1) - old.count().min(1);
        self.image_sectors = self.image_sectors + extent.count() - old.count();
        if self.waiting.contains(id) {
            self.waiting_sectors = self.waiting_sectors + extent.count() - old.count();
        }
        old
    }
}
