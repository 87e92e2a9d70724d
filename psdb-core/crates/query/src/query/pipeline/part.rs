//! The part of a pipeline that runs on a shard.
//!
//! - If the documents come in the order of the results, these leave page by page.
//! - If an index can count the groups, only its keys are read.
//! - Otherwise all documents pass first, on several cores.
//!
//! In all three cases the planner of queries chooses how the documents are found.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::job::{Job, Origin};
use super::report::Report;
use super::row::Row;
use super::segment::{Call, End, Kind, Label, Segment};
use crate::codec::{ObjectRef, ValueRef};
use crate::env::Env;
use crate::query::execute::parallel::fold_and_end;
use crate::query::execute::{executor::Found, index_only};
use crate::query::plan::Plan;
use crate::query::plan::planner::{PlanRequest, choose, index_on_key};
use crate::query::plan::ranges::IndexRanges;
use crate::query::search::VectorLengths;
use crate::query::spill::{PAGE_BYTES, Records, Runs, Sorted};
use crate::query::{
    Asked, Bindings, Execution, Meter, PlanTree, Programs, QuerySource, explain, id_of,
};
use crate::types::{DocumentId, Error, Result, Value};

/// The most documents that are read from a query at once.
const READ_DOCUMENTS: usize = 1_000;

/// The most records of a page. A cursor expires if its reader needs too long for one page of each
/// shard.
const PAGE_RECORDS: u64 = 2_000;

/// The first steps of a pipeline, as each shard gets them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShardPart {
    pub segment: Segment,
    /// Documents that are left out, in order: a transaction has written them.
    pub hidden: Vec<DocumentId>,
    pub deny_full_scan: bool,
}

/// A [`ShardPart`] that runs.
pub struct PartRun<S: QuerySource> {
    segment: Segment,
    job: Job,
    meter: Meter,
    /// The query for further documents, if the results leave page by page.
    stream: Option<Stream<S>>,
    output: Sorted,
    /// The next records of the output.
    ready: Records,
}

/// Documents that come in the order of the results.
struct Stream<S: QuerySource> {
    query: Execution<S>,
    waiting: VecDeque<Found>,
    /// How many documents are read next. It grows, since a limit may need only a few.
    wanted: usize,
    is_finished: bool,
    /// How many documents the query has skipped so far.
    skipped: u64,
}

impl ShardPart {
    /// The text of its filter and of the lambda after that, with their parameters, and whether it
    /// is strict.
    pub fn reads(&self) -> ([Option<&str>; 2], Bindings, bool) {
        let calls = [self.segment.filter(), self.segment.first_after_filter()];
        let [filter, next] = calls.map(|call| call.map_or_default(|it| it.values.clone()));
        let texts = calls.map(|call| call.map(|call| call.text.as_str()));
        (texts, Bindings::new([filter, Vec::new(), next]), self.segment.strict)
    }

    /// About how many bytes it takes in a message.
    pub fn size_bytes(&self) -> usize {
        let steps = self.segment.steps.iter().map(|(_, action)| match action {
            super::Action::Join(join) => join.documents.iter().map(bytes::Bytes::len).sum(),
            action => crate::query::bindings::size_bytes(&action.call().values),
        });
        steps.chain(self.hidden.iter().map(|id| id.as_str().len())).sum()
    }

    /// How the documents of `source` would be found.
    pub fn explain<S: QuerySource>(mut self, source: &S, programs: &Programs) -> Result<PlanTree> {
        self.segment.compile(programs, &Meter::default())?;
        if let Some(index) = self.counting_index(source)
            && index_only::has_few_values(source, &index)?
        {
            let step = PlanTree::new("index_keys", format!("{index}, its keys only"));
            return Ok(step.fact("index", Value::String(index.name.as_str().to_owned())));
        }
        let filtered = Asked { order: None, limit: None, ..self.asked() };
        let asked = if self.has_index_order(source)? { self.asked() } else { filtered };
        // The client shows the steps above the one that finds the documents.
        let mut tree = explain(source, &asked)?;
        while matches!(tree.step.as_str(), "limit" | "sort" | "filter")
            && let Some(input) = tree.inputs.pop()
        {
            tree = input;
        }
        Ok(tree)
    }

    /// Begins to run on the documents of `source`. This blocks.
    pub fn begin<S: QuerySource>(
        mut self,
        source: S,
        (programs, env): (&Programs, &Env),
        meter: &dyn Fn() -> Meter,
    ) -> Result<PartRun<S>> {
        let lengths = VectorLengths::of(&source)?;
        let own_meter = meter().strict(self.segment.strict).with_vector_lengths(lengths.clone());
        self.segment.compile(programs, &own_meter)?;
        // Later steps may get other vectors than the stored ones.
        if let Some((lengths, call)) = lengths.zip(self.segment.first_after_filter()) {
            lengths.check(call.program().code())?;
        }
        if self.deny_full_scan {
            // A strict `Database::group` has always been allowed where an index fits its filter.
            let is_released = matches!(&self.segment.end.1, End::Group(it) if it.is_command);
            let select = self.segment.first_after_filter().map(Call::program);
            let strict = self.segment.strict && !is_released;
            Asked { select, strict, ..self.asked() }.allowed(&source)?;
        }

        let mut job = Job::new(&self.segment, env);
        let is_in_order = self.segment.end.1 == End::Pass && self.hidden.is_empty();
        let (stream, output) = if is_in_order || self.has_index_order(&source)? {
            let query = Execution::of(source, &self.asked()).metered(meter()).spilling(env);
            let wanted = self.segment.limit.map_or(READ_DOCUMENTS, |limit| limit.min(16) as usize);
            let waiting = VecDeque::new();
            (
                Some(Stream { query, waiting, wanted, is_finished: false, skipped: 0 }),
                Sorted::default(),
            )
        } else {
            let runs = self.read_all(&source, &mut job, env, &own_meter)?;
            (None, job.merge(&self.segment, (runs, self.segment.limit), &own_meter)?)
        };
        Ok(PartRun {
            segment: self.segment,
            job,
            meter: own_meter,
            stream,
            output,
            ready: Records::default(),
        })
    }

    /// The query for the documents. It has as much of the segment as a query can do.
    fn asked(&self) -> Asked<'_> {
        let Segment { steps, end, limit, strict, .. } = &self.segment;
        let filter = self.segment.filter().map(Call::program);
        let is_alone = steps.len() == usize::from(filter.is_some());
        let (order, limit) = match &end.1 {
            End::Sort(keys) if is_alone && keys.len() == 1 => {
                (Some((keys[0].call.program(), keys[0].descending)), *limit)
            }
            End::Pass if is_alone => (None, *limit),
            _ => (None, None),
        };
        Asked { filter, order, limit, select: None, strict: *strict }
    }

    /// Whether the planner reads the documents in the order of the sort, through an index.
    fn has_index_order<S: QuerySource>(&self, source: &S) -> Result<bool> {
        let asked = self.asked();
        if asked.order.is_none() || !self.hidden.is_empty() {
            return Ok(false);
        }
        let chosen = choose(source, asked.plan_request())?;
        Ok(chosen.ranking.is_some() || matches!(chosen.plan, Plan::InOrder { .. }))
    }

    /// The index on the only key, if all documents are only counted by that key.
    fn counting_index<S: QuerySource>(&self, source: &S) -> Option<IndexRanges> {
        let Segment { steps, end: (_, End::Group(grouping)), strict: false, .. } = &self.segment
        else {
            return None;
        };
        let [(_, key)] = grouping.keys.as_slice() else { return None };
        let is_all = self.segment.filter().is_some_and(|filter| filter.program().is_always_true());
        let only_counts = grouping.measures.iter().all(|measure| measure.kind == Kind::Count);
        let may_count = steps.len() == usize::from(is_all) && only_counts && self.hidden.is_empty();
        index_on_key(source, key.program()).filter(|_| may_count)
    }

    /// Runs the segment on all documents. `job` gets the counts.
    fn read_all<S: QuerySource>(
        &self,
        source: &S,
        job: &mut Job,
        env: &Env,
        meter: &Meter,
    ) -> Result<Runs> {
        let (segment, hidden) = (&self.segment, &self.hidden);
        if let Some(index) = self.counting_index(source)
            && index_only::groups(source, &index, meter, |first, count| {
                job.count_in_group(segment, (first.root(), count), meter)
            })?
        {
            return Ok(job.take(segment)?.0);
        }

        let filter = segment.filter().map(Call::program);
        let request = PlanRequest {
            filter,
            strict: segment.strict,
            meter: Some(meter),
            ..PlanRequest::default()
        };
        let first = filter.or(segment.first_after_filter().map(Call::program));
        let push = |job: &mut Job, document: ObjectRef<'_>, meter: &Meter| {
            let is_hidden = !hidden.is_empty()
                && hidden.binary_search_by(|id| id.as_str().cmp(id_of(document))).is_ok();
            if is_hidden { Ok(()) } else { job.push((segment, 0), row_of(document), meter) }
        };
        let plan = choose(source, request)?;
        let mut runs = Runs::new(env);
        let begin = || Job::new(segment, env).in_order(plan.plan == Plan::Scan);
        let end = |mut part: Job| (part.take(segment), part.report());
        for (taken, report) in fold_and_end(source, (&plan, first), meter, (begin, end), push)? {
            runs.join(taken?.0);
            job.report_mut().add(&report);
        }
        Ok(runs)
    }
}

impl<S: QuerySource> PartRun<S> {
    /// The next records. There is at least one, unless the part is finished. This blocks.
    pub fn next_page(&mut self) -> Result<Records> {
        if self.ready.is_empty() {
            self.ready = self.compute()?;
        }
        // A window reads whole partitions. With whole pages, the next is merged in the meantime.
        if matches!(self.segment.end.1, End::Window(_)) {
            return Ok(std::mem::take(&mut self.ready));
        }
        Ok(self.ready.take_first(PAGE_RECORDS).0)
    }

    fn compute(&mut self) -> Result<Records> {
        let PartRun { segment, job, meter, .. } = self;
        while self.output.is_finished()
            && let Some(stream) = &mut self.stream
        {
            while !job.has_enough()
                && let Some(found) = stream.next(segment, job.report_mut())?
            {
                let first = usize::from(segment.filter().is_some());
                job.push((segment, first), row_of(found.document.root()), meter)?;
            }
            let taken = job.take(segment)?;
            self.output = job.merge(segment, taken, meter)?;
            if job.left() == Some(0) || stream.is_finished && stream.waiting.is_empty() {
                self.stream = None;
            }
        }
        self.output.next_page().map_err(|error| segment.end.0.name(error))
    }

    pub fn is_finished(&self) -> bool {
        self.stream.is_none() && self.output.is_finished() && self.ready.is_empty()
    }

    pub fn report(&self) -> Report {
        self.job.report()
    }

    /// About how many bytes it keeps in memory until its next page.
    pub fn kept_bytes(&self) -> u64 {
        let stream = self.stream.as_ref().map_or(0, |stream| {
            stream.query.kept_bytes() + stream.waiting.iter().map(Found::kept_size).sum::<u64>()
        });
        let tables = self.segment.steps.iter().map(|(_, action)| match action {
            super::Action::Join(join) => join.table.bytes() as u64,
            _ => 0,
        });
        stream + self.output.held_bytes() + self.ready.rest().len() as u64 + tables.sum::<u64>()
    }
}

impl<S: QuerySource> Stream<S> {
    fn next(&mut self, segment: &Segment, report: &mut Report) -> Result<Option<Found>> {
        // The query has the filter, and the key of a sort. It does not say which of them raised.
        let unknown = Label::default();
        let label = match (segment.filter(), &segment.end) {
            (Some(_), (_, End::Pass)) => &segment.steps[0].0,
            (Some(_), _) => &unknown,
            (None, (label, _)) => label,
        };

        while self.waiting.is_empty() && !self.is_finished {
            let page = self.query.next_page(self.wanted.max(1), PAGE_BYTES);
            let page = page.map_err(|error| match error {
                Error::LambdaRaised { id, raised } => {
                    Error::LambdaRaised { id, raised: label.raised(&raised) }
                }
                error => label.name(error),
            })?;
            self.wanted = READ_DOCUMENTS.min(2 * self.wanted + 1);
            report.skipped += page.skipped.count - self.skipped;
            self.skipped = page.skipped.count;
            if let Some((id, raised)) =
                page.skipped.first.filter(|it| report.is_first(it.0.as_str()))
            {
                report.first_skipped = Some((id, label.raised(&raised)));
            }
            if segment.filter().is_some() {
                report.count(segment.steps[0].0.number, page.found.len() as u64);
            }
            (self.waiting, self.is_finished) = (page.found.into(), page.finished);
        }
        Ok(self.waiting.pop_front())
    }
}

fn row_of(document: ObjectRef<'_>) -> (Origin<'_>, Row<'_>) {
    (Origin::Document(document), Row::of(ValueRef::Object(document)))
}
