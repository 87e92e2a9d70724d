//! All indexes of a database: adding, dropping and building them.
//!
//! ```text
//! SetIndexes               adds and drops indexes; without documents a new index is ready at once
//! FillIndex after None     adds the entries of the first documents
//! FillIndex after doc-99   adds the entries of the next ones, until none are left
//! FillIndex after None     if they went to sorted runs: merges the next entries, until it is ready
//! ```
//!
//! `FillIndex` has the id up to which the index was built when the command was proposed. If the
//! index is not built up to there, the command came late or twice, and does nothing. It reads the
//! documents as they are when it is applied, so a write between two batches needs no special
//! treatment. During the merge, a command that comes twice takes one more step.
//!
//! Invariant: older definitions never replace newer ones. A command with a lower version than the
//! last one is late, and does nothing.
//!
//! **See also:** `worker/upkeep/index_builder.rs`, which proposes the batches.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::database::{Database, migration_among};
use super::document_scan::visit_documents;
use super::entry_changes::EntryChanges;
use super::index::{Coverage, Index};
use super::{UniqueKey, rules, runs};
use crate::codec::ObjectRef;
use crate::codec::document::{EncodedDocument, ValueRef};
use crate::codec::entry::id_in;
use crate::protocol::{Definition, IndexState, IndexStatus};
use crate::raft::{Position, StateError};
use crate::storage::{Snapshot, Store};
use crate::types::{DocumentId, Error, Feature, IndexName};

type Result<T, E = Error> = std::result::Result<T, E>;

/// One `FillIndex` ends after the document with which it has read this many bytes.
const FILL_BYTES: usize = 4 << 20;
/// The most documents of one `FillIndex` for an index on a lambda, which may be slow.
const LAMBDA_DOCUMENTS: u32 = 1_000;
/// About the most runs of one index. Each step of the merge reads a page of each.
const MAX_RUNS: u64 = 256;

impl Database {
    /// Replaces the indexes by those in `definitions`, unless a later version came before. Indexes
    /// with the same name and paths keep their entries.
    pub(super) fn set_indexes(
        &mut self,
        trees: &mut Store,
        at: Position,
        version: u64,
        definitions: Vec<Definition>,
        level: u32,
    ) -> Result<Result<()>, StateError> {
        if let Err(error) = Definition::check_all(&definitions) {
            return Ok(Err(error));
        }
        if version < self.indexes_version {
            return Ok(Ok(()));
        }

        self.indexes_version = version;
        self.set_feed(trees, definitions.iter().find_map(Definition::feed), at)?;
        if let Some(feed) = self.feed.as_mut().filter(|_| Feature::FeedCuts.exists_at(level)) {
            feed.cut_oldest(trees, at.time)?;
        }
        self.migration = migration_among(&definitions);
        let (rules, definitions) = rules::split(definitions);
        self.rules = rules;
        self.unique = UniqueKey::all(&mut definitions.iter());
        let mut known = std::mem::take(&mut self.indexes);
        for definition in definitions {
            let wanted = definition.ordinary();
            let same = known.iter().position(|index| index.definition.ordinary() == wanted);
            let index = match same {
                Some(at) => Index { definition: Arc::new(definition), ..known.swap_remove(at) },
                None => self.new_index(definition, level),
            };
            self.indexes.push(index);
        }

        // The indexes that are not in the new definitions.
        for index in known {
            index.drop_trees(trees)?;
        }
        Ok(Ok(()))
    }

    /// Adds the entries of the next documents to an index, if it is built exactly up to `after`.
    /// An outdated index begins again instead, once the group has the level for that.
    pub(super) fn fill_index(
        &mut self,
        trees: &mut Store,
        name: &IndexName,
        after: Option<&DocumentId>,
        max_documents: u32,
        level: u32,
    ) -> Result<(), StateError> {
        let named = |index: &Index| index.name == *name;
        let Some(at) = self.indexes.iter().position(named) else { return Ok(()) };
        if self.indexes[at].is_outdated_at(level) {
            self.indexes[at].drop_trees(trees)?;
            let definition = Definition::clone(&self.indexes[at].definition);
            self.indexes[at] = self.new_index(definition, level);
            return Ok(());
        }

        let index = &mut self.indexes[at];
        let has_runs = Feature::SortedRuns.exists_at(level) && index.search.is_none();
        if index.coverage.last_id() != after {
            return Ok(());
        }

        let run_documents = u64::from(max_documents).max(self.totals.documents / MAX_RUNS);
        let is_large = self.totals.documents > run_documents;
        let run = match index.coverage {
            Coverage::Ready => return Ok(()),
            Coverage::Merging { .. } => return merge_runs(trees, index, max_documents),
            Coverage::Building { up_to: None } if has_runs && is_large => Some(1),
            Coverage::Building { .. } => None,
            Coverage::Sorting { runs, .. } => {
                let is_full = index.documents >= u64::from(runs) * run_documents;
                Some(runs + u32::from(is_full))
            }
        };

        let has_lambda = index.fields.paths().iter().any(|path| path.lambda().is_some());
        let most = if has_lambda { LAMBDA_DOCUMENTS } else { u32::MAX };
        let mut budget = Budget { documents: max_documents.clamp(1, most), bytes: FILL_BYTES };
        let mut changes = run.map_or_default(EntryChanges::of_run);
        let mut last = None;
        let add = |documents: &[ObjectRef<'_>]| {
            index.touch(documents);
            for document in documents {
                if budget.is_spent() || changes.search.is_full() {
                    return Ok(ControlFlow::Break(()));
                }
                budget.spend(*document);
                let id = id_of(*document)?;
                index.add(&mut changes, id, *document);
                last = Some(DocumentId::from(id));
            }
            Ok::<_, StateError>(ControlFlow::Continue(()))
        };

        // The snapshot is dropped before the index changes, so no page has to be copied for it.
        let after = after.map(|id| id.as_str().as_bytes());
        let ended = visit_documents(&trees.snapshot(), &self.documents_tree, (after, None), add)?;

        index.coverage = match (run, ended) {
            (None, ControlFlow::Break(())) => Coverage::Building { up_to: last },
            (None, ControlFlow::Continue(())) => Coverage::Ready,
            (Some(runs), ControlFlow::Break(())) => Coverage::Sorting { up_to: last, runs },
            (Some(runs), ControlFlow::Continue(())) => {
                Coverage::Merging { up_to: Vec::new(), runs }
            }
        };
        if run.is_some() {
            changes.apply(trees, &index.runs_tree())?;
        } else {
            index.apply_changes(trees, &mut changes)?;
        }
        Ok(())
    }

    /// Builds all indexes again, from the documents in the snapshot `known`.
    pub(super) fn rebuild_indexes(
        &mut self,
        trees: &mut Store,
        known: &Snapshot,
    ) -> Result<(), StateError> {
        for index in &mut self.indexes {
            trees.remove_tree(&index.tree)?;
            trees.remove_tree(&index.runs_tree())?;
            index.reset(index.coverage.clone());
        }

        let mut changes = self.new_index_changes();
        let mut documents = known.iter(&self.documents_tree);
        while let Some(value) = documents.next_value()? {
            let document = EncodedDocument::from_stored(value)
                .map_err(|error| not_a_document(&error.to_string()))?;
            let id = document.metadata().map_err(|error| not_a_document(&error.to_string()))?.id;
            for (index, changes) in self.indexes.iter_mut().zip(&mut changes) {
                index.update(changes, &id, None, Some(&document));
            }
            if changes.iter().any(EntryChanges::is_full) {
                self.apply_index_changes(trees, &mut changes)?;
            }
        }
        self.apply_index_changes(trees, &mut changes)
    }

    /// The state of each index, in the order of their definitions, then those without entries.
    pub(super) fn index_statuses(&self) -> Vec<IndexStatus> {
        let documents = self.totals.documents;
        let status = |index: &Index| IndexStatus {
            definition: Definition::clone(&index.definition),
            state: if index.is_ready() { IndexState::Ready } else { IndexState::Building },
            entries: index.entries,
            documents_done: index.documents,
            documents,
            unindexed: 0,
        };
        let rules = self.without_entries().map(|definition| IndexStatus {
            definition,
            state: IndexState::Ready,
            entries: 0,
            documents_done: documents,
            documents,
            unindexed: 0,
        });
        self.indexes.iter().map(status).chain(rules).collect()
    }

    /// The first incomplete index, with the id up to which it is built.
    pub(super) fn index_to_build(&self, level: u32) -> Option<(IndexName, Option<DocumentId>)> {
        let is_due =
            |index: &&Index| index.coverage != Coverage::Ready || index.is_outdated_at(level);
        let index = self.indexes.iter().find(is_due)?;
        Some((index.name.clone(), index.coverage.last_id().cloned()))
    }
}

/// Adds the next entries of the runs to the index, at most `most`.
fn merge_runs(trees: &mut Store, index: &mut Index, most: u32) -> Result<(), StateError> {
    let Some((runs, merged)) = index.coverage.runs() else { return Ok(()) };
    let mut changes = EntryChanges::default();
    let mut taken = 0;
    let last = runs::merge(&trees.snapshot(), &index.tree, runs, merged, |entry, value| {
        changes.add(entry, id_in(entry, value).unwrap_or_default());
        taken += 1;
        taken < most && !changes.is_full()
    })?;
    index.entries += changes.apply(trees, &index.tree)?.added;

    index.coverage = last.map_or(Coverage::Ready, |up_to| Coverage::Merging { up_to, runs });
    if index.coverage == Coverage::Ready {
        trees.drop_tree(&index.runs_tree())?;
    }
    Ok(())
}

/// How many more documents and bytes one command may read.
struct Budget {
    documents: u32,
    bytes: usize,
}

impl Budget {
    fn is_spent(&self) -> bool {
        self.documents == 0 || self.bytes == 0
    }

    /// Counts a document. The document that exceeds the limit is still used.
    fn spend(&mut self, document: ObjectRef<'_>) {
        self.documents -= 1;
        self.bytes = self.bytes.saturating_sub(document.body.len());
    }
}

/// The id of a stored document, which is its first field.
fn id_of(document: ObjectRef<'_>) -> Result<&str, StateError> {
    match document.first("_id") {
        Some(ValueRef::Str(id)) => Ok(id),
        _ => Err(not_a_document("it does not begin with its _id")),
    }
}

fn not_a_document(reason: &str) -> StateError {
    StateError::Decode { what: "a stored document", reason: reason.to_owned() }
}
