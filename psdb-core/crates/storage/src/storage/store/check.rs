//! Verifies a whole store: every page, every pointer, the order of all keys, and the freelist,
//! which must neither lose a page nor list one twice.
//!
//! **See also:** `salvage` for repairs.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::open::{Loaded, load_all};
use super::value::{chain_pages, read_chain};
use super::{Catalog, Root, Store};
use crate::env::{Disk, OpenMode};
use crate::sorted::Sort as _;
use crate::storage::StorageError;
use crate::storage::freelist::{FIRST_PAGE, PageSet};
use crate::storage::page::{Kind, Page, PageId, Pointer, Value};
use crate::storage::page_map::PageMap;
use crate::storage::pager::{PageCache, Pager};

/// The most damages that a report lists.
const MAX_DAMAGES: usize = 100;
/// The cache of an offline check.
pub(super) const CHECK_CACHE_BYTES: usize = 16 << 20;

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreReport {
    /// The number of the checkpoint that was checked; 0 for a store that is open.
    pub generation: u64,
    /// The pages of the file.
    pub pages: u64,
    /// The pages that are used, including the superblocks.
    pub used_pages: u64,
    /// The trees, in the order of their names.
    pub trees: Vec<TreeReport>,
    /// All damage, up to a hundred places.
    pub damages: Vec<Damage>,
}

/// The size of one tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeReport {
    /// The name of the tree.
    pub name: Bytes,
    /// How many entries can be read.
    pub entries: u64,
    /// How many leaves can be read.
    pub leaves: u64,
    /// How many branches can be read.
    pub branches: u64,
    /// How many overflow pages its long values have.
    pub overflow_pages: u64,
    /// How many entries cannot be read.
    pub missing: u64,
}

/// Damage at one place of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Where the damaged part begins, in bytes from the beginning of the file.
    pub offset: u64,
    /// What is wrong there.
    pub reason: String,
}

impl StoreReport {
    /// Whether nothing is wrong.
    pub fn is_sound(&self) -> bool {
        self.damages.is_empty()
    }

    fn add(&mut self, offset: u64, reason: impl Into<String>) {
        // Both checkpoints can lead to the same damaged page.
        let damage = Damage { offset, reason: reason.into() };
        if self.damages.len() < MAX_DAMAGES && !self.damages.contains(&damage) {
            self.damages.push(damage);
        }
    }

    /// Adds an error to the report if it is damage. Returns any other error.
    pub(super) fn add_error(&mut self, error: StorageError) -> Result<(), StorageError> {
        match error {
            StorageError::Corrupt { offset, reason, .. } => {
                self.add(offset, reason);
                Ok(())
            }
            error => Err(error),
        }
    }
}

impl Store {
    /// Verifies the store as it is now, in memory and on disk.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] when pages cannot be read; damage is in the report.
    pub fn check(&self) -> Result<StoreReport, StorageError> {
        let pages = self.freelist.page_count();
        let mut check = Check::new(&self.shared.pager, 0, pages);
        check.catalog(&self.catalog)?;
        check.lists(&self.lists);
        check.used(self.freelist.used());
        // A write that is under way, or has failed, has sectors that the map does not list.
        let is_quiet = !self.shared.progress.lock().is_writing && !self.is_poisoned();
        let sectors = if is_quiet { self.shared.pager.check_map() } else { Ok(()) };
        if let Err(reason) = self.freelist.check().and(sectors) {
            check.report.add(0, reason);
        }
        Ok(check.report)
    }

    /// Verifies the file at `path`: both superblocks and everything they lead to. No store may have
    /// the file open. The report is about the checkpoint that opening would take. Damage of the
    /// other checkpoint is listed with it.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] when the file cannot be read; damage is in the report.
    pub fn check_file(disk: &dyn Disk, path: &Path) -> Result<StoreReport, StorageError> {
        let file = disk.open(path, OpenMode::Read);
        let file = file.map_err(|error| StorageError::io("open", path, error))?;
        // The two checkpoints can have the same page in different places.
        let pager = || Pager::new(disk, Arc::clone(&file), path, PageCache::new(CHECK_CACHE_BYTES));
        let (found, damage) = load_all(&pager())?;

        let mut report = StoreReport::default();
        for error in damage {
            report.add_error(error)?;
        }

        // The newest checkpoint comes last, so the report is about that one.
        let mut whole: Vec<Loaded> = found.into_iter().filter_map(|(_, loaded)| loaded).collect();
        whole.sort_small_by_key(|loaded| loaded.superblock.generation);
        for loaded in whole {
            let found = check_loaded(&pager(), &loaded)?;
            let known = std::mem::replace(&mut report, found).damages;
            for damage in known {
                report.add(damage.offset, damage.reason);
            }
        }
        Ok(report)
    }
}

fn check_loaded(pager: &Pager, loaded: &Loaded) -> Result<StoreReport, StorageError> {
    pager.use_map(loaded.map.as_ref().map(PageMap::for_reading));
    let superblock = &loaded.superblock;
    let mut check = Check::new(pager, superblock.generation, superblock.page_count);
    check.catalog(&loaded.catalog)?;
    check.lists(&loaded.lists);
    check.used(&loaded.used);
    Ok(check.report)
}

/// The state of a running check.
pub(super) struct Check<'a> {
    pager: &'a Pager,
    pub(super) report: StoreReport,
    /// The pages that were reached so far.
    pub(super) reached: PageSet,
    /// Called with every entry that can be read.
    pub(super) visit: Option<&'a mut Visit<'a>>,
}

/// Called with the entries of a damaged file: tree, key and value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8], &[u8]) + 'a;

/// The keys that may be below a child of a branch: from the first one on, and below the second one.
type Bounds<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

impl<'a> Check<'a> {
    pub(super) fn new(pager: &'a Pager, generation: u64, pages: u32) -> Check<'a> {
        let report = StoreReport { generation, pages: u64::from(pages), ..StoreReport::default() };
        Check { pager, report, reached: PageSet::default(), visit: None }
    }

    pub(super) fn catalog(&mut self, catalog: &Catalog) -> Result<(), StorageError> {
        for (name, root) in catalog {
            self.tree(name, *root)?;
        }
        Ok(())
    }

    /// Checks a tree and adds it to the report.
    fn tree(&mut self, name: &Bytes, root: Root) -> Result<(), StorageError> {
        let mut tree = TreeReport { name: name.clone(), ..TreeReport::default() };
        let mut offset = 0;

        if let Some(pointer) = root.page {
            offset = self.pager.offset(pointer.id);
            let has_one_child = |page: &Page| page.kind() == Kind::Branch && page.children() < 2;
            match self.pager.with(pointer, |page| (page.level(), has_one_child(page))) {
                Ok((_, true)) => self.report.add(offset, "a root branch has a single child"),
                Ok((level, false)) => self.page(pointer, level, (None, None), &mut tree)?,
                Err(error) => self.report.add_error(error)?,
            }
        }

        if self.report.is_sound() && tree.entries != root.entries {
            let found = tree.entries;
            let known = root.entries;
            self.report.add(offset, format!("tree {name:?} has {found} entries, not {known}"));
        }

        tree.missing = root.entries.saturating_sub(tree.entries);
        self.report.trees.push(tree);
        Ok(())
    }

    /// Checks a page and everything below it.
    fn page(
        &mut self,
        pointer: Pointer,
        level: u8,
        bounds: Bounds<'_>,
        tree: &mut TreeReport,
    ) -> Result<(), StorageError> {
        if !self.mark_reached(pointer.id) {
            return Ok(());
        }
        let page = match self.pager.get(pointer) {
            Ok(page) => page,
            Err(error) => return self.report.add_error(error),
        };

        if let Err(reason) = verify(&page, pointer, level, bounds) {
            self.report.add(self.pager.offset(pointer.id), reason);
            return Ok(());
        }

        if page.kind() == Kind::Leaf {
            tree.leaves += 1;
            tree.entries += page.count() as u64;
            return (0..page.count()).try_for_each(|at| self.entry(&page, at, tree));
        }

        tree.branches += 1;
        for at in 0..page.children() {
            let low = at.checked_sub(1).map_or(bounds.0, |before| Some(page.key(before)));
            let high = if at < page.count() { Some(page.key(at)) } else { bounds.1 };
            self.page(page.child(at), level - 1, (low, high), tree)?;
        }
        Ok(())
    }

    /// Shows an entry to `visit`, and checks the chain of a long value.
    fn entry(&mut self, page: &Page, at: usize, tree: &mut TreeReport) -> Result<(), StorageError> {
        let (length, head) = match (page.value(at), &mut self.visit) {
            (Value::Chain { length, head }, _) => (length, head),
            (Value::Inline(_), None) => return Ok(()),
            (Value::Inline(value), Some(visit)) => {
                visit(&tree.name, page.key(at), value);
                return Ok(());
            }
        };

        if let Some(visit) = &mut self.visit
            && let Ok(value) = read_chain(self.pager, length, head)
        {
            visit(&tree.name, page.key(at), &value);
        }

        match chain_pages(self.pager, length, head) {
            Ok(pages) => {
                tree.overflow_pages += pages.len() as u64;
                for pointer in pages {
                    self.mark_reached(pointer.id);
                }
                Ok(())
            }
            Err(error) => self.report.add_error(error),
        }
    }

    /// Notes that the pages of the checkpoint's lists are reached.
    pub(super) fn lists(&mut self, lists: &[PageId]) {
        for id in lists {
            self.mark_reached(*id);
        }
    }

    /// Notes that something leads to a page. Returns whether it exists and nothing else does.
    fn mark_reached(&mut self, id: PageId) -> bool {
        if u64::from(id.0) >= self.report.pages {
            self.report.add(self.pager.offset(id), format!("{id} is behind the last page"));
            return false;
        }
        let is_first = self.reached.insert(id);
        if !is_first {
            self.report.add(self.pager.offset(id), format!("{id} is used twice"));
        }
        is_first
    }

    /// Compares the pages that were reached with those that count as used.
    fn used(&mut self, used: &PageSet) {
        self.report.used_pages = used.len() as u64 + u64::from(FIRST_PAGE);
        let last = self.reached.highest().max(used.highest()).map_or(0, |id| id.0);
        let is_whole = self.report.is_sound();
        for id in (0..=last).map(PageId) {
            match (self.reached.contains(id), used.contains(id)) {
                (true, false) => {
                    let reason = format!("{id} is used, but listed as free");
                    self.report.add(self.pager.offset(id), reason);
                }
                // Nothing was reached below a damaged page.
                (false, true) if is_whole => {
                    let reason = format!("{id} is listed as used, but nothing uses it");
                    self.report.add(self.pager.offset(id), reason);
                }
                _ => {}
            }
        }
    }
}

/// Checks one page of a tree against its pointer, its level and the separators above it.
fn verify(page: &Page, pointer: Pointer, level: u8, bounds: Bounds<'_>) -> Result<(), String> {
    page.validate()?;
    if page.generation() != pointer.generation {
        return Err(format!(
            "it has generation {}, but the pointer to it has {}",
            page.generation(),
            pointer.generation
        ));
    }

    if page.level() != level || page.kind() == Kind::Overflow {
        return Err(format!(
            "a {:?} of level {} stands where level {level} should",
            page.kind(),
            page.level()
        ));
    }

    if page.kind() == Kind::Leaf && page.count() == 0 {
        return Err("a leaf is empty".into());
    }

    let Some(last) = page.count().checked_sub(1) else { return Ok(()) };
    let (low, high) = bounds;
    if low.is_some_and(|low| page.key(0) < low) || high.is_some_and(|high| page.key(last) >= high) {
        return Err("its keys are not between the separators above it".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! Proves that a wrong page number does not make a check go through all numbers before it.

    use super::*;
    use crate::env::SimDisk;

    #[test]
    fn a_page_behind_the_end_is_damage() {
        let cache = PageCache::new(1 << 20);
        let (store, _) = Store::open(&SimDisk::new(), Path::new("/store"), cache).unwrap();
        let mut check = Check::new(&store.shared.pager, 0, 10);
        check.lists(&[9, 10, u32::MAX].map(PageId));
        assert_eq!((check.report.damages.len(), check.reached.highest()), (2, Some(PageId(9))));
    }
}
