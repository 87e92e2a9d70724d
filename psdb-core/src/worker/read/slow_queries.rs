//! Logs queries that take long, with their plans, and remembers the latest ones.
//!
//! The time is that of one answer on one shard: a query that returns many pages, each of them
//! quickly, is not slow. The plan is made again for the log, from the state that the query has
//! read.
//!
//! Invariant: no value of a parameter is logged or remembered. So the lambdas are those that were
//! sent, and the plan has no conditions and no bounds.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::env::lock::{Mutex, rank};
use crate::env::request;
use crate::protocol::{Query, ShardRequest, SlowQuery};
use crate::query::{BoundPrograms, PlanTree};
use crate::shard::DatabaseView;
use crate::types::{Result, ShardId, Value};
use crate::worker::Core;

/// A query that takes longer is slow, unless the worker was told otherwise.
const DEFAULT_LIMIT: Duration = Duration::from_secs(1);
/// How many slow queries are remembered.
const REMEMBERED: usize = 50;
/// How much is remembered of each lambda and plan.
const TEXT_BYTES: usize = 2 << 10;

/// After which time a query is slow, and which ones were.
pub(in crate::worker) struct SlowQueries {
    limit_millis: AtomicU64,
    latest: Mutex<Vec<SlowQuery>, rank::LatestSlowQueries>,
}

impl Default for SlowQueries {
    fn default() -> SlowQueries {
        let limit_millis = AtomicU64::new(DEFAULT_LIMIT.as_millis() as u64);
        SlowQueries { limit_millis, latest: Mutex::default() }
    }
}

impl SlowQueries {
    pub(in crate::worker) fn set_limit(&self, limit: Duration) {
        self.limit_millis.store(limit.as_millis() as u64, Ordering::Relaxed);
    }

    pub(in crate::worker) fn latest(&self) -> Vec<SlowQuery> {
        self.latest.lock().clone()
    }

    fn remember(&self, query: SlowQuery) {
        let mut latest = self.latest.lock();
        if latest.len() == REMEMBERED {
            latest.remove(0);
        }
        latest.push(query);
    }

    pub(in crate::worker) fn limit(&self) -> Duration {
        Duration::from_millis(self.limit_millis.load(Ordering::Relaxed))
    }
}

/// What the log says about a query if it is slow.
pub(in crate::worker) struct Described {
    handle: u64,
    /// What the query reads, without its skip and its limit on results that no plan depends on.
    query: Query,
    programs: BoundPrograms,
}

impl Described {
    /// Describes a request; `None` if it is no query of a user.
    pub(in crate::worker) fn of(
        request: &ShardRequest,
        programs: &BoundPrograms,
    ) -> Option<Described> {
        let (_, handle) = request.query()?;
        let mut programs = programs.clone();
        let query = match request {
            ShardRequest::Pipeline { part, explain: false, .. } => {
                let (texts, bindings, _) = part.reads();
                let [filter, select] = texts.map(|text| text.map(str::to_owned));
                programs = programs.with(bindings);
                Query { filter, select, ..Query::default() }
            }
            ShardRequest::Query { query, .. } => query.clone(),
            ShardRequest::Count { filter, .. } => {
                Query { filter: filter.clone(), ..Query::default() }
            }
            _ => return None,
        };
        Some(Described { handle, query, programs })
    }

    /// Describes the search of a change of many documents.
    pub(in crate::worker) fn of_filter(
        handle: u64,
        filter: &str,
        programs: &BoundPrograms,
    ) -> Described {
        let query = Query { filter: Some(filter.to_owned()), ..Query::default() };
        Described { handle, query, programs: programs.clone() }
    }

    /// The plan, without the values of parameters.
    fn explain(&self, view: &DatabaseView) -> Result<PlanTree> {
        let lambdas = self.programs.compile_all(self.query.lambdas())?;
        let plan = crate::query::explain(view, &self.query.asked(&lambdas))?;
        Ok(self.without_values(&plan))
    }

    /// Writes each step again, from its kind and its indexes. Its own text may have any value.
    fn without_values(&self, plan: &PlanTree) -> PlanTree {
        let text = match (plan.step.as_str(), plan.get("index").or(plan.get("indexes"))) {
            ("scan", _) => match self.advice_of(plan) {
                Some(advice) => format!("scan of all documents; {advice}"),
                None => "scan of all documents".to_owned(),
            },
            (step, Some(Value::String(index))) => format!("{step} {index}"),
            (step, Some(indexes)) => format!("{step} {}", indexes.to_json()),
            (step, None) => step.to_owned(),
        };
        let estimates = plan.facts.iter().filter(|(name, _)| name == "estimated_documents");
        PlanTree {
            step: plan.step.clone(),
            text,
            facts: estimates.cloned().collect(),
            inputs: plan.inputs.iter().map(|input| self.without_values(input)).collect(),
        }
    }

    /// The index that would help a scan, unless a part of its field comes from a parameter.
    fn advice_of<'p>(&self, scan: &'p PlanTree) -> Option<&'p str> {
        let (Value::String(advice), Value::String(field)) =
            (scan.get("advice")?, scan.get("advised_field")?)
        else {
            return None;
        };
        let texts = self.query.lambdas();
        let is_written = |word: &str| texts.iter().flatten().any(|text| text.contains(word));
        field.split(|c: char| !c.is_alphanumeric()).all(is_written).then_some(advice)
    }
}

impl Core {
    /// Logs a query that has taken this long.
    pub(in crate::worker) async fn log_slow_query(
        &self,
        shard: ShardId,
        described: Described,
        view: DatabaseView,
        took: Duration,
    ) {
        let (handle, database) = (described.handle, view.id());
        let texts = described.query.lambdas();
        let [filter, sort, select] = texts.map(|text| text.unwrap_or_default().to_owned());
        let explain = move || match described.explain(&view) {
            Ok(plan) => plan.to_string(),
            Err(error) => format!("none: {}", error.code().as_str()),
        };
        let plan = self.env.blocking(explain).await;

        // The log is a plain file, and the constants of a lambda are values too.
        let is_plain = self.env.key().is_none();
        let [logged_filter, logged_sort, logged_select] =
            [&filter, &sort, &select].map(|text| is_plain.then_some(text.as_str()));
        tracing::warn!(
            request = request::shown(handle),
            %shard,
            %database,
            took_ms = took.as_millis() as u64,
            filter = logged_filter,
            sort = logged_sort,
            select = logged_select,
            plan = plan.trim_end(),
            "a slow query"
        );

        let cut = |text: String| text[..text.floor_char_boundary(TEXT_BYTES)].to_owned();
        let (lambdas, plan) = ([filter, sort, select].map(cut), cut(plan));
        let (time, database) = (self.env.now(), database.visible());
        self.slow_queries.remember(SlowQuery { time, database, shard, took, lambdas, plan });
    }
}
