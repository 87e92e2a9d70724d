//! The state of all streams of a log in memory: bounds, notes, slots, and the place of each live
//! entry. The entries themselves are only in the segments.
//!
//! The same code checks a submission, applies written records, and replays the log on opening. So
//! every record that was admitted can be replayed.
//!
//! Invariants:
//! 1. Entries of a stream are consecutive: the next index is one above the last entry, or one
//!    above the floor.
//! 2. A segment other than the newest can be removed when no stream has a live entry in it.
//!    Segments are removed in order, the oldest first, so that the remaining ones are consecutive.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::entry_index::{EntryIndex, Place};
use super::record::Record;
use crate::sorted::SortedMap;
use crate::storage::DiskRoom;

/// The first and the last index of a stream, and its floor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    /// The live entries. `None` before the first entry or purge: then the next entry may have any
    /// index.
    pub(super) live: Option<Live>,
    /// The highest purged index.
    pub(super) floor: Option<u64>,
}

/// A range of consecutive indexes, from `first` to just below `next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Live {
    pub(super) first: u64,
    /// The index that the next entry must have.
    pub(super) next: u64,
}

impl Bounds {
    /// Changes the bounds as `record` does. If the record contradicts them, returns the reason and
    /// changes nothing. `Forget` resets them.
    pub(super) fn admit(&mut self, record: &Record) -> Result<(), String> {
        let stream = record.stream();
        match *record {
            Record::Append { index, .. } => {
                let Live { first, next } = self.live.unwrap_or(Live { first: index, next: index });
                if index != next {
                    return Err(format!(
                        "stream {stream} appends entry {index}, but its next entry is {next}"
                    ));
                }
                self.live = Some(Live { first, next: above(index)? });
            }
            Record::Truncate { from, .. } => {
                if let Some(floor) = self.floor.filter(|floor| from <= *floor) {
                    return Err(format!(
                        "stream {stream} truncates from entry {from}, but its floor is {floor}"
                    ));
                }
                if let Some(Live { first, next }) = self.live {
                    self.live = Some(Live { first: first.min(from), next: next.min(from) });
                }
            }
            Record::Purge { through, .. } => {
                if let Some(floor) = self.floor.filter(|floor| through < *floor) {
                    return Err(format!(
                        "stream {stream} purges to entry {through}, but its floor is {floor}"
                    ));
                }

                let first = above(through)?;
                let live = self.live.unwrap_or(Live { first, next: first });
                if live.first > first {
                    return Err(format!(
                        "stream {stream} purges to entry {through}, but its first is {}",
                        live.first
                    ));
                }

                let next = live.next.max(first);
                self.live = Some(Live { first, next });
                self.floor = Some(through);
            }
            Record::Slot { .. } => {}
            Record::Forget { .. } => *self = Bounds::default(),
        }
        Ok(())
    }
}

/// The next index; an error if there is none.
fn above(index: u64) -> Result<u64, String> {
    index.checked_add(1).ok_or_else(|| format!("index {index} has no successor"))
}

/// The state of one stream, as a checkpoint has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StreamState {
    pub(super) bounds: Bounds,
    /// The note that was written with the floor.
    pub(super) note: Bytes,
    pub(super) slots: BTreeMap<u8, Bytes>,
}

/// A segment and its size so far.
#[derive(Clone, Copy, Debug)]
struct Segment {
    number: u64,
    /// The offset at which its newest batch begins.
    newest_batch: u64,
    /// The offset at which that batch ends.
    bytes: u64,
}

/// All streams and all segments.
#[derive(Debug, Default)]
pub(super) struct Streams {
    states: SortedMap<u64, StreamState>,
    /// The oldest first. New records are written to the last.
    segments: VecDeque<Segment>,
    entry_index: EntryIndex,
}

impl Streams {
    pub(super) fn states(&self) -> &SortedMap<u64, StreamState> {
        &self.states
    }

    /// Sets the state of all streams to that of the oldest checkpoint.
    pub(super) fn restore(&mut self, states: SortedMap<u64, StreamState>) {
        self.states = states;
    }

    /// The bounds of every stream.
    pub(super) fn bounds(&self) -> SortedMap<u64, Bounds> {
        self.states.iter().map(|(stream, state)| (*stream, state.bounds)).collect()
    }

    /// The number of segments.
    pub(super) fn segments(&self) -> usize {
        self.segments.len()
    }

    /// The number of the oldest segment.
    pub(super) fn oldest(&self) -> u64 {
        self.segments.front().map_or(0, |oldest| oldest.number)
    }

    /// The number of the newest segment.
    pub(super) fn newest(&self) -> u64 {
        self.newest_place().segment
    }

    /// The bytes of all batches in the segments.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The encoded bytes of the live entries.
    pub(super) fn live_bytes(&self) -> u64 {
        self.entry_index.bytes()
    }

    /// The first segment from `number` on, and the offset at which its last batch ends; 0 if it has
    /// only its checkpoint.
    pub(super) fn segment_from(&self, number: u64) -> Option<(u64, u64)> {
        let found = self.segments.iter().find(|segment| segment.number >= number)?;
        Some((found.number, found.bytes))
    }

    /// From now on, applied records are in segment `number`.
    pub(super) fn begin_segment(&mut self, number: u64) {
        self.segments.push_back(Segment { number, newest_batch: 0, bytes: 0 });
    }

    /// From now on, applied records are in the batch with these offsets in the newest segment.
    pub(super) fn begin_batch(&mut self, batch: Range<u64>) {
        if let Some(newest) = self.segments.back_mut() {
            newest.newest_batch = batch.start;
            newest.bytes = batch.end;
        }
    }

    /// The place of the newest batch.
    fn newest_place(&self) -> Place {
        let newest = self.segments.back();
        newest.map_or(Place { segment: 0, offset: 0 }, |newest| Place {
            segment: newest.number,
            offset: newest.newest_batch,
        })
    }

    /// Applies a record of the newest batch.
    pub(super) fn apply(&mut self, record: &Record) -> Result<(), String> {
        let stream = record.stream();
        let place = self.newest_place();
        let state = self.states.entry(stream).or_default();
        state.bounds.admit(record)?;

        let live = state.bounds.live.unwrap_or(Live { first: 0, next: 0 });
        let is_empty = live.first == live.next;
        match record {
            Record::Append { index, .. } => {
                self.entry_index.append(stream, *index, place, record.encoded_len() as u64);
            }
            Record::Truncate { from, .. } => self.entry_index.truncate(stream, *from, is_empty),
            Record::Purge { note, .. } => {
                state.note = note.clone();
                self.entry_index.purge(stream, live.first, is_empty);
            }
            Record::Slot { slot, payload, .. } => {
                state.slots.insert(*slot, payload.clone());
            }
            Record::Forget { .. } => {
                self.states.remove(&stream);
                self.entry_index.forget(stream);
            }
        }
        Ok(())
    }

    /// Notes that a live entry was written again, in the newest batch. `bytes` is its encoded size.
    /// Returns an error if the entry is not live.
    pub(super) fn repeat(&mut self, stream: u64, index: u64, bytes: u64) -> Result<(), String> {
        let live = self.states.get(&stream).and_then(|state| state.bounds.live);
        let Some(live) = live.filter(|live| (live.first..live.next).contains(&index)) else {
            return Err(format!("stream {stream} repeats entry {index}, which is not live"));
        };
        let place = self.newest_place();
        self.entry_index.repeat(stream, index, place, bytes, live);
        Ok(())
    }

    /// The batch that holds a live entry, and the first index above it that is in another batch.
    pub(super) fn find(&self, stream: u64, index: u64) -> Option<(Place, u64)> {
        let live = self.states.get(&stream)?.bounds.live?;
        let (place, until) = self.entry_index.find(stream, index)?;
        (live.first..live.next).contains(&index).then_some((place, until.min(live.next)))
    }

    /// See [`EntryIndex::within`].
    pub(super) fn within(&self, stream: u64, indexes: RangeInclusive<u64>, limit: u64) -> u64 {
        self.entry_index.within(stream, indexes, limit)
    }

    /// The oldest segment, if it can be removed.
    pub(super) fn removable(&self) -> Option<u64> {
        let oldest = self.segments.front()?;
        let is_free = self.segments.len() > 1 && self.entry_index.is_free(oldest.number);
        is_free.then_some(oldest.number)
    }

    /// Whether any stream has a live entry.
    pub(super) fn has_entries(&self) -> bool {
        self.segments.iter().any(|segment| !self.entry_index.is_free(segment.number))
    }

    /// Notes that the oldest segment was removed.
    pub(super) fn segment_removed(&mut self) {
        self.segments.pop_front();
    }

    /// The oldest segment, if all segments together have more than `limit` bytes and at most half
    /// of these are live. Over all segments, repeating the live entries then frees at least twice
    /// as many bytes as it writes. On a nearly full disk there is no limit, and it is enough if
    /// that holds for the oldest segment. Its live entries always have to fit well. A segment up to
    /// `evacuated` is always worth the work.
    pub(super) fn repeatable(&self, limit: u64, room: DiskRoom, evacuated: u64) -> Option<u64> {
        let oldest = self.segments.front().filter(|_| self.segments.len() > 1)?;
        let bytes = self.bytes();
        let is_sparse = || 2 * self.live_bytes() <= bytes;
        let copied = 2 * self.entry_index.bytes_in(oldest.number);
        let is_worth = if oldest.number <= evacuated {
            true
        } else if room.is_nearly_full() {
            copied <= oldest.bytes || is_sparse()
        } else {
            bytes > limit && is_sparse()
        };
        (is_worth && copied <= room.unused_bytes).then_some(oldest.number)
    }

    /// The live entries in `segment`, in the order of the streams. Each item is a stream, the
    /// offset of a batch, and the indexes of the live entries in that batch.
    pub(super) fn live_in(&self, segment: u64) -> impl Iterator<Item = (u64, u64, Range<u64>)> {
        self.entry_index.in_segment(segment).filter_map(|(stream, first, offset)| {
            let live = self.states.get(&stream)?.bounds.live?;
            let (_, until) = self.entry_index.find(stream, first)?;
            let range = first.max(live.first)..until.min(live.next);
            (!range.is_empty()).then_some((stream, offset, range))
        })
    }

    /// The streams with live entries in other segments than the newest `limit`, each with the last
    /// of these entries.
    pub(super) fn holders(&self, limit: usize) -> SortedMap<u64, u64> {
        let surplus = self.segments.len().saturating_sub(limit.max(1));
        let first_kept = self.segments.get(surplus).map_or(0, |segment| segment.number);
        let holders = self.states.iter().filter_map(|(stream, state)| {
            Some((*stream, self.entry_index.last_before(*stream, state.bounds.live?, first_kept)?))
        });
        holders.collect()
    }
}

#[cfg(test)]
mod tests {
    //! Proves which records are refused, and when a segment can be removed.

    use super::*;

    fn append(index: u64) -> Record {
        Record::Append { stream: 1, index, payload: Bytes::new() }
    }

    fn purge(through: u64) -> Record {
        Record::Purge { stream: 1, through, note: Bytes::new() }
    }

    fn truncate(from: u64) -> Record {
        Record::Truncate { stream: 1, from }
    }

    #[test]
    fn only_the_next_entry_is_admitted() {
        let mut bounds = Bounds::default();
        bounds.admit(&append(5)).unwrap();
        bounds.admit(&purge(3)).unwrap_err();
        bounds.admit(&append(5)).unwrap_err();
        bounds.admit(&append(7)).unwrap_err();
        bounds.admit(&append(6)).unwrap();
        bounds.admit(&truncate(6)).unwrap();
        bounds.admit(&append(6)).unwrap();
        bounds.admit(&purge(9)).unwrap();
        bounds.admit(&purge(8)).unwrap_err();
        bounds.admit(&truncate(9)).unwrap_err();
        bounds.admit(&append(9)).unwrap_err();
        bounds.admit(&append(10)).unwrap();
        bounds.admit(&Record::Forget { stream: 1 }).unwrap();
        bounds.admit(&append(0)).unwrap();
        bounds.admit(&purge(u64::MAX)).unwrap_err();
        assert_eq!(bounds, Bounds { live: Some(Live { first: 0, next: 1 }), floor: None });
    }

    #[test]
    fn a_repeated_entry_no_longer_holds_its_old_segment() {
        let mut streams = Streams::default();
        streams.begin_segment(1);
        (0..4).for_each(|index| streams.apply(&append(index)).unwrap());
        streams.begin_segment(2);
        streams.apply(&append(4)).unwrap();

        for (repeated, last_old) in [(0, Some(3)), (3, Some(2)), (2, Some(1)), (1, None)] {
            streams.repeat(1, repeated, 1).unwrap();
            assert_eq!(streams.holders(1).get(&1).copied(), last_old, "after {repeated}");
        }
    }

    #[test]
    fn a_segment_goes_when_its_last_live_entry_does() {
        let mut streams = Streams::default();
        for (segment, indexes) in [(1, 0..10), (2, 10..20), (3, 20..21)] {
            streams.begin_segment(segment);
            for index in indexes {
                streams.apply(&append(index)).unwrap();
            }
        }
        assert_eq!((streams.removable(), streams.holders(2)), (None, [(1, 9)].into()));
        streams.apply(&purge(8)).unwrap();
        assert_eq!(streams.removable(), None);
        streams.apply(&purge(9)).unwrap();
        assert_eq!((streams.removable(), streams.holders(2)), (Some(1), [].into()));
        streams.segment_removed();
        assert_eq!((streams.removable(), streams.holders(1)), (None, [(1, 19)].into()));
        streams.apply(&truncate(10)).unwrap();
        assert_eq!(streams.removable(), Some(2));
        streams.segment_removed();
        assert_eq!(streams.removable(), None, "the newest segment stays");
    }
}
