//! Documents that are not written yet, as a source for searches: those of planned changes, or of a
//! transaction.
//!
//! There are few of them, so a search reads all.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::codec::EncodedDocument;
use crate::query::{Direction, Documents, Ids, LookAtEntry, QuerySource, SourceIndex};
use crate::types::{DocumentId, IndexName, Result};

/// Documents by id; `None` for one that will be deleted.
#[derive(Clone, Default)]
pub struct PendingDocuments(BTreeMap<DocumentId, Option<EncodedDocument>>);

impl PendingDocuments {
    pub fn put(&mut self, id: DocumentId, document: Option<EncodedDocument>) {
        self.0.insert(id, document);
    }

    pub fn get(&self, id: &DocumentId) -> Option<&EncodedDocument> {
        self.0.get(id)?.as_ref()
    }

    /// The ids of the documents that have a pending change, in order.
    pub fn ids(&self) -> Vec<DocumentId> {
        self.0.keys().cloned().collect()
    }

    /// How many documents have a pending change.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_deleted(&self, id: &DocumentId) -> bool {
        matches!(self.0.get(id), Some(None))
    }

    /// Whether a change of this document is pending.
    pub fn knows(&self, id: &str) -> bool {
        self.0.contains_key(&DocumentId::from(id))
    }
}

impl QuerySource for PendingDocuments {
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a> {
        let after = after.map_or(Bound::Unbounded, |after| Bound::Excluded(after.clone()));
        let documents = self.0.range((after, Bound::Unbounded));
        Box::new(documents.filter_map(|(_, document)| document.clone().map(Ok)))
    }

    fn visit_entries(
        &self,
        _index: &IndexName,
        _bounds: (&[u8], &[u8]),
        _direction: Direction,
        _look: &mut LookAtEntry<'_>,
    ) -> Result<()> {
        Ok(())
    }

    fn index_ids<'a>(&'a self, _index: &IndexName, _bounds: (&[u8], &[u8])) -> Ids<'a> {
        Box::new(std::iter::empty())
    }

    fn document(&self, id: &str) -> Result<Option<EncodedDocument>> {
        Ok(self.get(&DocumentId::from(id)).cloned())
    }

    fn indexes(&self) -> Arc<[SourceIndex]> {
        Arc::from([])
    }

    fn count(&self) -> u64 {
        self.0.values().flatten().count() as u64
    }
}
