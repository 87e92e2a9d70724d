//! Cuts CSV into rows and cells (RFC 4180).
//!
//! A line ends with `\n`, `\r\n`, `\r` or `\r\r\n`. A cell may have quotes around it, and spaces
//! around the quotes. Inside quotes everything is text, and `""` is one quote. A Ctrl-Z at the end
//! of the text is not part of it.
//!
//! People also write quotes that are text. Unless the syntax is strict, these are read as text:
//!
//! | stray quote | where |
//! |---|---|
//! | `"Blue" Monday` | in a row that then has a value for each column |
//! | `"5 inch`, or two such quotes that would join cells or rows | between tabs |
//!
//! Any other quote that is not closed as it should be is an error of the line where it opens. The
//! next line is read as if the quote was not there, so one such quote does not swallow the file.
//!
//! The crate `csv` does not say whether a cell had quotes, and that decides about its type.

use std::io;
use std::ops::Range;

use memchr::{memchr, memchr_iter, memchr2, memmem};

use super::range::CellRange;
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::window::ReadWindow;

/// A quoted cell with this many lines that all look like rows is two quotes that do not belong
/// together.
const SWALLOWED_LINES: usize = 10;
/// The most values in a row. Each takes memory, also an empty one.
const MAX_VALUES: usize = 1_000_000;
/// A longer row of a live pipe may wait for bytes behind it.
const PROMPT_BYTES: usize = 256 << 10;
/// Programs from DOS end a file with this byte.
const CTRL_Z: u8 = 0x1a;

/// The characters that structure a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Syntax {
    pub(super) delimiter: u8,
    pub(super) quote: Option<u8>,
    /// Whether the file is known to follow the RFC, so that no quote is taken for a stray one.
    pub(super) is_strict: bool,
}

/// One value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CsvCell<'a> {
    pub(super) text: &'a [u8],
    pub(super) is_quoted: bool,
}

impl<'a> CsvCell<'a> {
    /// The text without the spaces around it. Spaces inside quotes belong to the text.
    pub(super) fn trimmed(self) -> &'a [u8] {
        if self.is_quoted { self.text } else { self.text.trim_ascii() }
    }

    /// Whether there is nothing, not even quotes.
    pub(super) fn is_missing(self) -> bool {
        !self.is_quoted && self.trimmed().is_empty()
    }
}

/// The cells of one row.
#[derive(Clone, Debug, Default)]
pub(super) struct CsvRow {
    /// The number of the line where it begins.
    pub(super) line: u64,
    /// The texts of all cells.
    text: Vec<u8>,
    /// Where the text of each cell ends, and whether it had quotes.
    ends: Vec<(usize, bool)>,
    /// The first cell that begins with a quote that is read as text.
    pub(super) stray_quote: Option<usize>,
    /// Whether quotes join lines that would each be a row without them.
    pub(super) joins_rows: bool,
}

impl CsvRow {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = CsvCell<'_>> {
        let mut start = 0;
        self.ends.iter().map(move |(end, is_quoted)| {
            let text = &self.text[start..*end];
            start = *end;
            CsvCell { text, is_quoted: *is_quoted }
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells().all(CsvCell::is_missing)
    }

    /// Whether it has a value beyond this number of columns.
    pub(super) fn has_more_than(&self, columns: usize) -> bool {
        self.len() > columns && self.cells().skip(columns).any(|cell| !cell.trimmed().is_empty())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.text.len() + size_of_val(self.ends.as_slice())
    }

    /// Drops the cells of all other columns.
    fn keep(&mut self, columns: &Range<usize>) {
        self.ends.truncate(columns.end);
        let dropped = ..columns.start.min(self.ends.len());
        let start = self.ends.drain(dropped).next_back().map_or(0, |(end, _)| end);
        self.text.drain(..start);
        for (end, _) in &mut self.ends {
            *end -= start;
        }
        self.stray_quote = self.stray_quote.and_then(|at| at.checked_sub(columns.start));
    }

    fn push(&mut self, is_quoted: bool) {
        self.ends.push((self.text.len(), is_quoted));
    }
}

/// Why a row cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CsvRowError {
    /// The line where the quote opens.
    pub(crate) line: u64,
    pub(crate) reason: String,
}

/// Reads rows one by one.
pub(super) struct CsvRowReader {
    window: ReadWindow,
    pub(super) syntax: Syntax,
    /// The number of the next line, from 1.
    line: u64,
    /// The number of columns; 0 while it is not known.
    pub(super) width: usize,
    /// Rows have only its columns, and end with its last line.
    pub(super) range: CellRange,
    row: CsvRow,
}

/// What the next bytes are.
#[derive(Debug, PartialEq, Eq)]
enum Parsed {
    /// A row with this many bytes and line ends.
    Row { bytes: usize, lines: u64 },
    /// The row goes on after the bytes that are there.
    Incomplete,
    /// A quote is wrong that opens at this position, after this many line ends.
    Wrong { quote: usize, lines: u64, reason: &'static str },
}

impl CsvRowReader {
    pub(super) fn new(window: ReadWindow, syntax: Syntax) -> CsvRowReader {
        let (range, row) = Default::default();
        CsvRowReader { window, syntax, line: 1, width: 0, range, row }
    }

    /// The bytes that are not cut into rows yet.
    pub(super) fn window(&mut self) -> &mut ReadWindow {
        &mut self.window
    }

    /// The number of the next line, from 1.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Drops the lines above `line`, whatever quotes they have.
    pub(super) fn skip_to(&mut self, line: u64) -> io::Result<()> {
        while self.line < line && self.window.peek()?.is_some() {
            let bytes = self.window.bytes();
            let is_all = self.window.is_at_end() || bytes.len() > MAX_LINE_BYTES;
            match memchr2(b'\n', b'\r', bytes) {
                Some(0) => match line_end(bytes, is_all) {
                    Some(length) => {
                        self.window.consume(length);
                        self.line += 1;
                    }
                    None => {
                        self.window.read_more()?;
                    }
                },
                end => self.window.consume(end.unwrap_or(bytes.len())),
            }
        }
        Ok(())
    }

    /// Reads more of a row. It is then parsed from its beginning again, so a long one grows by a
    /// quarter first, which keeps the time linear.
    fn read_more(&mut self) -> io::Result<()> {
        let known = self.window.bytes().len();
        let wanted = if known < PROMPT_BYTES { 0 } else { MAX_LINE_BYTES.min(known + known / 4) };
        while self.window.read_more()? && self.window.bytes().len() < wanted {}
        Ok(())
    }

    /// The next row, also an empty one; `None` at the end.
    pub(super) fn next_row(&mut self) -> io::Result<Option<Result<&CsvRow, CsvRowError>>> {
        if self.line > *self.range.lines.end() {
            return Ok(None);
        }
        // The width of a range says nothing about that of the lines.
        let is_whole = self.range.has_all_columns();
        let width = if is_whole { self.width } else { 0 };
        loop {
            // A Ctrl-Z counts as soon as a byte follows it.
            let bytes = self.window.bytes();
            let bytes = bytes.strip_suffix(&[CTRL_Z]).unwrap_or(bytes);
            if bytes.is_empty() && self.window.is_at_end() {
                return Ok(None);
            }
            let is_all = self.window.is_at_end() || bytes.len() > MAX_LINE_BYTES;
            let parsed = parse(bytes, is_all, self.syntax, width, &mut self.row);
            if self.row.len() > MAX_VALUES {
                let reason = format!("a row has over {MAX_VALUES} values; see --delimiter");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            match parsed {
                Parsed::Row { bytes, lines } => {
                    self.row.line = self.line;
                    self.line += lines;
                    self.window.consume(bytes);
                    if !is_whole {
                        self.row.keep(&self.range.columns);
                    }
                    return Ok(Some(Ok(&self.row)));
                }
                Parsed::Incomplete => self.read_more()?,
                Parsed::Wrong { quote, lines, reason } => {
                    let rest = &bytes[quote..];
                    let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
                    let length = match end {
                        Some(at) => line_end(&rest[at..], is_all).map(|length| at + length),
                        None => is_all.then_some(rest.len()),
                    };
                    let Some(length) = length else {
                        self.read_more()?;
                        continue;
                    };
                    let column = self.row.stray_quote.unwrap_or(self.row.len()) + 1;
                    let line = self.line + lines;
                    self.line = line + u64::from(end.is_some());
                    let advice = if memmem::find(&rest[..length], b"\\\"").is_some() {
                        "the cause is a backslash before a quote, as MySQL writes it: replace \\\" \
                         by \"\" in the file"
                    } else {
                        "--quote none reads quotes as text"
                    };
                    self.window.consume(quote + length);
                    let reason = format!("the quote that opens value {column} {reason}; {advice}");
                    return Ok(Some(Err(CsvRowError { line, reason })));
                }
            }
        }
    }
}

/// Reads one row into `row`. With `is_all` nothing follows `bytes`.
fn parse(bytes: &[u8], is_all: bool, syntax: Syntax, width: usize, row: &mut CsvRow) -> Parsed {
    let parsed = parse_cells(bytes, is_all, syntax, width, row);
    let Parsed::Row { bytes: length, lines } = parsed else { return parsed };
    let is_unusual = lines > 1 || row.len() < width || length == bytes.len();
    if syntax.is_strict || !is_unusual {
        return parsed;
    }

    // Two stray quotes look like one quoted cell. Then the lines are rows without the quotes.
    let text = &bytes[..length];
    let is_joined = row.len() < width || memchr2(b'\n', b'\r', &row.text).is_some();
    if is_joined && are_rows(lines_of(text), syntax.delimiter, width) {
        if syntax.delimiter == b'\t' {
            let first = row.cells().position(|cell| cell.is_quoted);
            let parsed = parse_cells(bytes, is_all, Syntax { quote: None, ..syntax }, width, row);
            row.stray_quote = first;
            return parsed;
        }
        row.joins_rows = true;
    }
    parsed
}

fn parse_cells(
    bytes: &[u8],
    is_all: bool,
    syntax: Syntax,
    width: usize,
    row: &mut CsvRow,
) -> Parsed {
    row.text.clear();
    row.ends.clear();
    (row.stray_quote, row.joins_rows) = (None, false);
    let delimiter = syntax.delimiter;
    let mut at = 0;
    let mut lines = 0;
    // The error of a stray quote, in case the row does not fit with the quote as text.
    let mut stray = None;
    let (length, lines) = loop {
        if row.len() > MAX_VALUES {
            return Parsed::Incomplete;
        }
        let quote = at + spaces(&bytes[at..], delimiter);
        let start = row.text.len();
        let mut wrong = None;
        let mut is_quoted = syntax.quote.is_some() && bytes.get(quote) == syntax.quote.as_ref();
        if is_quoted {
            match quoted(bytes, quote, is_all, delimiter, row) {
                Ok(Some(end)) => {
                    let inside = &bytes[quote..end];
                    let line_ends = count_line_ends(inside);
                    if line_ends > SWALLOWED_LINES && !syntax.is_strict && delimiter != b'\t' {
                        let whole_lines = lines_of(inside).count().saturating_sub(2);
                        let whole = lines_of(inside).skip(1).take(whole_lines);
                        if whole_lines >= SWALLOWED_LINES && are_rows(whole, delimiter, width) {
                            let reason = "is not closed: the next lines look like rows";
                            return Parsed::Wrong { quote, lines, reason };
                        }
                    }
                    lines += line_ends as u64;
                    at = end;
                }
                Ok(None) => return Parsed::Incomplete,
                Err(reason) => {
                    wrong = Some(Parsed::Wrong { quote, lines, reason });
                    row.text.truncate(start);
                    is_quoted = false;
                }
            }
        }
        if !is_quoted {
            let ends = |byte: &u8| *byte == delimiter || matches!(byte, b'\n' | b'\r');
            let length = match bytes[at..].iter().position(ends) {
                Some(length) => length,
                None if is_all => bytes.len() - at,
                None => return Parsed::Incomplete,
            };
            let text = &bytes[at..at + length];
            if let Some(wrong) = wrong {
                if !is_stray(text.trim_ascii(), syntax) {
                    return stray.unwrap_or(wrong);
                }
                stray.get_or_insert(wrong);
                row.stray_quote.get_or_insert(row.len());
            }
            row.text.extend_from_slice(text);
            row.push(false);
            at += length;
        }

        match bytes.get(at) {
            Some(byte) if *byte == delimiter => at += 1,
            None => break (at, lines),
            Some(_) => match line_end(&bytes[at..], is_all) {
                Some(length) => break (at + length, lines + 1),
                None => return Parsed::Incomplete,
            },
        }
    };
    let fits = width == 0 || row.len() == width || (delimiter == b'\t' && row.len() < width);
    stray.filter(|_| !fits).unwrap_or(Parsed::Row { bytes: length, lines })
}

/// Whether a cell that begins with a quote, and is not quoted correctly, is text as it stands.
fn is_stray(text: &[u8], syntax: Syntax) -> bool {
    let quotes = syntax.quote.map_or(0, |quote| memchr_iter(quote, text).count());
    let is_quotation = quotes.is_multiple_of(2) && text.last() != syntax.quote.as_ref();
    !syntax.is_strict && (syntax.delimiter == b'\t' || is_quotation)
}

/// The number of spaces at the beginning that only pad a cell.
fn spaces(bytes: &[u8], delimiter: u8) -> usize {
    bytes.iter().take_while(|byte| **byte == b' ' && delimiter != b' ').count()
}

/// Reads the cell whose quote opens at `quote`. Returns the position after it and the spaces that
/// follow, or `None` if it goes on after `bytes`.
fn quoted(
    bytes: &[u8],
    quote: usize,
    is_all: bool,
    delimiter: u8,
    row: &mut CsvRow,
) -> Result<Option<usize>, &'static str> {
    let mark = bytes[quote];
    let mut at = quote + 1;
    loop {
        let Some(length) = memchr(mark, &bytes[at..]) else {
            return if is_all { Err("is not closed") } else { Ok(None) };
        };
        row.text.extend_from_slice(&bytes[at..at + length]);
        at += length + 1;
        match bytes.get(at) {
            Some(byte) if *byte == mark => {
                row.text.push(mark);
                at += 1;
            }
            None if !is_all => return Ok(None),
            _ => break,
        }
    }

    at += spaces(&bytes[at..], delimiter);
    match bytes.get(at) {
        None if !is_all => return Ok(None),
        None | Some(b'\n' | b'\r') => {}
        Some(byte) if *byte == delimiter => {}
        Some(_) => return Err("is followed by more text after it is closed"),
    }
    row.push(true);
    Ok(Some(at))
}

/// The length of the line end at the start of `bytes`; `None` if more bytes could belong to it.
fn line_end(bytes: &[u8], is_all: bool) -> Option<usize> {
    let returns = bytes.iter().take_while(|byte| **byte == b'\r').count();
    match bytes.get(returns) {
        Some(b'\n') => Some(returns + 1),
        None if !is_all => None,
        _ => Some(1),
    }
}

/// The number of line ends in a text, as [`line_end`] cuts them.
fn count_line_ends(text: &[u8]) -> usize {
    let (mut count, mut returns) = (0, 0);
    for byte in text {
        (count, returns) = match byte {
            b'\r' => (count + 1, returns + 1),
            // The returns before a line feed belong to it.
            b'\n' => (count + 1 - returns, 0),
            _ => (count, 0),
        };
    }
    count
}

/// The lines of a text that are not empty.
fn lines_of(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| matches!(byte, b'\n' | b'\r')).filter(|line| !line.is_empty())
}

/// Whether all lines have the delimiters of a row.
fn are_rows<'a>(mut lines: impl Iterator<Item = &'a [u8]>, delimiter: u8, width: usize) -> bool {
    width > 1 && lines.all(|line| memchr_iter(delimiter, line).count() == width - 1)
}

#[cfg(test)]
mod tests {
    //! Proves where rows and cells end, and that a wrong quote costs one line.

    use std::io::{Cursor, Read};

    use super::{CsvRowReader, Syntax};
    use crate::files::window::ReadWindow;

    struct Steps(Cursor<Vec<u8>>, usize);

    impl Read for Steps {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            let room = buffer.len().min(self.1);
            self.0.read(&mut buffer[..room])
        }
    }

    /// Each row as its line and its cells; a cell with quotes has them around it.
    fn read(text: &str, delimiter: u8) -> Vec<(u64, Vec<String>)> {
        let read = |step| {
            let source = Steps(Cursor::new(text.as_bytes().to_vec()), step);
            let syntax = Syntax { delimiter, quote: Some(b'"'), is_strict: false };
            let mut rows = CsvRowReader::new(ReadWindow::new(Box::new(source)), syntax);
            rows.width = 2;
            let mut all = Vec::new();
            while let Some(row) = rows.next_row().expect("no I/O error") {
                all.push(match row {
                    Ok(row) => {
                        let cells = row.cells().map(|cell| {
                            let text = String::from_utf8_lossy(cell.text).into_owned();
                            if cell.is_quoted { format!("<{text}>") } else { text }
                        });
                        (row.line, cells.collect())
                    }
                    Err(mistake) => (mistake.line, vec![mistake.reason]),
                });
            }
            all
        };
        let whole = read(usize::MAX);
        for step in [1, 2, 3] {
            assert_eq!(read(step), whole, "{text}");
        }
        whole
    }

    #[test]
    fn rows_end_at_every_kind_of_line_end() {
        for end in ["\n", "\r\n", "\r", "\r\r\n"] {
            let text = ["a,b", "1,", "\"x, \"\"y\"\"\",2", ",", "3,4"].join(end);
            let expected = [
                (1, vec!["a", "b"]),
                (2, vec!["1", ""]),
                (3, vec!["<x, \"y\">", "2"]),
                (4, vec!["", ""]),
                (5, vec!["3", "4"]),
            ];
            let expected =
                expected.map(|(line, row)| (line, row.iter().map(ToString::to_string).collect()));
            assert_eq!(read(&text, b','), expected, "{end:?}");
            for last in [end, "\x1a", &format!("{end}\x1a")] {
                assert_eq!(read(&format!("{text}{last}"), b','), expected, "{last:?}");
            }
        }
        let text = "\"two\nlines\"; \"spaces\" ;5\"\n\"\"\n";
        let row = |cells: &[&str]| cells.iter().map(ToString::to_string).collect::<Vec<_>>();
        let expected = [(1, row(&["<two\nlines>", "<spaces>", "5\""])), (3, row(&["<>"]))];
        assert_eq!(read(text, b';'), expected);
        assert_eq!(read("\x1a,\"\x1a\"\x1a", b','), [(1, row(&["\x1a", "<\x1a>"]))]);
    }

    #[test]
    fn a_wrong_quote_costs_one_line() {
        let rows: Vec<String> = (0..30).map(|n| format!("{n},5")).collect();
        let with = |lines: &[(usize, &str)]| {
            let mut rows = rows.clone();
            for (line, text) in lines {
                rows[line - 1] = (*text).to_string();
            }
            let read = read(&rows.join("\n"), b',');
            assert_eq!(read.len(), 30, "{read:?}");
            let wrong = read.into_iter().filter(|(_, cells)| cells.len() == 1);
            wrong.map(|(line, _)| line).collect::<Vec<_>>()
        };
        assert_eq!(with(&[(11, "10,\"5 inch")]), [11], "to the end of the file");
        assert_eq!(with(&[(11, "10,\"5 inch"), (20, "19,\"6 inch")]), [11, 20]);
        assert_eq!(with(&[(5, "4,\"5 inch"), (25, "24,6\"")]), [5], "the second closes the first");
        assert_eq!(with(&[(3, "\"x,\"y,1")]), [3]);
        assert_eq!(with(&[(3, "\"x\"y,1,2")]), [3], "as text it does not fit either");
    }
}
