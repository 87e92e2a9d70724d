//! The free sectors of a page file.
//!
//! An image takes the lowest run of free sectors that is long enough, so that the end of the file
//! gets free. The size of an image is not known before it is written. So room is counted in
//! *places*: a place is a part of a run into which any image fits.
//!
//! Invariants:
//! 1. No two runs touch.
//! 2. An image takes one place at most. The file grows only while it has no place.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The runs of free sectors in one file.
#[derive(Debug, Default)]
pub(in crate::storage) struct Sectors {
    /// The length of each run, by its first sector.
    runs: BTreeMap<u64, u64>,
    /// The first sectors of the runs of each length. The last set has all runs with a place.
    by_length: Vec<BTreeSet<u64>>,
    end: u64,
    free: u64,
    places: u64,
    /// The sectors of one place.
    pub(super) place: u64,
}

impl Sectors {
    /// A file of `end` sectors, of which none is free.
    pub(super) fn new(end: u64, place: u64) -> Sectors {
        let by_length = vec![BTreeSet::new(); place as usize + 1];
        Sectors { by_length, end, place, ..Sectors::default() }
    }

    /// The number of sectors in the file.
    pub(in crate::storage) fn end(&self) -> u64 {
        self.end
    }

    /// The sector behind the last one that is taken.
    pub(in crate::storage) fn taken_end(&self) -> u64 {
        match self.runs.last_key_value() {
            Some((start, length)) if start + length == self.end => *start,
            _ => self.end,
        }
    }

    /// How many sectors are not free.
    pub(in crate::storage) fn taken(&self) -> u64 {
        self.end - self.free
    }

    /// How many images of any size fit without growth.
    pub(in crate::storage) fn places(&self) -> u64 {
        self.places
    }

    /// By how many sectors the file grows at most for this many images.
    pub(in crate::storage) fn growth(&self, images: u64) -> u64 {
        images.saturating_sub(self.places) * self.place
    }

    /// The sectors in runs of fewer than `length`.
    pub(super) fn in_runs_below(&self, length: u64) -> u64 {
        (0..length).zip(&self.by_length).map(|(length, runs)| length * runs.len() as u64).sum()
    }

    /// The free sectors of `range` that belong to no place.
    pub(in crate::storage) fn fragments(&self, range: Range<u64>) -> u64 {
        self.runs.range(range).map(|(_, length)| length % self.place).sum()
    }

    /// Where [`Sectors::take`] would put `count` sectors.
    pub(in crate::storage) fn lowest(&self, count: u64) -> u64 {
        let fitting = self.by_length.iter().skip(count as usize).filter_map(BTreeSet::first);
        fitting.min().copied().unwrap_or_else(|| self.taken_end())
    }

    /// Takes `count` sectors, and returns the first one.
    pub(in crate::storage) fn take(&mut self, count: u64) -> u64 {
        let start = self.lowest(count);
        let length = self.remove(start);
        self.insert(start + count, length.saturating_sub(count));
        self.end = self.end.max(start + count);
        start
    }

    /// Frees sectors that are taken.
    pub(super) fn give_back(&mut self, sectors: Range<u64>) {
        let before = self.runs.range(..sectors.end).next_back();
        let before = before.map_or(0..0, |(start, length)| *start..start + length);
        assert!(before.end <= sectors.start, "the sectors {sectors:?} are free already");

        let start = if before.end == sectors.start { before.start } else { sectors.start };
        self.remove(start);
        let end = sectors.end + self.remove(sectors.end);
        self.insert(start, end - start);
    }

    /// Removes up to `most` free sectors from the end, but no place that `images` need. Returns
    /// how many it has removed.
    pub(in crate::storage) fn cut(&mut self, most: u64, images: u64) -> u64 {
        let start = self.taken_end();
        let length = self.remove(start);
        let removed = length.saturating_sub(self.growth(images)).min(most);
        self.insert(start, length - removed);
        self.end -= removed;
        removed
    }

    fn insert(&mut self, start: u64, length: u64) {
        if length > 0 {
            self.runs.insert(start, length);
            self.by_length[length.min(self.place) as usize].insert(start);
            self.free += length;
            self.places += length / self.place;
        }
    }

    /// Returns the length of the run that began at `start`; 0 if there was none.
    fn remove(&mut self, start: u64) -> u64 {
        let Some(length) = self.runs.remove(&start) else { return 0 };
        self.by_length[length.min(self.place) as usize].remove(&start);
        self.free -= length;
        self.places -= length / self.place;
        length
    }
}

/// A bit for each sector of a file, from which its free runs are made.
pub(super) struct TakenSectors {
    words: Vec<u64>,
    end: u64,
}

impl TakenSectors {
    pub(super) fn new(end: u64) -> TakenSectors {
        TakenSectors { words: vec![0; end as usize / 64 + 2], end }
    }

    /// Marks up to 64 sectors. Refuses them if one is marked already or is not in the file.
    pub(super) fn claim(&mut self, sectors: Range<u64>) -> bool {
        if sectors.is_empty() || sectors.end > self.end {
            return false;
        }
        let bits = ((1_u128 << (sectors.end - sectors.start)) - 1) << (sectors.start % 64);
        let (low, high) = (bits as u64, (bits >> 64) as u64);
        let words = &mut self.words[sectors.start as usize / 64..];
        let is_free = words[0] & low == 0 && words[1] & high == 0;
        if is_free {
            words[0] |= low;
            words[1] |= high;
        }
        is_free
    }

    pub(super) fn into_free(self, place: u64) -> Sectors {
        let mut sectors = Sectors::new(self.end, place);
        let mut start = self.next(0, false);
        while start < self.end {
            let end = self.next(start, true);
            sectors.insert(start, end - start);
            start = self.next(end, false);
        }
        sectors
    }

    /// The first sector from `at` on that is taken, or that is free. Else the end of the file.
    fn next(&self, mut at: u64, is_taken: bool) -> u64 {
        while at < self.end {
            let word = self.words[at as usize / 64];
            let rest = if is_taken { word } else { !word } >> (at % 64);
            if rest != 0 {
                return self.end.min(at + u64::from(rest.trailing_zeros()));
            }
            at = (at + 1).next_multiple_of(64);
        }
        self.end
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the runs agree with a plain list of all sectors.

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_lowest_fitting_sectors_are_taken(
            steps in prop::collection::vec((0..8_u8, 1..=16_u64, any::<usize>()), 0..200),
        ) {
            let mut sectors = Sectors::new(1, 16);
            let mut is_free = vec![false];
            let mut images: Vec<Range<u64>> = Vec::new();
            for (kind, count, choice) in steps {
                let places = sectors.places();
                if kind == 0 {
                    let rest = is_free.len() - sectors.cut(count, 1) as usize;
                    prop_assert!(is_free.split_off(rest).iter().all(|free| *free));
                    prop_assert!(sectors.places() >= places.min(1));
                } else if kind < 4 && !images.is_empty() {
                    let image = images.swap_remove(choice % images.len());
                    is_free[image.start as usize..image.end as usize].fill(true);
                    sectors.give_back(image);
                } else {
                    let length = count as usize;
                    let fits = |at: &usize| is_free[*at..].iter().take(length).all(|free| *free);
                    let start = (0..=is_free.len()).find(fits).unwrap();
                    prop_assert_eq!(sectors.take(count), start as u64);
                    prop_assert!(sectors.places() + 1 >= places);
                    is_free.resize(is_free.len().max(start + length), false);
                    is_free[start..start + length].fill(false);
                    images.push(start as u64..start as u64 + count);
                }
                let runs = is_free.split(|free| !free);
                prop_assert_eq!(sectors.places(), runs.map(|run| run.len() as u64 / 16).sum::<u64>());
                prop_assert_eq!(sectors.end(), is_free.len() as u64);
            }

            let mut taken = TakenSectors::new(sectors.end());
            prop_assert!(taken.claim(0..1) && !taken.claim(sectors.end()..sectors.end() + 1));
            for image in images {
                prop_assert!(taken.claim(image.clone()) && !taken.claim(image.end - 1..image.end));
            }
            prop_assert_eq!(taken.into_free(16).runs, sectors.runs);
        }
    }
}
