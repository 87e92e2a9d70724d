//! Relocation: the walks of a compaction that move images in a file of version 2.
//!
//! | walk | goes | and copies to the lowest free sectors |
//! |---|---|---|
//! | lowering | down from the end of the file | each image that fits in before its place |
//! | rewriting | up from its beginning | pages of version 1, and images between many fragments |
//! | rekeying | up from its beginning | the images that have an earlier key |
//!
//! Only the page map changes. So snapshots do not keep the old places, and no page gets dirty.
//!
//! Invariant: a walk leaves the room that the next checkpoint needs.
//!
//! **See also:** `compact` for the steps around a walk.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::Store;
use crate::storage::StorageError;
use crate::storage::page::PageId;
use crate::storage::page_map::{Extent, PageMap, USUAL_FRAGMENTS};

/// The images of this many sectors (32 MiB) are found by one pass over the map.
const REGION_SECTORS: u64 = 1 << 16;
/// Rewriting judges the fragments between this many neighbouring images together.
const WINDOW_IMAGES: usize = 64;

/// Which images a walk takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Purpose {
    Lowering,
    Rewriting,
    Rekeying,
}

/// The state of a walk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Relocation {
    purpose: Purpose,
    /// The sectors that it has not passed yet.
    left: Range<u64>,
    /// The images that it takes next, the first one last.
    #[serde(skip)]
    next: Vec<(Extent, PageId)>,
}

impl Relocation {
    /// Takes the images behind the place where the file could end.
    pub(super) fn lowering(map: &PageMap) -> Relocation {
        let left = map.sectors.taken()..map.sectors.end();
        Relocation { purpose: Purpose::Lowering, left, next: Vec::new() }
    }

    pub(super) fn rising(map: &PageMap, purpose: Purpose) -> Relocation {
        Relocation { purpose, left: 0..map.sectors.end(), next: Vec::new() }
    }

    /// Whether it goes up, and may put an image behind its old place.
    pub(super) fn rises(&self) -> bool {
        self.purpose != Purpose::Lowering
    }

    pub(super) fn is_complete(&self) -> bool {
        self.left.is_empty()
    }

    /// Finds the images of the next region, or passes that region if it has none to move.
    fn plan(&mut self, map: &PageMap) {
        let Range { start, end } = self.left;
        let region = if self.rises() {
            start..end.min(start.saturating_add(REGION_SECTORS))
        } else {
            start.max(end.saturating_sub(REGION_SECTORS))..end
        };
        let mut images = map.images_in(&region);
        images.sort_unstable();

        if self.rises() {
            for window in images.chunks(WINDOW_IMAGES).rev() {
                let span = window[0].0.start()..window[window.len() - 1].0.sectors().end;
                let takes_all = self.purpose == Purpose::Rekeying
                    || map.sectors.fragments(span.clone()) * USUAL_FRAGMENTS
                        > span.end - span.start;
                self.next
                    .extend(window.iter().rev().filter(|(at, _)| takes_all || at.is_outdated()));
            }
        } else {
            self.next = images;
        }
        if self.next.is_empty() {
            self.pass(region);
        }
    }

    fn pass(&mut self, sectors: Range<u64>) {
        if self.rises() {
            self.left.start = sectors.end;
        } else {
            self.left.end = sectors.start;
        }
    }
}

impl Store {
    /// Continues a walk for up to `pages` images. Returns whether there is more to do.
    pub(super) fn relocate_some(
        &mut self,
        walk: &mut Relocation,
        pages: usize,
    ) -> Result<bool, StorageError> {
        self.begin_write()?;
        if walk.next.is_empty() {
            let plan = |map: &PageMap| walk.plan(map);
            let is_mapped = self.shared.pager.with_map(plan).is_some();
            // A saved walk has no plan, so a step that only plans would be no progress.
            if walk.next.is_empty() {
                return Ok(is_mapped && !walk.left.is_empty());
            }
        }

        let sizes = [pages.min(walk.next.len()), 1];
        let Some(pages) = sizes.into_iter().find(|pages| self.has_room_for(*pages as u64)) else {
            return Ok(false);
        };
        for (extent, id) in walk.next.split_off(walk.next.len() - pages).into_iter().rev() {
            self.relocate(extent, id, walk.purpose)?;
            walk.pass(extent.sectors());
        }
        Ok(true)
    }

    fn relocate(
        &mut self,
        extent: Extent,
        id: PageId,
        purpose: Purpose,
    ) -> Result<(), StorageError> {
        let pager = &self.shared.pager;
        let can_move = |map: &PageMap| {
            map.get(id) == Some(extent)
                && (purpose != Purpose::Lowering
                    || map.sectors.lowest(extent.count()) < extent.start())
        };
        // Dirty pages and lists get new places with the next checkpoint.
        let is_settled = !pager.is_dirty_since(id, None) && !self.lists.contains(&id);
        if !is_settled || pager.with_map(can_move) != Some(true) {
            return Ok(());
        }
        if purpose == Purpose::Rekeying && !pager.has_old_key(extent, id) {
            return Ok(());
        }

        match pager.image_to_move(extent, id) {
            Ok(image) => {
                self.changed_pages += 1;
                pager.relocate(id, &image, self.generation - 1)
            }
            Err(damage) if self.freelist.used().contains(id) => {
                pager.sound_alarm(&damage);
                Err(damage)
            }
            // A reader that still wants this page reports it.
            Err(_) => Ok(()),
        }
    }
}
