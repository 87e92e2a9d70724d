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
    /// Whether the query fails when a lambda raises an exception.
    pub strict: bool,
    /// The values of names in all lambdas. Each must be used by one of them.
    pub parameters: Parameters,
}

#[doc(hidden)]
impl QuerySpec {
    /// Compiles the lambdas with the values of their parameters, and gives them the form in which
    /// they are sent.
    pub fn compile(
        &mut self,
        programs: &Programs,
        now: Timestamp,
    ) -> Result<ByPurpose<Option<Program>>> {
        if self.descending {
            self.sort.get_or_insert_with(Lambda::of_id);
        }
        let lambdas = [&mut self.filter, &mut self.sort, &mut self.select]
            .map(|lambda| lambda.as_mut().map(|it| (&mut it.text, &it.parameters)));
        compile(programs, lambdas, &self.parameters, now)
    }

    /// False if no lambda computes a text score.
    pub fn may_score(&self) -> bool {
        let lambdas = [&self.filter, &self.sort, &self.select].into_iter().flatten();
        lambdas.map(Lambda::text).any(search::may_score)
    }

    /// About how many bytes the values of the parameters have.
    pub fn parameter_bytes(&self) -> usize {
        let lambdas = [&self.filter, &self.sort, &self.select].into_iter().flatten();
        lambdas.map(|it| &it.parameters).chain([&self.parameters]).map(Parameters::size_bytes).sum()
    }
}
