//! Sorted runs: where the entries of a large new index wait until all of them are known.
//!
//! Documents are read in the order of their ids, so their entries belong to leaves all over the
//! index. If each batch went there at once, each checkpoint would write the whole index again.
//! Instead the entries go to a second tree, behind the number of their run. Then the runs are
//! merged, and the index grows at its end.
//!
//! ```text
//! run 0   │ 45 bob │                     removed by writes meanwhile
//! run 1   │ 31 ada │ 45 bob │
//! run 2   │ 28 dan │ 31 cyn │       ─►   index │ 28 dan │ 31 ada │ 31 cyn │
//! ```
//! A write changes the index itself. Only if an entry that it removes is not there yet, it adds the
//! entry to run 0.
//!
//! Invariant: an entry is in at most one run besides run 0, and in run 0 only if it is in another.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Bound::{Excluded, Unbounded};

use super::persistence::RUNS;
use crate::storage::Direction::Ascending;
use crate::storage::store::Range;
use crate::storage::{Snapshot, StorageError};

/// The run of the entries that writes have removed.
pub(super) const REMOVED: u32 = 0;

/// The key of an entry in the tree of the runs.
pub(super) fn key(run: u32, entry: &[u8]) -> Vec<u8> {
    [&run.to_be_bytes(), entry].concat()
}

/// The run and the entry of a key.
pub(super) fn split(key: &[u8]) -> (u32, &[u8]) {
    key.split_first_chunk().map_or((REMOVED, key), |(run, entry)| (u32::from_be_bytes(*run), entry))
}

/// The name of the tree with the runs of an index.
pub(super) fn tree_of(index_tree: &[u8]) -> Vec<u8> {
    [index_tree, RUNS].concat()
}

/// Where an entry is. Equal entries come in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EntryHome {
    Index,
    Run(u32),
}

/// The next entry of a source.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    entry: Vec<u8>,
    source: EntryHome,
    value: Vec<u8>,
}

impl Head {
    /// Goes to the next entry, and returns whether there is one.
    fn advance(&mut self, rest: &mut Range) -> Result<bool, StorageError> {
        let found = rest.next_with(|key, value| {
            let entry = if self.source == EntryHome::Index { key } else { split(key).1 };
            entry.clone_into(&mut self.entry);
            value.clone_into(&mut self.value);
        })?;
        Ok(found.is_some())
    }
}

/// Calls `take` with all entries of an index behind `after` and their values, in order, until it
/// returns `false`. Returns the entry at which it did; `None` at the end.
///
/// Entries that are in the index already come too. So each step ends at the same entry on all
/// replicas, also on one whose index was made again by a repair.
pub(super) fn merge(
    trees: &Snapshot,
    index_tree: &[u8],
    runs: u32,
    after: &[u8],
    mut take: impl FnMut(&[u8], &[u8]) -> bool,
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut heads = BinaryHeap::new();
    let mut rests = Vec::new();
    for source in (REMOVED..=runs).map(EntryHome::Run).chain([EntryHome::Index]) {
        let mut rest = match source {
            EntryHome::Index => trees.range(index_tree, Excluded(after), Unbounded, Ascending),
            EntryHome::Run(run) => {
                let (low, high) = (key(run, after), key(run + 1, b""));
                trees.range(&tree_of(index_tree), Excluded(&low), Excluded(&high), Ascending)
            }
        };
        let mut head = Head { entry: Vec::new(), source, value: Vec::new() };
        if head.advance(&mut rest)? {
            heads.push(Reverse((head, rests.len())));
            rests.push(rest);
        }
    }

    let mut last = Vec::new();
    while let Some(mut first) = heads.peek_mut() {
        let (head, rest) = &mut first.0;
        let is_removed = head.source == EntryHome::Run(REMOVED) || head.entry == last;
        std::mem::swap(&mut last, &mut head.entry);
        if !is_removed && !take(&last, &head.value) {
            return Ok(Some(last));
        }
        if !head.advance(&mut rests[*rest])? {
            PeekMut::pop(first);
        }
    }
    Ok(None)
}
