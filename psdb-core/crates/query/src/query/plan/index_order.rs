//! Indexes that have the documents in the order of a sort key.
//!
//! ```text
//! sort d["age"]                          index age; index age,name
//! sort d["age"], where d.role == "Dev"   also index role,age: the entries of "Dev"
//! ```
//! They depend only on the lambdas and on the indexes, so the `Program` of the sort key keeps
//! them.
//!
//! **See also:** `planner`, which chooses one, and `index_order_scan`, which reads it.

use std::sync::Arc;

use super::Plan;
use super::access_paths::{FieldConstraint, constraints_by_field, usable};
use super::condition::KnownCondition;
use super::field::{Field, Missing};
use super::ranges::{FieldValues, IndexRanges};
use super::spans::Spans;
use crate::codec::key::{MISSING, NULL};
use crate::query::source::SourceIndex;
use crate::types::{FieldPath, Value};

/// Ranges of an index whose entries are in the order of the query.
#[derive(Debug)]
pub(crate) struct IndexOrder {
    pub(crate) ranges: Arc<IndexRanges>,
    /// In how many fields, from the first one on, all entries have the same value.
    pub(crate) fixed: usize,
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
        let field = key.and_then(|field| match field.missing {
            // An index has the documents without the field before those with null. So the key must
            // read a missing field as null, or raise.
            Missing::Raises => Some((&field.path, NULL)),
            Missing::Reads(Value::Null) if field.path.names().len() == 1 => {
                Some((&field.path, MISSING))
            }
            Missing::Reads(_) | Missing::Unknown => None,
        });
        let Some((path, lowest)) = field else { return Vec::new() };

        let conditions = known.map_or(&[][..], KnownCondition::conditions);
        let mut constraints = constraints_by_field(conditions);
        constraints.retain(|constraint| !constraint.values.has_elements());

        let order = |index| IndexOrder::of(index, (path, lowest), &constraints, conditions.len());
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

    /// The ranges of one index, if it has the order of the field at `path`. That field must be the
    /// first one, or all fields before it must be limited to one value each.
    fn of(
        index: &SourceIndex,
        (path, lowest): (&FieldPath, u8),
        constraints: &[FieldConstraint<'_>],
        conditions: usize,
    ) -> Option<IndexOrder> {
        let fixed = index.fields.paths().iter().position(|field| field == path)?;
        // A value that the index does not know could be anywhere in the order.
        if index.cut && index.fields.paths()[..=fixed].iter().any(|path| path.lambda().is_some()) {
            return None;
        }

        // Each field before the sorted one must have exactly one value.
        let mut fields = Vec::with_capacity(fixed + 1);
        for path in &index.fields.paths()[..fixed] {
            let known = constraints.iter().find(|constraint| constraint.path == path)?;
            let is_one_value =
                known.values.len() == 1 && known.values.iter().all(|span| span.point);
            if !is_one_value {
                return None;
            }
            fields.push(known.field_values());
        }

        // The sorted field is limited by its own conditions, if it has any.
        let sorted = Spans::from(lowest);
        let within = constraints.iter().find(|constraint| constraint.path == path);
        let both = within.map(|within| within.values.intersection(&sorted));
        let texts = within.map_or(&[][..], |within| &within.texts);
        fields.push(FieldValues { values: both.as_ref().unwrap_or(&sorted), texts });

        let ranges = Arc::new(IndexRanges::new(index, &fields));
        let is_complete = ranges.conditions.len() == conditions;
        Some(IndexOrder { ranges, fixed, is_complete, is_of_times: false })
    }
}
