//! Groups with several aggregates, in any order.
//!
//! Such a request is a pipeline: a filter, a group, a sort and a limit.

use std::time::Duration;

use psdb_core::client::PipelineCursor;
use psdb_core::internal::protocol::SkippedDocuments;
use psdb_core::query::pipeline::{PipelineSpec, SortKey, Step, Summary};
use psdb_core::query::{Aggregate, Lambda, Parameters};
use psdb_core::{Result, Value};

use super::{Documents, refused};

/// Which groups to make, and what to compute for each.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupSpec {
    /// The lambda that returns the group of a document.
    pub key: Lambda,
    /// What to compute, at most 64. Without any, the documents are counted.
    pub aggregates: Vec<Aggregate>,
    /// The lambda that selects documents.
    pub filter: Option<Lambda>,
    /// The order of the groups.
    pub order: GroupOrder,
    /// The largest number of groups.
    pub limit: Option<u64>,
    /// Whether a missing field raises, as in Python, instead of being unknown.
    pub strict: bool,
    /// The values of names in all lambdas. Each must be used by one of them.
    pub parameters: Parameters,
}

/// The order of groups.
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
    /// The value of each aggregate. It leaves out nulls.
    pub values: Vec<Value>,
}

/// The groups of a request. Dropping them stops it.
pub struct Groups {
    results: PipelineCursor,
    aggregates: usize,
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

    fn as_pipeline(&self) -> PipelineSpec {
        let GroupOrder { aggregate, descending } = self.order;
        let by = |lambda: String, descending| SortKey { key: lambda.into(), descending };
        let order = match aggregate {
            None => vec![by("lambda g: g['key']".to_owned(), descending)],
            Some(name) => vec![
                by(format!("lambda g: g['{name}'] is None"), false),
                by(format!("lambda g: g['{name}']"), descending),
            ],
        };
        let steps = [
            self.filter.clone().map(Step::Filter),
            Some(Step::Group(Summary::of_aggregates(self.key.clone(), &self.aggregates))),
            (self.order != GroupOrder::default()).then_some(Step::Sort(order)),
            self.limit.map(Step::Limit),
        ];
        let (strict, parameters) = (self.strict, self.parameters.clone());
        PipelineSpec { steps: steps.into_iter().flatten().collect(), strict, parameters }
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

        Ok(Groups { results: self.steps(spec.as_pipeline()).await?, aggregates: count })
    }
}

impl Groups {
    /// The next group; `None` after the last.
    pub async fn next(&mut self) -> Result<Option<GroupRow>> {
        let Some(Value::Object(fields)) = self.results.next().await.transpose()? else {
            return Ok(None);
        };

        // Aggregates are named by their positions.
        let mut group = GroupRow { key: Value::Null, values: vec![Value::Null; self.aggregates] };
        for (name, value) in fields {
            let aggregate = name.parse().ok().and_then(|at: usize| group.values.get_mut(at));
            *aggregate.unwrap_or(&mut group.key) = value;
        }
        Ok(Some(group))
    }

    /// The documents that were skipped; complete after the last group.
    pub fn skipped(&self) -> SkippedDocuments {
        self.results.skipped()
    }

    /// How old the groups may be. Zero unless the read is stale.
    pub fn age(&self) -> Duration {
        self.results.age()
    }
}
