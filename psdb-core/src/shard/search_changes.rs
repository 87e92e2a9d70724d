//! Collects what writes change in a search index, and applies it to the tree.
//!
//! A text gets the next number of its index, and keeps it while it is updated. So a new text goes
//! to the last block of each of its terms, and any other change edits the blocks that have its
//! number. There are no segments, merges or tombstones. Each block is written once for a batch.
//!
//! **See also:** `query::search::postings` for the entries.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use crate::codec::key::head;
use crate::query::search::Indexed;
use crate::query::search::postings::{self, BLOCK_POSTINGS, NUMBERS, OPEN, Posting, TOTALS, Terms};
use crate::storage::{Direction, StorageError, Store, Tree};
use crate::types::{DocumentId, PlantedBug, is_planted};

/// With this many bytes, changes should be applied. For texts that takes about 20 ms.
const MAX_PENDING_BYTES: usize = 4 << 20;
/// About how many bytes a posting or a document takes until it is stored.
const ITEM_BYTES: usize = 64;

/// Changes of one search index that are not applied yet.
#[derive(Debug, Default)]
pub(super) struct SearchChanges {
    /// What the tree has of each changed document, and what it should have.
    documents: BTreeMap<DocumentId, [Indexed; 2]>,
    bytes: usize,
}

/// A posting that is added or removed.
struct PostingChange<'t> {
    /// The first bytes of the term as a number, which is enough for most comparisons.
    head: u64,
    term: &'t str,
    posting: Posting,
    adds: bool,
}

/// Plans the changes of a tree, which is only read meanwhile.
struct Edit<'t> {
    tree: Tree,
    removed: Vec<Vec<u8>>,
    added: Vec<(Vec<u8>, Vec<u8>)>,
    postings: Vec<PostingChange<'t>>,
    /// The next number and the totals, once a text has changed.
    counts: Option<(u64, [u64; 2])>,
}

impl SearchChanges {
    pub(super) fn note(&mut self, id: &str, old: Indexed, new: Indexed) {
        for indexed in [&old, &new] {
            let code = if let Indexed::Code(code) = indexed { code.len() } else { 0 };
            self.bytes += id.len() + code + ITEM_BYTES * indexed.entries() as usize;
        }
        self.documents.entry(id.into()).or_insert([old, Indexed::Nothing])[1] = new;
    }

    /// Whether the changes should be applied before more are noted.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_PENDING_BYTES
    }

    pub(super) fn apply(&mut self, trees: &mut Store, name: &[u8]) -> Result<(), StorageError> {
        let SearchChanges { documents, .. } = std::mem::take(self);
        if documents.is_empty() {
            return Ok(());
        }

        // The snapshot is dropped before the tree changes, so no page has to be copied for it.
        let mut edit = Edit::new(trees.snapshot().tree(name)?);
        for (id, [old, new]) in documents.iter().filter(|(_, [old, new])| old != new) {
            edit.document(id.as_str(), old, new)?;
        }
        let (removed, added) = edit.finish()?;

        for key in removed {
            trees.remove(name, &key)?;
        }
        let added: Vec<_> = added.iter().map(|(key, value)| (&key[..], &value[..])).collect();
        trees.insert_all(name, &added).map(drop)
    }
}

impl<'t> Edit<'t> {
    fn new(tree: Tree) -> Edit<'t> {
        Edit { tree, removed: Vec::new(), added: Vec::new(), postings: Vec::new(), counts: None }
    }

    fn document(
        &mut self,
        id: &str,
        old: &'t Indexed,
        new: &'t Indexed,
    ) -> Result<(), StorageError> {
        let is_update = matches!((old, new), (Indexed::Code(_), Indexed::Code(_)));
        if is_update && is_planted(PlantedBug::OldCodeStays) {
            return Ok(());
        }
        self.removed.extend(old.entry(id).filter(|_| !is_update).map(|(key, _)| key));
        self.added.extend(new.entry(id).map(|(key, value)| (key, value.to_vec())));

        let terms = |indexed: &'t Indexed| {
            if let Indexed::Terms(terms) = indexed { Some(terms) } else { None }
        };
        match (terms(old), terms(new)) {
            (None, None) => Ok(()),
            (old, new) => self.text(id, old, new),
        }
    }

    fn text(
        &mut self,
        id: &str,
        old: Option<&'t Terms>,
        new: Option<&'t Terms>,
    ) -> Result<(), StorageError> {
        let (mut next, [mut documents, mut words]) =
            self.counts.map_or_else(|| self.counts(), Ok)?;
        let key = postings::key_of_id(id);
        let number = if old.is_some() {
            self.pair(&key)?.ok_or_else(|| damaged(&key))?[0]
        } else {
            self.added.push((postings::key_of_number(next), id.as_bytes().to_vec()));
            next += 1;
            next - 1
        };

        if let Some(old) = old {
            // Wrong totals in a page file must not cause a panic, so the subtractions saturate.
            (documents, words) =
                (documents.saturating_sub(1), words.saturating_sub(old.length.into()));
            if new.is_none() || !is_planted(PlantedBug::OldPostingStays) {
                self.change_postings(old, number, false);
            }
        }
        if let Some(new) = new {
            (documents, words) = (documents + 1, words + u64::from(new.length));
            self.change_postings(new, number, true);
            self.added.push((key, postings::write_pair([number, new.digest().into()])));
        } else {
            self.removed.extend([key, postings::key_of_number(number)]);
        }
        self.counts = Some((next, [documents, words]));
        Ok(())
    }

    fn change_postings(&mut self, terms: &'t Terms, number: u64, adds: bool) {
        let change = |(term, posting): (&'t str, _)| PostingChange {
            head: head(term.as_bytes()),
            term,
            posting,
            adds,
        };
        self.postings.extend(terms.postings(number).map(change));
    }

    /// The next number and the totals of the tree.
    fn counts(&self) -> Result<(u64, [u64; 2]), StorageError> {
        let mut numbers =
            self.tree.range(Included(NUMBERS.0), Excluded(NUMBERS.1), Direction::Descending);
        let last = numbers.next_key(|key| postings::number_in(key).ok_or_else(|| damaged(key)))?;
        Ok((last.transpose()?.map_or(0, |last| last + 1), self.pair(TOTALS)?.unwrap_or_default()))
    }

    fn pair(&self, key: &[u8]) -> Result<Option<[u64; 2]>, StorageError> {
        let read = |value: Bytes| postings::read_pair(&value).ok_or_else(|| damaged(key));
        self.tree.get(key)?.map(read).transpose()
    }

    /// Returns the keys to remove, and then the entries to insert.
    fn finish(mut self) -> Result<(Vec<Vec<u8>>, Entries), StorageError> {
        match self.counts {
            Some((_, [0, _])) => self.removed.push(TOTALS.to_vec()),
            Some((_, totals)) => self.added.push((TOTALS.to_vec(), postings::write_pair(totals))),
            None => {}
        }
        self.added.sort_unstable();

        let mut changes = std::mem::take(&mut self.postings);
        changes.sort_unstable_by(|a, b| {
            // A term of less than eight bytes is all in its head.
            let by_term =
                || if a.term.len() < 8 { std::cmp::Ordering::Equal } else { a.term.cmp(b.term) };
            let by_number = || (a.posting.number, a.adds).cmp(&(b.posting.number, b.adds));
            a.head.cmp(&b.head).then_with(by_term).then_with(by_number)
        });
        for mut of_term in changes.chunk_by(|a, b| a.head == b.head && a.term == b.term) {
            while !of_term.is_empty() {
                of_term = self.change_block(of_term)?;
            }
        }
        Ok((self.removed, self.added))
    }

    /// Changes the block that the first of these changes belongs to. Returns those of later blocks.
    fn change_block<'c>(
        &mut self,
        changes: &'c [PostingChange<'t>],
    ) -> Result<&'c [PostingChange<'t>], StorageError> {
        let term = changes[0].term;
        let [low, high] =
            [changes[0].posting.number, OPEN].map(|it| postings::key_of_block(term, it));
        let mut stored = Vec::with_capacity(BLOCK_POSTINGS);
        let read = |key: &[u8], block: &[u8]| {
            let read = postings::read_block(block, |posting| stored.push(posting));
            read.and(postings::block_in(key)).map(|(_, bound)| bound).ok_or_else(|| damaged(key))
        };
        let found = self
            .tree
            .range(Included(&low), Included(&high), Direction::Ascending)
            .next_with(read)?;
        let bound = found.transpose()?.unwrap_or(OPEN);

        let (own, later) =
            changes.split_at(changes.partition_point(|it| it.posting.number <= bound));
        let mut all = Vec::with_capacity(stored.len() + own.len());
        let mut stored = stored.into_iter().peekable();
        for PostingChange { posting, adds, .. } in own {
            all.extend(std::iter::from_fn(|| stored.next_if(|it| it.number < posting.number)));
            stored.next_if(|it| it.number == posting.number);
            all.extend(adds.then_some(*posting));
        }
        all.extend(stored);
        if all.is_empty() {
            self.removed.push(postings::key_of_block(term, bound));
            return Ok(later);
        }

        // The last block grows at its end, so it leaves full blocks behind. Others split evenly.
        let blocks = all.len().div_ceil(BLOCK_POSTINGS);
        let size = if bound == OPEN { BLOCK_POSTINGS } else { all.len().div_ceil(blocks) };
        let mut chunks = all.chunks(size).peekable();
        while let Some(chunk) = chunks.next() {
            let is_last = chunks.peek().is_none();
            let bound = if is_last { bound } else { chunk[chunk.len() - 1].number };
            let lost = usize::from(!is_last && is_planted(PlantedBug::FullBlockLosesOne));
            self.added
                .push((postings::key_of_block(term, bound), postings::write_block(&chunk[lost..])));
        }
        Ok(later)
    }
}

/// Keys with their values.
type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// The error for an entry of a search index that is missing, or has not the form it should have.
pub(super) fn damaged(key: &[u8]) -> StorageError {
    StorageError::Refused { reason: format!("the entry {key:02x?} of a search index is not valid") }
}
