//! Keeps the best candidates of one pass over an index.
//!
//! A pass keeps a bounded number of them. If a query needs more, the next pass keeps the best of
//! those that come after the last one.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::query::Meter;
use crate::types::{DocumentId, Result};

/// How many times more candidates a pass keeps than the one before.
const GROWTH: usize = 8;
/// The most bytes of the candidates of one part of a pass.
const MAX_BYTES: usize = 8 << 20;

/// Documents in the order of their bounds, the highest first.
pub(in crate::query) trait Candidates {
    /// The next bound with its document.
    fn next(&mut self, meter: &Meter) -> Result<Option<(f64, DocumentId)>>;
}

/// A document with its bound. A greater one is better: it has a higher bound, or a lower key.
#[derive(Clone)]
pub(super) struct Candidate<K> {
    pub(super) bound: f64,
    pub(super) key: K,
}

/// The candidates that a query has not taken yet.
pub(super) struct Passes<K> {
    ready: BinaryHeap<Candidate<K>>,
    /// How many candidates the next pass keeps; `None` if the last one has kept all.
    size: Option<usize>,
    last: Option<Candidate<K>>,
}

/// The best candidates of a part of a pass, which come in the order of their keys.
pub(super) struct Best<K> {
    kept: Vec<Candidate<K>>,
    size: usize,
    /// About how many bytes the largest of them has.
    largest_bytes: usize,
    /// Only candidates that are worse than this one are kept.
    ceiling: Option<Candidate<K>>,
    /// The worst that was kept when others were dropped.
    floor: Option<Candidate<K>>,
    floor_bound: f64,
}

impl<K: Ord + Clone> Passes<K> {
    pub(super) fn new(size: usize) -> Passes<K> {
        Passes { ready: BinaryHeap::new(), size: Some(size.max(1)), last: None }
    }

    /// The next candidate. `pass` reads the index in parts, and makes a [`Best`] for each with the
    /// function that it gets.
    pub(super) fn next(
        &mut self,
        pass: impl FnOnce(&(dyn Fn() -> Best<K> + Sync)) -> Result<Vec<Best<K>>>,
    ) -> Result<Option<Candidate<K>>>
    where
        K: Sync,
    {
        if let Some(size) = self.size.filter(|_| self.ready.is_empty()) {
            let parts = pass(&|| Best::new(size, self.last.clone()))?;
            // Below the highest floor, a part may have dropped a better one than another has kept.
            let floor = parts.iter().filter_map(|part| part.floor.clone()).max();
            let all = parts.into_iter().flat_map(|part| part.kept);
            self.ready = all.filter(|it| floor.as_ref().is_none_or(|floor| it >= floor)).collect();
            self.size = floor.is_some().then(|| size.saturating_mul(GROWTH));
            self.last = floor;
        }
        Ok(self.ready.pop())
    }
}

impl<K: Ord + Clone> Best<K> {
    fn new(size: usize, ceiling: Option<Candidate<K>>) -> Best<K> {
        let floor_bound = f64::NEG_INFINITY;
        Best { kept: Vec::new(), size, largest_bytes: 0, ceiling, floor: None, floor_bound }
    }

    /// Whether a candidate with this bound may be among the best.
    #[inline]
    pub(super) fn wants(&self, bound: f64) -> bool {
        bound > self.floor_bound
    }

    /// Adds a candidate that it wants. Its key has `bytes` bytes elsewhere.
    pub(super) fn add(&mut self, bound: f64, key: K, bytes: usize) {
        // This makes -0 a 0, so that equal bounds are in the order of their keys.
        let candidate = Candidate { bound: bound + 0.0, key };
        if self.ceiling.as_ref().is_some_and(|ceiling| candidate >= *ceiling) {
            return;
        }
        self.kept.push(candidate);
        if bytes + size_of::<Candidate<K>>() > self.largest_bytes {
            self.largest_bytes = bytes + size_of::<Candidate<K>>();
            self.size = self.size.min(MAX_BYTES / 2 / self.largest_bytes);
        }

        if self.kept.len() >= 2 * self.size {
            let (_, worst, _) = self.kept.select_nth_unstable_by(self.size - 1, |a, b| b.cmp(a));
            self.floor_bound = worst.bound;
            self.floor = Some(worst.clone());
            self.kept.truncate(self.size);
        }
    }
}

impl<K: Ord> Ord for Candidate<K> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bound.total_cmp(&other.bound).then_with(|| other.key.cmp(&self.key))
    }
}

impl<K: Ord> PartialOrd for Candidate<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: Ord> PartialEq for Candidate<K> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<K: Ord> Eq for Candidate<K> {}
