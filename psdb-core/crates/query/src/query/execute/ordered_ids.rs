//! The ids of all documents in the order of an index, read when they are needed.
//!
//! ```text
//! sort d["age"]            7 a | 18 c  18 d | 30 ...
//! sort d["age"] desc      41 k | 36 b  36 e | 18 ...     equal values: always in _id order
//! ```
//! Nothing that was returned stays in memory, so a query can sort more documents than fit there.
//!
//! Entries are read in batches. The ids of one value are sorted if the index has them in another
//! order, as a descending scan does. If one value has many documents, its entries are read in
//! ascending order, one batch after another. Null and a missing field are one value, with two such
//! sequences. Of a value that was cut, only the beginning is known, so the caller must sort its
//! documents.
//!
//! **See also:** `index_order_scan`, for the first results in the order of an index.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::id_stream::IdStream;
use crate::codec::key::{MISSING, NULL};
use crate::query::Meter;
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::plan::spans::after;
use crate::query::source::{Direction, QuerySource};
use crate::types::{DocumentId, Result};

/// About how many ids are read in one batch.
const BATCH_IDS: usize = 256;
/// About how many bytes an id takes in memory besides its text.
const ID_OVERHEAD: u64 = 40;

/// The documents that come next in the order of an index.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NextDocuments {
    /// This one.
    One(DocumentId),
    /// All of these, in an order that only the documents tell.
    Unsorted(Vec<DocumentId>),
}

/// The ids of an index that are still to be returned.
pub(crate) struct OrderedIds {
    ranges: Arc<IndexRanges>,
    /// In how many fields, from the first one on, all entries have the same value.
    fixed: usize,
    descending: bool,
    /// The ranges that have not been read yet, the next one first.
    unread: VecDeque<KeyRange>,
    /// The next documents.
    ready: VecDeque<NextDocuments>,
    /// The rest of a value with many documents, each part in `_id` order. They come after `ready`.
    parts: Vec<IdStream>,
}

/// The entries of one value.
#[derive(Default)]
struct ValueEntries {
    /// The keys of the fixed fields and of the sorted one.
    value: Vec<u8>,
    /// Where the key of the sorted field begins.
    sorted_at: usize,
    ids: Vec<DocumentId>,
    /// Whether the value was cut.
    cut: bool,
}

/// Why a scan of entries ended before the end of their range.
enum Stop {
    /// There are enough ids. The value with this first entry comes next.
    Enough(ValueEntries),
    /// The current value has many documents.
    LargeValue,
}

impl ValueEntries {
    /// The value of an entry, without ids. A missing field has the value null.
    fn of(ranges: &IndexRanges, fixed: usize, key: &[u8]) -> ValueEntries {
        let fields = &ranges.fields;
        // An invalid entry is treated as one that was cut, so its document is read.
        let (end, cut) = fields.part_end(key, fixed + 1).unwrap_or((key.len(), true));
        let sorted_at = fields.part_end(key, fixed).map_or(0, |(start, _)| start);

        let mut value = key[..end].to_vec();
        if value[sorted_at..] == [MISSING] {
            value[sorted_at] = NULL;
        }
        ValueEntries { value, sorted_at, ids: Vec::new(), cut }
    }

    fn is_null(&self) -> bool {
        self.value[self.sorted_at..] == [NULL]
    }

    /// The lowest key that an entry of this value can have.
    fn low(&self) -> Vec<u8> {
        let mut low = self.value.clone();
        if self.is_null() {
            low[self.sorted_at] = MISSING;
        }
        low
    }

    /// The first key after all entries of this value.
    fn high(&self) -> Vec<u8> {
        after(self.value.clone())
    }

    /// The documents of this value, in the order of the query.
    fn into_documents(mut self) -> Vec<NextDocuments> {
        self.ids.sort_unstable();
        if self.cut && self.ids.len() > 1 {
            return vec![NextDocuments::Unsorted(self.ids)];
        }
        self.ids.into_iter().map(NextDocuments::One).collect()
    }
}

impl OrderedIds {
    /// The ids of all entries in `ranges`. These have the same values in the first `fixed` fields.
    pub(crate) fn new(ranges: Arc<IndexRanges>, fixed: usize, descending: bool) -> OrderedIds {
        // Null and a missing field may be in two ranges, but they are one value.
        let mut unread: VecDeque<KeyRange> = VecDeque::with_capacity(ranges.ranges.len());
        for range in &ranges.ranges {
            match unread.back_mut() {
                Some(last) if last.high == range.low => last.high.clone_from(&range.high),
                _ => unread.push_back(range.clone()),
            }
        }

        if descending {
            unread.make_contiguous().reverse();
        }
        let (ready, parts) = (VecDeque::new(), Vec::new());
        OrderedIds { ranges, fixed, descending, unread, ready, parts }
    }

    /// About how many bytes the ids take that are in memory.
    pub(crate) fn bytes(&self) -> u64 {
        let len = |next: &NextDocuments| match next {
            NextDocuments::One(_) => 1,
            NextDocuments::Unsorted(ids) => ids.len() as u64,
        };
        2 * ID_OVERHEAD * self.ready.iter().map(len).sum::<u64>()
    }

    /// The next documents.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Cancelled`], [`crate::Error::QueryLimit`] when the ids of one value must
    /// be sorted and take too much memory. Otherwise the errors of reading the source.
    pub(crate) fn next<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<Option<NextDocuments>> {
        self.refill(source, meter)?;
        Ok(self.ready.pop_front())
    }

    /// Whether all ids have been returned.
    ///
    /// # Errors
    ///
    /// The same as [`OrderedIds::next`].
    pub(crate) fn is_finished<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<bool> {
        self.refill(source, meter)?;
        Ok(self.ready.is_empty())
    }

    /// Reads the next ids if none is ready.
    fn refill<S: QuerySource>(&mut self, source: &S, meter: &Meter) -> Result<()> {
        while self.ready.is_empty() {
            if let Some(id) = self.next_of_parts(source, meter)? {
                self.ready.push_back(NextDocuments::One(id));
                return Ok(());
            }
            let Some(range) = self.unread.pop_front() else { return Ok(()) };
            self.read(source, range, meter)?;
        }
        Ok(())
    }

    /// The smallest id of the parts of a value.
    fn next_of_parts<S: QuerySource>(
        &mut self,
        source: &S,
        meter: &Meter,
    ) -> Result<Option<DocumentId>> {
        let mut smallest: Option<(usize, DocumentId)> = None;
        for (at, part) in self.parts.iter_mut().enumerate() {
            if let Some(id) = part.peek(source, meter)?
                && smallest.as_ref().is_none_or(|(_, smallest)| id < smallest)
            {
                smallest = Some((at, id.clone()));
            }
        }
        match smallest {
            Some((at, _)) => self.parts[at].next(source, meter),
            None => {
                self.parts.clear();
                Ok(None)
            }
        }
    }

    /// Reads a batch of entries from the beginning of `range`, in the order of the query. Puts back
    /// what is left of the range.
    fn read<S: QuerySource>(&mut self, source: &S, range: KeyRange, meter: &Meter) -> Result<()> {
        let direction = if self.descending { Direction::Descending } else { Direction::Ascending };
        let ranges = Arc::clone(&self.ranges);
        let fixed = self.fixed;
        let is_last_field = fixed + 1 == ranges.fields.paths().len();
        let mut current: Option<ValueEntries> = None;
        let mut stop = None;

        source.visit_entries(&ranges.name, range.bounds(), direction, &mut |entry| {
            meter.entry()?;

            // A new value begins: the documents of the value before it are complete.
            let surely_same = |known: &ValueEntries| {
                !known.cut && !known.is_null() && entry.key.starts_with(&known.value)
            };
            if !current.as_ref().is_some_and(surely_same) {
                let next = ValueEntries::of(&ranges, fixed, entry.key);
                if current.as_ref().is_none_or(|known| known.value != next.value) {
                    let known = current.take().map(ValueEntries::into_documents);
                    self.ready.extend(known.into_iter().flatten());
                    if self.ready.len() >= BATCH_IDS {
                        stop = Some(Stop::Enough(next));
                        return Ok(ControlFlow::Break(()));
                    }
                    meter.set_kept(0);
                    current = Some(next);
                }
            }

            let Some(current) = &mut current else { return Ok(ControlFlow::Continue(())) };
            meter.hold(ID_OVERHEAD + entry.id.len() as u64)?;
            current.ids.push(entry.id.into());
            if is_last_field && !current.cut && current.ids.len() >= BATCH_IDS {
                stop = Some(Stop::LargeValue);
                return Ok(ControlFlow::Break(()));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        meter.set_kept(0);

        match (stop, current) {
            (Some(Stop::LargeValue), Some(large)) => self.begin_parts(range, &large),
            (Some(Stop::Enough(next)), _) => {
                self.put_back(if self.descending {
                    KeyRange { high: next.high().min(range.high.clone()), ..range }
                } else {
                    KeyRange { low: next.low().max(range.low.clone()), ..range }
                });
            }
            (_, current) => {
                self.ready.extend(current.into_iter().flat_map(ValueEntries::into_documents));
            }
        }
        Ok(())
    }

    /// Begins to read the documents of a value in `_id` order. Puts back the rest of `range`.
    fn begin_parts(&mut self, range: KeyRange, large: &ValueEntries) {
        let low = large.low().max(range.low.clone());
        let high = large.high().min(range.high.clone());
        let mut part = |low: Vec<u8>, high: Vec<u8>| {
            if low < high {
                let value_bytes = large.value.len();
                let range = KeyRange { low, high, ..range.clone() };
                self.parts.push(IdStream::of_value(self.ranges.clone(), range, value_bytes));
            }
        };

        if large.is_null() {
            // The documents without the field, and those with null.
            part(low.clone(), high.clone().min(large.value.clone()));
            part(low.clone().max(large.value.clone()), high.clone());
        } else {
            part(low.clone(), high.clone());
        }

        self.put_back(if self.descending {
            KeyRange { high: low, ..range }
        } else {
            KeyRange { low: high, ..range }
        });
    }

    fn put_back(&mut self, rest: KeyRange) {
        if rest.low < rest.high {
            self.unread.push_front(rest);
        }
    }
}
