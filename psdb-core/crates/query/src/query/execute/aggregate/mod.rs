//! Groups of documents and the value computed for each: `group LAMBDA sum LAMBDA`,
//! `distinct LAMBDA`, as release 0.1.1 requests them. Later clients send a `pipeline` instead.
//!
//! Every shard builds [`Groups`] from its documents. The client merges them and computes the final
//! values. Two keys are one group if they are equal in Python: `1`, `1.0` and `True`, or one time
//! with two offsets. The group shows the key of its first document in `_id` order. Groups are in
//! the sort order of values: null, numbers, strings, arrays, objects.
//!
//! The result does not depend on the order in which shards are merged. Integers and floats are
//! summed exactly (`sum`), the smallest and the largest value follow the sort order, and collected
//! values are in `_id` order.
//!
//! Invariants:
//! 1. Merging is associative and commutative.
//! 2. Groups never take more than [`GROUP_BYTES`]. A query that needs more is refused.
//!
//! Groups that do not fit into memory are read in the order of an index, if there is one
//! (`in_order`).

mod in_order;
mod pages;
mod sum;
mod wire_format;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::{Deserialize, Serialize};

pub use in_order::GroupsInOrder;
pub use sum::Sum;

use super::executor::{Skipped, id_of};
use super::index_only;
use super::parallel::fold;
use crate::codec::{EncodedDocument, ObjectRef};
use crate::query::eval::times::Times;
use crate::query::plan::planner::{self, PlanRequest};
use crate::query::source::Source;
use crate::query::{EvalError, Meter, Program, PyError};
use crate::types::{DocumentId, Error, Result, Value};

/// About how many bytes the groups of a query may take.
const GROUP_BYTES: u64 = 64 << 20;
/// About how many bytes a group takes besides its values.
const GROUP_OVERHEAD: u64 = 128;

/// The value that is computed for each group. Every lambda is Python text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Aggregate {
    /// How many documents there are.
    Count,
    /// The sum of a lambda's values.
    Sum(String),
    /// The mean of a lambda's values, a float.
    Average(String),
    /// The smallest of a lambda's values, in the sort order.
    Min(String),
    /// The largest of a lambda's values, in the sort order.
    Max(String),
    /// All of a lambda's values, in `_id` order.
    Collect(String),
}

impl Aggregate {
    /// The sum of the values that a lambda returns.
    pub fn sum(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Sum(lambda.into())
    }

    /// The mean of the values that a lambda returns.
    pub fn average(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Average(lambda.into())
    }

    /// The smallest value that a lambda returns.
    pub fn min(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Min(lambda.into())
    }

    /// The largest value that a lambda returns.
    pub fn max(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Max(lambda.into())
    }

    /// All values that a lambda returns.
    pub fn collect(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Collect(lambda.into())
    }

    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn lambda(&self) -> Option<&str> {
        match self {
            Aggregate::Count => None,
            Aggregate::Sum(lambda)
            | Aggregate::Average(lambda)
            | Aggregate::Min(lambda)
            | Aggregate::Max(lambda)
            | Aggregate::Collect(lambda) => Some(lambda),
        }
    }
}

/// A compiled request to group documents.
#[derive(Clone, Debug)]
#[cfg_attr(not(psdb_internals), doc(hidden))]
pub struct Grouping {
    key: Program,
    aggregate: Aggregate,
    value: Option<Program>,
    strict: bool,
}

impl Grouping {
    /// Groups documents by the value that the lambda `key` returns.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] if a lambda is not valid in the query language.
    pub fn compile(key: &str, aggregate: Aggregate) -> Result<Grouping> {
        let value = aggregate.lambda().map(Program::compile).transpose()?;
        Ok(Grouping::new(Program::compile(key)?, aggregate, value))
    }

    /// As [`Grouping::compile`], with the compiled lambdas of the key and of the aggregate.
    #[doc(hidden)]
    pub fn new(key: Program, aggregate: Aggregate, value: Option<Program>) -> Grouping {
        Grouping { key, aggregate, value, strict: false }
    }

    /// The lambda whose values are the groups.
    pub fn key(&self) -> &Program {
        &self.key
    }

    /// Whether the keys of an index may be enough to count the documents of each group.
    fn may_count_by_keys(&self, filter: Option<&Program>) -> bool {
        let all = filter.is_none_or(Program::is_always_true);
        all && !self.strict && self.aggregate == Aggregate::Count
    }

    /// If `strict`, the query ends with an error when a lambda raises.
    #[must_use]
    pub fn strict(mut self, strict: bool) -> Grouping {
        self.strict = strict;
        self
    }
}

/// One group, as far as its documents are known.
#[derive(Clone, Debug, PartialEq)]
struct Group {
    key: Value,
    /// The first document in `_id` order. The group shows its key.
    first: DocumentId,
    count: u64,
    partial: PartialResult,
    times: GroupTimes,
}

/// Which texts of a group are times.
#[derive(Clone, Debug, Default, PartialEq)]
struct GroupTimes {
    key: Times,
    /// For the smallest or the largest value.
    extreme: Times,
}

/// The value of an aggregate for the documents so far.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum PartialResult {
    Count,
    Sum(Sum),
    Extreme(Value),
    Values(Vec<(DocumentId, Value)>),
}

impl PartialResult {
    fn size(&self) -> u64 {
        match self {
            PartialResult::Values(values) => values.iter().map(|(_, value)| 32 + size(value)).sum(),
            PartialResult::Extreme(value) => size(value),
            PartialResult::Count | PartialResult::Sum(_) => 0,
        }
    }
}

/// A key that compares in the sort order of values.
#[derive(Clone, Debug)]
struct GroupKey(Value);

impl Ord for GroupKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for GroupKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for GroupKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for GroupKey {}

/// The groups of some documents. They can be merged with the groups of others.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(not(psdb_internals), doc(hidden))]
pub struct Groups {
    groups: BTreeMap<GroupKey, Group>,
    bytes: u64,
}

/// About how many bytes a value takes in memory.
#[doc(hidden)]
pub fn size(value: &Value) -> u64 {
    let inner: u64 = match value {
        Value::String(text) => text.len() as u64,
        Value::Array(values) => values.iter().map(size).sum(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| name.len() as u64 + 24 + size(value)).sum()
        }
        _ => 0,
    };
    32 + inner
}

impl Groups {
    /// Adds a group, or merges it into the group that has the same key.
    fn add(&mut self, group: Group, aggregate: &Aggregate) -> Result<()> {
        self.bytes += group.partial.size();
        match self.groups.entry(group.sort_key()) {
            Entry::Vacant(entry) => {
                self.bytes += GROUP_OVERHEAD + 2 * size(&group.key);
                entry.insert(group);
            }
            Entry::Occupied(mut entry) => entry.get_mut().join(group, aggregate),
        }
        if self.bytes > GROUP_BYTES { Err(too_large(self.groups.len())) } else { Ok(()) }
    }

    /// Adds the groups of other documents.
    ///
    /// # Errors
    ///
    /// [`Error::QueryLimit`] when all groups together take too much memory.
    pub fn merge(&mut self, other: Groups, aggregate: &Aggregate) -> Result<()> {
        other.groups.into_values().try_for_each(|group| self.add(group, aggregate))
    }

    /// How many groups there are.
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// Whether there are no groups.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The key and the computed value of each group, in the sort order of the keys. A sum beyond
    /// the largest float is infinite here; [`Groups::pop_smallest`] refuses it.
    pub fn finish(self, aggregate: &Aggregate) -> Vec<(Value, Value)> {
        self.groups.into_values().map(|group| group.finish(aggregate)).collect()
    }
}

/// The error for groups that take too much memory. `groups` is their number.
fn too_large(groups: usize) -> Error {
    let limit = format!("{groups} groups take more than {GROUP_BYTES} bytes; narrow the query");
    Error::QueryLimit { limit }
}

impl Group {
    fn size(&self) -> u64 {
        GROUP_OVERHEAD + 2 * size(&self.key) + self.partial.size()
    }

    fn sort_key(&self) -> GroupKey {
        GroupKey(self.times.key.key(&self.key).into_owned())
    }

    /// The key and the computed value of the group.
    fn finish(self, aggregate: &Aggregate) -> (Value, Value) {
        let value = match (self.partial, aggregate) {
            (PartialResult::Count, _) => Value::Int(i128::from(self.count)),
            (PartialResult::Sum(sum), Aggregate::Average(_)) => sum.average(self.count),
            (PartialResult::Sum(sum), _) => sum.total(),
            (PartialResult::Extreme(value), _) => value,
            (PartialResult::Values(values), _) => {
                Value::Array(values.into_iter().map(|(_, value)| value).collect())
            }
        };
        (self.key, value)
    }

    /// Adds the documents of `other`, which has the same key.
    fn join(&mut self, other: Group, aggregate: &Aggregate) {
        self.count += other.count;
        if other.first < self.first {
            self.first = other.first;
            self.key = other.key;
            self.times.key = other.times.key;
        }

        match (&mut self.partial, other.partial) {
            (PartialResult::Sum(sum), PartialResult::Sum(more)) => sum.join(&more),
            (PartialResult::Extreme(best), PartialResult::Extreme(next)) => {
                let preferred = match aggregate {
                    Aggregate::Max(_) => Ordering::Greater,
                    _ => Ordering::Less,
                };
                let times = &mut self.times.extreme;
                let others = other.times.extreme;
                let order = others.key(&next).total_cmp(&times.key(best));
                // Equal times may have different offsets. The smaller text is shown, so that the
                // result does not depend on the order of merging.
                if order == preferred || order.is_eq() && next.total_cmp(best).is_lt() {
                    (*best, *times) = (next, others);
                }
            }
            (PartialResult::Values(values), PartialResult::Values(mut more)) => {
                let is_sorted = values.last().map(|(id, _)| id) < more.first().map(|(id, _)| id);
                values.append(&mut more);
                if !is_sorted {
                    values.sort_by(|(a, _), (b, _)| a.cmp(b));
                }
            }
            _ => {}
        }
    }
}

/// The key of one document, the value that it adds, and which texts of the two are times.
fn evaluate_document(
    grouping: &Grouping,
    document: ObjectRef<'_>,
    meter: &Meter,
) -> Result<(Value, PartialResult, GroupTimes), EvalError> {
    let (key, key_times) = grouping.key.evaluate_noted(document, meter)?;
    let mut times = GroupTimes { key: key_times, extreme: Times::default() };

    let Some(program) = &grouping.value else { return Ok((key, PartialResult::Count, times)) };

    meter.keep(size(&key));
    let (value, value_times) = program.evaluate_noted(document, meter)?;

    let partial = match &grouping.aggregate {
        Aggregate::Count => PartialResult::Count,
        Aggregate::Sum(_) | Aggregate::Average(_) => {
            let Some(sum) = Sum::of(&value) else {
                let is_time = value_times.are_all(&value);
                let name = if is_time { "datetime.datetime" } else { value.type_name() };
                let message = format!("unsupported operand type(s) for +: 'int' and '{name}'");
                return Err(EvalError::Raised(PyError { kind: "TypeError", message }));
            };
            PartialResult::Sum(sum)
        }
        Aggregate::Min(_) | Aggregate::Max(_) => {
            times.extreme = value_times;
            PartialResult::Extreme(value)
        }
        Aggregate::Collect(_) => {
            PartialResult::Values(vec![(DocumentId::from(id_of(document)), value)])
        }
    };

    Ok((key, partial, times))
}

/// Groups the documents that match `filter`, or all documents.
///
/// A document on which a lambda raises is in no group. It is counted as skipped.
///
/// # Errors
///
/// [`Error::QueryLimit`] when the evaluation exceeds a limit, or the groups take too much memory.
#[cfg_attr(not(psdb_internals), doc(hidden))]
pub fn group<S: Source>(
    source: &S,
    filter: Option<&Program>,
    grouping: &Grouping,
    meter: &Meter,
) -> Result<(Groups, Skipped)> {
    let mut groups = Groups::default();
    let mut skipped = Skipped::new(grouping.strict);

    // Count the entries of an index on the key, if that is enough.
    if grouping.may_count_by_keys(filter)
        && let Some(index) = planner::index_on_key(source, &grouping.key)
    {
        let groups = &mut groups;
        let skipped = &mut skipped;
        let add = |document: EncodedDocument, count| {
            let key = grouping.key.evaluate_within(&document, meter);
            let Some(key) = skipped.value(&document, key)? else { return Ok(()) };
            let first = DocumentId::from(id_of(&document));
            // The key is a stored field, which is never a time.
            let partial = PartialResult::Count;
            let times = GroupTimes::default();
            groups.add(Group { key, first, count, partial, times }, &grouping.aggregate)
        };
        if index_only::groups(source, &index, meter, add)? {
            return Ok((std::mem::take(groups), std::mem::take(skipped)));
        }
    }

    // Otherwise evaluate the lambdas on every document.
    let request = PlanRequest { filter, strict: grouping.strict, ..PlanRequest::default() };
    let chosen = planner::choose(source, request)?;
    let first_program = filter.unwrap_or(&grouping.key);
    let begin = || (Groups::default(), Skipped::new(grouping.strict));
    let plan = (&chosen, Some(first_program));
    let parts = fold(source, plan, meter, begin, |(groups, skipped), document, meter| {
        if !skipped.matches(filter, document, meter)? {
            return Ok(());
        }

        meter.set_kept(groups.bytes);
        let found = evaluate_document(grouping, document, meter);
        let Some((key, partial, times)) = skipped.value(document, found)? else { return Ok(()) };
        let first = DocumentId::from(id_of(document));
        groups.add(Group { key, first, count: 1, partial, times }, &grouping.aggregate)
    })?;

    for (more, more_skipped) in parts {
        skipped.join(more_skipped);
        if groups.is_empty() {
            groups = more;
        } else {
            groups.merge(more, &grouping.aggregate)?;
        }
    }
    Ok((groups, skipped))
}

#[cfg(test)]
mod tests;
