//! Counts that come from the keys of an index, without its documents.
//!
//! ```text
//! count  lambda d: 18 <= d["age"] < 30      the number of entries between two keys
//! group  lambda d: d["role"] count          the entries of each key; one document for each group
//! ```
//! A key is used alone only if it is certain. The document is read if its range is not exact, if a
//! value was cut, or if the field is missing. So the counts, and the documents that are skipped,
//! are the same as if every document in the ranges was read.
//!
//! **Not supported:** sums, for which keys would have to be decoded.

use std::ops::ControlFlow;

use super::skipped::Skipped;
use crate::codec::EncodedDocument;
use crate::codec::key::MISSING;
use crate::query::plan::ranges::{IndexRanges, KeyRange};
use crate::query::plan::spans::after;
use crate::query::plan::words::{WordsAccess, WordsCondition};
use crate::query::plan::{Access, ChosenPlan, Plan};
use crate::query::search::text_reader::TextReader;
use crate::query::source::{Direction, QuerySource};
use crate::query::{Meter, Program};
use crate::types::Result;

/// How many entries are read to find out whether an index has few different values.
const SAMPLED_ENTRIES: usize = 256;
/// How many entries of one value are visited. If there are more, the index counts them.
const MAX_VISITED_PER_VALUE: u64 = 32;

/// As [`count`], for a filter that is only `search.matches`.
fn count_matches<S: QuerySource>(
    source: &S,
    WordsAccess { index, query }: &WordsAccess,
    (filter, skipped): (&Program, &mut Skipped),
    meter: &Meter,
) -> Result<Option<u64>> {
    if query.needs_texts() {
        return Ok(None);
    }
    let mut count = TextReader::new(index, meter).count(query)?;
    index.visit_unindexed(meter, &mut |id| {
        if let Some(document) = source.document(id)? {
            count += u64::from(skipped.matches(Some(filter), &document, meter)?);
        }
        Ok(())
    })?;
    Ok(Some(count))
}

/// How many documents match. Returns `None` if the keys are not enough to count them.
///
/// # Errors
///
/// The errors of the filter, and those of reading the source.
pub(crate) fn count<S: QuerySource>(
    source: &S,
    chosen: &ChosenPlan,
    filter: &Program,
    skipped: &mut Skipped,
    meter: &Meter,
) -> Result<Option<u64>> {
    let ranges = match &chosen.plan {
        Plan::Find(Access::Nothing(_)) => return Ok(Some(0)),
        Plan::Find(Access::Index(ranges)) if chosen.is_complete && !ranges.may_repeat => ranges,
        Plan::Find(Access::Words(words)) if WordsCondition::of(filter.code()).is_some() => {
            return count_matches(source, words, (filter, skipped), meter);
        }
        _ => return Ok(None),
    };

    // The planner has found all documents already.
    if let Some(ids) = &chosen.known_ids
        && ranges.is_exact()
        && !ranges.cut
    {
        return Ok(Some(ids.len() as u64));
    }

    let mut count = 0;
    for range in &ranges.ranges {
        if range.exact && !ranges.cut {
            let on_progress = &mut |entries| meter.counted_entries(entries);
            count += source.count_entries(&ranges.name, range.bounds(), on_progress)?;
            continue;
        }

        // The range is not certain: read the documents whose keys are not enough.
        source.visit_entries(&ranges.name, range.bounds(), Direction::Ascending, &mut |entry| {
            meter.entry()?;
            let certain = range.exact && !is_cut(ranges, entry.key);
            count += u64::from(
                certain
                    || match source.document(entry.id)? {
                        Some(document) => skipped.matches(Some(filter), &document, meter)?,
                        None => false,
                    },
            );
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(Some(count))
}

/// Whether one of the values that the ranges limit was cut.
fn is_cut(ranges: &IndexRanges, key: &[u8]) -> bool {
    ranges.fields.part_end(key, ranges.bounded).is_none_or(|(_, cut)| cut)
}

/// Calls `group` for each different value of an index with one field: with the document that has
/// the value and the smallest id, and with the number of documents that have it. A document whose
/// key does not determine its value is passed alone.
///
/// Returns whether it did so. If there are too many different values, it does nothing, since
/// reading all documents is faster.
///
/// # Errors
///
/// The errors of `group`, and those of reading the source.
pub(crate) fn groups<S: QuerySource>(
    source: &S,
    ranges: &IndexRanges,
    meter: &Meter,
    mut group: impl FnMut(EncodedDocument, u64) -> Result<()>,
) -> Result<bool> {
    if !has_few_values(source, ranges)? {
        return Ok(false);
    }

    for all in &ranges.ranges {
        let mut remaining = all.clone();
        while let Some(next) = groups_within(source, ranges, &remaining, meter, &mut group)? {
            remaining.low = next;
        }
    }
    Ok(true)
}

/// Whether the first entries have few different values.
pub(crate) fn has_few_values<S: QuerySource>(source: &S, ranges: &IndexRanges) -> Result<bool> {
    let mut different = 0;
    let mut seen = 0;
    let mut last = Vec::new();

    for range in &ranges.ranges {
        source.visit_entries(&ranges.name, range.bounds(), Direction::Ascending, &mut |entry| {
            if seen == SAMPLED_ENTRIES {
                return Ok(ControlFlow::Break(()));
            }

            let end = ranges.fields.part_end(entry.key, 1).map_or(entry.key.len(), |(end, _)| end);
            let value = &entry.key[..end];
            if value != &last[..] || value == [MISSING] {
                different += 1;
                last.clear();
                last.extend_from_slice(value);
            }
            seen += 1;
            Ok(ControlFlow::Continue(()))
        })?;
    }

    Ok(different * 4 <= seen)
}

/// The entries of one value, counted so far.
struct ValueCount {
    value: Vec<u8>,
    /// The id of the first document.
    first: String,
    count: u64,
}

/// Counts the values of a range. Returns the key to continue at, after a value with many entries.
fn groups_within<S: QuerySource>(
    source: &S,
    ranges: &IndexRanges,
    range: &KeyRange,
    meter: &Meter,
    group: &mut impl FnMut(EncodedDocument, u64) -> Result<()>,
) -> Result<Option<Vec<u8>>> {
    let mut finish = |id: &str, count| match source.document(id)? {
        Some(document) => group(document, count),
        None => Ok(()),
    };

    let mut current: Option<ValueCount> = None;
    source.visit_entries(&ranges.name, range.bounds(), Direction::Ascending, &mut |entry| {
        meter.entry()?;
        let (end, cut) = ranges.fields.part_end(entry.key, 1).unwrap_or((entry.key.len(), true));
        let value = &entry.key[..end];

        // Another entry of the same value.
        if let Some(known) = &mut current
            && known.value == value
            && !cut
        {
            known.count += 1;
            let is_large = known.count >= MAX_VISITED_PER_VALUE;
            return Ok(if is_large { ControlFlow::Break(()) } else { ControlFlow::Continue(()) });
        }

        // A new value begins.
        if let Some(last) = current.take() {
            finish(&last.first, last.count)?;
        }
        if cut || value == [MISSING] {
            finish(entry.id, 1)?;
        } else {
            current =
                Some(ValueCount { value: value.to_vec(), first: entry.id.to_owned(), count: 1 });
        }
        Ok(ControlFlow::Continue(()))
    })?;

    let Some(ValueCount { value, first, count }) = current else { return Ok(None) };
    if count < MAX_VISITED_PER_VALUE {
        return finish(&first, count).map(|()| None);
    }

    // The last value has many entries. The index counts them without visiting each.
    let high = after(value.clone());
    let on_progress = &mut |entries| meter.counted_entries(entries);
    let all = source.count_entries(&ranges.name, (&value, &high), on_progress)?;
    finish(&first, all)?;
    Ok(Some(high))
}
