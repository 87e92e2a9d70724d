//! `QuerySpec`: the one description of a query. Every front end makes one, and the client runs it.
//!
//! **See also:** `protocol::Query` is the part that a shard gets, and [`Asked`](super::Asked) has
//! the compiled lambdas.

use super::bindings::{ByPurpose, compile};
use super::{Lambda, Parameters, Program, Programs, search};
use crate::types::{Result, Timestamp};

/// Which documents a query returns, in which order and in which form. The default is all documents
/// in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuerySpec {
    /// The lambda that selects documents.
    pub filter: Option<Lambda>,
    /// The lambda that computes the key to sort by.
    pub sort: Option<Lambda>,
    /// Whether the largest key comes first. Without `sort`, the key is `_id`.
    pub descending: bool,
    /// The number of results at the beginning that are left out.
    pub skip: u64,
    /// The largest number of results.
    pub limit: Option<u64>,
    /// The lambda whose value is returned instead of each document.
    pub select: Option<Lambda>,
    /// Whether a missing field raises, as in Python, instead of being unknown.
    pub strict: bool,
    /// The values of names in all lambdas. Each must be used by one of them.
    pub parameters: Parameters,
}

/// Compiles the lambdas with the values of their parameters, and gives them the form in which
/// they are sent.
pub fn compile_query(
    spec: &mut QuerySpec,
    programs: &Programs,
    now: Timestamp,
) -> Result<ByPurpose<Option<Program>>> {
    if spec.descending {
        spec.sort.get_or_insert_with(Lambda::of_id);
    }
    let lambdas = [&mut spec.filter, &mut spec.sort, &mut spec.select]
        .map(|lambda| lambda.as_mut().map(|it| (&mut it.text, &it.parameters)));
    compile(programs, lambdas, &spec.parameters, now)
}

/// False if no lambda computes a text score.
pub fn query_may_score(spec: &QuerySpec) -> bool {
    let lambdas = [&spec.filter, &spec.sort, &spec.select].into_iter().flatten();
    lambdas.map(Lambda::text).any(search::may_score)
}

/// About how many bytes the values of the parameters have.
pub fn query_parameter_bytes(spec: &QuerySpec) -> usize {
    let lambdas = [&spec.filter, &spec.sort, &spec.select].into_iter().flatten();
    lambdas.map(|it| &it.parameters).chain([&spec.parameters]).map(Parameters::size_bytes).sum()
}
