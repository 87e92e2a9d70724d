//! Decides when a replica stops applying entries, so that checkpoints give disk space back.
//!
//! A deletion copies each page that it changes. The old place can be used again only after two
//! checkpoints. So deletions that are far apart let a page file grow, by up to its whole size.
//!
//! ```text
//! apply a step ─► apply a step ─► checkpoint, checkpoint ─► apply a step into the old places ...
//! ```
//! On a nearly full disk each replica takes these checkpoints as soon as half of its share of the
//! reserve waits for them. It does so by its own disk, as a leader, as a follower, and when it
//! applies its log after a start.
//!
//! Invariant: if each entry copies at most a step, and no reader keeps old pages, deletions let a
//! page file grow by about its share at most.
//!
//! **See also:** `raft::group::space::pacing`, where the leader keeps its entries that small.

use crate::storage::store::PageUse;
use crate::storage::{DiskRoom, PAGE_BYTES};

/// The most pages of a step on a nearly full disk: 1 MiB. Another replica may have a smaller disk.
const SMALL_STEP_PAGES: u64 = 128;
/// Two checkpoints are not worth it for fewer pages, since they copy about as many themselves.
const MIN_RETIRED_PAGES: u64 = 16;

/// How many pages there are in `bytes`.
pub(crate) fn pages_in(bytes: u64) -> u64 {
    bytes / PAGE_BYTES as u64
}

/// How many pages an entry may copy on a nearly full disk.
pub(crate) fn small_step_pages(room: DiskRoom) -> u64 {
    pages_in(room.share_bytes() / 2).clamp(1, SMALL_STEP_PAGES)
}

/// How many pages an entry should copy at most. The steps of all page files together take half of
/// the space besides the reserve.
pub(crate) fn step_pages(room: DiskRoom, pages: PageUse) -> u64 {
    // Other files may have taken most of the reserve.
    let possible = pages.available.midpoint(pages_in(room.unused_bytes / room.files));
    let small = small_step_pages(room).min(possible).max(1);
    pages_in(room.surplus_bytes() / 2 / room.files).max(small)
}

/// Whether the next entry has to wait for two checkpoints.
pub(super) fn is_due(room: DiskRoom, pages: PageUse) -> bool {
    let allowed = pages_in(room.share_bytes().min(room.unused_bytes / room.files) / 2);
    room.is_nearly_full()
        && pages.available < small_step_pages(room)
        && pages.retired >= allowed.max(MIN_RETIRED_PAGES)
}
