//! Makes documents from the rows of a sheet.
//!
//! The header and the names of the columns are found as in CSV. But each cell has its own type, so
//! none is guessed: text stays text, also if it looks like a number.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek};
use std::ops::ControlFlow;

use super::amounts::TextAmounts;
use super::sheet::{Sheet, SheetCell, SheetRow};
use super::{dates, refusal};
use crate::files::csv::header::{SAMPLE_ROWS, SampleRow, find_start};
use crate::files::csv::names::{column_names, joined};
use crate::files::csv::notes::{NoteTopic, Notes, escaped, shown};
use crate::files::csv::values::{Marks, NullWords, Spelling, asked_boolean};
use crate::files::csv::{ColumnType, CsvOptions, Header, given_types, total_note};
use crate::files::document::id_note;
use crate::files::document_reader::{invalid, too_large};
use crate::files::source::Remarks;
use crate::internal::codec::EncodedDocument;
use crate::{Error, Value};

/// How many columns, and how many characters of a cell, are looked at to find the header.
const SAMPLE_COLUMNS: usize = 256;
const SAMPLE_CHARS: usize = 100;
/// Up to here, a number of a workbook can be each integer.
const MAX_INTEGER: f64 = (1_u64 << 53) as f64;
const MIDNIGHT: &str = "T00:00:00";
/// What the values other than text can be. Booleans count as numbers.
const SORTS: [&str; 4] = ["numbers", "times", "durations", "dates"];

/// The columns of a sheet, and how to read them.
pub(super) struct SheetTable {
    /// The line of the first row below the header.
    first_line: u64,
    columns: Vec<Column>,
    null_words: NullWords,
    marks: Marks,
    notes: Notes,
}

#[derive(Default)]
struct Column {
    name: String,
    /// The type that the user gives.
    kind: Option<ColumnType>,
    /// Its texts other than null words, and its numbers, booleans and times.
    texts: Tally,
    others: Tally,
    /// The latter for each of [`SORTS`].
    sorts: [Tally; SORTS.len()],
    booleans: u64,
    /// The texts that look like numbers, and whether one would change as a number, as `02134`.
    numerals: Tally,
    has_codes: bool,
    /// The texts, if the user wants amounts as numbers.
    amounts: TextAmounts,
    /// The texts that look like dates in a form other than ISO 8601.
    dates: Tally,
    /// Whether one of its dates has a time of day. Then all are written with one.
    has_times: bool,
}

/// A number of cells, with the text and the place of the first.
#[derive(Default)]
struct Tally {
    count: u64,
    text: String,
    place: String,
}

impl SheetTable {
    /// Finds the header, and looks at all rows. `None` if the sheet is empty.
    pub(super) fn survey(
        sheet: &mut Sheet<impl Read + Seek>,
        options: &CsvOptions,
        remarks: &Remarks,
    ) -> io::Result<Option<SheetTable>> {
        sheet.restrict(options.cells(), options.skip_footer)?;
        let sample = sample(sheet, options.header)?;
        let Some(start) = find_start(&sample, options.header, options.header_rows) else {
            return match (options.header, &options.range) {
                (Header::Line(line), _) => {
                    Err(refusal(format!("--header-line names row {line}, which is empty")))
                }
                (_, Some(_)) => Err(refusal("--range names no cell with a value")),
                _ => Ok(None),
            };
        };
        for note in start.notes {
            remarks.add(note);
        }

        let mut table = SheetTable {
            first_line: start.line + start.header_rows,
            columns: Vec::new(),
            null_words: NullWords::of(options),
            marks: Marks::of(options),
            notes: Notes::new(remarks),
        };
        let first_column = options.cells().columns.start;
        let mut header = vec![Vec::new(); start.header_rows as usize];
        let mut total = None;
        sheet.rows(|row| {
            if row.line >= table.first_line {
                table.add(&row);
                let label = row.cells.values().next().map(|cell| text(cell, false));
                total = label.and_then(|label| total_note(label.as_bytes(), row.line));
            } else if let Some(level) = row.line.checked_sub(start.line) {
                let width = row.cells.keys().last().map_or(0, |last| last + 1);
                let name = |at| Some(text(row.cells.get(&at)?, false)).filter(|it| !it.is_empty());
                header[level as usize] = (first_column..width).map(name).collect();
            }
            ControlFlow::Continue(())
        })?;

        let mut cells = joined(&header).map_err(refusal)?;
        let width = table.columns.len().max(first_column + cells.len());
        table.columns.resize_with(width, Column::default);
        cells.resize(width - first_column, None);
        let names = column_names(&cells, remarks);
        let kinds = given_types(&names, options).map_err(refusal)?;
        let columns = table.columns.iter_mut().skip(first_column);
        for (column, (name, kind)) in columns.zip(names.into_iter().zip(kinds)) {
            (column.name, column.kind) = (name, kind);
            let numbers = &column.sorts[0];
            if column.name == "_id" && numbers.count > column.booleans && !options.gives_type("_id")
            {
                remarks.add(id_note(&numbers.text));
            }
            if let (None, Some(note)) =
                (kind, column.note(table.marks).or_else(|| column.note_on_sorts()))
            {
                table.notes.add(NoteTopic::MixedCells, || note);
            }
        }
        if let Some(note) = total {
            remarks.add(note);
        }
        Ok(Some(table))
    }

    /// Each name, with the type that most of its values have, unless the user gives one.
    pub(super) fn detected_types(&self) -> Vec<(String, Option<ColumnType>)> {
        let named = self.columns.iter().filter(|column| !column.name.is_empty());
        named.map(|column| (column.name.clone(), column.detected_type())).collect()
    }

    /// Counts the cells of a row.
    fn add(&mut self, row: &SheetRow) {
        for (&at, cell) in &row.cells {
            if at >= self.columns.len() {
                self.columns.resize_with(at + 1, Column::default);
            }
            let column = &mut self.columns[at];
            match cell {
                SheetCell::Error(_) | SheetCell::NoValue => {}
                _ if is_null_word(&self.null_words, cell) => {}
                SheetCell::Text(text) => {
                    column.texts.add(row, at);
                    if self.marks.reads_amounts {
                        column.amounts.add(text.as_bytes(), self.marks);
                    }
                    let read = self.marks.read(text.as_bytes(), b'.');
                    column.has_codes |= read.is_some_and(|read| read.spelling == Spelling::Code);
                    let is_plain = read.is_some_and(|read| read.spelling == Spelling::Plain);
                    if is_plain || (read.is_none() && self.marks.is_amount(text.as_bytes())) {
                        column.numerals.add(row, at);
                    } else if dates::is_written_date(text) {
                        column.dates.add(row, at);
                    }
                }
                SheetCell::Number(_) | SheetCell::Boolean(_) | SheetCell::Time(_) => {
                    column.others.add(row, at);
                    column.booleans += u64::from(matches!(cell, SheetCell::Boolean(_)));
                    column.sorts[sort(cell)].add(row, at);
                }
            }

            // One date with a time of day gives all dates of the column a time.
            if let SheetCell::Time(time) = cell {
                column.has_times |= time.as_bytes().get(10) == Some(&b'T')
                    && !time.starts_with(['P', '-'])
                    && !time.ends_with(MIDNIGHT);
            }
        }
    }

    /// The document of a row; `None` if it is above the first row of values, or has none.
    pub(super) fn document(&mut self, row: &SheetRow) -> Option<Result<EncodedDocument, Error>> {
        if row.line < self.first_line {
            return None;
        }
        if row.cells.is_empty() {
            return Some(Err(too_large()));
        }
        if let Some(at) = row.merged {
            self.notes.add(NoteTopic::MergedCells, || {
                format!("merged cells have their value in each row, first in {}", row.place(at))
            });
        }

        let mut fields = Vec::with_capacity(row.cells.len());
        for (&at, cell) in &row.cells {
            let value = self.value(row, at, cell);
            let name = &self.columns.get(at)?.name;
            match value {
                Ok(None) => {}
                Ok(Some(Value::Null)) if name == "_id" => {}
                Ok(Some(value)) => fields.push((name.clone(), value)),
                Err(error) => return Some(Err(error)),
            }
        }
        (!fields.is_empty()).then(|| EncodedDocument::from_value(&Value::Object(fields)))
    }

    /// The value of the cell in column `at`; `None` if the document lacks the field.
    fn value(
        &mut self,
        row: &SheetRow,
        at: usize,
        cell: &SheetCell,
    ) -> Result<Option<Value>, Error> {
        let Some(column) = self.columns.get(at) else { return Ok(None) };
        let text = || text(cell, column.has_times);
        let about =
            || format!("column {}: {} in {}", shown(&column.name), shown(text()), row.place(at));
        let decimal = column.amounts.decimal();
        let is_text = match column.kind {
            Some(kind) => kind == ColumnType::Text,
            None => column.texts.count >= column.others.count && decimal.is_none(),
        };

        if is_null_word(&self.null_words, cell) {
            if matches!(self.null_words, NullWords::Given(_)) {
                return Ok(Some(Value::Null));
            }
            // In a column of text, `NA` can be Namibia.
            if !is_text {
                let advice = "--null WORDS names other words, --null '' none";
                self.notes
                    .add(NoteTopic::NullWord, || format!("{} is read as null; {advice}", about()));
                return Ok(Some(Value::Null));
            }
        }

        let is_amount = decimal.is_some() && matches!(cell, SheetCell::Text(_));
        let kind = column.kind.or(is_amount.then_some(ColumnType::Number));
        let (value, expected) = match (cell, kind) {
            (SheetCell::NoValue, _) => {
                self.notes.add(NoteTopic::NoValue, || {
                    format!(
                        "column {}: the formula in {} has no stored value, so such cells are left \
                         out; open the workbook in a spreadsheet program, and save it",
                        shown(&column.name),
                        row.place(at)
                    )
                });
                return Ok(None);
            }
            (SheetCell::Error(_), _)
                if column.kind != Some(ColumnType::Text) || column.name == "_id" =>
            {
                self.notes.add(NoteTopic::ErrorCell, || {
                    let name = shown(&column.name);
                    format!(
                        "{} is read as null, as are all errors; --text {name} keeps it",
                        about()
                    )
                });
                return Ok(Some(Value::Null));
            }
            (SheetCell::Number(value), None | Some(ColumnType::Number)) => {
                return Ok(Some(number(*value)));
            }
            (SheetCell::Boolean(value), None) => return Ok(Some(Value::Bool(*value))),
            (_, None | Some(ColumnType::Text)) => return Ok(Some(Value::String(text()))),
            (_, Some(ColumnType::Number)) => {
                let text = text();
                let read = self.marks.read(text.as_bytes(), decimal.unwrap_or(b'.'));
                if decimal.is_none()
                    && read.is_some_and(|read| self.marks.ambiguous(&read).is_some())
                {
                    return Err(invalid(format!("{} is ambiguous; add --decimal", about())));
                }
                (read.and_then(|read| Value::from_json(&read.to_json()).ok()), "a number")
            }
            (_, Some(ColumnType::Boolean)) => {
                (asked_boolean(text().as_bytes()).map(Value::Bool), "true or false")
            }
            (_, Some(ColumnType::Json)) => (Value::from_json(&text()).ok(), "JSON"),
        };
        value.map(Some).ok_or_else(|| {
            let name = shown(&column.name);
            invalid(format!("{} is not {expected}; --text {name} keeps it as text", about()))
        })
    }
}

impl Tally {
    fn add(&mut self, row: &SheetRow, at: usize) {
        if self.count == 0 {
            (self.text, self.place) = (escaped(text(&row.cells[&at], false)), row.place(at));
        }
        self.count += 1;
    }
}

impl Column {
    fn detected_type(&self) -> Option<ColumnType> {
        let amounts = if self.amounts.decimal().is_some() { self.texts.count } else { 0 };
        let numbers = self.sorts[0].count - self.booleans + amounts;
        // Dates and times are stored as text.
        let texts = self.texts.count + self.others.count - numbers - self.booleans;
        let counted = [
            (self.booleans, ColumnType::Boolean),
            (numbers, ColumnType::Number),
            (texts, ColumnType::Text),
        ];
        let (count, kind) = counted.into_iter().max_by_key(|(count, _)| *count)?;
        (count > 0 && self.kind.is_none()).then_some(kind)
    }

    /// The note about a column with text beside other values, or with numbers or dates as text.
    fn note(&self, marks: Marks) -> Option<String> {
        if self.amounts.decimal().is_some() {
            return None;
        }
        let name = escaped(&self.name);
        let Column { texts, others, numerals, .. } = self;
        let are_most = |tally: &Tally| 2 * tally.count > texts.count;
        if are_most(&self.dates) {
            let Tally { text, place, .. } = &self.dates;
            return Some(format!(
                "column '{name}' has dates as text, which stay as they are, first '{text}' in \
                 {place}; make them dates in the workbook, or confirm with --text '{name}'"
            ));
        }
        let has_numerals = are_most(numerals) && !self.has_codes;
        let is_text = !has_numerals && texts.count > others.count;
        let (odd, what) = match (texts.count, others.count) {
            _ if has_numerals => (numerals, "has numbers as text"),
            (0, _) | (_, 0) => return None,
            _ if is_text => (others, "has values that are not text"),
            _ => (texts, "has text among its values"),
        };
        let Tally { text, place, .. } = odd;
        let advice = if is_text {
            format!("--text '{name}' reads all as text")
        } else if self.amounts.lack_decimal() {
            "--decimal . or , says how to read them".to_owned()
        } else if marks.read(text.as_bytes(), b'.').is_some() {
            format!("--types '{name}=number' reads numbers")
        } else if marks.is_amount(text.as_bytes()) {
            format!("--amounts reads it as a number, and --text '{name}' confirms that it is text")
        } else {
            format!("--null '{text}' reads it as null")
        };
        Some(format!("column '{name}' {what}, first '{text}' in {place}; {advice}"))
    }

    /// The note about a column that mixes dates, times, durations and numbers.
    fn note_on_sorts(&self) -> Option<String> {
        let found = || self.sorts.iter().zip(SORTS).filter(|(tally, _)| tally.count > 0);
        let (_, usual) = found().max_by_key(|(tally, _)| tally.count)?;
        let (Tally { text, place, .. }, odd) = found().find(|(_, sort)| *sort != usual)?;
        let name = escaped(&self.name);
        Some(format!(
            "column '{name}' has {odd} among its {usual}, first '{text}' in {place}; correct the \
             workbook, or confirm with --text '{name}'"
        ))
    }
}

/// The first rows as text, without the columns that are empty in all of them.
fn sample(sheet: &mut Sheet<impl Read + Seek>, header: Header) -> io::Result<Vec<SampleRow>> {
    let first = if let Header::Line(line) = header { line } else { 1 };
    let mut rows: Vec<(u64, BTreeMap<usize, String>)> = Vec::new();
    sheet.rows(|row| {
        if row.line >= first {
            let start = |cell| text(cell, false).chars().take(SAMPLE_CHARS).collect();
            let cells = row.cells.iter().take(SAMPLE_COLUMNS).map(|(at, cell)| (*at, start(cell)));
            rows.push((row.line, cells.collect()));
        }
        if rows.len() < SAMPLE_ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;

    let used: BTreeSet<usize> = rows.iter().flat_map(|(_, cells)| cells.keys().copied()).collect();
    let dense = |(line, mut cells): (u64, BTreeMap<usize, String>)| {
        let columns = used.iter().take(SAMPLE_COLUMNS);
        SampleRow { line, cells: columns.map(|at| cells.remove(at).unwrap_or_default()).collect() }
    };
    Ok(rows.into_iter().map(dense).collect())
}

fn is_null_word(words: &NullWords, cell: &SheetCell) -> bool {
    match (cell, words) {
        (SheetCell::Text(text), _) => words.has(text.as_bytes()),
        (_, NullWords::Given(_)) => words.has(text(cell, false).as_bytes()),
        (_, NullWords::Usual) => false,
    }
}

/// The position in [`SORTS`] of a cell that is not text.
fn sort(cell: &SheetCell) -> usize {
    match cell {
        SheetCell::Time(text) if text.contains('P') => 2,
        SheetCell::Time(text) if text.as_bytes().get(4) == Some(&b'-') => 3,
        SheetCell::Time(_) => 1,
        _ => 0,
    }
}

fn number(value: f64) -> Value {
    let is_whole = value.fract() == 0.0 && value.abs() <= MAX_INTEGER;
    if is_whole { Value::Int(value as i128) } else { Value::Float(value) }
}

/// A cell as text. Unless its column `has_times`, a date at midnight is only a date.
fn text(cell: &SheetCell, has_times: bool) -> String {
    match cell {
        SheetCell::Time(time) if !has_times => time.trim_end_matches(MIDNIGHT).to_owned(),
        SheetCell::Text(text) | SheetCell::Time(text) | SheetCell::Error(text) => text.clone(),
        SheetCell::Number(number) => number.to_string(),
        SheetCell::Boolean(value) => value.to_string(),
        SheetCell::NoValue => String::new(),
    }
}
