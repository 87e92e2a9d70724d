//! Groups with several aggregates, in any order.
//!
//! The shards compute one aggregate in a query, and return the groups sorted by their keys. So
//! there is a query for each aggregate, and their results are joined by their keys as they arrive.
//! Only another order needs the groups in memory.

use std::cmp::Ordering;
use std::time::Duration;

use psdb_core::client::{Group, GroupCursor, Snapshot};
use psdb_core::protocol::SkippedDocuments;
use psdb_core::query::{Aggregate, Lambda, Parameters};
use psdb_core::{Error, Result, Value};

use super::{Documents, Reading, refused};

/// The most bytes of JSON in the groups that are held for a sort.
const SORTED_BYTES: usize = 256 << 20;
/// The largest number of groups that are held for a sort.
const SORTED_GROUPS: usize = 1_000_000;

/// Which groups to make, and what to compute for each.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupSpec {
    /// The lambda that returns the group of a document.
    pub key: Lambda,
    /// What to compute, at most 64. Without any, the documents are counted.
    ///
    /// Each is read at a moment of its own, unless the read is [`Reading::AtOneMoment`].
    pub aggregates: Vec<Aggregate>,
    /// The lambda that selects documents.
    pub filter: Option<Lambda>,
    /// The order of the groups.
    pub order: GroupOrder,
    /// The largest number of groups.
    pub limit: Option<u64>,
    /// Whether the request fails when a lambda raises an exception.
    pub strict: bool,
    /// The values of names in all lambdas. Each must be used by one of them.
    pub parameters: Parameters,
}

/// The order of groups. Any but the default holds them in memory: at most 1,000,000 groups and
/// 256 MiB. With a limit, only the first ones count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupOrder {
    /// The position of the aggregate to sort by; `None` for the key. Groups with equal values keep
    /// the order of their keys, and those without a value come last.
    pub aggregate: Option<usize>,
    /// Whether the largest comes first.
    pub descending: bool,
}

/// One group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupRow {
    /// What the lambda `key` returned for its documents.
    pub key: Value,
    /// The value of each aggregate. It is null if its lambda raised an exception on every document.
    pub values: Vec<Value>,
}

/// The groups of a request. Dropping them stops it.
pub struct Groups {
    columns: Vec<Column>,
    /// The groups that are left, if they were sorted.
    sorted: Option<std::vec::IntoIter<Joined>>,
    /// How many more groups are returned.
    left: u64,
    /// Keeps the moment that all columns read.
    _snapshot: Option<Snapshot>,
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
    /// The largest number of aggregates of one request.
    pub const MAX_AGGREGATES: usize = 64;

    /// Counts the documents for each result of `key`. The keys are its distinct values.
    pub fn by(key: impl Into<Lambda>) -> GroupSpec {
        GroupSpec {
            key: key.into(),
            aggregates: Vec::new(),
            filter: None,
            order: GroupOrder::default(),
            limit: None,
            strict: false,
            parameters: Parameters::default(),
        }
    }

    /// The texts of the lambdas that compute these aggregates.
    fn lambdas<'s>(&'s self, aggregates: &'s [Aggregate]) -> Vec<&'s str> {
        let shared = self.filter.iter().chain([&self.key]).map(Lambda::text);
        shared.chain(aggregates.iter().filter_map(Aggregate::lambda)).collect()
    }
}

impl Documents {
    /// Groups documents.
    pub async fn group(&self, mut spec: GroupSpec) -> Result<Groups> {
        if spec.aggregates.is_empty() {
            spec.aggregates.push(Aggregate::Count);
        }
        let (count, limit) = (spec.aggregates.len(), GroupSpec::MAX_AGGREGATES);
        if count > limit {
            return Err(refused(format!("{count} aggregates, the limit is {limit}")));
        }
        if let Some(position) = spec.order.aggregate.filter(|position| *position >= count) {
            return Err(refused(format!("there is no aggregate {position} to sort by")));
        }
        if count > 1 {
            spec.parameters.check_used_by(&spec.lambdas(&spec.aggregates))?;
        }

        let name = self.database.name();
        let shares_moment = count > 1 && self.reading == Reading::AtOneMoment;
        let snapshot = if shares_moment && self.client.stands_alone() {
            Some(self.client.snapshot([name]).await?)
        } else {
            None
        };
        let at_moment = snapshot.as_ref().map(|snapshot| Documents::new(&snapshot.client(), name));

        let mut columns = Vec::new();
        for aggregate in &spec.aggregates {
            let cursor = at_moment.as_ref().unwrap_or(self).column(&spec, aggregate).await?;
            columns.push(Column { cursor, head: None });
        }
        let left = spec.limit.unwrap_or(u64::MAX);
        let mut groups = Groups { columns, sorted: None, left, _snapshot: snapshot };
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

impl Groups {
    /// The next group; `None` after the last.
    pub async fn next(&mut self) -> Result<Option<GroupRow>> {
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
    pub fn skipped(&self) -> SkippedDocuments {
        let all = self.columns.iter().rev().map(|column| column.cursor.skipped());
        all.max_by_key(|skipped| skipped.count).unwrap_or_default()
    }

    /// How old the groups may be. Zero unless the read is stale.
    pub fn age(&self) -> Duration {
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
