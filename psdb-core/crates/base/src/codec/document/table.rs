//! The table at the beginning of an array's or object's body: how many items there are, where each
//! begins, and their order by name.
//!
//! Invariant: the width of the numbers depends only on the size of the body. So it is not stored.
//!
//! **See also:** `layout`, for the items.

use super::layout::word;

/// The table of a body.
#[derive(Clone, Copy)]
pub(super) struct Table<'a> {
    body: &'a [u8],
    is_wide: bool,
}

/// The size of the largest body whose table has narrow numbers.
const NARROW_BODY: usize = u16::MAX as usize;

/// The size of a table.
#[derive(Clone, Copy)]
pub(super) struct TableSize {
    /// The bytes of one number.
    pub(super) width: usize,
    pub(super) numbers: usize,
}

impl TableSize {
    /// The size of the table with `offsets` offsets and `order` numbers for the order, in front of
    /// `item_bytes` bytes of items.
    pub(super) fn of(item_bytes: usize, offsets: usize, order: usize) -> TableSize {
        let numbers = 1 + offsets + order;
        let width = if 2 * numbers + item_bytes <= NARROW_BODY { 2 } else { 4 };
        TableSize { width, numbers }
    }

    /// The width of the numbers in the table of `body`.
    #[inline]
    pub(super) fn width_in(body: &[u8]) -> usize {
        if body.len() <= NARROW_BODY { 2 } else { 4 }
    }

    pub(super) fn bytes(self) -> usize {
        self.width * self.numbers
    }
}

impl<'a> Table<'a> {
    #[inline]
    pub(super) fn of(body: &'a [u8]) -> Table<'a> {
        Table { body, is_wide: TableSize::width_in(body) == 4 }
    }

    /// The `at`-th number.
    #[inline]
    fn number(self, at: usize) -> usize {
        if self.is_wide {
            return self.wide_number(at);
        }
        usize::from(u16::from_le_bytes([self.body[2 * at], self.body[2 * at + 1]]))
    }

    /// A function of its own, so that [`Table::number`] stays small enough to be inlined.
    #[cold]
    fn wide_number(self, at: usize) -> usize {
        word(self.body, 4 * at)
    }

    /// The number of items.
    #[inline]
    pub(super) fn count(self) -> usize {
        self.number(0)
    }

    /// The offset of the `index`-th item.
    #[inline]
    pub(super) fn item(self, index: usize) -> usize {
        self.number(1 + index)
    }

    /// The index of the item that is the `rank`-th by name.
    #[inline]
    pub(super) fn ranked(self, rank: usize) -> usize {
        self.number(1 + self.count() + rank)
    }
}
