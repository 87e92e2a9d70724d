//! Runs a query over a [`QuerySource`], page by page.
//!
//! ```text
//! no order, scan     reads in `_id` order; a page begins after the last id of the page before
//! no order, index    takes ids from the indexes, in `_id` order; each page reads the next ones
//! order, index       reads in the order of the index until there are enough (`index_order_scan`)
//! order, too large   reads in the order of an index, page by page (`ordered_ids`)
//! order, search      reads the best candidates of search indexes (`ranked`)
//! order              finds every match with its key; sorts them, or keeps the first K (`top_k`)
//! order, many        finds every match, and sorts them on disk if necessary (`spilled`)
//! count              uses the keys alone where they are certain (`index_only`)
//! ```
//! A long scan uses several cores (`parallel`).
//!
//! The whole filter runs on every document that the plan yields. So a plan can only save work, and
//! cannot change the answer. The `select` lambda runs as soon as a document matches, before the
//! limit applies: a document that is skipped does not use up a place among the results.
//!
//! A document on which a lambda raises ends the query, unless its meter skips errors (`skipped`).
//!
//! Invariants:
//! 1. A page ends at its limits, but it has at least one result if there is one.
//! 2. The results and their order do not depend on the plan.
//!
//! **See also:** `client`, which merges the results of several shards.

mod ranked;
mod scan;

use std::collections::VecDeque;
use std::sync::Arc;

use super::aggregate::size;
use super::id_stream::IdStream;
use super::index_only;
use super::index_order_scan::{IndexOrderScan, ValueGroup, WaitingIds};
use super::index_scan::documents;
use super::ordered_ids::{NextDocuments, OrderedIds};
use super::parallel::{Sifted, fold};
use super::prefetch::{AtHand, DOCUMENTS_AT_ONCE, Prefetch};
use super::resume::PageStart;
use super::skipped::Skipped;
use super::spilled::{self, SpilledResults};
use super::time_order_scan::TimeOrderScan;
use super::top_k::{RankedResult, TopK};
use crate::codec::{EncodedDocument, ObjectRef, Place, ValueRef};
use crate::env::Env;
use crate::query::plan::field::Field;
use crate::query::plan::planner::{PlanRequest, choose, in_order_of_index};
use crate::query::plan::ranges::IndexRanges;
use crate::query::plan::{ChosenPlan, Plan};
use crate::query::source::QuerySource;
use crate::query::spill::{Runs, Sorter};
use crate::query::{Asked, Meter, Program};
use crate::types::{DocumentId, Error, Result, Value};

/// About how many bytes a waiting result takes besides its values.
const RESULT_OVERHEAD: u64 = 96;

/// A sort for more results than these expects to spill.
const MAX_TOP_RESULTS: u64 = 1_000;

/// One result of a query.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// The key that the results are sorted by, if the query has an order. If the lambda returns a
    /// time, the key is a text that sorts in the same order as the times.
    pub key: Option<Value>,
    /// The document.
    pub document: EncodedDocument,
    /// The value of the `select` lambda, if the query has one.
    pub selected: Option<Value>,
}

/// One page of results.
#[derive(Clone, Debug, PartialEq)]
pub struct Results {
    /// The results, in the query's order.
    pub found: Vec<Found>,
    /// Whether this is the last page.
    pub finished: bool,
    /// The documents skipped so far.
    pub skipped: Skipped,
}

/// The result of [`count`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counted {
    /// How many documents match.
    pub count: u64,
    /// The documents that were skipped.
    pub skipped: Skipped,
}

/// A running query. It owns its source, so it can wait between two pages.
pub struct Execution<S: QuerySource> {
    source: S,
    lambdas: Lambdas,
    /// Only results after this key and id are returned.
    after: Option<(Option<Value>, DocumentId)>,
    /// How many results may still be returned.
    remaining: u64,
    skipped: Skipped,
    is_strict: bool,
    meter: Meter,
    state: ExecutorPhase,
    /// The plan that took the place of the chosen one, which needed too much memory or
    /// read too many documents.
    second_plan: Option<Plan>,
    /// Has the temporary files. Without it, a sort that outgrows its memory is refused.
    env: Option<Env>,
}

enum ExecutorPhase {
    /// Nothing has been read yet.
    NotStarted,
    /// A scan that continues after this id.
    Scan(Option<DocumentId>),
    /// A scan that has found some of its next documents already.
    Sifted(Sifted),
    /// The documents with these ids are still to be read. The ids come from indexes.
    Ids(IdStream),
    /// Everything has been read. These results are not returned yet.
    Ready(VecDeque<Found>),
    /// These results come next, then the documents with these ids. Both are in the order of the
    /// query.
    InOrder(VecDeque<Found>, OrderedIds),
    /// As `Ready`, but the results may be on disk.
    Spilled(Box<SpilledResults>),
}

/// The id of a stored document. Every source yields documents that have one.
pub fn id_of<'d>(document: impl Into<ObjectRef<'d>>) -> &'d str {
    // Stored documents begin with their ids.
    match document.into().get_near("_id", &Place::default()) {
        Some(ValueRef::Str(id)) => id,
        _ => "",
    }
}

impl Found {
    /// About how many bytes the result takes in memory while it waits.
    pub(crate) fn kept_size(&self) -> u64 {
        let values = self.key.iter().chain(&self.selected);
        let document = self.document.bytes().len() as u64;
        RESULT_OVERHEAD + document + values.map(size).sum::<u64>()
    }

    /// About how many bytes the result adds to a page.
    fn page_size(&self) -> usize {
        match &self.selected {
            Some(value) => usize::try_from(size(value)).unwrap_or(usize::MAX),
            None => self.document.bytes().len(),
        }
    }
}

/// Counts the documents that match `filter`, or all of them.
///
/// # Errors
///
/// [`Error::QueryLimit`] when the evaluation exceeds a limit, and [`Error::LambdaRaised`].
pub fn count<S: QuerySource>(source: &S, filter: Option<&Program>) -> Result<Counted> {
    count_within(source, filter, &Meter::default())
}

/// Like [`count`], within the budgets of `meter`.
///
/// # Errors
///
/// The same as [`count`], and [`Error::Cancelled`].
pub fn count_within<S: QuerySource>(
    source: &S,
    filter: Option<&Program>,
    meter: &Meter,
) -> Result<Counted> {
    let mut skipped = Skipped::default();
    let Some(program) = filter else { return Ok(Counted { count: source.count(), skipped }) };
    let chosen = choose(
        source,
        PlanRequest { filter, count_only: true, meter: Some(meter), ..PlanRequest::default() },
    )?;
    meter.expect(chosen.documents)?;

    // Use the keys of an index alone, if they are certain.
    if let Some(count) = index_only::count(source, &chosen, program, &mut skipped, meter)? {
        return Ok(Counted { count, skipped });
    }

    // Otherwise run the filter on every document that the plan yields.
    let begin = || Counted { count: 0, skipped: Skipped::default() };
    let parts = fold(source, (&chosen, filter), meter, begin, |part, document, meter| {
        part.count += u64::from(part.skipped.matches(filter, document, meter)?);
        Ok(())
    })?;
    let count = parts.iter().map(|part| part.count).sum();
    for part in parts {
        skipped.join(part.skipped);
    }
    Ok(Counted { count, skipped })
}

impl<S: QuerySource> Execution<S> {
    /// A query for the documents of `source` that match `filter`. `order` is the lambda of the sort
    /// key, and whether the largest comes first; without it the results are in `_id` order. At most
    /// `limit` documents are returned.
    pub fn new(
        source: S,
        filter: Option<Program>,
        order: Option<(Program, bool)>,
        limit: Option<u64>,
    ) -> Self {
        let remaining = limit.unwrap_or(u64::MAX);
        let skipped = Skipped::default();
        let meter = Meter::default();
        let state = ExecutorPhase::NotStarted;
        let lambdas = Lambdas { filter, order, select: None };
        let after = None;
        let second_plan = None;
        Execution {
            source,
            lambdas,
            after,
            remaining,
            skipped,
            is_strict: false,
            meter,
            state,
            second_plan,
            env: None,
        }
    }

    /// The query that `asked` describes.
    pub fn of(source: S, asked: &Asked<'_>) -> Self {
        let order = asked.order.map(|(key, descending)| (key.clone(), descending));
        let execution = Execution::new(source, asked.filter.cloned(), order, asked.limit);
        execution.selecting(asked.select.cloned()).strict(asked.strict)
    }

    /// Returns the value of `select` for each document, instead of the document.
    #[must_use]
    pub fn selecting(mut self, select: Option<Program>) -> Self {
        self.lambdas.select = select;
        self
    }

    /// Returns only the results that come after this key and id in the order of the query.
    #[must_use]
    pub fn after(mut self, place: Option<(Option<Value>, DocumentId)>) -> Self {
        self.after = place;
        self
    }

    /// If `strict`, the lambdas are evaluated as in Python, and on every document.
    #[must_use]
    pub fn strict(mut self, strict: bool) -> Self {
        (self.is_strict, self.meter) = (strict, self.meter.strict(strict));
        self
    }

    /// Runs the query within these budgets.
    #[must_use]
    pub fn metered(mut self, meter: Meter) -> Self {
        self.meter = meter.strict(self.is_strict);
        self
    }

    /// Begins a query without order with the ascending `ids` that its plan would find.
    pub(super) fn begin_with(&mut self, ids: Vec<DocumentId>) -> Result<()> {
        self.meter.expect(self.remaining.min(ids.len() as u64))?;
        self.state =
            ExecutorPhase::Ids(IdStream::of_all(ids, self.after.as_ref().map(|(_, id)| id)));
        Ok(())
    }

    /// Lets a sort spill into the temporary files of `env`.
    #[must_use]
    pub fn spilling(mut self, env: &Env) -> Self {
        self.env = self.lambdas.order.is_some().then(|| env.clone());
        self
    }

    /// The next results: at most `max_documents`. The page also ends when its results have
    /// `max_bytes` or more.
    ///
    /// # Errors
    ///
    /// [`Error::QueryLimit`] when the evaluation exceeds a limit, and [`Error::LambdaRaised`].
    /// The query cannot continue after an error.
    pub fn next_page(&mut self, max_documents: usize, max_bytes: usize) -> Result<Results> {
        if matches!(self.state, ExecutorPhase::NotStarted) {
            self.state = self.begin()?;
        }

        let (found, finished) = match std::mem::replace(&mut self.state, ExecutorPhase::NotStarted)
        {
            ExecutorPhase::Ready(mut ready) => {
                let found = take_page(&mut ready, max_documents, max_bytes);
                let finished = ready.is_empty();
                self.state = ExecutorPhase::Ready(ready);
                (found, finished)
            }
            scan @ (ExecutorPhase::Scan(_) | ExecutorPhase::Sifted(_)) => {
                self.next_by_scan(scan, max_documents, max_bytes)?
            }
            ExecutorPhase::Ids(ids) => self.next_by_ids(ids, max_documents, max_bytes)?,
            ExecutorPhase::InOrder(ready, ids) => {
                self.next_in_order(ready, ids, max_documents, max_bytes)?
            }
            ExecutorPhase::Spilled(mut results) => {
                let (mut found, mut bytes) = (Vec::new(), 0);
                while found.len() < max_documents
                    && bytes < max_bytes
                    && let Some(next) = results.next()?
                {
                    bytes += next.page_size();
                    found.push(next);
                }
                let finished = results.is_finished();
                self.state = ExecutorPhase::Spilled(results);
                (found, finished)
            }
            ExecutorPhase::NotStarted => unreachable!("a query begins before its first page"),
        };

        Ok(Results { found, finished, skipped: self.skipped.clone() })
    }

    /// About how many bytes the query keeps in memory until its next page.
    pub fn kept_bytes(&self) -> u64 {
        match &self.state {
            ExecutorPhase::NotStarted | ExecutorPhase::Scan(_) => 0,
            ExecutorPhase::Sifted(sifted) => sifted.ids.len() as u64 * RESULT_OVERHEAD,
            ExecutorPhase::Ids(ids) => ids.len() as u64 * RESULT_OVERHEAD,
            ExecutorPhase::Ready(ready) => ready.iter().map(Found::kept_size).sum(),
            ExecutorPhase::Spilled(results) => results.held_bytes(),
            ExecutorPhase::InOrder(ready, ids) => {
                ids.bytes() + ready.iter().map(Found::kept_size).sum::<u64>()
            }
        }
    }

    /// The plan that took the place of the chosen one, if there is one. It is known after the first
    /// page.
    pub(in crate::query) fn second_plan(&self) -> Option<&Plan> {
        self.second_plan.as_ref()
    }

    pub(in crate::query) fn source(&self) -> &S {
        &self.source
    }

    fn plan_request(&self) -> PlanRequest<'_> {
        PlanRequest {
            filter: self.lambdas.filter.as_ref(),
            order: self.lambdas.order.as_ref().map(|(key, descending)| (key, *descending)),
            limit: Some(self.remaining).filter(|limit| *limit < u64::MAX),
            strict: self.is_strict,
            count_only: false,
            meter: Some(&self.meter),
        }
    }

    /// Chooses a plan, and does the work that is necessary before the first result is known. If the
    /// results would need too much memory, and an index has their order, they are read in that
    /// order instead. Without such an index they spill.
    fn begin(&mut self) -> Result<ExecutorPhase> {
        let chosen = choose(&self.source, self.plan_request())?;
        if let Some(ranking) = &chosen.ranking {
            match self.first_ranked(ranking, &chosen) {
                Ok(Some(found)) => return Ok(ExecutorPhase::Ready(found)),
                // Another plan may need less memory. It meets any other limit again.
                Ok(None) => {}
                Err(Error::QueryLimit { .. }) if self.meter.may_scan() => {}
                Err(error) => return Err(error),
            }
            self.meter.set_kept(0);
            self.second_plan = Some(chosen.plan.clone());
        }
        self.meter.expect(chosen.documents)?;

        let is_top_k = self.remaining <= MAX_TOP_RESULTS;
        let refused = match self.begin_plan(chosen) {
            Err(Error::QueryLimit { limit }) => Error::QueryLimit { limit },
            begun => return begun,
        };

        self.skipped = Skipped::default();
        let Some(plan) = in_order_of_index(&self.source, self.plan_request())? else {
            let Some(env) = self.env.clone().filter(|_| is_top_k) else { return Err(refused) };
            return self.sort_all(&choose(&self.source, self.plan_request())?, &env);
        };
        let state = self.in_order_of_index(&plan);
        self.second_plan = Some(plan);
        state.ok_or(refused)
    }

    fn begin_plan(&mut self, chosen: ChosenPlan) -> Result<ExecutorPhase> {
        // Too many results to keep them in memory.
        if chosen.is_large
            && let Some(state) = self.in_order_of_index(&chosen.plan)
        {
            return Ok(state);
        }

        let last = self.after.as_ref().map(|(_, id)| id);
        match (&chosen.plan, &self.lambdas.order) {
            (Plan::Scan, None) => Ok(ExecutorPhase::Scan(last.cloned())),
            (Plan::Find(access), None) => {
                match IdStream::new(&self.source, access, chosen.known_ids, last, &self.meter) {
                    // There are too many ids to keep in memory. A scan finds the same documents and
                    // keeps no ids.
                    Err(Error::QueryLimit { .. }) => {
                        self.meter.set_kept(0);
                        Ok(ExecutorPhase::Scan(last.cloned()))
                    }
                    ids => Ok(ExecutorPhase::Ids(ids?)),
                }
            }
            (Plan::InOrder { ranges, fixed, descending }, Some(_)) => {
                self.first_in_index_order(ranges, *fixed, *descending).map(ExecutorPhase::Ready)
            }
            _ => match self.env.clone().filter(|_| self.remaining > MAX_TOP_RESULTS) {
                Some(env) => self.sort_all(&chosen, &env),
                None => self.first_by_key(&chosen).map(ExecutorPhase::Ready),
            },
        }
    }

    /// Sorts the results among all documents that the plan yields, however many they are.
    fn sort_all(&mut self, chosen: &ChosenPlan, env: &Env) -> Result<ExecutorPhase> {
        let lambdas = &self.lambdas;
        let (limit, descending) = (Some(self.remaining), lambdas.is_descending());
        let after = self.after.as_ref();
        let after = after.map(|(key, id)| spilled::place(key.as_ref(), descending, id.as_str()));

        let begin = || (Sorter::new(env, limit), Skipped::default());
        let plan = (chosen, lambdas.filter.as_ref());
        let parts =
            fold(&self.source, plan, &self.meter, begin, |(all, skipped), document, meter| {
                meter.set_kept(0);
                let Some(values) = lambdas.values(document, skipped, meter)? else { return Ok(()) };
                let place = spilled::place(values.0.as_ref(), descending, id_of(document));
                if after.as_ref().is_some_and(|after| place <= *after) || !all.wants(&place) {
                    return Ok(());
                }
                spilled::push(all, &place, &values, document)
            })?;

        let mut runs = Runs::new(env);
        for (sorter, skipped) in parts {
            self.skipped.join(skipped);
            runs.join(sorter.finish()?);
        }
        let (sorted, _) = runs.merge(limit, &self.meter)?;
        Ok(ExecutorPhase::Spilled(Box::new(SpilledResults::new(sorted))))
    }

    /// Begins to read in the order of an index. `None` for other plans.
    fn in_order_of_index(&self, plan: &Plan) -> Option<ExecutorPhase> {
        let Plan::InOrder { ranges, fixed, descending } = plan else { return None };
        self.meter.set_kept(0);

        // If an earlier page ended at a known key, begin there.
        let ranges = match &self.after {
            Some((Some(key), id)) => {
                Arc::new(PageStart::new(ranges, (*fixed, *descending), (key, id)).ranges)
            }
            _ => ranges.clone(),
        };
        Some(ExecutorPhase::InOrder(VecDeque::new(), OrderedIds::new(ranges, *fixed, *descending)))
    }

    /// The first results among all documents that the plan yields.
    fn first_by_key(&mut self, chosen: &ChosenPlan) -> Result<VecDeque<Found>> {
        let lambdas = &self.lambdas;
        let after = self.after.as_ref();
        let mut best = TopK::new(self.remaining);
        self.meter.set_kept(0);
        if matches!(chosen.plan, Plan::Scan) {
            return self.first_of_scan(chosen);
        }

        let documents = documents(&self.source, chosen, &self.meter)?;
        for document in Prefetch::new(documents, lambdas.filter.as_ref()) {
            lambdas.rank((document?, false), &mut best, after, &mut self.skipped, &self.meter)?;
        }
        Ok(best.in_order())
    }

    /// The first results among all documents. Only documents that may be among them are copied.
    fn first_of_scan(&mut self, chosen: &ChosenPlan) -> Result<VecDeque<Found>> {
        let (lambdas, after) = (&self.lambdas, self.after.as_ref());
        let limit = self.remaining;
        let descending = lambdas.is_descending();

        let begin = || (TopK::new(limit), Skipped::default());
        let plan = (chosen, lambdas.filter.as_ref());
        let parts =
            fold(&self.source, plan, &self.meter, begin, |(best, skipped), document, meter| {
                if let Some((key, selected)) = lambdas.values(document, skipped, meter)?
                    && best.has_room_for(key.as_ref(), descending)
                {
                    let found =
                        Found { key, document: EncodedDocument::copy_of(document), selected };
                    best.add_after(RankedResult { found, descending }, after, false)?;
                }
                meter.set_kept(best.bytes());
                Ok(())
            })?;

        let mut all: Option<TopK> = None;
        for (best, skipped) in parts {
            self.skipped.join(skipped);
            all = Some(match all {
                Some(earlier) => earlier.joined(best)?,
                None => best,
            });
        }
        self.meter.set_kept(all.as_ref().map_or(0, TopK::bytes));
        Ok(all.map_or_default(TopK::in_order))
    }

    /// The first results in the order of an index.
    fn first_in_index_order(
        &mut self,
        ranges: &IndexRanges,
        fixed: usize,
        descending: bool,
    ) -> Result<VecDeque<Found>> {
        let lambdas = &self.lambdas;
        let after = self.after.as_ref();
        let skipped = &mut self.skipped;
        let meter = &self.meter;
        meter.set_kept(0);
        let mut look = |best: &mut TopK, found| lambdas.rank(found, best, after, skipped, meter);
        let (source, best) = (&self.source, TopK::new(self.remaining));

        let reads_time = |(key, _): &(Program, bool)| Field::of_time(key.code()).is_some();
        if ranges.fields.paths()[fixed].lambda().is_none() && lambdas.order.iter().any(reads_time) {
            let after = after.and_then(|(key, id)| Some((key.as_ref()?, id)));
            let scan = TimeOrderScan { source, ranges, fixed, descending, meter };
            return Ok(scan.run(after, best, &mut |best, it| look(best, (it, false)))?.in_order());
        }

        // If an earlier page ended at a known key, begin there.
        let start = match after {
            Some((Some(key), id)) => Some(PageStart::new(ranges, (fixed, descending), (key, id))),
            _ => None,
        };
        let (ranges, last) = match &start {
            Some(start) => (&start.ranges, start.last.as_deref()),
            None => (ranges, None),
        };

        let group = ValueGroup::default();
        let walk = IndexOrderScan {
            source,
            ranges,
            fixed,
            descending,
            last,
            meter,
            best,
            look,
            group,
            waiting: WaitingIds::default(),
        };
        Ok(walk.run()?.in_order())
    }

    /// The next page of the documents whose ids come from indexes, in `_id` order, and whether it
    /// is the last.
    fn next_by_ids(
        &mut self,
        mut ids: IdStream,
        max_documents: usize,
        max_bytes: usize,
    ) -> Result<(Vec<Found>, bool)> {
        let mut results = Vec::with_capacity(ids.len().min(DOCUMENTS_AT_ONCE));
        let mut bytes = 0;
        let mut at_hand = AtHand::default();

        while self.remaining > 0 && results.len() < max_documents && bytes < max_bytes {
            if at_hand.is_empty() && ids.peek(&self.source, &self.meter)?.is_some() {
                let wanted = self.remaining.min(DOCUMENTS_AT_ONCE as u64) as usize;
                at_hand = AtHand::of(&self.source, &ids.first(wanted));
            }
            let Some(id) = ids.next(&self.source, &self.meter)? else { break };
            // An index has entries for existing documents only, so the document is found.
            let Some(document) = at_hand.next(&self.source, id.as_str())? else { continue };

            let found = self.lambdas.evaluate(document, &mut self.skipped, &self.meter)?;
            if let Some(found) = found {
                self.remaining -= 1;
                bytes += found.page_size();
                results.push(found);
            }
        }

        let finished = self.remaining == 0 || ids.is_finished(&self.source, &self.meter)?;
        self.state = ExecutorPhase::Ids(ids);
        Ok((results, finished))
    }

    /// The next page of the documents whose ids come in the order of the query, and whether it is
    /// the last.
    fn next_in_order(
        &mut self,
        mut ready: VecDeque<Found>,
        mut ids: OrderedIds,
        max_documents: usize,
        max_bytes: usize,
    ) -> Result<(Vec<Found>, bool)> {
        let mut results = Vec::new();
        let mut bytes = 0;

        while self.remaining > 0 && results.len() < max_documents && bytes < max_bytes {
            if let Some(found) = ready.pop_front() {
                self.remaining -= 1;
                bytes += found.page_size();
                results.push(found);
                continue;
            }
            let Some(next) = ids.next(&self.source, &self.meter)? else { break };
            ready = self.results_of(next)?;
        }

        let is_empty = ready.is_empty() && ids.is_finished(&self.source, &self.meter)?;
        let finished = self.remaining == 0 || is_empty;
        self.state = ExecutorPhase::InOrder(ready, ids);
        Ok((results, finished))
    }

    /// The results of some documents, in the order of the query.
    fn results_of(&mut self, next: NextDocuments) -> Result<VecDeque<Found>> {
        let ids = match next {
            NextDocuments::One(id) => vec![id],
            NextDocuments::Unsorted(ids) => ids,
        };
        let mut best = TopK::new(ids.len() as u64);
        for id in ids {
            // An index has entries for existing documents only, so the document is found.
            let Some(document) = self.source.document(id.as_str())? else { continue };
            let after = self.after.as_ref();
            let (skipped, meter) = (&mut self.skipped, &self.meter);
            self.lambdas.rank((document, false), &mut best, after, skipped, meter)?;
        }
        self.meter.set_kept(0);
        Ok(best.in_order())
    }
}

/// The lambdas of a query.
struct Lambdas {
    filter: Option<Program>,
    /// The lambda of the sort key, and whether the largest comes first.
    order: Option<(Program, bool)>,
    select: Option<Program>,
}

impl Lambdas {
    fn is_descending(&self) -> bool {
        self.order.as_ref().is_some_and(|(_, descending)| *descending)
    }

    /// Adds the result for `document` to the best, unless it comes before `after`. `is_last` is
    /// true if the document is known to come after all earlier ones.
    fn rank(
        &self,
        (document, is_last): (EncodedDocument, bool),
        best: &mut TopK,
        after: Option<&(Option<Value>, DocumentId)>,
        skipped: &mut Skipped,
        meter: &Meter,
    ) -> Result<()> {
        let descending = self.is_descending();
        if let Some(found) = self.evaluate(document, skipped, meter)? {
            best.add_after(RankedResult { found, descending }, after, is_last)?;
        }
        // A document that was skipped, or is not among the best, does not keep its key in memory.
        meter.set_kept(best.bytes());
        Ok(())
    }

    /// The result for `document`. Returns `None` if it does not match or is skipped.
    fn evaluate(
        &self,
        document: EncodedDocument,
        skipped: &mut Skipped,
        meter: &Meter,
    ) -> Result<Option<Found>> {
        let values = self.values(document.root(), skipped, meter)?;
        Ok(values.map(|(key, selected)| Found { key, document, selected }))
    }

    /// The sort key and the selected value of `document`, as far as the query has them. Returns
    /// `None` if it does not match or is skipped.
    fn values(
        &self,
        document: ObjectRef<'_>,
        skipped: &mut Skipped,
        meter: &Meter,
    ) -> Result<Option<(Option<Value>, Option<Value>)>> {
        if !skipped.matches(self.filter.as_ref(), document, meter)? {
            return Ok(None);
        }

        let mut value = |program: &Program| {
            skipped.value(document, program.evaluate_noted(document, meter), meter)
        };

        let mut key = None;
        let mut selected = None;
        if let Some((program, descending)) = &self.order {
            let found = match value(program)? {
                None => return Ok(None),
                Some((Value::Null, _)) => program.unknown_key(*descending),
                Some((found, times)) => times.keyed(found),
            };
            meter.keep(size(&found));
            key = Some(found);
        }

        if let Some(program) = &self.select {
            let Some((found, _)) = value(program)? else { return Ok(None) };
            selected = Some(found);
        }

        Ok(Some((key, selected)))
    }
}

/// Removes the next page from the front of `ready`.
fn take_page(ready: &mut VecDeque<Found>, max_documents: usize, max_bytes: usize) -> Vec<Found> {
    let mut bytes = 0;
    let fits = ready.iter().take(max_documents).take_while(|found| {
        let is_room = bytes < max_bytes;
        bytes += found.page_size();
        is_room
    });

    let rest = ready.split_off(fits.count());
    std::mem::replace(ready, rest).into()
}

#[cfg(test)]
pub(crate) mod tests;
