//! Divides a scan among cores.
//!
//! ```text
//! count, group, sort   each part has a result of its own, and the caller merges them ([`fold`])
//! find                 the parts leave out what certainly does not match ([`sift`])
//! ```
//! All parts read the same snapshot. They share the steps of the query, and each has the memory of
//! one query. The process has few threads for parts (`env::Cores`), so that is bounded too.
//!
//! Invariant: results, skipped documents and errors of lambdas are those of a scan on one core.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::executor::id_of;
use super::prefetch::for_each;
use crate::codec::ObjectRef;
use crate::query::plan::{ChosenPlan, Plan};
use crate::query::source::{Part, QuerySource};
use crate::query::{EvalError, Meter, Program};
use crate::types::{DocumentId, Result};

/// The fewest documents of a part. Starting a thread takes as long as reading some thousands.
const MIN_PART_DOCUMENTS: u64 = 4 << 10;
/// The most documents of a part of [`sift`]. The work of later parts is lost if it ends early.
const MAX_SIFTED_DOCUMENTS: u64 = 256 << 10;
/// The most ids that a part of [`sift`] keeps: at most 4 MiB.
const MAX_SIFTED_IDS: usize = 8 << 10;

/// What a part does with one document.
type Look<'l> = dyn FnMut(ObjectRef<'_>, &Meter) -> Result<ControlFlow<()>> + 'l;

/// Calls `look` with every document of a plan and the state of its part. Returns the states in the
/// order of the parts; there is at least one. `program` is the lambda that `look` runs first.
///
/// # Errors
///
/// The first error of `look` or of the source.
pub(crate) fn fold<S: QuerySource, T: Send + Sync>(
    source: &S,
    plan: (&ChosenPlan, Option<&Program>),
    meter: &Meter,
    begin: impl Fn() -> T + Sync,
    look: impl Fn(&mut T, ObjectRef<'_>, &Meter) -> Result<()> + Sync,
) -> Result<Vec<T>> {
    fold_and_end(source, plan, meter, (begin, |state| state), look)
}

/// Like [`fold`], and calls `end` with the state of each part on the thread of that part.
pub(crate) fn fold_and_end<S: QuerySource, T, E: Send + Sync>(
    source: &S,
    (chosen, program): (&ChosenPlan, Option<&Program>),
    meter: &Meter,
    (begin, end): (impl Fn() -> T + Sync, impl Fn(T) -> E + Sync),
    look: impl Fn(&mut T, ObjectRef<'_>, &Meter) -> Result<()> + Sync,
) -> Result<Vec<E>> {
    let wanted = if matches!(chosen.plan, Plan::Scan) { parts_for(source) } else { 1 };
    let threads = meter.cores().reserve(wanted);
    let parts = match threads.count() {
        1 => Vec::new(),
        count => source.split(None, u64::MAX, count)?,
    };
    if parts.len() < 2 {
        drop(threads);
        let mut state = begin();
        for_each(source, chosen, meter, program, |document| look(&mut state, document, meter))?;
        return Ok(vec![end(state)]);
    }

    let scan = Scan::new(&parts, program, meter);
    let states: Vec<OnceLock<E>> = parts.iter().map(|_| OnceLock::new()).collect();
    threads.run(parts.len(), &|at| {
        let mut state = begin();
        scan.read(at, &mut |document, meter| {
            look(&mut state, document, meter).map(ControlFlow::Continue)
        });
        states[at].get_or_init(|| end(state));
    });
    scan.finish(meter)?;
    Ok(states.into_iter().filter_map(OnceLock::into_inner).collect())
}

/// Documents that may match, up to a place in a scan.
pub(crate) struct Sifted {
    /// The documents for which the filter is not false, in order.
    pub(crate) ids: VecDeque<DocumentId>,
    /// The scan continues after this id; `None` if it is at its end.
    pub(crate) next: Option<DocumentId>,
}

/// Reads on after the id `after`, until `wanted` documents match or for some time. Returns `None`
/// if the source is too small for this, or cannot be split.
///
/// # Errors
///
/// The errors of the source, and [`crate::Error::QueryLimit`] when the query has no steps left.
pub(crate) fn sift<S: QuerySource>(
    source: &S,
    filter: &Program,
    after: &DocumentId,
    wanted: u64,
    meter: &Meter,
) -> Result<Option<Sifted>> {
    if !meter.may_scan() || source.count() < MIN_PART_DOCUMENTS {
        return Ok(None);
    }
    let threads = meter.cores().reserve(parts_for(source));
    let count = threads.count();
    let parts = source.split(Some(after), MAX_SIFTED_DOCUMENTS * count as u64, count)?;

    let scan = Scan::new(&parts, Some(filter), meter);
    let found: Vec<OnceLock<Vec<DocumentId>>> = parts.iter().map(|_| OnceLock::new()).collect();
    threads.run(parts.len(), &|at| {
        let mut ids = Vec::new();
        let mut matches = 0;
        scan.read(at, &mut |document, meter| {
            let result = filter.matches_within(document, meter);
            if matches!(result, Ok(false)) {
                return Ok(ControlFlow::Continue(()));
            }
            // The caller evaluates the document again, and so gets its error.
            ids.push(DocumentId::from(id_of(document)));
            matches += u64::from(result.is_ok());
            let is_enough = matches == wanted || ids.len() == MAX_SIFTED_IDS;
            let is_over =
                is_enough || matches!(result, Err(EvalError::Limit(_) | EvalError::Cancelled));
            Ok(if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        found[at].get_or_init(|| ids);
    });

    let stopped = scan.finish(meter)?;
    let Some(last) = parts.last() else { return Ok(None) };
    let used = found.into_iter().take(stopped.map_or(parts.len(), |at| at + 1));
    let ids: VecDeque<_> = used.filter_map(OnceLock::into_inner).flatten().collect();
    let next = if stopped.is_some() { ids.back() } else { last.last() }.cloned();
    Ok(Some(Sifted { ids, next }))
}

/// How many parts are worth a thread each.
fn parts_for<S: QuerySource>(source: &S) -> usize {
    usize::try_from(source.count() / MIN_PART_DOCUMENTS).unwrap_or(usize::MAX)
}

/// The parts of a scan, while they are read.
struct Scan<'s> {
    parts: &'s [Box<dyn Part>],
    program: Option<&'s Program>,
    new_meter: Box<dyn Fn() -> Meter + Sync>,
    /// The first part that has ended early. The parts after it need not go on.
    stopped: AtomicUsize,
    /// What the meter of each part has spent, or why it failed.
    ends: Vec<OnceLock<Result<u64>>>,
}

impl<'s> Scan<'s> {
    fn new(parts: &'s [Box<dyn Part>], program: Option<&'s Program>, meter: &Meter) -> Scan<'s> {
        let ends = parts.iter().map(|_| OnceLock::new()).collect();
        let new_meter = Box::new(meter.for_parts());
        Scan { parts, program, new_meter, stopped: AtomicUsize::new(usize::MAX), ends }
    }

    /// Calls `look` with the documents of one part.
    fn read(&self, at: usize, look: &mut Look<'_>) {
        let meter = (self.new_meter)();
        let stop = || self.stopped.fetch_min(at, Ordering::Relaxed);
        let read = self.parts[at].visit(&mut |batch| {
            if self.stopped.load(Ordering::Relaxed) < at {
                return Ok(ControlFlow::Break(()));
            }
            if let Some(program) = self.program {
                program.touch(|| batch.iter().copied());
            }
            for document in batch {
                if look(*document, &meter)?.is_break() {
                    stop();
                    return Ok(ControlFlow::Break(()));
                }
            }
            Ok(ControlFlow::Continue(()))
        });
        if read.is_err() {
            stop();
        }
        self.ends[at].get_or_init(|| read.map(|()| meter.spent()));
    }

    /// Charges the steps of the parts that count. Returns the first part that has ended early.
    fn finish(self, meter: &Meter) -> Result<Option<usize>> {
        let stopped = self.stopped.into_inner();
        let ends = self.ends.into_iter().take(stopped.saturating_add(1));
        let spent = ends.filter_map(OnceLock::into_inner).collect::<Result<Vec<_>>>()?;
        meter.charge_parts(spent.into_iter())?;
        Ok((stopped < self.parts.len()).then_some(stopped))
    }
}
