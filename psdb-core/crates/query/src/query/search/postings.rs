//! The entries of a text index.
//!
//! ```text
//! key                      value
//! 00 id                    none             a text that is too long; every search reads it
//! 01 id                    number, digest   the number of a document in this index
//! 02 number                id
//! 03                       documents, words the totals of all numbered documents
//! 04 term 00 bound         block            the postings up to the number `bound`
//!
//! block     | count u8 | posting ... |
//! posting   | gap · 4 + is_inflected · 2 + has_frequency | frequency | length |      all varints
//! ```
//! A number in a key is its count of bytes and then these, so keys are in the order of numbers. The
//! last block of a term may have the bound [`OPEN`], and new documents go there.
//!
//! Invariant: numbers and bounds depend on the history of a replica. No result shows them.

use std::hint::select_unpredictable;

use crate::codec::digest::Hasher;

/// The first byte of each kind of key.
pub(super) const NUMBER_OF_ID: u8 = 1;
pub(super) const ID_OF_NUMBER: u8 = 2;
pub(super) const BLOCK: u8 = 4;
/// The key of the totals.
pub const TOTALS: &[u8] = &[3];
/// The range of the keys that lead from numbers to ids.
pub const NUMBERS: (&[u8], &[u8]) = (&[ID_OF_NUMBER], TOTALS);

/// The bound of a block that takes any higher number.
pub const OPEN: u64 = u64::MAX;
/// The most postings of a block.
pub const BLOCK_POSTINGS: usize = 128;

/// That a document has a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Posting {
    /// The number of the document.
    pub number: u64,
    /// How many of its words have the term.
    pub frequency: u32,
    /// How many words it has.
    pub length: u32,
    /// Whether one of these words is spelt differently from the term.
    pub is_inflected: bool,
}

/// The different terms of one document, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// All terms, one behind the other.
    pub(super) text: String,
    /// For each: where it ends in `text`, its frequency, and whether it is inflected.
    pub(super) each: Vec<(u32, u32, bool)>,
    /// How many words the document has.
    pub length: u32,
}

impl Terms {
    /// Each term with its posting, for a document with this number.
    pub fn postings(&self, number: u64) -> impl ExactSizeIterator<Item = (&str, Posting)> {
        let mut start = 0;
        self.each.iter().map(move |&(end, frequency, is_inflected)| {
            let term = &self.text[std::mem::replace(&mut start, end) as usize..end as usize];
            (term, Posting { number, frequency, length: self.length, is_inflected })
        })
    }

    /// The sum of the digests of its postings. It ties a document to its number.
    pub fn digest(&self) -> u32 {
        let digests = self.postings(0).map(|(term, posting)| posting.digest(term.as_bytes()));
        digests.fold(0, u32::wrapping_add)
    }
}

impl Posting {
    /// A hash of all but the number.
    pub(super) fn digest(self, term: &[u8]) -> u32 {
        let mut hasher = Hasher::default();
        hasher.bytes(term);
        let counts = u64::from(self.frequency) << 32 | u64::from(self.length) << 1;
        hasher.number(counts | u64::from(self.is_inflected));
        hasher.finish() as u32
    }
}

/// The key under which a document has its number.
pub fn key_of_id(id: &str) -> Vec<u8> {
    [&[NUMBER_OF_ID], id.as_bytes()].concat()
}

/// The key under which a number has its id.
pub fn key_of_number(number: u64) -> Vec<u8> {
    let mut key = vec![ID_OF_NUMBER];
    push_ordered(number, &mut key);
    key
}

/// The number in a key of [`key_of_number`].
pub fn number_in(key: &[u8]) -> Option<u64> {
    read_ordered(key.get(1..)?)
}

/// The key of a block.
pub fn key_of_block(term: &str, bound: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(term.len() + 8);
    key.push(BLOCK);
    key.extend_from_slice(term.as_bytes());
    key.push(0);
    push_ordered(bound, &mut key);
    key
}

/// The term and the bound in the key of a block.
pub fn block_in(key: &[u8]) -> Option<(&[u8], u64)> {
    let rest = key.strip_prefix(&[BLOCK])?;
    let (term, bound) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
    Some((term, read_ordered(&bound[1..])?))
}

/// Two numbers as a value: a number and a digest, or the totals.
pub fn write_pair(pair: [u64; 2]) -> Vec<u8> {
    let mut value = Vec::new();
    for number in pair {
        push_varint(number, &mut value);
    }
    value
}

/// Reads what [`write_pair`] has written.
pub fn read_pair(mut value: &[u8]) -> Option<[u64; 2]> {
    let pair = [take_varint(&mut value)?, take_varint(&mut value)?];
    value.is_empty().then_some(pair)
}

/// A block of 1 to [`BLOCK_POSTINGS`] postings, which are in the order of their numbers.
pub fn write_block(postings: &[Posting]) -> Vec<u8> {
    let mut block = Vec::with_capacity(4 + 4 * postings.len());
    block.push(postings.len() as u8);
    let mut last = 0;
    for Posting { number, frequency, length, is_inflected } in postings {
        let gap = number - std::mem::replace(&mut last, *number);
        push_varint(
            gap << 2 | u64::from(*is_inflected) << 1 | u64::from(*frequency > 1),
            &mut block,
        );
        if *frequency > 1 {
            push_varint(u64::from(*frequency), &mut block);
        }
        push_varint(u64::from(*length), &mut block);
    }
    block
}

/// Calls `visit` with the postings of a block. Returns `None` if it is damaged.
#[inline]
pub fn read_block(block: &[u8], mut visit: impl FnMut(Posting)) -> Option<()> {
    let (count, mut rest) = block.split_first()?;
    let mut number = 0_u64;
    for _ in 0..*count {
        let (head, frequency, length) = match *rest {
            // Frequent words have such postings. No processor could predict which has a frequency.
            [head, a, b, ..] if (head | a | b) < 0x80 => {
                rest = &rest[2 + usize::from(head & 1)..];
                let (frequency, length) = select_unpredictable(head & 1 == 0, (1, a), (a, b));
                (u64::from(head), u32::from(frequency), u32::from(length))
            }
            _ => {
                let head = take_varint(&mut rest)?;
                let frequency = if head & 1 == 0 { 1 } else { take_varint(&mut rest)? };
                (head, frequency as u32, take_varint(&mut rest)? as u32)
            }
        };
        number = number.wrapping_add(head >> 2);
        visit(Posting { number, frequency, length, is_inflected: head & 2 != 0 });
    }
    rest.is_empty().then_some(())
}

fn push_ordered(number: u64, key: &mut Vec<u8>) {
    if number == OPEN {
        return key.push(u8::MAX);
    }
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    key.push(bytes.len() as u8);
    key.extend_from_slice(bytes);
}

fn read_ordered(bytes: &[u8]) -> Option<u64> {
    match bytes {
        [u8::MAX] => Some(OPEN),
        [count @ ..=8, bytes @ ..] if bytes.len() == usize::from(*count) => {
            Some(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
        }
        _ => None,
    }
}

fn push_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[allow(clippy::inline_always, reason = "a search calls this for each posting")]
#[inline(always)]
fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut byte = *rest.split_off_first()?;
    let (mut number, mut shift) = (u64::from(byte & 0x7f), 7);
    while byte >= 0x80 {
        byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        shift += 7;
    }
    Some(number)
}
