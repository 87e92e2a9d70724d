//! Finds the words of a search in texts: whether they match, how often, and where.
//!
//! A text is read once, word by word, with memory that depends only on the search.

use std::ops::{ControlFlow, Range};

use super::analysis::{self, Analyzer, Flow, Form, Word};
use super::text_query::TextQuery;
use crate::query::Meter;
use crate::query::eval::exception::Eval;
use crate::query::eval::object::Object;
use crate::sorted::Sort as _;

/// How many comparisons of a word with a pattern count as one step.
const COMPARISONS_PER_STEP: usize = 4;

/// What the texts of a value have of the patterns of a search.
pub(in crate::query) struct Frequencies {
    /// How many words they have.
    pub(super) length: u64,
    /// For each pattern, how many of them match it.
    pub(super) matching: Vec<u64>,
    /// For each pattern, whether an index would count the value among those that have it.
    pub(super) is_counted: Vec<bool>,
}

/// The first words of a phrase, which end with the last word that was read.
struct Partial {
    phrase: usize,
    words: usize,
    /// Where it begins in the text.
    start: usize,
}

impl TextQuery {
    /// Whether the texts of a value match. A search without words matches nothing.
    pub(in crate::query) fn matches(&self, value: &Object<'_>, meter: &Meter) -> Eval<bool> {
        if self.phrases.is_empty() {
            return Ok(false);
        }
        let mut is_found = vec![false; self.phrases.len()];
        let has_all = |is_found: &[bool]| {
            self.required.iter().all(|group| group.iter().any(|phrase| is_found[*phrase]))
        };
        let mut is_excluded = false;

        let mut found = |phrase: usize, _| {
            if std::mem::replace(&mut is_found[phrase], true) {
                return Ok(ControlFlow::Continue(()));
            }
            meter.charge((self.phrases.len() / COMPARISONS_PER_STEP) as u64)?;
            is_excluded = self.excluded.contains(&phrase);
            let is_decided = is_excluded || self.excluded.is_empty() && has_all(&is_found);
            Ok(if is_decided { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        };
        let mut analyzer = Analyzer::new(self.language);
        let _is_decided = analysis::texts(value, meter, &mut |text| {
            self.find_phrases(&mut analyzer, text, meter, &mut found)
        })?;
        Ok(!is_excluded && has_all(&is_found))
    }

    /// The places of the required phrases in a text, in characters. They are in order, and those
    /// that overlap are joined.
    pub(in crate::query) fn spans(&self, text: &str, meter: &Meter) -> Eval<Vec<Range<usize>>> {
        let mut spans: Vec<Range<usize>> = Vec::new();
        let mut found = |phrase: usize, mut span: Range<usize>| {
            if !self.excluded.contains(&phrase) {
                meter.allocate(size_of::<Range<usize>>() as u64)?;
                while let Some(before) = spans.pop_if(|before| before.end > span.start) {
                    span = before.start.min(span.start)..before.end.max(span.end);
                }
                spans.push(span);
            }
            Ok(ControlFlow::Continue(()))
        };
        let _all = self.find_phrases(&mut Analyzer::new(self.language), text, meter, &mut found)?;

        let (mut byte, mut characters) = (0, 0);
        let mut position = |at: usize| {
            characters += text[std::mem::replace(&mut byte, at)..at].chars().count();
            characters
        };
        Ok(spans.into_iter().map(|span| position(span.start)..position(span.end)).collect())
    }

    /// Counts the words of the texts of a value.
    pub(in crate::query) fn frequencies(
        &self,
        value: &Object<'_>,
        meter: &Meter,
    ) -> Eval<Frequencies> {
        let patterns = self.patterns.len();
        meter.charge((patterns / COMPARISONS_PER_STEP) as u64)?;
        let (mut of_terms, mut is_counted) = (vec![[0; 2]; patterns], vec![false; patterns]);
        let mut length = 0;

        let mut count = |word: &Word<'_>| {
            length += 1;
            let mut compared = self.prefixes.len();
            for whole in self.whole_terms(word) {
                compared += 1;
                of_terms[whole.pattern][whole.place] += 1;
                is_counted[whole.pattern] = true;
            }
            for at in &self.prefixes {
                let prefix = &self.patterns[*at];
                of_terms[*at][0] += u64::from(prefix.accepts(word));
                is_counted[*at] |= word.terms().any(|it| prefix.begins(it));
            }
            meter.charge((compared / COMPARISONS_PER_STEP) as u64)?;
            Ok(ControlFlow::Continue(()))
        };
        let mut analyzer = Analyzer::new(self.language);
        let _all =
            analysis::texts(value, meter, &mut |text| analyzer.words(text, meter, &mut count))?;
        // An index does not show which words have both terms, so the more frequent one counts.
        let matching = of_terms.into_iter().map(|[a, b]| a.max(b)).collect();
        Ok(Frequencies { length, matching, is_counted })
    }

    /// Puts the patterns that a word matches into `hits`.
    fn hits(&self, word: &Word<'_>, meter: &Meter, hits: &mut Vec<usize>) -> Eval<()> {
        hits.clear();
        hits.extend(self.whole_terms(word).map(|whole| whole.pattern));
        if hits.len() > 1 {
            hits.sort_small();
            hits.dedup();
        }
        let compared = hits.len() + self.prefixes.len();
        hits.extend(self.prefixes.iter().filter(|at| self.patterns[**at].accepts(word)));
        meter.charge((compared / COMPARISONS_PER_STEP) as u64)
    }

    /// Calls `found` with each phrase in a text and its bytes, in the order of their last words.
    fn find_phrases(
        &self,
        analyzer: &mut Analyzer,
        text: &str,
        meter: &Meter,
        found: &mut dyn FnMut(usize, Range<usize>) -> Flow,
    ) -> Flow {
        let (mut hits, mut partials) = (Vec::new(), Vec::<Partial>::new());
        analyzer.words(text, meter, &mut |word| {
            self.hits(word, meter, &mut hits)?;
            partials.retain(|partial| hits.contains(&self.phrases[partial.phrase][partial.words]));
            for phrase in hits.iter().flat_map(|hit| &self.beginning[*hit]) {
                partials.push(Partial { phrase: *phrase, words: 0, start: word.bytes.start });
            }
            meter.charge((partials.len() / COMPARISONS_PER_STEP) as u64)?;

            for partial in &mut partials {
                let patterns = &self.phrases[partial.phrase];
                let end = match word.form {
                    Form::Bigram(second) if self.patterns[patterns[partial.words]].is_unit => {
                        second
                    }
                    _ => word.bytes.end,
                };
                partial.words += 1;
                if partial.words == patterns.len()
                    && found(partial.phrase, partial.start..end)?.is_break()
                {
                    return Ok(ControlFlow::Break(()));
                }
            }
            partials.retain(|partial| partial.words < self.phrases[partial.phrase].len());
            Ok(ControlFlow::Continue(()))
        })
    }
}
