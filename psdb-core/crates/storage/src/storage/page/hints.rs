//! Hints: where to look for a key in a page, in a few adjacent lines of memory.
//!
//! The keys of a page are spread over its 8 KiB, so each step of a binary search waits for memory.
//! The hints have the prefix that all keys of the page share, and the next four bytes of each key.
//! So usually only one or a few keys have to be compared.
//!
//! ```text
//! | prefix length u8 | prefix | head of key 0, 4 bytes | head of key 1 | ...
//! ```
//! A page gets hints when it is read from disk or was written there. Every change drops them. A
//! copy of a page has no hints, since it is made to be changed.
//!
//! Invariant: the hints of a page match its cells.
//!
//! Hints help little if many keys have equal heads. Whole keys are compared then.

use super::{Kind, Page};

const HEAD_BYTES: usize = 4;
/// Longer prefixes are cut, since the length must fit into one byte.
const MAX_PREFIX: usize = 255;
/// A page with fewer keys is searched equally fast without hints.
const MIN_KEYS: usize = 4;

/// The hints of one page.
#[derive(Debug)]
pub(super) struct Hints(Box<[u8]>);

/// The four bytes of `key` behind the prefix, as a number. Missing bytes count as zero.
fn head(key: &[u8], prefix: usize) -> u32 {
    let rest = &key[prefix..];
    match rest.first_chunk::<HEAD_BYTES>() {
        Some(head) => u32::from_be_bytes(*head),
        None => (0..HEAD_BYTES)
            .fold(0, |head, at| head << 8 | u32::from(rest.get(at).copied().unwrap_or(0))),
    }
}

impl Hints {
    /// Makes the hints for a page; `None` if it has few keys.
    fn of(page: &Page) -> Option<Hints> {
        let count = page.count();
        if page.kind() == Kind::Overflow || count < MIN_KEYS {
            return None;
        }
        let first = page.key(0);
        let last = page.key(count - 1);
        let prefix = first.iter().zip(last).take_while(|(a, b)| a == b).count().min(MAX_PREFIX);

        let mut bytes = Vec::with_capacity(1 + prefix + count * HEAD_BYTES);
        bytes.push(prefix as u8);
        bytes.extend_from_slice(&first[..prefix]);
        for at in 0..count {
            bytes.extend_from_slice(&head(page.key(at), prefix).to_le_bytes());
        }
        Some(Hints(bytes.into_boxed_slice()))
    }

    /// The range of places where `key` can be: the first one, and the one behind the last.
    fn range(&self, key: &[u8], count: usize) -> (usize, usize) {
        let prefix = usize::from(self.0[0]);
        let (begin, heads) = self.0[1..].split_at(prefix);
        match key[..prefix.min(key.len())].cmp(begin) {
            std::cmp::Ordering::Less => return (0, 0),
            std::cmp::Ordering::Greater => return (count, count),
            std::cmp::Ordering::Equal => {}
        }

        let wanted = head(key, prefix);
        let heads = heads.as_chunks::<HEAD_BYTES>().0;
        let low = heads.partition_point(|head| u32::from_le_bytes(*head) < wanted);
        let equal = heads[low..].iter().take_while(|head| u32::from_le_bytes(**head) == wanted);
        (low, low + equal.count())
    }
}

impl Page {
    /// Makes hints for searching. They are dropped when the page changes.
    pub(in crate::storage) fn add_hints(&mut self) {
        self.hints = Hints::of(self);
    }

    /// Reads the hints and the first slots, so that their memory is loaded. The result has no
    /// meaning.
    pub(in crate::storage) fn touch_hints(&self) -> u8 {
        let hints = self.hints.as_ref().map_or(&[][..], |hints| &hints.0);
        let ends = hints.first().zip(hints.last()).map_or(0, |(first, last)| first ^ last);
        ends ^ self.bytes[2 * super::BODY]
    }

    /// Reads the cells that a search for `key` reads first, as [`Page::touch_hints`] does.
    pub(in crate::storage) fn touch_cell_for(&self, key: &[u8]) -> u8 {
        let (low, high) = self.hinted(key);
        if high - low > 1 {
            return self.touch_next_cells(low, high);
        }
        // Without an equal head, a branch has the child in the cell before.
        let at = high.checked_sub(1);
        at.map_or(0, |at| self.bytes[self.slot(at)])
    }

    /// The range of places where `key` can be.
    pub(super) fn hinted(&self, key: &[u8]) -> (usize, usize) {
        let count = self.count();
        self.hints.as_ref().map_or((0, count), |hints| hints.range(key, count))
    }
}
