//! Groups of documents, and the distinct values of a lambda.
//!
//! Every shard groups its own documents and returns its groups page by page, sorted by key. The
//! cursor holds one page of each shard. It joins the groups with the smallest key of all shards and
//! returns the result. So it never holds all groups in memory, however many there are.
//!
//! Invariant: each group is returned once, and it is complete. An error of any shard ends the
//! cursor.
//!
//! **Not supported:** groups that take more than 64 MiB on one shard, if no index has their order
//! ([`crate::Error::QueryLimit`]).

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::cursor::merge_skipped;
use super::scatter::ShardAnswer;
use crate::client::database::Database;
use crate::client::route::query_handle::QueryHandle;
use crate::client::route::router::Router;
use crate::protocol::{GroupPage, GroupQuery, ShardRequest, ShardResponse, SkippedDocuments};
use crate::query::{Aggregate, Arguments, Groups, Lambda, Purpose};
use crate::types::{Address, Error, Result, ShardId, Value};

/// A request for groups that has not started yet. Set its options, then await it for a
/// [`GroupCursor`].
#[must_use = "groups are made when this is awaited"]
pub struct GroupBy {
    database: Database,
    grouping: GroupQuery,
    /// How old the groups may be; `None` for a read from the leaders.
    max_age: Option<Duration>,
    /// The values of the lambdas' parameters.
    arguments: Arguments,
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
pub struct GroupCursor {
    router: Arc<Router>,
    timeout: Duration,
    /// `None` when the query is over.
    handle: Option<QueryHandle>,
    aggregate: Aggregate,
    age: Duration,
    parts: Vec<ShardGroups>,
}

/// The rest of one shard's groups.
struct ShardGroups {
    shard: ShardId,
    /// The replica that has the next pages.
    at: Address,
    groups: Groups,
    cursor: Option<u64>,
    skipped: SkippedDocuments,
}

impl GroupBy {
    pub(crate) fn new(database: Database, key: Lambda, aggregate: Aggregate) -> GroupBy {
        let mut arguments = Arguments::default();
        let key = arguments.take(Purpose::Key, key);
        let grouping =
            GroupQuery { filter: None, key, aggregate, strict: false, deny_full_scan: false };
        GroupBy { database, grouping, max_age: None, arguments }
    }

    /// The same groups from any replica whose state is at most `max_age` old.
    pub(crate) fn with_max_age(self, max_age: Duration) -> GroupBy {
        GroupBy { max_age: Some(max_age), ..self }
    }

    /// Groups only the documents that this lambda matches.
    pub fn filter(mut self, filter: impl Into<Lambda>) -> Self {
        self.grouping.filter = Some(self.arguments.take(Purpose::Filter, filter.into()));
        self
    }

    /// Sets the value of a name in the lambdas of this query, as [`crate::client::Find::bind`]
    /// does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.arguments.shared.set(name, value);
        self
    }

    /// Fails the query with [`crate::Error::LambdaRaised`] when a lambda raises an error on a
    /// document, instead of skipping the document.
    pub fn strict(mut self) -> Self {
        self.grouping.strict = true;
        self
    }

    async fn run(self) -> Result<GroupCursor> {
        let GroupBy { database, grouping, max_age, arguments } = self;
        let GroupQuery { filter, key, aggregate, .. } = &grouping;
        let texts = [filter.as_deref(), Some(key.as_str()), aggregate.lambda()];
        let bindings =
            arguments.check(database.router().programs(), texts, database.router().env().now())?;

        database.check_unwritten("`group` or `distinct`")?;

        let router = database.router().clone();
        let timeout = database.timeout();
        let handle = QueryHandle::new(router.clone(), timeout);
        let asked = database.ask_all(max_age, Some(&handle), |info| {
            let grouping = GroupQuery { deny_full_scan: info.deny_full_scan, ..grouping.clone() };
            ShardRequest::Group { database: info.id, handle: handle.number(), grouping }
                .bound(&bindings)
        });

        let mut parts = Vec::new();
        let mut age = Duration::ZERO;
        for ShardAnswer { shard, response, age: old, at } in asked.await? {
            age = age.max(old);
            parts.push(ShardGroups::of(shard, at, response, &handle)?);
        }
        let handle = Some(handle);
        let aggregate = grouping.aggregate;
        Ok(GroupCursor { router, timeout, handle, aggregate, age, parts })
    }
}

impl IntoFuture for GroupBy {
    type Output = Result<GroupCursor>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl GroupCursor {
    /// The next group, `None` after the last.
    ///
    /// # Errors
    ///
    /// [`crate::Error::QueryLimit`] when a group takes too much memory,
    /// [`crate::Error::CursorExpired`] when the cursor was not read for too long or a worker with
    /// further groups was restarted, [`crate::Error::Unavailable`] with the shard that did not
    /// answer.
    pub async fn next(&mut self) -> Option<Result<Group>> {
        let next = self.advance().await;
        if !matches!(next, Ok(Some(_))) {
            self.handle = None;
        }
        next.transpose()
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
        self.age
    }

    /// Documents on which a lambda raised an error; they are in no group.
    pub fn skipped(&self) -> SkippedDocuments {
        merge_skipped(self.parts.iter().map(|part| part.skipped.clone()))
    }

    async fn advance(&mut self) -> Result<Option<Group>> {
        let Some(handle) = &self.handle else { return Ok(None) };
        for part in &mut self.parts {
            while part.groups.is_empty()
                && let Some(cursor) = part.cursor
            {
                let deadline = self.router.deadline(self.timeout);
                let next = (handle.number(), cursor);
                let more = self.router.ask_next_page(part.shard, &part.at, next, deadline).await?;
                *part = ShardGroups::of(part.shard, part.at.clone(), more, handle)?;
            }
        }

        let parts = self.parts.iter_mut().map(|part| &mut part.groups);
        let smallest = Groups::pop_smallest(parts, &self.aggregate)?;
        Ok(smallest.map(|(key, value)| Group { key, value }))
    }
}

impl ShardGroups {
    fn of(
        shard: ShardId,
        at: Address,
        response: ShardResponse,
        handle: &QueryHandle,
    ) -> Result<ShardGroups> {
        let ShardResponse::Groups(GroupPage { groups, cursor, skipped }) = response else {
            return Err(Error::unexpected_response(&format!("shard {shard}")));
        };
        if cursor.is_none() {
            handle.ended(shard);
        }
        Ok(ShardGroups { shard, at, groups, cursor, skipped })
    }
}
