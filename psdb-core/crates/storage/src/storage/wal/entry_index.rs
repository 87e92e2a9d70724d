//! Finds the batch that holds an entry: which segment, and at which offset.
//!
//! The entries of a stream that are in one batch form a *run*. Only the first index of a run is
//! stored; the run ends where the next one begins. So the memory in use grows with the number of
//! batches, not with their bytes.
//!
//! ```text
//! stream 1:   5 ─▶ segment 3, batch at 120      entries 5 to 8
//!             9 ─▶ segment 3, batch at 4,310    entry 9
//!            10 ─▶ segment 4, batch at 97       entries 10 to the last
//! ```
//!
//! Invariants:
//! 1. Every live entry is in the run with the highest first index that is not above its own.
//! 2. A segment has a live entry only if it has a run.
//! 3. A run counts with all its bytes until its last entry is removed. So [`EntryIndex::bytes`] may
//!    be too high, but never too low.
//!
//! **See also:** `streams`, which knows which entries are live.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::streams::Live;
use crate::sorted::SortedMap;

/// The place of a batch: its segment, and the offset at which it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) segment: u64,
    pub(super) offset: u64,
}

/// Consecutive entries of one stream in one batch.
#[derive(Clone, Copy, Debug)]
struct Run {
    place: Place,
    /// The encoded bytes of its entries when it was written.
    bytes: u64,
}

/// The runs in one segment, counted.
#[derive(Clone, Copy, Debug, Default)]
struct SegmentUse {
    runs: usize,
    bytes: u64,
}

/// The use of each segment that has a run.
#[derive(Debug, Default)]
struct SegmentUses(SortedMap<u64, SegmentUse>);

type Runs = BTreeMap<u64, Run>;

/// The runs of all streams.
#[derive(Debug, Default)]
pub(super) struct EntryIndex {
    streams: SortedMap<u64, Runs>,
    segments: SegmentUses,
}

impl EntryIndex {
    /// Adds the entry `index` with its encoded size.
    pub(super) fn append(&mut self, stream: u64, index: u64, place: Place, bytes: u64) {
        let runs = self.streams.entry(stream).or_default();
        self.segments.add(index, Run { place, bytes }, runs);
    }

    /// Moves the live entry `index` to another place, where it was written again. `live` are all
    /// live entries of the stream.
    ///
    /// While a log is replayed, the first copy of this entry, and of those after it, may have been
    /// in a segment that was removed. Then they count as part of the run before them until their
    /// own repetitions are replayed.
    pub(super) fn repeat(&mut self, stream: u64, index: u64, place: Place, bytes: u64, live: Live) {
        let runs = self.streams.entry(stream).or_default();

        // If the entry is the first live one of its old run, that run ends here.
        let old = runs.range(..=index).next_back().map(|(first, run)| (*first, *run));
        let begins = old.filter(|(first, _)| live.first.max(*first) == index);
        if let Some((first, run)) = begins {
            runs.remove(&first);
            self.segments.remove(run);
        }

        self.segments.add(index, Run { place, bytes }, runs);

        // The entries after it stay in the old place, as a run of their own.
        let after = index.saturating_add(1);
        if let Some((_, old)) = old
            && after < live.next
            && !runs.contains_key(&after)
        {
            let bytes = if begins.is_some() { old.bytes.saturating_sub(bytes) } else { 0 };
            self.segments.add(after, Run { place: old.place, bytes }, runs);
        }
    }

    /// Removes the entries from `from` on. `is_empty` is true if the stream then has no live entry.
    pub(super) fn truncate(&mut self, stream: u64, from: u64, is_empty: bool) {
        let from = if is_empty { 0 } else { from };
        let Some(runs) = self.streams.get_mut(&stream) else { return };
        let gone = runs.split_off(&from);
        self.segments.remove_all(&gone);
    }

    /// Removes the entries below `first`. `is_empty` is true if the stream then has no live entry.
    pub(super) fn purge(&mut self, stream: u64, first: u64, is_empty: bool) {
        if is_empty {
            return self.truncate(stream, 0, true);
        }
        let Some(runs) = self.streams.get_mut(&stream) else { return };
        let Some(kept) = runs.range(..=first).next_back().map(|(kept, _)| *kept) else { return };
        let kept = runs.split_off(&kept);
        let gone = std::mem::replace(runs, kept);
        self.segments.remove_all(&gone);
    }

    /// Removes a stream.
    pub(super) fn forget(&mut self, stream: u64) {
        if let Some(gone) = self.streams.remove(&stream) {
            self.segments.remove_all(&gone);
        }
    }

    /// The batch that holds the entry `index`, and the first index above it that is in another
    /// batch. The caller checks that the entry is live.
    pub(super) fn find(&self, stream: u64, index: u64) -> Option<(Place, u64)> {
        let runs = self.streams.get(&stream)?;
        let (_, run) = runs.range(..=index).next_back()?;
        let until = runs.range(index.checked_add(1)?..).next().map_or(u64::MAX, |(next, _)| *next);
        Some((run.place, until))
    }

    /// Returns the first index from which on all entries up to the end of `indexes` have at most
    /// `limit` bytes together; 0 if all entries in `indexes` fit. A run that begins in `indexes`
    /// counts as a whole.
    pub(super) fn within(&self, stream: u64, indexes: RangeInclusive<u64>, limit: u64) -> u64 {
        let mut from = indexes.end().saturating_add(1);
        let mut bytes = 0_u64;
        let runs = self.streams.get(&stream);
        for (first, run) in runs.iter().flat_map(|runs| runs.range(indexes.clone()).rev()) {
            bytes = bytes.saturating_add(run.bytes);
            if bytes > limit {
                return from;
            }
            from = *first;
        }
        0
    }

    /// Whether `segment` has no run.
    pub(super) fn is_free(&self, segment: u64) -> bool {
        !self.segments.0.contains_key(&segment)
    }

    /// The bytes of the runs in `segment`.
    pub(super) fn bytes_in(&self, segment: u64) -> u64 {
        self.segments.0.get(&segment).map_or(0, |segment| segment.bytes)
    }

    /// The bytes of all runs.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.0.values().map(|segment| segment.bytes).sum()
    }

    /// The last of the `live` entries of a stream that is in a segment before `segment`.
    pub(super) fn last_before(&self, stream: u64, live: Live, segment: u64) -> Option<u64> {
        if self.segments.0.keys().next().is_none_or(|oldest| *oldest >= segment) {
            return None;
        }
        let mut end = live.next;
        for (first, run) in self.streams.get(&stream)?.range(..live.next).rev() {
            if run.place.segment < segment {
                return (end > live.first).then(|| end - 1);
            }
            end = *first;
        }
        None
    }

    /// The runs in `segment`: stream, first index, offset of the batch.
    pub(super) fn in_segment(&self, segment: u64) -> impl Iterator<Item = (u64, u64, u64)> {
        self.streams.iter().flat_map(move |(stream, runs)| {
            let here = runs.iter().filter(move |(_, run)| run.place.segment == segment);
            here.map(move |(first, run)| (*stream, *first, run.place.offset))
        })
    }
}

impl SegmentUses {
    /// Adds a run to `runs` and counts it. If the run before it is in the same batch, that one gets
    /// longer instead.
    fn add(&mut self, first: u64, run: Run, runs: &mut Runs) {
        let segment = self.0.entry(run.place.segment).or_default();
        segment.bytes += run.bytes;
        // Most runs are appended, and these need no search.
        let before = match runs.iter_mut().next_back() {
            Some((last, _)) if *last >= first => runs.range_mut(..first).next_back(),
            last => last,
        };
        match before {
            Some((_, before)) if before.place == run.place => before.bytes += run.bytes,
            _ => {
                segment.runs += 1;
                runs.insert(first, run);
            }
        }
    }

    fn remove(&mut self, run: Run) {
        let number = run.place.segment;
        let Some(segment) = self.0.get_mut(&number) else { return };
        segment.runs -= 1;
        segment.bytes = segment.bytes.saturating_sub(run.bytes);
        if segment.runs == 0 {
            self.0.remove(&number);
        }
    }

    fn remove_all(&mut self, gone: &Runs) {
        for run in gone.values() {
            self.remove(*run);
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that entries are found in the last batch that has them, and that a segment becomes
    //! free when its last run is removed.

    use super::*;

    fn place(segment: u64, offset: u64) -> Place {
        Place { segment, offset }
    }

    /// Entries 5 to 8 in one batch, 9 and 10 in the next, 11 in another segment.
    fn sample() -> EntryIndex {
        let mut places = EntryIndex::default();
        for index in 5..=8 {
            places.append(1, index, place(3, 100), 10);
        }
        places.append(1, 9, place(3, 200), 10);
        places.append(1, 10, place(3, 200), 10);
        places.append(1, 11, place(4, 50), 10);
        places
    }

    #[test]
    fn entries_are_found_by_the_batch_they_came_in() {
        let mut places = sample();
        assert_eq!(places.find(1, 4), None);
        assert_eq!(places.find(2, 5), None);
        assert_eq!(places.find(1, 7), Some((place(3, 100), 9)));
        assert_eq!(places.find(1, 10), Some((place(3, 200), 11)));
        assert_eq!(places.find(1, 11), Some((place(4, 50), u64::MAX)));
        places.truncate(1, 10, false);
        places.append(1, 10, place(4, 90), 10);
        assert_eq!(places.find(1, 9), Some((place(3, 200), 10)));
        assert_eq!(places.find(1, 10), Some((place(4, 90), u64::MAX)));
    }

    #[test]
    fn the_newest_entries_are_counted_by_their_bytes() {
        let places = sample();
        // Four entries, two, and one, of 10 bytes each.
        assert_eq!(places.within(1, 0..=11, 9), 12);
        assert_eq!(places.within(1, 0..=11, 10), 11);
        assert_eq!(places.within(1, 0..=11, 29), 11);
        assert_eq!(places.within(1, 0..=11, 69), 9);
        assert_eq!(places.within(1, 0..=11, 70), 0);
        assert_eq!(places.within(1, 0..=10, 20), 9);
        assert_eq!(places.within(1, 11..=11, 10), 0);
        assert_eq!(places.within(2, 0..=10, 20), 0);
    }

    #[test]
    fn a_segment_is_free_when_its_last_run_is_gone() {
        let mut places = sample();
        assert_eq!(places.bytes(), 70);
        places.purge(1, 7, false);
        assert_eq!(places.find(1, 7), Some((place(3, 100), 9)));
        places.purge(1, 10, false);
        assert_eq!((places.is_free(3), places.bytes()), (false, 30));
        places.purge(1, 11, false);
        assert_eq!((places.is_free(3), places.bytes()), (true, 10));
        places.purge(1, 12, true);
        assert_eq!((places.is_free(4), places.bytes()), (true, 0));
        let mut places = sample();
        places.forget(1);
        assert!(places.is_free(3) && places.is_free(4));
    }

    /// A replay may find repetitions without the first copies, and in any order.
    #[test]
    fn entries_are_found_though_their_first_segment_is_gone() {
        let mut places = EntryIndex::default();
        let live = Live { first: 5, next: 9 };
        for (index, segment) in [(6, 7), (8, 7), (5, 8), (7, 9)] {
            places.repeat(1, index, place(segment, 10), 10, live);
        }
        for (index, segment) in [(5, 8), (6, 7), (7, 9), (8, 7)] {
            assert_eq!(places.find(1, index).unwrap().0, place(segment, 10), "entry {index}");
        }
        places.purge(1, 7, false);
        assert!(places.is_free(8) && !places.is_free(7) && !places.is_free(9));
    }

    #[test]
    fn repeated_entries_leave_their_segment() {
        let mut places = sample();
        places.purge(1, 7, false);
        let live = Live { first: 7, next: 12 };
        for index in 7..=10 {
            assert!(!places.is_free(3));
            places.repeat(1, index, place(5, 10), 10, live);
            assert_eq!(places.find(1, index).unwrap().0, place(5, 10));
            assert_eq!(places.find(1, 11), Some((place(4, 50), u64::MAX)));
        }
        assert!(places.is_free(3) && !places.is_free(4));
        assert_eq!(places.find(1, 7), Some((place(5, 10), 11)));
        places.repeat(1, 11, place(5, 10), 10, live);
        assert!(places.is_free(4));
        assert_eq!(places.find(1, 7), Some((place(5, 10), u64::MAX)));
        // An entry in the middle of a run cuts the run in two.
        places.repeat(1, 9, place(6, 10), 10, live);
        assert_eq!(places.find(1, 8), Some((place(5, 10), 9)));
        assert_eq!(places.find(1, 9), Some((place(6, 10), 10)));
        assert_eq!(places.find(1, 10), Some((place(5, 10), u64::MAX)));
    }
}
