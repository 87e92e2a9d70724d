//! A pipeline with its steps, before it runs.
//!
//! - `prepare`: checks it, and decides where each step runs. `joins`: how each join finds its
//!   documents. `explain`: shows that.
//! - `reader`: a database or a file. `sources`: the stages for values, files and unions.
//! - `shards`: merges what the shards return. `rerun`: asks them again after damage.
//! - `stages`: the steps that run in the client. `read_ahead`: lets them run at the same time.
//! - `cursor`: the results. `insert`: writes them to a database.
//!
//! **See also:** `query::pipeline`, which has the steps themselves.

mod cursor;
mod explain;
mod insert;
mod joins;
mod mistakes;
mod prepare;
mod read_ahead;
mod reader;
mod rerun;
mod shards;
mod sources;
mod stages;

use std::future::{Future, IntoFuture};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use cursor::PipelineCursor;
pub(super) use cursor::Results;
pub(super) use prepare::Request;
pub use reader::DocumentFile;

use super::Client;
use super::database::Database;
use crate::env::Env;
use crate::query::pipeline::{
    Join, PipelineSpec, SortKey, Step, StepError, Subpipeline, Summary, Window,
};
use crate::query::{Lambda, PlanTree};
use crate::types::{Error, Result, Value};

/// A pipeline that has not started yet. Add its steps, then await it for a [`PipelineCursor`].
///
/// Each step gets the results of the one before. Its errors name it by its number, from 1.
#[must_use = "a pipeline runs when this is awaited"]
pub struct Pipeline<V = Value> {
    request: Request,
    /// Converts a result into the type of the caller.
    read: fn(Value) -> Result<V>,
}

impl<T> Database<T> {
    /// Starts a pipeline, whose first step gets all documents in the order of their ids.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use psdb_core::query::pipeline::{SortKey, Summary};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let films = cluster.client().create_database("films").await?;
    /// films.insert_many([json!({"genres": ["war", "drama"]}), json!({"genres": ["war"]})]).await?;
    ///
    /// let genres = films
    ///     .pipeline()
    ///     .unnest("lambda d: d['genres']")
    ///     .group(Summary::by("genre", "lambda genre: genre").count("films"))
    ///     .sort([SortKey::descending("lambda d: d['films']")])
    ///     .select("lambda d: [d['genre'], d['films']]")
    ///     .typed::<(String, u32)>();
    /// let genres: Vec<_> = genres.await?.try_collect().await?;
    /// assert_eq!(genres, [("war".to_owned(), 2), ("drama".to_owned(), 1)]);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn pipeline(&self) -> Pipeline {
        let (database, spec) = (self.untyped(), PipelineSpec::default());
        Pipeline { request: Request::new(database, spec, None), read: Ok }
    }
}

impl Client {
    /// Starts a pipeline on these values. It needs no database.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidDocument`] for a value that is not JSON.
    pub fn pipeline_of<S: Serialize>(&self, values: &[S]) -> Result<Pipeline> {
        let values = values.iter().map(Value::from_serialize).collect::<Result<_>>()?;
        Ok(self.database("").pipeline().step(Step::Values(values)))
    }

    /// Starts a pipeline on these integers. It needs no database. [`Step::Range`] has more options.
    pub fn pipeline_of_range(&self, Range { start, end }: Range<i64>) -> Pipeline {
        self.database("").pipeline().step(Step::Range { start, end, step: 1, name: None })
    }
}

impl<V> Pipeline<V> {
    /// The same pipeline on any replica whose state is at most `max_age` old.
    pub(super) fn with_max_age(mut self, max_age: Duration) -> Self {
        self.request.max_age = Some(max_age);
        self
    }

    /// Replaces its steps, its parameters and its strictness with those of `spec`.
    pub fn described_by(mut self, spec: PipelineSpec) -> Self {
        self.request.spec = spec;
        self
    }

    /// Adds any step.
    pub fn step(mut self, step: Step) -> Self {
        self.request.spec.steps.push(step);
        self
    }

    /// Keeps the results for which the lambda is true.
    pub fn filter(self, filter: impl Into<Lambda>) -> Self {
        self.step(Step::Filter(filter.into()))
    }

    /// Replaces each result with the value of the lambda, any JSON value.
    pub fn select(self, value: impl Into<Lambda>) -> Self {
        self.step(Step::Select(value.into()))
    }

    /// Sets the field `name` of each result to the value of the lambda.
    pub fn set(self, name: &str, value: impl Into<Lambda>) -> Self {
        self.step(Step::Set { name: name.to_owned(), value: value.into() })
    }

    /// Replaces each result with the elements of the list that the lambda returns.
    pub fn unnest(self, list: impl Into<Lambda>) -> Self {
        self.step(Step::Unnest { list: list.into(), name: None })
    }

    /// Repeats each result for each element of a list, with the element in the field `name`.
    pub fn unnest_as(self, list: impl Into<Lambda>, name: &str) -> Self {
        self.step(Step::Unnest { list: list.into(), name: Some(name.to_owned()) })
    }

    /// Repeats each result for each matching document of another database.
    pub fn join(self, join: Join) -> Self {
        self.step(Step::Join(join))
    }

    /// Replaces the results with one for each group, in the order of the keys.
    pub fn group(self, summary: Summary) -> Self {
        self.step(Step::Group(summary))
    }

    /// Adds fields that depend on the neighbours of each result.
    ///
    /// ```
    /// use psdb_core::query::pipeline::{Frame, Function, Window};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// # let cluster = psdb_core::Cluster::memory().await?;
    /// let sales = cluster.client().pipeline_of(&[json!({"n": 5}), json!({"n": 2})])?;
    /// let sum = Function::Sum("lambda d: d['n']".into());
    /// let totals = sales.window(Window::all().aggregate("total", sum, Frame::RUNNING));
    /// let totals: Vec<u32> = totals.select("lambda d: d['total']").typed().await?.try_collect().await?;
    /// assert_eq!(totals, [5, 7]);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn window(self, window: Window) -> Self {
        self.step(Step::Window(window))
    }

    /// Returns the results of `other` after its own.
    ///
    /// `other` runs in the transaction of this pipeline, and with its options. If it belongs to
    /// another cluster, transaction or snapshot, this one fails with [`Error::InvalidRequest`].
    pub fn union<U>(mut self, other: Pipeline<U>) -> Self {
        let inner = self.request.adopt(other.request);
        self.step(Step::Union(inner))
    }

    /// Makes the only result of `other` the parameter `name` of all later steps ([`Step::Let`]).
    /// `other` runs as for [`Pipeline::union`].
    pub fn let_value<U>(mut self, name: &str, other: Pipeline<U>) -> Self {
        let value = self.request.adopt(other.request);
        self.step(Step::Let { name: name.to_owned(), value })
    }

    /// Sorts by the first key, then by the next. Equal results keep their order.
    pub fn sort(self, keys: impl Into<Vec<SortKey>>) -> Self {
        self.step(Step::Sort(keys.into()))
    }

    /// Leaves out this number of results.
    pub fn skip(self, results: u64) -> Self {
        self.step(Step::Skip(results))
    }

    /// Keeps at most this number of results.
    pub fn limit(self, results: u64) -> Self {
        self.step(Step::Limit(results))
    }

    /// Chooses `size` results at random. The same seed chooses the same from the same documents.
    pub fn sample(self, size: u64, seed: Option<u64>) -> Self {
        self.step(Step::Sample { size, seed })
    }

    /// Inserts the results into a database that exists, as the last step. The only result is then
    /// `{"inserted": N}`.
    ///
    /// They are inserted in batches, each as a whole or not at all. After the first batch an error
    /// is [`crate::Error::PartlyDone`], with the number of the first results that were inserted. In
    /// a transaction there is only one batch.
    pub fn insert_into(self, database: &str) -> Self {
        self.step(Step::InsertInto(database.to_owned()))
    }

    /// Sets the value of a name in all its lambdas, as [`super::Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.request.spec.parameters.set(name, value);
        self
    }

    /// Evaluates its lambdas as Python does, as [`super::Find::strict`] does.
    pub fn strict(mut self) -> Self {
        self.request.spec.strict = true;
        self
    }

    /// Returns the results as a type of yours: any serde type.
    pub fn typed<U: DeserializeOwned>(self) -> Pipeline<U> {
        Pipeline { request: self.request, read: Value::into_typed }
    }

    /// Returns its plan without running it: which step runs where, and which indexes are used.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`] and [`crate::Error::InvalidRequest`] for a step,
    /// [`crate::Error::DatabaseNotFound`], [`crate::Error::Unavailable`].
    pub async fn explain(self) -> Result<PlanTree> {
        Ok(explain_steps(self, false).await?)
    }

    /// Runs it, and returns its plan with the number of results of each step, the bytes that were
    /// spilled to disk, and the time. It inserts nothing.
    ///
    /// # Errors
    ///
    /// As [`Pipeline::explain`], and as for running it.
    pub async fn analyze(self) -> Result<PlanTree> {
        Ok(explain_steps(self, true).await?)
    }
}

/// Starts a pipeline. An error has the position of the step that it names.
pub async fn run_steps<V>(pipeline: Pipeline<V>) -> Result<PipelineCursor<V>, StepError> {
    Ok(PipelineCursor::new(pipeline.request.run().await?, pipeline.read))
}

/// As [`run_steps`], for the plan.
pub async fn explain_steps<V>(pipeline: Pipeline<V>, analyze: bool) -> Result<PlanTree, StepError> {
    pipeline.request.explain(analyze).await
}

/// Lets `name` stand for a file wherever the pipeline names a database to read.
pub fn pipeline_with_file<V>(
    mut pipeline: Pipeline<V>,
    name: &str,
    file: Arc<dyn DocumentFile>,
) -> Pipeline<V> {
    pipeline.request.files.push((name.to_owned(), file));
    pipeline
}

/// Lets the steps in the client run and spill in `env` if the database is only in memory.
pub fn pipeline_with_local_env<V>(mut pipeline: Pipeline<V>, env: Env) -> Pipeline<V> {
    pipeline.request.local_env = Some(env);
    pipeline
}

impl Request {
    /// Takes over the parameters and the files of a pipeline that becomes a part of a step.
    fn adopt(&mut self, inner: Request) -> Subpipeline {
        let (own, other) = (&self.database, &inner.database);
        let is_foreign =
            !own.router().is_same(other.router()) || !own.scope().includes(other.scope());
        if is_foreign && (inner.spec.reads_database() || inner.spec.joined().next().is_some()) {
            let reason =
                "a pipeline within a step belongs to another client, transaction or snapshot";
            self.mistake = Some(Error::InvalidRequest { reason: reason.into() });
        }
        self.mistake = self.mistake.take().or(inner.mistake);
        self.spec.parameters.add_all(inner.spec.parameters);
        self.files.extend(inner.files);
        Subpipeline::new(inner.database.name(), inner.spec.steps)
    }
}

impl<V: 'static> IntoFuture for Pipeline<V> {
    type Output = Result<PipelineCursor<V>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(run_steps(self).await?) })
    }
}
