//! The data that a query reads: one database on one shard, at one moment.
//!
//! The executor knows nothing about storage. Storage implements [`QuerySource`] on a snapshot. A
//! source returns owned documents. An [`EncodedDocument`] shares its bytes, so a source in memory
//! only adds a reference, and a source on disk returns the bytes that it has just read.
//!
//! Invariants:
//! 1. A source has the same documents as long as it exists.
//! 2. A complete index has the entries of every document, and no other entries.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::search::OpenIndex;
use crate::codec::entry::IndexedFields;
use crate::codec::{EncodedDocument, ObjectRef};
use crate::types::{DocumentId, IndexName, Result};

/// An iterator over documents of a source.
pub type Documents<'a> = Box<dyn Iterator<Item = Result<EncodedDocument>> + 'a>;

/// An entry of an index, borrowed from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'e> {
    /// The key. `codec::key` describes its form.
    pub key: &'e [u8],
    /// The id of its document.
    pub id: &'e str,
}

/// A function that is called with one entry after another, until it returns `Break`.
pub type LookAtEntry<'l> = dyn FnMut(Entry<'_>) -> Result<ControlFlow<()>> + 'l;

/// An iterator over the ids of the documents that index entries belong to.
pub type Ids<'a> = Box<dyn Iterator<Item = Result<DocumentId>> + 'a>;

/// How many documents [`QuerySource::visit`] passes at once, unless a source has a better number.
const DOCUMENTS_PER_VISIT: usize = 16;

/// The direction in which entries are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the lowest key to the highest.
    Ascending,
    /// From the highest key to the lowest.
    Descending,
}

/// An index of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceIndex {
    /// Its name.
    pub name: IndexName,
    /// Its fields.
    pub fields: Arc<IndexedFields>,
    /// Whether it has the entries of every document. Only then it can be searched.
    pub complete: bool,
    /// Whether a value in it was cut. Then its keys alone cannot distinguish all values.
    pub cut: bool,
}

/// What a source knows about some entries of an index without reading them all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// About how many entries there are.
    pub entries: u64,
    /// The ids of their documents in the order of the keys, if the source has found them. Then
    /// `entries` is exact.
    pub ids: Option<Vec<DocumentId>>,
}

/// A function that is called with several documents at a time, until it returns `Break`.
pub type LookAtDocuments<'l> = dyn FnMut(&[ObjectRef<'_>]) -> Result<ControlFlow<()>> + 'l;

/// Consecutive documents of a source, which any thread may read.
pub trait Part: Send + Sync {
    /// Calls `look` with the documents in `_id` order.
    ///
    /// # Errors
    ///
    /// The errors of reading the source, and those of `look`.
    fn visit(&self, look: &mut LookAtDocuments<'_>) -> Result<()>;

    /// The id of the last document; `None` if the source ends with this part.
    fn last(&self) -> Option<&DocumentId>;
}

/// A snapshot of one database on one shard.
pub trait QuerySource: Send + 'static {
    /// The documents in `_id` order, beginning after the id `after`.
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a>;

    /// Calls `look` with all documents in `_id` order, several at a time. The documents are not
    /// copied if the source can avoid it. `look` may be called with no documents. The first error
    /// ends the visit.
    ///
    /// # Errors
    ///
    /// The errors of reading the source, and those of `look`.
    fn visit(&self, look: &mut dyn FnMut(&[ObjectRef<'_>]) -> Result<()>) -> Result<()> {
        let mut documents = self.documents(None);
        let mut batch = Vec::with_capacity(DOCUMENTS_PER_VISIT);
        loop {
            batch.clear();
            for document in documents.by_ref().take(DOCUMENTS_PER_VISIT) {
                batch.push(document?);
            }
            if batch.is_empty() {
                return Ok(());
            }
            look(&batch.iter().map(EncodedDocument::root).collect::<Vec<_>>())?;
        }
    }

    /// Divides about `documents` documents after the id `after` into at most `parts` parts of
    /// similar size, in order. Returns none if the source cannot do that.
    ///
    /// # Errors
    ///
    /// The errors of reading the source.
    fn split(
        &self,
        _after: Option<&DocumentId>,
        _documents: u64,
        _parts: usize,
    ) -> Result<Vec<Box<dyn Part>>> {
        Ok(Vec::new())
    }

    /// Calls `look` with the entries of an index whose keys are from the first of `bounds`,
    /// included, to the second, excluded. They come in the order of their keys, or in reverse. If
    /// there is no such index, there are no entries.
    ///
    /// # Errors
    ///
    /// The errors of `look`, and those of reading the source.
    fn visit_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtEntry<'_>,
    ) -> Result<()>;

    /// The ids of the documents of these entries, in the order of the keys.
    fn index_ids<'a>(&'a self, index: &IndexName, bounds: (&[u8], &[u8])) -> Ids<'a>;

    /// How many of these entries there are. From time to time `on_progress` is called with the
    /// number of entries since the last call. An error from it ends the count.
    ///
    /// # Errors
    ///
    /// The errors of `on_progress`, and those of reading the source.
    fn count_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        on_progress: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<u64> {
        let mut count = 0;
        self.visit_entries(index, bounds, Direction::Ascending, &mut |_| {
            on_progress(1)?;
            count += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(count)
    }

    /// About how many of these entries there are. The planner uses this number, so the estimate
    /// should cost less than reading the entries.
    ///
    /// # Errors
    ///
    /// The errors of reading the source.
    fn estimate_entries(&self, index: &IndexName, bounds: (&[u8], &[u8])) -> Result<Estimate> {
        let entries = self.count_entries(index, bounds, &mut |_| Ok(()))?;
        Ok(Estimate { entries, ids: None })
    }

    /// The document with this id, if there is one.
    ///
    /// # Errors
    ///
    /// The errors of reading the source.
    fn document(&self, id: &str) -> Result<Option<EncodedDocument>>;

    /// For the first of these ids, their documents if they are small and in memory. That takes less
    /// time than [`QuerySource::document`] for each, which finds the others.
    fn documents_at_hand(&self, _ids: &[&str]) -> Vec<Option<EncodedDocument>> {
        Vec::new()
    }

    /// All indexes that have an order, complete or not.
    fn indexes(&self) -> Arc<[SourceIndex]>;

    /// The search indexes that are complete.
    ///
    /// # Errors
    ///
    /// The errors of reading the source.
    fn search_indexes(&self) -> Result<Vec<OpenIndex>> {
        Ok(Vec::new())
    }

    /// How many documents there are.
    fn count(&self) -> u64;

    /// How many bytes all documents have together. 0 if the source does not know it.
    fn bytes(&self) -> u64 {
        0
    }
}
