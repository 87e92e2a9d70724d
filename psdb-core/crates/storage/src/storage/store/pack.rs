//! Packing: puts the entries of sparse leaves into fewer leaves.
//!
//! ```text
//! |##      |###     |#       |##      |###     |   ─►   |########|###     |
//! ```
//! Removals free a leaf only when it is almost empty (`remove`). So scattered removals leave much
//! space that is not in the freelist. A walk of `compact` takes one *window* of leaves with the
//! same parent after the other, and packs those that are worth it.
//!
//! The file does not record how full its leaves are. [`Snapshot::packable_pages`] estimates that
//! from some windows of each tree.
//!
//! Invariant: packing changes no entry. It reads a whole window before it changes a page.

use std::ops::Range;

use super::compact::Moved;
use super::insert::Step;
use super::{Root, Snapshot, Store, read};
use crate::storage::StorageError;
use crate::storage::page::image::PAGE_SECTORS;
use crate::storage::page::{Kind, Page, Pointer};
use crate::storage::pager::Pager;

/// The most leaves of a window.
const WINDOW_LEAVES: usize = 16;
/// A packed leaf with this many bytes gets no more entries, so that its entries can grow a little.
const PACKED_BYTES: usize = Page::ROOM - Page::ROOM / 16;
/// The most windows of one tree that an estimate reads.
const SAMPLES: usize = 16;

/// Neighbouring leaves, and the packed leaves that would replace them.
struct Window {
    /// The positions of the old leaves in their parent.
    children: Range<usize>,
    leaves: Vec<Page>,
    /// The parent with the new separators, and with pointers that still have to be set. `None` if
    /// it has no room for them.
    parent: Option<Page>,
}

impl Window {
    /// Reads and packs the leaves of `parent` from the `first`-th on.
    fn read(pager: &Pager, parent: &Page, first: usize) -> Result<Window, StorageError> {
        let children = first..parent.children().min(first + WINDOW_LEAVES);
        let pointers: Vec<Pointer> = children.clone().map(|at| parent.child(at)).collect();
        let mut leaves = Vec::new();
        for pointer in &pointers {
            let leaf = pager.peek(*pointer)?;
            if leaf.kind() != Kind::Leaf || leaf.count() == 0 {
                return Err(pager.corrupt(pointer.id, "it should be a leaf with entries"));
            }
            leaf.pack_into(&mut leaves, PACKED_BYTES);
        }

        let mut parent = parent.clone();
        for _ in 1..children.len() {
            parent.remove_child(first + 1);
        }
        let fits = (first..).zip(leaves.windows(2)).all(|(at, pair)| {
            parent.insert_child(at, pair[1].separator_after(&pair[0]), pointers[0])
        });
        Ok(Window { children, leaves, parent: fits.then_some(parent) })
    }

    /// How many leaves packing frees; 0 unless that is at least one in `one_in`.
    fn gain(&self, one_in: usize) -> usize {
        let freed = self.children.len().saturating_sub(self.leaves.len());
        if self.parent.is_some() && freed * one_in >= self.children.len() { freed } else { 0 }
    }
}

impl Store {
    /// Packs the window that begins with the leaf of `key`, if that frees one leaf in `one_in`.
    pub(super) fn pack_window(
        &mut self,
        (tree, key): (&[u8], &[u8]),
        one_in: usize,
    ) -> Result<Moved, StorageError> {
        let root = self.root(tree);
        let Some(top) = root.page else { return Ok(Moved::END) };
        let mut next_parent = None;
        let (mut path, _) = self.descend(top, key, |branch, at| {
            if branch.level() > 1 && at < branch.count() {
                next_parent = Some(branch.key(at).to_vec());
            }
        })?;
        let Some(step) = path.pop() else { return Ok(Moved::END) };

        let parent = self.shared.pager.get(step.branch)?;
        let window = Window::read(&self.shared.pager, &parent, step.at)?;
        let is_worth = window.gain(one_in) > 0;
        let next = match window.leaves.last() {
            _ if window.children.end == parent.children() => next_parent,
            // The next window fills the last leaf of this one.
            Some(last) if is_worth => Some(last.key(0).to_vec()),
            _ => Some(parent.key(window.children.end - 1).to_vec()),
        };
        let moved = Moved { pages: window.children.len(), next };

        if is_worth {
            let page = self.replace_leaves(path, (step.branch, &parent), window);
            let page = page.map_err(|error| self.shared.pager.fail(error))?;
            self.set_root(tree, Root { page, ..root });
        }
        Ok(moved)
    }

    /// Puts the packed leaves in the place of the old ones. `path` leads to their parent. Returns
    /// the new root page.
    fn replace_leaves(
        &mut self,
        path: Vec<Step>,
        (old, old_parent): (Pointer, &Page),
        window: Window,
    ) -> Result<Option<Pointer>, StorageError> {
        let mut parent = window.parent.expect("a window with a gain fits into its parent");
        for at in window.children.clone() {
            self.free(old_parent.child(at))?;
            self.shared.pager.evict(old_parent.child(at).id);
        }
        for (at, mut leaf) in window.children.zip(window.leaves) {
            leaf.set_generation(self.generation);
            parent.set_child(at, self.add(leaf)?);
        }

        let pointer = self.own(old)?;
        let used = parent.used();
        parent.set_generation(pointer.generation);
        self.replace(pointer.id, parent);
        self.shrink_above_branch(path, old, (pointer, used))
    }
}

impl Snapshot {
    /// Estimates how much space a walk of [`Store::begin_packing`] would free, in the unit of
    /// [`Store::space_use`]. Reads up to 256 leaves of each tree.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`].
    pub fn packable_pages(&self, one_in: usize) -> Result<u64, StorageError> {
        let roots = self.trees().filter_map(|tree| self.root(tree).page);
        let pages = roots.map(|root| packable_below(self.pager(), (root, 1), SAMPLES, one_in));
        let pages = pages.sum::<Result<u64, _>>()?;
        Ok(self.pager().with_map(|map| map.sectors_for(pages) / PAGE_SECTORS).unwrap_or(pages))
    }
}

/// The estimate for the subtree at `depth`, from at most `samples` windows at even distances.
fn packable_below(
    pager: &Pager,
    (pointer, depth): (Pointer, usize),
    samples: usize,
    one_in: usize,
) -> Result<u64, StorageError> {
    let page = pager.get(pointer)?;
    if page.kind() != Kind::Branch {
        return Ok(0);
    }
    read::check_depth(pager, pointer, page.level(), depth)?;

    let width = if page.level() == 1 { WINDOW_LEAVES } else { 1 };
    let parts = page.children().div_ceil(width);
    let taken = samples.min(parts);
    let mut freed = 0;
    let mut seen = 0;
    for part in (0..taken).map(|sample| (2 * sample + 1) * parts / (2 * taken)) {
        seen += width.min(page.children() - part * width);
        freed += if page.level() == 1 {
            Window::read(pager, &page, part * width)?.gain(one_in) as u64
        } else {
            packable_below(pager, (page.child(part), depth + 1), samples / taken, one_in)?
        };
    }
    Ok(freed * page.children() as u64 / seen as u64)
}
