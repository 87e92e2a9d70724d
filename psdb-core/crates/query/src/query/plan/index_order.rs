//! Indexes that have the documents in the order of a sort key.
//!
//! ```text
//! sort d["age"]                          index age; index age,name
//! sort d["age"], where d.role == "Dev"   also index role,age: the entries of "Dev"
//! ```
//! A lambda may put something else in the place of a missing field. The index then has its order
//! only while no document lacks that field.
//!
//! They depend only on the lambdas and on the indexes, so the `Program` of the sort key keeps
//! them.
//!
//! **See also:** `planner`, which chooses one, and `index_order_scan`, which reads it.

use std::borrow::Cow;
use std::sync::Arc;

use super::access_paths::{FieldConstraint, constraints_by_field, usable};
use super::condition::KnownCondition;
use super::field::{Field, Missing};
use super::ranges::{FieldValues, IndexRanges};
use super::spans::Spans;
use crate::codec::key::MISSING;
use crate::query::source::SourceIndex;
use crate::types::Value;

/// Ranges of an index whose entries are in the order of the query.
#[derive(Debug)]
pub(crate) struct IndexOrder {
    pub(crate) ranges: Arc<IndexRanges>,
    /// In how many fields, from the first one on, all entries have the same value.
    pub(crate) fixed: usize,
    /// The documents that would be out of order. The planner checks that there are none.
    pub(crate) lacking: Vec<IndexRanges>,
    /// Whether the ranges use every known condition.
    pub(crate) is_complete: bool,
    /// Whether the index has texts, and the order is that of their times.
    pub(crate) is_of_times: bool,
}

impl IndexOrder {
    /// The ranges of each index that has the documents in the order of `key`. They include every
    /// document that satisfies the `known` condition. With `is_of_times`, the key reads its field
    /// as a time.
    pub(crate) fn all(
        key: Option<&Field>,
        known: Option<&KnownCondition>,
        indexes: &[SourceIndex],
        is_of_times: bool,
    ) -> Vec<IndexOrder> {
        let Some(field) = key else { return Vec::new() };

        let conditions = known.map_or(&[][..], KnownCondition::conditions);
        let mut constraints = constraints_by_field(conditions);
        constraints.retain(|constraint| !constraint.values.has_elements());

        // A time whose text was cut could be anywhere in the order.
        let fitting = usable(indexes).filter(|index| !(is_of_times && index.cut));
        let key = (field, is_of_times);
        fitting
            .filter_map(|index| IndexOrder::of(index, key, &constraints, conditions.len()))
            .collect()
    }

    /// The ranges of one index, if it has the order of `key`. Its field must be the
    /// first one, or all fields before it must be limited to one value each.
    fn of(
        index: &SourceIndex,
        (key, is_of_times): (&Field, bool),
        constraints: &[FieldConstraint<'_>],
        conditions: usize,
    ) -> Option<IndexOrder> {
        let path = &key.path;
        let fixed = index.fields.paths().iter().position(|field| field == path)?;

        // Each field before the sorted one must have exactly one value. No document may have any of
        // the others that the filter looks at.
        let mut points = Vec::with_capacity(fixed);
        for path in &index.fields.paths()[..fixed] {
            let known = constraints.iter().find(|constraint| constraint.path == path)?;
            let (mut point, mut others) = known.values.split();
            if point.len() > 1 {
                point = point.intersection(&Spans::present());
                others = others.union(Spans::missing());
            }
            if point.len() != 1 || !point.iter().all(|span| span.point) {
                return None;
            }
            points.push((known, point, others));
        }

        // The ranges for some values also have the documents whose value the index does not know.
        let mut fields = Vec::with_capacity(fixed + 1);
        let mut lacking = Vec::new();
        let with_next = |fields: &[FieldValues<'_>], values: &Spans| {
            IndexRanges::new(index, &[fields, &[FieldValues { values, texts: &[] }]].concat())
        };
        for (known, point, others) in &points {
            lacking.push(with_next(&fields, others));
            fields.push(FieldValues { values: point, texts: &known.texts });
        }

        // An index has the documents without the field before those with null.
        let sorts_missing = matches!(key.missing, Missing::Raises | Missing::Reads(Value::Null));
        let mut others = if sorts_missing { Spans::default() } else { Spans::missing() };
        if is_of_times {
            // The key raises on these, and they could be anywhere in the order.
            let kinds = Spans::other_kinds(&Value::from(""));
            others = Spans::union_of([others, Spans::texts_without_year(), kinds]);
        }
        if index.cut || !others.is_empty() {
            lacking.push(with_next(&fields, &others));
        }
        lacking.retain(|ranges| !ranges.ranges.is_empty());

        // The sorted field is limited by its own conditions, if it has any.
        let within = constraints.iter().find(|constraint| constraint.path == path);
        let values = match (within, sorts_missing) {
            (Some(within), true) => Cow::Borrowed(&*within.values),
            (Some(within), false) => Cow::Owned(within.values.intersection(&Spans::present())),
            (None, true) => Cow::Owned(Spans::from(MISSING)),
            (None, false) => Cow::Owned(Spans::present()),
        };
        let texts = within.map_or(&[][..], |within| &within.texts);
        fields.push(FieldValues { values: &values, texts });

        let ranges = Arc::new(IndexRanges::new(index, &fields));
        let is_complete = ranges.conditions.len() == conditions;
        Some(IndexOrder { ranges, fixed, lacking, is_complete, is_of_times })
    }
}
