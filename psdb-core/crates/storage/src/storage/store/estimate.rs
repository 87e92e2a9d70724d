//! Estimates how many entries there are between two keys, at the cost of two lookups.
//!
//! ```text
//!                branch: 4 children          low:  1/4 of the way, and 2/5 of a quarter = 0.35
//!      ┌───────┬────┴──┬────────┐            high: 3/4 of the way, and 1/5 of a quarter = 0.80
//!   leaf 5  leaf 5  leaf 5   leaf 5          0.80 - 0.35 = 0.45, and 0.45 of 20 entries are 9
//!             ▲ low           ▲ high
//! ```
//! The estimate assumes that all pages of a level are equally full. That is true within a factor of
//! two, except for the last pages of a tree that is filled in ascending order: they may be nearly
//! empty. If the root has few children, the last child is a large part of the tree. So each child
//! of such a root counts by its own number of children.
//!
//! If both keys lead to the same leaf, the answer is exact. If there are few entries then, they are
//! shown to the caller, who is about to read them anyway.
//!
//! **See also:** `cursor` for exact counts.

use std::ops::Range;
use std::sync::Arc;

use super::read::{check_depth, misplaced};
use super::snapshot::UpperPages;
use crate::storage::StorageError;
use crate::storage::page::{Kind, Page, Value};
use crate::storage::pager::Pager;

/// The most entries that are shown.
const MAX_SHOWN: usize = 16;

/// How many entries there are between two keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    /// About how many entries there are.
    pub entries: u64,
    /// Whether all of them were shown. The number is exact then.
    pub shown: bool,
}

/// The place of a key in its tree.
struct KeyPosition {
    leaf: Arc<Page>,
    /// How many entries of the leaf are below the key.
    below: usize,
    /// The child of the root that has the key; `None` if the root is the leaf.
    child: Option<usize>,
    /// About which part of the entries of that child is below the key.
    fraction_of_child: f64,
}

impl KeyPosition {
    /// About which part of all entries is below the key. It reads the children of the root.
    fn fraction(&self, pager: &Pager, upper_pages: &UpperPages) -> Result<f64, StorageError> {
        let share = self.child.map(|at| upper_pages.child_share(pager, at)).transpose()?;
        let (before, width) = share.unwrap_or((0.0, 1.0));
        Ok(before + width * self.fraction_of_child)
    }
}

/// Estimates how many of the `entries` of a tree have keys between two keys. Calls `look` with each
/// if there are few and all are in one leaf.
pub(super) fn entries_between(
    pager: &Pager,
    upper_pages: &UpperPages,
    entries: u64,
    (low, high): (&[u8], &[u8]),
    look: impl FnMut(&[u8], &[u8]),
) -> Result<Estimate, StorageError> {
    if low >= high {
        return Ok(Estimate { entries: 0, shown: true });
    }

    let low = locate(pager, upper_pages, low)?;
    let below = low.leaf.search(high).unwrap_or_else(|at| at);
    if below < low.leaf.count() {
        return Ok(within(&low.leaf, low.below..below, look));
    }

    let high = locate(pager, upper_pages, high)?;
    if Arc::ptr_eq(&low.leaf, &high.leaf) {
        return Ok(within(&low.leaf, low.below..high.below, look));
    }

    let fraction = high.fraction(pager, upper_pages)? - low.fraction(pager, upper_pages)?;
    let fraction = fraction.clamp(0.0, 1.0);
    Ok(Estimate { entries: (fraction * entries as f64).round() as u64, shown: false })
}

/// Divides a `share` of all entries behind the key `after` into parts; see [`super::Tree::divide`].
pub(super) fn divide(
    pager: &Pager,
    upper_pages: &UpperPages,
    after: &[u8],
    share: f64,
    parts: usize,
) -> Result<(Vec<Vec<u8>>, bool), StorageError> {
    let start = locate(pager, upper_pages, after)?.fraction(pager, upper_pages)?;
    let is_to_end = start + share >= 1.0;
    let width = share.min(1.0 - start) / parts as f64;

    let mut ends: Vec<Vec<u8>> = Vec::new();
    for part in 1..=parts - usize::from(is_to_end) {
        let leaf = leaf_at(pager, upper_pages, start + width * part as f64)?;
        let last = leaf.count().checked_sub(1).map(|at| leaf.key(at));
        let before = ends.last().map_or(after, Vec::as_slice);
        ends.extend(last.filter(|last| *last > before).map(<[u8]>::to_vec));
    }
    let is_to_end = is_to_end || ends.is_empty();
    Ok((ends, is_to_end))
}

/// The leaf that has about this `fraction` of all entries to its left; the reverse of [`locate`].
fn leaf_at(
    pager: &Pager,
    upper_pages: &UpperPages,
    mut fraction: f64,
) -> Result<Arc<Page>, StorageError> {
    let mut pointer = upper_pages.pointer();
    let (mut depth, mut at) = (0, 0);
    loop {
        let page = upper_pages.page(pager, pointer, (depth, at))?;
        match page.kind() {
            Kind::Branch => {}
            Kind::Leaf => return Ok(page),
            Kind::Overflow => return Err(misplaced(pager, pointer)),
        }

        let children = page.children();
        for child in 0..children {
            let (before, width) = match depth {
                0 => upper_pages.child_share(pager, child)?,
                _ => (child as f64 / children as f64, 1.0 / children as f64),
            };
            if fraction < before + width || child + 1 == children {
                (at, fraction) = (child, (fraction - before) / width);
                break;
            }
        }
        depth += 1;
        check_depth(pager, pointer, page.level(), depth)?;
        pointer = page.child(at);
    }
}

/// Counts the entries at some places of a leaf, and shows them if they are few.
fn within(leaf: &Page, places: Range<usize>, mut look: impl FnMut(&[u8], &[u8])) -> Estimate {
    let is_inline = |at| matches!(leaf.value(at), Value::Inline(_));
    let shown = places.len() <= MAX_SHOWN && places.clone().all(is_inline);
    let entries = places.len() as u64;
    for at in places.filter(|_| shown) {
        if let Value::Inline(value) = leaf.value(at) {
            look(leaf.key(at), value);
        }
    }
    Estimate { entries, shown }
}

/// Walks down to a key and adds up which part of the tree is to its left.
fn locate(
    pager: &Pager,
    upper_pages: &UpperPages,
    key: &[u8],
) -> Result<KeyPosition, StorageError> {
    let mut pointer = upper_pages.pointer();
    let mut depth = 0;
    let mut at = 0;
    let mut child = None;
    // The part of that child's entries before the current page, and the part below it.
    let mut fraction = 0.0;
    let mut width = 1.0;

    loop {
        let page = upper_pages.page(pager, pointer, (depth, at))?;

        match page.kind() {
            Kind::Branch => {
                at = page.child_for(key);
                if depth == 0 {
                    child = Some(at);
                } else {
                    width /= page.children() as f64;
                    fraction += width * at as f64;
                }
                depth += 1;
                check_depth(pager, pointer, page.level(), depth)?;
                pointer = page.child(at);
            }
            Kind::Leaf => {
                let below = page.search(key).unwrap_or_else(|at| at);
                fraction += width * below as f64 / page.count().max(1) as f64;
                return Ok(KeyPosition { leaf: page, below, child, fraction_of_child: fraction });
            }
            Kind::Overflow => return Err(misplaced(pager, pointer)),
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that estimates are near the right number. Within a leaf they are exact, and the
    //! entries are shown if they are few.

    use std::ops::Bound;
    use std::path::Path;

    use super::Estimate;
    use crate::env::SimDisk;
    use crate::storage::{Direction, PageCache, Store, Tree};

    /// Estimates the entries between two keys, and compares shown entries with a range.
    fn estimate(tree: &Tree, low: &[u8], high: &[u8]) -> u64 {
        let mut seen = Vec::new();
        let look = |key: &[u8], value: &[u8]| seen.push((key.to_vec(), value.to_vec()));
        let Estimate { entries, shown } = tree.estimate(low, high, look).unwrap();
        if shown {
            assert_eq!(seen.len() as u64, entries);
            let low = Bound::Included(low);
            let high = Bound::Excluded(high);
            let range = tree.range(low, high, Direction::Ascending);
            let range =
                range.map(Result::unwrap).map(|(key, value)| (key.to_vec(), value.to_vec()));
            assert_eq!(seen, range.collect::<Vec<_>>());
        } else {
            assert_eq!(seen, []);
        }
        entries
    }

    #[test]
    fn estimates_are_near() {
        let disk = SimDisk::new();
        let cache = PageCache::new(64 << 20);
        let mut store = Store::open(&disk, Path::new("/pages"), cache).unwrap().0;
        let key = |n: u32| format!("{n:06}").into_bytes();

        let none = store.snapshot().tree(b"t").unwrap();
        assert_eq!(estimate(&none, &key(0), &key(9)), 0);

        // This order leaves pages as full as random keys do.
        for n in (0..20_000).map(|n| n * 7_919 % 20_000) {
            store.insert(b"t", &key(n), b"value").unwrap();
        }

        let tree = store.snapshot().tree(b"t").unwrap();
        for (low, high) in [(0, 20_000), (0, 10_000), (5_000, 9_000), (19_000, 20_000), (7, 900)] {
            let found = estimate(&tree, &key(low), &key(high));
            let meant = u64::from(high - low);
            let tolerance = meant / 5 + 400;
            assert!(found.abs_diff(meant) <= tolerance, "{low}..{high}: {found}");
        }

        // In ascending order all pages get full, except the last ones.
        for n in 0..24_000 {
            store.insert(b"in order", &key(n), &[7; 100]).unwrap();
        }
        let grown = store.snapshot().tree(b"in order").unwrap();
        for low in (0..24_000).step_by(2_000) {
            let found = estimate(&grown, &key(low), &key(low + 2_000));
            assert!(found.abs_diff(2_000) <= 500, "{low} and the next 2,000: {found}");
        }

        for (low, high, entries) in [(3, 5, 2), (5, 5, 0), (9, 5, 0)] {
            assert_eq!(estimate(&tree, &key(low), &key(high)), entries);
        }

        let shown = (0..20_000).filter(|low| {
            let found = tree.estimate(&key(*low), &key(low + 9), |_, _| ()).unwrap();
            found.shown
        });
        assert!(shown.count() > 15_000, "most of what is near to each other stands in one leaf");
    }
}
