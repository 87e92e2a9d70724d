//! Makes the notes of a pipeline after its last result. For a join without any match, that takes a
//! look at the other database.

use super::reader::Reader;
use crate::client::scope::Scope;
use crate::query::pipeline::{JoinedField, Noting, Plan, Report};
use crate::types::{Error, Result};

/// How many values of the other side of a join stand for all.
const SAMPLE_VALUES: usize = 1_000;

/// What is needed for the notes of one run.
pub(super) struct Notes {
    source: Reader,
    noting: Noting,
    pub(super) is_strict: bool,
}

impl Notes {
    pub(super) fn new(source: &Reader, plan: &Plan) -> Notes {
        // A transaction has not read what only a note needs.
        let source = Reader { database: source.database.in_scope(Scope::Plain), ..source.clone() };
        Notes { source, noting: Noting::of(plan), is_strict: plan.strict }
    }

    /// The notes for the final counts. A strict pipeline fails with the first about its own steps.
    pub(super) async fn of(&self, report: &Report) -> Result<Vec<String>> {
        let mut notes = self.noting.of_fields(report);
        for (join, keys) in self.noting.unmatched(report) {
            // The results are complete, also if the other database cannot be read any more.
            let values = Box::pin(self.kinds_in(&join, keys)).await;
            notes.extend(values.ok().and_then(|values| join.note(keys, values)));
        }
        if let Some(note) = notes.first().filter(|_| self.is_strict) {
            return Err(Error::InvalidRequest { reason: note.clone() });
        }
        let of_files = self.source.files.iter().flat_map(|(_, file)| file.take_notes());
        Ok(of_files.chain(report.notes().iter().cloned()).chain(notes).collect())
    }

    /// The kinds of the first values in the field of a join, up to one of the `wanted` kinds.
    async fn kinds_in(&self, join: &JoinedField, wanted: u8) -> Result<u8> {
        let mut documents = self.source.sibling(&join.database).find(Some(join.filter())).await?;
        let (mut kinds, mut count) = (0, 0);
        while count < SAMPLE_VALUES
            && kinds & wanted == 0
            && let Some(document) = documents.next().await?
        {
            (kinds, count) = (kinds | join.kind_in(&document), count + 1);
        }
        Ok(kinds)
    }
}
