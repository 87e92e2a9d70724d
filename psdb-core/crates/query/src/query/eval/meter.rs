//! The limits of an evaluation: steps, memory, and cancellation of its query.
//!
//! - Steps come in slices, so that one step costs a single subtraction. When a slice is used up,
//!   the meter charges the budgets of the document and of the query, and checks the cancellation
//!   flag.
//! - Memory is what the evaluation of a document allocates, even if it is freed again. This is an
//!   upper bound of the memory in use. The memory that the query keeps for earlier documents
//!   (results to be sorted, groups) is subtracted, so that a query on one shard has one budget for
//!   all its memory. Results that were sent do not count, nor do the documents themselves, whose
//!   memory is shared with their source.
//!
//! Invariant: an operation whose time or memory grows with the data charges the meter before it
//! begins.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::exception::{Eval, EvalError};
use super::logic::Mode;
use crate::env::Cores;
use crate::query::limits::{
    BRIEF_DOCUMENTS, CANCEL_EVERY, COUNTED_ENTRIES, DOCUMENT_FUEL, MEMORY_BYTES, QUERY_FUEL,
    SWEPT_BYTES,
};
use crate::query::search::lengths::VectorLengths;
use crate::types::{DocumentId, Error};

/// The longest part of a text that is read between two charges, in bytes.
const MAX_CHUNK_BYTES: usize = 16 << 10;

/// The budgets of one query on one shard.
#[derive(Debug)]
pub struct Meter {
    /// The steps that are left of the present slice.
    slice: Cell<u64>,
    /// The steps that the document has left, without those of the slice.
    document_steps: Cell<u64>,
    /// The steps that the query has left, without those of the slice.
    query_steps: Cell<u64>,
    /// The bytes that the document may still allocate.
    memory: Cell<u64>,
    /// The bytes that the query keeps for earlier documents.
    kept: Cell<u64>,
    /// The steps that each document may take.
    document_fuel: u64,
    /// The most documents that a plan of the query may be expected to read.
    max_documents: u64,
    cancelled: Option<Arc<AtomicBool>>,
    /// The cores among which a scan may be divided.
    cores: Cores,
    /// Whether times can only be compared and read, as in the indexes of levels below 4.
    has_earlier_times: bool,
    /// Whether lambdas are evaluated as in Python, where nothing is unknown.
    is_strict: bool,
    /// Whether a document on which a lambda raises is skipped, instead of ending the request.
    skips_errors: bool,
    /// The documents whose exceptions do not count, in order.
    excused: Option<Arc<[DocumentId]>>,
    /// Whether a filter skips a document that exceeds a limit. It does not after the query itself
    /// has reached one, or was cancelled.
    skips_costly: Cell<bool>,
    /// Set when a lambda reads a field that the document lacks.
    pub(crate) has_missed_field: Cell<bool>,
    /// Those of the source, from its plan on.
    pub(in crate::query) vector_lengths: OnceCell<VectorLengths>,
}

impl Default for Meter {
    fn default() -> Self {
        Meter::new(None)
    }
}

impl Meter {
    /// A meter with full budgets. The query ends soon after `cancelled` becomes true.
    pub fn new(cancelled: Option<Arc<AtomicBool>>) -> Meter {
        Meter {
            slice: Cell::new(0),
            document_steps: Cell::new(DOCUMENT_FUEL),
            query_steps: Cell::new(QUERY_FUEL),
            memory: Cell::new(MEMORY_BYTES),
            kept: Cell::new(0),
            document_fuel: DOCUMENT_FUEL,
            max_documents: u64::MAX,
            cancelled,
            cores: Cores::ONE,
            has_earlier_times: false,
            is_strict: false,
            skips_errors: false,
            excused: None,
            skips_costly: Cell::new(false),
            has_missed_field: Cell::new(false),
            vector_lengths: OnceCell::new(),
        }
    }

    /// Lets scans use these cores.
    #[must_use]
    pub fn with_cores(self, cores: Cores) -> Meter {
        Meter { cores, ..self }
    }

    /// Says whether lambdas are evaluated as in Python, where nothing is unknown.
    #[must_use]
    pub fn strict(self, is_strict: bool) -> Meter {
        Meter { is_strict, ..self }
    }

    /// How a lambda is evaluated that has the mode `usual` unless it is strict.
    #[inline]
    pub(crate) fn mode(&self, usual: Mode) -> Mode {
        if self.is_strict { Mode::Python } else { usual }
    }

    /// Says whether a document on which a lambda raises is skipped, instead of ending the request.
    #[must_use]
    pub fn skipping_errors(self, skips_errors: bool) -> Meter {
        Meter { skips_errors, ..self }
    }

    /// Says which lengths the indexes give to vectors, for lambdas that no plan runs.
    #[must_use]
    pub fn with_vector_lengths(self, lengths: Option<VectorLengths>) -> Meter {
        Meter { vector_lengths: lengths.map_or(self.vector_lengths, OnceCell::from), ..self }
    }

    /// Leaves out the documents with these ascending ids in silence, if a lambda raises on them.
    #[must_use]
    pub fn excusing(self, excused: Option<Arc<[DocumentId]>>) -> Meter {
        Meter { excused, ..self }
    }

    pub(crate) fn excuses(&self, id: &str) -> bool {
        self.excused
            .as_ref()
            .is_some_and(|all| all.binary_search_by(|it| it.as_str().cmp(id)).is_ok())
    }

    /// See [`Meter::skipping_errors`].
    pub fn skips_errors(&self) -> bool {
        self.skips_errors
    }

    /// Says whether a document on which a filter exceeds a limit is skipped, as after an exception.
    #[must_use]
    pub fn skipping_costly(self, skips: bool) -> Meter {
        self.skips_costly.set(skips);
        self
    }

    /// For the filter of a feed, which goes on behind each change. Its reader raises.
    #[must_use]
    pub fn of_feed(self, is_strict: bool) -> Meter {
        self.strict(is_strict).skipping_errors(true).skipping_costly(true)
    }

    pub(crate) fn skips_costly(&self) -> bool {
        self.skips_costly.get()
    }

    /// Says whether times can only be compared and read, as in the indexes of levels below 4.
    #[must_use]
    pub(crate) fn with_earlier_times(self, has_earlier_times: bool) -> Meter {
        Meter { has_earlier_times, ..self }
    }

    pub(crate) fn has_earlier_times(&self) -> bool {
        self.has_earlier_times
    }

    pub(crate) fn cores(&self) -> Cores {
        self.cores
    }

    /// Whether the query may read any number of documents.
    pub fn may_scan(&self) -> bool {
        self.max_documents == u64::MAX
    }

    /// Returns a function that makes a meter for one part of a scan, on any thread. Each has the
    /// steps that are left here. Charge what they have spent with [`Meter::charge_parts`].
    pub(crate) fn for_parts(&self) -> impl Fn() -> Meter + Sync + use<> {
        let (cancelled, fuel, steps) =
            (self.cancelled.clone(), self.document_fuel, self.query_steps.get());
        let skips = self.skips_costly();
        let Meter { is_strict, skips_errors, .. } = *self;
        let (lengths, excused) = (self.vector_lengths.get().cloned(), self.excused.clone());
        move || {
            let vector_lengths = lengths.clone().map_or_default(OnceCell::from);
            let meter = Meter::new(cancelled.clone()).excusing(excused.clone());
            let meter = Meter { is_strict, skips_errors, vector_lengths, ..meter };
            let meter = meter.with_document_fuel(fuel).skipping_costly(skips);
            meter.query_steps.set(steps);
            meter
        }
    }

    /// Charges the steps of parts, from what [`Meter::spent`] has returned at the end of each.
    pub(crate) fn charge_parts(&self, spent: impl Iterator<Item = u64>) -> Result<(), Error> {
        let before = QUERY_FUEL - self.query_steps.get();
        let steps = spent.map(|spent| spent - before).sum();
        let left = self.query_steps.get().checked_sub(steps);
        self.query_steps.set(left.ok_or_else(|| ended(out_of_steps()))?);
        Ok(())
    }

    /// A budget for queries that are very fast: about 50 µs of work, and only plans that read few
    /// documents.
    pub fn brief() -> Meter {
        let meter = Meter { max_documents: BRIEF_DOCUMENTS, ..Meter::default() };
        // Enough for one slice, but not for a second one.
        meter.query_steps.set(2 * CANCEL_EVERY - 1);
        meter
    }

    /// Returns an error if a plan that reads about `documents` documents is too large for this
    /// budget.
    pub(crate) fn expect(&self, documents: u64) -> Result<(), Error> {
        if documents <= self.max_documents {
            return Ok(());
        }
        Err(Error::QueryLimit {
            limit: format!("a plan for more than {} documents", self.max_documents),
        })
    }

    /// Lowers the steps that each document may take to `steps`.
    #[must_use]
    pub fn with_document_fuel(mut self, steps: u64) -> Meter {
        self.document_fuel = steps.min(DOCUMENT_FUEL);
        self.document_steps.set(self.document_fuel);
        self
    }

    /// Sets the memory budget to `bytes`, until the next document.
    #[must_use]
    pub(crate) fn with_memory(self, bytes: u64) -> Meter {
        self.memory.set(bytes);
        self
    }

    /// The number of steps that the query has taken.
    pub fn spent(&self) -> u64 {
        QUERY_FUEL - self.query_steps.get() - self.slice.get()
    }

    /// Begins a document: refills its budgets. The budgets of the query are not refilled.
    pub(crate) fn next_document(&self) {
        self.document_steps.set(self.document_fuel);
        self.memory.set(MEMORY_BYTES.saturating_sub(self.kept.get()));
    }

    /// Sets how many bytes the query keeps for earlier documents.
    pub(crate) fn set_kept(&self, bytes: u64) {
        self.kept.set(bytes);
    }

    /// Adds `bytes` to what the query keeps for earlier documents.
    pub(crate) fn keep(&self, bytes: u64) {
        self.kept.set(self.kept.get().saturating_add(bytes));
    }

    /// Charges a step that belongs to no document, such as reading an entry of an index.
    pub(crate) fn entry(&self) -> Result<(), Error> {
        self.next_document();
        self.charge(1).map_err(ended)
    }

    /// Charges the steps for counting the `count` entries in one leaf of an index.
    pub(crate) fn counted_entries(&self, count: u64) -> Result<(), Error> {
        self.next_document();
        self.charge(count.div_ceil(COUNTED_ENTRIES)).map_err(ended)
    }

    /// Charges the steps for copying `bytes` between two lambdas.
    #[inline]
    pub(crate) fn copied(&self, bytes: usize) -> Result<(), Error> {
        self.next_document();
        self.charge(1 + (bytes as u64 / 64).min(DOCUMENT_FUEL / 2)).map_err(ended)
    }

    /// As [`Meter::keep`], but returns an error if the query then keeps more than it may.
    pub(crate) fn hold(&self, bytes: u64) -> Result<(), Error> {
        self.keep(bytes);
        if self.kept.get() <= MEMORY_BYTES {
            return Ok(());
        }
        let limit = format!("the query keeps more than {MEMORY_BYTES} bytes; narrow the query");
        Err(Error::QueryLimit { limit })
    }

    /// Charges one step.
    #[inline]
    pub(crate) fn step(&self) -> Eval<()> {
        self.charge(1)
    }

    /// Charges `steps` steps.
    #[inline]
    pub(crate) fn charge(&self, steps: u64) -> Eval<()> {
        match self.slice.get().checked_sub(steps) {
            Some(left) => {
                self.slice.set(left);
                Ok(())
            }
            None => self.refill(steps),
        }
    }

    /// Whether the present document has used up its steps.
    pub(in crate::query) fn is_document_spent(&self) -> bool {
        self.document_steps.get() == 0
    }

    /// Charges `steps` steps that the present slice does not cover, and begins a new slice.
    #[cold]
    fn refill(&self, steps: u64) -> Eval<()> {
        if self.cancelled.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            self.skips_costly.set(false);
            return Err(EvalError::Cancelled);
        }

        // The missing steps and a full new slice.
        let needed = steps.saturating_add(CANCEL_EVERY) - self.slice.get();
        let Some(document) = self.document_steps.get().checked_sub(needed) else {
            self.document_steps.set(0);
            let message = format!("one document took more than {} steps", self.document_fuel);
            return Err(EvalError::Limit(message));
        };
        let Some(query) = self.query_steps.get().checked_sub(needed) else {
            self.skips_costly.set(false);
            return Err(out_of_steps());
        };

        self.document_steps.set(document);
        self.query_steps.set(query);
        self.slice.set(CANCEL_EVERY);
        Ok(())
    }

    /// Charges `bytes` bytes of memory, and the steps for writing to them.
    pub(crate) fn allocate(&self, bytes: u64) -> Eval<()> {
        let Some(left) = self.memory.get().checked_sub(bytes) else {
            let message = match self.kept.get() {
                0 => format!("one document took more than {MEMORY_BYTES} bytes of memory"),
                kept => format!(
                    "the query took more than {MEMORY_BYTES} bytes of memory, {kept} of them for \
                     results that are kept"
                ),
            };
            return Err(EvalError::Limit(message));
        };
        self.memory.set(left);
        self.charge(bytes / 64)
    }

    /// Charges the steps for reading `bytes` bytes in one operation, such as a search.
    ///
    /// # Errors
    ///
    /// A limit if there are too many bytes for a cancelled query to end in time.
    pub(crate) fn sweep(&self, bytes: usize) -> Eval<()> {
        let bytes = bytes as u64;
        if bytes > SWEPT_BYTES {
            let message = format!("one operation reads texts of more than {SWEPT_BYTES} bytes");
            return Err(EvalError::Limit(message));
        }
        self.charge(bytes / 16)
    }

    /// Divides a text into chunks, each with its position in bytes, for callers that read every
    /// character. Each chunk is charged when the iterator returns it. The first chunks are short,
    /// since many callers stop early.
    pub(crate) fn chunks<'t>(&self, text: &'t str) -> impl Iterator<Item = Eval<(usize, &'t str)>> {
        let mut start = 0;
        let mut longest = 64;
        std::iter::from_fn(move || {
            let rest = &text[start..];
            let len = rest.floor_char_boundary(longest);
            let chunk = (start, &rest[..len]);
            start += len;
            longest = (2 * longest).min(MAX_CHUNK_BYTES);
            (len > 0).then(|| self.charge(len as u64 / 4 + 1).map(|()| chunk))
        })
    }
}

fn out_of_steps() -> EvalError {
    EvalError::Limit(format!("the query took more than {QUERY_FUEL} steps"))
}

/// The error of a query that was ended between two documents.
fn ended(error: EvalError) -> Error {
    error.on_document("")
}

#[cfg(test)]
mod tests {
    //! Proves that results that are kept and the evaluation of a document share one budget.

    use super::{EvalError, MEMORY_BYTES, Meter};

    #[test]
    fn what_is_kept_is_not_there_for_documents() {
        let meter = Meter::default();
        let refused = |bytes| match meter.allocate(bytes) {
            Ok(()) => None,
            Err(EvalError::Limit(message)) => Some(message),
            Err(raised) => panic!("{raised:?}"),
        };
        assert_eq!(refused(MEMORY_BYTES), None);
        assert!(refused(1).is_some_and(|message| message.starts_with("one document took")));

        meter.set_kept(MEMORY_BYTES / 2);
        meter.keep(10);
        meter.next_document();
        assert_eq!(refused(MEMORY_BYTES / 2 - 10), None);
        let message = refused(1).expect("the budget is used up");
        assert!(message.contains("33554442 of them for results that are kept"), "{message}");

        meter.set_kept(0);
        meter.next_document();
        assert_eq!(refused(MEMORY_BYTES), None);
    }
}
