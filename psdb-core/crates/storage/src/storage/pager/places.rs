//! Puts pages into their places in the file, and reads them from there.
//!
//! | version | a page is | at |
//! |---|---|---|
//! | 1 | stored as it is | the offset that its id says; skipped places are holes |
//! | 2 | an image (`page::image`) | any free sectors (`page_map`) |
//!
//! Invariant: sectors are taken, and the file is cut, only while `write_lock` is held.

use std::io;
use std::sync::atomic::Ordering;

use super::{Pager, at_once};
use crate::storage::StorageError;
use crate::storage::freelist::PageSet;
use crate::storage::page::image::{self, PAGE_SECTORS, SECTOR_BYTES};
use crate::storage::page::{PAGE_BYTES, Page, PageId, Pointer};
use crate::storage::page_map::{Extent, Occupied, PageMap};
use crate::types::{PlantedBug, is_planted};

impl Pager {
    /// Looks at the page map. `None` in version 1.
    pub(in crate::storage) fn with_map<R>(&self, look: impl FnOnce(&PageMap) -> R) -> Option<R> {
        self.map.read().as_ref().map(look)
    }

    /// Changes the page map. `None` in version 1.
    pub(in crate::storage) fn change_map<R>(
        &self,
        change: impl FnOnce(&mut PageMap) -> R,
    ) -> Option<R> {
        self.map.write().as_mut().map(change)
    }

    /// Sets the map of a file that is being opened.
    pub(in crate::storage) fn use_map(&self, map: Option<PageMap>) {
        *self.map.write() = map;
    }

    pub(in crate::storage) fn is_compressed(&self) -> bool {
        self.map.read().is_some()
    }

    /// Checks that each sector has one use. No checkpoint may be under way.
    pub(in crate::storage) fn check_map(&self) -> Result<(), String> {
        let _write_guard = self.write_lock.lock();
        self.with_map(PageMap::check).unwrap_or(Ok(()))
    }

    /// Changes to version 2. `kept` are the pages that are not available, and `used` those of them
    /// that are not free. No checkpoint may be under way.
    pub(in crate::storage) fn begin_compressing(
        &self,
        kept: &PageSet,
        used: &PageSet,
    ) -> Result<(), StorageError> {
        let mut ahead = self.write_lock.lock();
        ahead.clear();
        let holes = self.holes.lock().clone();
        holes.into_iter().try_for_each(|offset| self.write_bytes(&[0; PAGE_BYTES], offset))?;

        let pages = Occupied { slot: 0, generation: 0, used: kept, map: None };
        let mut map = PageMap::new(
            self.file_bytes()? / SECTOR_BYTES as u64,
            self.place_sectors(),
            pages,
            None,
        );
        for id in kept.iter() {
            if self.is_dirty_since(id, None) {
                map.release(id);
                map.add(id);
            }
            if !used.contains(id) {
                map.retire(id);
            }
        }
        self.use_map(Some(map));
        Ok(())
    }

    /// The size of the pages in the file: without compression, and as they are stored.
    pub(in crate::storage) fn page_bytes(&self) -> (u64, u64) {
        let fixed = u64::from(self.stored_pages());
        let (pages, sectors) =
            self.with_map(PageMap::image_totals).unwrap_or((fixed, fixed * PAGE_SECTORS));
        (pages * PAGE_BYTES as u64, sectors * SECTOR_BYTES as u64)
    }

    /// The present length of the file.
    pub(in crate::storage) fn file_bytes(&self) -> Result<u64, StorageError> {
        self.file.len().map_err(|error| StorageError::io("measure", &self.path, error))
    }

    pub(in crate::storage) fn extent(&self, id: PageId) -> Option<Extent> {
        self.with_map(|map| map.get(id)).unwrap_or(Some(Extent::fixed(id)))
    }

    /// Where a page begins in the file, in bytes; 0 if it is not there.
    pub(in crate::storage) fn offset(&self, id: PageId) -> u64 {
        self.extent(id).map_or(0, Extent::offset)
    }

    /// Reads the page that `pointer` means from these sectors.
    pub(in crate::storage) fn read_extent(
        &self,
        extent: Extent,
        pointer: Pointer,
    ) -> Result<Page, StorageError> {
        let image = self.read_image(extent, pointer.id)?;
        let page =
            image::expand(image, self.keyring()).and_then(|bytes| Page::decode(bytes, pointer));
        page.map_err(|reason| StorageError::corrupt(&self.path, extent.offset(), reason))
    }

    fn read_image(&self, extent: Extent, id: PageId) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; extent.count() as usize * SECTOR_BYTES];
        self.pages_read.fetch_add(1, Ordering::Relaxed);
        let offset = extent.offset();
        let read = if at_once::may_wait() {
            self.file.read_exact_at(&mut bytes, offset)
        } else if self.file.read_cached_at(&mut bytes, offset) {
            Ok(())
        } else {
            at_once::note_miss();
            Err(io::ErrorKind::WouldBlock.into())
        };
        match read {
            Ok(()) => Ok(bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(StorageError::corrupt(&self.path, offset, format!("the file ends before {id}")))
            }
            Err(error) => Err(StorageError::io("read", &self.path, error)),
        }
    }

    /// Returns the image that can take the place of the one in `extent`. It is verified, so that
    /// a wrong read does not become damage.
    pub(in crate::storage) fn image_to_move(
        &self,
        extent: Extent,
        id: PageId,
    ) -> Result<Vec<u8>, StorageError> {
        let read = || {
            let image = self.read_image(extent, id)?;
            let corrupt = |reason| StorageError::corrupt(&self.path, extent.offset(), reason);
            let bytes = image::expand(image.clone(), self.keyring()).map_err(corrupt)?;
            let pointer = Pointer { id, ..Pointer::in_header(&bytes) };
            let page = Page::decode(bytes, pointer).map_err(corrupt)?;
            let is_outdated = extent.is_outdated() || image::has_old_key(&image, self.keyring());
            Ok(if is_outdated { image::of(&page, self.keyring()) } else { image })
        };
        read().or_else(|_: StorageError| read())
    }

    /// Whether the image in `extent` has an earlier key, or cannot be read.
    pub(in crate::storage) fn has_old_key(&self, extent: Extent, id: PageId) -> bool {
        let first = self.read_image(Extent::new(extent.start(), 1), id).ok();
        first.is_none_or(|first| image::has_old_key(&first, self.keyring()))
    }

    /// Writes a copy of a clean page's image. `checkpoint` is the last one that was begun.
    pub(in crate::storage) fn relocate(
        &self,
        id: PageId,
        image: &[u8],
        checkpoint: u64,
    ) -> Result<(), StorageError> {
        let _write_guard = self.write_lock.lock();
        let extent = self.write_to_places(&[(id, image)])?[0];
        self.change_map(|map| map.relocate(id, extent, checkpoint));
        Ok(())
    }

    /// Writes a page of the map itself.
    pub(in crate::storage) fn write_unmapped(&self, page: &Page) -> Result<Extent, StorageError> {
        let image = image::of_frequent(page, self.keyring());
        let _write_guard = self.write_lock.lock();
        Ok(self.write_to_places(&[(PageId(0), &image)])?[0])
    }

    /// Writes the bytes of pages, and enters them in the map. The caller holds `write_lock`.
    pub(super) fn store(&self, pages: &[(PageId, &[u8])]) -> Result<(), StorageError> {
        let mut extents = self.write_to_places(pages)?;
        if is_planted(PlantedBug::ImagesSwapped) && extents.len() > 2 {
            extents.swap(0, 1);
        }
        self.change_map(|map| pages.iter().zip(extents).for_each(|((id, _), at)| map.set(*id, at)));
        Ok(())
    }

    /// Writes the bytes of pages, and those of neighbours in one write. Returns their extents.
    fn write_to_places(&self, pages: &[(PageId, &[u8])]) -> Result<Vec<Extent>, StorageError> {
        let place = |(id, bytes): &(PageId, &[u8])| {
            let count = (bytes.len() / SECTOR_BYTES) as u64;
            let taken = self.change_map(|map| Extent::new(map.sectors.take(count), count));
            taken.unwrap_or(Extent::fixed(*id))
        };
        let extents: Vec<Extent> = pages.iter().map(place).collect();

        let mut order: Vec<usize> = (0..pages.len()).collect();
        order.sort_unstable_by_key(|at| extents[*at]);
        for run in order.chunk_by(|a, b| extents[*a].sectors().end == extents[*b].start()) {
            let parts: Vec<&[u8]> = run.iter().map(|at| pages[*at].1).collect();
            self.write_bytes(&parts.concat(), extents[run[0]].offset())?;
        }
        self.pages_written.fetch_add(pages.len() as u64, Ordering::Relaxed);
        Ok(extents)
    }

    /// By how many bytes the file grows at most, if it has `page_count` pages and `more` pages
    /// are written besides the dirty ones.
    pub(in crate::storage) fn missing_bytes(&self, page_count: u32, more: u64) -> u64 {
        if let Some(sectors) = self.with_map(|map| map.sectors.growth(self.dirty_pages() + more)) {
            return sectors * SECTOR_BYTES as u64;
        }
        let holes = self.holes.lock();
        let end = PageId(page_count).offset() + more * PAGE_BYTES as u64;
        end.saturating_sub(self.end.load(Ordering::Relaxed)) + (holes.len() * PAGE_BYTES) as u64
    }

    /// How many whole pages the file has on disk.
    pub(in crate::storage) fn stored_pages(&self) -> u32 {
        u32::try_from(self.end.load(Ordering::Relaxed) / PAGE_BYTES as u64).unwrap_or(u32::MAX)
    }

    /// Writes bytes into the file.
    pub(in crate::storage) fn write_bytes(
        &self,
        bytes: &[u8],
        offset: u64,
    ) -> Result<(), StorageError> {
        self.check_usable()?;
        let written = self.file.write_at(bytes, offset);
        let end = offset + bytes.len() as u64;
        let room = self.room();
        let mut holes = self.holes.lock();
        let end_before = self.end.fetch_max(end, Ordering::Relaxed);
        self.written_end.fetch_max(end, Ordering::Relaxed);

        if let Some(room) = &room {
            // A place that is skipped takes its room only when it is written.
            holes.extend(
                (end_before.next_multiple_of(PAGE_BYTES as u64)..offset).step_by(PAGE_BYTES),
            );
            let filled = (offset..end).step_by(PAGE_BYTES).filter(|place| holes.remove(place));
            let filled_bytes = (filled.count() * PAGE_BYTES) as u64;
            room.grown(end.saturating_sub(end_before.max(offset)) + filled_bytes);
        }
        drop(holes);
        written.map_err(|error| self.fail(StorageError::io("write", &self.path, error)))
    }

    /// Writes zeros to the places of pages that were freed before they were written. The system
    /// has not allocated these. So using them would take room, although the file does not grow.
    pub(in crate::storage) fn fill_holes(&self) -> Result<(), StorageError> {
        let holes: Vec<u64> = self.holes.lock().iter().copied().collect();
        for offset in holes {
            let _write_guard = self.write_lock.lock();
            let id = PageId((offset / PAGE_BYTES as u64) as u32);
            let will_be_written = self.cache.dirty_page(self.key(id)).is_some();
            let is_hole = self.holes.lock().contains(&offset);
            if is_hole && !will_be_written {
                self.write_bytes(&[0; PAGE_BYTES], offset)?;
            }
        }
        Ok(())
    }

    /// Begins a cut of a file of version 1 to `page_count` pages.
    pub(in crate::storage) fn begin_cut(&self, page_count: u32) {
        self.written_end.store(PageId(page_count).offset(), Ordering::Relaxed);
    }

    /// Finishes the cut that was begun last. Pages written since then stay.
    pub(in crate::storage) fn cut(&self) -> Result<(), StorageError> {
        self.check_usable()?;
        let _write_guard = self.write_lock.lock();
        if self.is_compressed() {
            return Ok(());
        }
        self.shorten(self.written_end.load(Ordering::Relaxed))
    }

    /// Cuts up to `pages` free pages off a file of version 2. The room of the dirty pages and of
    /// `more` pages stays. Returns whether there may be more to cut off.
    pub(in crate::storage) fn cut_sectors(
        &self,
        pages: u64,
        more: u64,
    ) -> Result<bool, StorageError> {
        self.check_usable()?;
        let _write_guard = self.write_lock.lock();
        let (most, images) = (pages * PAGE_SECTORS, self.dirty_pages() + more);
        let cut = self.change_map(|map| (map.sectors.cut(most, images), map.sectors.end()));
        let Some((removed, end)) = cut else { return Ok(false) };
        self.shorten(end * SECTOR_BYTES as u64)?;
        Ok(removed == most)
    }

    /// Does nothing if the file is not longer than `end` bytes. The caller holds `write_lock`.
    fn shorten(&self, end: u64) -> Result<(), StorageError> {
        if self.end.fetch_min(end, Ordering::Relaxed) <= end {
            return Ok(());
        }
        self.holes.lock().retain(|place| *place < end);
        let cut = self.file.set_len(end);
        cut.map_err(|error| self.fail(StorageError::io("cut", &self.path, error)))
    }
}
