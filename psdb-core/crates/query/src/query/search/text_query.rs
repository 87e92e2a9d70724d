//! Reads the words of a search. No text is a syntax error.
//!
//! ```text
//! dark or black "gotham city" bat* -robin
//!
//! required   dark | black,   gotham city,   bat*
//! excluded   robin
//! ```
//! A *pattern* stands for one word, and a *phrase* for patterns that follow each other. A lone word
//! is a phrase of one pattern, and `e-mail` is one of two. With `any_word`, all that is not
//! excluded is one group of alternatives, and only quotes keep words together.

use std::ops::ControlFlow;

use super::Language;
use super::analysis::{Analyzer, Form, Word};
use crate::query::Meter;
use crate::sorted::Sort as _;

/// The most words of a search.
const MAX_WORDS: usize = 1_024;
/// The most bytes of its text.
const MAX_BYTES: usize = 64 << 10;

const QUOTES: [char; 4] = ['"', '“', '”', '„'];
/// Like white space, these end a phrase that has no quotes.
const BREAKS: [char; 13] =
    [',', ';', '(', ')', '，', '、', '。', '；', '：', '！', '？', '（', '）'];

/// The words of a search. Its numbers are places in `patterns` and `phrases`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::query) struct TextQuery {
    /// As the user wrote it.
    pub(in crate::query) text: String,
    pub(in crate::query) language: Language,
    pub(super) patterns: Vec<Pattern>,
    pub(super) phrases: Vec<Vec<usize>>,
    /// A text must have one phrase of each group.
    pub(super) required: Vec<Vec<usize>>,
    /// The phrases that a text must not have.
    pub(super) excluded: Vec<usize>,
    /// The patterns of the required phrases, each once.
    pub(super) scored: Vec<usize>,
    /// The terms of the patterns that are whole words, in order.
    whole: Vec<WholeTerm>,
    /// The other patterns.
    pub(super) prefixes: Vec<usize>,
    /// For each pattern, the phrases that begin with it.
    pub(super) beginning: Vec<Vec<usize>>,
}

/// One word of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern {
    pub(super) term: String,
    /// The bare term of a whole word, if that is another one. A text needs one of the two.
    pub(super) bare_term: Option<String>,
    /// How it is spelt, if it is only the beginning of a word.
    pub(super) prefix: Option<String>,
    /// Whether it is one unit of a script without spaces.
    pub(super) is_unit: bool,
}

/// One of the terms of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WholeTerm {
    term: String,
    pub(super) pattern: usize,
    /// Its place in [`Pattern::terms`].
    pub(super) place: usize,
}

/// A part of the text between spaces, or in quotes.
struct Token<'t> {
    text: &'t str,
    is_quoted: bool,
    is_excluded: bool,
    is_prefix: bool,
}

impl Pattern {
    pub(super) fn terms(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.term).chain(&self.bare_term)
    }

    /// Whether the postings of one term are all that it matches.
    pub(super) fn is_one_term(&self) -> bool {
        self.prefix.is_none() && self.bare_term.is_none()
    }

    /// Whether a term begins with this prefix, or with its stem.
    pub(super) fn begins(&self, term: &str) -> bool {
        self.prefix.as_ref().is_some_and(|it| term.starts_with(it) || term.starts_with(&self.term))
    }

    /// Whether a word of a text matches this prefix. An index has only terms, so these have to fit
    /// too: `runn*` finds `running` under `run`.
    pub(super) fn accepts(&self, word: &Word<'_>) -> bool {
        let is_begun = |prefix: &String| {
            word.spelling.starts_with(prefix)
                && word.terms().any(|term| self.begins(term) || prefix.starts_with(term))
        };
        word.terms().any(|term| term == self.term) || self.prefix.as_ref().is_some_and(is_begun)
    }
}

impl TextQuery {
    /// Reads a text. The error says which limit it exceeds.
    pub(in crate::query) fn parse(
        text: &str,
        language: Language,
        any_word: bool,
    ) -> Result<TextQuery, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("a search has {} bytes, the limit is {MAX_BYTES}", text.len()));
        }
        let mut query = TextQuery {
            text: text.to_owned(),
            language,
            patterns: Vec::new(),
            phrases: Vec::new(),
            required: Vec::new(),
            excluded: Vec::new(),
            scored: Vec::new(),
            whole: Vec::new(),
            prefixes: Vec::new(),
            beginning: Vec::new(),
        };

        let mut analyzer = Analyzer::new(language);
        let mut clauses = Vec::new();
        let mut words = 0;
        for token in tokens(text) {
            let is_split = any_word && !token.is_quoted && !token.is_excluded;
            let patterns = token.patterns(&mut analyzer, is_split);
            words += patterns.len();
            if words > MAX_WORDS {
                return Err(format!("a search has more than {MAX_WORDS} words"));
            }
            if !patterns.is_empty() {
                clauses.push((token, patterns));
            }
        }

        let mut is_alternative = false;
        for (at, (token, patterns)) in clauses.iter().enumerate() {
            let is_wanted = |at: usize| !clauses[at].0.is_excluded;
            if token.is_excluded {
                let phrase = query.phrase(patterns);
                query.excluded.push(phrase);
            } else if token.is_or() && !is_alternative && (1..clauses.len() - 1).contains(&at) {
                // An exclusion always applies, so an `or` beside it has no effect.
                is_alternative = is_wanted(at - 1) && is_wanted(at + 1);
            } else {
                let length = if any_word && !token.is_quoted { 1 } else { patterns.len() };
                for phrase in patterns.chunks(length) {
                    query.require(phrase, any_word || is_alternative);
                }
                is_alternative = false;
            }
        }

        for (at, pattern) in query.patterns.iter().enumerate() {
            if pattern.prefix.is_some() {
                query.prefixes.push(at);
            } else {
                let whole = |(place, term)| WholeTerm { term, pattern: at, place };
                query.whole.extend(pattern.terms().cloned().enumerate().map(whole));
            }
        }
        query.whole.sort_small_by(|a, b| a.term.cmp(&b.term));
        Ok(query)
    }

    /// The terms of whole words that a word of a text has.
    pub(super) fn whole_terms(&self, word: &Word<'_>) -> impl Iterator<Item = &WholeTerm> {
        word.terms().flat_map(|term| {
            let first = self.whole.partition_point(|it| it.term.as_str() < term);
            self.whole[first..].iter().take_while(move |it| it.term == term)
        })
    }

    /// Whether an index can find the texts that match. It cannot if words are only excluded.
    pub(in crate::query) fn narrows(&self) -> bool {
        !self.required.is_empty() || self.excluded.is_empty()
    }

    /// Whether it has a phrase of several words or a prefix, which only the text can decide.
    pub(in crate::query) fn needs_texts(&self) -> bool {
        !self.prefixes.is_empty() || self.phrases.iter().any(|phrase| phrase.len() > 1)
    }

    /// Whether each text that matches has a word that `scoring` scores.
    pub(super) fn implies_score(&self, scoring: &TextQuery) -> bool {
        let is_scored = |pattern: &usize| {
            scoring.scored.iter().any(|at| scoring.patterns[*at] == self.patterns[*pattern])
        };
        let has_scored = |phrase: &usize| self.phrases[*phrase].iter().any(is_scored);
        self.required.iter().any(|group| group.iter().all(has_scored))
    }

    fn require(&mut self, patterns: &[Pattern], is_alternative: bool) {
        let phrase = self.phrase(patterns);
        for pattern in &self.phrases[phrase] {
            place_in(&mut self.scored, pattern);
        }
        match self.required.last_mut().filter(|_| is_alternative) {
            Some(group) => drop(place_in(group, &phrase)),
            None => self.required.push(vec![phrase]),
        }
    }

    /// The number of a phrase, which is added if it is new.
    fn phrase(&mut self, patterns: &[Pattern]) -> usize {
        let numbers: Vec<_> = patterns.iter().map(|it| place_in(&mut self.patterns, it)).collect();
        self.beginning.resize(self.patterns.len(), Vec::new());
        let phrase = place_in(&mut self.phrases, &numbers);
        place_in(&mut self.beginning[numbers[0]], &phrase);
        phrase
    }
}

impl Token<'_> {
    fn is_or(&self) -> bool {
        !self.is_quoted && !self.is_prefix && self.text.eq_ignore_ascii_case("or")
    }

    /// Its words. `is_split` if each of them stands for itself.
    fn patterns(&self, analyzer: &mut Analyzer, is_split: bool) -> Vec<Pattern> {
        let mut words = Vec::new();
        let _is_within_limits = analyzer.words(self.text, &Meter::default(), &mut |word| {
            let terms = (word.term.to_owned(), word.bare_term.map(str::to_owned));
            words.push((terms, word.spelling.to_owned(), word.form));
            Ok(ControlFlow::Continue(()))
        });

        // In a text, the run of a last unit may go on. Then that unit only begins a word.
        let last = words.len().saturating_sub(1);
        let pattern = |(at, ((term, bare_term), spelling, form))| {
            let is_last = is_split || at == last;
            let is_unit = is_last && form == Form::Unit;
            let prefix = (is_unit || self.is_prefix && at == last).then_some(spelling);
            let bare_term = if prefix.is_none() { bare_term } else { None };
            (!is_last || form != Form::Tail).then_some(Pattern { term, bare_term, prefix, is_unit })
        };
        words.into_iter().enumerate().filter_map(pattern).collect()
    }
}

/// Cuts the text of a search. A quote that is not closed ends with the text.
fn tokens(mut rest: &str) -> impl Iterator<Item = Token<'_>> {
    let is_break = |c: char| c.is_whitespace() || BREAKS.contains(&c);
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches(is_break);
        if rest.is_empty() {
            return None;
        }
        let begins_word = |c: char| QUOTES.contains(&c) || c.is_alphanumeric();
        let excluded = rest.strip_prefix('-').filter(|after| after.starts_with(begins_word));
        rest = excluded.unwrap_or(rest);

        let quoted = rest.strip_prefix(QUOTES);
        let (text, after) = match quoted {
            Some(inside) => inside.split_once(QUOTES).unwrap_or((inside, "")),
            None => {
                let end = rest.find(|c| is_break(c) || QUOTES.contains(&c));
                rest.split_at(end.unwrap_or(rest.len()))
            }
        };
        rest = after;
        let is_prefix = text.ends_with('*') || after.starts_with('*');
        Some(Token {
            text,
            is_quoted: quoted.is_some(),
            is_excluded: excluded.is_some(),
            is_prefix,
        })
    })
}

/// The place of an item in a list, to which it is added if it is new.
fn place_in<T: Clone + PartialEq>(list: &mut Vec<T>, item: &T) -> usize {
    list.iter().position(|known| known == item).unwrap_or_else(|| {
        list.push(item.clone());
        list.len() - 1
    })
}
