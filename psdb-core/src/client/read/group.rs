//! Groups of documents, and the distinct values of a lambda.
//!
//! Such a request is a pipeline with one group step.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use serde::Serialize;

use crate::client::database::Database;
use crate::client::pipeline::{Request, Results};
use crate::protocol::SkippedDocuments;
use crate::query::pipeline::{PipelineSpec, Step, Summary};
use crate::query::{Aggregate, Lambda, Parameters};
use crate::transport::BoxFuture;
use crate::types::{Error, Result, Value};

/// A request for groups that has not started yet. Set its options, then await it for a
/// [`GroupCursor`].
#[must_use = "groups are made when this is awaited"]
pub struct GroupBy {
    database: Database,
    filter: Option<Lambda>,
    key: Lambda,
    aggregate: Aggregate,
    strict: bool,
    parameters: Parameters,
    /// How old the groups may be; `None` for a read from the leaders.
    max_age: Option<Duration>,
}

/// One group.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The value that the lambda returned for its documents. Values that are equal in Python, such
    /// as 1 and 1.0, are one group; its key is that of the first document by `_id`.
    pub key: Value,
    /// The aggregate of its documents.
    pub value: Value,
}

/// Groups sorted by their keys: null, numbers, strings, arrays, objects. Dropping the cursor stops
/// the query.
pub struct GroupCursor(Results);

impl GroupBy {
    pub(crate) fn new(database: Database, key: Lambda, aggregate: Aggregate) -> GroupBy {
        let parameters = Parameters::default();
        GroupBy { database, filter: None, key, aggregate, strict: false, parameters, max_age: None }
    }

    /// The same groups from any replica whose state is at most `max_age` old.
    pub(crate) fn with_max_age(self, max_age: Duration) -> GroupBy {
        GroupBy { max_age: Some(max_age), ..self }
    }

    /// Groups only the documents that this lambda matches.
    pub fn filter(mut self, filter: impl Into<Lambda>) -> Self {
        self.filter = Some(filter.into());
        self
    }

    /// Sets the value of a name in the lambdas of this query, as [`crate::client::Find::bind`]
    /// does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.parameters.set(name, value);
        self
    }

    /// Evaluates its lambdas as Python does, as [`crate::client::Find::strict`] does.
    pub fn strict(mut self) -> Self {
        self.strict = true;
        self
    }

    #[inline(never)]
    fn run(self) -> BoxFuture<'static, Result<GroupCursor>> {
        Box::pin(async move { Ok(GroupCursor(self.as_pipeline().run().await?)) })
    }

    fn as_pipeline(&self) -> Request {
        let summary =
            Summary::of_aggregates(self.key.clone(), std::slice::from_ref(&self.aggregate));
        let filter = self.filter.clone().map(Step::Filter);
        let steps = filter.into_iter().chain([Step::Group(summary)]).collect();
        let spec = PipelineSpec { steps, strict: self.strict, parameters: self.parameters.clone() };
        Request::new(self.database.clone(), spec, self.max_age)
    }
}

impl IntoFuture for GroupBy {
    type Output = Result<GroupCursor>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        self.run()
    }
}

impl GroupCursor {
    /// The next group, `None` after the last.
    ///
    /// # Errors
    ///
    /// [`crate::Error::QueryLimit`] when a group takes too much memory,
    /// [`crate::Error::CursorExpired`] when a worker needed the room of an unread cursor, or one
    /// with further groups was restarted, [`crate::Error::Unavailable`] with the shard that did not
    /// answer.
    pub async fn next(&mut self) -> Option<Result<Group>> {
        let group = self.0.next().await.transpose()?;
        Some(group.and_then(|group| {
            let fields = if let Value::Object(fields) = group { fields } else { Vec::new() };
            let [(_, key), (_, value)] =
                fields.try_into().map_err(|_| Error::unexpected_response("a shard"))?;
            Ok(Group { key, value })
        }))
    }

    /// All groups that are left.
    ///
    /// # Errors
    ///
    /// As [`GroupCursor::next`].
    pub async fn try_collect<C: FromIterator<Group>>(mut self) -> Result<C> {
        let mut groups = Vec::new();
        while let Some(group) = self.next().await {
            groups.push(group?);
        }
        Ok(groups.into_iter().collect())
    }

    /// How old the groups may have been when the query began. Zero, except with
    /// [`Database::stale_ok`].
    pub fn age(&self) -> Duration {
        self.0.age
    }

    /// The documents that [`Database::skip_errors`] has left out.
    pub fn skipped(&self) -> SkippedDocuments {
        self.0.skipped()
    }
}
