//! The part of a table that is read, as spreadsheets name it: `B3:F20`.
//!
//! A corner may lack its row or its column, as in `B3:F`, `B:F`, `3:20` and `B3:`. The range then
//! goes on to that edge of the table.

use std::ops::{Range, RangeInclusive};

use super::notes::shown;

/// Some lines and columns of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CellRange {
    /// From 1.
    pub(crate) lines: RangeInclusive<u64>,
    /// From 0.
    pub(crate) columns: Range<usize>,
}

impl Default for CellRange {
    /// The whole table.
    fn default() -> CellRange {
        CellRange { lines: 1..=u64::MAX, columns: 0..usize::MAX }
    }
}

impl CellRange {
    /// Reads a range, or returns a text that says how one is written.
    pub(crate) fn parse(text: &str) -> Result<CellRange, String> {
        let read = || {
            let plain = text.trim().replace('$', "");
            let (first, last) = plain.split_once(':').filter(|(first, _)| !first.is_empty())?;
            let ((left, top), (right, bottom)) = (corner(first)?, corner(last)?);
            let lines = top.unwrap_or(1)..=bottom.unwrap_or(u64::MAX);
            let columns = left.map_or(0, |left| left - 1)..right.unwrap_or(usize::MAX);
            (!lines.is_empty() && !columns.is_empty()).then_some(CellRange { lines, columns })
        };
        read().ok_or_else(|| {
            format!(
                "'--range' names the top left and the bottom right cell, such as B3:F20 or B3:F, \
                 not {}",
                shown(text)
            )
        })
    }

    pub(super) fn has_all_columns(&self) -> bool {
        self.columns == (0..usize::MAX)
    }
}

/// The column and the row of a corner, both from 1.
fn corner(text: &str) -> Option<(Option<usize>, Option<u64>)> {
    let (letters, digits) = text.split_at(text.bytes().take_while(u8::is_ascii_alphabetic).count());
    if letters.len() > 4 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let values = letters.bytes().map(|letter| usize::from(letter.to_ascii_uppercase() - b'A') + 1);
    let column = values.reduce(|column, value| 26 * column + value);
    if digits.is_empty() {
        return Some((column, None));
    }
    Some((column, Some(digits.parse().ok().filter(|line| *line > 0)?)))
}

#[cfg(test)]
mod tests {
    //! Proves which cells a range names. `XFD` is the last of the 16,384 columns of Excel.

    use super::CellRange;

    #[test]
    fn a_range_has_both_corners() {
        for (text, lines, columns) in [
            ("B3:F20", 3..=20, 1..6),
            ("$a$1:$A$1", 1..=1, 0..1),
            ("AA2:XFD", 2..=u64::MAX, 26..16_384),
            ("B:C", 1..=u64::MAX, 1..3),
            ("3:20", 3..=20, 0..usize::MAX),
            ("B3:", 3..=u64::MAX, 1..usize::MAX),
        ] {
            assert_eq!(CellRange::parse(text), Ok(CellRange { lines, columns }), "{text}");
        }
        for wrong in ["", ":", "B3", "C1:B2", "A5:B4", "A0:B2", "A1:B2:C3", "Data!A1:B2", "é:ü"] {
            assert!(
                CellRange::parse(wrong).is_err_and(|error| error.contains("B3:F20")),
                "{wrong}"
            );
        }
    }
}
