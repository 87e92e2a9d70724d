//! Chooses a sheet of a workbook, and reads its rows.
//!
//! Invariant: only cells with a value are kept, and only of one row. So the place of a cell costs
//! neither memory nor time. Only a sheet with amounts needs a bit for each cell of its XML.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Seek};
use std::ops::ControlFlow;

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx};

use super::check::too_much;
use super::formats::CellFormatKind;
use super::{damaged, dates, refusal};
use crate::files::csv::notes::escaped;
use crate::files::csv::range::CellRange;
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::source::Remarks;

/// How many sheets a message names.
const LISTED_SHEETS: usize = 30;
/// The number of columns of a sheet.
const COLUMNS: u32 = 16_384;
/// The most cells of a sheet with amounts. Their bits take 128 MiB.
const MAX_CELLS: usize = 1 << 30;

/// The value of a cell.
#[derive(Clone, Debug)]
pub(super) enum SheetCell {
    Text(String),
    Number(f64),
    Boolean(bool),
    /// A date with a time, a time or a duration, as ISO 8601 text.
    Time(String),
    /// Such as `#DIV/0!`.
    Error(String),
    /// A formula that no program has calculated.
    NoValue,
}

/// A row that is not empty.
#[derive(Debug, Default)]
pub(super) struct SheetRow {
    /// From 1.
    pub(super) line: u64,
    /// The cells by their columns, from 0. There are none if the row is too large.
    pub(super) cells: BTreeMap<usize, SheetCell>,
    /// The first column whose value comes from a merged cell above.
    pub(super) merged: Option<usize>,
    bytes: usize,
}

impl SheetRow {
    fn add(&mut self, column: usize, cell: SheetCell) {
        if let SheetCell::Text(text) | SheetCell::Time(text) | SheetCell::Error(text) = &cell {
            self.bytes += text.len();
        }
        self.cells.insert(column, cell);
        if self.bytes > MAX_LINE_BYTES {
            self.cells.clear();
        }
    }

    /// The name of a cell, such as `AB7`.
    pub(super) fn place(&self, column: usize) -> String {
        let digits = std::iter::successors(Some(column), |rest| (rest / 26).checked_sub(1));
        let letters: Vec<char> = digits.map(|rest| char::from(b'A' + (rest % 26) as u8)).collect();
        format!("{}{}", letters.iter().rev().collect::<String>(), self.line)
    }
}

/// A set of cells, by their positions in the XML of their sheet.
#[derive(Default)]
struct CellSet(Vec<u8>);

impl CellSet {
    /// Adds a cell that comes after all others of the set.
    fn insert(&mut self, position: usize) -> io::Result<()> {
        if position >= MAX_CELLS {
            return Err(too_much(&format!("a sheet has more than {MAX_CELLS} cells")));
        }
        self.0.resize(position / 8 + 1, 0);
        self.0[position / 8] |= 1 << (position % 8);
        Ok(())
    }

    fn contains(&self, position: usize) -> bool {
        self.0.get(position / 8).is_some_and(|bits| bits & (1 << (position % 8)) != 0)
    }
}

/// One sheet of a workbook.
pub(super) struct Sheet<F> {
    workbook: Xlsx<F>,
    name: String,
    /// The last line of the cells that are merged downwards, by their first line and column.
    merged: HashMap<(u64, usize), u64>,
    /// For a column with dates or times, whether all of them are shown without a date.
    clocks: HashMap<u32, bool>,
    /// The cells whose format is [`CellFormatKind::Amount`].
    amounts: CellSet,
    /// The cells that are read.
    range: CellRange,
    /// The number of rows in the range above its footer.
    max_rows: u64,
}

impl<F: Read + Seek> Sheet<F> {
    /// Opens the sheet `wanted`, or else the first visible one that has values.
    pub(super) fn open(file: F, wanted: Option<&str>, remarks: &Remarks) -> io::Result<Sheet<F>> {
        let workbook = Xlsx::new(file).map_err(damaged)?;
        let all = workbook.sheets_metadata().to_vec();
        let (name, merged, clocks, amounts, range) = Default::default();
        let mut sheet =
            Sheet { workbook, name, merged, clocks, amounts, range, max_rows: u64::MAX };
        match wanted {
            Some(wanted) => sheet.name = named(&all, wanted)?,
            None => sheet.choose(&all, remarks)?,
        }

        let ranges = sheet.workbook.merge_cells_by_sheet_name(&sheet.name).map_err(damaged)?;
        for range in ranges.iter().filter(|range| range.end.0 > range.start.0) {
            let first = (u64::from(range.start.0) + 1, range.start.1 as usize);
            sheet.merged.insert(first, u64::from(range.end.0) + 1);
        }
        sheet.read_formats()?;
        Ok(sheet)
    }

    /// Fills `clocks` and `amounts`. It reads the sheet once more, because calamine returns either
    /// the style of a cell or its formula.
    fn read_formats(&mut self) -> io::Result<()> {
        let mut cells = self.workbook.worksheet_cells_reader(&self.name).map_err(damaged)?;
        let formats = cells.styles().iter().map(|style| style.number_format.as_ref());
        let styles: Vec<CellFormatKind> = formats
            .map(|format| {
                format.map_or(CellFormatKind::Other, |it| CellFormatKind::by(&it.format_code))
            })
            .collect();
        if styles.iter().all(|shown| *shown == CellFormatKind::Other) {
            return Ok(());
        }

        let mut position = 0;
        while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(damaged)? {
            let shown = styles.get(style).copied().unwrap_or(CellFormatKind::Other);
            let column = cell.get_position().1.min(COLUMNS);
            if shown == CellFormatKind::Amount {
                self.amounts.insert(position)?;
            } else if matches!(cell.get_value(), DataRef::DateTime(time) if time.is_datetime()) {
                *self.clocks.entry(column).or_insert(true) &= shown == CellFormatKind::Clock;
            }
            position += 1;
        }
        Ok(())
    }

    fn choose(&mut self, all: &[calamine::Sheet], remarks: &Remarks) -> io::Result<()> {
        for sheet in all.iter().filter(|sheet| kind(sheet).is_empty()) {
            self.name.clone_from(&sheet.name);
            if self.all_rows(&mut |_| ControlFlow::Break(()))?.is_continue() {
                continue;
            }
            if all.len() > 1 {
                let others = list(all.iter().filter(|other| other.name != sheet.name));
                let name = escaped(&sheet.name);
                remarks.add(format!("the sheet '{name}' is read; --sheet names another: {others}"));
            }
            return Ok(());
        }
        let all = list(all.iter());
        Err(refusal(format!("no visible sheet has values; --sheet names one of {all}")))
    }

    /// Leaves out the cells around `range`, and its last `footer_rows` rows that are not empty.
    pub(super) fn restrict(&mut self, range: CellRange, footer_rows: u64) -> io::Result<()> {
        self.range = range;
        if footer_rows > 0 {
            let mut rows = 0_u64;
            self.rows(|_| {
                rows += 1;
                ControlFlow::Continue(())
            })?;
            self.max_rows = rows.saturating_sub(footer_rows).max(1);
        }
        Ok(())
    }

    /// Calls `each` with the rows that are not empty or left out, until it breaks.
    pub(super) fn rows(
        &mut self,
        mut each: impl FnMut(SheetRow) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let (CellRange { lines, columns }, mut left) = (self.range.clone(), self.max_rows);
        let ended = self.all_rows(&mut |mut row| {
            if left == 0 {
                return ControlFlow::Break(());
            }
            let is_too_large = row.cells.is_empty();
            row.cells.retain(|column, _| columns.contains(column));
            row.merged = row.merged.filter(|column| columns.contains(column));
            if !lines.contains(&row.line) || (row.cells.is_empty() && !is_too_large) {
                return ControlFlow::Continue(());
            }
            left -= 1;
            each(row)
        });
        ended.map(drop)
    }

    /// Calls `each` with the rows that are not empty, until it breaks.
    fn all_rows(
        &mut self,
        each: &mut dyn FnMut(SheetRow) -> ControlFlow<()>,
    ) -> io::Result<ControlFlow<()>> {
        let is_1904 = self.workbook.has_1904_epoch();
        let mut cells = self.workbook.worksheet_cells_reader(&self.name).map_err(damaged)?;
        // The merged cells of the last row, each with its last line.
        let mut above: Vec<(usize, SheetCell, u64)> = Vec::new();
        let mut finish = |mut row: SheetRow| {
            if row.line == 0 {
                return ControlFlow::Continue(());
            }
            let mut lasts = Vec::new();
            for (column, cell, last) in above.drain(..) {
                if last >= row.line && !row.cells.contains_key(&column) {
                    row.add(column, cell);
                    row.merged.get_or_insert(column);
                    lasts.push((column, last));
                }
            }
            let last = |column: &usize| Some((*column, *self.merged.get(&(row.line, *column))?));
            lasts.extend(row.cells.keys().filter_map(last));
            let kept = |(column, last)| Some((column, row.cells.get(&column)?.clone(), last));
            above.extend(lasts.into_iter().filter_map(kept));
            each(row)
        };

        let mut row = SheetRow::default();
        for position in 0.. {
            let Some(read) = cells.next_cell_with_formula_metadata().map_err(damaged)? else {
                break;
            };
            let value = match read.value {
                DataRef::DateTime(time) if self.amounts.contains(position) => {
                    DataRef::Float(time.as_f64())
                }
                value => value,
            };
            let is_clock = self.clocks.get(&read.pos.1) == Some(&true);
            let Some(cell) = cell(value, read.formula.is_some(), is_1904, is_clock) else {
                continue;
            };
            if read.pos.1 >= COLUMNS {
                return Err(damaged("a row has too many cells"));
            }
            let line = u64::from(read.pos.0) + 1;
            if line != row.line
                && finish(std::mem::replace(&mut row, SheetRow { line, ..SheetRow::default() }))
                    .is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
            row.add(read.pos.1 as usize, cell);
        }
        Ok(finish(row))
    }
}

/// The value of a cell; `None` if it is empty.
fn cell(value: DataRef<'_>, has_formula: bool, is_1904: bool, is_clock: bool) -> Option<SheetCell> {
    let text =
        |text: &str| (!text.trim().is_empty()).then(|| SheetCell::Text(text.trim().to_owned()));
    match value {
        DataRef::Empty => has_formula.then_some(SheetCell::NoValue),
        DataRef::String(string) => text(&string),
        DataRef::SharedString(string) => text(string),
        DataRef::Int(number) => Some(SheetCell::Number(number as f64)),
        DataRef::Float(number) => Some(number_cell(number)),
        DataRef::Bool(value) => Some(SheetCell::Boolean(value)),
        DataRef::DateTime(time) => {
            let days = time.as_f64();
            let text = if time.is_duration() {
                dates::duration(days)
            } else if is_clock {
                dates::clock(days)
            } else {
                dates::date_time(days, is_1904)
            };
            Some(text.map_or_else(|| number_cell(days), SheetCell::Time))
        }
        DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => Some(SheetCell::Time(text)),
        DataRef::Error(error) => Some(SheetCell::Error(error.to_string())),
    }
}

fn number_cell(number: f64) -> SheetCell {
    if number.is_finite() { SheetCell::Number(number) } else { SheetCell::Error("#NUM!".into()) }
}

/// The name of the sheet that the user means. As in Excel, capital letters do not matter.
fn named(all: &[calamine::Sheet], wanted: &str) -> io::Result<String> {
    let folded = |name: &str| name.trim().to_lowercase();
    let exact = all.iter().find(|sheet| sheet.name == wanted);
    let reason = match exact.or_else(|| all.iter().find(|one| folded(&one.name) == folded(wanted)))
    {
        Some(sheet) if sheet.typ == SheetType::WorkSheet => return Ok(sheet.name.clone()),
        Some(_) => format!("the sheet '{wanted}' has no cells"),
        None => format!("there is no sheet '{wanted}'"),
    };
    Err(refusal(format!("{reason}; the sheets are {}", list(all.iter()))))
}

/// What a list says after the name of a sheet; nothing for a visible sheet with cells.
fn kind(sheet: &calamine::Sheet) -> &'static str {
    match (sheet.typ, sheet.visible) {
        (SheetType::WorkSheet, SheetVisible::Visible) => "",
        (SheetType::WorkSheet, _) => " (hidden)",
        (SheetType::ChartSheet, _) => " (a chart)",
        _ => " (no cells)",
    }
}

fn list<'a>(mut sheets: impl Iterator<Item = &'a calamine::Sheet>) -> String {
    let name = |sheet: &calamine::Sheet| format!("'{}'{}", escaped(&sheet.name), kind(sheet));
    let names = sheets.by_ref().take(LISTED_SHEETS).map(name).collect::<Vec<_>>().join(", ");
    match sheets.count() {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}
