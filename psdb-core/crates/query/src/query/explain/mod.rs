//! How a query would run, or how it ran, as a tree of steps.
//!
//! ```text
//! first 10
//! └─ sort by lambda d: d['name'], largest first
//!    └─ filter lambda d: d['age'] > 30
//!       └─ index role where role == 'Dev' (about 40 documents expected)
//! ```
//! A filter is shown without the conditions that the index below it has decided. A scan names the
//! index that would help. [`analyze_spilling`] runs the query, and adds to the steps what was read
//! and how many results there were. The caller measures the time.

pub(super) mod full_scan;
pub(super) mod plan_tree;
pub(super) mod remaining_filter;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::execute::executor::Execution;
use super::plan::planner::{PlanRequest, choose, suggest_index, suggest_search_index};
use super::plan::{ChosenPlan, Plan};
use super::search::{LookAtSome, LookAtStored, OpenIndex, StoredEntries};
use super::source::{Direction, Documents, Estimate, Ids, LookAtEntry, QuerySource, SourceIndex};
use super::{Meter, PlanTree, Program};
use crate::codec::EncodedDocument;
use crate::env::Env;
use crate::types::{DocumentId, Error, IndexName, Result, Value, counted};
use remaining_filter::residual;

/// A query that is to be explained.
#[derive(Clone, Copy, Debug, Default)]
pub struct Asked<'q> {
    /// The lambda that selects documents.
    pub filter: Option<&'q Program>,
    /// The lambda of the sort key, and whether the largest comes first.
    pub order: Option<(&'q Program, bool)>,
    /// The most results that the query returns.
    pub limit: Option<u64>,
    /// The lambda whose value is returned for each document, instead of the document.
    pub select: Option<&'q Program>,
    /// Whether the lambdas are evaluated as in Python, and on every document.
    pub strict: bool,
}

impl<'q> Asked<'q> {
    /// The same query, whose plan names the values of the parameters.
    fn with_constants(&self) -> Asked<'q> {
        Asked { filter: self.filter.map(Program::with_constants), ..*self }
    }

    /// The query as the planner needs it.
    pub(super) fn plan_request(&self) -> PlanRequest<'q> {
        let Asked { filter, order, limit, strict, .. } = *self;
        PlanRequest { filter, order, limit, strict, count_only: false, meter: None }
    }
}

/// The steps with which `source` would run a query, the last step first.
///
/// # Errors
///
/// The errors of counting the entries of indexes.
pub fn explain<S: QuerySource>(source: &S, query: &Asked<'_>) -> Result<PlanTree> {
    let query = &query.with_constants();
    let chosen = choose(source, query.plan_request())?;
    Ok(steps(query, &chosen, chosen_step(source, query, &chosen)?))
}

/// Runs a query to its end, and returns its steps with the number of entries and documents that
/// were read, and the number of results. It has the budgets of `meter`.
/// A sort may spill into the temporary files of `env`.
///
/// # Errors
///
/// The errors of running the query.
pub fn analyze_spilling<S: QuerySource>(
    source: S,
    query: &Asked<'_>,
    meter: Meter,
    env: Option<&Env>,
) -> Result<PlanTree> {
    let query = &query.with_constants();
    let mut chosen = choose(&source, query.plan_request())?;

    // Run the query on a source that counts what is read.
    let read = ReadCounters::default();
    let counting = CountingSource { source, read: read.clone() };
    let mut execution = Execution::of(counting, query).metered(meter);
    if let Some(env) = env {
        execution = execution.spilling(env);
    }

    let mut results = 0;
    let mut skipped = 0;
    let mut finished = false;

    while !finished {
        let page = execution.next_page(PAGE_RESULTS, PAGE_BYTES)?;
        results += page.found.len() as u64;
        skipped = page.skipped.count;
        finished = page.finished;
    }

    // Show the plan that ran, which may not be the one that was chosen.
    let (entries, documents) = read.entries_and_documents();
    if let Some(plan) = execution.second_plan() {
        chosen = ChosenPlan { plan: plan.clone(), ..ChosenPlan::default() };
        chosen.documents = execution.source().count();
    }
    let step = chosen_step(execution.source(), query, &chosen)?;

    // Add the counts to the step that found the documents.
    let number = |number: u64| Value::Int(i128::from(number));
    let step = step
        .fact("entries_read", number(entries))
        .fact("documents_read", number(documents))
        .fact("results", number(results))
        .fact("skipped", number(skipped));
    let (entries, documents) = (counted(entries, "entries"), counted(documents, "documents"));
    let read = format!("{entries}, {documents} read, {}", counted(results, "results"));
    let step = PlanTree { text: format!("{}; {read}", step.text), ..step };

    Ok(steps(query, &chosen, step))
}

/// How many results [`analyze_spilling`] reads at once.
const PAGE_RESULTS: usize = 1_000;
/// How many bytes of results [`analyze_spilling`] reads at once.
const PAGE_BYTES: usize = 1 << 20;

/// The step that finds the documents.
fn chosen_step<S: QuerySource>(
    source: &S,
    query: &Asked<'_>,
    chosen: &ChosenPlan,
) -> Result<PlanTree> {
    if let Some(ranking) = &chosen.ranking {
        return Ok(ranking.tree());
    }
    let mut step = chosen.plan.tree();
    if chosen.by_choice {
        step.text = format!("{}: the indexes there are would save too little", step.text);
        step = step.fact("by_choice", Value::Bool(true));
    }

    if let Some(advice) = suggest_search_index(query.plan_request(), &source.search_indexes()?) {
        step.text = format!("{}; {advice}", step.text);
        step = step.fact("advice", Value::String(advice));
    } else if matches!(chosen.plan, Plan::Scan)
        && let Some(field) = suggest_index(query.plan_request(), &source.indexes())
    {
        let argument = field.to_argument();
        // The user copies the command. So the quote around it must not occur in it.
        let quote = if argument.starts_with('\'') { '`' } else { '\'' };
        let advice = format!("{quote}index create {argument}{quote} would help");
        step.text = format!("{}; {advice}", step.text);
        step = step.fact("advice", Value::String(advice));
        step = step.fact("advised_field", Value::String(field.to_string()));
    }

    Ok(step.fact("estimated_documents", Value::Int(i128::from(chosen.documents))))
}

/// Adds the steps that run on the documents of the step `found`.
fn steps(query: &Asked<'_>, chosen: &ChosenPlan, found: PlanTree) -> PlanTree {
    let mut tree = found;
    let mut then = |step: PlanTree| {
        let inner = std::mem::replace(&mut tree, step);
        tree.inputs.push(inner);
    };

    let text = |text: &str| Value::String(text.to_owned());

    if let Some(filter) = query.filter {
        let left =
            residual(filter, if chosen.ranking.is_some() { &Plan::Scan } else { &chosen.plan });
        let step = match &left {
            Some(left) => PlanTree::new("filter", format!("filter {left}")),
            None => PlanTree::new("filter", "filter: decided by the index"),
        };
        let left = left.map_or(Value::Null, Value::String);
        then(step.fact("lambda", text(filter.text())).fact("residual", left));
    }

    if let Some(select) = query.select {
        let step = PlanTree::new("select", format!("select {}", select.text()));
        then(step.fact("lambda", text(select.text())));
    }

    let in_order = matches!(chosen.plan, Plan::InOrder { .. });
    if let Some((key, descending)) = query.order
        && !in_order
    {
        let largest = if descending { ", largest first" } else { "" };
        let step = PlanTree::new("sort", format!("sort by {}{largest}", key.text()));
        then(step.fact("lambda", text(key.text())));
    }

    if let Some(limit) = query.limit {
        let results = Value::Int(i128::from(limit));
        then(PlanTree::new("limit", format!("first {limit}")).fact("results", results));
    }
    tree
}

/// How many entries and how many documents were read, in this order.
#[derive(Clone, Debug, Default)]
struct ReadCounters(Arc<[AtomicU64; 2]>);

/// The place of the entries in [`ReadCounters`].
const ENTRIES: usize = 0;
/// The place of the documents in [`ReadCounters`].
const DOCUMENTS: usize = 1;

impl ReadCounters {
    fn count(&self, kind: usize) {
        self.0[kind].fetch_add(1, Ordering::Relaxed);
    }

    fn entries_and_documents(&self) -> (u64, u64) {
        (self.0[ENTRIES].load(Ordering::Relaxed), self.0[DOCUMENTS].load(Ordering::Relaxed))
    }
}

/// A source that counts the entries and documents that are read from it.
struct CountingSource<S> {
    source: S,
    read: ReadCounters,
}

impl<S: QuerySource> QuerySource for CountingSource<S> {
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a> {
        Box::new(self.source.documents(after).inspect(|_| self.read.count(DOCUMENTS)))
    }

    fn visit_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtEntry<'_>,
    ) -> Result<()> {
        self.source.visit_entries(index, bounds, direction, &mut |entry| {
            self.read.count(ENTRIES);
            look(entry)
        })
    }

    fn index_ids<'a>(&'a self, index: &IndexName, bounds: (&[u8], &[u8])) -> Ids<'a> {
        Box::new(self.source.index_ids(index, bounds).inspect(|_| self.read.count(ENTRIES)))
    }

    fn count_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        on_progress: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<u64> {
        self.source.count_entries(index, bounds, on_progress)
    }

    fn estimate_entries(&self, index: &IndexName, bounds: (&[u8], &[u8])) -> Result<Estimate> {
        let estimate = self.source.estimate_entries(index, bounds)?;
        estimate.ids.iter().flatten().for_each(|_| self.read.count(ENTRIES));
        Ok(estimate)
    }

    fn document(&self, id: &str) -> Result<Option<EncodedDocument>> {
        self.read.count(DOCUMENTS);
        self.source.document(id)
    }

    fn indexes(&self) -> Arc<[SourceIndex]> {
        self.source.indexes()
    }

    fn search_indexes(&self) -> Result<Vec<OpenIndex>> {
        let counting = |OpenIndex { index, entries }| {
            let entries = CountingSource { source: entries, read: self.read.clone() };
            OpenIndex { index, entries: Arc::new(entries) }
        };
        Ok(self.source.search_indexes()?.into_iter().map(counting).collect())
    }

    fn count(&self) -> u64 {
        self.source.count()
    }

    fn bytes(&self) -> u64 {
        self.source.bytes()
    }
}

impl StoredEntries for CountingSource<Arc<dyn StoredEntries>> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.read.count(ENTRIES);
        self.source.get(key)
    }

    fn visit(
        &self,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtStored<'_>,
    ) -> Result<()> {
        self.source.visit(bounds, direction, &mut |key, value| {
            self.read.count(ENTRIES);
            look(key, value)
        })
    }

    fn visit_all(&self, bounds: (&[u8], &[u8]), look: &mut LookAtSome<'_>) -> Result<()> {
        self.source.visit_all(bounds, &mut |entries| {
            self.read.0[ENTRIES].fetch_add(entries.len() as u64, Ordering::Relaxed);
            look(entries)
        })
    }

    fn divide(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        self.source.divide(parts)
    }

    fn damaged(&self, key: &[u8]) -> Error {
        self.source.damaged(key)
    }
}

#[cfg(test)]
mod tests;
