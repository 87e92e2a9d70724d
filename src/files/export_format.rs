//! Writes exported documents as NDJSON, as a JSON array, or as CSV with commas or tabs.
//!
//! For CSV the names of all columns must be known first, and whether a string is the text of an
//! array or an object. So all documents are read once before. If a document changes so that this is
//! not true any more while it is exported, the export fails.
//!
//! **See also:** [`import`](super::import), which reads the same forms.

use std::io::{self, Write};

use serde_json::Value;

use super::columns::{Columns, fields};
use super::csv::{Style, is_json_text};

/// The form in which documents are written.
pub enum Shape {
    /// NDJSON.
    Lines,
    /// A JSON array.
    Array,
    /// CSV with these columns and this delimiter.
    Csv(Vec<String>, char, Style),
}

/// Finds the columns and the style of a CSV file.
#[derive(Default)]
pub struct CsvSurvey {
    columns: Columns,
    has_json_text: bool,
}

impl CsvSurvey {
    /// Adds one more document.
    pub fn add(&mut self, document: &str) {
        let fields = fields(document);
        self.columns.add(&fields);
        self.has_json_text |= fields.values().any(is_json_string);
    }

    /// The shape in which all documents can be written.
    pub fn shape(self, delimiter: char, for_spreadsheets: bool) -> Shape {
        let style = match (for_spreadsheets, self.has_json_text) {
            (true, _) => Style::Spreadsheet,
            (false, true) => Style::JsonStrings,
            (false, false) => Style::Plain,
        };
        Shape::Csv(self.columns.in_order(), delimiter, style)
    }
}

/// Whether a value is a string that is the text of an array or an object.
fn is_json_string(value: &Value) -> bool {
    value.as_str().is_some_and(is_json_text)
}

/// Writes exported documents one after the other.
pub struct Sink<'a, E> {
    target: &'a mut (dyn Write + Send),
    shape: &'a Shape,
    written: u64,
    /// Makes a failure from an error of `target`.
    to_failure: &'a (dyn Fn(io::Error) -> E + Sync),
}

impl<'a, E> Sink<'a, E> {
    pub fn new(
        target: &'a mut (dyn Write + Send),
        shape: &'a Shape,
        to_failure: &'a (dyn Fn(io::Error) -> E + Sync),
    ) -> Sink<'a, E> {
        Sink { target, shape, written: 0, to_failure }
    }

    /// Writes what comes before the first document.
    pub fn begin(&mut self) -> Result<(), E> {
        self.shape.begin(self.target).map_err(self.to_failure)
    }

    /// Writes one document.
    pub fn put(&mut self, document: &str) -> Result<(), E> {
        self.shape.put(self.target, self.written, document).map_err(self.to_failure)?;
        self.written += 1;
        Ok(())
    }

    /// Writes what comes after the last document. Returns the number of documents.
    pub fn end(&mut self) -> Result<u64, E> {
        self.shape.end(self.target).map_err(self.to_failure)?;
        Ok(self.written)
    }
}

impl Shape {
    /// Writes what comes before the first document.
    fn begin(&self, target: &mut (dyn Write + Send)) -> io::Result<()> {
        match self {
            Shape::Lines => Ok(()),
            Shape::Array => target.write_all(b"["),
            Shape::Csv(names, delimiter, style) => style.write_names(target, *delimiter, names),
        }
    }

    /// Writes a document. `written` is the number of documents before it.
    fn put(&self, target: &mut (dyn Write + Send), written: u64, document: &str) -> io::Result<()> {
        match self {
            Shape::Lines => writeln!(target, "{document}"),
            Shape::Array => {
                write!(target, "{}{document}", if written > 0 { ",\n" } else { "\n" })
            }
            Shape::Csv(names, delimiter, style) => {
                let fields = fields(document);
                if let Some(new) = fields.keys().find(|name| !names.contains(name)) {
                    return Err(io::Error::other(format!(
                        "a document got the new field '{new}' while it was exported; try again"
                    )));
                }
                if *style == Style::Plain && fields.values().any(is_json_string) {
                    let reason = "a document was changed while it was exported; try again";
                    return Err(io::Error::other(reason));
                }
                style.write_record(target, *delimiter, names.iter().map(|name| fields.get(name)))
            }
        }
    }

    /// Writes what comes after the last document.
    fn end(&self, target: &mut (dyn Write + Send)) -> io::Result<()> {
        match self {
            Shape::Lines | Shape::Csv(..) => Ok(()),
            Shape::Array => target.write_all(b"\n]\n"),
        }
    }
}
