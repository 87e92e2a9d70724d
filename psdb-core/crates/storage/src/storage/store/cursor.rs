//! Ranges: the entries of a tree between two keys, one after another.
//!
//! A range holds the path to its leaf, so most steps stay within one page. It owns its snapshot, so
//! it stays valid when the store changes.
//!
//! **Not supported:** reading pages ahead.

use std::hint::black_box;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::leaves::Leaf;
use super::snapshot::{Snapshot, UpperPages};
use super::value::read_chain;
use super::{Root, read};
use crate::storage::StorageError;
use crate::storage::page::{Kind, Page, Pointer, Value};
use crate::storage::pager::Pager;

/// The order in which a range returns its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the lowest key to the highest.
    Ascending,
    /// From the highest key to the lowest.
    Descending,
}

type Limit = Bound<Vec<u8>>;

/// Entries of a tree between two keys; see [`Snapshot::range`].
#[derive(Debug)]
pub struct Range {
    snapshot: Snapshot,
    direction: Direction,
    /// The root page and the limit where the range begins, until the first entry is requested.
    start: Option<(Pointer, Limit)>,
    /// The limit where the range ends.
    limit: Limit,
    /// The branches above the leaf, each with the child that was taken.
    path: Vec<(Arc<Page>, usize)>,
    /// The leaf, and how many of its entries are to the left of the current place.
    leaf: Option<(Arc<Page>, usize)>,
    /// The bytes of the leaf, as soon as a value was requested without a copy.
    leaf_bytes: Option<Bytes>,
    /// The upper pages of the tree, if the caller has them in memory.
    upper_pages: Option<Arc<UpperPages>>,
}

/// The bytes of a page. Values in the page can share them instead of being copied.
pub(super) struct PageBytes(pub(super) Arc<Page>);

impl AsRef<[u8]> for PageBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}

impl Range {
    pub(super) fn new(
        snapshot: Snapshot,
        root: Root,
        low: Bound<&[u8]>,
        high: Bound<&[u8]>,
        direction: Direction,
    ) -> Range {
        let low = low.map(<[u8]>::to_vec);
        let high = high.map(<[u8]>::to_vec);
        let (first, limit) = match direction {
            Direction::Ascending => (low, high),
            Direction::Descending => (high, low),
        };
        Range {
            snapshot,
            direction,
            start: root.page.map(|page| (page, first)),
            limit,
            path: Vec::new(),
            leaf: None,
            leaf_bytes: None,
            upper_pages: None,
        }
    }

    /// Lets the range use the upper pages of its tree, which are in memory.
    pub(super) fn set_upper_pages(&mut self, upper_pages: Option<Arc<UpperPages>>) {
        self.upper_pages = upper_pages;
    }

    /// Returns the page of `pointer`, to which the path leads.
    fn page(&self, pointer: Pointer) -> Result<Arc<Page>, StorageError> {
        let Some(upper_pages) = &self.upper_pages else { return self.pager().get(pointer) };
        let at = self.path.last().map_or(0, |(_, at)| *at);
        upper_pages.page(self.pager(), pointer, (self.path.len(), at))
    }

    /// Calls `look` with the key and the value of the next entry. A value that is in a leaf is not
    /// copied.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`] when a page cannot be read. The range is
    /// at its end then.
    pub fn next_with<R>(
        &mut self,
        look: impl FnOnce(&[u8], &[u8]) -> R,
    ) -> Result<Option<R>, StorageError> {
        let found = self.advance().and_then(|found| {
            let (Some(at), Some((page, _))) = (found, &self.leaf) else { return Ok(None) };
            let key = page.key(at);
            if self.is_past_limit(key) {
                return Ok(None);
            }
            match page.value(at) {
                Value::Inline(value) => Ok(Some(look(key, value))),
                Value::Chain { length, head } => {
                    let value = read_chain(self.pager(), length, head)?;
                    Ok(Some(look(key, &value)))
                }
            }
        });
        if !matches!(found, Ok(Some(_))) {
            self.leaf = None;
            self.path.clear();
        }
        found
    }

    /// Calls `look` with the key of the next entry. The value is not read.
    ///
    /// # Errors
    ///
    /// As for [`Range::next_with`].
    pub fn next_key<R>(
        &mut self,
        look: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, StorageError> {
        let found = self.advance().map(|found| {
            let (page, _) = self.leaf.as_ref()?;
            let key = page.key(found?);
            (!self.is_past_limit(key)).then(|| look(key))
        });
        if !matches!(found, Ok(Some(_))) {
            self.leaf = None;
            self.path.clear();
        }
        found
    }

    /// Returns the value of the next entry. A value that is in a leaf is not copied: it shares the
    /// page, which stays in memory as long as the value is held. Copy a value that you keep for
    /// long.
    ///
    /// # Errors
    ///
    /// As for [`Range::next_with`].
    pub fn next_value(&mut self) -> Result<Option<Bytes>, StorageError> {
        let found = self.advance().and_then(|found| self.shared_value(found));
        if !matches!(found, Ok(Some(_))) {
            self.leaf = None;
            self.path.clear();
        }
        found
    }

    /// Returns the next leaves, `count` at most, and none at the end. The first leaf counts from
    /// the next entry on. The range continues behind the last of these leaves.
    pub(super) fn take_leaves(&mut self, count: usize) -> Result<Vec<Leaf>, StorageError> {
        let mut leaves = Vec::with_capacity(count);

        // The rest of the current leaf.
        if !self.is_before_a_sibling() {
            let Some(from) = self.advance()? else { return Ok(leaves) };
            leaves.extend(self.leaf.as_ref().map(|(page, _)| Leaf { page: page.clone(), from }));
        }

        // The leaves next to it, below the same branch.
        if let Some((branch, at)) = self.path.last_mut() {
            let next = *at + 1..(*at + 1 + count - leaves.len()).min(branch.children());
            *at = next.end - 1;
            let pointers: Vec<Pointer> = next.map(|at| branch.child(at)).collect();
            for (page, pointer) in self.pager().get_all(&pointers)?.into_iter().zip(pointers) {
                if page.kind() != Kind::Leaf {
                    return Err(read::misplaced(self.pager(), pointer));
                }
                leaves.push(Leaf { page, from: 0 });
            }
        }

        self.leaf = leaves.last().map(|leaf| (leaf.page.clone(), leaf.page.count()));
        Ok(leaves)
    }

    /// Whether the current leaf is used up and the next leaf is below the same branch.
    fn is_before_a_sibling(&self) -> bool {
        let is_used_up = |(leaf, before): &(Arc<Page>, usize)| *before == leaf.count();
        let has_next = |(branch, at): &(Arc<Page>, usize)| at + 1 < branch.children();
        self.leaf.as_ref().is_some_and(is_used_up) && self.path.last().is_some_and(has_next)
    }

    pub(super) fn pager(&self) -> &Pager {
        self.snapshot.pager()
    }

    /// Returns how many entries of the range the next leaf has, and skips them; `None` after the
    /// last leaf.
    ///
    /// Costs one step, whatever their number.
    ///
    /// # Errors
    ///
    /// As for [`Range::next_with`].
    pub fn count_leaf(&mut self) -> Result<Option<u64>, StorageError> {
        let Some(at) = self.advance()? else { return Ok(None) };
        let Some((leaf, before)) = &mut self.leaf else { return Ok(None) };

        let (within, all, end) = match self.direction {
            Direction::Ascending => {
                let end = entries_up_to(leaf, &self.limit);
                (end.saturating_sub(at), leaf.count() - at, leaf.count())
            }
            Direction::Descending => {
                let below = entries_below(leaf, &self.limit);
                ((at + 1).saturating_sub(below), at + 1, 0)
            }
        };

        *before = end;
        if within < all {
            self.leaf = None;
            self.path.clear();
        }
        Ok(Some(within as u64))
    }

    /// Returns the value at a place in the leaf, unless that is behind the limit.
    fn shared_value(&mut self, at: Option<usize>) -> Result<Option<Bytes>, StorageError> {
        let (Some(at), Some((page, _))) = (at, &self.leaf) else { return Ok(None) };
        if self.leaf_bytes.is_none() {
            // A caller that takes values without a copy mostly takes all values of the leaf, so the
            // memory of all is loaded at once.
            black_box(page.touch_cells(0));
        }
        if !matches!(self.limit, Bound::Unbounded) && self.is_past_limit(page.key(at)) {
            return Ok(None);
        }

        match page.value(at) {
            Value::Inline(value) => {
                let hold = || Bytes::from_owner(PageBytes(page.clone()));
                Ok(Some(self.leaf_bytes.get_or_insert_with(hold).slice_ref(value)))
            }
            Value::Chain { length, head } => read_chain(self.pager(), length, head).map(Some),
        }
    }

    fn is_past_limit(&self, key: &[u8]) -> bool {
        match (&self.limit, self.direction) {
            (Bound::Unbounded, _) => false,
            (Bound::Included(limit), Direction::Ascending) => key > &limit[..],
            (Bound::Excluded(limit), Direction::Ascending) => key >= &limit[..],
            (Bound::Included(limit), Direction::Descending) => key < &limit[..],
            (Bound::Excluded(limit), Direction::Descending) => key <= &limit[..],
        }
    }

    /// Moves to the next entry. Returns its place in the leaf.
    fn advance(&mut self) -> Result<Option<usize>, StorageError> {
        if let Some((root, first)) = self.start.take() {
            self.descend(root, &first)?;
        }
        loop {
            let Some((leaf, before)) = &mut self.leaf else { return Ok(None) };
            match self.direction {
                Direction::Ascending if *before < leaf.count() => {
                    *before += 1;
                    return Ok(Some(*before - 1));
                }
                Direction::Descending if *before > 0 => {
                    *before -= 1;
                    return Ok(Some(*before));
                }
                Direction::Ascending | Direction::Descending => {}
            }

            let Some(next) = self.next_subtree() else {
                self.leaf = None;
                return Ok(None);
            };
            self.descend(next, &Bound::Unbounded)?;
        }
    }

    /// Returns the subtree next to the one that was walked through, and changes the path to it.
    fn next_subtree(&mut self) -> Option<Pointer> {
        while let Some((branch, at)) = self.path.pop() {
            let next = match self.direction {
                Direction::Ascending => Some(at + 1).filter(|next| *next < branch.children()),
                Direction::Descending => at.checked_sub(1),
            };
            if let Some(next) = next {
                let child = branch.child(next);
                self.path.push((branch, next));
                return Some(child);
            }
        }
        None
    }

    /// Walks down to the leaf of the first entry within `first`.
    fn descend(&mut self, mut pointer: Pointer, first: &Limit) -> Result<(), StorageError> {
        loop {
            let page = self.page(pointer)?;
            match page.kind() {
                Kind::Branch => {
                    let at = match (first, self.direction) {
                        (Bound::Included(key) | Bound::Excluded(key), _) => page.child_for(key),
                        (Bound::Unbounded, Direction::Ascending) => 0,
                        (Bound::Unbounded, Direction::Descending) => page.count(),
                    };

                    let child = page.child(at);
                    let level = page.level();
                    self.path.push((page, at));
                    read::check_depth(self.pager(), pointer, level, self.path.len())?;
                    pointer = child;
                }
                Kind::Leaf => {
                    let before = entries_before(&page, first, self.direction);
                    self.leaf = Some((page, before));
                    self.leaf_bytes = None;
                    return Ok(());
                }
                Kind::Overflow => {
                    return Err(read::misplaced(self.pager(), pointer));
                }
            }
        }
    }
}

/// How many entries of a leaf are within an upper limit.
fn entries_up_to(leaf: &Page, limit: &Limit) -> usize {
    let (key, takes_equal) = match limit {
        Bound::Unbounded => return leaf.count(),
        Bound::Included(key) => (key, true),
        Bound::Excluded(key) => (key, false),
    };
    match leaf.search(key) {
        Ok(at) => at + usize::from(takes_equal),
        Err(at) => at,
    }
}

/// How many entries of a leaf are below a lower limit.
fn entries_below(leaf: &Page, limit: &Limit) -> usize {
    let (key, takes_equal) = match limit {
        Bound::Unbounded => return 0,
        Bound::Included(key) => (key, true),
        Bound::Excluded(key) => (key, false),
    };
    match leaf.search(key) {
        Ok(at) => at + usize::from(!takes_equal),
        Err(at) => at,
    }
}

/// How many entries of a leaf are to the left of the beginning of a range.
fn entries_before(leaf: &Page, first: &Limit, direction: Direction) -> usize {
    let takes_equal = matches!(first, Bound::Included(_));
    match (first, direction) {
        (Bound::Unbounded, Direction::Ascending) => 0,
        (Bound::Unbounded, Direction::Descending) => leaf.count(),
        (Bound::Included(key) | Bound::Excluded(key), _) => match leaf.search(key) {
            Ok(at) => at + usize::from(takes_equal == (direction == Direction::Descending)),
            Err(at) => at,
        },
    }
}

impl Iterator for Range {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let copy =
            |key: &[u8], value: &[u8]| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        self.next_with(copy).transpose()
    }
}
