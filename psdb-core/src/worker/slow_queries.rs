//! Logs queries that take long, with their plans.
//!
//! The time is that of one answer on one shard: a query that returns many pages, each of them
//! quickly, is not slow. The plan is made again for the log, from the state that the query has
//! read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Core;
use super::queries::Lambdas;
use crate::env::request;
use crate::protocol::{Among, Query, ShardRequest};
use crate::query::{PlanTree, Programs};
use crate::shard::DatabaseView;
use crate::types::{Result, ShardId};

/// A query that takes longer is slow, unless the worker was told otherwise.
const DEFAULT_LIMIT: Duration = Duration::from_secs(1);

/// After which time a query is slow.
pub(super) struct SlowQueries {
    limit_millis: AtomicU64,
}

impl Default for SlowQueries {
    fn default() -> SlowQueries {
        SlowQueries { limit_millis: AtomicU64::new(DEFAULT_LIMIT.as_millis() as u64) }
    }
}

impl SlowQueries {
    pub(super) fn set_limit(&self, limit: Duration) {
        self.limit_millis.store(limit.as_millis() as u64, Ordering::Relaxed);
    }

    pub(super) fn limit(&self) -> Duration {
        Duration::from_millis(self.limit_millis.load(Ordering::Relaxed))
    }
}

/// What the log says about a query if it is slow.
pub(super) struct Described {
    handle: u64,
    /// What the query reads, without its skip and its limit on results that no plan depends on.
    query: Query,
}

impl Described {
    /// Describes a request; `None` if it is no query of a user.
    pub(super) fn of(request: &ShardRequest) -> Option<Described> {
        let (_, handle) = request.query()?;
        let filtered =
            |filter: &Option<String>| Query { filter: filter.clone(), ..Query::default() };
        let query = match request {
            ShardRequest::Query { query, .. } => query.clone(),
            ShardRequest::Group { grouping, .. } => {
                Query { select: Some(grouping.key.clone()), ..filtered(&grouping.filter) }
            }
            ShardRequest::Select { filter, among: Among::After(_), .. } => {
                filtered(&Some(filter.clone()))
            }
            ShardRequest::Count { filter, .. } => filtered(filter),
            _ => return None,
        };
        Some(Described { handle, query })
    }

    /// Describes the search of a change of many documents.
    pub(super) fn of_filter(handle: u64, filter: &str) -> Described {
        Described { handle, query: Query { filter: Some(filter.to_owned()), ..Query::default() } }
    }

    fn plan(&self, view: &DatabaseView, programs: &Programs) -> Result<PlanTree> {
        let lambdas = Lambdas::compile(&self.query, programs)?;
        crate::query::explain(view, &lambdas.asked(&self.query))
    }
}

impl Core {
    /// Logs a query that has taken this long.
    pub(super) async fn log_slow_query(
        &self,
        shard: ShardId,
        described: Described,
        view: DatabaseView,
        took: Duration,
    ) {
        let programs = self.programs.clone();
        let database = view.id();
        let explain = move || {
            let plan = described.plan(&view, &programs);
            (described, plan.map_or_else(|error| error.to_string(), |plan| plan.to_string()))
        };
        let (Described { handle, query }, plan) = self.env.blocking(explain).await;
        tracing::warn!(
            request = request::shown(handle),
            %shard,
            %database,
            took_ms = took.as_millis() as u64,
            filter = query.filter.as_deref().unwrap_or(""),
            sort = query.order.as_ref().map_or("", |order| order.key.as_str()),
            select = query.select.as_deref().unwrap_or(""),
            plan = plan.trim_end(),
            "a slow query"
        );
    }
}
