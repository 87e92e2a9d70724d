//! Reads documents in the order of their times, through an index that has the texts of these times.
//!
//! Texts are not in that order, but each is within a day of it (`plan::instants`). So a round takes
//! some entries in the order of the index, reads the keys up to a day beyond the worst of them, and
//! keeps the best. Only their documents are read. Rounds grow until there are enough results.
//!
//! A null or missing field comes first. The key of the sort raises on any other value that is no
//! time. Such a document is read when its entry is met.
//!
//! Invariant: every document that was not read sorts after all that were.

use std::collections::{BTreeSet, BinaryHeap};
use std::ops::ControlFlow;

use super::top_k::TopK;
use crate::codec::EncodedDocument;
use crate::codec::key::{MISSING, NULL, NUMBER};
use crate::query::Meter;
use crate::query::eval::datetime::DateTime;
use crate::query::plan::instants::{Instants, Keyed};
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::source::{Direction, Entry, QuerySource};
use crate::types::{DocumentId, Result, Value};

/// The most entries of one round.
const ROUND_ENTRIES: usize = 1 << 16;
/// Stands for the moment of null. It is before all times, and can be negated.
const NULL_MOMENT: i64 = -i64::MAX;

/// The place of a time in the order of the query. Ties are broken by `_id`.
type Rank = (i64, bool);
type Place = (Rank, DocumentId);

/// A scan of ranges whose entries have the same value in the first `fixed` fields.
pub(super) struct TimeOrderScan<'w, S> {
    pub(super) source: &'w S,
    pub(super) ranges: &'w IndexRanges,
    pub(super) fixed: usize,
    pub(super) descending: bool,
    pub(super) meter: &'w Meter,
}

impl<S: QuerySource> TimeOrderScan<'_, S> {
    /// Calls `look` with the documents after a result, until `best` is full.
    pub(super) fn run(
        &self,
        after: Option<(&Value, &DocumentId)>,
        mut best: TopK,
        look: &mut dyn FnMut(&mut TopK, EncodedDocument) -> Result<()>,
    ) -> Result<TopK> {
        let mut last = after.map(|(key, id)| {
            let time = if let Value::String(text) = key { DateTime::parse(text) } else { None };
            (self.rank(time.as_ref()), id.clone())
        });
        let mut size = best.room().clamp(1, ROUND_ENTRIES as u64) as usize;
        let mut read = BTreeSet::new();
        loop {
            let (places, raising) = self.round(last.as_ref(), size)?;
            for id in raising.into_iter().filter(|id| read.insert(id.clone())) {
                self.source.document(id.as_str())?.map_or(Ok(()), |it| look(&mut best, it))?;
            }
            for (_, id) in &places {
                if best.is_full() {
                    break;
                }
                self.source.document(id.as_str())?.map_or(Ok(()), |it| look(&mut best, it))?;
            }
            if best.is_full() || places.len() < size {
                return Ok(best);
            }
            (last, size) = (places.last().cloned(), ROUND_ENTRIES.min(16 * size));
        }
    }

    /// The first `size` places after `last`, in order, and the documents near them that may raise.
    fn round(&self, last: Option<&Place>, size: usize) -> Result<(Vec<Place>, Vec<DocumentId>)> {
        let is_later = |rank: Rank, id: &str| {
            last.is_none_or(|(other, other_id)| (rank, id) > (*other, other_id.as_str()))
        };
        let from = last.map_or(NULL_MOMENT, |((moment, _), _)| *moment);

        let (mut count, mut until) = (0, from);
        self.visit((from, i64::MAX), &mut |rank, id| {
            if let Some(rank) = rank.filter(|rank| is_later(*rank, id)) {
                (count, until) = (count + 1, until.max(rank.0));
            }
            count < size
        })?;

        let mut heap: BinaryHeap<Place> = BinaryHeap::new();
        let mut raising = Vec::new();
        // The last round has met all entries.
        let until = if count < size { i64::MAX } else { until };
        self.visit((from, until), &mut |rank, id| {
            let Some(rank) = rank else {
                raising.push(id.into());
                return true;
            };
            let is_better = |(worst, other): &Place| (rank, id) < (*worst, other.as_str());
            if is_later(rank, id) && (heap.len() < size || heap.peek().is_some_and(is_better)) {
                heap.push((rank, id.into()));
                if heap.len() > size {
                    heap.pop();
                }
            }
            true
        })?;
        Ok((heap.into_sorted_vec(), raising))
    }

    fn rank(&self, time: Option<&DateTime>) -> Rank {
        let (moment, has_offset) =
            time.map_or((NULL_MOMENT, false), |time| (time.moment(), time.has_offset()));
        if self.descending { (-moment, !has_offset) } else { (moment, has_offset) }
    }

    /// Calls `take`, while it returns true, with the entries that may have a rank between these.
    /// One that may raise has no rank.
    fn visit(
        &self,
        (from, until): (i64, i64),
        take: &mut dyn FnMut(Option<Rank>, &str) -> bool,
    ) -> Result<()> {
        let (first, last) = if self.descending { (-until, -from) } else { (from, until) };
        let mut parts = self.parts(Instants { first, last, spelling: None });
        let mut direction = Direction::Ascending;
        if self.descending {
            direction = Direction::Descending;
            parts.reverse();
        }

        let mut goes_on = true;
        for (start, range) in parts {
            let wanted = range.times.map_or(Instants::ALL, |(_, wanted)| wanted);
            let mut look = |entry: Entry<'_>| {
                self.meter.entry()?;
                let key = Keyed::of(entry.key, start);
                goes_on = match &key {
                    _ if wanted.exclude(&key) => true,
                    Keyed::Time { time, .. } => take(Some(self.rank(Some(time))), entry.id),
                    _ if matches!(entry.key.get(start), Some(&(MISSING | NULL))) => {
                        take(Some(self.rank(None)), entry.id)
                    }
                    _ => take(None, entry.id),
                };
                Ok(if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            };
            self.source.visit_entries(&self.ranges.name, range.bounds(), direction, &mut look)?;
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// The parts of the ranges that may have these times, each with the place of the time's key.
    fn parts(&self, times: Instants) -> Vec<(usize, KeyRange)> {
        let nulls = times.contain(NULL_MOMENT).then(|| (vec![MISSING], vec![NUMBER]));
        let texts = times.spans();
        let texts = texts.iter().map(|span| (span.low.clone(), span.high.clone()));
        let spans: Vec<_> =
            nulls.into_iter().chain(texts.filter(|_| times.last > NULL_MOMENT)).collect();

        let mut parts = Vec::new();
        for range in &self.ranges.ranges {
            let start = self.ranges.fields.part_end(&range.low, self.fixed).map_or(0, |it| it.0);
            for (low, high) in &spans {
                let [low, high] = [low, high].map(|key| [&range.low[..start], key].concat());
                let (low, high) = (low.max(range.low.clone()), high.min(range.high.clone()));
                parts
                    .extend((low < high).then(|| (start, KeyRange { low, high, ..range.clone() })));
            }
        }
        parts
    }
}
