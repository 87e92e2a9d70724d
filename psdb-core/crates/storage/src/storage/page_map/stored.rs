//! The copies of the page map in the file.
//!
//! ```text
//! superblock ──▶ directory: links ──▶ chunks: the extents of 1,280 pages each
//! ```
//! Chunks and the pages of the directory are overflow pages with the id and generation 0. A *link*
//! is the extent and the checksum of such a page. The directory has as many levels as it needs,
//! and none for a single chunk.
//!
//! Each superblock has a copy of its own, so that damage costs only one checkpoint. A checkpoint
//! writes the chunks that have changed since the copy that it replaces.
//!
//! Invariant: a copy has the extent of each page that its checkpoint uses. Its other entries have
//! no meaning.

use std::collections::BTreeSet;

use super::sectors::TakenSectors;
use super::table::{CHUNK_BYTES, CHUNK_PAGES, ExtentTable};
use super::{Extent, Occupied, PageMap};
use crate::storage::StorageError;
use crate::storage::page::image::SECTOR_BYTES;
use crate::storage::page::{Kind, Page, PageId, Pointer, u32_at, u64_at};
use crate::storage::pager::Pager;
use crate::types::{PlantedBug, is_planted};

/// How many links a page of the directory has at most.
const DIRECTORY_LINKS: usize = 64;

/// Leads to a page of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Link {
    extent: Extent,
    checksum: u32,
}

impl Link {
    const BYTES: usize = Extent::BYTES + 4;

    fn encode(self) -> impl Iterator<Item = u8> {
        self.extent.encode().into_iter().chain(self.checksum.to_le_bytes())
    }

    fn decode(bytes: &[u8]) -> Link {
        let extent = Extent::decode(*bytes.first_chunk().expect("the caller has a whole link"));
        Link { extent, checksum: u32_at(bytes, Extent::BYTES) }
    }

    /// Reads its page, which must have a payload of `length` bytes.
    fn read(self, pager: &Pager, length: usize) -> Result<Page, StorageError> {
        let pointer = Pointer { id: PageId(0), generation: 0, checksum: Some(self.checksum) };
        let page = pager.read_extent(self.extent, pointer)?;
        if page.kind() != Kind::Overflow || page.payload().len() != length {
            let reason = "it is not a part of the page map";
            return Err(StorageError::corrupt(pager.path(), self.extent.offset(), reason));
        }
        Ok(page)
    }

    fn write(pager: &Pager, payload: &[u8]) -> Result<Link, StorageError> {
        let mut page = Page::overflow(0, payload, None);
        let checksum = page.seal(PageId(0));
        Ok(Link { extent: pager.write_unmapped(&page)?, checksum })
    }
}

/// What a superblock has of its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) struct MapRoot {
    top: Link,
    /// The checkpoint uses nothing from this byte on.
    pub(in crate::storage) end_bytes: u64,
}

impl MapRoot {
    pub(in crate::storage) const BYTES: usize = Link::BYTES + 8;

    pub(in crate::storage) fn encode(self) -> Vec<u8> {
        self.top.encode().chain(self.end_bytes.to_le_bytes()).collect()
    }

    pub(in crate::storage) fn decode(bytes: &[u8]) -> MapRoot {
        MapRoot { top: Link::decode(bytes), end_bytes: u64_at(bytes, Link::BYTES) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Chunk {
    link: Link,
    /// The count of changes that it has; `None` if it has to be written again.
    changes: Option<u64>,
}

/// Where one copy is in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::storage) struct MapCopy {
    chunks: Vec<Chunk>,
    directory: Vec<Link>,
}

impl MapCopy {
    /// Writes the copy for the next superblock in `slot`. All pages of its checkpoint are written.
    /// `None` in a file of version 1.
    pub(in crate::storage) fn write(
        pager: &Pager,
        slot: usize,
        page_count: u32,
    ) -> Result<Option<(MapRoot, MapCopy)>, StorageError> {
        let mut copy = MapCopy::default();
        for at in 0..levels(page_count)[0] {
            let plan = |map: &PageMap| map.kept_chunk(slot, at).ok_or_else(|| map.encode_chunk(at));
            copy.chunks.push(match pager.with_map(plan) {
                None => return Ok(None),
                Some(Ok(kept)) => kept,
                Some(Err((bytes, changes))) => Chunk { link: Link::write(pager, &bytes)?, changes },
            });
        }

        let mut links: Vec<Link> = copy.chunks.iter().map(|chunk| chunk.link).collect();
        while links.len() > 1 {
            let bytes: Vec<u8> = links.drain(..).flat_map(Link::encode).collect();
            for payload in bytes.chunks(DIRECTORY_LINKS * Link::BYTES) {
                links.push(Link::write(pager, payload)?);
            }
            copy.directory.extend(&links);
        }
        let end_bytes = pager.with_map(|map| map.sectors.taken_end() * SECTOR_BYTES as u64);
        Ok(end_bytes.map(|end_bytes| (MapRoot { top: links[0], end_bytes }, copy)))
    }

    fn extents(&self) -> impl Iterator<Item = Extent> {
        self.chunks.iter().map(|chunk| &chunk.link).chain(&self.directory).map(|link| link.extent)
    }
}

/// A copy that was read from the file.
#[derive(Clone, Debug, Default)]
pub(in crate::storage) struct StoredMap {
    pub(super) extents: ExtentTable,
    copy: MapCopy,
}

impl StoredMap {
    /// Reads the copy of a checkpoint with `page_count` pages.
    pub(in crate::storage) fn read(
        pager: &Pager,
        root: MapRoot,
        page_count: u32,
    ) -> Result<StoredMap, StorageError> {
        let levels = levels(page_count);
        if (levels[0] * SECTOR_BYTES) as u64 > pager.file_bytes()? {
            let reason = format!("the file is too short for a map of {page_count} pages");
            return Err(StorageError::corrupt(pager.path(), 0, reason));
        }

        let mut map = StoredMap::default();
        let mut links = vec![root.top];
        for count in levels.into_iter().rev().skip(1) {
            for link in std::mem::take(&mut links) {
                let length = (count - links.len()).min(DIRECTORY_LINKS) * Link::BYTES;
                links.extend(
                    link.read(pager, length)?.payload().chunks(Link::BYTES).map(Link::decode),
                );
                map.copy.directory.push(link);
            }
        }

        let similar = pager.with_map(|map| map.extents.clone()).unwrap_or_default();
        for link in links {
            let page = link.read(pager, CHUNK_BYTES)?;
            map.extents.push(page.payload(), &similar);
            map.copy.chunks.push(Chunk { link, changes: None });
        }
        Ok(map)
    }

    /// Adds a page to a map that is made again.
    pub(in crate::storage) fn insert(&mut self, id: PageId, extent: Extent) {
        self.extents.set(id, extent);
    }
}

impl PageMap {
    /// Notes that checkpoint `generation` is durable in `slot`, and frees what only the checkpoint
    /// before it in that slot has needed.
    pub(in crate::storage) fn advance(&mut self, slot: usize, generation: u64, copy: MapCopy) {
        let before = self.extents_of_copies();
        self.copies[slot] = copy;
        for extent in before.difference(&self.extents_of_copies()) {
            self.give_back(*extent);
        }
        self.reclaim(generation);
    }

    /// Notes that `slot` has a mirror of checkpoint `generation`.
    pub(in crate::storage) fn mirror(&mut self, slot: usize, generation: u64) {
        self.advance(slot, generation + 1, self.copies[1 - slot].clone());
    }

    /// Makes the next two checkpoints write all chunks.
    pub(in crate::storage) fn renew_copies(&mut self) {
        for chunk in self.copies.iter_mut().flat_map(|copy| &mut copy.chunks) {
            chunk.changes = None;
        }
    }

    /// How many pages the next copy needs at most, after `images` more pages were written.
    pub(in crate::storage) fn pages_of_next_copy(&self, page_count: u32, images: u64) -> u64 {
        let levels = levels(page_count);
        let due = |slot| (0..levels[0]).filter(|at| self.kept_chunk(slot, *at).is_none()).count();
        let chunks = (due(0).max(due(1)) + images as usize).min(levels[0]);
        (chunks + levels[1..].iter().sum::<usize>()) as u64
    }

    /// Claims the sectors of a checkpoint's copy, which may be that of the other superblock too.
    pub(super) fn adopt_copy(&mut self, checkpoint: Occupied<'_>, taken: &mut TakenSectors) {
        let Some(StoredMap { copy, .. }) = checkpoint.map else { return };
        let is_mirror = *copy == self.copies[1 - checkpoint.slot];
        if is_mirror || copy.extents().all(|extent| taken.claim(extent.sectors())) {
            self.copies[checkpoint.slot] = copy.clone();
        }
    }

    /// Finds the chunks of a checkpoint's copy that are right for the pages in use.
    pub(super) fn compare_copy(&mut self, checkpoint: Occupied<'_>) {
        let Some(stored) = checkpoint.map else { return };
        let is_right = |(extent, id)| stored.extents.get(id) == extent || !self.used.contains(id);
        for (at, chunk) in self.copies[checkpoint.slot].chunks.iter_mut().enumerate() {
            if self.extents.shares_chunk(&stored.extents, at)
                || self.extents.in_chunk(at).all(is_right)
            {
                chunk.changes = Some(self.changes.get(at).copied().unwrap_or(0));
            }
        }
    }

    pub(super) fn extents_of_copies(&self) -> BTreeSet<Extent> {
        self.copies.iter().flat_map(MapCopy::extents).collect()
    }

    /// Returns a chunk of the copy in `slot`, if the next copy there can use it.
    fn kept_chunk(&self, slot: usize, at: usize) -> Option<Chunk> {
        let chunk = *self.copies[slot].chunks.get(at)?;
        let other = self.copies[1 - slot].chunks.get(at);
        let changes = Some(self.changes.get(at).copied().unwrap_or(0));
        if is_planted(PlantedBug::ChunkInOneMap) && other.is_some_and(|it| it.changes == changes) {
            return Some(chunk);
        }

        let is_shared = other.is_some_and(|other| other.link == chunk.link);
        // Such a chunk would keep the file long.
        let (start, count) = (chunk.link.extent.start(), chunk.link.extent.count());
        let is_far = || start >= self.sectors.taken() && self.sectors.lowest(count) < start;
        (chunk.changes == changes && !is_shared && !is_far()).then_some(chunk)
    }

    /// Returns the bytes of a chunk, and its count of changes.
    fn encode_chunk(&self, at: usize) -> (Vec<u8>, Option<u64>) {
        (self.extents.chunk(at).to_vec(), Some(self.changes.get(at).copied().unwrap_or(0)))
    }
}

/// The number of chunks for `page_count` pages, and then that of each level of the directory.
fn levels(page_count: u32) -> Vec<usize> {
    let chunks = (page_count as usize).div_ceil(CHUNK_PAGES).max(1);
    let above = |count: &usize| (*count > 1).then(|| count.div_ceil(DIRECTORY_LINKS));
    std::iter::successors(Some(chunks), above).collect()
}
