//! A stable sort whose algorithm is compiled once for all types.
//!
//! It sorts the positions of the items, and then moves each item to its place.

use std::cmp::Ordering;

/// Stable sorts for short slices, and for code that runs rarely.
pub trait Sort<T> {
    /// As [`slice::sort_by`].
    fn sort_small_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As [`slice::sort_by_key`].
    fn sort_small_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.sort_small_by(|one, other| key(one).cmp(&key(other)));
    }

    /// As [`slice::sort`].
    fn sort_small(&mut self)
    where
        T: Ord,
    {
        self.sort_small_by(T::cmp);
    }
}

impl<T> Sort<T> for [T] {
    fn sort_small_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        if self.len() < 2 {
            return;
        }
        let swaps = swaps(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        for (place, source) in swaps.iter().enumerate() {
            self.swap(place, *source);
        }
    }
}

/// Returns, for each place from the first on, the place with which to swap it.
fn swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources: Vec<usize> = (0..length).collect();
    sources.sort_by(|one, other| compare(*one, *other));

    for place in 0..length {
        // An earlier swap may have moved the item away. Follow it.
        let mut source = sources[place];
        while source < place {
            source = sources[source];
        }
        sources[place] = source;
    }
    sources
}
