//! Growth: a page file is written only when its disk has room for all its pages.
//!
//! A failed write stops a store, and after a restart the owner's log leads to the same write. So a
//! store that knows its [`FileRoom`] asks first. Without room it writes nothing ahead, and its
//! owner begins no checkpoint. The pages stay in memory, and the log has their changes. A
//! [`Mirror`] then frees what only the older checkpoint needs.
//!
//! Invariant: a refusal changes nothing but the number of free pages behind the file's end.
//!
//! **See also:** `compact`, which moves such pages to places that get free.

use std::sync::Arc;

use super::Store;
use crate::storage::FileRoom;
use crate::storage::checkpoint::Mirror;

/// The pages of a file, counted by what their places can be used for.
#[derive(Clone, Copy, Debug, Default)]
#[doc(hidden)]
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
    #[doc(hidden)]
    pub fn grow_into(&self, room: &Arc<FileRoom>) {
        self.shared.pager.grow_into(room);
    }

    /// Returns whether the disk has room for a checkpoint of the present state. That room is then
    /// kept for this file.
    #[doc(hidden)]
    pub fn secure_room(&mut self) -> bool {
        let Some(room) = self.shared.pager.room() else { return true };
        self.take_back();
        let unstored = self.freelist.page_count().saturating_sub(self.shared.pager.stored_pages());
        let pages = self.freelist.cut(unstored);

        // A new file has no lists yet, and each list may get one more page.
        let lists = (self.lists.len() + 2).saturating_sub(self.freelist.available());
        room.claim(self.missing_bytes());
        room.secure(self.shared.pager.missing_bytes(pages.saturating_add(lists as u32)))
    }

    /// Returns a mirror to write if the newest checkpoint lacks one and no checkpoint is under way.
    #[doc(hidden)]
    pub fn mirror(&self) -> Option<Mirror> {
        let progress = self.shared.progress.lock();
        let is_useful = !progress.newest.note.is_empty() && !progress.is_mirrored();
        (is_useful && !progress.is_writing).then(|| Mirror(self.shared.clone()))
    }

    /// Counts the pages, as of the last change.
    #[doc(hidden)]
    pub fn page_use(&self) -> PageUse {
        let retired = self.freelist.retired();
        PageUse {
            all: u64::from(self.freelist.page_count()),
            available: self.freelist.available() as u64,
            retired: retired.saturating_sub(2 * self.lists.len()) as u64,
            held: (self.freelist.waiting() - retired) as u64,
        }
    }
}
