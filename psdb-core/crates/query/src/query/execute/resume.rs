//! Finds the place in an index at which the next page of an ordered query begins.
//!
//! ```text
//! sort d["age"], after (30, m)        29 x | 30 a  30 m  30 q | 31 b  31 k ...
//!                                                  └─ begins ─▶
//! the same, desc                      29 x | 30 a  30 m  30 q | 31 b  31 k ...
//!                                                     ◀─ begins ┘  equal values after m, by _id
//! ```
//! So the cost of a page does not depend on the pages before it.
//!
//! Invariant: every entry that is left out is at the last result or before it, in the order of the
//! query. Some entries that are not left out are before it too; `top_k` drops them.
//!
//! **See also:** `id_stream`, for pages without an order.

use crate::codec::key::{MISSING, NULL, encode_constant};
use crate::query::plan::ranges::IndexRanges;
use crate::query::plan::spans::after;
use crate::types::{DocumentId, Value};

/// The entries after the last result of a page.
pub(crate) struct PageStart {
    pub(crate) ranges: IndexRanges,
    /// The index entry of that result, if the entries of its value are in `_id` order.
    pub(crate) last: Option<Vec<u8>>,
}

impl PageStart {
    /// The entries after the document `id`, whose sort key is `key`. All entries in `ranges` have
    /// the same values in the first `fixed` fields.
    pub(crate) fn new(
        ranges: &IndexRanges,
        (fixed, descending): (usize, bool),
        (key, id): (&Value, &DocumentId),
    ) -> PageStart {
        let fields = &ranges.fields;
        let mut ranges = ranges.clone();

        // The values of the fixed fields are the same in all entries, so take them from the first.
        let first = ranges.ranges.first().and_then(|range| {
            let (end, _) = fields.part_end(&range.low, fixed)?;
            Some(range.low[..end].to_vec())
        });
        // Without a range there are no further entries.
        let Some(mut value) = first else { return PageStart { ranges, last: None } };

        let before = value.len();
        encode_constant(key, fields.cut(), &mut value);
        let is_whole = fields.part_end(&value, fixed + 1).is_some_and(|(_, cut)| !cut);
        let is_null = value[before..] == [NULL];
        let has_ids_in_order = is_whole && !is_null && fixed + 1 == fields.paths().len();

        let last = has_ids_in_order.then(|| [&value, id.as_str().as_bytes()].concat());

        if descending {
            let end = after(value);
            ranges
                .ranges
                .iter_mut()
                .for_each(|range| range.high = end.clone().min(std::mem::take(&mut range.high)));
        } else {
            if is_null {
                // A missing field may have the value null too, and its entries come first.
                value[before] = MISSING;
            }
            let start = last.clone().unwrap_or(value);
            ranges
                .ranges
                .iter_mut()
                .for_each(|range| range.low = start.clone().max(std::mem::take(&mut range.low)));
        }

        ranges.ranges.retain(|range| range.low < range.high);
        PageStart { ranges, last }
    }
}
