//! Ranges of one index: the entries to read for the conditions on its fields.
//!
//! ```text
//! index role, age    role in {"Dev", "Ops"}, age in [18, 30)
//!
//!     | "Dev" 18 ─── "Dev" 30 )    | "Ops" 18 ─── "Ops" 30 )
//! ```
//! A range is a point if all its entries have the same value in each field so far. Only a point can
//! be narrowed by the next field of the index. The other ranges stay as they are, and are not exact
//! any more.
//!
//! ```text
//! index tags, age    "rust" in tags, age == 30
//!
//!     any string )    any object )    | element "rust" 30 |    | too many elements 30 |
//! ```
//!
//! Invariants:
//! 1. The ranges have an entry of every document that satisfies the conditions, or may raise.
//! 2. If a range is exact and no value in an entry was cut, the entry belongs to a document that
//!    satisfies the listed `conditions`.
//! 3. Ranges are in ascending order and do not overlap.

use std::sync::Arc;

use super::instants::Instants;
use super::spans::{Span, Spans, after};
use crate::codec::entry::{ELEMENT, IndexedFields};
use crate::codec::key::CUT;
use crate::query::{SourceIndex, index_lambda};
use crate::types::IndexName;

/// The most ranges that several fields of an index make together. If there would be more, one range
/// includes all values of the last field. The first field may have any number of ranges, since the
/// length of a lambda limits them.
const MAX_RANGES: usize = 16_384;

/// The keys from `low`, included, to `high`, excluded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) low: Vec<u8>,
    pub(crate) high: Vec<u8>,
    /// Whether every entry in the range satisfies the conditions, unless a value was cut.
    pub(crate) exact: bool,
    /// See [`Span::is_rare`].
    pub(crate) is_rare: bool,
    /// Whether all entries have the same value in each limited field. Then `low` ends with that
    /// value.
    pub(crate) point: bool,
    /// The times that are wanted, and the place in an entry at which their text begins.
    pub(crate) times: Option<(usize, Instants)>,
}

impl KeyRange {
    /// The two ends, in the form that a source takes.
    pub(crate) fn bounds(&self) -> (&[u8], &[u8]) {
        (&self.low, &self.high)
    }
}

/// Ranges of one index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexRanges {
    pub(crate) name: IndexName,
    pub(crate) fields: Arc<IndexedFields>,
    /// Whether a value in the index was cut.
    pub(crate) cut: bool,
    pub(crate) ranges: Vec<KeyRange>,
    /// How many fields of the index the ranges limit.
    pub(crate) bounded: usize,
    /// Whether a document may have several entries in the ranges.
    pub(crate) may_repeat: bool,
    /// The conditions that the ranges express, as text.
    pub(crate) conditions: Vec<Arc<str>>,
}

/// The values that a query needs in one field.
#[derive(Clone, Debug)]
pub(crate) struct FieldValues<'a> {
    pub(crate) values: &'a Spans,
    /// The conditions that limit the values, as text.
    pub(crate) texts: &'a [&'a Arc<str>],
}

impl IndexRanges {
    /// The ranges for the values of the first fields of an index, in the order of these fields.
    pub(crate) fn new(index: &SourceIndex, fields: &[FieldValues<'_>]) -> IndexRanges {
        let cut = index.fields.cut();
        let all = KeyRange {
            low: Vec::new(),
            high: vec![ELEMENT + 1],
            exact: true,
            is_rare: false,
            point: true,
            times: None,
        };
        let mut ranges = vec![all];

        // Narrow the ranges field by field, as long as one of them is a point.
        let mut bounded = 0;
        let mut may_repeat = false;
        for (FieldValues { values, .. }, path) in fields.iter().zip(index.fields.paths()) {
            let with_unknown = (index.cut && index_lambda::may_raise(path))
                .then(|| (*values).clone().union(Spans::unknown()));
            let values = with_unknown.as_ref().unwrap_or(values);

            // With too many ranges, one span includes all values of the field.
            let few = ranges.len() == 1 || ranges.len() * values.len() <= MAX_RANGES;
            let hull = if few { None } else { Some(values.hull()) };
            let values = hull.as_ref().unwrap_or(values);

            if bounded == 0 {
                may_repeat = values.may_repeat();
            }

            ranges = extend_points(ranges, values, cut);
            bounded += 1;
            if !ranges.iter().any(|range| range.point) {
                break;
            }
        }

        let texts = fields[..bounded].iter().flat_map(|field| field.texts);
        let conditions = texts.map(|text| Arc::clone(text)).collect();
        let name = index.name.clone();
        let fields = Arc::clone(&index.fields);
        IndexRanges { name, fields, cut: index.cut, ranges, bounded, may_repeat, conditions }
    }

    /// All entries of an index except those of array elements: every document once.
    pub(crate) fn all(index: &SourceIndex) -> IndexRanges {
        let everything = KeyRange {
            low: Vec::new(),
            high: vec![ELEMENT],
            exact: true,
            is_rare: false,
            point: false,
            times: None,
        };
        IndexRanges {
            name: index.name.clone(),
            fields: Arc::clone(&index.fields),
            cut: index.cut,
            ranges: vec![everything],
            bounded: 0,
            may_repeat: false,
            conditions: Vec::new(),
        }
    }

    /// Whether these are `all` without the rare ranges, for the same index and conditions.
    pub(crate) fn are_usual_part_of(&self, all: &IndexRanges) -> bool {
        self.name == all.name
            && self.conditions == all.conditions
            && self.ranges.iter().eq(all.ranges.iter().filter(|range| !range.is_rare))
    }

    /// The same index and conditions with other ranges.
    pub(crate) fn with_ranges(&self, ranges: Vec<KeyRange>) -> IndexRanges {
        let IndexRanges { name, fields, conditions, .. } = self;
        let (name, fields, conditions) = (name.clone(), fields.clone(), conditions.clone());
        IndexRanges { name, fields, ranges, conditions, ..*self }
    }

    /// About how much memory the ranges take.
    pub(crate) fn size_bytes(&self) -> usize {
        let size =
            |range: &KeyRange| size_of::<KeyRange>() + range.low.capacity() + range.high.capacity();
        self.ranges.iter().map(size).sum()
    }

    /// Whether every entry belongs to a document that satisfies the conditions, unless a value in
    /// it was cut.
    pub(crate) fn is_exact(&self) -> bool {
        self.ranges.iter().all(|range| range.exact)
    }
}

/// Splits each point into one range for each span of `values`. The other ranges stay as they are.
fn extend_points(ranges: Vec<KeyRange>, values: &Spans, cut: usize) -> Vec<KeyRange> {
    let mut extended = Vec::with_capacity(ranges.len() * values.len());
    for range in ranges {
        if !range.point {
            extended.push(KeyRange { exact: false, ..range });
            continue;
        }
        for span in values.iter() {
            let (mut low, mut high) = cut_ends(span, cut);
            if !range.low.is_empty() {
                low.splice(..0, range.low.iter().copied());
                high.splice(..0, range.low.iter().copied());
            }
            let exact = range.exact && span.exact;
            let times = span.times.map(|times| (range.low.len(), times));
            let is_rare = range.is_rare || span.is_rare;
            extended.push(KeyRange { low, high, exact, is_rare, point: span.point, times });
        }
    }
    merge_overlapping(extended)
}

/// Merges ranges that overlap. They can overlap when their ends were cut. Everything in the overlap
/// was cut too, so the merged range is exact if both were.
fn merge_overlapping(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.dedup_by(|range, last| {
        let overlaps = range.low < last.high;
        if overlaps {
            last.point &= range.point && range.low == last.low;
            last.exact &= range.exact;
            last.is_rare &= range.is_rare;
            last.times = None;
            last.high = std::mem::take(&mut last.high).max(std::mem::take(&mut range.high));
        }
        overlaps
    });
    ranges
}

/// The ends of a span in an index whose keys are cut after `cut` bytes.
fn cut_ends(span: &Span, cut: usize) -> (Vec<u8>, Vec<u8>) {
    let cut = cut + usize::from(span.is_element());
    // A long constant may be in thousands of ranges, so only its beginning is copied.
    let beginning = |key: &[u8]| key[..key.len().min(cut + 1)].to_vec();
    let mut low = beginning(&span.low);
    let mut high = beginning(&span.high);

    if low.len() > cut {
        low.truncate(cut);
        if span.point {
            low.push(CUT);
            return (low.clone(), after(low));
        }
    }

    if high.len() > cut {
        high.truncate(cut);
        high = after(high);
    }
    (low, high)
}
