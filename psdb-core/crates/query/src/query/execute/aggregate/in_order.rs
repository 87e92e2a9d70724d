//! Groups in the order of an index, page by page, for groups that do not fit into memory together.
//!
//! ```text
//! index age    18 c  18 d | 30 a  30 m | 31 b ...
//!              group 18     group 30     ▲ a page ends between two values
//! ```
//! An index has the documents of one group next to each other, and the groups in the order in which
//! [`Groups`] are returned. So a group is complete when another value begins, and only one page of
//! groups is in memory. Values that were cut may be different groups. They stay on one page, which
//! sorts them.
//!
//! Groups that are only counted need the keys, and one document for each value.
//!
//! Invariant: all pages together are the result of [`super::group`].

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::{Group, Grouping, Groups, evaluate_document};
use crate::codec::EncodedDocument;
use crate::codec::key::{MISSING, NULL};
use crate::query::execute::executor::{Skipped, id_of};
use crate::query::plan::Plan;
use crate::query::plan::planner::{PlanRequest, in_order_of_index};
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::source::{Direction, Source};
use crate::query::{Meter, Program};
use crate::types::{DocumentId, Result};

/// Groups that are read from a source in the order of their keys.
#[cfg_attr(not(psdb_internals), doc(hidden))]
pub struct GroupsInOrder<S> {
    source: S,
    filter: Option<Program>,
    grouping: Grouping,
    meter: Meter,
    ranges: Arc<IndexRanges>,
    /// In how many fields, from the first one on, all entries have the same value.
    fixed: usize,
    /// The ranges that have not been read yet, the next one first.
    unread: VecDeque<KeyRange>,
    skipped: Skipped,
}

/// Documents with the same value, of which only the first one was read.
struct Counted {
    value: Vec<u8>,
    first: EncodedDocument,
    count: u64,
}

impl<S: Source> GroupsInOrder<S> {
    /// The groups of the documents that match `filter`, or of all documents. `None` if no index has
    /// the order of the groups, or if the query is strict and so needs every document first.
    ///
    /// # Errors
    ///
    /// The errors of counting in the source.
    pub fn new(
        source: S,
        filter: Option<Program>,
        grouping: Grouping,
        meter: Meter,
    ) -> Result<Option<GroupsInOrder<S>>> {
        let order = Some((&grouping.key, false));
        let strict = grouping.strict;
        let request =
            PlanRequest { filter: filter.as_ref(), order, strict, ..PlanRequest::default() };
        let Some(Plan::InOrder { ranges, fixed, .. }) = in_order_of_index(&source, request)? else {
            return Ok(None);
        };

        let unread = ranges.ranges.iter().cloned().collect();
        let skipped = Skipped::default();
        Ok(Some(GroupsInOrder { source, filter, grouping, meter, ranges, fixed, unread, skipped }))
    }

    /// The next groups: about `max_bytes`, and at least one if there is one. There are no more if
    /// [`GroupsInOrder::is_finished`] is true afterwards.
    ///
    /// # Errors
    ///
    /// [`crate::Error::QueryLimit`] when the evaluation exceeds a limit, or one group takes too
    /// much memory.
    pub fn next_page(&mut self, max_bytes: u64) -> Result<Groups> {
        let mut groups = Groups::default();
        // The value of the last entry. Null and a missing field are one value.
        let mut last = Vec::new();

        while let Some(range) = self.unread.pop_front() {
            if let Some(rest) = self.read(&range, &mut groups, &mut last, max_bytes)? {
                self.unread.push_front(KeyRange { low: rest, ..range });
                break;
            }
        }
        self.meter.set_kept(0);
        Ok(groups)
    }

    /// Whether all groups have been returned.
    pub fn is_finished(&self) -> bool {
        self.unread.is_empty()
    }

    /// The documents on which a lambda raised so far.
    pub fn skipped(&self) -> &Skipped {
        &self.skipped
    }

    /// Adds the documents of a range to `groups`. Returns the key to continue at if the page is
    /// full before the end of the range.
    fn read(
        &mut self,
        range: &KeyRange,
        groups: &mut Groups,
        last: &mut Vec<u8>,
        max_bytes: u64,
    ) -> Result<Option<Vec<u8>>> {
        let GroupsInOrder { source, filter, grouping, meter, ranges, fixed, skipped, .. } = self;
        let fields = &ranges.fields;
        let is_last_field = *fixed + 1 == fields.paths().len();
        let may_count = is_last_field && grouping.may_count_by_keys(filter.as_ref());
        let mut counted: Option<Counted> = None;
        let mut rest = None;

        let mut add = |document: &EncodedDocument, count, groups: &mut Groups| -> Result<()> {
            if !skipped.matches(filter.as_ref(), document, meter)? {
                return Ok(());
            }
            meter.set_kept(groups.bytes);
            let found = evaluate_document(grouping, document.root(), meter);
            let Some((key, partial, times)) = skipped.value(document, found)? else {
                return Ok(());
            };
            let first = DocumentId::from(id_of(document));
            groups.add(Group { key, first, count, partial, times }, &grouping.aggregate)
        };

        source.visit_entries(&ranges.name, range.bounds(), Direction::Ascending, &mut |entry| {
            meter.entry()?;
            // One more document of a value that is only counted.
            if let Some(known) = &mut counted
                && entry.key.starts_with(&known.value)
            {
                known.count += 1;
                return Ok(ControlFlow::Continue(()));
            }
            if let Some(known) = counted.take() {
                add(&known.first, known.count, groups)?;
            }

            // A page ends between two values.
            let (end, cut) =
                fields.part_end(entry.key, *fixed + 1).unwrap_or((entry.key.len(), true));
            let start = fields.part_end(entry.key, *fixed).map_or(0, |(start, _)| start);
            let is_missing = entry.key[start..end] == [MISSING];
            let mut value = entry.key[..end].to_vec();
            if is_missing {
                value[start] = NULL;
            }
            if value != *last && groups.bytes >= max_bytes {
                rest = Some(entry.key.to_vec());
                return Ok(ControlFlow::Break(()));
            }

            let Some(document) = source.document(entry.id)? else {
                return Ok(ControlFlow::Continue(()));
            };
            if may_count && !cut && !is_missing {
                counted = Some(Counted { value: value.clone(), first: document, count: 1 });
            } else {
                add(&document, 1, groups)?;
            }
            *last = value;
            Ok(ControlFlow::Continue(()))
        })?;

        if let Some(known) = counted {
            add(&known.first, known.count, groups)?;
        }
        Ok(rest)
    }
}
