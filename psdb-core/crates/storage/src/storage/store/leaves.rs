//! Whole leaves of a tree, for a caller that reads every value.
//!
//! A leaf stays in memory while its values are read, and they are not copied. Values in chains are
//! read one by one when they are needed, since they may be large.
//!
//! **See also:** `cursor` for ranges with bounds and directions.

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;

use super::cursor::Range;
use super::value::read_chain;
use crate::storage::StorageError;
use crate::storage::page::{self, Page, Pointer};

/// The leaves of a tree in ascending order; see [`super::Snapshot::leaves`].
#[derive(Debug)]
pub struct Leaves(Range);

/// A leaf that stays in memory while this exists.
#[derive(Debug)]
pub struct Leaf {
    pub(super) page: Arc<Page>,
    /// The first entry that counts.
    pub(super) from: usize,
}

/// A value, as its leaf has it.
#[derive(Debug)]
pub enum LeafValue<'l> {
    /// The value is in the leaf.
    Here(&'l [u8]),
    /// The value is in a chain. [`Leaves::read`] reads it.
    Elsewhere(Chain),
}

/// The place of a long value.
#[derive(Clone, Copy, Debug)]
pub struct Chain {
    length: u32,
    head: Pointer,
}

impl Leaves {
    pub(super) fn new(all: Range) -> Leaves {
        Leaves(all)
    }

    /// Returns the next leaves, `count` at most, and none at the end. Their memory is loaded in
    /// parallel.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`] or [`StorageError::Corrupt`] when a page cannot be read.
    pub fn next_leaves(&mut self, count: usize) -> Result<Vec<Leaf>, StorageError> {
        self.0.take_leaves(count)
    }

    /// Reads a value that is in a chain.
    ///
    /// # Errors
    ///
    /// As for [`Leaves::next_leaves`].
    pub fn read(&self, chain: Chain) -> Result<Bytes, StorageError> {
        read_chain(self.0.pager(), chain.length, chain.head)
    }
}

impl Leaf {
    /// Reads the beginning of every entry, so that the memory of all is loaded at once.
    pub fn touch(&self) {
        black_box(self.page.touch_cells(self.from));
    }

    /// Reads each line of the processor's cache that the page has. Cells are in descending order of
    /// their addresses, so the processor would not load them ahead by itself.
    pub fn touch_all(&self) {
        black_box(self.page.bytes().iter().step_by(64).fold(0, |sum, byte| sum ^ byte));
    }

    /// Whether its last key is above `key`.
    pub fn ends_after(&self, key: &[u8]) -> bool {
        self.page.count().checked_sub(1).is_some_and(|last| self.page.key(last) > key)
    }

    /// The values in the order of their keys.
    pub fn values(&self) -> impl ExactSizeIterator<Item = LeafValue<'_>> {
        (self.from..self.page.count()).map(|at| self.value(at))
    }

    /// The keys with their values, in order.
    #[inline]
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (&[u8], LeafValue<'_>)> {
        (self.from..self.page.count()).map(
            #[inline(always)]
            |at| (self.page.leaf_key(at), self.value(at)),
        )
    }

    #[allow(clippy::inline_always, reason = "a scan calls this for each entry")]
    #[inline(always)]
    fn value(&self, at: usize) -> LeafValue<'_> {
        match self.page.value(at) {
            page::Value::Inline(value) => LeafValue::Here(value),
            page::Value::Chain { length, head } => LeafValue::Elsewhere(Chain { length, head }),
        }
    }
}
