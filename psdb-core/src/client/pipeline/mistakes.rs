//! Ends a pipeline with an error if an aggregate or a join names a misspelt field, or if the keys
//! of a join can never be equal. That takes a look at the documents, but only after a suspicion.
//!
//! **See also:** `query::pipeline::mistakes`, which has the suspicions.

use super::reader::Reader;
use crate::client::scope::Scope;
use crate::codec::EncodedDocument;
use crate::protocol::Definition;
use crate::query::pipeline::{Plan, Report, Watched, Witness};
use crate::types::{FieldPath, Result};

/// Looks for the mistakes of one run.
pub(super) struct MistakeSearch {
    source: Reader,
    watched: Watched,
}

impl MistakeSearch {
    pub(super) fn new(source: &Reader, plan: &Plan) -> MistakeSearch {
        MistakeSearch { source: source.clone(), watched: Watched::of(plan, source.database.name()) }
    }

    /// Whether the pipeline has an aggregate or a join.
    pub(super) fn may_fail(&self) -> bool {
        !self.watched.is_empty()
    }

    /// The notes about the files that the pipeline has read.
    pub(super) fn notes(&self, report: &Report) -> Vec<String> {
        let own = self.source.files.iter().flat_map(|(_, file)| file.take_notes());
        own.chain(report.notes().iter().cloned()).collect()
    }

    /// Returns the first mistake that the rows of `report` and the documents show. A source that
    /// cannot be searched shows none, because the results are complete without it.
    pub(super) async fn check(&self, report: &Report) -> Result<()> {
        for field in self.watched.unseen(report) {
            let is_misspelt = match &field.stored {
                Some(witness) => self.is_misspelt(witness).await == Ok(true),
                None => true,
            };
            if is_misspelt {
                return Err(field.misspelt());
            }
        }

        for (field, keys) in self.watched.unmatched(report) {
            if !matches!(self.first(&field.having(Some(keys))).await, Ok(None)) {
                continue;
            }
            if let Ok(Some(other)) = self.first(&field.having(None)).await {
                return Err(field.never_equal(keys, &other));
            }
            if self.is_misspelt(&field.stored).await == Ok(true) {
                return Err(field.misspelt());
            }
        }
        Ok(())
    }

    /// Whether a source has documents, none of them has a field, and no index names it.
    async fn is_misspelt(&self, witness: &Witness) -> Result<bool> {
        let source = self.reader(witness)?;
        if source.file().is_none() {
            let (database, router) = (&source.database, source.database.router());
            let route = router.route(database.name(), router.deadline(database.timeout())).await?;
            let mut indexed = route.info.indexes.iter().flat_map(Definition::key_fields);
            if indexed.any(|field| FieldPath::new(field) == witness.path) {
                return Ok(false);
            }
        }
        Ok(self.first(witness).await?.is_none()
            && source.find_at_most(None, Some(1)).await?.next().await?.is_some())
    }

    async fn first(&self, witness: &Witness) -> Result<Option<EncodedDocument>> {
        let source = self.reader(witness)?;
        let mut documents = source.find_at_most(Some(witness.filter()), Some(1)).await?;
        while let Some(document) = documents.next().await? {
            if witness.is(&document) {
                return Ok(Some(document));
            }
        }
        Ok(None)
    }

    /// The source of a witness. A transaction has not read what only this search needs.
    fn reader(&self, witness: &Witness) -> Result<Reader> {
        let source = self.source.sibling(&witness.database);
        source.database.check_unwritten("a search for a misspelt field")?;
        Ok(Reader { database: source.database.in_scope(Scope::Plain), ..source })
    }
}
