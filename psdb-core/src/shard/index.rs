//! One secondary index: a tree of entries, and how far it is built.
//!
//! ```text
//!                      documents in _id order
//!   building   │ have entries     │ have no entries yet     │
//!                                 ▲ up_to
//!   ready      │ have entries                               │
//! ```
//!
//! When an index is added to a database with documents, it is built from the first id to the last,
//! one batch for each command (`indexes`). A write updates the entries of documents up to `up_to`.
//! Documents behind it get their entries when the building reaches them. So the entries depend only
//! on the documents and on `up_to`, not on the order of events, and are equal on all replicas.
//!
//! An index is *outdated* if it began below level 6 and may have other entries now: it has a
//! lambda or a nested path. It keeps the earlier entries, so that a log replays as it did, but
//! serves no query. At level 6 it is built again.
//!
//! Invariant: the tree has exactly the entries of the documents that are covered, except those that
//! still wait in sorted runs (`runs`).
//!
//! **See also:** `codec/entry.rs`, which defines the entries of a document, and `search_changes`
//! for text indexes and vector indexes, which have no runs.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry_changes::EntryChanges;
use super::persistence::index_tree;
use super::runs;
use crate::codec::ObjectRef;
use crate::codec::digest::Hasher;
use crate::codec::document::EncodedDocument;
use crate::codec::entry::{IndexedFields, id_length};
use crate::format;
use crate::protocol::Definition;
use crate::query::index_lambda::Generation;
use crate::query::search::{Checksum, Indexed, SearchIndex};
use crate::query::{index_lambda, time_field};
use crate::sorted::Sort as _;
use crate::storage::{Snapshot, StorageError, Store};
use crate::types::{DatabaseId, DocumentId, Feature, FieldPath, PlantedBug, is_planted};

/// The name of the index of an expiry. No name that a user gives has a zero byte.
const EXPIRY_INDEX: &str = "\0expiry";
/// The bit in the number of an index that began at level 4 or later, if its lambda needs that.
pub(super) const HAS_FUNCTIONS: u64 = 1 << 62;
/// The bit in the number of an index that began at level 6 or later, if its paths may raise.
pub(super) const HAS_UNKNOWN: u64 = 1 << 61;

/// The documents that an index covers, which means that it has their entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Coverage {
    /// All documents.
    Ready,
    /// The documents up to this id; none yet if it is `None`.
    Building { up_to: Option<DocumentId> },
    /// The same, with entries that wait in this many runs.
    Sorting { up_to: Option<DocumentId>, runs: u32 },
    /// All documents. Entries behind the entry `up_to` wait in this many runs.
    Merging { up_to: Vec<u8>, runs: u32 },
}

impl Coverage {
    pub(super) fn covers(&self, id: &DocumentId) -> bool {
        match self {
            Coverage::Ready | Coverage::Merging { .. } => true,
            _ => self.last_id().is_some_and(|last| id <= last),
        }
    }

    /// The last covered id, while only some documents are covered.
    pub(super) fn last_id(&self) -> Option<&DocumentId> {
        match self {
            Coverage::Building { up_to } | Coverage::Sorting { up_to, .. } => up_to.as_ref(),
            Coverage::Ready | Coverage::Merging { .. } => None,
        }
    }

    /// If there are runs: their number, and the last entry of them that is merged.
    pub(super) fn runs(&self) -> Option<(u32, &[u8])> {
        match self {
            Coverage::Sorting { runs, .. } => Some((*runs, &[])),
            Coverage::Merging { up_to, runs } => Some((*runs, up_to)),
            Coverage::Ready | Coverage::Building { .. } => None,
        }
    }
}

/// The stored form of an index, without its entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredIndex {
    /// The number in the name of its tree. No other index of the database ever gets it.
    pub(super) number: u64,
    pub(super) definition: Definition,
    pub(super) coverage: Coverage,
    pub(super) documents: u64,
    pub(super) cuts: u64,
    pub(super) entries: u64,
}

impl StoredIndex {
    /// A rule or a migration is stored as an index without a tree.
    pub(super) fn without_entries(definition: Definition) -> StoredIndex {
        let coverage = Coverage::Ready;
        StoredIndex { number: 0, definition, coverage, documents: 0, cuts: 0, entries: 0 }
    }
}

pub(super) fn hash_definition(definition: &Definition, hasher: &mut Hasher) {
    hasher.bytes(&format::DEFINITION.oldest(definition));
}

/// One index of one database on one shard.
#[derive(Clone)]
pub(super) struct Index {
    /// What queries and `FillIndex` call it.
    pub(super) name: crate::types::IndexName,
    pub(super) number: u64,
    pub(super) definition: Arc<Definition>,
    pub(super) fields: Arc<IndexedFields>,
    /// What a search index has of a document. Then `fields` only says whether that has changed.
    pub(super) search: Option<Arc<SearchIndex>>,
    pub(super) coverage: Coverage,
    pub(super) generation: Generation,
    /// How many documents it covers.
    pub(super) documents: u64,
    /// How many of its entries have a value that was too long and was cut.
    pub(super) cuts: u64,
    /// How many entries its tree has. A text index counts its postings instead.
    pub(super) entries: u64,
    /// The name of the tree with its entries.
    pub(super) tree: Bytes,
}

impl Index {
    /// An index without entries.
    pub(super) fn new(
        database: DatabaseId,
        number: u64,
        definition: Definition,
        coverage: Coverage,
    ) -> Index {
        let generation = if number & HAS_UNKNOWN != 0 || !definition.may_raise() {
            Generation::Present
        } else if number & HAS_FUNCTIONS == 0 && definition.needs_functions() {
            Generation::EarlierTimes
        } else {
            Generation::Python
        };
        let fields = match definition.expiry() {
            Some((path, _)) => IndexedFields::computed(
                path,
                time_field::compile(FieldPath::new(path), definition.time_unit()),
            ),
            None => index_lambda::fields(definition.key_fields(), generation),
        };
        let name = definition.index_name().cloned().unwrap_or_else(|| EXPIRY_INDEX.into());
        let search = definition.search_index(generation);
        Index {
            name,
            search,
            number,
            definition: Arc::new(definition),
            fields: Arc::new(fields),
            coverage,
            generation,
            documents: 0,
            cuts: 0,
            entries: 0,
            tree: index_tree(database, number),
        }
    }

    /// Whether it has the present results for all documents.
    pub(super) fn is_ready(&self) -> bool {
        self.coverage == Coverage::Ready && self.generation == Generation::Present
    }

    /// Whether a group with this level builds it again.
    pub(super) fn is_outdated_at(&self, level: u32) -> bool {
        match self.generation {
            Generation::EarlierTimes => Feature::Functions.exists_at(level),
            Generation::Python => Feature::Unknown.exists_at(level),
            Generation::Claims | Generation::Present => false,
        }
    }

    /// Resets the index to one without entries. The caller removes its tree.
    pub(super) fn reset(&mut self, coverage: Coverage) {
        self.coverage = coverage;
        self.documents = 0;
        self.cuts = 0;
        self.entries = 0;
    }

    /// The name of the tree with its runs.
    pub(super) fn runs_tree(&self) -> Vec<u8> {
        runs::tree_of(&self.tree)
    }

    pub(super) fn drop_trees(&self, trees: &mut Store) -> Result<(), StorageError> {
        trees.drop_tree(&self.tree)?;
        trees.drop_tree(&self.runs_tree())
    }

    pub(super) fn from_stored(database: DatabaseId, stored: StoredIndex) -> Index {
        let StoredIndex { number, definition, coverage, documents, cuts, entries } = stored;
        let index = Index::new(database, number, definition, coverage);
        Index { documents, cuts, entries, ..index }
    }

    pub(super) fn to_stored(&self) -> StoredIndex {
        StoredIndex {
            number: self.number,
            definition: Definition::clone(&self.definition),
            coverage: self.coverage.clone(),
            documents: self.documents,
            cuts: self.cuts,
            entries: self.entries,
        }
    }

    /// Checks that the tree has exactly the entries of these documents, which may be in any order.
    pub(super) fn check(
        &self,
        trees: &Snapshot,
        documents: &[EncodedDocument],
    ) -> Result<(), String> {
        if let Some(search) = &self.search {
            return self.check_search(search, trees, documents);
        }
        let mut expected = Vec::new();
        let mut covered = 0;
        for document in documents {
            let id = document.metadata().map_err(|error| error.to_string())?.id;
            if self.coverage.covers(&id) {
                covered += 1;
                let keys = self.fields.entries(&id, document).into_iter();
                let length = id_length(id.as_str().as_bytes());
                expected.extend(keys.map(|key| (key, Bytes::copy_from_slice(&length))));
            }
        }
        expected.sort_small();

        let cuts: u64 = expected.iter().map(|(key, _)| u64::from(self.is_cut(key))).sum();
        let found = (covered, cuts, trees.entries(&self.tree));
        let known = (self.documents, self.cuts, self.entries);
        if found != known {
            return Err(format!("documents, cuts and entries are {found:?}, not {known:?}"));
        }

        let mut expected = expected.into_iter();
        let runs = self.coverage.runs();
        let in_tree = trees.iter(&self.tree).take_while(|entry| match (entry, runs) {
            (Ok((entry, _)), Some((_, merged))) => &entry[..] <= merged,
            _ => true,
        });
        let unmerged = self.unmerged_entries(trees).map_err(|error| error.to_string())?;
        for entry in in_tree.chain(unmerged.into_iter().map(Ok)) {
            let entry = entry.map_err(|error| error.to_string())?;
            let expected = expected.next();
            if expected.as_ref() != Some(&entry) {
                return Err(format!("it has {entry:?} where {expected:?} should be"));
            }
        }
        expected.next().map_or(Ok(()), |missing| Err(format!("it lacks {missing:?}")))
    }

    fn check_search(
        &self,
        search: &SearchIndex,
        trees: &Snapshot,
        documents: &[EncodedDocument],
    ) -> Result<(), String> {
        let (mut checksum, mut found) = (Checksum::default(), (0, 0));
        for document in documents {
            let id = document.metadata().map_err(|error| error.to_string())?.id;
            if self.coverage.covers(&id) {
                let indexed = search.indexed(document.root());
                checksum.expect(id.as_str(), &indexed);
                found = (found.0 + 1, found.1 + indexed.entries());
            }
        }
        let known = (self.documents, self.entries);
        if found != known {
            return Err(format!("documents and entries are {found:?}, not {known:?}"));
        }

        for entry in trees.iter(&self.tree) {
            let (key, value) = entry.map_err(|error| error.to_string())?;
            checksum.add(search.kind(), &key, &value);
        }
        if checksum.is_right() {
            Ok(())
        } else {
            Err("it is not the one its documents make".into())
        }
    }

    /// The entries that the merge of the runs has not reached, with their values, in order.
    fn unmerged_entries(&self, trees: &Snapshot) -> Result<Vec<(Bytes, Bytes)>, StorageError> {
        let mut all = Vec::new();
        if let Some((runs, merged)) = self.coverage.runs() {
            runs::merge(trees, &self.tree, runs, merged, |entry, value| {
                all.push((Bytes::copy_from_slice(entry), Bytes::copy_from_slice(value)));
                true
            })?;
        }
        Ok(all)
    }

    /// The entries of a document, if it is covered.
    pub(super) fn covered_entries(
        &self,
        id: &DocumentId,
        document: &EncodedDocument,
    ) -> Vec<Bytes> {
        if self.coverage.covers(id) { self.fields.entries(id, document) } else { Vec::new() }
    }

    /// Whether an entry has a cut value. Bytes that are not an entry count as cut, too.
    fn is_cut(&self, entry: &[u8]) -> bool {
        self.fields.values_end(entry).is_none_or(|(_, cut)| cut)
    }

    pub(super) fn hash_into(&self, hasher: &mut Hasher) {
        hash_definition(&self.definition, hasher);
        match &self.coverage {
            Coverage::Ready => hasher.number(0),
            Coverage::Building { up_to: None } => hasher.number(1),
            Coverage::Building { up_to: Some(id) } => {
                hasher.number(2);
                hasher.bytes(id.as_str().as_bytes());
            }
            Coverage::Sorting { up_to, .. } => {
                hasher.number(3);
                hasher.bytes(up_to.as_ref().map_or("", DocumentId::as_str).as_bytes());
            }
            Coverage::Merging { up_to, .. } => {
                hasher.number(4);
                hasher.bytes(up_to);
            }
        }
        hasher.number(self.documents);
        hasher.number(self.cuts);
        // After a repair, entries are in the tree that other replicas still have in runs.
        if self.coverage.runs().is_none() {
            hasher.number(self.entries);
        }
    }

    /// Notes in `changes` how the entries of a document change, if the document is covered.
    pub(super) fn update(
        &mut self,
        changes: &mut EntryChanges,
        id: &DocumentId,
        old: Option<&EncodedDocument>,
        new: Option<&EncodedDocument>,
    ) {
        if !self.coverage.covers(id) {
            return;
        }

        let Some(old) = old else {
            if let Some(new) = new {
                self.add(changes, id.as_str(), new.root());
            }
            return;
        };
        if new.is_some_and(|new| self.fields.are_unchanged(old.root(), new.root())) {
            return;
        }

        // Wrong numbers in a page file must not cause a panic, so the subtraction saturates.
        let documents = self.documents + u64::from(new.is_some());
        self.documents = documents.saturating_sub(1);
        if self.search.is_some() {
            let documents = [Some(old), new].map(|document| document.map(EncodedDocument::root));
            return self.note_searched(changes, id.as_str(), documents);
        }

        let entries =
            |document: &EncodedDocument| self.fields.entries_and_cuts(id.as_str(), document.root());
        let old = entries(old);
        let new = new.map_or_else(Vec::new, entries);
        if old == new {
            return;
        }

        for entry in old.iter().filter(|entry| new.binary_search(entry).is_err()) {
            changes.remove(&entry.0, id.as_str());
            self.cuts = self.cuts.saturating_sub(u64::from(entry.1));
        }
        if is_planted(PlantedBug::IndexEntryForgotten) {
            return;
        }
        for entry in new.iter().filter(|entry| old.binary_search(entry).is_err()) {
            changes.add(&entry.0, id.as_str());
            self.cuts += u64::from(entry.1);
        }
    }

    /// Notes the entries of a document that has none yet.
    pub(super) fn add(&mut self, changes: &mut EntryChanges, id: &str, document: ObjectRef<'_>) {
        self.documents += 1;
        if self.search.is_some() {
            return self.note_searched(changes, id, [None, Some(document)]);
        }
        let mut entry = std::mem::take(&mut changes.entry);
        self.fields.visit_entries(id, document, &mut entry, |entry, is_cut| {
            changes.add(entry, id);
            self.cuts += u64::from(is_cut);
        });
        changes.entry = entry;
    }

    /// Notes what a search index has of a document before and after a write.
    #[inline(never)]
    fn note_searched(
        &mut self,
        changes: &mut EntryChanges,
        id: &str,
        documents: [Option<ObjectRef<'_>>; 2],
    ) {
        let Some(search) = &self.search else { return };
        let [old, new] = documents.map(|it| it.map_or(Indexed::Nothing, |it| search.indexed(it)));
        if old != new {
            self.entries = (self.entries + new.entries()).saturating_sub(old.entries());
            changes.search.note(id, old, new);
        }
    }

    /// Loads the indexed fields of documents into the processor's cache before they are added.
    pub(super) fn touch(&self, documents: &[ObjectRef<'_>]) {
        self.fields.touch(|| documents.iter().copied());
    }

    /// Applies the noted changes to the tree.
    pub(super) fn apply_changes(
        &mut self,
        trees: &mut Store,
        changes: &mut EntryChanges,
    ) -> Result<(), StorageError> {
        if self.search.is_some() {
            return changes.search.apply(trees, &self.tree);
        }
        let counts = match self.coverage.runs() {
            None => changes.apply(trees, &self.tree)?,
            Some(_) => changes.apply_beside_runs(trees, &self.tree, &self.runs_tree())?,
        };
        self.entries = (self.entries + counts.added).saturating_sub(counts.removed);
        Ok(())
    }
}
