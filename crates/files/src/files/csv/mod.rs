//! Reads and writes CSV. The header names the fields, and every other row is a document.
//!
//! | module | job |
//! |---|---|
//! | [`rows`] | cuts text into rows and cells |
//! | [`dialect`], [`header`] | find the delimiter and the header |
//! | [`names`] | names the columns |
//! | [`range`], [`footer`] | leave out what is around the table |
//! | [`values`], [`amounts`] | read one cell as a number, a boolean or null |
//! | [`types`], [`collisions`] | decide the type of each column |
//! | [`record`] | makes a document from a row |
//! | [`notes`], [`options`] | tell each guess, and overrule it |
//! | [`writer`] | writes documents |
//!
//! There are two kinds of files. In a file of any other program a column has one type, so the whole
//! file is read once before the first document is made. A file that PSDB exported says of each
//! single value what it is:
//!
//! | CSV | JSON |
//! |---|---|
//! | nothing | the document does not have the field |
//! | `36`, `1.5`, `true`, `null` | a number, a boolean, null |
//! | `Ada` | a string |
//! | `"36"`, `"Ada"`, `""` | a string |
//! | `"[1,2]"`, `"{...}"` | an array or an object |
//!
//! If a string of the export is itself the text of an array or an object, the name `"_id"` has
//! quotes. Then such strings, and those that begin with a quote, are written as JSON strings.

pub(super) mod amounts;
mod collisions;
mod dialect;
mod footer;
pub(super) mod header;
pub(super) mod names;
pub(super) mod notes;
mod options;
pub(super) mod range;
mod record;
mod rows;
mod types;
pub(super) mod values;
mod writer;

use std::io;

use super::document::Converter;
use super::document_reader::{FileRecord, invalid};
use super::source::Remarks;
use super::window::ReadWindow;
use dialect::Dialect;
use footer::Footer;
use header::TableStart;
use notes::{Notes, shown};
use range::CellRange;
use rows::{CsvCell, CsvRow, CsvRowError, CsvRowReader, Syntax};
use values::{Marks, NullWords};

pub use options::{CsvOptions, Header, Mark};
pub use types::ColumnType;
pub(crate) use types::Survey;
pub use writer::Formula;
pub(crate) use writer::{CsvWriter, Style, is_json_text};
#[cfg(feature = "parquet")]
pub(crate) use {record::write_text, writer::is_json};

/// How many names of columns an error lists.
const LISTED_NAMES: usize = 30;
/// What the first cell of a row of sums says.
const TOTALS: [&str; 7] = ["total", "totals", "grand total", "sum", "summe", "gesamt", "totaal"];

/// The columns of a file, and how to read them.
#[derive(Debug)]
pub(crate) struct CsvTable {
    syntax: Syntax,
    /// The line of the first row below the header.
    first_line: u64,
    range: CellRange,
    /// The number of rows at the end that are left out.
    footer_rows: u64,
    columns: Vec<Column>,
    rules: Rules,
    /// Whether PSDB wrote the file, and each value says what it is.
    is_exported: bool,
    /// Whether strings in quotes can be JSON strings.
    has_json_strings: bool,
    /// Whether the user gives the types of all columns, so that no row has to be read for them.
    is_streamed: bool,
    /// Its position among the tables of its survey, once it is in one.
    position: Option<usize>,
    /// The note about a last row with sums. It follows those about the types.
    total: Option<String>,
    notes: Notes,
}

#[derive(Debug)]
struct Column {
    name: String,
    /// The name as a JSON string, with a colon.
    key: String,
    /// `None` while it is not known.
    kind: Option<ColumnType>,
    /// Whether the user or the name decides the type.
    is_given: bool,
    /// Whether a survey has seen a value in it that is not null.
    has_values: bool,
    /// Whether the next value is the first `_id`, which gets a note if it is a number.
    tells_id: bool,
    /// The decimal mark, if values of the file show it.
    decimal: Option<u8>,
    /// Whether the next ambiguous number gets a note.
    is_doubtful: bool,
    /// Whether the next number that can also be a list, such as `255,192,203`, gets a note.
    tells_marks: bool,
}

/// How the values of all columns are read.
#[derive(Debug)]
struct Rules {
    delimiter: u8,
    marks: Marks,
    null_words: NullWords,
    /// As in [`Dialect`].
    is_all_quoted: bool,
    quotes_empty_cells: bool,
    /// Whether the header has no name for the first column. R writes the names of rows there.
    has_row_names: bool,
}

/// The result of a first look at a file.
#[allow(clippy::large_enum_variant, reason = "an import has one")]
pub(crate) enum Surveyed {
    /// The documents can be read now.
    Ready(CsvDocuments),
    /// All rows were read to find the types. The documents are in the same text, read again.
    ReadAgain(CsvTable),
    /// The names of the columns cannot be used.
    Refused(FileRecord),
}

/// Reads the header, and then all rows if that is necessary for the types of the columns.
/// `has_mark` is whether the file begins with a byte order mark.
pub(crate) fn survey(
    window: ReadWindow,
    options: &CsvOptions,
    has_mark: bool,
    remarks: &Remarks,
) -> io::Result<Surveyed> {
    let mut documents = match open(window, options, has_mark, remarks)? {
        Ok(documents) => documents,
        Err(CsvRowError { line, reason }) => {
            return Ok(Surveyed::Refused(FileRecord::new(line, Err(invalid(reason)))));
        }
    };
    if !documents.table.needs_survey() {
        return Ok(Surveyed::Ready(documents));
    }

    let mut survey = Survey::default();
    documents.survey(&mut survey)?;
    let mut table = documents.into_table();
    survey.decide(&mut table);
    Ok(Surveyed::ReadAgain(table))
}

/// Reads the header, or returns why it cannot be used. The types are not detected yet.
pub(crate) fn open(
    window: ReadWindow,
    options: &CsvOptions,
    has_mark: bool,
    remarks: &Remarks,
) -> io::Result<Result<CsvDocuments, CsvRowError>> {
    options.check().map_err(|reason| io::Error::new(io::ErrorKind::InvalidInput, reason))?;
    let refused = |line, reason: String| Ok(Err(CsvRowError { line, reason }));

    // With all types given the text may be a live pipe, which has only some lines yet.
    let is_streamed = options.types.iter().any(|(name, _)| name == "*");
    let mut rows =
        CsvRowReader::new(window, Syntax { delimiter: b',', quote: None, is_strict: true });
    let dialect = Dialect::detect(&mut rows, options, is_streamed)?;
    let mut table = CsvTable { is_streamed, ..CsvTable::new(&dialect, options, remarks) };
    let Some(start) = &dialect.start else {
        if let Header::Line(line) = options.header {
            return refused(line, format!("--header-line names line {line}, which has no text"));
        }
        if options.range.is_some() {
            return refused(
                *table.range.lines.start(),
                "--range names no cell with a value".into(),
            );
        }
        return Ok(Ok(CsvDocuments::of(rows, table)));
    };
    for note in dialect.doubt.iter().chain(&start.notes) {
        remarks.add(note);
    }

    let names = match table.read_names(&mut rows, start, (options, has_mark), remarks)? {
        Ok(cells) => names::column_names(&cells, remarks),
        Err(CsvRowError { line, reason }) => return refused(line, reason),
    };
    match columns(names, options) {
        Ok(columns) => table.columns = columns,
        Err(reason) => return refused(start.line, reason),
    }
    table.first_line = rows.line();
    rows.syntax = table.syntax;
    rows.width = table.columns.len();
    Ok(Ok(CsvDocuments::of(rows, table)))
}

impl CsvTable {
    /// A table without columns.
    fn new(dialect: &Dialect, options: &CsvOptions, remarks: &Remarks) -> CsvTable {
        let rules = Rules {
            delimiter: dialect.syntax.delimiter,
            marks: Marks::of(options),
            null_words: NullWords::of(options),
            is_all_quoted: dialect.is_all_quoted,
            quotes_empty_cells: dialect.quotes_empty_cells,
            has_row_names: dialect.lacks_first_name,
        };
        CsvTable {
            syntax: dialect.syntax,
            first_line: 1,
            range: options.cells(),
            footer_rows: options.skip_footer,
            columns: Vec::new(),
            rules,
            is_exported: false,
            has_json_strings: false,
            is_streamed: false,
            position: None,
            total: None,
            notes: Notes::new(remarks),
        }
    }

    /// Reads the header, and returns its name for each column.
    fn read_names(
        &mut self,
        rows: &mut CsvRowReader,
        start: &TableStart,
        (options, has_mark): (&CsvOptions, bool),
        remarks: &Remarks,
    ) -> io::Result<Result<Vec<Option<String>>, CsvRowError>> {
        let wrong = |reason| CsvRowError { line: start.line, reason };
        let mut levels = Vec::new();
        while (levels.len() as u64) < start.header_rows
            && let Some(row) = rows.next_row()?
        {
            let read = |row| self.read_header(row, options, has_mark, remarks).map_err(wrong);
            match row.and_then(read) {
                Ok(cells) => levels.push(cells),
                Err(error) => return Ok(Err(error)),
            }
        }

        let names = match levels.len() {
            0 => return Ok(Ok(vec![None; start.width])),
            1 => Ok(levels.remove(0)),
            _ => names::joined(&levels).map_err(wrong),
        };
        self.rules.has_row_names = names.as_ref().is_ok_and(|names| names.first() == Some(&None));
        Ok(names)
    }

    /// Returns the names in one row of the header, and finds out whether PSDB wrote the file.
    fn read_header(
        &mut self,
        row: &CsvRow,
        options: &CsvOptions,
        has_mark: bool,
        remarks: &Remarks,
    ) -> Result<Vec<Option<String>>, String> {
        let is_export = !has_mark && dialect::is_exported(row, self.syntax.delimiter);
        if is_export {
            self.is_exported = !options.changes_values();
            self.has_json_strings = row.cells().next().is_some_and(|cell| cell.is_quoted);
            self.syntax.is_strict = true;
            if !self.is_exported {
                remarks.add(
                    "it is an export of PSDB, but with these options each column gets one type; \
                     without them all values come back unchanged",
                );
            }
        }

        let has_apostrophes = |cell: CsvCell<'_>| matches!(cell.trimmed(), [b'\'', .., b'\'']);
        if options.quote == Mark::Detected && row.cells().all(has_apostrophes) {
            remarks.add("the names keep their apostrophes; --quote \"'\" reads them as quotes");
        }

        let mut names = if self.rules.has_row_names { vec![None] } else { Vec::new() };
        for cell in row.cells() {
            let text = if self.is_exported { cell.text } else { cell.trimmed() };
            let name = std::str::from_utf8(text).map_err(|_| "a name is not UTF-8")?;
            names.push((!name.is_empty() || (is_export && cell.is_quoted)).then(|| name.into()));
        }
        Ok(names)
    }

    /// Whether a row has no value.
    fn is_blank(&self, row: &CsvRow) -> bool {
        let is_quoted_blank = || row.cells().all(|cell| cell.trimmed().is_empty());
        row.is_empty() || (self.rules.quotes_empty_cells && is_quoted_blank())
    }

    /// Whether all rows have to be read before the first document.
    fn needs_survey(&self) -> bool {
        let is_open = |column: &Column| matches!(column.kind, None | Some(ColumnType::Number));
        !self.is_exported && !self.is_streamed && self.columns.iter().any(is_open)
    }

    pub(crate) fn delimiter(&self) -> u8 {
        self.syntax.delimiter
    }

    /// Each name, with the type of the column if its values have decided it.
    pub(crate) fn detected_types(&self) -> Vec<(String, Option<ColumnType>)> {
        let detected = |column: &Column| column.kind.filter(|_| column.has_values);
        self.columns.iter().map(|column| (column.name.clone(), detected(column))).collect()
    }

    /// Overrules the type that was detected for the column at `position`.
    pub(crate) fn set_detected_type(&mut self, position: usize, kind: ColumnType) {
        let column = &mut self.columns[position];
        if !column.is_given && !self.is_exported {
            column.kind = Some(kind);
        }
    }
}

/// The note about a last row that begins with `label`, if that is a word for sums.
pub(super) fn total_note(label: &[u8], line: u64) -> Option<String> {
    let label = label.strip_suffix(b":").unwrap_or(label);
    TOTALS.iter().any(|total| total.as_bytes().eq_ignore_ascii_case(label)).then(|| {
        format!(
            "the last row, {} in line {line}, is stored like the others; if it has their sums, \
             --skip-footer N leaves out the last N rows",
            shown(label)
        )
    })
}

/// The type that the user gives to each column, or the reason why the options do not fit them.
pub(super) fn given_types(
    names: &[String],
    options: &CsvOptions,
) -> Result<Vec<Option<ColumnType>>, String> {
    if !options.may_lack_columns {
        check_named_columns(names, options)?;
    }

    let given = |wanted: &str| options.types.iter().find(|(column, _)| column == wanted);
    let kind = |name: &String| match name.as_str() {
        "_id" => Some(ColumnType::Text),
        name => given(name).or_else(|| given("*")).map(|(_, kind)| *kind),
    };
    Ok(names.iter().map(kind).collect())
}

/// Returns the reason, if the user gives the type of a column that is not among `names`.
pub(super) fn check_named_columns(names: &[String], options: &CsvOptions) -> Result<(), String> {
    let unknown = options.types.iter().find(|(name, _)| name != "*" && !names.contains(name));
    if let Some((name, _)) = unknown {
        let listed: Vec<String> = names.iter().take(LISTED_NAMES).map(notes::escaped).collect();
        let more = if names.len() > LISTED_NAMES { ", ..." } else { "" };
        let (name, listed) = (shown(name), listed.join(", "));
        return Err(format!("there is no column {name}; the columns are {listed}{more}"));
    }
    Ok(())
}

fn columns(names: Vec<String>, options: &CsvOptions) -> Result<Vec<Column>, String> {
    let kinds = given_types(&names, options)?;
    let column = |(name, kind): (String, Option<ColumnType>)| {
        let key = format!("{}:", serde_json::Value::from(name.as_str()));
        Column {
            tells_id: name == "_id" && !options.gives_type("_id"),
            name,
            key,
            kind,
            is_given: kind.is_some(),
            has_values: false,
            decimal: None,
            is_doubtful: true,
            tells_marks: kind.is_none(),
        }
    };
    Ok(names.into_iter().zip(kinds).map(column).collect())
}

/// Reads the documents of a CSV file.
pub(crate) struct CsvDocuments {
    rows: CsvRowReader,
    footer: Footer,
    table: CsvTable,
    pub(crate) converter: Converter,
    /// The JSON text of the current document.
    json: Vec<u8>,
}

impl CsvDocuments {
    /// Reads the documents of a text whose columns are known.
    pub(crate) fn new(window: ReadWindow, table: CsvTable) -> io::Result<CsvDocuments> {
        let mut rows = CsvRowReader::new(window, table.syntax);
        rows.skip_to(table.first_line)?;
        (rows.width, rows.range) = (table.columns.len(), table.range.clone());
        Ok(CsvDocuments::of(rows, table))
    }

    fn of(rows: CsvRowReader, table: CsvTable) -> CsvDocuments {
        let footer = Footer::of(table.footer_rows);
        CsvDocuments { rows, footer, table, converter: Converter::default(), json: Vec::new() }
    }

    pub(crate) fn delimiter(&self) -> u8 {
        self.table.delimiter()
    }

    /// Reads all rows into a survey, if the types need them. Mistakes are reported with the
    /// documents.
    pub(crate) fn survey(&mut self, survey: &mut Survey) -> io::Result<()> {
        let CsvDocuments { rows, footer, table, .. } = self;
        if !table.needs_survey() {
            return Ok(());
        }

        table.position = Some(survey.begin(&table.columns));
        while let Some(row) = footer.next_row(rows, |row| table.is_blank(row))? {
            let Ok(row) = row else { continue };
            let Some(first) = row.cells().find(|cell| !cell.is_missing()) else { continue };
            // A row with too many values is refused, and its values are in the wrong columns.
            if row.has_more_than(table.columns.len()) {
                continue;
            }
            survey.add(row, &table.rules);
            table.total = total_note(first.trimmed(), row.line);
        }
        Ok(())
    }

    /// What is known about the file, for a second reading.
    pub(crate) fn into_table(self) -> CsvTable {
        self.table
    }

    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        loop {
            let row = match self.footer.next_row(&mut self.rows, |row| self.table.is_blank(row))? {
                None => return Ok(None),
                Some(Err(CsvRowError { line, reason })) => {
                    return Ok(Some(FileRecord::new(line, Err(invalid(reason)))));
                }
                Some(Ok(row)) if self.table.is_blank(row) => continue,
                Some(Ok(row)) => row,
            };
            let document = record::document(&mut self.table, row, &mut self.json)
                .and_then(|document| self.converter.ready(&document));
            return Ok(Some(FileRecord::new(row.line, document)));
        }
    }
}

#[cfg(test)]
mod tests;
