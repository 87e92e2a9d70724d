//! Groups with several aggregates, while a node of 0.1.1 is in the cluster.
//!
//! Its shards compute one aggregate in a query, and return the groups sorted by their keys. So
//! there is a query for each aggregate, and their results are joined by their keys as they arrive.
//! Only another order needs the groups in memory.

use std::cmp::Ordering;
use std::time::Duration;

use psdb_core::client::{Group, GroupCursor};
use psdb_core::protocol::SkippedDocuments;
use psdb_core::query::{Aggregate, Lambda};
use psdb_core::{Error, Result, Value};

use super::{Documents, GroupOrder, GroupRow, GroupSpec};

/// The most bytes of JSON in the groups that are held for a sort.
const SORTED_BYTES: usize = 256 << 20;
/// The largest number of groups that are held for a sort.
const SORTED_GROUPS: usize = 1_000_000;

/// The groups of a request. Dropping them stops it.
pub(super) struct LegacyGroups {
    columns: Vec<Column>,
    /// The groups that are left, if they were sorted.
    sorted: Option<std::vec::IntoIter<Joined>>,
    /// How many more groups are returned.
    left: u64,
}

/// The query of one aggregate.
struct Column {
    cursor: GroupCursor,
    /// Its next group, if that was read already.
    head: Option<Group>,
}

/// A key with the value of each column that has it.
struct Joined {
    key: Value,
    values: Vec<Option<Value>>,
}

impl GroupSpec {
    /// The texts of the lambdas that compute these aggregates.
    fn lambdas<'s>(&'s self, aggregates: &'s [Aggregate]) -> Vec<&'s str> {
        let shared = self.filter.iter().chain([&self.key]).map(Lambda::text);
        shared.chain(aggregates.iter().filter_map(Aggregate::lambda)).collect()
    }
}

impl Documents {
    pub(super) async fn legacy_groups(&self, spec: &GroupSpec) -> Result<LegacyGroups> {
        let mut columns = Vec::new();
        for aggregate in &spec.aggregates {
            columns.push(Column { cursor: self.column(spec, aggregate).await?, head: None });
        }
        let mut groups =
            LegacyGroups { columns, sorted: None, left: spec.limit.unwrap_or(u64::MAX) };
        if spec.order != GroupOrder::default() {
            groups.sorted = Some(groups.sort(spec.order).await?.into_iter());
        }
        Ok(groups)
    }

    async fn column(&self, spec: &GroupSpec, aggregate: &Aggregate) -> Result<GroupCursor> {
        let (key, computed) = (spec.key.clone(), aggregate.clone());
        let mut query = match self.stale() {
            Some(stale) => stale.group(key, computed),
            None => self.database.group(key, computed),
        };
        if let Some(filter) = &spec.filter {
            query = query.filter(filter.clone());
        }

        // A query refuses a parameter that only the lambda of another aggregate uses.
        let own = (spec.aggregates.len() > 1)
            .then(|| spec.parameters.only_for(&spec.lambdas(std::slice::from_ref(aggregate))));
        for (name, value) in own.as_ref().unwrap_or(&spec.parameters).values()? {
            query = query.bind(name, value);
        }
        if spec.strict { query.strict() } else { query }.await
    }
}

impl LegacyGroups {
    /// The next group; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<GroupRow>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        let next = match &mut self.sorted {
            Some(sorted) => sorted.next(),
            // After an error of one column, the others would return groups without it.
            None => self.join().await.inspect_err(|_| self.left = 0)?,
        };
        Ok(next.map(|Joined { key, values }| {
            let values = values.into_iter().map(|value| value.unwrap_or(Value::Null));
            GroupRow { key, values: values.collect() }
        }))
    }

    /// The documents on which a lambda raised an exception, for the aggregate that has the most.
    pub(super) fn skipped(&self) -> SkippedDocuments {
        let all = self.columns.iter().rev().map(|column| column.cursor.skipped());
        all.max_by_key(|skipped| skipped.count).unwrap_or_default()
    }

    /// How old the groups may be. Zero unless the read is stale.
    pub(super) fn age(&self) -> Duration {
        self.columns.iter().map(|column| column.cursor.age()).max().unwrap_or_default()
    }

    /// Takes the smallest key from all columns that have it.
    async fn join(&mut self) -> Result<Option<Joined>> {
        for column in &mut self.columns {
            if column.head.is_none() {
                column.head = column.cursor.next().await.transpose()?;
            }
        }

        let keys = self.columns.iter().filter_map(|column| Some(&column.head.as_ref()?.key));
        let Some(key) = keys.min_by(|a, b| a.total_cmp(b)).cloned() else { return Ok(None) };
        let values = self.columns.iter_mut().map(|column| {
            column.head.take_if(|head| head.key.total_cmp(&key).is_eq()).map(|head| head.value)
        });
        let values = values.collect();
        Ok(Some(Joined { key, values }))
    }

    /// Reads all groups, and returns the first ones in this order.
    async fn sort(&mut self, order: GroupOrder) -> Result<Vec<Joined>> {
        let wanted = usize::try_from(self.left).unwrap_or(usize::MAX);
        let keep_first = |held: &mut Vec<Joined>| {
            held.sort_by(|a, b| order.compare(a, b));
            held.truncate(wanted);
        };
        let is_full = |groups, bytes| groups > SORTED_GROUPS || bytes > SORTED_BYTES;

        let (mut held, mut bytes) = (Vec::new(), 0);
        while let Some(group) = self.join().await? {
            bytes += group.json_bytes();
            held.push(group);
            // Each cut halves the groups, so that it pays for its sort.
            if (is_full(held.len(), bytes) || held.len() >= 1_024) && held.len() / 2 >= wanted {
                keep_first(&mut held);
                bytes = held.iter().map(Joined::json_bytes).sum();
            }
            if is_full(held.len(), bytes) {
                let limit = format!(
                    "a sort of groups can hold {SORTED_GROUPS} groups and {SORTED_BYTES} bytes; \
                     use a limit or a filter to have fewer"
                );
                return Err(Error::QueryLimit { limit });
            }
        }
        keep_first(&mut held);
        Ok(held)
    }
}

impl GroupOrder {
    fn compare(self, a: &Joined, b: &Joined) -> Ordering {
        let values = match self.aggregate {
            None => (Some(&a.key), Some(&b.key)),
            Some(position) => (a.values[position].as_ref(), b.values[position].as_ref()),
        };
        match values {
            (Some(a), Some(b)) if self.descending => b.total_cmp(a),
            (Some(a), Some(b)) => a.total_cmp(b),
            (a, b) => a.is_none().cmp(&b.is_none()),
        }
    }
}

impl Joined {
    fn json_bytes(&self) -> usize {
        self.values.iter().flatten().chain([&self.key]).map(|value| value.to_json().len()).sum()
    }
}
