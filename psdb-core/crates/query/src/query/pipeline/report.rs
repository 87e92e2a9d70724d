//! What the steps of a pipeline have counted, on the shards and in the client.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use serde::{Deserialize, Serialize};

use super::named_fields::Unseen;
use crate::types::DocumentId;

/// The counts of some steps. Those of other steps, and of other shards, can be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// How many results were skipped, because a lambda raised on them.
    pub skipped: u64,
    /// The first of them, with its step and the exception.
    pub first_skipped: Option<(DocumentId, String)>,
    /// How many results each step has returned, by its number.
    results: Vec<u64>,
    /// How many bytes were written to temporary files.
    pub spilled_bytes: u64,
    /// What the rows of the aggregates and the joins have shown.
    unseen: Vec<Unseen>,
    /// The notes about the files that the pipelines within its steps have read.
    #[serde(skip)]
    notes: Vec<String>,
}

impl Report {
    /// Counts results of the step with this number.
    #[inline]
    pub fn count(&mut self, step: u8, results: u64) {
        let step = usize::from(step);
        if self.results.len() <= step {
            self.results.resize(step + 1, 0);
        }
        self.results[step] = self.results[step].saturating_add(results);
    }

    pub fn results_of(&self, step: u8) -> u64 {
        self.results.get(usize::from(step)).copied().unwrap_or(0)
    }

    pub fn unseen(&self) -> &[Unseen] {
        &self.unseen
    }

    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Adds the counts and the notes of a pipeline within a step, whose steps have other numbers.
    pub fn add_inner(&mut self, inner: &Report, notes: &[String]) {
        let (results, unseen, notes) = (Vec::new(), Vec::new(), notes.to_vec());
        self.add_later(&Report { results, unseen, notes, ..inner.clone() });
    }

    /// Adds what further rows of a step have shown.
    pub fn add_unseen(&mut self, more: &Unseen) {
        let at = self.unseen.partition_point(|known| known.step < more.step);
        match self.unseen.get_mut(at).filter(|known| known.step == more.step) {
            Some(known) => known.join(more),
            None => self.unseen.insert(at, more.clone()),
        }
    }

    /// Whether a skipped document with this id would be the first.
    pub(super) fn is_first(&self, id: &str) -> bool {
        self.first_skipped.as_ref().is_none_or(|(first, _)| id < first.as_str())
    }

    /// Adds the counts of the same steps on other documents.
    pub fn add(&mut self, other: &Report) {
        if other.first_skipped.as_ref().is_some_and(|(id, _)| self.is_first(id.as_str())) {
            self.first_skipped = None;
        }
        self.add_later(other);
    }

    /// Adds the counts of later steps.
    pub fn add_later(&mut self, later: &Report) {
        self.skipped = self.skipped.saturating_add(later.skipped);
        self.spilled_bytes = self.spilled_bytes.saturating_add(later.spilled_bytes);
        self.first_skipped = self.first_skipped.take().or_else(|| later.first_skipped.clone());
        self.notes.extend_from_slice(&later.notes);
        later.unseen.iter().for_each(|unseen| self.add_unseen(unseen));
        for (step, results) in (0..=u8::MAX).zip(&later.results) {
            self.count(step, *results);
        }
    }
}
