//! Salvage: reads the undamaged part of a damaged file, and repairs what can be made again.
//!
//! The list of used pages and the page map can be made again from the trees, if they are undamaged.
//! A page of a tree cannot be made again: its content is lost, and the replica must be rebuilt from
//! its peers. Until then, everything on the other pages can be read.
//!
//! **Not supported:** reading pages that nothing leads to any more.

use std::path::Path;

use super::check::{CHECK_CACHE_BYTES, Check, StoreReport, Visit};
use super::open::{Loaded, load_all, load_chain, load_map, read_superblock};
use super::search::find_pages;
use super::{Catalog, Store, catalog};
use crate::env::{Disk, OpenMode};
use crate::storage::StorageError;
use crate::storage::freelist::{FIRST_PAGE, Freelist, PageSet};
use crate::storage::page::PageId;
use crate::storage::page_map::{PageMap, StoredMap};
use crate::storage::pager::{PageCache, Pager};
use crate::storage::superblock::Superblock;

/// The result of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repaired {
    /// The file is sound, or opening it repairs the damage.
    Sound,
    /// Its list of used pages and its page map were made again.
    UsedPages,
    /// The trees themselves are damaged, as the report says; nothing was changed.
    Impossible(StoreReport),
}

/// A checkpoint whose catalog could be read.
struct Candidate {
    superblock: Superblock,
    catalog: Catalog,
    catalog_pages: Vec<PageId>,
    map: Option<StoredMap>,
}

impl Store {
    /// Calls `visit` with every entry of the file at `path` that can be read: tree, key and value.
    /// No store may have the file open. The file is not changed. The report lists what could not be
    /// read.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] when neither catalog can be read; [`StorageError::Io`].
    pub fn salvage(
        disk: &dyn Disk,
        path: &Path,
        visit: &mut Visit<'_>,
    ) -> Result<StoreReport, StorageError> {
        let pager = open_pager(disk, path, OpenMode::Read)?;
        let candidate = newest_candidate(&pager)?;
        let superblock = &candidate.superblock;
        let mut check = Check::new(&pager, superblock.generation, superblock.page_count);
        check.visit = Some(visit);
        check.catalog(&candidate.catalog)?;
        Ok(check.report)
    }

    /// Repairs the file at `path` as far as possible. No store may have the file open.
    ///
    /// # Errors
    ///
    /// As for [`Store::salvage`].
    pub fn repair_file(disk: &dyn Disk, path: &Path) -> Result<Repaired, StorageError> {
        let pager = open_pager(disk, path, OpenMode::Write)?;
        let (found, _) = load_all(&open_pager(disk, path, OpenMode::Read)?)?;
        let candidate = newest_candidate(&pager)?;
        let generation = candidate.superblock.generation;
        let is_whole = |(superblock, loaded): &(Superblock, Option<_>)| {
            superblock.generation == generation && loaded.is_some()
        };

        // The trees must be sound. Otherwise nothing can be made again.
        let mut check = Check::new(&pager, generation, candidate.superblock.page_count);
        check.catalog(&candidate.catalog)?;
        check.lists(&candidate.catalog_pages);
        if !check.report.is_sound() {
            return Ok(Repaired::Impossible(check.report));
        }

        if found.iter().any(is_whole) {
            return Ok(Repaired::Sound);
        }

        let used = check.reached;
        write_lists(pager, candidate, used)?;
        Ok(Repaired::UsedPages)
    }

    /// Whether a superblock of the file at `path` says that it has compressed pages.
    pub fn is_file_compressed(disk: &dyn Disk, path: &Path) -> bool {
        open_pager(disk, path, OpenMode::Read).is_ok_and(|pager| {
            (0..2).any(|slot| read_superblock(&pager, slot).is_ok_and(|found| found.map.is_some()))
        })
    }
}

fn open_pager(disk: &dyn Disk, path: &Path, mode: OpenMode) -> Result<Pager, StorageError> {
    let file = disk.open(path, mode);
    let file = file.map_err(|error| StorageError::io("open", path, error))?;
    Ok(Pager::new(disk, file, path, PageCache::new(CHECK_CACHE_BYTES)))
}

/// Returns the newest checkpoint whose catalog can be read. The pager then reads its pages.
fn newest_candidate(pager: &Pager) -> Result<Candidate, StorageError> {
    let mut newest: Option<Candidate> = None;
    let mut damage = None;
    for slot in 0..2 {
        let candidate = read_superblock(pager, slot).and_then(|superblock| {
            let map = match load_map(pager, &superblock) {
                Err(StorageError::Corrupt { .. }) => Some(find_pages(pager, &superblock)?),
                map => map?,
            };
            pager.use_map(map.as_ref().map(PageMap::for_reading));
            let (bytes, catalog_pages) = load_chain(pager, superblock.catalog)?;
            let catalog = catalog::decode(&bytes)
                .map_err(|reason| pager.corrupt(superblock.catalog.head.id, reason))?;
            Ok(Candidate { superblock, catalog, catalog_pages, map })
        });

        match candidate {
            Ok(candidate) => {
                let generation = candidate.superblock.generation;
                if newest.as_ref().is_none_or(|known| known.superblock.generation < generation) {
                    newest = Some(candidate);
                }
            }
            Err(error @ StorageError::Corrupt { .. }) => damage = Some(error),
            Err(error) => return Err(error),
        }
    }
    pager.use_map(newest.as_ref().and_then(|newest| newest.map.as_ref()).map(PageMap::for_reading));
    newest.ok_or_else(|| {
        damage.unwrap_or_else(|| StorageError::corrupt(pager.path(), 0, "there is no superblock"))
    })
}

/// Takes a checkpoint of the same trees. It is written behind the end of the file, because the
/// other checkpoint may use any place.
fn write_lists(pager: Pager, found: Candidate, used: PageSet) -> Result<(), StorageError> {
    let Candidate { superblock, catalog, catalog_pages: lists, map } = found;
    let page_count = superblock.page_count.max(pager.stored_pages().saturating_add(1));
    let all = (FIRST_PAGE..page_count).map(PageId).collect();
    let freelist = Freelist::new(page_count, used.clone(), &all, superblock.generation);

    let mut store = Store::assemble(pager, Loaded { superblock, catalog, used, lists, map }, None)?;
    store.freelist = freelist;
    store.shared.pager.change_map(PageMap::keep_free_sectors);
    store.checkpoint(&store.note()).map(drop)
}
