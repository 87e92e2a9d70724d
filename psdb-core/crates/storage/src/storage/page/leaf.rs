//! Leaves: pages whose cells are entries.
//!
//! ```text
//! cell: | key length u16 | value length u16 | key | value |
//!       | key length u16 | 0xffff           | key | length u32 | pointer to the chain, 16 bytes |
//! ```
//!
//! Invariant: a cell is shorter than a third of a page, so a page that is split fits into two.
//!
//! **See also:** `store::value`, which reads the chain of a long value.

use std::ops::Range;

use super::slots::{self, Cells, Halves};
use super::{Kind, MAX_INLINE_BYTES, MAX_KEY_BYTES, Page, Pointer, u16_at, u32_at};

/// Where the key begins within a cell.
pub(super) const KEY: usize = 4;
/// Stored in place of the value length if the value is in a chain.
const CHAIN: u16 = u16::MAX;
const CHAIN_BYTES: usize = 4 + Pointer::BYTES;
/// The longest cell that contains its value. If the key is longer, shorter values go to a chain.
const MAX_CELL_BYTES: usize = 3000;

/// A value, as its leaf has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) enum Value<'a> {
    /// The value is in the leaf.
    Inline(&'a [u8]),
    /// The value is in a chain of overflow pages.
    Chain {
        /// Its length in bytes.
        length: u32,
        /// The chain's first page.
        head: Pointer,
    },
}

/// An entry as a leaf stores it.
#[derive(Clone, Debug, Default)]
pub(in crate::storage) struct ValueCell(pub(in crate::storage) Vec<u8>);

impl ValueCell {
    /// Whether a value of this length is kept in the leaf itself.
    pub(in crate::storage) fn fits_inline(key: &[u8], value_length: usize) -> bool {
        value_length <= MAX_INLINE_BYTES && KEY + key.len() + value_length <= MAX_CELL_BYTES
    }

    pub(in crate::storage) fn new(key: &[u8], value: Value<'_>) -> ValueCell {
        let mut cell = ValueCell::default();
        cell.set(key, value);
        cell
    }

    /// Replaces the cell by that of another entry, in the same memory.
    pub(in crate::storage) fn set(&mut self, key: &[u8], value: Value<'_>) {
        let key_length = u16::try_from(key.len()).expect("keys are bounded");
        let cell = &mut self.0;
        cell.clear();
        match value {
            Value::Inline(bytes) => {
                let length = u16::try_from(bytes.len()).expect("inline values are bounded");
                cell.reserve(KEY + key.len() + bytes.len());
                cell.extend_from_slice(&key_length.to_le_bytes());
                cell.extend_from_slice(&length.to_le_bytes());
                cell.extend_from_slice(key);
                cell.extend_from_slice(bytes);
            }
            Value::Chain { length, head } => {
                cell.reserve(KEY + key.len() + CHAIN_BYTES);
                cell.extend_from_slice(&key_length.to_le_bytes());
                cell.extend_from_slice(&CHAIN.to_le_bytes());
                cell.extend_from_slice(key);
                cell.extend_from_slice(&length.to_le_bytes());
                cell.extend_from_slice(&head.encode());
            }
        }
    }
}

/// The length of a valid cell at the beginning of `bytes`.
#[inline]
pub(super) fn cell_length(bytes: &[u8]) -> usize {
    KEY + slots::key_length(bytes) + value_bytes(u16_at(bytes, 2))
}

#[inline]
/// How many bytes of a cell belong to a value with this length field.
fn value_bytes(length: u16) -> usize {
    if length == CHAIN { CHAIN_BYTES } else { usize::from(length) }
}

/// The length of the cell at the beginning of `bytes`, if it is a valid one.
pub(super) fn valid_cell_length(bytes: &[u8]) -> Option<usize> {
    if bytes.len() < KEY {
        return None;
    }
    let key = slots::key_length(bytes);
    let value = u16_at(bytes, 2);
    let inline = value == CHAIN
        || (usize::from(value) <= MAX_INLINE_BYTES
            && KEY + key + usize::from(value) <= MAX_CELL_BYTES);
    let length = cell_length(bytes);
    (inline && key <= MAX_KEY_BYTES && length <= bytes.len()).then_some(length)
}

impl Page {
    /// An empty leaf.
    pub(in crate::storage) fn leaf(generation: u64) -> Page {
        Page::new(Kind::Leaf, 0, generation)
    }

    /// The value of the `at`-th entry.
    #[allow(clippy::inline_always, reason = "a scan calls this for each entry")]
    #[inline(always)]
    pub(in crate::storage) fn value(&self, at: usize) -> Value<'_> {
        let cell = &self.bytes[self.slot(at)..];
        let value = &cell[KEY + slots::key_length(cell)..];
        let length = u16_at(cell, 2);
        if length != CHAIN {
            return Value::Inline(&value[..usize::from(length)]);
        }
        let head = value[4..].first_chunk().expect("a cell with a chain ends with its pointer");
        Value::Chain { length: u32_at(value, 0), head: Pointer::decode(head) }
    }

    /// As [`Page::key`], for a page that is known to be a leaf.
    #[inline]
    pub(in crate::storage) fn leaf_key(&self, at: usize) -> &[u8] {
        let cell = &self.bytes[self.slot(at)..];
        &cell[KEY..KEY + slots::key_length(cell)]
    }

    /// Where in this page a value is that was borrowed from it.
    pub(in crate::storage) fn place_of(&self, value: &[u8]) -> Range<usize> {
        let start = value.as_ptr().addr() - self.bytes.as_ptr().addr();
        start..start + value.len()
    }

    /// Inserts an entry before the `at`-th, or replaces that one, which has the same key, if
    /// `replaces`. Returns `false` if it has no room; the page is unchanged then.
    pub(in crate::storage) fn put_entry(
        &mut self,
        at: usize,
        cell: &ValueCell,
        replaces: bool,
    ) -> bool {
        // In a full page, a new cell would have to move all others.
        if replaces && self.cell(at).len() == cell.0.len() {
            self.cell_mut(at, 0, cell.0.len()).copy_from_slice(&cell.0);
            return true;
        }

        let old = replaces.then(|| self.cell(at).to_vec());
        if replaces {
            self.remove_cell(at);
        }

        let fits = self.insert_cell(at, &cell.0);
        if let (false, Some(old)) = (fits, old) {
            assert!(self.insert_cell(at, &old), "what was there fits again");
        }
        fits
    }

    /// Removes the `at`-th entry.
    pub(in crate::storage) fn remove_entry(&mut self, at: usize) {
        self.remove_cell(at);
    }

    /// Splits a leaf into two that also hold an entry for which it has no room.
    ///
    /// If the entry is the last one of its tree (`is_last`), the left page is left full. So entries
    /// that arrive in ascending order fill their pages. In the middle of a tree, ascending entries
    /// leave their pages almost full.
    pub(in crate::storage) fn split_leaf(
        &self,
        at: usize,
        cell: &ValueCell,
        replaces: bool,
        is_last: bool,
    ) -> Halves {
        let mut cells = Cells::of(self);
        if replaces {
            cells.remove(at);
        }
        cells.insert(at, &cell.0);

        let cut = if is_last || replaces || !self.has_run_before(at) {
            cells.cut(is_last)
        } else if at == self.count() {
            // The right page begins with an old entry. Otherwise each of many descending keys would
            // come to the end of the full left page, and get a page of its own.
            at - 1
        } else {
            // The entries after the ascending ones go to the right page.
            cells.cut(true).min(at + 1)
        };

        let left = self.with_cells(&cells, 0..cut, None);
        let right = self.with_cells(&cells, cut..cells.len(), None);
        let separator = right.separator_after(&left).to_vec();
        Halves { left, separator, right }
    }

    /// The separator between this leaf and its left neighbour.
    pub(in crate::storage) fn separator_after(&self, left: &Page) -> &[u8] {
        separator(left.key(left.count() - 1), self.key(0))
    }

    /// Appends its entries to the last of `leaves`. Begins another leaf whenever that one has no
    /// room, or uses `full_bytes`.
    pub(in crate::storage) fn pack_into(&self, leaves: &mut Vec<Page>, full_bytes: usize) {
        for cell in (0..self.count()).map(|at| self.cell(at)) {
            let last = leaves.last_mut().filter(|last| last.used() < full_bytes);
            if !last.is_some_and(|last| last.insert_cell(last.count(), cell)) {
                let mut leaf = Page::leaf(self.generation());
                assert!(leaf.insert_cell(0, cell), "an empty leaf has room for any entry");
                leaves.push(leaf);
            }
        }
    }

    /// Adds the entries of the right neighbour. The caller has checked that there is room.
    pub(in crate::storage) fn append_leaf(&mut self, right: &Page) {
        for at in 0..right.count() {
            assert!(self.insert_cell(self.count(), right.cell(at)), "the caller knows it fits");
        }
    }
}

/// Returns the shortest prefix of `right` that is above `left`.
pub(in crate::storage) fn separator<'a>(left: &[u8], right: &'a [u8]) -> &'a [u8] {
    let equal = left.iter().zip(right).take_while(|(a, b)| a == b).count();
    &right[..(equal + 1).min(right.len())]
}
