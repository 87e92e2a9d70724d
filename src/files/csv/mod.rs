//! Reads and writes CSV. The first row names the fields, and every other row is a document.
//!
//! | module | job |
//! |---|---|
//! | [`rows`] | cuts text into rows and cells |
//! | [`dialect`] | finds the separator and the names |
//! | [`types`] | decides the type of each column |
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

mod dialect;
mod rows;
mod types;
mod writer;

use std::collections::HashSet;
use std::io;

use crate::codec::EncodedDocument;
use crate::{Error, Limits};

use super::document;
use super::document_reader::{Record, invalid};
use super::source::Remarks;
use super::window::Window;
use dialect::Dialect;
use rows::{Cell, Mistake, Row, Rows};
use types::{Kinds, is_no_value};

pub use types::ColumnType;
pub(crate) use writer::is_json_text;
pub use writer::{Style, write_names, write_record};

/// How much of a file is looked at to find its separator.
const SAMPLE_BYTES: usize = 64 << 10;

/// What the user says about a CSV file.
#[derive(Clone, Debug, Default)]
pub struct CsvOptions {
    /// Types of columns that are not looked for. `*` is every column that is not named.
    pub types: Vec<(String, ColumnType)>,
    /// Whether tabs separate the values.
    pub has_tabs: bool,
}

/// The columns of a file, and how to read them.
#[derive(Debug)]
pub(crate) struct Table {
    dialect: Dialect,
    columns: Vec<Column>,
    /// Whether PSDB wrote the file, and each value says what it is.
    is_exported: bool,
    /// Whether strings in quotes can be JSON strings.
    has_json_strings: bool,
}

#[derive(Debug)]
struct Column {
    name: String,
    /// The name as a JSON string, with a colon.
    key: String,
    /// `None` while it is not known.
    kind: Option<ColumnType>,
}

/// The result of a first look at a file.
pub(crate) enum Surveyed {
    /// The documents can be read now.
    Ready(CsvDocuments),
    /// All rows were read to find the types. The documents are in the same text, read again.
    ReadAgain(Table),
    /// The names of the columns cannot be used.
    Refused(Record),
}

/// Reads the names of the columns, and then all rows if that is necessary for their types.
/// `has_mark` is whether the file begins with a byte order mark.
pub(crate) fn survey(
    mut window: Window,
    options: &CsvOptions,
    has_mark: bool,
    remarks: &Remarks,
) -> io::Result<Surveyed> {
    // With all types given the text may be a live pipe, which has only some lines yet.
    let is_streamed = options.types.iter().any(|(name, _)| name == "*");
    let is_enough = |window: &Window| {
        let bytes = window.bytes();
        bytes.len() >= SAMPLE_BYTES || (is_streamed && bytes.contains(&b'\n'))
    };
    while !is_enough(&window) && window.read_more()? {}
    let usual = options.has_tabs.then_some(b'\t');
    let dialect = Dialect::of(window.bytes(), window.is_at_end(), usual);
    if dialect.has_title {
        let line = dialect.names_line;
        remarks.add(format!(
            "the names of the columns are in line {line}; the text above is left out"
        ));
    }

    let mut rows = Rows::new(window, dialect.separator);
    let names = match read_names(&mut rows, dialect)? {
        None => return Ok(Surveyed::Ready(CsvDocuments::empty(rows, dialect))),
        Some(Ok(names)) => names,
        Some(Err(Mistake { line, reason })) => {
            return Ok(Surveyed::Refused(Record::new(line, Err(invalid(reason)))));
        }
    };
    let is_exported =
        !has_mark && options.types.is_empty() && dialect::is_exported(names, dialect.separator);
    let has_json_strings = is_exported && names.cells().next().is_some_and(|cell| cell.is_quoted);
    let line = names.line;
    let columns = match columns(names, options, is_exported) {
        Ok(columns) => columns,
        Err(reason) => return Ok(Surveyed::Refused(Record::new(line, Err(invalid(reason))))),
    };

    rows.width = columns.len();
    let mut table = Table { dialect, columns, is_exported, has_json_strings };
    if is_exported || table.columns.iter().all(|column| column.kind.is_some()) {
        return Ok(Surveyed::Ready(CsvDocuments::of(rows, table)));
    }

    // Mistakes are reported when the documents are read.
    let mut kinds = Kinds::new(table.columns.len());
    while let Some(row) = rows.next_row()? {
        if let Ok(row) = row {
            row.cells().enumerate().for_each(|(column, cell)| kinds.add(column, cell));
        }
    }
    for (column, found) in table.columns.iter_mut().zip(kinds.types(dialect.separator)) {
        column.kind.get_or_insert(found);
    }
    Ok(Surveyed::ReadAgain(table))
}

/// Reads the row with the names; `None` if the file has no row.
fn read_names(rows: &mut Rows, dialect: Dialect) -> io::Result<Option<Result<&Row, Mistake>>> {
    while rows.line() < dialect.names_line {
        if rows.next_row()?.is_none() {
            return Ok(None);
        }
    }
    rows.next_row()
}

fn columns(names: &Row, options: &CsvOptions, is_exported: bool) -> Result<Vec<Column>, String> {
    let mut known = HashSet::new();
    let mut columns = Vec::with_capacity(names.len());
    for (position, cell) in names.cells().enumerate() {
        let text = if is_exported { cell.text } else { cell.trimmed() };
        let text = std::str::from_utf8(text).map_err(|_| "a name is not UTF-8")?;
        let name = match text {
            "" if !cell.is_quoted => format!("column_{}", position + 1),
            name => name.to_owned(),
        };
        if !known.insert(name.clone()) {
            return Err(format!(
                "two columns have the name '{name}', so the file was not read; rename one of them"
            ));
        }

        let given = |wanted: &str| options.types.iter().find(|(column, _)| column == wanted);
        let kind = given(&name).or_else(|| given("*")).map(|(_, kind)| *kind);
        let kind = if name == "_id" { Some(ColumnType::Text) } else { kind };
        let key = format!("{}:", serde_json::Value::from(name.as_str()));
        columns.push(Column { name, key, kind });
    }

    let unknown = options.types.iter().find(|(name, _)| name != "*" && !known.contains(name));
    if let Some((name, _)) = unknown {
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        return Err(format!("there is no column '{name}'; the columns are {}", names.join(", ")));
    }
    Ok(columns)
}

/// Reads the documents of a CSV file.
pub(crate) struct CsvDocuments {
    rows: Rows,
    table: Table,
    /// Whether documents keep their versions and times.
    pub(crate) keep_metadata: bool,
    /// The JSON text of the current document.
    json: Vec<u8>,
}

impl CsvDocuments {
    /// Reads the documents of a text whose columns are known.
    pub(crate) fn new(window: Window, table: Table) -> io::Result<CsvDocuments> {
        let mut rows = Rows::new(window, table.dialect.separator);
        read_names(&mut rows, table.dialect)?;
        rows.width = table.columns.len();
        Ok(CsvDocuments::of(rows, table))
    }

    fn of(rows: Rows, table: Table) -> CsvDocuments {
        CsvDocuments { rows, table, keep_metadata: false, json: Vec::new() }
    }

    fn empty(rows: Rows, dialect: Dialect) -> CsvDocuments {
        let (columns, is_exported, has_json_strings) = (Vec::new(), false, false);
        CsvDocuments::of(rows, Table { dialect, columns, is_exported, has_json_strings })
    }

    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<Record>> {
        loop {
            let row = match self.rows.next_row()? {
                None => return Ok(None),
                Some(Err(Mistake { line, reason })) => {
                    return Ok(Some(Record::new(line, Err(invalid(reason)))));
                }
                Some(Ok(row)) if row.is_empty() => continue,
                Some(Ok(row)) => row,
            };
            let document = document(&self.table, row, &mut self.json)
                .and_then(|document| document::ready(&document, self.keep_metadata));
            return Ok(Some(Record::new(row.line, document)));
        }
    }
}

/// Makes a document from a row.
fn document(table: &Table, row: &Row, json: &mut Vec<u8>) -> Result<EncodedDocument, Error> {
    let expected = table.columns.len();
    let is_surplus = row.cells().skip(expected).any(|cell| !cell.is_missing());
    if row.len() < expected || is_surplus {
        let values = row.len();
        return Err(invalid(format!(
            "the record has {values} values, the first has {expected} names"
        )));
    }

    json.clear();
    json.push(b'{');
    for (column, cell) in table.columns.iter().zip(row.cells()) {
        let start = json.len();
        if start > 1 {
            json.push(b',');
        }
        json.extend_from_slice(column.key.as_bytes());
        let is_there = match (table.is_exported, column.kind) {
            (true, Some(ColumnType::Text)) => {
                write_text(cell.text, json);
                !cell.text.is_empty()
            }
            (true, _) => write_exported(cell, table.has_json_strings, json),
            (false, kind) => {
                let has_commas = table.dialect.separator != b',';
                write_typed(column, kind.unwrap_or(ColumnType::Text), cell, has_commas, json)?
            }
        };
        if !is_there {
            json.truncate(start);
        }
    }
    json.push(b'}');

    EncodedDocument::from_json(json, &Limits::DEFAULT)
}

/// Writes the value of a file that PSDB exported. Returns `false` if the document lacks the field.
fn write_exported(cell: Cell<'_>, has_json_strings: bool, json: &mut Vec<u8>) -> bool {
    let text = cell.text;
    if text.is_empty() && !cell.is_quoted {
        return false;
    }
    let is_json = match (cell.is_quoted, text.first()) {
        (false, _) => std::str::from_utf8(text).is_ok_and(writer::is_bare_json),
        (true, Some(b'[' | b'{')) => true,
        (true, Some(b'"')) => has_json_strings,
        (true, _) => false,
    };
    if is_json && (!cell.is_quoted || writer::is_json(text)) {
        json.extend_from_slice(text);
    } else {
        write_text(text, json);
    }
    true
}

/// Writes the value of a column with a type. Returns `false` if the document lacks the field.
/// `has_commas` is whether numbers can have a decimal comma.
fn write_typed(
    column: &Column,
    kind: ColumnType,
    cell: Cell<'_>,
    has_commas: bool,
    json: &mut Vec<u8>,
) -> Result<bool, Error> {
    let text = cell.trimmed();
    let is_id = column.name == "_id";
    let is_text = kind == ColumnType::Text;
    if text.is_empty() && !(cell.is_quoted && is_text && !is_id) {
        return Ok(false);
    }
    if !cell.is_quoted && (text == b"null" || (!is_text && is_no_value(text))) {
        json.extend_from_slice(b"null");
        return Ok(!is_id);
    }

    let written = match kind {
        ColumnType::Text if is_id => {
            write_text(without_object_id(text), json);
            true
        }
        ColumnType::Text => {
            write_text(text, json);
            true
        }
        ColumnType::Number => (has_commas || !text.contains(&b',')) && write_number(text, json),
        ColumnType::Boolean => write_boolean(text, json),
        ColumnType::Json => {
            json.extend_from_slice(text);
            writer::is_json(text)
        }
    };
    if written {
        return Ok(true);
    }
    let kind = match kind {
        ColumnType::Number => "a number",
        ColumnType::Boolean => "true or false",
        ColumnType::Text | ColumnType::Json => "JSON",
    };
    let shown: String = String::from_utf8_lossy(text).chars().take(40).collect();
    let name = &column.name;
    Err(invalid(format!(
        "'{shown}' in column '{name}' is not {kind}; --text '{name}' keeps it as text"
    )))
}

/// The digits in `ObjectId(...)`, which `mongoexport` writes into CSV.
fn without_object_id(text: &[u8]) -> &[u8] {
    let inside = text.strip_prefix(b"ObjectId(").and_then(|text| text.strip_suffix(b")"));
    inside.map_or(text, |id| {
        id.strip_prefix(b"\"").and_then(|id| id.strip_suffix(b"\"")).unwrap_or(id)
    })
}

/// Writes a number with a decimal point or comma, as JSON. Returns `false` if `text` is not a
/// number.
fn write_number(text: &[u8], json: &mut Vec<u8>) -> bool {
    let start = json.len();
    json.extend(text.iter().map(|byte| if *byte == b',' { b'.' } else { *byte }));
    let Ok(number) = std::str::from_utf8(&json[start..]) else { return false };
    if writer::is_number(number) {
        return true;
    }

    // A user who asks for numbers also means `007`, `+5` and `.5`.
    let is_plain = number.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.'));
    let value = match (number.parse::<i128>(), number.parse::<f64>()) {
        (Ok(value), _) => value.to_string(),
        (_, Ok(value)) if is_plain && value.is_finite() => format!("{value:?}"),
        _ => return false,
    };
    json.truncate(start);
    json.extend_from_slice(value.as_bytes());
    true
}

fn write_boolean(text: &[u8], json: &mut Vec<u8>) -> bool {
    let value = match text.to_ascii_lowercase().as_slice() {
        b"true" | b"yes" | b"1" => "true",
        b"false" | b"no" | b"0" => "false",
        _ => return false,
    };
    json.extend_from_slice(value.as_bytes());
    true
}

/// Writes a JSON string. The database refuses it if it is not UTF-8.
fn write_text(text: &[u8], json: &mut Vec<u8>) {
    json.push(b'"');
    let mut written = 0;
    for (at, byte) in text.iter().enumerate() {
        if *byte >= 0x20 && !matches!(byte, b'"' | b'\\') {
            continue;
        }
        json.extend_from_slice(&text[written..at]);
        written = at + 1;
        match byte {
            b'"' | b'\\' => json.extend_from_slice(&[b'\\', *byte]),
            // The short escapes keep the text of a large document within its limit.
            b'\n' => json.extend_from_slice(b"\\n"),
            b'\r' => json.extend_from_slice(b"\\r"),
            b'\t' => json.extend_from_slice(b"\\t"),
            0x08 => json.extend_from_slice(b"\\b"),
            0x0c => json.extend_from_slice(b"\\f"),
            control => json.extend_from_slice(format!("\\u{control:04x}").as_bytes()),
        }
    }
    json.extend_from_slice(&text[written..]);
    json.push(b'"');
}

#[cfg(test)]
mod tests;
