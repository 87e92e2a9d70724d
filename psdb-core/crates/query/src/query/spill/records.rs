//! Records: pairs of a key and a value, one after the other in a buffer.
//!
//! ```text
//! record   | key length u32 | value length u32 | key | value |
//! ```
//! Pages between nodes and blocks of temporary files have this form. Reading ends at bytes that are
//! no record.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use bytes::Bytes;

use super::PAGE_BYTES;
use super::key::head;

const HEADER_BYTES: usize = 8;

/// A buffer that outgrows this size gets its full size at once.
const SMALL_BYTES: usize = 8 << 10;

/// Records that are read from the first to the last. Cheap to clone.
#[derive(Clone, Default)]
pub struct Records {
    bytes: Bytes,
    /// Where the next record begins.
    at: usize,
}

/// One record.
#[derive(Clone, Copy)]
pub struct Record<'r> {
    pub(crate) key: &'r [u8],
    pub value: &'r [u8],
    /// All of its bytes.
    pub bytes: &'r [u8],
}

/// Appends a record whose value consists of these parts.
#[inline]
pub(crate) fn append(out: &mut Vec<u8>, key: &[u8], value: &[&[u8]]) {
    let value_bytes: usize = value.iter().map(|part| part.len()).sum();
    make_room(out, HEADER_BYTES + key.len() + value_bytes, PAGE_BYTES);
    out.extend_from_slice(&(key.len() as u64 | (value_bytes as u64) << 32).to_le_bytes());
    out.extend_from_slice(key);
    for part in value {
        out.extend_from_slice(part);
    }
}

/// Appends records that are complete.
#[inline]
pub fn append_bytes(out: &mut Vec<u8>, records: &[u8]) {
    make_room(out, records.len(), PAGE_BYTES);
    out.extend_from_slice(records);
}

/// Lets all buffers that are filled up to `full_bytes` have one size.
///
/// An allocator keeps freed memory for each size and each thread. Pages are made on changing
/// threads, so buffers that double from any size would take several times the memory of a sort.
#[inline]
pub(super) fn make_room(out: &mut Vec<u8>, more: usize, full_bytes: usize) {
    // The last record ends behind `full_bytes`.
    let (needed, capacity) = (out.len() + more, full_bytes + full_bytes / 16);
    if needed > out.capacity() && (SMALL_BYTES..=capacity).contains(&needed) {
        out.reserve_exact(capacity - out.len());
    }
}

impl Record<'_> {
    /// The record with which `bytes` begin.
    #[inline]
    pub(crate) fn first(bytes: &[u8]) -> Option<Record<'_>> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let lengths = u64::from_le_bytes(*header);
        let (key, rest) = rest.split_at_checked(lengths as u32 as usize)?;
        let value = rest.get(..(lengths >> 32) as usize)?;
        Some(Record { key, value, bytes: &bytes[..HEADER_BYTES + key.len() + value.len()] })
    }
}

impl Records {
    pub fn new(bytes: impl Into<Bytes>) -> Records {
        Records { bytes: bytes.into(), at: 0 }
    }

    /// The bytes of the records that are left.
    pub fn rest(&self) -> Bytes {
        self.bytes.slice(self.at..)
    }

    /// The next record.
    #[inline]
    pub(crate) fn peek(&self) -> Option<Record<'_>> {
        Record::first(&self.bytes[self.at..])
    }

    /// The next record, which is then no longer left.
    #[inline]
    pub fn take(&mut self) -> Option<Record<'_>> {
        let record = Record::first(&self.bytes[self.at..])?;
        self.at += record.bytes.len();
        Some(record)
    }

    /// Takes the first `count` records, or all. Returns them, and how many they are.
    pub fn take_first(&mut self, count: u64) -> (Records, u64) {
        let (start, mut taken) = (self.at, 0);
        while taken < count && self.take().is_some() {
            taken += 1;
        }
        (Records::new(self.bytes.slice(start..self.at)), taken)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.peek().is_none()
    }

    /// The same records with one more byte in front of each key.
    pub fn with_prefix(mut self, prefix: u8) -> Records {
        let (mut out, mut key) = (Vec::with_capacity(self.bytes.len()), vec![prefix]);
        while let Some(record) = self.take() {
            key.truncate(1);
            key.extend_from_slice(record.key);
            append(&mut out, &key, &[record.value]);
        }
        Records::new(out)
    }
}

/// Merges sorted inputs, each of which arrives page by page.
#[derive(Default)]
pub struct Merger {
    /// The inputs that have records at hand. The one with the smallest key is the last.
    inputs: Vec<Input>,
}

struct Input {
    number: usize,
    /// The first bytes of its next key, which mostly decide the order.
    head: u128,
    records: Records,
}

impl Merger {
    /// Adds the next page of the input with this number. An empty page ends the input.
    pub fn add(&mut self, number: usize, records: Records) {
        let Some(Record { key, .. }) = records.peek() else { return };
        let head = head(key);
        let at = self.inputs.partition_point(|input| input.comes_after(head, key));
        self.inputs.insert(at, Input { number, head, records });
    }

    /// Whether no input has records at hand.
    pub(crate) fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Takes the records of the only input, with its number. They need no merge.
    pub fn take_only(&mut self) -> Option<(usize, Records)> {
        let is_only = self.inputs.len() == 1;
        self.inputs.pop_if(|_| is_only).map(|input| (input.number, input.records))
    }

    /// Moves the smallest records to `out`, until that has `max_bytes`. Stops earlier if an input
    /// needs its next page, and returns the number of that input.
    pub fn drain(&mut self, out: &mut Vec<u8>, max_bytes: usize) -> Option<usize> {
        while out.len() < max_bytes {
            let (smallest, others) = self.inputs.split_last_mut()?;
            append_bytes(out, smallest.records.take()?.bytes);
            let Some(Record { key, .. }) = smallest.records.peek() else {
                return self.inputs.pop().map(|input| input.number);
            };

            let head = head(key);
            smallest.head = head;
            if others.last().is_some_and(|next| !next.comes_after(head, key)) {
                let at = others.partition_point(|input| input.comes_after(head, key));
                self.inputs[at..].rotate_right(1);
            }
        }
        None
    }
}

impl Input {
    #[inline]
    fn comes_after(&self, head: u128, key: &[u8]) -> bool {
        if self.head == head {
            return self.records.peek().is_some_and(|record| record.key >= key);
        }
        self.head > head
    }
}
