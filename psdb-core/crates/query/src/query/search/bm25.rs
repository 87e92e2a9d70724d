//! BM25, and the statistics of a whole database that it needs.
//!
//! ```text
//! client   compiles the lambda ─► ScoredWords ─► each shard counts ─► TextCounts
//!          adds them up ─► weights, in the hidden parameter STATISTICS ─► the query
//! ```
//! So a score does not depend on the shards, and only the client takes logarithms.
//!
//! Invariant: a shard has the same counts with an index and without one.

use serde::{Deserialize, Serialize};

use super::Language;
use super::index::{OpenIndex, SearchKind};
use super::matcher::Frequencies;
use super::text_query::TextQuery;
use super::text_reader::TextReader;
use crate::codec::digest::Hasher;
use crate::codec::{ObjectRef, ValueRef};
use crate::query::eval::code::Code;
use crate::query::eval::logic::Mode;
use crate::query::eval::search::Function;
use crate::query::execute::parallel::fold;
use crate::query::plan::ChosenPlan;
use crate::query::{EvalError, Meter, Program, Programs, QuerySource, eval, id_of};
use crate::types::{Error, Result, Value};

/// The name of the parameter that has the weights. No lambda can have this name.
pub(in crate::query) const STATISTICS: &str = "<statistics>";

/// How soon further occurrences of a word stop raising a score.
const K1: f64 = 1.2;
/// How much the length of a text lowers its score.
const B: f64 = 0.75;

/// The most different calls of `bm25` in the lambdas of one request.
const MAX_SCORES: usize = 64;

/// The arguments of a call of `bm25`, for which a shard counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScoredWords {
    /// The lambda that returns the text of a document.
    pub(in crate::query) subject: String,
    pub(in crate::query) words: String,
    pub(in crate::query) language: String,
}

/// What some documents have of [`ScoredWords`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextCounts {
    /// How many of them have any word.
    pub(super) documents: u64,
    /// How many words these have.
    pub(super) words: u64,
    /// For each scored pattern, how many documents have it.
    pub(super) containing: Vec<u64>,
}

/// The weights of one call, from the value of [`STATISTICS`]: a list that has
/// `[key, mean length, weight, ...]` for each call.
#[derive(Clone, Copy)]
pub(in crate::query) struct Weights<'v> {
    /// What each word of a text adds to the divisor.
    per_word: f64,
    of_patterns: &'v [Value],
}

impl ScoredWords {
    /// The different calls in these programs.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] if there are too many.
    pub fn of<'p>(programs: impl IntoIterator<Item = &'p Program>) -> Result<Vec<ScoredWords>> {
        let mut all = Vec::new();
        for program in programs.into_iter().filter(|program| program.uses(STATISTICS)) {
            program.code().visit_all(&mut |code| {
                if let Code::Search(call) = code
                    && let Function::Score(score) = &call.function
                    && all.len() <= MAX_SCORES
                    && !all.contains(&score.scored)
                {
                    all.push(score.scored.clone());
                }
            });
        }
        if all.len() > MAX_SCORES {
            let reason = format!("a request has more than {MAX_SCORES} different text scores");
            return Err(Error::InvalidRequest { reason });
        }
        Ok(all)
    }

    /// Counts the documents of a source, by a text index if there is one.
    ///
    /// # Errors
    ///
    /// [`Error::FullScanDenied`], [`Error::QueryLimit`], and the errors of reading the source.
    pub fn count<S: QuerySource>(
        &self,
        (source, programs): (&S, &Programs),
        deny_full_scan: bool,
        meter: &Meter,
    ) -> Result<TextCounts> {
        // Compiling and analysing cannot be cancelled, so a brief query has no long texts.
        meter.copied(64 * (self.subject.len() + self.words.len()))?;
        let subject = programs.compile(&self.subject)?;
        let subject = subject.with_constants();
        let language = Language::named(&self.language)?;
        let query = TextQuery::parse(&self.words, language, true)
            .map_err(|limit| Error::QueryLimit { limit })?;
        let add = |counts: &mut TextCounts, document: ObjectRef<'_>, meter: &Meter| {
            meter.next_document();
            let lambda = (subject.code(), subject.values());
            let read = |text: eval::object::Object<'_>| query.frequencies(&text, meter);
            match eval::evaluate(lambda, ValueRef::Object(document), (meter, Mode::Value), read) {
                Ok(frequencies) => counts.add_text(&query, &frequencies),
                // The query itself raises, if its filter lets the document pass.
                Err(EvalError::Raised(_)) => {}
                Err(limit) => return Err(limit.on_document(id_of(document))),
            }
            Ok(())
        };

        let (kind, indexes) = (SearchKind::Text(language), source.search_indexes()?);
        if let Some(index) = OpenIndex::find(&indexes, subject.code(), kind) {
            let mut counts = TextReader::new(&index, meter).counts(&query)?;
            index.visit_unindexed(meter, &mut |id| match source.document(id)? {
                Some(document) => add(&mut counts, document.root(), meter),
                None => Ok(()),
            })?;
            return Ok(counts);
        }

        if deny_full_scan {
            return Err(Error::FullScanDenied { advice: kind.advice(subject.code(), &indexes) });
        }
        meter.expect(source.count())?;
        let scan = (&ChosenPlan::default(), Some(subject));
        let mut counts = TextCounts::default();
        fold(source, scan, meter, TextCounts::default, add)?.iter().for_each(|it| counts.add(it));
        Ok(counts)
    }

    /// The weights for the counts of all shards.
    pub fn weights(&self, counts: &TextCounts) -> Value {
        let documents = counts.documents as f64;
        let mean_length = if counts.words == 0 { 1.0 } else { counts.words as f64 / documents };
        let weight = |containing: &u64| {
            let containing = (*containing as f64).min(documents);
            let rarity = (1.0 + (documents - containing + 0.5) / (containing + 0.5)).ln();
            Value::Float(rarity * (K1 + 1.0))
        };
        let head = [Value::from(self.key()), Value::Float(mean_length)];
        Value::Array(head.into_iter().chain(counts.containing.iter().map(weight)).collect())
    }

    /// The number by which its call finds its weights.
    pub(in crate::query) fn key(&self) -> u64 {
        let mut hasher = Hasher::default();
        for text in [&self.subject, &self.words, &self.language] {
            hasher.bytes(text.as_bytes());
        }
        hasher.finish()
    }
}

impl TextCounts {
    /// Adds the counts of other documents.
    pub fn add(&mut self, other: &TextCounts) {
        self.documents += other.documents;
        self.words += other.words;
        self.containing.resize(self.containing.len().max(other.containing.len()), 0);
        self.containing.iter_mut().zip(&other.containing).for_each(|(sum, more)| *sum += more);
    }

    fn add_text(&mut self, query: &TextQuery, text: &Frequencies) {
        self.documents += u64::from(text.length > 0);
        self.words += text.length;
        self.containing.resize(query.scored.len(), 0);
        for (sum, pattern) in self.containing.iter_mut().zip(&query.scored) {
            *sum += u64::from(text.is_counted[*pattern]);
        }
    }
}

impl<'v> Weights<'v> {
    /// The weights with this key.
    pub(in crate::query) fn find(statistics: &'v Value, key: u64) -> Option<Weights<'v>> {
        let Value::Array(calls) = statistics else { return None };
        calls.iter().find_map(|call| match call {
            Value::Array(call)
                if let [Value::Int(own), Value::Float(mean), of_patterns @ ..] = &call[..]
                    && *own == i128::from(key) =>
            {
                Some(Weights { per_word: K1 * B / mean, of_patterns })
            }
            _ => None,
        })
    }

    /// The most that the `at`-th scored pattern can add. Only a database without any document has
    /// no weight for it.
    pub(super) fn of_pattern(self, at: usize) -> f64 {
        match self.of_patterns.get(at) {
            Some(Value::Float(weight)) => *weight,
            _ => std::f64::consts::LN_2 * (K1 + 1.0),
        }
    }

    /// What a pattern with this weight adds for a text. It rises with `frequency`, also as a float.
    #[inline]
    pub(super) fn part(self, weight: f64, frequency: u32, length: u32) -> f64 {
        let frequency = f64::from(frequency);
        weight * frequency / (frequency + K1 * (1.0 - B) + self.per_word * f64::from(length))
    }

    /// The score of a text. An index adds the same parts in the same order.
    pub(in crate::query) fn score(self, query: &TextQuery, text: &Frequencies) -> f64 {
        let parts = query.scored.iter().enumerate().map(|(at, pattern)| {
            self.part(self.of_pattern(at), text.matching[*pattern] as u32, text.length as u32)
        });
        parts.fold(0.0, |sum, part| sum + part)
    }

    /// The score that no text reaches; 1 for a search without words.
    pub(in crate::query) fn highest(self, query: &TextQuery) -> f64 {
        let weights = (0..query.scored.len()).map(|at| self.of_pattern(at));
        weights.reduce(|sum, weight| sum + weight).unwrap_or(1.0)
    }
}
