//! Point lookups: a filter that only compares one indexed field with a value.
//!
//! It is the most frequent query, and planning it takes longer than running it. But it has only one
//! access path, whose entries the planner reads for its estimate anyway. So its ids are read here,
//! without conditions, ranges and candidates.
//!
//! Invariant: there are ids only if the planner would choose an index, which finds the same ones.

use super::access_paths::usable;
use super::planner::is_index_cheaper;
use super::spans::{after, whole_key};
use crate::query::execute::index_scan::sort_ids;
use crate::query::{Asked, QuerySource, SourceIndex, index_lambda};
use crate::types::{DocumentId, Result};

/// The ids of all documents that a point lookup has to read, in ascending order. Returns `None` for
/// other queries, and if the value has many documents.
///
/// # Errors
///
/// The errors of counting in the source.
pub(crate) fn ids<S: QuerySource>(
    source: &S,
    asked: &Asked<'_>,
) -> Result<Option<Vec<DocumentId>>> {
    let filter = asked.filter.filter(|_| asked.order.is_none() && !asked.strict);
    let Some((path, value)) = filter.and_then(|filter| filter.equality()) else { return Ok(None) };

    let (indexes, key) = (source.indexes(), whole_key(value));
    let has_key = |index: &&SourceIndex| {
        let has_all = !(index.cut && index_lambda::may_raise(path));
        index.fields.paths() == std::slice::from_ref(path)
            && key.len() <= index.fields.cut()
            && has_all
    };
    let Some(index) = usable(&indexes).find(has_key) else { return Ok(None) };

    let found = source.estimate_entries(&index.name, (&key, &after(key.clone())))?;
    let mut ids =
        found.ids.filter(|_| is_index_cheaper(found.entries, asked.limit, source.count()));
    ids.iter_mut().for_each(sort_ids);
    Ok(ids)
}
