//! The first K results of a query with an order.
//!
//! Invariants:
//! 1. Results with equal keys are in `_id` order, in ascending and in descending queries.
//! 2. The kept results take at most [`RESULT_BYTES`]. A query that needs more has to spill.
//! 3. If K is larger than [`MAX_SHARED_RESULTS`], the kept documents are copied and share no page
//!    with the source. Otherwise each of them could keep a whole page in memory.
//!
//! **See also:** `index_order_scan`, for an order that an index already has.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};

use super::executor::{Found, id_of};
use crate::types::{DocumentId, Error, Result, Value};

/// About how many bytes the waiting results may take.
pub(crate) const RESULT_BYTES: u64 = 64 << 20;

/// The largest limit with which results may share pages with the source.
const MAX_SHARED_RESULTS: u64 = 64;

/// A result that compares by its place in the order of the query.
pub(crate) struct RankedResult {
    pub(crate) found: Found,
    pub(crate) descending: bool,
}

impl RankedResult {
    /// Compares this result with the place of another one. `id` is called only if the keys are
    /// equal.
    fn cmp_place<'i>(&self, key: Option<&Value>, id: impl FnOnce() -> &'i str) -> Ordering {
        let by_key = match (&self.found.key, key) {
            (Some(a), Some(b)) => a.total_cmp(b),
            _ => Ordering::Equal,
        };
        let by_key = if self.descending { by_key.reverse() } else { by_key };
        by_key.then_with(|| id_of(&self.found.document).cmp(id()))
    }

    /// Whether this result comes after a place in the order of the query. If there is no such
    /// place, every result does.
    pub(crate) fn comes_after(&self, place: Option<&(Option<Value>, DocumentId)>) -> bool {
        place.is_none_or(|(key, id)| self.cmp_place(key.as_ref(), || id.as_str()).is_gt())
    }
}

impl Ord for RankedResult {
    fn cmp(&self, other: &Self) -> Ordering {
        self.cmp_place(other.found.key.as_ref(), || id_of(&other.found.document))
    }
}

impl PartialOrd for RankedResult {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RankedResult {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RankedResult {}

/// The first K of all results that are added.
pub(crate) struct TopK {
    limit: u64,
    bytes: u64,
    kept: KeptResults,
}

/// The results that are kept so far.
enum KeptResults {
    /// All results came in order, as in most walks through an index. The last one is the worst.
    InOrder(Vec<RankedResult>),
    /// The worst result is on top.
    Heap(BinaryHeap<RankedResult>),
}

impl KeptResults {
    fn len(&self) -> usize {
        match self {
            KeptResults::InOrder(results) => results.len(),
            KeptResults::Heap(heap) => heap.len(),
        }
    }

    fn worst(&self) -> Option<&RankedResult> {
        match self {
            KeptResults::InOrder(results) => results.last(),
            KeptResults::Heap(heap) => heap.peek(),
        }
    }

    /// Adds one result. `is_last` is true if it comes after all others.
    fn push(&mut self, ranked: RankedResult, is_last: bool) {
        match self {
            KeptResults::InOrder(results) if is_last => results.push(ranked),
            KeptResults::InOrder(results) => {
                let mut heap = BinaryHeap::from(std::mem::take(results));
                heap.push(ranked);
                *self = KeptResults::Heap(heap);
            }
            KeptResults::Heap(heap) => heap.push(ranked),
        }
    }

    fn pop_worst(&mut self) -> Option<RankedResult> {
        match self {
            KeptResults::InOrder(results) => results.pop(),
            KeptResults::Heap(heap) => heap.pop(),
        }
    }
}

impl TopK {
    pub(crate) fn new(limit: u64) -> TopK {
        let room = if limit <= MAX_SHARED_RESULTS { limit as usize } else { 0 };
        TopK { limit, bytes: 0, kept: KeptResults::InOrder(Vec::with_capacity(room)) }
    }

    /// Adds one result. If `is_last`, it is known to come after all others.
    fn add(&mut self, mut ranked: RankedResult, is_last: bool) -> Result<()> {
        let comes_last = |worst: &RankedResult| ranked >= *worst;
        debug_assert!(!is_last || self.kept.worst().is_none_or(comes_last));
        let is_last = is_last || self.kept.worst().is_none_or(comes_last);
        if is_last && self.is_full() {
            return Ok(());
        }

        if self.limit > MAX_SHARED_RESULTS {
            ranked.found.document = ranked.found.document.into_detached();
        }

        self.bytes += ranked.found.kept_size();
        self.kept.push(ranked, is_last);

        if self.kept.len() as u64 > self.limit
            && let Some(worst) = self.kept.pop_worst()
        {
            self.bytes -= worst.found.kept_size();
        }

        if self.bytes > RESULT_BYTES {
            let limit = format!(
                "{} results to be sorted take more than {RESULT_BYTES} bytes; narrow the query or \
                 limit it",
                self.kept.len()
            );
            return Err(Error::QueryLimit { limit });
        }
        Ok(())
    }

    /// Adds one result, unless it is at the place `after` or before it. If `is_last`, the result is
    /// known to come after all that were added.
    pub(crate) fn add_after(
        &mut self,
        ranked: RankedResult,
        after: Option<&(Option<Value>, DocumentId)>,
        is_last: bool,
    ) -> Result<()> {
        if ranked.comes_after(after) { self.add(ranked, is_last) } else { Ok(()) }
    }

    /// Whether a result with this key may be among the first, if its id is above all that were
    /// added.
    pub(crate) fn has_room_for(&self, key: Option<&Value>, descending: bool) -> bool {
        let before = if descending { Ordering::Greater } else { Ordering::Less };
        let worst = self.kept.worst().and_then(|worst| worst.found.key.as_ref());
        !self.is_full() || key.zip(worst).is_some_and(|(key, worst)| key.total_cmp(worst) == before)
    }

    /// Whether a result with this key and id would be among the first.
    pub(crate) fn has_room_at(&self, key: &Value, id: &str) -> bool {
        let is_later = |worst: &RankedResult| worst.cmp_place(Some(key), || id).is_gt();
        !self.is_full() || self.kept.worst().is_some_and(is_later)
    }

    /// The first K of the results of both.
    pub(crate) fn joined(mut self, other: TopK) -> Result<TopK> {
        let results = match other.kept {
            KeptResults::InOrder(results) => results,
            KeptResults::Heap(heap) => heap.into_vec(),
        };
        results.into_iter().try_for_each(|ranked| self.add(ranked, false))?;
        Ok(self)
    }

    /// About how many bytes the kept results take.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many more results make K.
    pub(crate) fn room(&self) -> u64 {
        self.limit - self.kept.len() as u64
    }

    /// Whether K results are kept.
    pub(crate) fn is_full(&self) -> bool {
        self.kept.len() as u64 >= self.limit
    }

    /// The kept results, the first one in the order of the query first.
    pub(crate) fn in_order(self) -> VecDeque<Found> {
        let results = match self.kept {
            KeptResults::InOrder(results) => results,
            KeptResults::Heap(heap) => heap.into_sorted_vec(),
        };
        results.into_iter().map(|ranked| ranked.found).collect()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the first K results do not depend on the order in which results are added.

    use proptest::prelude::*;

    use super::super::executor::{Found, id_of};
    use super::{RankedResult, TopK};
    use crate::codec::EncodedDocument;
    use crate::types::{DocumentId, Limits, Value};

    fn ranked(key: u8, id: usize, descending: bool) -> RankedResult {
        let json = format!("{{\"_id\": \"{id:03}\"}}");
        let document = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).unwrap();
        let key = Some(Value::Int(i128::from(key)));
        RankedResult { found: Found { key, document, selected: None }, descending }
    }

    proptest! {
        #[test]
        fn the_best_do_not_depend_on_the_order_they_come_in(
            keys in prop::collection::vec(0..4_u8, 0..100),
            sorted_up_to in 0..100_usize,
            limit in prop_oneof![0..12_u64, 60..70_u64, Just(u64::MAX)],
            descending: bool,
            after in prop::option::of((0..4_u8, 0..100_usize)),
        ) {
            let all: Vec<(u8, usize)> = keys.iter().copied().zip(0..).collect();
            let in_order = |a: &(u8, usize), b: &(u8, usize)| {
                let by_key = if descending { b.0.cmp(&a.0) } else { a.0.cmp(&b.0) };
                by_key.then(a.1.cmp(&b.1))
            };

            // Sort everything to get the expected results.
            let mut expected = all.clone();
            expected.sort_by(in_order);
            if let Some(after) = &after {
                expected.retain(|place| in_order(place, after).is_gt());
            }
            expected.truncate(usize::try_from(limit).unwrap_or(usize::MAX));

            // Add the results with a sorted part first, for some of which `is_last` is set.
            let mut incoming = all;
            let sorted = sorted_up_to.min(incoming.len());
            incoming[..sorted].sort_by(in_order);
            let after = after.map(|(key, id)| {
                (Some(Value::Int(i128::from(key))), DocumentId::from(format!("{id:03}")))
            });

            let mut best = TopK::new(limit);
            for (at, (key, id)) in incoming.into_iter().enumerate() {
                let ranked = ranked(key, id, descending);
                best.add_after(ranked, after.as_ref(), at < sorted && id % 2 == 0).unwrap();
            }

            let found: Vec<String> =
                best.in_order().iter().map(|found| id_of(&found.document).to_owned()).collect();
            let expected: Vec<String> = expected.iter().map(|(_, id)| format!("{id:03}")).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
