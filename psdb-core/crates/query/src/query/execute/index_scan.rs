//! Reads the documents that a plan finds through indexes.
//!
//! Invariants:
//! 1. Every document comes once.
//! 2. Every id in an index belongs to a document that exists, since a source changes its indexes
//!    together with its documents.
//!
//! **See also:** `index_order_scan`, for results in the order of an index, and `index_only`, for
//! counts from the keys alone.

use std::ops::ControlFlow;

use crate::query::Meter;
use crate::query::plan::ranges::KeyRange;
use crate::query::plan::{Access, ChosenPlan, Plan};
use crate::query::search::text_reader::TextReader;
use crate::query::source::{Direction, Documents, Entry, QuerySource};
use crate::types::{DocumentId, Error, Result};

/// How many bytes an id takes in memory besides its text.
const ID_OVERHEAD: u64 = 40;

/// The ids of the documents that an access path finds, in ascending order, each once.
///
/// # Errors
///
/// [`crate::Error::Cancelled`], [`crate::Error::QueryLimit`] if the ids take too much memory, and
/// the errors of reading the source.
pub(crate) fn ids<S: QuerySource>(
    source: &S,
    access: &Access,
    meter: &Meter,
) -> Result<Vec<DocumentId>> {
    let mut ids = Vec::new();
    match access {
        Access::Nothing(_) => {}
        Access::Index(ranges) => {
            let mut take = |entry: Entry<'_>| {
                meter.entry()?;
                meter.hold(ID_OVERHEAD + entry.id.len() as u64)?;
                ids.push(DocumentId::from(entry.id));
                Ok(ControlFlow::Continue(()))
            };
            for range in &ranges.ranges {
                let ascending = Direction::Ascending;
                source.visit_entries(&ranges.name, range.bounds(), ascending, &mut take)?;
            }
        }
        Access::Words(words) => {
            TextReader::new(&words.index, meter).visit_ids(&words.query, &mut |id| {
                ids.push(DocumentId::from(id));
                meter.hold(ID_OVERHEAD + id.len() as u64)
            })?;
        }
        Access::Either(parts) => {
            for part in parts {
                ids.append(&mut self::ids(source, part, meter)?);
            }
        }
        Access::Both(parts) => {
            // Begin with the first access, and remove the ids that another one does not have.
            let mut parts = parts.iter();
            if let Some(first) = parts.next() {
                ids = self::ids(source, first, meter)?;
            }
            for part in parts {
                let other = self::ids(source, part, meter)?;
                ids.retain(|id| other.binary_search(id).is_ok());
            }
            return Ok(ids);
        }
    }
    sort_ids(&mut ids);
    Ok(ids)
}

/// Sorts ids and removes duplicates.
pub(crate) fn sort_ids(ids: &mut Vec<DocumentId>) {
    // The entries of one value are in `_id` order already.
    if !ids.is_sorted() {
        ids.sort_unstable();
    }
    ids.dedup();
}

/// The documents of a plan. Their order is not defined.
///
/// # Errors
///
/// The same as [`ids`].
pub(crate) fn documents<'a, S: QuerySource>(
    source: &'a S,
    chosen: &'a ChosenPlan,
    meter: &Meter,
) -> Result<Documents<'a>> {
    if let Some(ids) = &chosen.known_ids {
        let found = ids.iter().filter_map(|id| source.document(id.as_str()).transpose());
        return Ok(Box::new(found));
    }

    let fetched =
        |id: Result<DocumentId>| id.and_then(|id| source.document(id.as_str())).transpose();
    Ok(match &chosen.plan {
        Plan::Find(Access::Index(ranges)) | Plan::InOrder { ranges, .. } if !ranges.may_repeat => {
            let of_range = |range: &KeyRange| source.index_ids(&ranges.name, range.bounds());
            Box::new(ranges.ranges.iter().flat_map(of_range).filter_map(fetched))
        }
        Plan::Find(access) => match ids(source, access, meter) {
            // There are too many ids to keep in memory. A scan has their documents too.
            Err(Error::QueryLimit { .. }) if meter.may_scan() => {
                meter.set_kept(0);
                source.documents(None)
            }
            ids => Box::new(ids?.into_iter().map(Ok).filter_map(fetched)),
        },
        // A plan in index order never has ranges of array elements. If it had, a scan would still
        // be correct.
        Plan::Scan | Plan::InOrder { .. } => source.documents(None),
    })
}
