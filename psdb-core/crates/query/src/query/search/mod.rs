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
//! serve, and `docs/internals/decisions/0054-search-indexes-give-bounds.md`.

pub(super) mod analysis;
pub(super) mod best;
pub(super) mod bm25;
mod characters;
mod checksum;
mod codes;
mod field;
pub(super) mod index;
mod language;
pub(super) mod lengths;
pub(super) mod matcher;
pub(super) mod metric;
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
pub use lengths::VectorLengths;
pub use metric::Metric;

use super::syntax::bind::{Room, bind};
use super::syntax::parser;
use super::syntax::slots::Slots;
use super::{Bindings, BoundPrograms, Programs, Purpose};
use crate::types::Value;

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
pub fn is_used_by(lambda: &str) -> bool {
    let Some(Ok((parameter, body))) = lambda.contains(MODULE).then(|| parser::parse(lambda)) else {
        return false;
    };
    let module = |name: &str| (name == MODULE).then_some(&Value::Null);
    bind(&parameter, body, (&module, &Slots::default()), Room::Values)
        .is_ok_and(|(_, used)| !used.is_empty())
}

/// Why a build without the feature `stemmers` refuses some data.
pub const NO_STEMMERS: &str =
    "it needs the feature `stemmers` of psdb-core, which this build lacks";

/// Whether this build lacks the feature `stemmers`, and cannot compile a filter that searches. A
/// build with the feature may be able to. Any lambda without parameters counts as a filter.
pub fn lacks_stemmer(lambda: &str, bindings: &Bindings) -> bool {
    if cfg!(feature = "stemmers") || !bindings.filter_searches(lambda) {
        return false;
    }
    let programs = BoundPrograms::new(&Programs::default(), bindings.clone());
    programs.compile(Purpose::Filter, lambda).is_err()
}

/// False if a lambda certainly computes no score, and so needs no statistics.
pub fn may_score(lambda: &str) -> bool {
    lambda.contains(MODULE) && (lambda.contains("bm25") || lambda.contains("relevance"))
}
