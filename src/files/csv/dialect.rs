//! Finds out how a CSV file is written: its separator, and the row that names the columns.
//!
//! ```text
//! sep=;                      Excel's own line: it tells the separator
//! Sales 2024                 a title, with nothing beside it
//!
//! id;name;price              the names
//! 1;Anna;12,5
//! ```
//! A file that PSDB exported is known by its names: `_id` is the first, `_version`, `_created_at`
//! and `_updated_at` are the last, with commas or tabs between them.

use super::rows::{Cell, Row, first_rows};
use crate::codec::RESERVED_FIELDS;

const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// How many rows are looked at.
const ROWS: usize = 50;

/// How a file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// The line of the names, from 1.
    pub(super) names_line: u64,
    /// Whether lines above the names are left out.
    pub(super) has_title: bool,
}

impl Dialect {
    /// Looks at the beginning of a file. With `is_all` it is the whole file. `usual` is the
    /// separator that its name stands for.
    pub(super) fn of(text: &[u8], is_all: bool, usual: Option<u8>) -> Dialect {
        let told = told_separator(text);
        // The end of the line stays, so that the other lines keep their numbers.
        let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let text = match told {
            Some(_) => &text[text.iter().position(is_end).unwrap_or(text.len())..],
            None => text,
        };
        let separator = told.or(usual).unwrap_or_else(|| find_separator(text, is_all));
        let rows = first_rows(text, is_all, separator, ROWS);
        let (names_line, has_title) = find_names(&rows);
        Dialect { separator, names_line, has_title }
    }
}

/// The separator that a first line such as `sep=;` tells.
fn told_separator(text: &[u8]) -> Option<u8> {
    let line = text.split(|byte| matches!(byte, b'\n' | b'\r')).next()?;
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    let start = line.get(..4).filter(|start| start.eq_ignore_ascii_case(b"sep="))?;
    match &line[start.len()..] {
        [separator] => Some(*separator),
        _ => None,
    }
}

fn find_separator(text: &[u8], is_all: bool) -> u8 {
    // The best separator is in the names, and cuts most rows into the same number of values.
    let quality = |separator: u8| {
        let rows = first_rows(text, is_all, separator, ROWS);
        let widths: Vec<usize> = rows.iter().filter(|row| !row.is_empty()).map(Row::len).collect();
        let count = |width: usize| widths.iter().filter(|other| **other == width).count();
        let usual = widths.iter().copied().max_by_key(|width| (count(*width), *width))?;
        let first = *widths.first()?;
        let share = count(usual) * 100 / widths.len();
        match (first > 1, usual > 1) {
            (true, _) if first == usual => Some((2, share, usual)),
            (true, _) => Some((1, 0, first)),
            (false, true) => Some((0, share, usual)),
            (false, false) => None,
        }
    };
    let qualities = SEPARATORS.map(|separator| (quality(separator), separator));
    let best = qualities.iter().rev().max_by_key(|(quality, _)| *quality);
    best.filter(|(quality, _)| quality.is_some()).map_or(b',', |(_, separator)| *separator)
}

/// The line of the names, and whether it has a title above it.
fn find_names(rows: &[Row]) -> (u64, bool) {
    let filled = |row: &Row| row.cells().filter(|cell| !cell.is_missing()).count();
    let Some(first) = rows.iter().position(|row| !row.is_empty()) else { return (1, false) };
    let first_line = rows[first].line;

    // A title has one value, at the beginning. The names follow it, and none of them is a number.
    let is_title = |row: &Row| {
        row.is_empty() || (filled(row) == 1 && row.cells().next().is_some_and(|c| !c.is_missing()))
    };
    let Some(names) = rows.iter().position(|row| !is_title(row)) else {
        return (first_line, false);
    };
    let is_name = |cell: Cell<'_>| {
        cell.is_missing()
            || !cell.trimmed().first().is_some_and(|byte| byte.is_ascii_digit() || *byte == b'-')
    };
    // A text with a comma below a single name looks like a title and two names.
    let above = &rows[first..names];
    let is_apart = above.iter().any(|row| row.is_empty() || row.len() > 1)
        || above
            .iter()
            .any(|row| row.cells().next().is_some_and(|cell| cell.text.starts_with(b"#")))
        || rows[names].len() > 2;
    let has_rows = rows[names + 1..].iter().any(|row| row.len() == rows[names].len());
    if names > first && is_apart && has_rows && rows[names].cells().all(is_name) {
        (rows[names].line, true)
    } else {
        (first_line, false)
    }
}

/// Whether these are the names of a file that PSDB exported.
pub(super) fn is_exported(names: &Row, separator: u8) -> bool {
    let names: Vec<&[u8]> = names.cells().map(|cell| cell.text).collect();
    let ends = RESERVED_FIELDS.map(str::as_bytes);
    matches!(separator, b',' | b'\t')
        && names.first() == Some(&&b"_id"[..])
        && names.ends_with(&ends)
}

#[cfg(test)]
mod tests {
    //! Proves that the separator and the names are found as a person would find them.

    use super::Dialect;

    fn dialect(text: &str) -> (char, u64, bool) {
        let found = Dialect::of(text.as_bytes(), true, None);
        (char::from(found.separator), found.names_line, found.has_title)
    }

    #[test]
    fn the_separator_is_in_the_names_and_fits_the_rows() {
        for (text, separator) in [
            ("id,name\n1,Anna\n", ','),
            ("id;name;price\n1;Anna;12,5\n2;Bob;7,25\n", ';'),
            ("id\tname, first\n1\tAnna\n", '\t'),
            ("id|name\n1|a;b\n", '|'),
            ("a,b;c\n1,2;3\n", ','),
            ("\"a;b\",c\n1,2\n", ','),
            ("names;only\n", ';'),
            ("quote\nHello, world\nBye, now\n", ','),
            ("one\n1\n", ','),
            ("sep=;\na,b;c\n1;2\n", ';'),
            ("", ','),
        ] {
            assert_eq!(dialect(text).0, separator, "{text}");
        }
    }

    #[test]
    fn a_title_above_the_names_is_left_out() {
        let table = "id,name,size\n1,Anna,5\n2,Bob,6\n";
        assert_eq!(dialect(table), (',', 1, false));
        assert_eq!(dialect(&format!("\n\n{table}")), (',', 3, false));
        assert_eq!(dialect(&format!("Sales 2024\n\n{table}")), (',', 3, true));
        assert_eq!(dialect(&format!("Sales 2024,,\n{table}")), (',', 2, true));
        assert_eq!(dialect(&format!("# Exported: today\n# By: me\n{table}")), (',', 3, true));
        // The first column of a data frame has no name.
        assert_eq!(dialect(",a\n0,5\n1,6\n"), (',', 1, false));
        assert_eq!(dialect("quote\nHello, world\nBye, now\n"), (',', 1, false));
        assert_eq!(dialect("name\nAnna\nBob\n"), (',', 1, false));
    }
}
