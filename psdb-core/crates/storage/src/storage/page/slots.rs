//! Slots: cells of any length in the order of their keys, within one leaf or branch.
//!
//! ```text
//! | header | first child (branches) | slot slot slot -->   free   <-- cell | cell | cell |
//! ```
//! A slot is the offset of its cell. Slots are in the order of the keys, cells in any order. The
//! bytes of a removed cell are garbage until the page is packed. Every cell begins with the length
//! of its key and can be read without its page, so splitting and merging move cells unchanged.
//!
//! Invariants:
//! 1. From `heap` to the end of the page there are only cells and `garbage` bytes.
//! 2. Slots never reach into the heap.
//! 3. Bytes that get free are set to zero, so that they take no room in an image.
//!
//! **See also:** `leaf` and `branch` for the content of cells.

use std::hint::black_box;
use std::ops::Range;

use super::{BODY, COUNT, GARBAGE, HEAP, Kind, PAGE_BYTES, Page, Pointer, branch, leaf, u16_at};

const SLOT_BYTES: usize = 2;
/// For how many steps a search loads its cells at once.
const TOUCHED_STEPS: u8 = 3;

/// The cells of a page that is being split or merged, outside of any page.
#[derive(Debug, Default)]
pub(in crate::storage) struct Cells {
    /// The bytes of all cells, in any order.
    bytes: Vec<u8>,
    /// Where each cell is in `bytes`, in the order of the keys.
    cells: Vec<Range<usize>>,
}

/// The two pages that a page is split into.
#[derive(Debug)]
pub(in crate::storage) struct Halves {
    pub(in crate::storage) left: Page,
    /// Above every key of the left page, at most every key of the right one.
    pub(in crate::storage) separator: Vec<u8>,
    pub(in crate::storage) right: Page,
}

impl Cells {
    /// Copies the cells of a page, with memory for one more.
    pub(in crate::storage) fn of(page: &Page) -> Cells {
        let bytes = Vec::with_capacity(2 * PAGE_BYTES);
        let mut cells = Cells { bytes, cells: Vec::with_capacity(page.count() + 1) };
        (0..page.count()).for_each(|at| cells.insert(at, page.cell(at)));
        cells
    }

    pub(in crate::storage) fn insert(&mut self, at: usize, cell: &[u8]) {
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(cell);
        self.cells.insert(at, begin..self.bytes.len());
    }

    pub(in crate::storage) fn remove(&mut self, at: usize) {
        self.cells.remove(at);
    }

    /// Returns the first cell of the right page of a split. Both pages get about the same number of
    /// bytes, or the left page is filled as far as possible if `fill_left`. Each page has room for
    /// its cells, and gets one at least.
    pub(super) fn cut(&self, fill_left: bool) -> usize {
        let sizes: Vec<usize> = self.cells.iter().map(|cell| cell.len() + SLOT_BYTES).collect();
        let total: usize = sizes.iter().sum();
        // Branches have a little less room than leaves; what fits there fits in both.
        let room = PAGE_BYTES - branch::SLOTS;
        let target = if fill_left { room } else { total / 2 };

        // Move cells to the left page until it has its share and the rest fits into the right page.
        let mut left = 0;
        let mut cut = 0;
        while cut + 1 < sizes.len() {
            let right_is_too_full = total - left > room;
            let left_has_room = left + sizes[cut] <= target;
            if !(right_is_too_full || left_has_room) || left + sizes[cut] > room {
                break;
            }
            left += sizes[cut];
            cut += 1;
        }
        cut.max(1)
    }

    pub(super) fn len(&self) -> usize {
        self.cells.len()
    }

    pub(super) fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.cells[at].clone()]
    }

    /// Fills an empty page with a range of the cells.
    pub(super) fn fill(&self, page: &mut Page, range: Range<usize>) {
        for (at, cell) in range.enumerate() {
            assert!(page.insert_cell(at, self.get(cell)), "cells are cut so that each side fits");
        }
    }
}

/// The length of a cell's key. Every cell begins with it.
#[inline]
pub(super) fn key_length(cell: &[u8]) -> usize {
    usize::from(u16_at(cell, 0))
}

impl Page {
    /// Where the slots begin.
    #[inline]
    fn slots(&self) -> usize {
        match self.kind() {
            Kind::Branch => branch::SLOTS,
            Kind::Leaf | Kind::Overflow => BODY,
        }
    }

    #[inline]
    pub(super) fn slot(&self, at: usize) -> usize {
        usize::from(u16_at(self.bytes(), self.slots() + at * SLOT_BYTES))
    }

    fn heap(&self) -> usize {
        usize::from(u16_at(self.bytes(), HEAP))
    }

    fn garbage(&self) -> usize {
        usize::from(u16_at(self.bytes(), GARBAGE))
    }

    #[inline]
    fn cell_length(&self, offset: usize) -> usize {
        match self.kind() {
            Kind::Branch => branch::cell_length(&self.bytes[offset..]),
            Kind::Leaf | Kind::Overflow => leaf::cell_length(&self.bytes[offset..]),
        }
    }

    /// Reads the beginning of each cell from the `from`-th on and that of its value, so that the
    /// memory of all is loaded at once. The result has no meaning.
    pub(in crate::storage) fn touch_cells(&self, from: usize) -> u8 {
        if from >= self.count() {
            return 0;
        }
        // Most keys of a page are equally long. Reading each length would wait for each cell.
        let value = self.key_offset() + self.key(from).len();
        (from..self.count()).map(|at| self.slot(at)).fold(0, |sum, cell| {
            sum ^ self.bytes[cell] ^ self.bytes[(cell + value).min(PAGE_BYTES - 1)]
        })
    }

    /// The `at`-th cell.
    #[inline]
    pub(super) fn cell(&self, at: usize) -> &[u8] {
        let offset = self.slot(at);
        &self.bytes[offset..offset + self.cell_length(offset)]
    }

    /// The bytes of the `at`-th cell that begin `skip` bytes into it.
    pub(super) fn cell_mut(&mut self, at: usize, skip: usize, bytes: usize) -> &mut [u8] {
        let offset = self.slot(at) + skip;
        &mut self.bytes[offset..offset + bytes]
    }

    /// The key of the `at`-th cell.
    pub(in crate::storage) fn key(&self, at: usize) -> &[u8] {
        let cell = &self.bytes[self.slot(at)..];
        let skip = self.key_offset();
        &cell[skip..skip + key_length(cell)]
    }

    /// Where the key begins within a cell.
    fn key_offset(&self) -> usize {
        match self.kind() {
            Kind::Branch => branch::KEY,
            Kind::Leaf | Kind::Overflow => leaf::KEY,
        }
    }

    /// The place of `key`: `Ok` if it is there, `Err` where it would be inserted.
    pub(in crate::storage) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = self.hinted(key);
        let slots = self.slots();
        let skip = self.key_offset();
        let mut touched_steps = 0;
        while low < high {
            if touched_steps == 0 && high - low > 1 {
                black_box(self.touch_next_cells(low, high));
                touched_steps = TOUCHED_STEPS;
            }
            touched_steps -= u8::from(touched_steps > 0);

            let middle = usize::midpoint(low, high);
            let cell =
                &self.bytes[usize::from(u16_at(self.bytes(), slots + middle * SLOT_BYTES))..];
            match cell[skip..skip + key_length(cell)].cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Reads the cells that the next [`TOUCHED_STEPS`] of a search from `low` to below `high` can
    /// compare. These reads wait for memory together, and the steps would wait one after the other.
    /// The result has no meaning.
    pub(super) fn touch_next_cells(&self, low: usize, high: usize) -> u8 {
        let slots = self.slots();
        let touch = |at: usize| {
            let slot = slots + at.min(high - 1) * SLOT_BYTES;
            self.bytes[usize::from(u16_at(self.bytes(), slot))]
        };
        let halves = |low: usize, high: usize| {
            let middle = low.midpoint(high);
            touch(middle) ^ touch(low.midpoint(middle)) ^ touch((middle + 1).midpoint(high))
        };
        let middle = low.midpoint(high);
        touch(middle) ^ halves(low, middle) ^ halves(middle + 1, high)
    }

    /// The bytes that the cells, the slots and a branch's first child take.
    pub(in crate::storage) fn used(&self) -> usize {
        self.slots() - BODY + self.count() * SLOT_BYTES + PAGE_BYTES - self.heap() - self.garbage()
    }

    /// The most bytes that these may take.
    pub(in crate::storage) const ROOM: usize = PAGE_BYTES - BODY;

    /// Whether the newest third of the cells came in ascending order, and ends before the `at`-th.
    /// The heap shows this, because each new cell is put below the one before.
    pub(super) fn has_run_before(&self, at: usize) -> bool {
        let Some(first) = at.checked_sub((self.count() / 3).max(2)) else { return false };
        let mut offset = self.heap();
        for cell in (first..at).rev() {
            if self.slot(cell) != offset {
                return false;
            }
            offset += self.cell_length(offset);
        }
        true
    }

    /// Inserts a cell before the `at`-th. Returns `false` if there is no room.
    pub(super) fn insert_cell(&mut self, at: usize, cell: &[u8]) -> bool {
        self.hints = None;
        let slots = self.slots();
        let count = self.count();
        let end = slots + count * SLOT_BYTES;
        let needed = cell.len() + SLOT_BYTES;
        if self.heap() - end < needed {
            if self.heap() + self.garbage() < end + needed {
                return false;
            }
            self.pack();
        }

        let heap = self.heap() - cell.len();
        self.bytes[heap..heap + cell.len()].copy_from_slice(cell);

        let slot = slots + at * SLOT_BYTES;
        self.bytes.copy_within(slot..end, slot + SLOT_BYTES);
        self.put_u16(slot, heap);
        self.put_u16(HEAP, heap);
        self.put_u16(COUNT, count + 1);
        true
    }

    /// Removes the `at`-th cell.
    pub(super) fn remove_cell(&mut self, at: usize) {
        self.hints = None;
        let slots = self.slots();
        let count = self.count();
        let offset = self.slot(at);
        let length = self.cell_length(offset);

        let slot = slots + at * SLOT_BYTES;
        self.bytes.copy_within(slot + SLOT_BYTES..slots + count * SLOT_BYTES, slot);
        self.put_u16(COUNT, count - 1);
        self.put_u16(slots + (count - 1) * SLOT_BYTES, 0);
        self.bytes[offset..offset + length].fill(0);

        if offset == self.heap() {
            self.put_u16(HEAP, offset + length);
        } else {
            self.put_u16(GARBAGE, self.garbage() + length);
        }
    }

    /// Moves all cells to the end of the page, so that the free bytes are in one piece.
    fn pack(&mut self) {
        let old = self.clone();
        self.put_u16(HEAP, PAGE_BYTES);
        self.put_u16(GARBAGE, 0);
        let slots = self.slots();
        let mut heap = PAGE_BYTES;
        for at in 0..old.count() {
            let cell = old.cell(at);
            heap -= cell.len();
            self.bytes[heap..heap + cell.len()].copy_from_slice(cell);
            self.put_u16(slots + at * SLOT_BYTES, heap);
        }
        self.bytes[old.heap()..heap].fill(0);
        self.put_u16(HEAP, heap);
    }

    /// Checks that every cell is within the heap and that the keys ascend.
    pub(super) fn validate_cells(&self) -> Result<(), String> {
        let count = self.count();
        let heap = self.heap();
        let garbage = self.garbage();
        let end = self.slots() + count * SLOT_BYTES;
        if heap > PAGE_BYTES || end > heap {
            return Err(format!("{count} slots and a heap from {heap} do not fit"));
        }

        let mut cells = 0;
        for at in 0..count {
            let offset = self.slot(at);
            let cell = (offset >= heap).then(|| self.bytes.get(offset..)).flatten();
            let valid = match (cell, self.kind()) {
                (Some(cell), Kind::Branch) => branch::valid_cell_length(cell),
                (Some(cell), _) => leaf::valid_cell_length(cell),
                (None, _) => None,
            };

            let Some(length) = valid else {
                return Err(format!("cell {at} at {offset} is not valid"));
            };
            cells += length;
            if at > 0 && self.key(at - 1) >= self.key(at) {
                return Err(format!("key {at} is not above the one before"));
            }
        }

        if cells + garbage != PAGE_BYTES - heap {
            return Err(format!(
                "cells of {cells} bytes and {garbage} of garbage do not make a heap of {}",
                PAGE_BYTES - heap
            ));
        }
        Ok(())
    }

    /// Makes a page of the same kind and level with a range of these cells. A branch also gets its
    /// first child.
    pub(super) fn with_cells(
        &self,
        cells: &Cells,
        range: Range<usize>,
        first: Option<Pointer>,
    ) -> Page {
        let mut page = Page::new(self.kind(), self.level(), self.generation());
        if let Some(first) = first {
            page.set_child(0, first);
        }
        cells.fill(&mut page, range);
        page
    }
}
