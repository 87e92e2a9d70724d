//! The length that a vector has to have, which only an index can tell.
//!
//! | a vector of another length than its index | is |
//! |---|---|
//! | in the query | refused |
//! | in a document | unknown, whatever the plan |
//!
//! Without an index either of the two may be the wrong one, so the function raises.

use std::sync::Arc;

use super::{SearchIndex, SearchKind};
use crate::query::eval::code::Code;
use crate::query::eval::search::{Function, SearchCall, Vector};
use crate::query::source::QuerySource;
use crate::types::{Error, Result};

/// The indexes of vectors and of signs that a source has, each with its length.
#[derive(Clone, Debug)]
pub struct VectorLengths(Arc<[(Arc<SearchIndex>, usize)]>);

impl VectorLengths {
    /// `None` if there is no such index among these.
    pub fn among(indexes: impl Iterator<Item = Arc<SearchIndex>>) -> Option<VectorLengths> {
        let with_length = |index: Arc<SearchIndex>| match index.kind {
            SearchKind::Vector(length) | SearchKind::Signs(length) => {
                Some((index, length as usize))
            }
            SearchKind::Text(_) => None,
        };
        let found: Vec<_> = indexes.filter_map(with_length).collect();
        (!found.is_empty()).then(|| VectorLengths(found.into()))
    }

    /// Those of the indexes that `source` has built.
    pub(in crate::query) fn of(source: &impl QuerySource) -> Result<Option<VectorLengths>> {
        Ok(VectorLengths::among(source.search_indexes()?.into_iter().map(|open| open.index)))
    }

    /// Whether an index says that the vectors of `subject` have this length.
    pub(in crate::query) fn has(&self, subject: &Code, length: usize) -> bool {
        self.0.iter().any(|(index, own)| *own == length && index.serves(subject))
    }

    /// Refuses a lambda that compares indexed vectors with one of another length.
    pub(in crate::query) fn check(&self, lambda: &Code) -> Result<()> {
        let mut refusal = None;
        lambda.visit_all(&mut |code| {
            if let Code::Search(call) = code
                && let SearchCall { subject, function } = &**call
                && let Function::Similarity { other: Vector::Constant(vector), .. } = function
                && !self.has(subject, vector.len())
                && let Some((index, length)) = self.0.iter().find(|it| it.0.serves(subject))
            {
                refusal = Some(format!(
                    "the vector of the query has {} elements, but those of the index '{}' have \
                     {length}",
                    vector.len(),
                    index.name
                ));
            }
        });
        refusal.map_or(Ok(()), |reason| Err(Error::InvalidRequest { reason }))
    }
}
