//! Decides whether a query may run on a database that denies full scans.
//!
//! The query is refused unless an index reduces the documents that it reads. It does not matter
//! whether the planner finds a scan cheaper than that index: otherwise a query that ran yesterday
//! could be refused today, because the documents have changed. A query without any lambda reads
//! everything on purpose, and is never refused. A strict query needs every document, and is
//! refused.
//!
//! **See also:** `metadata`, which has the policy of each database, and `worker`, which applies it.

use crate::query::plan::planner::has_narrowing_index;
use crate::query::source::QuerySource;
use crate::query::{Asked, explain};
use crate::types::{Error, Result, Value};

/// The advice if the plan has no better one.
const ADVICE: &str = "compare a field that has an index with a constant, or create one with 'index \
                      create FIELD'";

impl Asked<'_> {
    /// Returns an error if the query would read every document of `source`, unless it has no
    /// lambda.
    ///
    /// # Errors
    ///
    /// [`Error::FullScanDenied`] with advice, and the errors of counting in the source.
    pub fn allowed<S: QuerySource>(&self, source: &S) -> Result<()> {
        if self.filter.is_none() && self.order.is_none() && self.select.is_none() {
            return Ok(());
        }
        if has_narrowing_index(source, self.plan_request())? {
            return Ok(());
        }

        let tree = explain(source, self)?;
        let advice = match tree.find("scan").and_then(|scan| scan.get("advice")) {
            Some(Value::String(advice)) => advice.clone(),
            _ => ADVICE.to_owned(),
        };
        Err(Error::FullScanDenied { advice })
    }
}

#[cfg(test)]
mod tests {
    //! Proves that queries with a full scan are refused, and no others.

    use crate::query::execute::executor::tests::Memory;
    use crate::query::{Asked, Program};
    use crate::types::{Error, Result};

    #[test]
    fn scans_are_refused_and_nothing_else() {
        let source = Memory::new(&["\"age\": 3".to_owned()], Some("age"));
        let filtered = |filter: &str| {
            let filter = Program::compile(filter).expect("a lambda of the language");
            Asked { filter: Some(&filter), ..Asked::default() }.allowed(&source)
        };
        let denied = |result: Result<()>| matches!(result, Err(Error::FullScanDenied { .. }));
        assert_eq!(filtered("lambda d: d['age'] == 3 and d['name']"), Ok(()));
        assert!(denied(filtered("lambda d: d['name'] == 'Ada'")));
        assert_eq!(Asked::default().allowed(&source), Ok(()));
        let key = Program::compile("lambda d: d['name']").expect("a lambda of the language");
        let sorted = Asked { order: Some((&key, false)), ..Asked::default() };
        assert!(denied(sorted.allowed(&source)));
    }
}
