//! Search by words and by vectors: what the module `search` of lambdas computes, and its indexes.
//!
//! ```text
//! text   ─ analysis ─► words ─ matcher ─► matches, spans, frequencies ─ bm25 ─► score
//!                        └─► postings ─ text_reader ───► the best candidates first
//! vector ─ metric ─► cosine, dot, distance
//!                        └─► codes ──── vector_reader ─► the best candidates first
//! ```
//! Invariant: an index only says which documents cannot match, or cannot be among the first. The
//! lambdas compute every result from its document. Only `candidates=N` changes an answer.
//!
//! **See also:** `eval::search` for the functions, `plan::ranking` for the sorts that indexes
//! serve, and `docs/decisions/0054-search-indexes-give-bounds.md`.

pub(super) mod analysis;
pub(super) mod best;
pub(super) mod bm25;
mod characters;
mod checksum;
mod codes;
mod field;
pub(super) mod index;
mod language;
pub(super) mod matcher;
pub(super) mod metric;
#[doc(hidden)]
pub mod postings;
mod stems;
#[cfg(test)]
mod tests;
pub(super) mod text_query;
pub(super) mod text_reader;
pub(super) mod vector_reader;

pub use bm25::{ScoredWords, TextCounts};
pub use checksum::Checksum;
pub use field::SearchField;
pub use index::{
    Indexed, LookAtSome, LookAtStored, OpenIndex, SearchIndex, SearchKind, StoredEntries,
    lambda_path,
};
pub use language::Language;
pub use metric::Metric;

use super::syntax::bind::{Room, bind};
use super::syntax::parser;
use super::syntax::slots::Slots;
use super::{Bindings, BoundPrograms, Programs, Purpose};
use crate::types::{Error, Value};

/// The name of the module in lambdas.
pub(super) const MODULE: &str = "search";

/// The functions of the module.
pub(super) const FUNCTIONS: [&str; 8] = [
    "search.matches",
    "search.bm25",
    "search.relevance",
    "search.spans",
    "search.words",
    "search.cosine",
    "search.dot",
    "search.distance",
];

/// Whether a lambda names the module, which nodes below level 5 do not have. A parameter with the
/// same name is for the caller to rule out.
#[doc(hidden)]
pub fn is_used_by(lambda: &str) -> bool {
    let Some(Ok((parameter, body))) = lambda.contains(MODULE).then(|| parser::parse(lambda)) else {
        return false;
    };
    let module = |name: &str| (name == MODULE).then_some(&Value::Null);
    bind(&parameter, body, (&module, &Slots::default()), Room::Values)
        .is_ok_and(|(_, used)| !used.is_empty())
}

/// Whether a filter, or a lambda without parameters, names a language that only builds with the
/// feature `stemmers` may have.
#[doc(hidden)]
pub fn lacks_stemmer(lambda: &str, bindings: &Bindings) -> bool {
    if cfg!(feature = "stemmers") || !lambda.contains(MODULE) {
        return false;
    }
    let programs = BoundPrograms::new(&Programs::default(), bindings.clone());
    matches!(
        programs.compile(Purpose::Filter, lambda),
        Err(Error::InvalidQuery { message, .. }) if message.ends_with(language::NEEDS_STEMMERS)
    )
}

/// False if a lambda certainly computes no score, and so needs no statistics.
#[doc(hidden)]
pub fn may_score(lambda: &str) -> bool {
    lambda.contains(MODULE) && (lambda.contains("bm25") || lambda.contains("relevance"))
}
