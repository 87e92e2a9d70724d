//! The ids of the documents that a plan finds through indexes, in `_id` order, read when they are
//! needed.
//!
//! ```text
//! d["role"] == "Dev"      "Dev" a, "Dev" b, "Dev" c ...   in order already: read in batches
//! d["age"] > 30           31 k, 31 p, 32 b, 33 a ...      all ids are read and sorted first
//! ```
//! So a query for the first documents of one value, or for one page of them, reads only the entries
//! that it needs.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::index_scan::ids;
use crate::query::Meter;
use crate::query::plan::Access;
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::plan::spans::after;
use crate::query::source::{Direction, QuerySource};
use crate::types::{DocumentId, Result};

/// How many ids are read in one batch.
const IDS_PER_READ: usize = 64;

/// The ids that are still to be returned.
pub(crate) struct IdStream {
    /// The next ids.
    ready: VecDeque<DocumentId>,
    /// The entries after them that have not been read yet, if all have one value.
    unread: Option<OneValue>,
}

/// Entries of one value that have not been read yet.
struct OneValue {
    ranges: Arc<IndexRanges>,
    /// The remaining part of their only range.
    range: KeyRange,
    /// How many bytes of a key the value takes; the id follows.
    value_bytes: usize,
}

impl OneValue {
    /// The entries of an access path, if all have one value.
    fn of(access: &Access) -> Option<OneValue> {
        let Access::Index(ranges) = access else { return None };
        let [range] = &ranges.ranges[..] else { return None };
        let (value_bytes, cut) = ranges.fields.values_end(&range.low)?;
        let is_one =
            !cut && value_bytes == range.low.len() && after(range.low.clone()) == range.high;
        is_one.then(|| OneValue { ranges: ranges.clone(), range: range.clone(), value_bytes })
    }

    /// Removes the entries up to that of `id`, included.
    fn skip_past(&mut self, id: &DocumentId) {
        let low = &mut self.range.low;
        low.truncate(self.value_bytes);
        low.extend_from_slice(id.as_str().as_bytes());
        low.push(0);
    }
}

impl IdStream {
    /// The ids of the documents that `access` finds, after the id `last`. `known_ids` has all of
    /// them in order, if the planner has found them already.
    ///
    /// # Errors
    ///
    /// The same as [`ids`].
    pub(crate) fn new<S: QuerySource>(
        source: &S,
        access: &Access,
        known_ids: Option<Vec<DocumentId>>,
        last: Option<&DocumentId>,
        meter: &Meter,
    ) -> Result<IdStream> {
        // The entries of one value are in `_id` order, so they can be read later.
        if known_ids.is_none()
            && let Some(mut unread) = OneValue::of(access)
        {
            if let Some(last) = last {
                unread.skip_past(last);
            }
            return Ok(IdStream { ready: VecDeque::new(), unread: Some(unread) });
        }

        // Other entries must be read and sorted first.
        Ok(IdStream::of_all(known_ids.map_or_else(|| ids(source, access, meter), Ok)?, last))
    }

    /// Those of the ascending `ids` that come after `last`.
    pub(crate) fn of_all(ids: Vec<DocumentId>, last: Option<&DocumentId>) -> IdStream {
        let mut ready = VecDeque::from(ids);
        if let Some(last) = last {
            ready.drain(..ready.partition_point(|id| id <= last));
        }
        IdStream { ready, unread: None }
    }

    /// The ids in `range`, whose entries all have one value. The value takes `value_bytes` bytes of
    /// their keys, and the id follows.
    pub(crate) fn of_value(
        ranges: Arc<IndexRanges>,
        range: KeyRange,
        value_bytes: usize,
    ) -> IdStream {
        let unread = Some(OneValue { ranges, range, value_bytes });
        IdStream { ready: VecDeque::new(), unread }
    }

    /// How many ids are in memory.
    pub(crate) fn len(&self) -> usize {
        self.ready.len()
    }

    /// The next ids that are in memory, `count` at most.
    pub(crate) fn first(&self, count: usize) -> Vec<&str> {
        self.ready.iter().take(count).map(DocumentId::as_str).collect()
    }

    /// The next id.
    ///
    /// # Errors
    ///
    /// The same as [`ids`].
    pub(crate) fn next<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<Option<DocumentId>> {
        self.refill(source, meter)?;
        Ok(self.ready.pop_front())
    }

    /// The next id, which stays in the stream.
    ///
    /// # Errors
    ///
    /// The same as [`ids`].
    pub(crate) fn peek<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<Option<&DocumentId>> {
        self.refill(source, meter)?;
        Ok(self.ready.front())
    }

    /// Whether all ids have been returned.
    ///
    /// # Errors
    ///
    /// The same as [`ids`].
    pub(crate) fn is_finished<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<bool> {
        self.refill(source, meter)?;
        Ok(self.ready.is_empty())
    }

    /// Reads the next batch if no id is ready.
    fn refill<S: QuerySource>(&mut self, source: &S, meter: &Meter) -> Result<()> {
        if !self.ready.is_empty() {
            return Ok(());
        }
        let Some(mut unread) = self.unread.take() else { return Ok(()) };

        let name = &unread.ranges.name;
        let bounds = unread.range.bounds();
        source.visit_entries(name, bounds, Direction::Ascending, &mut |entry| {
            meter.entry()?;
            self.ready.push_back(DocumentId::from(entry.id));
            let is_enough = self.ready.len() == IDS_PER_READ;
            Ok(if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;

        // A full batch: there may be more entries after it.
        if self.ready.len() == IDS_PER_READ
            && let Some(last) = self.ready.back()
        {
            unread.skip_past(last);
            self.unread = Some(unread);
        }
        Ok(())
    }
}
