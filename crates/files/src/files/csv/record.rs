//! Makes a document from a row, once the types of the columns are known.
//!
//! The guesses that concern single values and rows are noted here, so that a pipe that is read only
//! once gets these notes too.

use super::notes::{NoteTopic, Notes, escaped, shown};
use super::rows::{CsvCell, CsvRow};
use super::values::{NullWords, Spelling, asked_boolean};
use super::{Column, ColumnType, CsvTable, Rules, writer};
use crate::files::document::id_note;
use crate::files::document_reader::invalid;
use crate::internal::codec::EncodedDocument;
use crate::{Error, Limits};

/// Makes a document from a row. `json` is room for its text.
pub(super) fn document(
    table: &mut CsvTable,
    row: &CsvRow,
    json: &mut Vec<u8>,
) -> Result<EncodedDocument, Error> {
    check_row(table, row)?;

    let CsvTable { columns, rules, notes, is_exported, has_json_strings, .. } = table;
    json.clear();
    json.push(b'{');
    for (column, cell) in columns.iter_mut().zip(row.cells()) {
        let start = json.len();
        if start > 1 {
            json.push(b',');
        }
        json.extend_from_slice(column.key.as_bytes());
        let is_there = match (*is_exported, column.kind) {
            (true, Some(ColumnType::Text)) => write_exported_id(cell, *has_json_strings, json),
            (true, _) => write_exported(cell, *has_json_strings, json),
            (false, _) => Field { column, rules, notes, line: row.line }.write(cell, json)?,
        };
        if !is_there {
            json.truncate(start);
        }
    }
    json.push(b'}');

    EncodedDocument::from_json(json, &Limits::DEFAULT)
}

/// Refuses a row that does not fit the columns, and notes one that fits by a guess.
fn check_row(table: &mut CsvTable, row: &CsvRow) -> Result<(), Error> {
    let (line, values, expected) = (row.line, row.len(), table.columns.len());
    if row.has_more_than(expected) || (values < expected && table.is_exported) {
        let advice = if table.is_exported { "" } else { "; see --delimiter and --header-line" };
        let counted = |count, word| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
        let (values, names) = (counted(values, "value"), counted(expected, "name"));
        return Err(invalid(format!("the record has {values}, the first has {names}{advice}")));
    }

    if let Some(column) = table.columns.get(values) {
        table.notes.add(NoteTopic::ShortRow, || {
            format!(
                "line {line} has values for {values} of {expected} columns, and ends before {}; \
                 such rows are stored without their last fields; see --delimiter if that is wrong",
                shown(&column.name)
            )
        });
    }
    if let Some(at) = row.stray_quote
        && let Some((column, cell)) = table.columns.iter().zip(row.cells()).nth(at)
    {
        table.notes.add(NoteTopic::StrayQuote, || {
            format!(
                "column {}: the quote in {} in line {line} is read as text; --quote none reads all \
                 quotes as text, and --quote '\"' allows no stray quotes",
                shown(&column.name),
                shown(cell.text)
            )
        });
    }
    if row.joins_rows {
        table.notes.add(NoteTopic::JoinedLines, || {
            format!(
                "quotes in line {line} make one value of text that looks like several values or \
                 rows; --quote none reads quotes as text"
            )
        });
    }
    Ok(())
}

/// Writes the value of a file that PSDB exported. Returns `false` if the document lacks the field.
fn write_exported(cell: CsvCell<'_>, has_json_strings: bool, json: &mut Vec<u8>) -> bool {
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

/// Writes the `_id` of a file that PSDB exported, which is a string whatever it looks like.
fn write_exported_id(cell: CsvCell<'_>, has_json_strings: bool, json: &mut Vec<u8>) -> bool {
    if cell.text.starts_with(b"\"") {
        return write_exported(cell, has_json_strings, json);
    }
    write_text(cell.text, json);
    !cell.text.is_empty()
}

/// The place of one value in a file of another program.
struct Field<'a> {
    column: &'a mut Column,
    rules: &'a Rules,
    notes: &'a mut Notes,
    line: u64,
}

impl Field<'_> {
    /// Writes the value. Returns `false` if the document lacks the field.
    fn write(mut self, cell: CsvCell<'_>, json: &mut Vec<u8>) -> Result<bool, Error> {
        let kind = self.column.kind.unwrap_or(ColumnType::Text);
        let is_id = self.column.name == "_id";
        let is_text = kind == ColumnType::Text;
        let text = if is_text { cell.trimmed() } else { cell.text.trim_ascii() };
        if text.is_empty()
            && (!cell.is_quoted || !is_text || is_id || self.rules.quotes_empty_cells)
        {
            return Ok(false);
        }
        if self.is_null(text, cell.is_quoted, is_text) {
            json.extend_from_slice(b"null");
            return Ok(!is_id);
        }

        if std::mem::take(&mut self.column.tells_id)
            && self.rules.marks.read(text, b'.').is_some_and(|it| it.spelling == Spelling::Plain)
        {
            self.notes.add_single(id_note(&escaped(text)));
        }

        let (is_written, expected) = match kind {
            ColumnType::Text => {
                write_text(if is_id { without_object_id(text) } else { text }, json);
                return Ok(true);
            }
            ColumnType::Number => (self.write_number(text, json), "a number"),
            ColumnType::Boolean => (write_boolean(text, json), "true or false"),
            ColumnType::Json => {
                json.extend_from_slice(text);
                (writer::is_json(text), "JSON")
            }
        };
        if is_written {
            return Ok(true);
        }
        let (text, name) = (shown(text), shown(&self.column.name));
        Err(invalid(format!(
            "{text} in column {name} is not {expected}; --text {name} keeps it as text"
        )))
    }

    fn is_null(&mut self, text: &[u8], is_quoted: bool, is_text: bool) -> bool {
        let words = &self.rules.null_words;
        if matches!(words, NullWords::Given(_)) {
            return words.has(text);
        }
        if !is_quoted && text == b"null" {
            return true;
        }

        // In a column of text, `NA` can be Namibia.
        let is_null = !is_text && words.has(text);
        if is_null {
            self.notes.add(NoteTopic::NullWord, || {
                format!(
                    "column {}: {} in line {} is read as null, as are such words in all columns of \
                     numbers; --null WORDS names other words, --null '' none",
                    shown(&self.column.name),
                    shown(text),
                    self.line
                )
            });
        }
        is_null
    }

    /// Returns `false` if `text` is not a number.
    fn write_number(&mut self, text: &[u8], json: &mut Vec<u8>) -> bool {
        let (column, marks, line) = (&mut *self.column, self.rules.marks, self.line);
        let Some(mut number) = marks.read(text, column.decimal.unwrap_or(b'.')) else {
            return false;
        };

        if (column.is_doubtful || column.decimal.is_none())
            && let Some(mark) = marks.ambiguous(&number)
        {
            if column.decimal.is_none() && mark == b',' && self.rules.delimiter != b',' {
                number = marks.read(text, mark).unwrap_or(number);
            }
            if std::mem::take(&mut column.is_doubtful) {
                column.tells_marks = false;
                let (option, other) = if number.is_integer() {
                    ("--decimal", "a fraction")
                } else {
                    ("--thousands", "a whole number")
                };
                self.notes.add(NoteTopic::Ambiguous, || {
                    format!(
                        "column {0}: {1} in line {line} is ambiguous, and is read as {2}; {option} \
                         {3} reads it as {other}, and --text {0} keeps it as text",
                        shown(&column.name),
                        shown(text),
                        number.to_json(),
                        shown([mark])
                    )
                });
            }
        }

        if column.tells_marks
            && let Some(advice) = marks.guess(&number, self.rules.delimiter)
        {
            column.tells_marks = false;
            self.notes.add(NoteTopic::Marks, || {
                format!(
                    "column {0}: {1} in line {line} is read as the number {2}; --text {0} keeps it \
                     as text, and {advice}",
                    shown(&column.name),
                    shown(text),
                    escaped(number.to_json())
                )
            });
        }

        if number.is_rounded() {
            self.notes.add(NoteTopic::Rounded, || {
                format!(
                    "column '{0}': {1} in line {line} is rounded to about 16 digits, as are all \
                     such numbers; --text '{0}' keeps the digits",
                    escaped(&column.name),
                    shown(text)
                )
            });
        }
        number.write(json);
        true
    }
}

/// The digits in `ObjectId(...)`, which `mongoexport` writes into CSV.
fn without_object_id(text: &[u8]) -> &[u8] {
    let inside = text.strip_prefix(b"ObjectId(").and_then(|text| text.strip_suffix(b")"));
    inside.map_or(text, |id| {
        id.strip_prefix(b"\"").and_then(|id| id.strip_suffix(b"\"")).unwrap_or(id)
    })
}

fn write_boolean(text: &[u8], json: &mut Vec<u8>) -> bool {
    let value = asked_boolean(text);
    json.extend_from_slice(if value == Some(true) { b"true" } else { b"false" });
    value.is_some()
}

/// Writes a JSON string. The database refuses it if it is not UTF-8.
pub(crate) fn write_text(text: &[u8], json: &mut Vec<u8>) {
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
