//! Chooses how a query finds its documents.
//!
//! ```text
//! conditions on fields -> ranges of every index that has them (`access_paths`) -> the cheapest
//!
//! a and b and c       the best index; intersected with the next best ones, if that pays
//! a or b              an index for each, and the union; a scan if one has no index
//! sort by f limit n   the index on f in its order, if that finds the first n sooner than sorting
//! sort by a score     the best candidates of search indexes (`ranking`), if it has a limit
//! sort by f           the index on f in its order, if the results are too large to be sorted
//! ```
//! A tree estimates how many entries a range has. Costs are in tenths of the cost of reading one
//! document in a scan. They only need to be good enough to find a plan that is much cheaper than
//! the others.
//!
//! A strict query must end at the first document on which a lambda raises. So it needs every
//! document, and is always a scan.
//!
//! Invariant: a plan yields every document on which the filter is true or raises.
//!
//! **Not supported:** stored statistics about the values of a field.

use std::sync::Arc;

use super::access_paths::{AccessPaths, IndexPath};
use super::condition::{Condition, KnownCondition};
use super::index_order::IndexOrder;
use super::instants::tightened;
use super::ranges::IndexRanges;
use super::ranking::{self, Ranking, Sum};
use super::{Access, ChosenPlan, Plan};
use crate::query::execute::index_scan::sort_ids;
use crate::query::execute::top_k::RESULT_BYTES;
use crate::query::search::OpenIndex;
use crate::query::search::lengths::VectorLengths;
use crate::query::search::text_reader::TextReader;
use crate::query::source::{Estimate, QuerySource, SourceIndex};
use crate::query::{Meter, Program};
use crate::sorted::Sort as _;
use crate::types::{DocumentId, FieldPath, IndexName, Result, validate_field_path};

/// The cost of reading a document in a scan.
const SCAN_COST: u64 = 10;
/// The cost of finding and reading a document by its id.
const FETCH_COST: u64 = 25;
/// The cost of reading an entry of an index.
const ENTRY_COST: u64 = 3;
/// If nothing is known about a filter, one document in this many is expected to match.
const DOCUMENTS_PER_MATCH: u64 = 4;
/// A ranking first finds the ids of the filter if at most one document in this many matches.
const DOCUMENTS_PER_RANKED_ID: u64 = 8;
/// The most ids that it finds so.
const MAX_RANKED_IDS: u64 = 50_000;
/// The most indexes that are intersected.
const MAX_INTERSECTED_INDEXES: usize = 3;

/// The query for which a plan is needed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PlanRequest<'q> {
    pub(crate) filter: Option<&'q Program>,
    /// The lambda of the sort key, and whether the largest comes first.
    pub(crate) order: Option<(&'q Program, bool)>,
    pub(crate) limit: Option<u64>,
    pub(crate) strict: bool,
    /// Whether only the number of documents is needed.
    pub(crate) count_only: bool,
    /// Is charged for the keys that the planner reads.
    pub(crate) meter: Option<&'q Meter>,
}

/// The numbers on which the planner bases its estimates.
pub(crate) trait Statistics {
    /// How many documents there are.
    fn documents(&self) -> u64;

    /// How many bytes all documents have together. 0 if it is not known.
    fn bytes(&self) -> u64 {
        0
    }

    /// How many entries an index has from the first of `bounds`, included, to the second, excluded.
    fn entries(&self, index: &IndexName, bounds: (&[u8], &[u8])) -> Result<Estimate>;

    /// See [`tightened`].
    fn tightened(&self, ranges: &IndexRanges, _meter: &Meter) -> Result<IndexRanges> {
        Ok(ranges.clone())
    }

    /// See [`QuerySource::search_indexes`].
    fn searchable(&self) -> Result<Vec<OpenIndex>> {
        Ok(Vec::new())
    }
}

impl<S: QuerySource> Statistics for S {
    fn documents(&self) -> u64 {
        self.count()
    }

    fn bytes(&self) -> u64 {
        QuerySource::bytes(self)
    }

    fn entries(&self, index: &IndexName, bounds: (&[u8], &[u8])) -> Result<Estimate> {
        self.estimate_entries(index, bounds)
    }

    fn tightened(&self, ranges: &IndexRanges, meter: &Meter) -> Result<IndexRanges> {
        tightened(self, ranges, meter)
    }

    fn searchable(&self) -> Result<Vec<OpenIndex>> {
        self.search_indexes()
    }
}

/// Chooses the cheapest plan for a source, and tells the meter the lengths of its vectors.
///
/// # Errors
///
/// The errors of counting in the source, and those of [`VectorLengths::check`].
pub(crate) fn choose<S: QuerySource>(source: &S, request: PlanRequest<'_>) -> Result<ChosenPlan> {
    if let Some(lengths) = VectorLengths::of(source)? {
        for lambda in request.filter.into_iter().chain(request.order.map(|(key, _)| key)) {
            lengths.check(lambda.code())?;
        }
        request.meter.inspect(|meter| _ = meter.vector_lengths.set(lengths));
    }

    let indexed = request.filter.is_some() || request.order.is_some();
    let indexes = if indexed { source.indexes() } else { Arc::default() };
    plan(request, &indexes, source)
}

/// The plan that reads the documents in the order of the query through an index, whatever it costs.
/// `None` if no index has that order, or if the query needs a scan.
///
/// # Errors
///
/// The errors of counting in the source.
pub(crate) fn in_order_of_index<S: QuerySource>(
    source: &S,
    request: PlanRequest<'_>,
) -> Result<Option<Plan>> {
    let (Some((key, descending)), false) = (request.order, request.strict) else {
        return Ok(None);
    };
    let indexes = source.indexes();
    let orders = key.orders(request.filter, &indexes);
    let shortest = Planner { statistics: source, meter: None }.shortest(&orders, None)?;
    Ok(shortest.filter(|it| !it.order.is_of_times).map(|it| it.plan(descending)))
}

/// All entries of the index whose only field is the one that `key` reads, if there is such an
/// index.
pub(crate) fn index_on_key<S: QuerySource>(source: &S, key: &Program) -> Option<IndexRanges> {
    let path = std::slice::from_ref(&key.field()?.path);
    let indexes = source.indexes();
    let found = indexes.iter().find(|index| index.complete && index.fields.paths() == path);
    found.map(IndexRanges::all)
}

/// Whether an index reduces the documents to read, even if it costs more than a scan.
pub(crate) fn has_narrowing_index<S: QuerySource>(
    source: &S,
    request: PlanRequest<'_>,
) -> Result<bool> {
    if request.strict {
        return Ok(false);
    }
    let (indexes, search) = (source.indexes(), source.search_indexes()?);
    let paths = request.filter.and_then(|filter| filter.access_paths(&indexes));
    if paths.is_some_and(|paths| paths.exists(&search)) || ranking_of(request, source)?.is_some() {
        return Ok(true);
    }

    let (Some((key, _)), Some(_)) = (request.order, request.limit) else { return Ok(false) };
    Ok(!key.orders(request.filter, &indexes).is_empty())
}

/// The ranking of a query whose sort is served by search indexes.
fn ranking_of(request: PlanRequest<'_>, statistics: &impl Statistics) -> Result<Option<Ranking>> {
    let Some(sum) = sum_of(request) else { return Ok(None) };
    Ok(sum.ranking(request.filter, &statistics.searchable()?))
}

fn sum_of(request: PlanRequest<'_>) -> Option<Sum<'_>> {
    request
        .limit
        .filter(|limit| *limit <= ranking::MAX_RESULTS)
        .and(request.order)
        .and_then(Sum::of)
}

/// A sentence about the search index that would help a query.
pub(crate) fn suggest_search_index(
    request: PlanRequest<'_>,
    indexes: &[OpenIndex],
) -> Option<String> {
    let known = request.filter.and_then(Program::known_condition);
    let of_filter =
        known.map_or(&[][..], KnownCondition::conditions).iter().find_map(|it| match it {
            Condition::Words(words) if words.access(indexes).is_none() => {
                Some(words.advice(indexes))
            }
            _ => None,
        });
    of_filter.or_else(|| sum_of(request)?.advice(indexes)).filter(|_| !request.strict)
}

/// A possible way to find the documents, with its estimates.
#[derive(Clone, Debug)]
struct Candidate {
    access: Access,
    /// How many entries are read.
    entries: u64,
    /// About how many documents these entries find.
    documents: u64,
    /// Whether it uses every condition.
    is_complete: bool,
    /// The ids of the documents in ascending order, if they are known already.
    ids: Option<Vec<DocumentId>>,
}

impl Candidate {
    fn cost(&self) -> u64 {
        self.entries * ENTRY_COST + self.documents * FETCH_COST
    }

    /// Whether the number of its entries is exactly the number of documents that match.
    fn is_exact_count(&self) -> bool {
        match &self.access {
            Access::Nothing(_) => true,
            Access::Index(ranges) => {
                self.is_complete && ranges.is_exact() && !ranges.cut && !ranges.may_repeat
            }
            Access::Words(_) | Access::Either(_) | Access::Both(_) => false,
        }
    }
}

/// An order of an index, with the ranges that have to be read for it.
struct Ordered<'o> {
    order: &'o IndexOrder,
    ranges: Arc<IndexRanges>,
    entries: u64,
}

impl Ordered<'_> {
    fn plan(&self, descending: bool) -> Plan {
        Plan::InOrder { ranges: self.ranges.clone(), fixed: self.order.fixed, descending }
    }
}

/// Chooses the cheapest plan.
///
/// # Errors
///
/// The errors of `statistics`.
pub(crate) fn plan(
    request: PlanRequest<'_>,
    indexes: &Arc<[SourceIndex]>,
    statistics: &impl Statistics,
) -> Result<ChosenPlan> {
    let planner = Planner { statistics, meter: request.meter };
    let all = statistics.documents();

    let scan = |documents, by_choice| {
        let cost = u64::saturating_mul(documents, SCAN_COST);
        let plan = Plan::Scan;
        (cost, ChosenPlan { plan, documents, by_choice, ..ChosenPlan::default() })
    };
    if request.strict {
        return Ok(scan(all, false).1);
    }

    // Find the cheapest way through indexes, and estimate how many documents match.
    let known = request.filter.and_then(Program::known_condition);
    let candidate = match request.filter.and_then(|filter| filter.access_paths(indexes)) {
        Some(paths) => planner.cheapest(&paths)?,
        None => None,
    };
    let matches = match (&candidate, request.filter) {
        (Some(candidate), _) => candidate.documents,
        (None, Some(filter)) if !filter.is_always_true() => all / DOCUMENTS_PER_MATCH,
        (None, _) => all,
    };

    // How many results there are, if that is known well enough to choose a plan by their size.
    let is_decided = |candidate: &Candidate| {
        candidate.is_complete && known.is_some_and(|known| known.is_complete)
    };
    let is_known = match (&candidate, request.filter) {
        (Some(candidate), _) => is_decided(candidate),
        (None, filter) => filter.is_none_or(Program::is_always_true),
    };
    let results = if is_known { request.limit.unwrap_or(u64::MAX).min(matches) } else { 0 };

    let scanned = scanned(matches, request.limit.filter(|_| request.order.is_none()), all);

    // Approximate results must not depend on estimates, which differ between replicas.
    let is_worth = |ranking: &Ranking| {
        ranking.candidates.is_some() || candidate.is_none() || request.limit < Some(matches)
    };
    let ranking = ranking_of(request, statistics)?.filter(is_worth).map(|mut ranking| {
        let is_few = matches <= (all / DOCUMENTS_PER_RANKED_ID).min(MAX_RANKED_IDS);
        let access = candidate.as_ref().map(|candidate| &candidate.access);
        ranking.among = access.filter(|access| is_few && !ranking.applies(access)).cloned();
        Arc::new(ranking)
    });

    // Compare the scan, the indexes and the order of an index.
    let mut best = scan(scanned, candidate.is_some());
    let in_order = planner.index_order_plan(request, indexes, candidate.as_ref(), matches)?;

    if let Some(candidate) = candidate {
        let is_complete = is_decided(&candidate);
        let documents = match request.limit {
            _ if request.count_only && is_complete && candidate.is_exact_count() => 0,
            // The documents come in `_id` order, so reading ends when there are enough.
            Some(limit) if is_complete && request.order.is_none() => limit.min(candidate.documents),
            _ => candidate.documents,
        };
        let cost = if request.count_only && documents == 0 { 0 } else { candidate.cost() };
        // An index is preferred to a scan with the same cost, for example in an empty database.
        // A scan for words analyses every text, which costs far more than reading it.
        if cost <= best.0 || candidate.access.has_words() {
            let plan = Plan::Find(candidate.access);
            let known_ids = candidate.ids;
            let others = ChosenPlan::default();
            best = (cost, ChosenPlan { plan, documents, is_complete, known_ids, ..others });
        }
    }

    if let Some(in_order) = in_order
        && in_order.0 < best.0
    {
        best = in_order;
    }

    // Results that are too large to be sorted come in the order of an index.
    if let Some((key, descending)) = request.order
        && is_too_large(statistics, results)
    {
        let orders = key.orders(request.filter, indexes);
        if let Some(ordered) = planner.shortest(&orders, None)?
            && !ordered.order.is_of_times
        {
            let (plan, documents) = (ordered.plan(descending), ordered.entries);
            return Ok(ChosenPlan { plan, documents, is_large: true, ..ChosenPlan::default() });
        }
    }
    Ok(ChosenPlan { ranking, ..best.1 })
}

/// How many of `all` documents a scan reads. It ends when it has `limit` of its `matches`.
fn scanned(matches: u64, limit: Option<u64>, all: u64) -> u64 {
    limit.map_or(all, |limit| (limit.saturating_mul(all) / matches.max(1)).min(all))
}

/// Whether [`plan`] prefers an index with this many `entries` to a scan, for a query without order.
pub(super) fn is_index_cheaper(entries: u64, limit: Option<u64>, all: u64) -> bool {
    entries * (ENTRY_COST + FETCH_COST) <= scanned(entries, limit, all).saturating_mul(SCAN_COST)
}

/// Whether this number of results probably takes more memory than a query may use for sorting.
fn is_too_large(statistics: &impl Statistics, results: u64) -> bool {
    let bytes_per_document = statistics.bytes() / statistics.documents().max(1);
    results.saturating_mul(bytes_per_document) > RESULT_BYTES
}

/// The field on which an index would help a scan. Fields that are compared with one value come
/// first. Returns `None` if there is such an index already.
pub(crate) fn suggest_index(
    request: PlanRequest<'_>,
    indexes: &[SourceIndex],
) -> Option<FieldPath> {
    if request.strict {
        return None;
    }

    // Collect the fields of the conditions.
    let mut fields: Vec<(bool, &FieldPath)> = Vec::new();
    let known = request.filter.and_then(Program::known_condition);
    for condition in known.map_or(&[][..], KnownCondition::conditions) {
        match condition {
            Condition::Field(field) => {
                let has_ranges = field
                    .values
                    .iter()
                    .any(|span| !span.point && (span.exact || span.times.is_some()));
                fields.push((has_ranges, &field.path));
            }
            Condition::Any(parts) => fields.extend(parts.iter().find_map(|part| match part {
                Condition::Field(field) => Some((true, &field.path)),
                Condition::Words(_) | Condition::All(_) | Condition::Any(_) => None,
            })),
            Condition::Words(_) | Condition::All(_) => {}
        }
    }

    // `false` sorts first, so fields without ranges are preferred.
    fields.sort_small();
    let by_order = || request.order?.0.first_field().map(|field| &field.path);
    let suggested = fields.into_iter().map(|(_, field)| field).next().or_else(by_order)?;

    let has = |index: &SourceIndex| {
        index.complete && index.fields.paths().first().is_some_and(|path| path == suggested)
    };
    // An index on the field is not possible if its path is too long.
    let is_valid = validate_field_path(&suggested.to_string()).is_ok();
    (is_valid && !indexes.iter().any(has)).then(|| suggested.clone())
}

struct Planner<'p, S> {
    statistics: &'p S,
    meter: Option<&'p Meter>,
}

impl<S: Statistics> Planner<'_, S> {
    /// The cheapest of these paths, intersected with others if that saves work. Returns `None` if
    /// there are no paths.
    fn cheapest(&self, paths: &AccessPaths) -> Result<Option<Candidate>> {
        if let Some(why) = &paths.nothing {
            let access = Access::Nothing(why.clone());
            let ids = Some(Vec::new());
            return Ok(Some(Candidate {
                access,
                entries: 0,
                documents: 0,
                is_complete: true,
                ids,
            }));
        }

        let mut candidates = Vec::with_capacity(paths.unions.len() + paths.indexes.len());
        for parts in &paths.unions {
            candidates.extend(self.union(parts)?);
        }
        for IndexPath { ranges, is_complete } in &paths.indexes {
            let mut ranges = self.without_empty_rare(ranges)?;
            if ranges.ranges.iter().any(|range| range.times.is_some()) {
                let meter = Meter::default();
                ranges = self.statistics.tightened(&ranges, self.meter.unwrap_or(&meter))?.into();
            }
            let Estimate { entries, ids } = self.entries(&ranges)?;
            let access = Access::Index(ranges);
            candidates.push(Candidate {
                access,
                entries,
                documents: entries,
                is_complete: *is_complete,
                ids,
            });
        }

        for words in &paths.words {
            let Some(access) = words.access(&self.statistics.searchable()?) else { continue };
            let meter = Meter::default();
            let reader = TextReader::new(&access.index, self.meter.unwrap_or(&meter));
            let entries = reader.estimate(&access.query)?;
            let (access, documents) = (Access::Words(access), entries);
            candidates.push(Candidate {
                access,
                entries,
                documents,
                is_complete: false,
                ids: None,
            });
        }

        // The sort is stable: among equal costs the first one wins, so that plans are
        // deterministic.
        candidates.sort_small_by_key(Candidate::cost);
        let mut candidates = candidates.into_iter();
        let Some(best) = candidates.next() else { return Ok(None) };
        Ok(Some(self.intersect(best, candidates)))
    }

    /// Finds the documents that satisfy any of several conditions, through the cheapest path of
    /// each. Returns `None` if one of them has no path.
    fn union(&self, parts: &[AccessPaths]) -> Result<Option<Candidate>> {
        let mut candidates = Vec::with_capacity(parts.len());
        for part in parts {
            let Some(candidate) = self.cheapest(part)? else { return Ok(None) };
            candidates.push(candidate);
        }

        let entries = candidates.iter().map(|candidate| candidate.entries).sum();
        let documents = candidates.iter().map(|candidate| candidate.documents).sum();
        let access =
            Access::Either(candidates.into_iter().map(|candidate| candidate.access).collect());
        Ok(Some(Candidate { access, entries, documents, is_complete: false, ids: None }))
    }

    /// About how many entries the ranges have, and the ids of their documents in ascending order if
    /// they are known.
    fn entries(&self, ranges: &IndexRanges) -> Result<Estimate> {
        let mut all = Estimate { entries: 0, ids: Some(Vec::new()) };
        for range in &ranges.ranges {
            let found = self.statistics.entries(&ranges.name, range.bounds())?;
            all.entries += found.entries;
            all.ids = all.ids.zip(found.ids).map(|(mut ids, more)| {
                ids.extend(more);
                ids
            });
        }

        if let Some(ids) = &mut all.ids {
            sort_ids(ids);
        }
        Ok(all)
    }

    /// Intersects the best candidate with others, as long as that saves work.
    fn intersect(&self, best: Candidate, others: impl Iterator<Item = Candidate>) -> Candidate {
        let all = self.statistics.documents().max(1);
        let mut candidate = best;

        for other in others {
            let left = candidate.documents.saturating_mul(other.documents) / all;
            let saved = (candidate.documents - left.min(candidate.documents)) * FETCH_COST;
            // The ids of both must be sorted, which costs about as much as reading them.
            let cost = (candidate.documents + 2 * other.entries) * ENTRY_COST;

            let parts = match &candidate.access {
                Access::Both(parts) => parts,
                single => std::slice::from_ref(single),
            };
            if parts.len() == MAX_INTERSECTED_INDEXES
                || cost >= saved
                || has_same_index(parts, &other.access)
            {
                continue;
            }

            candidate.access = match candidate.access {
                Access::Both(mut parts) => {
                    parts.push(other.access);
                    Access::Both(parts)
                }
                single => Access::Both(vec![single, other.access]),
            };
            candidate.entries += other.entries;
            candidate.documents = left;
            candidate.is_complete = false;
            candidate.ids = None;
        }
        candidate
    }

    /// The best plan that reads an index in the order of the query, and its cost. `matches` is the
    /// estimated number of documents that match.
    fn index_order_plan(
        &self,
        request: PlanRequest<'_>,
        indexes: &Arc<[SourceIndex]>,
        candidate: Option<&Candidate>,
        matches: u64,
    ) -> Result<Option<(u64, ChosenPlan)>> {
        let (Some((key, descending)), Some(limit)) = (request.order, request.limit) else {
            return Ok(None);
        };
        let orders = key.orders(request.filter, indexes);
        let Some(ordered) = self.shortest(&orders, candidate)? else { return Ok(None) };
        let Ordered { order, entries, .. } = ordered;

        let known = request.filter.and_then(Program::known_condition);
        let is_complete = order.is_complete && known.is_some_and(|known| known.is_complete);
        let matching_entries = if is_complete { entries } else { matches.min(entries) };
        let documents = (limit.saturating_mul(entries) / matching_entries.max(1)).min(entries);

        let chosen =
            ChosenPlan { plan: ordered.plan(descending), documents, ..ChosenPlan::default() };
        Ok(Some((documents.saturating_mul(ENTRY_COST + FETCH_COST), chosen)))
    }

    /// The order with the fewest entries. The entries of `candidate` have been
    /// counted already, and are not counted again.
    fn shortest<'o>(
        &self,
        orders: &'o [IndexOrder],
        candidate: Option<&Candidate>,
    ) -> Result<Option<Ordered<'o>>> {
        let mut best: Option<Ordered<'o>> = None;
        for order in orders {
            if !self.are_empty(&order.lacking)? {
                continue;
            }
            let (ranges, entries) = match candidate {
                Some(Candidate { access: Access::Index(counted), entries, .. })
                    if counted.are_usual_part_of(&order.ranges) =>
                {
                    (counted.clone(), *entries)
                }
                _ => {
                    let ranges = self.without_empty_rare(&order.ranges)?;
                    let entries = self.entries(&ranges)?.entries;
                    (ranges, entries)
                }
            };
            if best.as_ref().is_none_or(|best| entries < best.entries) {
                best = Some(Ordered { order, ranges, entries });
            }
        }
        Ok(best)
    }

    /// The same ranges without the rare ones that have no entries. The others may then be exact.
    fn without_empty_rare(&self, all: &Arc<IndexRanges>) -> Result<Arc<IndexRanges>> {
        if !all.ranges.iter().any(|range| range.is_rare) {
            return Ok(all.clone());
        }
        let mut ranges = Vec::with_capacity(1);
        for range in &all.ranges {
            if !range.is_rare || self.statistics.entries(&all.name, range.bounds())?.entries > 0 {
                ranges.push(range.clone());
            }
        }
        Ok(Arc::new(all.with_ranges(ranges)))
    }

    fn are_empty(&self, all: &[IndexRanges]) -> Result<bool> {
        for ranges in all {
            if self.entries(ranges)?.entries > 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether `parts` already has an access to the same index.
fn has_same_index(parts: &[Access], access: &Access) -> bool {
    let name = |access: &Access| match access {
        Access::Index(ranges) => Some(ranges.name.clone()),
        _ => None,
    };
    name(access).is_some_and(|index| parts.iter().any(|part| name(part).as_ref() == Some(&index)))
}
