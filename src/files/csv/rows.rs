//! Cuts CSV into rows and cells (RFC 4180).
//!
//! A line ends with `\n`, `\r\n`, `\r` or `\r\r\n`. A cell may have quotes around it, and spaces
//! around the quotes. Inside quotes everything is text, and `""` is one quote.
//!
//! A quote that opens and is not closed as it should be is an error of the line where it opens. The
//! next line is read as if the quote was not there, so one such quote does not swallow the file.
//!
//! The crate `csv` does not say whether a cell had quotes, and that decides about its type.

use std::io;

use memchr::{memchr, memchr_iter};

use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::window::Window;

/// A quoted cell with this many lines that all look like rows is two quotes that do not belong
/// together.
const SWALLOWED_LINES: usize = 10;

/// One value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cell<'a> {
    pub(super) text: &'a [u8],
    pub(super) is_quoted: bool,
}

impl<'a> Cell<'a> {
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
#[derive(Debug, Default)]
pub(super) struct Row {
    /// The number of the line where it begins.
    pub(super) line: u64,
    /// The texts of all cells.
    text: Vec<u8>,
    /// Where the text of each cell ends, and whether it had quotes.
    ends: Vec<(usize, bool)>,
}

impl Row {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        let mut start = 0;
        self.ends.iter().map(move |(end, is_quoted)| {
            let text = &self.text[start..*end];
            start = *end;
            Cell { text, is_quoted: *is_quoted }
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cells().all(Cell::is_missing)
    }

    fn push(&mut self, is_quoted: bool) {
        self.ends.push((self.text.len(), is_quoted));
    }
}

/// Why a row cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mistake {
    /// The line where the quote opens.
    pub(super) line: u64,
    pub(super) reason: String,
}

/// Reads rows one by one.
pub(super) struct Rows {
    window: Window,
    separator: u8,
    /// The number of the next line, from 1.
    line: u64,
    /// The number of columns; 0 while it is not known.
    pub(super) width: usize,
    row: Row,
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

impl Rows {
    pub(super) fn new(window: Window, separator: u8) -> Rows {
        Rows { window, separator, line: 1, width: 0, row: Row::default() }
    }

    /// The number of the next line, from 1.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// The next row, also an empty one; `None` at the end.
    pub(super) fn next_row(&mut self) -> io::Result<Option<Result<&Row, Mistake>>> {
        if self.window.peek()?.is_none() {
            return Ok(None);
        }
        loop {
            let bytes = self.window.bytes();
            let is_all = self.window.is_at_end() || bytes.len() > MAX_LINE_BYTES;
            match parse(bytes, is_all, self.separator, self.width, &mut self.row) {
                Parsed::Row { bytes, lines } => {
                    self.row.line = self.line;
                    self.line += lines;
                    self.window.consume(bytes);
                    return Ok(Some(Ok(&self.row)));
                }
                Parsed::Incomplete => {
                    self.window.read_more()?;
                }
                Parsed::Wrong { quote, lines, reason } => {
                    let rest = &bytes[quote..];
                    let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
                    let length = match end {
                        Some(at) => line_end(&rest[at..], is_all).map(|length| at + length),
                        None => is_all.then_some(rest.len()),
                    };
                    let Some(length) = length else {
                        self.window.read_more()?;
                        continue;
                    };
                    let column = self.row.len() + 1;
                    let line = self.line + lines;
                    self.line = line + u64::from(end.is_some());
                    self.window.consume(quote + length);
                    let reason = format!("the quote that opens value {column} {reason}");
                    return Ok(Some(Err(Mistake { line, reason })));
                }
            }
        }
    }
}

/// Reads the rows at the beginning of a text, without those that are wrong or not complete.
pub(super) fn first_rows(mut text: &[u8], is_all: bool, separator: u8, count: usize) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut line = 1;
    while !text.is_empty() && rows.len() < count {
        let mut row = Row::default();
        let Parsed::Row { bytes, lines } = parse(text, is_all, separator, 0, &mut row) else {
            break;
        };
        row.line = line;
        line += lines;
        text = &text[bytes..];
        rows.push(row);
    }
    rows
}

/// Reads one row into `row`. With `is_all` nothing follows `bytes`.
fn parse(bytes: &[u8], is_all: bool, separator: u8, width: usize, row: &mut Row) -> Parsed {
    row.text.clear();
    row.ends.clear();
    let mut at = 0;
    let mut lines = 0;
    loop {
        let spaces = bytes[at..].iter().take_while(|byte| **byte == b' ').count();
        if bytes.get(at + spaces) == Some(&b'"') {
            let quote = at + spaces;
            at = match quoted(bytes, quote, is_all, separator, row) {
                Ok(Some(end)) => end,
                Ok(None) => return Parsed::Incomplete,
                Err(reason) => return Parsed::Wrong { quote, lines, reason },
            };
            let inside = &bytes[quote..at];
            let line_ends = memchr_iter(b'\n', inside).count();
            if line_ends > SWALLOWED_LINES && are_rows(inside, separator, width) {
                let reason = "is not closed: the next lines look like rows";
                return Parsed::Wrong { quote, lines, reason };
            }
            lines += line_ends as u64;
        } else {
            let ends = |byte: &u8| *byte == separator || matches!(byte, b'\n' | b'\r');
            let length = match bytes[at..].iter().position(ends) {
                Some(length) => length,
                None if is_all => bytes.len() - at,
                None => return Parsed::Incomplete,
            };
            row.text.extend_from_slice(&bytes[at..at + length]);
            row.push(false);
            at += length;
        }

        match bytes.get(at) {
            Some(byte) if *byte == separator => at += 1,
            None => return Parsed::Row { bytes: at, lines },
            Some(_) => {
                return match line_end(&bytes[at..], is_all) {
                    Some(length) => Parsed::Row { bytes: at + length, lines: lines + 1 },
                    None => Parsed::Incomplete,
                };
            }
        }
    }
}

/// Reads the cell whose quote opens at `quote`. Returns the position after it and the spaces that
/// follow, or `None` if it goes on after `bytes`.
fn quoted(
    bytes: &[u8],
    quote: usize,
    is_all: bool,
    separator: u8,
    row: &mut Row,
) -> Result<Option<usize>, &'static str> {
    let mut at = quote + 1;
    loop {
        let Some(length) = memchr(b'"', &bytes[at..]) else {
            return if is_all { Err("is not closed") } else { Ok(None) };
        };
        row.text.extend_from_slice(&bytes[at..at + length]);
        at += length + 1;
        match bytes.get(at) {
            Some(b'"') => {
                row.text.push(b'"');
                at += 1;
            }
            None if !is_all => return Ok(None),
            _ => break,
        }
    }

    at += bytes[at..].iter().take_while(|byte| **byte == b' ').count();
    match bytes.get(at) {
        None if !is_all => return Ok(None),
        None | Some(b'\n' | b'\r') => {}
        Some(byte) if *byte == separator => {}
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

/// Whether all whole lines of a text have the separators of a row.
fn are_rows(text: &[u8], separator: u8, width: usize) -> bool {
    let lines = text.split(|byte| *byte == b'\n').skip(1);
    let count = memchr_iter(b'\n', text).count() - 1;
    let mut lines = lines.take(count);
    width > 1 && lines.all(|line| memchr_iter(separator, line).count() == width - 1)
}

#[cfg(test)]
mod tests {
    //! Proves where rows and cells end, and that a wrong quote costs one line.

    use std::io::{Cursor, Read};

    use super::Rows;
    use crate::files::window::Window;

    struct Steps(Cursor<Vec<u8>>, usize);

    impl Read for Steps {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            let room = buffer.len().min(self.1);
            self.0.read(&mut buffer[..room])
        }
    }

    /// Each row as its line and its cells; a cell with quotes has them around it.
    fn read(text: &str, separator: u8) -> Vec<(u64, Vec<String>)> {
        let read = |step| {
            let source = Steps(Cursor::new(text.as_bytes().to_vec()), step);
            let mut rows = Rows::new(Window::new(Box::new(source)), separator);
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
            assert_eq!(read(&(text + end), b','), expected, "{end:?}");
        }
        let text = "\"two\nlines\"; \"spaces\" ;5\"\n\"\"\n";
        let row = |cells: &[&str]| cells.iter().map(ToString::to_string).collect::<Vec<_>>();
        let expected = [(1, row(&["<two\nlines>", "<spaces>", "5\""])), (3, row(&["<>"]))];
        assert_eq!(read(text, b';'), expected);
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
        assert_eq!(with(&[(3, "\"x\"y,1")]), [3]);
    }
}
