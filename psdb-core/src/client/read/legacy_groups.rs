//! Groups as release 0.1.1 computes them. This is used while a node of it is in the cluster.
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

use std::sync::Arc;
use std::time::Duration;

use super::cursor::merge_skipped;
use super::group::{Group, GroupBy};
use super::scatter::ShardAnswer;
use crate::client::route::query_handle::QueryHandle;
use crate::client::route::router::Router;
use crate::protocol::{GroupPage, GroupQuery, ShardRequest, ShardResponse, SkippedDocuments};
use crate::query::{Aggregate, Arguments, Groups, Purpose};
use crate::types::{Address, Error, Result, ShardId};

/// Groups sorted by their keys. Dropping them stops the query.
pub(super) struct LegacyGroups {
    router: Arc<Router>,
    timeout: Duration,
    /// `None` when the query is over.
    handle: Option<QueryHandle>,
    aggregate: Aggregate,
    pub(super) age: Duration,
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

impl LegacyGroups {
    pub(super) async fn ask(request: &GroupBy) -> Result<LegacyGroups> {
        let GroupBy { database, max_age, .. } = request;
        let mut arguments = Arguments::default();
        arguments.shared = request.parameters.clone();
        let grouping = GroupQuery {
            filter: request.filter.clone().map(|filter| arguments.take(Purpose::Filter, filter)),
            key: arguments.take(Purpose::Key, request.key.clone()),
            aggregate: request.aggregate.clone(),
            strict: request.strict,
            deny_full_scan: false,
        };
        let GroupQuery { filter, key, aggregate, .. } = &grouping;
        let texts = [filter.as_deref(), Some(key.as_str()), aggregate.lambda()];
        let bindings =
            arguments.check(database.router().programs(), texts, database.router().env().now())?;

        let router = database.router().clone();
        let timeout = database.timeout();
        let handle = QueryHandle::new(router.clone(), timeout);
        let asked = database.ask_all(*max_age, Some(&handle), |info| {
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
        Ok(LegacyGroups { router, timeout, handle, aggregate, age, parts })
    }

    /// The next group, `None` after the last and after an error.
    pub(super) async fn next(&mut self) -> Result<Option<Group>> {
        let next = self.advance().await;
        if !matches!(next, Ok(Some(_))) {
            self.handle = None;
        }
        next
    }

    pub(super) fn skipped(&self) -> SkippedDocuments {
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
