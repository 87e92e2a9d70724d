//! The analysis: it cuts a text into words, and gives each the *term* under which it is found.
//!
//! ```text
//! "Cafés in 北京市"  ─►  cafe   in   北京  京市  市
//! ```
//! A word is a run of letters and digits, with their marks. Its term is its stem after NFKC and
//! case folding, without accents. In scripts without spaces, each character with its marks is a
//! *unit*, and a word is a unit with the next one (a bigram). The last unit of a run stands alone,
//! so every unit begins a word.
//!
//! Stemmers need accents, but people often write without them. So a word also has the stem that it
//! would have without accents, its *bare term*. Two words match if they share a term.
//!
//! Invariant: the terms of a text are a part of the format, with the number [`VERSION`]. The
//! classes of characters are those of Unicode 14, and Unicode never changes the normal form of a
//! character that exists.

use std::ops::{ControlFlow, Range};

use unicode_normalization::UnicodeNormalization as _;

use super::Language;
use super::characters::{Class, fold, without_accents};
use crate::codec::{RESERVED_FIELDS, ValueRef};
use crate::query::Meter;
use crate::query::eval::exception::{Eval, type_error};
use crate::query::eval::object::Object;

/// The version of the analysis, which the definition of a text index names.
pub(super) const VERSION: u32 = 1;

/// A longer term is cut.
const TERM_BYTES: usize = 64;
/// Only this much of a word is read.
const WORD_BYTES: usize = 256;
/// The bytes that count as one step. A lambda can read the longest text four times.
const BYTES_PER_STEP: usize = 8;
/// How many bytes are charged at once.
const CHARGED_BYTES: usize = 512;

/// Whether to read on.
pub(in crate::query) type Flow = Eval<ControlFlow<()>>;

/// One word of a text.
pub(in crate::query) struct Word<'w> {
    pub(super) term: &'w str,
    /// Its bare term, if that is another one.
    pub(super) bare_term: Option<&'w str>,
    /// As the term, but not stemmed.
    pub(super) spelling: &'w str,
    /// Its place in the text.
    pub(super) bytes: Range<usize>,
    pub(super) form: Form,
}

impl<'w> Word<'w> {
    /// The one or two different terms under which it is found.
    pub(in crate::query) fn terms(&self) -> impl Iterator<Item = &'w str> + use<'w> {
        std::iter::once(self.term).chain(self.bare_term)
    }

    fn unstemmed(term: &'w str, bytes: Range<usize>, form: Form) -> Word<'w> {
        Word { term, bare_term: None, spelling: term, bytes, form }
    }
}

/// How a word was cut from its text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// It is of a script with spaces.
    Spaced,
    /// Two units. The second begins at this byte.
    Bigram(usize),
    /// The last unit of a run, which the bigram before it has too.
    Tail,
    /// A run of one unit.
    Unit,
}

/// Analyses texts of one language. It has the buffers for that.
pub(in crate::query) struct Analyzer {
    language: Language,
    folded: String,
    term: String,
    bare_term: String,
    spelling: String,
    /// The last unit, and where it begins, while its run goes on.
    unit: (String, Option<usize>),
}

impl Analyzer {
    pub(in crate::query) fn new(language: Language) -> Analyzer {
        let [folded, term, bare_term, spelling, unit] = Default::default();
        Analyzer { language, folded, term, bare_term, spelling, unit: (unit, None) }
    }

    /// Calls `visit` with each word of a text, until it returns `Break`.
    pub(in crate::query) fn words(
        &mut self,
        text: &str,
        meter: &Meter,
        visit: &mut dyn FnMut(&Word<'_>) -> Flow,
    ) -> Flow {
        self.unit.1 = None;
        let mut charged = 0;
        // The word or unit that is being read, and where it begins.
        let mut open: Option<(Class, usize)> = None;
        for (at, c) in text.char_indices().chain([(text.len(), ' ')]) {
            if at >= charged {
                let bytes = CHARGED_BYTES.min(text.len() + 1 - at);
                meter.charge(bytes.div_ceil(BYTES_PER_STEP) as u64)?;
                charged = at + bytes;
            }
            let class = Class::of(c);
            let flow = match (open, class) {
                (_, Class::Mark)
                | (Some((Class::Letter, _)), Class::Letter)
                | (Some((Class::Raised, _)), Class::Raised) => continue,
                (Some((Class::Letter | Class::Raised, start)), _) => {
                    self.word(&text[start..at], start..at, visit)?
                }
                (Some((Class::Fraction, start)), _) => self.fraction(text, start..at, visit)?,
                (Some((_, start)), _) => {
                    self.unit(text, start..at, class != Class::Unspaced, visit)?
                }
                (None, _) => ControlFlow::Continue(()),
            };
            if flow.is_break() {
                return Ok(flow);
            }
            open = (class != Class::Separator).then_some((class, at));
        }
        Ok(ControlFlow::Continue(()))
    }

    /// `½` has the words of `1/2`.
    fn fraction(
        &mut self,
        text: &str,
        bytes: Range<usize>,
        visit: &mut dyn FnMut(&Word<'_>) -> Flow,
    ) -> Flow {
        let written: String = cut(&text[bytes.clone()], WORD_BYTES).nfkc().collect();
        for number in written.split('\u{2044}') {
            if self.word(number, bytes.clone(), visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn word(
        &mut self,
        word: &str,
        bytes: Range<usize>,
        visit: &mut dyn FnMut(&Word<'_>) -> Flow,
    ) -> Flow {
        fold(cut(word, WORD_BYTES), self.language, &mut self.folded);
        without_accents(&self.folded, &mut self.spelling);
        // The rules of English know no accents, so `résumé` would get another stem than `resume`.
        let word = if self.language == Language::ENGLISH { &self.spelling } else { &self.folded };
        self.language.stem(word, |stem| without_accents(stem, &mut self.term));

        let spelling = cut(&self.spelling, TERM_BYTES);
        if spelling.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        let term = term_of(&self.term, spelling);
        let mut bare_term = None;
        if *word != self.spelling {
            self.language.stem(&self.spelling, |stem| without_accents(stem, &mut self.bare_term));
            bare_term = Some(term_of(&self.bare_term, spelling)).filter(|bare| *bare != term);
        }
        visit(&Word { term, bare_term, spelling, bytes, form: Form::Spaced })
    }

    fn unit(
        &mut self,
        text: &str,
        bytes: Range<usize>,
        is_last: bool,
        visit: &mut dyn FnMut(&Word<'_>) -> Flow,
    ) -> Flow {
        fold(cut(&text[bytes.clone()], WORD_BYTES), self.language, &mut self.folded);
        let (before, start) = &mut self.unit;
        let mut form = Form::Unit;
        if let Some(start) = start.take() {
            before.push_str(&self.folded);
            let (term, second) = (cut(before, TERM_BYTES), Form::Bigram(bytes.start));
            let bigram = Word::unstemmed(term, start..bytes.end, second);
            if visit(&bigram)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            form = Form::Tail;
        }

        if is_last {
            let term = cut(&self.folded, TERM_BYTES);
            return visit(&Word::unstemmed(term, bytes, form));
        }
        before.clone_from(&self.folded);
        *start = Some(bytes.start);
        Ok(ControlFlow::Continue(()))
    }
}

/// A stemmer may leave nothing of a word.
fn term_of<'w>(stem: &'w str, spelling: &'w str) -> &'w str {
    if stem.is_empty() { spelling } else { cut(stem, TERM_BYTES) }
}

fn cut(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Calls `visit` with the strings and integers in a value, until it returns `Break`. The fields
/// that PSDB adds to a document are left out.
pub(in crate::query) fn texts(
    value: &Object<'_>,
    meter: &Meter,
    visit: &mut dyn FnMut(&str) -> Flow,
) -> Flow {
    let mut each = |values: &mut dyn Iterator<Item = Object<'_>>| {
        for value in values {
            if texts(&value, meter, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    };
    let is_own = |name: &str| name == "_id" || RESERVED_FIELDS.contains(&name);

    match value {
        Object::Str(text) => visit(text),
        Object::Int(number) => visit(&number.to_string()),
        Object::None | Object::Bool(_) | Object::Float(_) => {
            meter.step().map(ControlFlow::Continue)
        }
        Object::List(items) | Object::Tuple(items) => {
            meter.step()?;
            each(&mut items.iter().cloned())
        }
        Object::Array(array) => {
            // A vector has no words, and costs little.
            meter.charge(1 + array.len() as u64 / 8)?;
            each(&mut array.iter().filter(|it| !matches!(it, ValueRef::Float(_))).map(Object::of))
        }
        Object::Fields(fields) => {
            meter.step()?;
            each(&mut fields.iter().filter(|(name, _)| !is_own(name)).map(|it| Object::of(it.1)))
        }
        Object::Dict(dict) => {
            meter.step()?;
            let entries = dict.entries().iter();
            let kept = entries.filter(|(key, _)| !matches!(key, Object::Str(it) if is_own(it)));
            each(&mut kept.map(|(_, value)| value.clone()))
        }
        other => Err(type_error(format!(
            "a text to search must be a str, a list or a dict, not {}",
            other.type_name()
        ))),
    }
}
