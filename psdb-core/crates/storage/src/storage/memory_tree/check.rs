//! Verifies the invariants of a whole tree, for tests and for finding bugs.
//!
//! **Not supported:** repairs. A broken tree is a bug.

use super::BPlusTree;
use super::page::{Order, Page};

impl<K: Ord, V> BPlusTree<K, V> {
    /// Checks every invariant of the tree in O(n): order of keys, separators, depth, fill, length.
    ///
    /// # Errors
    ///
    /// Which invariant is broken, and on which page: `root/2/0` is the first child of the third
    /// child of the root.
    pub fn check_invariants(&self) -> Result<(), String> {
        let mut check = Check { order: self.order, entries: 0, leaf_depth: None, previous: None };
        check.page(
            &self.root,
            &PagePosition { name: "root".into(), depth: 0, low: None, high: None },
        )?;
        if check.entries == self.len {
            Ok(())
        } else {
            Err(format!("the length is {}, but there are {} entries", self.len, check.entries))
        }
    }
}

/// The state of a check, which goes from left to right.
struct Check<'a, K> {
    order: Order,
    entries: usize,
    leaf_depth: Option<usize>,
    previous: Option<&'a K>,
}

/// The position of a page in the tree, and the keys that it may hold.
struct PagePosition<'a, K> {
    name: String,
    depth: usize,
    low: Option<&'a K>,
    high: Option<&'a K>,
}

impl<'a, K: Ord> Check<'a, K> {
    fn page<V>(&mut self, page: &'a Page<K, V>, place: &PagePosition<'a, K>) -> Result<(), String> {
        self.fill(page, place)?;
        match page {
            Page::Leaf(leaf) => self.leaf(leaf.keys(), place),
            Page::Branch(branch) => {
                let separators = branch.separators();
                if separators.len() + 1 != branch.len() {
                    return Err(format!(
                        "{}: {} separators between {} children",
                        place.name,
                        separators.len(),
                        branch.len()
                    ));
                }
                for (at, child) in branch.children().iter().enumerate() {
                    let low = at.checked_sub(1).map(|at| &separators[at]).or(place.low);
                    let high = separators.get(at).or(place.high);
                    let name = format!("{}/{at}", place.name);
                    self.page(child, &PagePosition { name, depth: place.depth + 1, low, high })?;
                }
                Ok(())
            }
        }
    }

    fn fill<V>(&self, page: &Page<K, V>, place: &PagePosition<'_, K>) -> Result<(), String> {
        let least = match (place.depth, page) {
            (0, Page::Leaf(_)) => 0,
            (0, Page::Branch(_)) => 2,
            _ => self.order.min(),
        };
        let len = page.len();
        let most = self.order.max();
        if (least..=most).contains(&len) {
            Ok(())
        } else {
            Err(format!("{}: it holds {len}, not {least} to {most}", place.name))
        }
    }

    fn leaf(&mut self, keys: &'a [K], place: &PagePosition<'a, K>) -> Result<(), String> {
        let name = &place.name;
        let depth = *self.leaf_depth.get_or_insert(place.depth);
        if depth != place.depth {
            return Err(format!("{name}: leaf at depth {}, others at {depth}", place.depth));
        }
        for (at, key) in keys.iter().enumerate() {
            if self.previous.is_some_and(|previous| previous >= key) {
                return Err(format!("{name}: key {at} is not above the one before it"));
            }
            if place.low.is_some_and(|low| key < low) {
                return Err(format!("{name}: key {at} is below the separator on the left"));
            }
            if place.high.is_some_and(|high| key >= high) {
                return Err(format!("{name}: key {at} is not below the separator on the right"));
            }
            self.previous = Some(key);
        }
        self.entries += keys.len();
        Ok(())
    }
}
