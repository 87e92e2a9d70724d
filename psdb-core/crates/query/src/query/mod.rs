//! The query language: Python lambdas that are parsed, compiled, planned, and run on encoded
//! documents.
//!
//! ```text
//! text -> lexer -> parser -> ast -> compiler -> code -> eval    a value, or an exception
//!                             |                  |
//!                          printer            planner -> plan -> executor over a source
//!                          expr (built by hand)
//! ```
//! `program_cache` and `template` do these steps once for all values of a lambda's parameters.
//!
//! A lambda returns exactly what CPython 3.11 returns, or the query is refused with a column and a
//! hint. Where CPython raises for a missing field or a `None`, the value is unknown. Any other
//! exception ends the request (`eval::logic`). `docs/query-language.md` lists the differences.
//!
//! Invariants:
//! 1. No text and no document makes this code panic, run without end, or use all memory (`limits`).
//! 2. A plan yields every document on which the filter is true or raises.
//! 3. Lambdas use no clock and no randomness, and this module knows nothing about storage.
//!
//! **See also:** `client`, which merges the results of several shards.

mod bindings;
mod eval;
mod execute;
mod explain;
pub mod expr;
pub mod index_lambda;
mod lambda;
mod limits;
mod patch;
mod pending;
pub mod pipeline;
mod plan;
mod predicate;
mod program;
mod program_cache;
pub mod search;
mod source;
mod spec;
pub mod spill;
mod syntax;
mod template;
#[cfg(test)]
mod tests;
pub mod time_field;
pub mod words;

pub use bindings::{Arguments, BoundPrograms, ByPurpose, Purpose};
pub use execute::aggregate::Aggregate;
pub use execute::aggregate::size as value_size;
pub use execute::executor::id_of;
pub use explain::plan_tree::PlanTree;
pub use lambda::LAMBDA_MARK;
pub use lambda::{Lambda, lambda};
pub use patch::{
    check_names, check_replacement, computed_fields, is_operator_or_path, is_update_operator,
};
pub use pending::PendingDocuments;
pub use predicate::{Predicate, Verdict};

pub use crate::types::PyError;
pub use bindings::Bindings;
pub use eval::exception::EvalError;
pub use eval::meter::Meter;
pub use execute::aggregate::Sum;
pub use execute::brief::{Brief, BriefAnswer};
pub use execute::executor::{Counted, Execution, Found, Results, count, count_within};
pub use execute::selection::{Among, candidates};
pub use execute::skipped::Skipped;
pub use explain::{Asked, analyze_spilling, explain};
pub use lambda::Parameters;
pub use program::Program;
pub use program_cache::Programs;
pub use source::{
    Direction, Documents, Entry, Estimate, Ids, LookAtDocuments, LookAtEntry, Part, QuerySource,
    SourceIndex,
};
pub use spec::{QuerySpec, compile_query, query_may_score, query_parameter_bytes};
