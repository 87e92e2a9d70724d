//! Growth: a page file is written only when its disk has room for all its pages.
//!
//! A failed write stops a store, and after a restart the owner's log leads to the same write. So a
//! store that knows its [`FileRoom`] asks first. Without room it writes nothing ahead, and its
//! owner begins no checkpoint. The pages stay in memory, and the log has their changes. A
//! [`Mirror`] then frees what only the older checkpoint needs.
//!
//! Each dirty page counts as a whole one, because finding the size of its image takes time. The
//! images are measured only for a checkpoint that would otherwise have to wait.
//!
//! Invariant: a refusal changes nothing but the number of free pages behind the file's end.
//!
//! **See also:** `compact`, which moves such pages to places that get free.

use std::sync::Arc;

use super::Store;
use crate::storage::FileRoom;
use crate::storage::checkpoint::Mirror;
use crate::storage::freelist::PageSet;
use crate::storage::page::image::{PAGE_SECTORS, SECTOR_BYTES};
use crate::storage::page_map::PageMap;

/// The pages of a file, counted by what their places can be used for.
#[derive(Clone, Copy, Debug, Default)]
pub struct PageUse {
    /// All pages, including free ones.
    pub all: u64,
    /// The free pages that may be written now.
    pub available: u64,
    /// The free pages that two checkpoints make available, if no snapshot sees them. The lists of
    /// earlier checkpoints do not count, since each checkpoint needs as many.
    pub retired: u64,
    /// The free pages that only snapshots still see.
    pub held: u64,
}

impl PageUse {
    /// The pages that no tree uses.
    pub fn free(self) -> u64 {
        self.available + self.retired + self.held
    }
}

impl Store {
    /// Makes the file ask for room before it grows, as long as `room` exists.
    pub fn grow_into(&self, room: &Arc<FileRoom>) {
        self.shared.pager.grow_into(room);
    }

    /// Returns whether the disk has room for a checkpoint of the present state. That room is then
    /// kept for this file.
    pub fn secure_room(&mut self) -> bool {
        let Some(room) = self.claim_room() else { return true };
        let most_bytes = self.checkpoint_growth(0);
        if room.promise(most_bytes) || !self.shared.pager.is_compressed() {
            return room.secure(most_bytes);
        }
        room.secure(self.measured_growth(most_bytes))
    }

    /// As [`Store::secure_room`], before pages are written that may still change.
    pub(super) fn secure_room_ahead(&mut self) -> bool {
        self.claim_room().is_none_or(|room| room.secure(self.checkpoint_growth(0)))
    }

    fn claim_room(&mut self) -> Option<Arc<FileRoom>> {
        let room = self.shared.pager.room()?;
        self.take_back();
        if !self.shared.pager.is_compressed() {
            let stored = self.shared.pager.stored_pages();
            self.freelist.cut(self.freelist.page_count().saturating_sub(stored));
        }
        room.claim(self.missing_bytes());
        Some(room)
    }

    /// The bytes of all images of the next checkpoint, or `most_bytes` if that is less.
    fn measured_growth(&self, most_bytes: u64) -> u64 {
        let pager = &self.shared.pager;
        let mut whole_pages = pager.dirty_pages() + self.places_for_lists(0);
        let mut bytes = 0;
        let mut seen = PageSet::default();
        for (id, birth) in &self.unwritten {
            if bytes < most_bytes
                && !seen.contains(*id)
                && let Some(image_bytes) = pager.image_bytes(*id, *birth)
            {
                seen.insert(*id);
                bytes += image_bytes;
                whole_pages -= 1;
            }
        }
        most_bytes.min(bytes + whole_pages * pager.place_sectors() * SECTOR_BYTES as u64)
    }

    /// Returns the room that written pages have not needed, because they were compressed.
    pub fn release_room(&self) {
        if let Some(room) = self.shared.pager.room() {
            room.claim(self.missing_bytes());
            room.keep_at_most(self.checkpoint_growth(0));
        }
    }

    /// As [`Store::secure_room`] with `images` more images, which the file can do without.
    pub(super) fn has_room_for(&self, images: u64) -> bool {
        self.shared.pager.room().is_none_or(|room| room.promise(self.checkpoint_growth(images)))
    }

    fn checkpoint_growth(&self, images: u64) -> u64 {
        let more = images + self.places_for_lists(images);
        self.shared.pager.missing_bytes(self.freelist.page_count(), more)
    }

    /// For how many pages a checkpoint needs room besides the dirty ones and `images` others.
    pub(super) fn places_for_lists(&self, images: u64) -> u64 {
        // A new file has no lists yet, and each list may get one more page.
        let lists = self.lists.len() as u64 + 2;
        let pager = &self.shared.pager;
        let page_count = self.freelist.page_count().saturating_add(lists as u32);
        let written = pager.dirty_pages() + lists + images;
        let mapped = pager.with_map(|map| lists + map.pages_of_next_copy(page_count, written));
        mapped.unwrap_or(lists.saturating_sub(self.freelist.available() as u64))
    }

    /// Returns a mirror to write if the newest checkpoint lacks one and no checkpoint is under way.
    pub fn mirror(&self) -> Option<Mirror> {
        let progress = self.shared.progress.lock();
        let is_useful = !progress.newest.note.is_empty() && !progress.is_mirrored();
        (is_useful && !progress.is_writing).then(|| Mirror(self.shared.clone()))
    }

    /// Counts the pages, as of the last change. Available pages have room at any size.
    pub fn page_use(&self) -> PageUse {
        let retired = self.freelist.retired();
        let ids = PageUse {
            all: u64::from(self.freelist.page_count()),
            available: self.freelist.available() as u64,
            retired: retired.saturating_sub(2 * self.lists.len()) as u64,
            held: (self.freelist.waiting() - retired) as u64,
        };
        let pager = &self.shared.pager;
        let mapped = |map: &PageMap| {
            let available = map.sectors.places().saturating_sub(pager.dirty_pages());
            let all = ids.all - ids.available + available + map.vacated();
            PageUse { all, available, retired: ids.retired + map.vacated(), ..ids }
        };
        pager.with_map(mapped).unwrap_or(ids)
    }

    /// As [`Store::page_use`] for the space in the file, in units of an uncompressed page.
    pub fn space_use(&self) -> PageUse {
        let pages = self.page_use();
        let pager = &self.shared.pager;
        let mapped = |map: &PageMap| {
            let sectors = map.sector_use(pager.dirty_pages());
            let held = map.sectors_for(pages.held).min(sectors.waiting);
            PageUse {
                all: sectors.all.div_ceil(PAGE_SECTORS),
                available: sectors.available / PAGE_SECTORS,
                retired: (sectors.waiting - held) / PAGE_SECTORS,
                held: held / PAGE_SECTORS,
            }
        };
        pager.with_map(mapped).unwrap_or(pages)
    }
}
