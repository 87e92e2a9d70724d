//! A search index: what it has of a document, and how a query opens it.
//!
//! | the value of a document | the index has |
//! |---|---|
//! | is unknown or null, or is a text without words | nothing |
//! | is a text, or a vector of the right length | its terms (`postings`), or its code (`codes`) |
//! | raises, is a text of more than 1 MiB, or a vector that is wrong or zero | its id, as *unindexed* |
//!
//! Every search reads the unindexed documents, so it finds them, or raises, as a scan does.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use super::analysis::{self, Analyzer};
use super::postings::Terms;
use super::{Language, codes, metric};
use crate::codec::key::head;
use crate::codec::{ObjectRef, ValueRef};
use crate::query::eval::code::Code;
use crate::query::eval::exception::Eval;
use crate::query::eval::logic::Mode;
use crate::query::eval::object::Object;
use crate::query::index_lambda::Generation;
use crate::query::plan::field::{Field, Missing};
use crate::query::source::Direction;
use crate::query::{EvalError, Lambda, Meter, Program, eval, index_lambda};
use crate::types::{Error, FieldPath, IndexName, Limits, Result, Value};

/// The first byte of the key of an unindexed document.
pub(super) const UNINDEXED: u8 = 0;

/// What a search index has, and so which functions of `search` it serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchKind {
    /// The words of texts, for `matches`, `bm25` and `relevance` in this language.
    Text(Language),
    /// Vectors with this number of elements, for exact results of `cosine`, `dot` and `distance`.
    Vector(u32),
    /// The signs of such vectors, for approximate results with `candidates=N`.
    Signs(u32),
}

/// A search index, without its entries.
#[derive(Debug)]
pub struct SearchIndex {
    pub(in crate::query) name: IndexName,
    pub(in crate::query) kind: SearchKind,
    path: FieldPath,
    /// Returns the value of a document; `None` if its lambda is not valid.
    subject: Option<Program>,
    generation: Generation,
}

/// What an index has of one document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Indexed {
    Nothing,
    Unindexed,
    Terms(Terms),
    Code(Vec<u8>),
}

/// A function that is called with the key and the value of one entry after another.
pub type LookAtStored<'l> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>> + 'l;

/// A function that is called with some entries after others.
pub type LookAtSome<'l> = dyn FnMut(&[(&[u8], &[u8])]) -> Result<()> + 'l;

/// The entries of a search index at one moment, which any thread may read. Bounds are from the
/// first key, included, to the second, excluded.
pub trait StoredEntries: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Calls `look` with the entries within bounds, until it returns `Break`.
    fn visit(
        &self,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtStored<'_>,
    ) -> Result<()>;

    /// Calls `look` with all entries within bounds, in order and many at a time.
    fn visit_all(&self, bounds: (&[u8], &[u8]), look: &mut LookAtSome<'_>) -> Result<()>;

    /// Ascending keys that divide the entries into at most `parts` parts of similar size.
    fn divide(&self, parts: usize) -> Result<Vec<Vec<u8>>>;

    /// The error for an entry that has not the form that it should have.
    fn damaged(&self, key: &[u8]) -> Error;
}

/// A complete search index of a source.
#[derive(Clone)]
pub struct OpenIndex {
    pub index: Arc<SearchIndex>,
    pub entries: Arc<dyn StoredEntries>,
}

impl SearchKind {
    /// The version of the analysis of texts, which the definition of a text index names.
    pub const ANALYSIS: u32 = analysis::VERSION;

    /// Returns `text`, `vector` or `signs`.
    pub fn name(self) -> &'static str {
        match self {
            SearchKind::Text(_) => "text",
            SearchKind::Vector(_) => "vector",
            SearchKind::Signs(_) => "signs",
        }
    }

    /// A sentence with the command that creates such an index for the value of `subject`.
    pub(in crate::query) fn advice(self, subject: &Code, indexes: &[OpenIndex]) -> String {
        // Then the mistake is probably in the query, and the default name is taken.
        let mut others = indexes.iter().map(|open| &open.index);
        if let Some(other) = others.find(|it| it.kind.name() == self.name() && it.serves(subject)) {
            let SearchIndex { name, kind, .. } = &**other;
            return format!(
                "index {name} has {kind}, but the query needs {self}; change the query, or create \
                 such an index with another name"
            );
        }
        let Some(path) = path_read_by(subject) else {
            return format!("an index with {self} on a lambda with the same expression would help");
        };
        let argument = path.to_argument();
        let quote = if argument.starts_with('\'') { '`' } else { '\'' };
        format!("{quote}index create {argument} {self}{quote} would help")
    }
}

impl fmt::Display for SearchKind {
    /// Writes it as the shell reads it, such as `text=english` or `vector=384`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SearchKind::Text(language) => write!(f, "text={language}"),
            SearchKind::Vector(length) | SearchKind::Signs(length) => {
                write!(f, "{}={length}", self.name())
            }
        }
    }
}

impl SearchIndex {
    pub fn new(
        name: IndexName,
        path: FieldPath,
        kind: SearchKind,
        generation: Generation,
    ) -> SearchIndex {
        let subject = index_lambda::program(Lambda::of_path(&path).text());
        SearchIndex { name, kind, path, subject, generation }
    }

    pub fn name(&self) -> &IndexName {
        &self.name
    }

    pub fn kind(&self) -> SearchKind {
        self.kind
    }

    /// What it has of a document. That depends on nothing else, so all replicas agree.
    pub fn indexed(&self, document: ObjectRef<'_>) -> Indexed {
        let Some(subject) = &self.subject else { return Indexed::Unindexed };
        let meter = Meter::default().with_document_fuel(index_lambda::STEPS);
        let take = |value: Object<'_>| match self.kind {
            _ if matches!(value, Object::None) => Ok(Indexed::Nothing),
            SearchKind::Text(language) => Ok(terms(&value, language).unwrap_or(Indexed::Unindexed)),
            SearchKind::Vector(length) => Ok(code(&value, length, codes::exact)),
            SearchKind::Signs(length) => Ok(code(&value, length, codes::signs)),
        };
        let (lambda, document) = ((subject.code(), &[][..]), ValueRef::Object(document));
        if self.generation == Generation::Present {
            return eval::indexed(lambda, document, &meter, take).unwrap_or(Indexed::Unindexed);
        }
        match eval::evaluate(lambda, document, (&meter, Mode::Python), take) {
            Ok(indexed) => indexed,
            Err(EvalError::Raised(_)) => Indexed::Nothing,
            Err(_) => Indexed::Unindexed,
        }
    }

    /// Whether it has the value of `subject` for each document in which that is of any use.
    pub(super) fn serves(&self, subject: &Code) -> bool {
        match self.path.lambda() {
            Some(_) => self.subject.as_ref().is_some_and(|own| own.code() == subject),
            None => path_read_by(subject).is_some_and(|path| path == self.path),
        }
    }
}

impl Indexed {
    /// How many entries it counts as: one for each term, or one.
    pub fn entries(&self) -> u64 {
        match self {
            Indexed::Nothing => 0,
            Indexed::Terms(terms) => terms.each.len() as u64,
            Indexed::Unindexed | Indexed::Code(_) => 1,
        }
    }

    /// Its key and its value, if it is a single entry.
    pub fn entry(&self, id: &str) -> Option<(Vec<u8>, &[u8])> {
        let (first, value) = match self {
            Indexed::Nothing | Indexed::Terms(_) => return None,
            Indexed::Unindexed => (UNINDEXED, &[][..]),
            Indexed::Code(code) => (codes::CODE, &code[..]),
        };
        Some(([&[first], id.as_bytes()].concat(), value))
    }
}

impl OpenIndex {
    /// The index of this kind that has the values of `subject`.
    pub(in crate::query) fn find(
        indexes: &[OpenIndex],
        subject: &Code,
        kind: SearchKind,
    ) -> Option<OpenIndex> {
        indexes.iter().find(|open| open.index.kind == kind && open.index.serves(subject)).cloned()
    }

    /// How many documents are unindexed.
    pub fn unindexed(&self) -> Result<u64> {
        let mut count = 0;
        self.entries.visit_all((&[UNINDEXED], &[UNINDEXED + 1]), &mut |entries| {
            count += entries.len() as u64;
            Ok(())
        })?;
        Ok(count)
    }

    /// Calls `look` with the id of each unindexed document, in order.
    pub(in crate::query) fn visit_unindexed(
        &self,
        meter: &Meter,
        look: &mut dyn FnMut(&str) -> Result<()>,
    ) -> Result<()> {
        self.entries.visit((&[UNINDEXED], &[UNINDEXED + 1]), Direction::Ascending, &mut |key, _| {
            meter.entry()?;
            look(self.id(key, &key[1..])?).map(ControlFlow::Continue)
        })
    }

    /// Reads the id that the entry with this key has.
    pub(super) fn id<'i>(&self, key: &[u8], id: &'i [u8]) -> Result<&'i str> {
        std::str::from_utf8(id).map_err(|_| self.entries.damaged(key))
    }
}

impl fmt::Debug for OpenIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpenIndex").field(&self.index.name).finish()
    }
}

impl PartialEq for OpenIndex {
    fn eq(&self, other: &OpenIndex) -> bool {
        self.index.name == other.index.name
    }
}

impl Eq for OpenIndex {}

/// Checks a lambda, and returns it as the path of a search index. A default of `get` stays if it
/// has words or is a vector.
pub fn lambda_path(text: &str) -> Result<FieldPath> {
    let (path, program) = (index_lambda::path(text)?, Program::compile(text)?);
    let is_same =
        path.lambda().is_some() || path_read_by(program.with_constants().code()).is_some();
    Ok(if is_same { path } else { FieldPath::of_lambda(program.text()) })
}

/// The path that `subject` reads, if it has neither words nor a vector where that is missing.
fn path_read_by(subject: &Code) -> Option<FieldPath> {
    let Field { path, missing, .. } = Field::of(subject)?;
    let is_empty = match missing {
        Missing::Raises | Missing::Reads(Value::Null) => true,
        Missing::Reads(Value::String(text)) => text.is_empty(),
        Missing::Reads(Value::Array(items)) => items.is_empty(),
        Missing::Reads(_) | Missing::Unknown | Missing::Computed => false,
    };
    is_empty.then_some(path)
}

fn code(value: &Object<'_>, length: u32, make: fn(&[f64]) -> Option<Vec<u8>>) -> Indexed {
    let is_right = value.length() == Some(i128::from(length));
    let vector = is_right.then(|| metric::elements(value, &Meter::default()).ok()).flatten();
    vector.and_then(|vector| make(&vector)).map_or(Indexed::Unindexed, Indexed::Code)
}

fn terms(value: &Object<'_>, language: Language) -> Eval<Indexed> {
    // All writes of the shard wait for the analysis, so the size is known first.
    let meter = Meter::default();
    let mut bytes = 0;
    let measured = analysis::texts(value, &meter, &mut |text| {
        bytes += text.len().max(1);
        let is_long = bytes > Limits::INDEXED_TEXT_BYTES;
        Ok(if is_long { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    });
    if measured?.is_break() {
        return Ok(Indexed::Unindexed);
    }

    // Each term of each word: its first bytes as a number, its place in `all`, and its inflection.
    let (mut all, mut words) = (String::with_capacity(bytes), Vec::with_capacity(bytes / 4));
    let (mut analyzer, mut length) = (Analyzer::new(language), 0);
    let _all = analysis::texts(value, &meter, &mut |text| {
        analyzer.words(text, &meter, &mut |word| {
            length += 1;
            for term in word.terms() {
                let place = all.len()..all.len() + term.len();
                words.push((head(term.as_bytes()), place, term != word.spelling));
                all.push_str(term);
            }
            Ok(ControlFlow::Continue(()))
        })
    })?;
    if words.is_empty() {
        return Ok(Indexed::Nothing);
    }

    let term = |word: &(u64, std::ops::Range<usize>, bool)| &all[word.1.clone()];
    words.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| term(a).cmp(term(b))));
    let mut terms = Terms {
        text: String::with_capacity(all.len()),
        each: Vec::with_capacity(words.len()),
        length,
    };
    for same in words.chunk_by(|a, b| a.0 == b.0 && term(a) == term(b)) {
        terms.text.push_str(term(&same[0]));
        let is_inflected = same.iter().any(|word| word.2);
        terms.each.push((terms.text.len() as u32, same.len() as u32, is_inflected));
    }
    Ok(Indexed::Terms(terms))
}
