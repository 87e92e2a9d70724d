//! Finds the header row among the first rows of a table.
//!
//! It works on the texts of cells, so it serves CSV files and workbooks alike.
//!
//! ```text
//! # exported today           a comment
//! Account:,Savings           narrower than the table, and set apart from it
//!
//! date,text,amount           the header: words above dates and numbers
//! 2024-03-01,Rent,-500
//! ```
//! The first row is the header, unless there is evidence against it. Each such decision has a note.
//! A second row that looks like a part of the header gets only a note, because it may be a row.

use super::notes::shown;
use super::options::Header;
use super::values::{Marks, NullWords, boolean};

/// How many rows [`find_start`] should get.
pub(crate) const SAMPLE_ROWS: usize = 500;
/// The largest number of rows above a header, without comments and empty rows.
const TITLE_ROWS: usize = 30;

/// One of the first rows of a table.
#[derive(Clone, Debug)]
pub(crate) struct SampleRow {
    /// The number of its line, from 1.
    pub(crate) line: u64,
    /// Its texts without spaces around them. A cell without a value is empty.
    pub(crate) cells: Vec<String>,
}

/// Where a table begins.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TableStart {
    /// The line of the header, or of the first row if there is no header.
    pub(crate) line: u64,
    /// The number of lines of the header; 0 without a header.
    pub(crate) header_rows: u64,
    /// The number of columns.
    pub(crate) width: usize,
    /// The guesses, for the user.
    pub(crate) notes: Vec<String>,
}

/// What a cell looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Nothing, or a null word.
    Empty,
    Word,
    Number,
    /// A number with a unit, such as `$5`.
    Amount,
    /// A date or a time of day.
    Date,
    Boolean,
}

/// Finds the start of a table in its first rows. Empty rows may be missing from `rows`.
///
/// Returns `None` if no row has a value, or if the line that `header` names has none.
pub(crate) fn find_start(
    rows: &[SampleRow],
    header: Header,
    header_rows: Option<u64>,
) -> Option<TableStart> {
    let rows: Vec<&SampleRow> = rows.iter().filter(|row| row.filled() > 0).collect();
    rows.first()?;
    let mut notes = Vec::new();
    let at = match header {
        Header::Line(line) => rows.iter().position(|row| row.line == line)?,
        Header::None => 0,
        Header::Detected => below_titles(&rows, header_rows, &mut notes),
    };

    let (line, below) = (rows[at].line, &rows[at + 1..]);
    let header_rows = match (header, header_rows) {
        (Header::None, _) => 0,
        (_, Some(given)) => given,
        _ if has_second_row(rows[at], below) => {
            notes.push(format!(
                "line {} is read as a row, although it looks like a second row of the header; \
                 --header-rows 2 joins the names of both, and --header-rows 1 confirms the row",
                line + 1
            ));
            1
        }
        (Header::Line(_), None) => 1,
        (Header::Detected, None) => u64::from(is_header(rows[at], below, &mut notes)),
    };

    let named = rows[at..].iter().filter(|row| header_rows == 0 || row.line < line + header_rows);
    let width = named.map(|row| row.cells.len()).max()?;
    Some(TableStart { line, header_rows, width, notes })
}

/// The position of the first row of the table.
fn below_titles(rows: &[&SampleRow], header_rows: Option<u64>, notes: &mut Vec<String>) -> usize {
    let comments = comments(rows);
    let mut at = comments + titles(&rows[comments..]);
    let touches_title = |at: usize| at > comments && rows[at - 1].line + 1 == rows[at].line;

    // The upper rows of a header are narrower than the table, as a title is.
    let wanted = header_rows.unwrap_or(1) as usize;
    let mut known = 1 + usize::from(has_second_row(rows[at], &rows[at + 1..]));
    while known < wanted && touches_title(at) {
        let ends_with_values = rows.get(at + wanted - 1).is_some_and(|last| last.has_values());
        if !ends_with_values && !rows[at - 1].can_span() {
            break;
        }
        (at, known) = (at - 1, known + 1);
    }

    if at > 0 {
        let may_span = header_rows.is_none() && touches_title(at) && rows[at - 1].can_span();
        let joining =
            if may_span { ", and --header-rows 2 joins a header of two rows" } else { "" };
        notes.push(format!(
            "the table begins in line {}; the text above it, from {} in line {}, is left out; \
             --header-line N names the line of the header{joining}",
            rows[at].line,
            shown(rows[0].first_value()),
            rows[0].line
        ));
    }
    at
}

/// Whether the first of `rows` has the lower names of `header`, such as years or units.
fn has_second_row(header: &SampleRow, rows: &[&SampleRow]) -> bool {
    let [row, below @ ..] = rows else { return false };
    let is_next = row.line == header.line + 1 && !below.is_empty();
    if !is_next || !header.has_names() || !row.has_names() || row.repeats(header) {
        return false;
    }

    let mut names_above_values = 0;
    for (column, cell) in row.cells.iter().enumerate() {
        match (shape(cell), column_shape(below, column)) {
            (Shape::Empty, _) | (_, None | Some(Shape::Word)) => {}
            (Shape::Word, _) => names_above_values += 1,
            _ if is_lone_year(cell, column, below) => names_above_values += 1,
            _ => return false,
        }
    }

    // One sign alone also occurs in ordinary rows.
    let is_spanned = |column: &usize| {
        let above = header.cell(*column);
        !row.cell(*column).is_empty() && (above.is_empty() || above == header.cell(column - 1))
    };
    let spanned = (1..row.cells.len()).filter(is_spanned).count();
    let first = row.cell(0);
    let has_tall_name = (first.is_empty() || first == header.cell(0))
        && below.iter().all(|other| !other.cell(0).is_empty() && other.cell(0) != first);
    names_above_values + spanned.min(header.filled()) + usize::from(has_tall_name) >= 2
}

/// Whether a cell is a year, and none of its column is.
fn is_lone_year(cell: &str, column: usize, below: &[&SampleRow]) -> bool {
    year(cell).is_some() && !below.iter().any(|other| year(other.cell(column)).is_some())
}

impl SampleRow {
    fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// The number of columns that it could name. The index of a data frame has no name.
    fn span(&self) -> usize {
        self.filled() + usize::from(self.cell(0).is_empty())
    }

    fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    fn first_value(&self) -> &str {
        self.cells.iter().find(|cell| !cell.is_empty()).map_or("", String::as_str)
    }

    /// Whether it has only words, years and amounts such as `25%`.
    fn has_names(&self) -> bool {
        let is_name = |cell: &String| {
            matches!(shape(cell), Shape::Word | Shape::Amount) || year(cell).is_some()
        };
        self.cells.iter().all(|cell| cell.is_empty() || is_name(cell))
    }

    /// Whether it has a cell that is neither a word nor a year.
    fn has_values(&self) -> bool {
        let is_value = |cell: &String| !matches!(shape(cell), Shape::Empty | Shape::Word);
        self.cells.iter().any(|cell| is_value(cell) && year(cell).is_none())
    }

    /// Whether it can be the upper row of a header, and is more than a title or a label.
    fn can_span(&self) -> bool {
        self.has_names() && self.span() > 1 && !self.first_value().ends_with(':')
    }

    /// Whether it has the cells of `other`. In joined files, a byte order mark precedes a header.
    fn repeats(&self, other: &SampleRow) -> bool {
        self.cells.iter().map(|cell| cell.trim_start_matches('\u{feff}')).eq(&other.cells)
    }

    /// Whether one of its cells is above a column of another kind, as a word is above numbers.
    fn stands_out(&self, below: &[&SampleRow]) -> bool {
        self.cells.iter().enumerate().any(|(column, cell)| {
            let own = shape(cell);
            matches!(own, Shape::Word | Shape::Date)
                && column_shape(below, column).is_some_and(|of| of != Shape::Word && of != own)
        })
    }
}

/// The number of comments at the beginning. A header can begin with `#` too, as in `#,name`.
fn comments(rows: &[&SampleRow]) -> usize {
    let Some(marked) = rows.iter().position(|row| !row.cell(0).starts_with('#')) else { return 0 };
    let next = rows[marked];
    let is_next_header = next.has_names() && next.stands_out(&rows[marked + 1..]);
    let is_comment = |row: &&SampleRow| {
        let is_prose = row.cell(0).starts_with("# ") || row.cell(0).starts_with("##");
        (row.filled() == 1 && next.filled() > 1)
            || (is_prose && (is_next_header || row.cells.len() != next.cells.len()))
    };
    rows[..marked].iter().rposition(is_comment).map_or(0, |last| last + 1)
}

/// The number of rows above the header, such as a title or the details of an account.
fn titles(rows: &[&SampleRow]) -> usize {
    let mut found = 0;
    let mut widest = rows[0].span();
    for at in 1..rows.len().min(TITLE_ROWS + 1) {
        let (above, row, below) = (&rows[..at], rows[at], &rows[at + 1..]);
        let has_gap = row.line > above[at - 1].line + 1;
        let has_labels = above.iter().all(|title| title.first_value().ends_with(':'));
        if row.span() <= widest {
            // Details can be as wide as a narrow table. Then all other evidence is needed.
            let is_apart = has_labels || (has_gap && at == 1);
            if is_apart && row.span() == widest && row.has_names() && row.stands_out(below) {
                found = at;
            }
            continue;
        }

        let fitting = below.iter().filter(|other| other.span() > widest).count();
        let is_table = fitting > 0 && 4 * fitting >= below.len();
        let is_apart =
            has_gap || has_labels || (widest == 1 && (row.span() > 2 || above[0].cells.len() > 1));
        let stands_out = row.stands_out(below);
        let is_named =
            if row.has_names() { is_apart || stands_out } else { is_apart && stands_out };
        if is_table && is_named {
            found = at;
        }
        widest = row.span();
    }
    found
}

/// Whether `row` names the columns of the rows below it.
fn is_header(row: &SampleRow, below: &[&SampleRow], notes: &mut Vec<String>) -> bool {
    let line = row.line;
    let doubt = |(column, cell): (usize, &str)| {
        let cell =
            if cell.is_empty() { format!("its empty cell {}", column + 1) } else { shown(cell) };
        format!(
            "line {line} is read as the header, although {cell} looks like a value; --no-header \
             reads it as a row"
        )
    };
    let cells = || row.cells.iter().map(String::as_str).enumerate();
    let values: Vec<(usize, &str)> =
        cells().filter(|(_, cell)| !matches!(shape(cell), Shape::Empty | Shape::Word)).collect();

    // A cell that is not like its column, and could still be a value of it. The index of a data
    // frame has no name.
    let is_odd_value = |(column, cell): &(usize, &str)| {
        matches!(shape(cell), Shape::Empty | Shape::Amount)
            && (*column > 0 || !cell.is_empty())
            && column_shape(below, *column).is_some_and(|of| of != Shape::Word)
    };
    let stands_out = row.stands_out(below);
    let odd_value = if stands_out { None } else { cells().find(is_odd_value) };

    let Some(&(_, value)) = values.first() else {
        // Among words, only a name that occurs again in its column is suspicious.
        let is_repeated = |(column, cell): &(usize, &str)| {
            let has_it = |other: &&SampleRow| other.cell(*column) == *cell;
            !cell.is_empty() && below.iter().any(|other| has_it(other) && !other.repeats(row))
        };
        if !stands_out {
            notes.extend(odd_value.or_else(|| cells().find(is_repeated)).map(doubt));
        }
        return true;
    };
    if are_years(&values, below) {
        return true;
    }

    let is_like_column = |(column, cell): &(usize, &str)| {
        let own = shape(cell);
        column_shape(below, *column).map_or(own != Shape::Amount, |of| of == own)
    };
    if stands_out
        || !values.iter().any(is_like_column)
        || values.iter().all(|(column, cell)| is_lone_year(cell, *column, below))
        || are_positions(row, &values)
    {
        notes.extend(values.iter().copied().find(is_like_column).or(odd_value).map(doubt));
        return true;
    }

    notes.push(format!(
        "there is no header: {} in line {line} is a value, so the columns are named column_1, \
         column_2, ...; --header-line {line} reads that line as the header",
        shown(value)
    ));
    false
}

/// Whether these cells are years that name columns, as in `country,2019,2020`.
fn are_years(values: &[(usize, &str)], below: &[&SampleRow]) -> bool {
    let years: Option<Vec<u32>> = values.iter().map(|(_, cell)| year(cell)).collect();
    let Some(years) = years.filter(|years| years.len() > 1) else { return false };
    let has_other = |column: usize| {
        below.iter().any(|row| !row.cell(column).is_empty() && year(row.cell(column)).is_none())
    };
    years.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == 1)
        || values.iter().all(|(column, _)| has_other(*column))
}

/// Whether these cells number the columns, as in `0,1,2`, `,0,1` or `name,1,2,3`.
fn are_positions(row: &SampleRow, values: &[(usize, &str)]) -> bool {
    let counts_from = |start: usize| {
        values.iter().enumerate().all(|(at, (_, cell))| *cell == (start + at).to_string())
    };
    let is_long = values.len() >= 3;
    match shape(row.cell(0)) {
        Shape::Empty => counts_from(0) || counts_from(1),
        Shape::Word => is_long && (counts_from(0) || counts_from(1)),
        _ => is_long && counts_from(0),
    }
}

/// The shape of a column: that of nine in ten values, or else `Word`. `None` if it has no value.
fn column_shape(rows: &[&SampleRow], column: usize) -> Option<Shape> {
    let shapes = rows.iter().map(|row| shape(row.cell(column)));
    let shapes: Vec<Shape> = shapes.filter(|shape| *shape != Shape::Empty).collect();
    shapes.first()?;
    let is_usual = |usual: &Shape| {
        10 * shapes.iter().filter(|shape| *shape == usual).count() >= 9 * shapes.len()
    };
    Some(
        [Shape::Number, Shape::Amount, Shape::Date, Shape::Boolean]
            .into_iter()
            .find(is_usual)
            .unwrap_or(Shape::Word),
    )
}

fn shape(cell: &str) -> Shape {
    let text = cell.as_bytes();
    let is_made_of = |others: &[u8]| text.iter().all(|b| b.is_ascii_digit() || others.contains(b));
    let count = |mark: u8| memchr::memchr_iter(mark, text).count();
    if text.is_empty() || NullWords::Usual.has(text) {
        Shape::Empty
    } else if boolean(text).is_some() {
        Shape::Boolean
    } else if !text.iter().any(u8::is_ascii_digit) {
        Shape::Word
    } else if cell.parse::<f64>().is_ok() || is_made_of(b".,' ") {
        Shape::Number
    } else if is_made_of(b"-/:.+ TZ") && (count(b'-') > 1 || count(b'/') > 1 || count(b':') > 0) {
        Shape::Date
    } else if text.starts_with(b"-") && is_made_of(b"-.,' ") {
        Shape::Number
    } else if Marks::DETECTED.is_amount(text) {
        Shape::Amount
    } else {
        Shape::Word
    }
}

fn year(cell: &str) -> Option<u32> {
    cell.parse().ok().filter(|year| cell.len() == 4 && (1800..=2200).contains(year))
}
