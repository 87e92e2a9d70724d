//! The one test for conflicts: does a change meet what was read?
//!
//! It does if the reads have its id, or if a filter matches the document before or after it. That
//! is all the protection against phantoms, and it needs no index.

use std::sync::{Arc, OnceLock};

use crate::codec::{EncodedDocument, Metadata};
use crate::protocol::{Reads, WriteOp, key_of};
use crate::query::{Predicate, Verdict};
use crate::shard::DatabaseView;
use crate::shard::database::Effect;
use crate::types::{DatabaseId, PlantedBug, Timestamp, is_planted};

/// How many bytes of documents the changes of one entry, or of one prepared part, keep for filters.
pub(super) const KEPT_BYTES: usize = 1 << 20;
/// The most runs of a filter on a change in one test. The writes of the shard may wait meanwhile.
pub(super) const MAX_RUNS: usize = 10_000;

/// A change, as far as the test needs it.
#[derive(Clone)]
pub(crate) struct Change {
    pub(super) database: DatabaseId,
    /// The hash of the id; `None` if all documents have changed.
    pub(super) key: Option<u64>,
    /// The document before and after. Without them the change meets every filter.
    pub(super) documents: Option<Arc<[Option<EncodedDocument>; 2]>>,
}

impl Change {
    /// The change of an effect. It keeps the documents if `room` has enough bytes left.
    pub(in crate::shard) fn of(database: DatabaseId, effect: &Effect, room: &mut usize) -> Change {
        let documents = [&effect.before, &effect.after];
        let left = room.checked_sub(size_bytes(documents));
        *room = left.unwrap_or(*room);
        let documents = left.map(|_| Arc::new(documents.map(Option::clone)));
        Change { database, key: Some(key_of(&effect.id)), documents }
    }

    /// A change of all documents of a database.
    pub(in crate::shard) fn of_all(database: DatabaseId) -> Change {
        Change { database, key: None, documents: None }
    }

    /// How many bytes its documents have.
    pub(super) fn size_bytes(&self) -> usize {
        self.documents.as_ref().map_or(0, |documents| size_bytes(documents.each_ref()))
    }
}

fn size_bytes(documents: [&Option<EncodedDocument>; 2]) -> usize {
    documents.into_iter().flatten().map(|document| document.bytes().len()).sum()
}

/// The document before and after a mutation. One that is missing counts as empty, as for an upsert.
fn expected(
    view: &DatabaseView,
    mutation: &WriteOp,
    now: Timestamp,
) -> Option<[Option<EncodedDocument>; 2]> {
    if let WriteOp::Restore { document } = mutation {
        return Some([None, Some(EncodedDocument::from_bytes(document.clone()).ok()?)]);
    }
    let id = mutation.id()?;
    let before = view.get(id).ok()?;
    let Some(fields) = mutation.fields() else { return Some([before, None]) };

    let body = EncodedDocument::from_bytes(fields.clone()).ok()?.without_metadata();
    let mut metadata = Metadata { id: id.clone(), version: 1, created_at: now, updated_at: now };
    if let Some(before) = &before {
        let old = before.metadata().ok()?;
        (metadata.version, metadata.created_at) = (old.version.saturating_add(1), old.created_at);
        if let WriteOp::Update { .. } = mutation {
            return Some([before.clone(), before.patched(&body, &metadata)].map(Some));
        }
    }
    Some([before, Some(body.with_metadata(&metadata))])
}

/// Reads, with their filters compiled when they are first needed.
pub(crate) struct ReadSet {
    reads: Vec<Reads>,
    /// For each of `reads`, up to the last that has filters.
    filters: Vec<OnceLock<Vec<Predicate>>>,
}

impl ReadSet {
    pub(crate) fn new(reads: Vec<Reads>) -> ReadSet {
        let count = reads.iter().rposition(|it| !it.filters.is_empty()).map_or(0, |last| last + 1);
        ReadSet { filters: (0..count).map(|_| OnceLock::new()).collect(), reads }
    }

    pub(crate) fn reads(&self) -> &[Reads] {
        &self.reads
    }

    pub(crate) fn into_reads(self) -> Vec<Reads> {
        self.reads
    }

    /// How many filters run on a change of this database.
    pub(super) fn filters_on(&self, database: DatabaseId) -> usize {
        let reads = self.reads.iter().filter(|reads| reads.database == database);
        reads.map(|reads| reads.filters.len()).sum()
    }

    /// Whether a change meets these reads whatever its documents are.
    pub(super) fn meets_by_id(&self, change: &Change) -> bool {
        let meets = |reads: &Reads| change.key.is_none_or(|key| reads.has_key(key));
        self.reads.iter().any(|reads| reads.database == change.database && meets(reads))
    }

    /// Whether a change meets these reads.
    pub(super) fn meets(&self, change: &Change) -> bool {
        self.meets_by_id(change) || self.meets_by_filter(change)
    }

    /// Whether mutations that are not proposed yet seem to meet a filter. Each is tried alone on
    /// `view`, and one that cannot be tried counts as a match.
    pub(crate) fn filters_meet(
        &self,
        view: &DatabaseView,
        mutations: &[WriteOp],
        now: Timestamp,
    ) -> bool {
        let database = view.database().id;
        let meets = |mutation| match expected(view, mutation, now) {
            Some(documents) => self.meets_by_filter(&Change {
                database,
                key: None,
                documents: Some(documents.into()),
            }),
            None => true,
        };
        mutations.len() * self.filters_on(database) > MAX_RUNS || mutations.iter().any(meets)
    }

    fn meets_by_filter(&self, change: &Change) -> bool {
        let mut all = self.reads.iter().zip(&self.filters);
        all.any(|(reads, compiled)| {
            if reads.database != change.database || reads.filters.is_empty() {
                return false;
            }
            let Some(documents) = &change.documents else { return true };
            let filters = compiled.get_or_init(|| {
                let filters = reads.filters.iter();
                filters
                    .map(|it| Predicate::of_filter(&it.text, &it.bindings, !it.has_unknown))
                    .collect()
            });
            let skipped = usize::from(is_planted(PlantedBug::OnlyAfterTested));
            let mut documents = documents.iter().skip(skipped).flatten();
            documents.any(|document| {
                reads.filters.iter().zip(filters).any(|(read, filter)| {
                    match filter.judge(document) {
                        Verdict::False => false,
                        Verdict::Raised(_) => read.strict || read.has_unknown,
                        Verdict::True | Verdict::Undecided(_) => true,
                    }
                })
            })
        })
    }
}
