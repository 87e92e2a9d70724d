//! Reads documents in the order of an index, until there are enough results.
//!
//! ```text
//! sort d["age"] limit 3            sort d["age"] desc limit 3
//!   7 a                              41 k
//!  18 c  18 d   ── full              36 b  36 e     equal values: always in _id order
//!  30 ...                            ...
//! ```
//! Index entries come in the order of their keys. The entries of one value are read in `_id` order,
//! since ties are broken by `_id` in both directions. An index with further fields has them in
//! another order, so their ids are collected and sorted first.
//!
//! If the sort key is `d.get(...)`, a missing field and null are the same value, so their documents
//! are read together. Of a value that was cut, only the beginning is known. So the scan evaluates
//! all documents that have the same cut key before it can end.
//!
//! Invariant: every document after the end of the scan sorts after all results that were kept.
//!
//! **Not supported:** orders of several keys.

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use super::prefetch::{AtHand, DOCUMENTS_AT_ONCE};
use super::top_k::TopK;
use crate::codec::EncodedDocument;
use crate::codec::key::{MISSING, NULL};
use crate::query::Meter;
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::plan::spans::after;
use crate::query::source::{Direction, QuerySource};
use crate::types::{DocumentId, Result};

/// A descending scan collects the ids of one value up to this number. If there are more, it reads
/// the entries of that value in ascending order instead.
const MAX_GATHERED_ENTRIES: usize = 64;
/// The length of a UUID. Few ids are longer.
const USUAL_ID_BYTES: usize = 36;

/// The state of a scan in the order of an index.
pub(crate) struct IndexOrderScan<'w, S, F> {
    pub(crate) source: &'w S,
    pub(crate) ranges: &'w IndexRanges,
    /// In how many fields, from the first one on, all entries have the same value.
    pub(crate) fixed: usize,
    pub(crate) descending: bool,
    /// The index entry of the last result of the page before, if it is known. It only limits the
    /// entries that have the same value.
    pub(crate) last: Option<&'w [u8]>,
    pub(crate) meter: &'w Meter,
    pub(crate) best: TopK,
    /// Evaluates one document and adds it to `best` if it matches. The flag is true if the document
    /// is known to come after all earlier ones.
    pub(crate) look: F,
    /// The entries of the current value whose documents have not been read yet.
    pub(crate) group: ValueGroup,
    /// The documents to read next. There are too few to fill `best`.
    pub(crate) waiting: WaitingIds,
}

/// Some ids in one buffer.
pub(crate) struct WaitingIds {
    text: String,
    /// The place of each id in `text`, and its flag for [`IndexOrderScan::look`].
    places: Vec<(Range<usize>, bool)>,
}

impl Default for WaitingIds {
    fn default() -> WaitingIds {
        let text = String::with_capacity(DOCUMENTS_AT_ONCE * USUAL_ID_BYTES);
        WaitingIds { text, places: Vec::with_capacity(DOCUMENTS_AT_ONCE) }
    }
}

/// The documents that have one value.
#[derive(Default)]
pub(crate) struct ValueGroup {
    value: Vec<u8>,
    ids: Vec<DocumentId>,
    /// Whether the value was cut.
    cut: bool,
}

impl ValueGroup {
    /// Empties the group and starts it for another value.
    fn begin(&mut self, value: &[u8], cut: bool) {
        self.value.clear();
        self.value.extend_from_slice(value);
        self.ids.clear();
        self.cut = cut;
    }

    /// Whether the entry `key` certainly has the value of this group. No value is the beginning of
    /// another one, unless it was cut.
    fn surely_has(&self, key: &[u8]) -> bool {
        !self.cut && !self.value.is_empty() && key.starts_with(&self.value)
    }
}

impl<S, F> IndexOrderScan<'_, S, F>
where
    S: QuerySource,
    F: FnMut(&mut TopK, (EncodedDocument, bool)) -> Result<()>,
{
    /// Scans until there are enough results, and returns them.
    pub(crate) fn run(mut self) -> Result<TopK> {
        let mut ranges: Vec<&KeyRange> = self.ranges.ranges.iter().collect();
        if self.descending {
            ranges.reverse();
        }

        for range in ranges {
            let mut remaining = Cow::Borrowed(range);
            while let Some(next) = self.scan_range(&remaining)? {
                remaining = Cow::Owned(next);
            }
            if self.best.is_full() {
                break;
            }
        }

        self.finish_group()?;
        self.read_waiting()?;
        Ok(self.best)
    }

    /// Scans a range. Returns the part that is still to be scanned.
    fn scan_range(&mut self, range: &KeyRange) -> Result<Option<KeyRange>> {
        let direction = if self.descending { Direction::Descending } else { Direction::Ascending };
        let source = self.source;
        let mut is_large = false;

        source.visit_entries(&self.ranges.name, range.bounds(), direction, &mut |entry| {
            if self.best.is_full() && self.group.ids.is_empty() {
                return Ok(ControlFlow::Break(()));
            }
            self.meter.entry()?;

            // A new value begins: finish the documents of the value before it.
            if !self.group.surely_has(entry.key)
                && let (value, cut) = self.value_of(entry.key)
                && *value != self.group.value[..]
            {
                self.finish_group()?;
                if self.best.is_full() {
                    return Ok(ControlFlow::Break(()));
                }
                self.group.begin(&value, cut);
            }

            // The ids are in order already, so read the document at once.
            if !self.descending && self.has_ids_in_order() {
                self.look_at(entry.id, true)?;
                return Ok(ControlFlow::Continue(()));
            }

            // Otherwise collect the ids, to sort them later.
            self.group.ids.push(entry.id.into());
            is_large = self.has_ids_in_order() && self.group.ids.len() >= MAX_GATHERED_ENTRIES;

            Ok(if is_large { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if is_large { self.scan_group_ascending(range) } else { Ok(None) }
    }

    /// Scans the entries of the current value in ascending order, during a descending scan. Returns
    /// the part of the range below that value.
    fn scan_group_ascending(&mut self, range: &KeyRange) -> Result<Option<KeyRange>> {
        let value = std::mem::take(&mut self.group).value;
        let last = self.last.filter(|last| last.starts_with(&value)).unwrap_or_default();
        let low = value.clone().max(range.low.clone()).max(last.to_vec());
        let high = after(value.clone()).min(range.high.clone());

        let source = self.source;
        let name = &self.ranges.name;
        source.visit_entries(name, (&low, &high), Direction::Ascending, &mut |entry| {
            self.meter.entry()?;
            self.look_at(entry.id, true)?;
            let is_full = self.best.is_full();
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;

        if self.best.is_full() {
            return Ok(None);
        }
        Ok(Some(KeyRange { high: value, ..range.clone() }))
    }

    /// Whether the entries of the current value are in `_id` order.
    fn has_ids_in_order(&self) -> bool {
        let last_field = self.fixed + 1 == self.ranges.fields.paths().len();
        last_field && !self.group.cut && self.group.value.last() != Some(&NULL)
    }

    /// The part of an entry up to the end of the sorted field, and whether it was cut. A missing
    /// field counts as null.
    fn value_of<'k>(&self, key: &'k [u8]) -> (Cow<'k, [u8]>, bool) {
        let fields = &self.ranges.fields;
        let parts = self.fixed + 1;
        // An invalid entry is treated as one that was cut, so its document is read.
        let (end, cut) = fields.part_end(key, parts).unwrap_or((key.len(), true));
        let start = fields.part_end(key, parts - 1).map_or(0, |(start, _)| start);

        if key[start..end] == [MISSING] {
            let mut value = key[..start].to_vec();
            value.push(NULL);
            return (value.into(), cut);
        }
        ((&key[..end]).into(), cut)
    }

    /// Reads the collected documents in `_id` order.
    fn finish_group(&mut self) -> Result<()> {
        let mut group = std::mem::take(&mut self.group);
        group.ids.sort_unstable();
        for id in &group.ids {
            if self.best.is_full() && !group.cut {
                break;
            }
            self.look_at(id.as_str(), !group.cut)?;
        }
        // The next value uses its memory.
        group.begin(&[], false);
        self.group = group;
        Ok(())
    }

    /// Reads a document, now or together with the next ones.
    fn look_at(&mut self, id: &str, is_last: bool) -> Result<()> {
        let WaitingIds { text, places } = &mut self.waiting;
        places.push((text.len()..text.len() + id.len(), is_last));
        text.push_str(id);
        let is_enough = places.len() as u64 >= self.best.room().min(DOCUMENTS_AT_ONCE as u64);
        if is_enough { self.read_waiting() } else { Ok(()) }
    }

    fn read_waiting(&mut self) -> Result<()> {
        let WaitingIds { text, places } = &mut self.waiting;
        let ids: Vec<&str> = places.iter().map(|(place, _)| &text[place.clone()]).collect();
        let mut at_hand = AtHand::of(self.source, &ids);
        for (id, (_, is_last)) in ids.into_iter().zip(places.drain(..)) {
            if let Some(document) = at_hand.next(self.source, id)? {
                (self.look)(&mut self.best, (document, is_last))?;
            }
        }
        text.clear();
        Ok(())
    }
}
