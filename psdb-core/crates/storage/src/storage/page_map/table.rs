//! The extents of all pages in memory, in chunks as the file has them.
//!
//! Opening a file needs the tables of both checkpoints and a third one for the store. They are
//! almost equal, so tables share a chunk until one of them changes it.

use std::sync::Arc;

use super::Extent;
use crate::storage::page::PageId;

/// How many pages have their extents in one chunk.
pub(super) const CHUNK_PAGES: usize = 1_280;
pub(super) const CHUNK_BYTES: usize = CHUNK_PAGES * Extent::BYTES;

static EMPTY_CHUNK: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// An extent for each page id. It is [`Extent::NONE`] until it is set.
#[derive(Clone, Debug, Default)]
pub(super) struct ExtentTable(Vec<Arc<[u8]>>);

impl ExtentTable {
    pub(super) fn get(&self, id: PageId) -> Extent {
        let at = id.0 as usize;
        Extent::decode(self.chunk(at / CHUNK_PAGES).as_chunks().0[at % CHUNK_PAGES])
    }

    pub(super) fn set(&mut self, id: PageId, extent: Extent) {
        let at = id.0 as usize;
        if self.0.len() <= at / CHUNK_PAGES {
            self.0.resize(at / CHUNK_PAGES + 1, EMPTY_CHUNK.into());
        }
        let chunk = Arc::make_mut(&mut self.0[at / CHUNK_PAGES]);
        chunk.as_chunks_mut().0[at % CHUNK_PAGES] = extent.encode();
    }

    /// The pages that have an extent, in the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Extent, PageId)> {
        (0..self.0.len()).flat_map(|at| self.in_chunk(at))
    }

    /// The same for one chunk.
    pub(super) fn in_chunk(&self, at: usize) -> impl Iterator<Item = (Extent, PageId)> {
        let extents = self.chunk(at).as_chunks().0.iter().copied().map(Extent::decode);
        let ids = (at * CHUNK_PAGES..).map(|id| PageId(id as u32));
        extents.zip(ids).filter(|(extent, _)| *extent != Extent::NONE)
    }

    pub(super) fn chunk_count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn chunk(&self, at: usize) -> &[u8] {
        self.0.get(at).map_or(&EMPTY_CHUNK, |chunk| chunk)
    }

    /// Whether both tables have this chunk in the same memory.
    pub(super) fn shares_chunk(&self, other: &ExtentTable, at: usize) -> bool {
        std::ptr::eq(self.chunk(at), other.chunk(at))
    }

    /// Adds a chunk of [`CHUNK_BYTES`]. If `similar` has the same one, they share it.
    pub(super) fn push(&mut self, chunk: &[u8], similar: &ExtentTable) {
        let same = similar.0.get(self.0.len()).filter(|known| known[..] == *chunk);
        self.0.push(same.map_or_else(|| chunk.into(), Arc::clone));
    }
}
