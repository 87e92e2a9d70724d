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

use super::Plan;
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
    /// document that satisfies the `known` condition.
    pub(crate) fn all(
        key: Option<&Field>,
        known: Option<&KnownCondition>,
        indexes: &[SourceIndex],
    ) -> Vec<IndexOrder> {
        let Some(field) = key else { return Vec::new() };

        let conditions = known.map_or(&[][..], KnownCondition::conditions);
        let mut constraints = constraints_by_field(conditions);
        constraints.retain(|constraint| !constraint.values.has_elements());

        let order = |index| IndexOrder::of(index, field, &constraints, conditions.len());
        usable(indexes).filter_map(order).collect()
    }

    /// As [`IndexOrder::all`], for a key that reads a field as a time.
    pub(crate) fn of_times(
        key: Option<&Field>,
        known: Option<&KnownCondition>,
        indexes: &[SourceIndex],
    ) -> impl Iterator<Item = IndexOrder> {
        // A time whose text was cut could be anywhere in the order.
        let all = IndexOrder::all(key, known, indexes).into_iter();
        all.filter(|order| !order.ranges.cut).map(|order| IndexOrder { is_of_times: true, ..order })
    }

    /// The plan that reads these ranges. If they have every document that has the field, the plan
    /// reads those without it too, so that they are counted as skipped.
    pub(crate) fn whole_plan(&self, indexes: &[SourceIndex], descending: bool) -> Plan {
        let fixed = self.fixed;
        let is_whole = fixed == 0 && self.ranges.conditions.is_empty();
        let index = indexes.iter().find(|index| is_whole && index.name == self.ranges.name);
        let ranges = match index {
            Some(index) => Arc::new(IndexRanges::all(index)),
            None => self.ranges.clone(),
        };
        Plan::InOrder { ranges, fixed, descending }
    }

    /// The ranges of one index, if it has the order of `key`. Its field must be the
    /// first one, or all fields before it must be limited to one value each.
    fn of(
        index: &SourceIndex,
        key: &Field,
        constraints: &[FieldConstraint<'_>],
        conditions: usize,
    ) -> Option<IndexOrder> {
        let path = &key.path;
        let fixed = index.fields.paths().iter().position(|field| field == path)?;
        // A value that the index does not know could be anywhere in the order.
        if index.cut && index.fields.paths()[..=fixed].iter().any(|path| path.lambda().is_some()) {
            return None;
        }

        // Each field before the sorted one must have exactly one value.
        let (missing, present) = (Spans::missing(), Spans::present());
        let mut points = Vec::with_capacity(fixed);
        for path in &index.fields.paths()[..fixed] {
            let known = constraints.iter().find(|constraint| constraint.path == path)?;
            let point = match known.values.len() {
                1 => known.values.clone(),
                _ => Cow::Owned(known.values.intersection(&present)),
            };
            if point.len() != 1 || !point.iter().all(|span| span.point) {
                return None;
            }
            points.push((known, point));
        }

        let mut fields = Vec::with_capacity(fixed + 1);
        let mut lacking = Vec::new();
        let without_next = |fields: &[FieldValues<'_>]| {
            let next = FieldValues { values: &missing, texts: &[] };
            IndexRanges::new(index, &[fields, &[next]].concat())
        };
        for (known, point) in &points {
            lacking.extend((known.values.len() > 1).then(|| without_next(&fields)));
            fields.push(FieldValues { values: point, texts: &known.texts });
        }

        // An index has the documents without the field before those with null.
        let sorted = match key.missing {
            Missing::Raises => present,
            Missing::Reads(Value::Null) if path.names().len() == 1 => Spans::from(MISSING),
            Missing::Reads(_) | Missing::Unknown | Missing::Computed => {
                lacking.push(without_next(&fields));
                present
            }
        };

        // The sorted field is limited by its own conditions, if it has any.
        let within = constraints.iter().find(|constraint| constraint.path == path);
        let both = within.map(|within| within.values.intersection(&sorted));
        let texts = within.map_or(&[][..], |within| &within.texts);
        fields.push(FieldValues { values: both.as_ref().unwrap_or(&sorted), texts });

        let ranges = Arc::new(IndexRanges::new(index, &fields));
        let is_complete = ranges.conditions.len() == conditions;
        Some(IndexOrder { ranges, fixed, lacking, is_complete, is_of_times: false })
    }
}
