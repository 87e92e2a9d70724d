//! Reads the documents of a scan in batches, so that the processor fetches their memory in
//! parallel.
//!
//! A scan over documents that are not in the processor's cache waits for memory twice for each
//! document: first for its table of fields, then for the field. If the documents are read one after
//! another, these waits add up. Here the tables of a whole batch are touched first, and then the
//! fields of the whole batch. No touch depends on another, so the processor waits for many of them
//! at once. Touching changes only the time that a scan takes, and never its result.
//!
//! A caller that only reads the documents uses [`for_each`], which does not copy them. A caller
//! that keeps some of them uses [`Prefetch`]. [`AtHand`] does the same for lookups by id.

use super::index_scan::documents;
use crate::codec::{EncodedDocument, ObjectRef};
use crate::query::plan::{ChosenPlan, Plan};
use crate::query::source::QuerySource;
use crate::query::{Meter, Program};
use crate::types::Result;

/// How many documents [`Prefetch`] touches at once.
const BATCH_DOCUMENTS: usize = 16;

/// How many documents are looked up together by their ids.
pub(crate) const DOCUMENTS_AT_ONCE: usize = 16;

/// A batch ends when it has this many bytes. The query cannot notice a cancellation while a batch
/// is read.
const BATCH_BYTES: usize = 1 << 20;

/// Calls `look` with every document of a plan, after touching the fields that `program` reads
/// first.
///
/// # Errors
///
/// The same as [`documents`], and the errors of `look`.
pub(crate) fn for_each<S: QuerySource>(
    source: &S,
    chosen: &ChosenPlan,
    meter: &Meter,
    program: Option<&Program>,
    mut look: impl FnMut(ObjectRef<'_>) -> Result<()>,
) -> Result<()> {
    if matches!(chosen.plan, Plan::Scan) {
        return source.visit(&mut |batch| {
            if let Some(program) = program {
                program.touch(|| batch.iter().copied());
            }
            batch.iter().try_for_each(|document| look(*document))
        });
    }
    for document in Prefetch::new(documents(source, chosen, meter)?, program) {
        look(document?.root())?;
    }
    Ok(())
}

/// The documents of some ids, looked up together.
#[derive(Default)]
pub(crate) struct AtHand(std::vec::IntoIter<Option<EncodedDocument>>);

impl AtHand {
    pub(crate) fn of<S: QuerySource>(source: &S, ids: &[&str]) -> AtHand {
        if ids.len() > 1 {
            AtHand(source.documents_at_hand(ids).into_iter())
        } else {
            AtHand::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 0
    }

    /// The document of `id`, which is the next of these ids if any is left.
    pub(crate) fn next<S: QuerySource>(
        &mut self,
        source: &S,
        id: &str,
    ) -> Result<Option<EncodedDocument>> {
        self.0.next().flatten().map_or_else(|| source.document(id), |found| Ok(Some(found)))
    }
}

/// An iterator over the documents of `inner`, which touches each batch before it returns the first
/// document of it.
pub(crate) struct Prefetch<'p, I> {
    inner: I,
    program: Option<&'p Program>,
    /// The rest of the batch, in reverse order.
    ready: Vec<Result<EncodedDocument>>,
}

impl<'p, I: Iterator<Item = Result<EncodedDocument>>> Prefetch<'p, I> {
    /// Touches the fields that `program` reads first in each document.
    pub(crate) fn new(inner: I, program: Option<&'p Program>) -> Prefetch<'p, I> {
        Prefetch { inner, program, ready: Vec::with_capacity(BATCH_DOCUMENTS) }
    }

    fn refill(&mut self) {
        let mut bytes = 0;
        while self.ready.len() < BATCH_DOCUMENTS
            && bytes < BATCH_BYTES
            && let Some(document) = self.inner.next()
        {
            bytes += document.as_ref().map_or(0, |document| document.bytes().len());
            self.ready.push(document);
        }
        self.ready.reverse();
        if let Some(program) = self.program {
            program.touch(|| self.ready.iter().flatten().map(EncodedDocument::root));
        }
    }
}

impl<I: Iterator<Item = Result<EncodedDocument>>> Iterator for Prefetch<'_, I> {
    type Item = Result<EncodedDocument>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ready.is_empty() {
            self.refill();
        }
        self.ready.pop()
    }
}
