//! Reads a page of a feed from one state of a shard.
//!
//! Invariant: a page continues exactly at a record that the shard has, or at its floor. Any other
//! place is a gap.

use std::ops::Bound;

use bytes::{Buf as _, Bytes};

use super::{Feed, PIECE_BYTES, key};
use crate::codec::EncodedDocument;
use crate::protocol::{
    Cause, Delta, FeedPage, FeedRecord, FeedRequest, SkippedDocuments, Stamp, Wanted,
};
use crate::query::{Meter, Program, Skipped, id_of};
use crate::storage::{Direction, Range, Snapshot};
use crate::types::{Error, PlantedBug, Result, is_planted};

/// A page ends after the record with which this many bytes were looked at.
const PAGE_BYTES: usize = 256 << 10;
/// Or after the one with which its filter has taken this many steps.
const PAGE_STEPS: u64 = 20_000_000;

impl Feed {
    /// The answer to a request. `filter` is its compiled lambda.
    pub(crate) fn page(
        &self,
        trees: &Snapshot,
        request: &FeedRequest,
        filter: Option<&Program>,
        meter: &Meter,
    ) -> Result<FeedPage> {
        let FeedRequest { stamp: after, wanted, .. } = request;
        self.check_place(trees, request)?;
        let mut page = FeedPage { end: *after, cleared: self.cleared, ..FeedPage::default() };
        let segments = &self.segments[self.segment_of(*after)..];
        if let Wanted::Piece(piece) = wanted {
            let found = segments.first().map(|it| trees.get(&it.tree, &key(*after, *piece)));
            page.records.push((*after, found.transpose()?.flatten().ok_or_else(|| self.gap())?));
            return Ok(page);
        }

        let mark = self.proposed.iter().min().filter(|_| !is_planted(PlantedBug::FeedAboveMark));
        let low = key(*after, u32::MAX);
        let high = key(Stamp { count: mark.copied().unwrap_or(u64::MAX), tag: 0 }, 0);
        let (mut seen_bytes, last_step) = (0, meter.spent() + PAGE_STEPS);
        for segment in segments.iter().filter(|segment| segment.last > *after && low < high) {
            let (low, high) = (Bound::Excluded(&low[..]), Bound::Excluded(&high[..]));
            let mut pieces = trees.range(&segment.tree, low, high, Direction::Ascending);
            let needs_all = filter.is_some() || matches!(wanted, Wanted::Document(_));
            while let Some((stamp, record)) = next_record(&mut pieces, needs_all)? {
                seen_bytes += record.len();
                let selected = match wanted {
                    Wanted::Skip(time) if FeedRecord::read(record.clone())?.time >= *time => {
                        return Ok(page);
                    }
                    Wanted::Skip(_) => Ok(None),
                    _ if needs_all => select(&record, wanted, (filter, meter), &mut page.skipped),
                    _ => Ok(Some(record)),
                };
                // A record on which the filter raises has a page of its own.
                let has_raised = page.skipped.count > 0 && !request.skips_errors;
                if has_raised && page.end > *after {
                    return Ok(FeedPage {
                        is_full: true,
                        skipped: SkippedDocuments::default(),
                        ..page
                    });
                }
                match selected {
                    Ok(selected) => page.records.extend(selected.map(|record| (stamp, record))),
                    // A brief meter ends much earlier, and then the caller tries a full one.
                    Err(Error::QueryLimit { .. } | Error::Cancelled)
                        if page.end > *after && meter.may_scan() =>
                    {
                        return Ok(FeedPage { is_full: true, ..page });
                    }
                    Err(error) => return Err(error),
                }

                page.end = stamp;
                if matches!(wanted, Wanted::MatchingUntil(_, last) if stamp >= *last) {
                    return Ok(page);
                }
                if has_raised || seen_bytes >= PAGE_BYTES || meter.spent() >= last_step {
                    return Ok(FeedPage { is_full: true, ..page });
                }
            }
        }
        Ok(FeedPage { is_idle: self.proposed.is_empty(), ..page })
    }

    fn check_place(&self, trees: &Snapshot, request: &FeedRequest) -> Result<()> {
        let stamp = request.stamp;
        if request.feed != self.settings.id {
            return Err(Error::feed_replaced());
        }
        if stamp <= self.floor {
            let is_whole = stamp == self.floor || is_planted(PlantedBug::TrimWithoutGap);
            return if is_whole { Ok(()) } else { Err(self.gap()) };
        }
        match self.segments.get(self.segment_of(stamp)) {
            Some(it) if it.last == stamp || trees.contains_key(&it.tree, &key(stamp, 0))? => Ok(()),
            _ => Err(Error::feed_gap(
                "the database never had this change, or was restored from an older copy",
            )),
        }
    }

    fn gap(&self) -> Error {
        let since = self.since;
        Error::feed_gap(&format!(
            "the retention or a recovery has dropped the changes before {since}"
        ))
    }
}

/// The next record. Of a large one it is only the first piece, unless `needs_all`.
fn next_record(pieces: &mut Range, needs_all: bool) -> Result<Option<(Stamp, Bytes)>> {
    let first = |mut key: &[u8], value: &[u8]| {
        let mut number = || key.try_get_u64().unwrap_or_default();
        (Stamp { count: number(), tag: number() }, value.to_vec())
    };
    let Some((stamp, mut record)) = pieces.next_with(first)? else { return Ok(None) };

    let length = FeedRecord::length(&record)?;
    let length = if needs_all { length } else { length.min(PIECE_BYTES) };
    while record.len() < length
        && pieces.next_with(|_, piece| record.extend_from_slice(piece))?.is_some()
    {}
    Ok(Some((stamp, record.into())))
}

/// What a reader with a filter or an id gets of a record.
fn select(
    stored: &Bytes,
    wanted: &Wanted,
    (filter, meter): (Option<&Program>, &Meter),
    all_skipped: &mut SkippedDocuments,
) -> Result<Option<Bytes>> {
    let record = FeedRecord::read(stored.clone())?;
    let mut skipped = Skipped::default();
    let mut kept: Vec<Delta> = Vec::new();
    for mut delta in record.deltas(&|bytes| Ok(EncodedDocument::from_verified(bytes)))? {
        let is_wanted = match (wanted, filter) {
            (Wanted::Document(id), _) => {
                delta.documents.iter().flatten().any(|document| id_of(document) == id.as_str())
            }
            (_, Some(filter)) => delta.test(filter, &mut skipped, meter)?,
            (_, None) => true,
        };
        kept.extend(is_wanted.then_some(delta));
    }
    all_skipped.add(SkippedDocuments::of(skipped));

    let is_needed =
        matches!((&record.cause, filter), (Cause::Clear(_), _) | (Cause::Part(_), Some(_)));
    if kept.is_empty() && !is_needed {
        return Ok(None);
    }
    let mut selected = Vec::new();
    let deltas = kept.iter().map(|delta| (delta.documents.each_ref(), delta.misses));
    FeedRecord::write(
        &mut selected,
        (record.time, &record.cause, record.crosses_databases()),
        deltas,
    );
    Ok(Some(if selected.len() > PIECE_BYTES {
        stored.slice(..PIECE_BYTES)
    } else {
        selected.into()
    }))
}
