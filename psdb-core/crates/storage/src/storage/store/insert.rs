//! Inserting entries: down to a leaf, and up again as far as pages were moved or split.
//!
//! The store remembers the leaf of the last insert. Entries that belong in that leaf are inserted
//! in one go, as long as it has room. Any other entry costs a walk down from the root, and its leaf
//! is remembered for the next ones.
//!
//! **See also:** `page` for what happens inside a page.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{Root, Store};
use crate::storage::StorageError;
use crate::storage::page::{Halves, Kind, MAX_KEY_BYTES, Page, Pointer, Value, ValueCell};

/// A branch on the way down, and the child that was taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) branch: Pointer,
    pub(super) at: usize,
}

/// The end of a walk down: a leaf, and a place in it.
#[derive(Debug)]
pub(super) struct LeafPosition {
    pub(super) leaf: Pointer,
    /// The place of the key: `Ok` if it is there, `Err` where it would be inserted.
    pub(super) at: Result<usize, usize>,
    /// Whether an entry at this place would be the last of its tree.
    pub(super) is_last: bool,
    /// If the key has a long value: its length and the first page of its chain.
    pub(super) chain: Option<(u32, Pointer)>,
}

/// The leaf of the last insert, and the keys that belong in it. The next insert often goes to the
/// same leaf. It is forgotten whenever its place may go to another page.
#[derive(Debug, Default)]
pub(super) struct LastLeaf {
    tree: Bytes,
    leaf: Option<Pointer>,
    bounds: Bounds,
    /// No key of the tree is greater. It is known after an insert at the end of the tree.
    greatest: Bound,
    /// Memory for building cells.
    cell: ValueCell,
}

/// The separators to the left and right of a leaf. There is none at an end of the tree.
#[derive(Debug, Default)]
pub(super) struct Bounds {
    low: Bound,
    high: Bound,
}

/// A separator. Its memory is used again for the next one.
#[derive(Debug, Default)]
struct Bound {
    is_set: bool,
    key: Vec<u8>,
}

impl Bound {
    fn set(&mut self, key: &[u8]) {
        self.is_set = true;
        self.key.clear();
        self.key.extend_from_slice(key);
    }

    fn get(&self) -> Option<&[u8]> {
        self.is_set.then_some(&self.key[..])
    }
}

impl Bounds {
    fn clear(&mut self) {
        self.low.is_set = false;
        self.high.is_set = false;
    }

    /// Narrows the bounds to the `at`-th child of a branch.
    fn narrow(&mut self, branch: &Page, at: usize) {
        if at > 0 {
            self.low.set(branch.key(at - 1));
        }
        if at < branch.count() {
            self.high.set(branch.key(at));
        }
    }

    fn contain(&self, key: &[u8]) -> bool {
        self.low.get().is_none_or(|low| low <= key) && self.high.get().is_none_or(|high| key < high)
    }
}

impl LastLeaf {
    /// Returns the name of a tree, without a copy if it is the tree of the last insert.
    pub(super) fn name_of(&self, tree: &[u8]) -> Bytes {
        if self.tree == tree { self.tree.clone() } else { Bytes::copy_from_slice(tree) }
    }

    /// Forgets the leaf.
    pub(super) fn forget(&mut self) {
        self.leaf = None;
        self.greatest.is_set = false;
    }

    /// Whether `key` is known to be greater than all keys of a tree. A writer that adds ascending
    /// keys then needs no walk down to learn that each is new.
    pub(super) fn is_behind_all(&self, tree: &[u8], key: &[u8]) -> bool {
        self.greatest.get().is_some_and(|greatest| self.tree == tree && greatest < key)
    }
}

/// A key and its value.
type Entry<'a> = (&'a [u8], &'a [u8]);

/// A page that has been split: the separator and the page to its right.
type Split = (Vec<u8>, Pointer);

impl Store {
    /// Sets the value of `key` in a tree. Makes the tree if it does not exist. Returns whether the
    /// key is new.
    ///
    /// # Errors
    ///
    /// [`StorageError::TooLarge`] for a key of more than [`MAX_KEY_BYTES`] bytes or a value of 4
    /// GiB or more; nothing is changed then. Otherwise [`StorageError::Io`],
    /// [`StorageError::Corrupt`] or [`StorageError::Poisoned`]; the store must be opened again
    /// then.
    pub fn insert(&mut self, tree: &[u8], key: &[u8], value: &[u8]) -> Result<bool, StorageError> {
        Ok(self.insert_all(tree, &[(key, value)])? == 1)
    }

    /// Sets the values of several keys in a tree. Makes the tree if it does not exist. Returns how
    /// many of the keys are new.
    ///
    /// The entries may come in any order. If a key comes twice, the later entry stays. Sorted
    /// entries are cheaper: one walk down for each leaf instead of one for each entry.
    ///
    /// # Errors
    ///
    /// As for [`Store::insert`]; nothing is changed if one of them is too large.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_storage as psdb_core;
    /// use psdb_core::env::SimDisk;
    /// use psdb_core::storage::{PageCache, Store};
    /// use std::path::Path;
    ///
    /// let disk = SimDisk::new();
    /// let (mut store, _) = Store::open(&disk, Path::new("/films"), PageCache::new(1 << 20))?;
    /// store.insert(b"by year", b"1982", b"Tron")?;
    /// let films: [(&[u8], &[u8]); 2] = [(b"1977", b"Eraserhead"), (b"1982", b"Blade Runner")];
    /// assert_eq!(store.insert_all(b"by year", &films)?, 1, "there was an entry for 1982");
    /// assert_eq!(store.get(b"by year", b"1982")?.as_deref(), Some(&b"Blade Runner"[..]));
    /// # Ok::<(), psdb_core::storage::StorageError>(())
    /// ```
    pub fn insert_all(&mut self, tree: &[u8], entries: &[Entry<'_>]) -> Result<u64, StorageError> {
        for (key, value) in entries {
            check_sizes(key, value)?;
        }

        super::catalog::check_name(tree)?;
        let inserted = self.insert_into(tree, entries);
        inserted.map_err(|error| self.shared.pager.fail(error))
    }

    /// Inserts entries whose sizes were checked. Returns how many of their keys are new.
    fn insert_into(&mut self, tree: &[u8], mut entries: &[Entry<'_>]) -> Result<u64, StorageError> {
        let mut new = 0;
        while let Some((key, value)) = entries.first() {
            self.begin_write()?;
            let (mut put, mut new_keys) = self.insert_into_last_leaf(tree, entries);
            if put == 0 {
                (put, new_keys) = (1, u64::from(self.insert_from_root(tree, key, value)?));
            } else if new_keys > 0 {
                let root = self.root(tree);
                self.set_root(tree, Root { entries: root.entries + new_keys, ..root });
            }
            new += new_keys;
            entries = &entries[put..];
        }
        Ok(new)
    }

    /// Inserts an entry by a walk down from the root. Returns whether its key is new.
    fn insert_from_root(
        &mut self,
        tree: &[u8],
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, StorageError> {
        let root = self.root(tree);
        let cell = self.value_cell(key, value)?;
        self.last_leaf.forget();

        let Some(page) = root.page else {
            let mut leaf = Page::leaf(self.generation);
            assert!(leaf.put_entry(0, &cell, false), "an empty leaf has room for any entry");
            let page = Some(self.add(leaf)?);
            self.set_root(tree, Root { page, entries: 1 });
            return Ok(true);
        };

        // Find the leaf, and note between which separators it lies.
        let mut bounds = std::mem::take(&mut self.last_leaf.bounds);
        bounds.clear();
        let (path, place) = self.descend(page, key, |branch, at| bounds.narrow(branch, at))?;

        if let Some((length, head)) = place.chain {
            self.free_chain(length, head)?;
        }

        // Put the entry into the leaf, and change the branches above as far as necessary.
        let (mut leaf, split) = self.put_into_leaf(&place, &cell)?;
        let root_page = self.ascend(path, &place, leaf, split.as_ref())?;
        if let Some((separator, right)) = split {
            if &separator[..] <= key {
                bounds.low.set(&separator);
                leaf = right;
            } else {
                bounds.high.set(&separator);
            }
        }

        let is_new = place.at.is_err();
        let entries = root.entries + u64::from(is_new);
        self.set_root(tree, Root { page: Some(root_page), entries });

        // Remember the leaf for the next insert.
        if self.last_leaf.tree != tree {
            self.last_leaf.tree = Bytes::copy_from_slice(tree);
        }
        self.last_leaf.leaf = Some(leaf);
        self.last_leaf.bounds = bounds;
        if place.is_last {
            self.last_leaf.greatest.set(key);
        }
        Ok(is_new)
    }

    /// Puts the first of these entries into the leaf of the last insert: as many as belong there
    /// and have room. Does nothing if the writer does not own that leaf any more (`copy_on_write`).
    /// Returns how many entries were put, and how many of their keys are new.
    fn insert_into_last_leaf(&mut self, tree: &[u8], entries: &[Entry<'_>]) -> (usize, u64) {
        let LastLeaf { tree: last_tree, leaf, bounds, greatest, cell } = &mut self.last_leaf;
        let belongs = |(key, _): &Entry<'_>| last_tree[..] == *tree && bounds.contain(key);
        let Some(leaf) = leaf.filter(|_| entries.first().is_some_and(belongs)) else {
            return (0, 0);
        };

        let pager = &self.shared.pager;
        let put = pager.update_since(leaf.id, self.era.newest_snapshot(), |page| {
            put_into_page(page, bounds, cell, entries)
        });
        let (put, new_keys) = put.unwrap_or_default();
        for (key, _) in &entries[..put] {
            if greatest.get().is_some_and(|greatest| greatest < *key) {
                greatest.set(key);
            }
        }
        (put, new_keys)
    }

    /// Walks down to the place of `key`. Calls `visit_branch` with each branch on the way and the
    /// child that is taken.
    pub(super) fn descend(
        &self,
        root: Pointer,
        key: &[u8],
        mut visit_branch: impl FnMut(&Page, usize),
    ) -> Result<(Vec<Step>, LeafPosition), StorageError> {
        let mut path = Vec::new();
        let mut pointer = root;
        let mut is_last = true;

        loop {
            let found = self.shared.pager.with(pointer, |page| match page.kind() {
                Kind::Branch => {
                    let at = page.child_for(key);
                    visit_branch(page, at);
                    let is_last = at + 1 == page.children();
                    Ok((at, page.child(at), is_last, page.level()))
                }
                Kind::Leaf | Kind::Overflow => {
                    let at = page.search(key);
                    let chain = at.ok().and_then(|at| match page.value(at) {
                        Value::Inline(_) => None,
                        Value::Chain { length, head } => Some((length, head)),
                    });
                    Err((at, at == Err(page.count()), chain, page.kind()))
                }
            })?;

            match found {
                Ok((at, child, is_last_child, level)) => {
                    path.push(Step { branch: pointer, at });
                    is_last &= is_last_child;
                    super::read::check_depth(&self.shared.pager, pointer, level, path.len())?;
                    pointer = child;
                }
                Err((_, _, _, Kind::Overflow)) => {
                    return Err(super::read::misplaced(&self.shared.pager, pointer));
                }
                Err((at, is_end, chain, _)) => {
                    let place =
                        LeafPosition { leaf: pointer, at, is_last: is_last && is_end, chain };
                    return Ok((path, place));
                }
            }
        }
    }

    /// Puts an entry into a leaf, which is split if it has no room.
    fn put_into_leaf(
        &mut self,
        place: &LeafPosition,
        cell: &ValueCell,
    ) -> Result<(Pointer, Option<Split>), StorageError> {
        let leaf = self.own(place.leaf)?;
        let (at, replaces) = match place.at {
            Ok(at) => (at, true),
            Err(at) => (at, false),
        };
        let pager = &self.shared.pager;
        if pager.update(leaf.id, |page| page.put_entry(at, cell, replaces)) {
            return Ok((leaf, None));
        }

        // The leaf is full. It is not held any longer than this, so that it is replaced in place.
        let halves = pager.get(leaf)?.split_leaf(at, cell, replaces, place.is_last);
        Ok((leaf, Some(self.put_halves(leaf, halves)?)))
    }

    /// Replaces a page by its left half and adds the right half as a new page.
    fn put_halves(&mut self, left: Pointer, halves: Halves) -> Result<Split, StorageError> {
        self.replace(left.id, halves.left);
        Ok((halves.separator, self.add(halves.right)?))
    }

    /// Walks up from a changed leaf and corrects the branches. Returns the new root page.
    fn ascend(
        &mut self,
        mut path: Vec<Step>,
        place: &LeafPosition,
        leaf: Pointer,
        split: Option<&Split>,
    ) -> Result<Pointer, StorageError> {
        let mut old = place.leaf;
        let mut child = leaf;
        let mut split = split.cloned();
        let mut level = 0;
        while let Some(step) = path.pop() {
            if child.id == old.id && split.is_none() {
                // Nothing changes further up. The root is the first step, or this branch.
                return Ok(path.first().map_or(step.branch, |first| first.branch));
            }

            // Correct the pointer to the child, and add the page that was split off.
            let branch = self.own(step.branch)?;
            level += 1;
            let fits = self.shared.pager.update(branch.id, |page| {
                page.set_child(step.at, child);
                let fits =
                    |(separator, right): &Split| page.insert_child(step.at, separator, *right);
                split.as_ref().is_none_or(fits)
            });

            split = match split.take() {
                Some((separator, right)) if !fits => {
                    let page = self.shared.pager.get(branch)?;
                    let halves = page.split_branch(step.at, &separator, right, place.is_last);
                    // As a leaf, the page is replaced in place.
                    drop(page);
                    Some(self.put_halves(branch, halves)?)
                }
                _ => None,
            };
            old = step.branch;
            child = branch;
        }

        // The root was split, so the tree gets a new root above it.
        let Some((separator, right)) = split else { return Ok(child) };
        let mut root = Page::branch(level + 1, self.generation, child);
        assert!(root.insert_child(0, &separator, right), "a new root has room for two children");
        self.add(root)
    }
}

/// Puts the first of these entries into a leaf: as many as belong there and have room. Returns how
/// many entries were put, and how many of their keys are new.
fn put_into_page(
    leaf: &mut Page,
    bounds: &Bounds,
    cell: &mut ValueCell,
    entries: &[Entry<'_>],
) -> (usize, u64) {
    let mut put = 0;
    let mut new = 0;
    // Entries often come in order and behind all others, so the search begins at the last place.
    let mut last = leaf.count().checked_sub(1);
    for (key, value) in entries {
        let place = if ValueCell::fits_inline(key, value.len()) {
            find_near(leaf, bounds, last, key)
        } else {
            None
        };

        let (at, replaces) = match place {
            Some(Ok(at)) if !matches!(leaf.value(at), Value::Chain { .. }) => (at, true),
            Some(Err(at)) => (at, false),
            Some(Ok(_)) | None => break,
        };

        cell.set(key, Value::Inline(value));
        if !leaf.put_entry(at, cell, replaces) {
            break;
        }

        last = Some(at);
        put += 1;
        new += u64::from(!replaces);
    }
    (put, new)
}

/// The place of `key` in a leaf, or `None` if it does not belong there. Looks behind the `last`
/// place first.
fn find_near(
    leaf: &Page,
    bounds: &Bounds,
    last: Option<usize>,
    key: &[u8],
) -> Option<Result<usize, usize>> {
    if let Some(next) = last.map(|last| last + 1)
        && leaf.key(next - 1) < key
    {
        if next == leaf.count() {
            return bounds.contain(key).then_some(Err(next));
        }
        // A key between two keys of the leaf is within its bounds.
        match key.cmp(leaf.key(next)) {
            Ordering::Less => return Some(Err(next)),
            Ordering::Equal => return Some(Ok(next)),
            Ordering::Greater => {}
        }
    }
    bounds.contain(key).then(|| leaf.search(key))
}

/// Refuses a key or a value that is too long.
fn check_sizes(key: &[u8], value: &[u8]) -> Result<(), StorageError> {
    let limits = [("a key", key.len(), MAX_KEY_BYTES), ("a value", value.len(), u32::MAX as usize)];
    for (what, bytes, limit) in limits {
        if bytes > limit {
            let bytes = bytes as u64;
            let limit = limit as u64;
            return Err(StorageError::TooLarge { what, bytes, limit });
        }
    }
    Ok(())
}
