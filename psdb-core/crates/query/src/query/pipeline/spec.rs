//! The description of a pipeline. Every front end makes one, and the client runs it.

use super::window::Window;
use crate::query::{Aggregate, Lambda, Parameters};
use crate::types::Value;

/// The steps of a pipeline, and its options.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PipelineSpec {
    /// The steps, in the order in which they run. Without any, the results are all documents.
    pub steps: Vec<Step>,
    /// Whether a missing field raises, as in Python, instead of being unknown.
    pub strict: bool,
    /// The values of names in all lambdas. Each must be used by one of them.
    pub parameters: Parameters,
}

/// One step. Its lambdas get each result of the step before.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// Keeps the results for which the lambda is true.
    Filter(Lambda),
    /// Replaces each result with the value of the lambda.
    Select(Lambda),
    /// Sets a field of each result.
    Set {
        /// The name of the field.
        name: String,
        /// The lambda that computes its value.
        value: Lambda,
    },
    /// Returns one result for each element of a list.
    Unnest {
        /// The lambda that returns the list.
        list: Lambda,
        /// The field that gets the element. Without it, the element is the result.
        name: Option<String>,
    },
    /// Returns one result for each matching document of another database.
    Join(Join),
    /// Returns one result for each group, in the order of the keys.
    Group(Summary),
    /// Sorts by the first key, then by the next. Equal results keep their order.
    Sort(Vec<SortKey>),
    /// Leaves out this number of results at the beginning.
    Skip(u64),
    /// Keeps at most this number of results.
    Limit(u64),
    /// Chooses results at random.
    Sample {
        /// How many.
        size: u64,
        /// The same seed chooses the same results from the same documents. Without one, each run
        /// has another seed.
        seed: Option<u64>,
    },
    /// Inserts the results into this database, and returns `{"inserted": N}`. It has to be the last
    /// step.
    InsertInto(String),
    /// Adds fields that depend on the neighbours of each result, such as a rank or a running total.
    Window(Window),
    /// Returns its results, and then those of another pipeline.
    Union(Subpipeline),
    /// Runs another pipeline first. Its only result is a parameter of all later steps, or null if
    /// it has none. If a group has left it only one field, the value is that field.
    Let {
        /// The name of the parameter.
        name: String,
        /// The pipeline that returns its value.
        value: Subpipeline,
    },
    /// Returns these values in place of the documents of a database. It has to be the first step.
    Values(Vec<Value>),
    /// Returns integers, as `range` of Python does, in place of the documents of a database. It has
    /// to be the first step.
    Range {
        /// The first.
        start: i64,
        /// They end before this one.
        end: i64,
        /// Their distance, which may be negative.
        step: i64,
        /// The field that gets the integer. Without it, the integer is the result.
        name: Option<String>,
    },
}

/// A pipeline within a step. It has the parameters and the strictness of the one around it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Subpipeline {
    /// The database whose documents its first step gets.
    pub database: String,
    /// Its steps.
    pub steps: Vec<Step>,
}

/// A key to sort by, with its direction.
#[derive(Clone, Debug, PartialEq)]
pub struct SortKey {
    /// The lambda that computes the key.
    pub key: Lambda,
    /// Whether the largest key comes first.
    pub descending: bool,
}

/// Which documents of another database belong to a result.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[must_use = "a join does nothing until it is a step of a pipeline"]
pub struct Join {
    /// The other database.
    pub database: String,
    /// The lambda that computes the key of a result.
    pub key: Lambda,
    /// The field of the other documents that has to equal the key, written as for an index.
    pub field: String,
    /// The field of the result that gets the other document.
    pub name: String,
    /// Whether a result without a match is kept, with null in that field.
    pub left: bool,
    /// Further keys, each with the field that has to equal it.
    pub more_keys: Vec<(Lambda, String)>,
    /// With a value, the join adds no field. It keeps the results that have a match if that is
    /// true, and otherwise those that have none.
    pub exists: Option<bool>,
}

/// The keys of groups, and what is computed for each group. Both are fields of the results.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
#[must_use = "a summary does nothing until it is a step of a pipeline"]
pub struct Summary {
    /// The name and the lambda of each key. Without any, all results are one group.
    pub keys: Vec<(String, Lambda)>,
    /// The name and the function of each aggregate.
    pub aggregates: Vec<(String, Function)>,
    /// Whether it is that of `Database::group`, whose callers know nothing of steps.
    pub(crate) is_command: bool,
}

/// An aggregate function. Those with a lambda leave out nulls and missing fields.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Function {
    /// How many results there are.
    Count,
    /// How many values there are.
    CountValues(Lambda),
    /// How many different values there are.
    CountDistinct(Lambda),
    /// The exact sum; 0 without values.
    Sum(Lambda),
    /// The mean, a float.
    Average(Lambda),
    /// The first value in the sort order.
    Min(Lambda),
    /// The last value in the sort order.
    Max(Lambda),
    /// A percentile from 0 to 100, interpolated between the two nearest values. The median is 50.
    Percentile(f64, Lambda),
    /// The standard deviation of a sample.
    Stddev(Lambda),
    /// A list of all values, in the order of the results.
    Collect(Lambda),
    /// A list of the first results in an order.
    Top {
        /// The length of the list, at most.
        size: u64,
        /// The order.
        by: Vec<SortKey>,
        /// The lambda whose value is listed instead of each result.
        of: Option<Lambda>,
    },
}

impl PipelineSpec {
    /// The other databases that the pipeline reads: in joins, and in the pipelines of its steps.
    pub fn joined(&self) -> impl Iterator<Item = &str> {
        all_steps(&self.steps).filter_map(|step| match step {
            Step::Join(join) => Some(join.database.as_str()),
            _ => step.inner().filter(|it| !are_given(&it.steps)).map(|it| it.database.as_str()),
        })
    }

    /// Whether its first step gets the documents of its database.
    pub fn reads_database(&self) -> bool {
        !are_given(&self.steps)
    }

    /// The database that gets the results, if there is one.
    pub fn target(&self) -> Option<&str> {
        self.steps.iter().find_map(|step| match step {
            Step::InsertInto(database) => Some(database.as_str()),
            _ => None,
        })
    }
}

impl Step {
    fn inner(&self) -> Option<&Subpipeline> {
        match self {
            Step::Union(inner) | Step::Let { value: inner, .. } => Some(inner),
            _ => None,
        }
    }
}

impl Subpipeline {
    /// These steps on the documents of `database`.
    pub fn new(database: &str, steps: Vec<Step>) -> Subpipeline {
        Subpipeline { database: database.to_owned(), steps }
    }
}

impl SortKey {
    /// The smallest key comes first.
    pub fn ascending(key: impl Into<Lambda>) -> SortKey {
        SortKey { key: key.into(), descending: false }
    }

    /// The largest key comes first.
    pub fn descending(key: impl Into<Lambda>) -> SortKey {
        SortKey { key: key.into(), descending: true }
    }
}

impl Join {
    /// An inner join with the document of `database` whose `_id` is the value of `key`. It becomes
    /// the field that has the name of the database.
    pub fn new(database: &str, key: impl Into<Lambda>) -> Join {
        let (database, name) = (database.to_owned(), database.to_owned());
        let (key, field) = (key.into(), "_id".to_owned());
        Join { database, key, field, name, left: false, more_keys: Vec::new(), exists: None }
    }

    /// Compares the key with this field of the other documents, instead of `_id`.
    pub fn field(self, field: &str) -> Join {
        Join { field: field.to_owned(), ..self }
    }

    /// Puts the other document into the field `name`.
    pub fn named(self, name: &str) -> Join {
        Join { name: name.to_owned(), ..self }
    }

    /// Keeps the results without a match.
    pub fn left(self) -> Join {
        Join { left: true, ..self }
    }

    /// Also requires that this field of the other documents equals the value of `key`.
    pub fn and(mut self, key: impl Into<Lambda>, field: &str) -> Join {
        self.more_keys.push((key.into(), field.to_owned()));
        self
    }

    /// Keeps each result that has a match, once and unchanged.
    pub fn semi(self) -> Join {
        Join { exists: Some(true), ..self }
    }

    /// Keeps each result that has no match, unchanged.
    pub fn anti(self) -> Join {
        Join { exists: Some(false), ..self }
    }
}

impl Summary {
    /// One group of all results.
    pub fn all() -> Summary {
        Summary::default()
    }

    /// One group for each value of `key`.
    pub fn by(name: &str, key: impl Into<Lambda>) -> Summary {
        Summary::all().and_by(name, key)
    }

    /// Adds a further key.
    pub fn and_by(mut self, name: &str, key: impl Into<Lambda>) -> Summary {
        self.keys.push((name.to_owned(), key.into()));
        self
    }

    /// Adds an aggregate.
    pub fn with(mut self, name: &str, function: Function) -> Summary {
        self.aggregates.push((name.to_owned(), function));
        self
    }

    /// Adds [`Function::Count`].
    pub fn count(self, name: &str) -> Summary {
        self.with(name, Function::Count)
    }

    /// Adds [`Function::CountValues`].
    pub fn count_values(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::CountValues(value.into()))
    }

    /// Adds [`Function::CountDistinct`].
    pub fn count_distinct(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::CountDistinct(value.into()))
    }

    /// Adds [`Function::Sum`].
    pub fn sum(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Sum(value.into()))
    }

    /// Adds [`Function::Average`].
    pub fn average(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Average(value.into()))
    }

    /// Adds [`Function::Min`].
    pub fn min(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Min(value.into()))
    }

    /// Adds [`Function::Max`].
    pub fn max(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Max(value.into()))
    }

    /// Adds the percentile 50.
    pub fn median(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.percentile(name, 50.0, value)
    }

    /// Adds [`Function::Percentile`].
    pub fn percentile(self, name: &str, percent: f64, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Percentile(percent, value.into()))
    }

    /// Adds [`Function::Stddev`].
    pub fn stddev(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Stddev(value.into()))
    }

    /// Adds [`Function::Collect`].
    pub fn collect(self, name: &str, value: impl Into<Lambda>) -> Summary {
        self.with(name, Function::Collect(value.into()))
    }

    /// Adds [`Function::Top`] of whole results.
    pub fn top(self, name: &str, size: u64, by: impl Into<Vec<SortKey>>) -> Summary {
        self.with(name, Function::Top { size, by: by.into(), of: None })
    }

    /// The groups of `Database::group`, with the fields `key`, `0`, `1` and so on.
    pub fn of_aggregates(key: Lambda, aggregates: &[Aggregate]) -> Summary {
        let function = |aggregate: &Aggregate| match aggregate {
            Aggregate::Count => Function::Count,
            Aggregate::Sum(value) => Function::Sum(value.into()),
            Aggregate::Average(value) => Function::Average(value.into()),
            Aggregate::Min(value) => Function::Min(value.into()),
            Aggregate::Max(value) => Function::Max(value.into()),
            Aggregate::Collect(value) => Function::Collect(value.into()),
        };
        let named = aggregates.iter().enumerate().map(|(at, it)| (at.to_string(), function(it)));
        Summary { aggregates: named.collect(), is_command: true, ..Summary::by("key", key) }
    }
}

/// These steps, and those of the pipelines within them.
pub(super) fn all_steps(steps: &[Step]) -> impl Iterator<Item = &Step> {
    let mut open = vec![steps.iter()];
    std::iter::from_fn(move || {
        loop {
            if let Some(step) = open.last_mut()?.next() {
                open.extend(step.inner().map(|inner| inner.steps.iter()));
                return Some(step);
            }
            open.pop();
        }
    })
}

/// Whether the first step brings the results itself.
pub(super) fn are_given(steps: &[Step]) -> bool {
    matches!(steps.first(), Some(Step::Values(_) | Step::Range { .. }))
}
