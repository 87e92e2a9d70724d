//! Brief queries, which run on the thread that has them.
//!
//! Looking up some documents by an index takes some microseconds. Running this on another thread
//! and waiting for it takes ten times as long. So a query whose plan expects to read few documents
//! first runs here, with a budget of about 50 µs and for one page of results. If that is not
//! enough, only this time is lost: the caller starts it again where it may take as long as it
//! needs.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use super::executor::{Execution, Found, count_within};
use super::skipped::Skipped;
use crate::query::plan::point;
use crate::query::{Asked, ByPurpose, Meter, Program, QuerySource};
use crate::types::{DocumentId, Error, Result, Value};

/// The most results.
const MAX_RESULTS: usize = 100;
/// The most bytes of results, unless the first one is larger.
const MAX_BYTES: usize = 256 << 10;

/// The longest text of a lambda. Compiling a longer one takes too long.
const MAX_TEXT_BYTES: usize = 1 << 10;
/// The most bytes of values, for the same reason.
const MAX_VALUE_BYTES: usize = 4 << 10;

/// A query that may be brief.
#[derive(Clone, Copy, Debug)]
pub struct Brief<'q> {
    pub asked: Asked<'q>,
    /// Only results after this key and id are returned.
    pub after: Option<(&'q Option<Value>, &'q DocumentId)>,
    pub deny_full_scan: bool,
    /// Whether only the number of documents is needed.
    pub is_count: bool,
    /// See [`Meter::skipping_errors`].
    pub skips_errors: bool,
}

/// The whole answer to a [`Brief`] query.
#[derive(Debug)]
pub struct BriefAnswer {
    /// The results, unless they were counted. They may share pages with their source.
    pub found: Vec<Found>,
    pub count: u64,
    pub skipped: Skipped,
}

impl<'q> Brief<'q> {
    /// The count of the documents that match `filter`, or of all.
    pub fn count(filter: Option<&'q Program>, deny_full_scan: bool) -> Brief<'q> {
        let asked = Asked { filter, ..Asked::default() };
        Brief { asked, after: None, deny_full_scan, is_count: true, skips_errors: false }
    }

    /// Whether lambdas with `value_bytes` bytes of values are short enough for a brief query.
    pub fn allows(texts: ByPurpose<Option<&str>>, value_bytes: usize) -> bool {
        let is_short = |text: &str| text.len() <= MAX_TEXT_BYTES;
        texts.into_iter().flatten().all(is_short) && value_bytes <= MAX_VALUE_BYTES
    }

    /// The answer, if it is ready within the budget.
    pub fn run<S: QuerySource>(&self, source: S) -> Option<Result<BriefAnswer>> {
        match self.answer(source) {
            // The budget is used up. Or it is another limit, which the query reaches again later.
            Err(Error::QueryLimit { .. }) => None,
            answer => answer.transpose(),
        }
    }

    fn answer<S: QuerySource>(&self, source: S) -> Result<Option<BriefAnswer>> {
        if self.deny_full_scan {
            self.asked.allowed(&source)?;
        }
        let meter = Meter::brief().skipping_errors(self.skips_errors);
        if self.is_count {
            let counted = count_within(&source, self.asked.filter, &meter)?;
            let (count, skipped) = (counted.count, counted.skipped);
            return Ok(Some(BriefAnswer { found: Vec::new(), count, skipped }));
        }

        let after = self.after.map(|(key, id)| (key.clone(), id.clone()));
        let ids = point::ids(&source, &self.asked)?;
        let mut execution = Execution::of(source, &self.asked).after(after).metered(meter);
        if let Some(ids) = ids {
            execution.begin_with(ids)?;
        }
        let page = execution.next_page(MAX_RESULTS, MAX_BYTES)?;
        let count = page.found.len() as u64;
        Ok(page.finished.then_some(BriefAnswer { found: page.found, count, skipped: page.skipped }))
    }
}
