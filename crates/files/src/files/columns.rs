//! Finds the columns for a table or a CSV file of documents.
//!
//! Documents may have different fields, so there is a column for each field of any document. `_id`
//! comes first, then the fields in the order in which they first appear, then the other metadata.

use std::collections::HashSet;
use std::io::{self, Write};

use crate::Limits;
use crate::internal::codec::EncodedDocument;
use serde_json::{Map, Value};

use super::csv::{CsvWriter, Formula, Style};

/// Limits that every stored document is within, also one that is over the limits for writes.
const STORED: Limits = Limits { document_bytes: usize::MAX, nesting: 256 };

/// The fields of a document, in their order.
pub type Fields = Map<String, Value>;

/// Parses a document. Any other JSON value becomes a row with one column, `value`.
pub fn fields(document: &str) -> Fields {
    match parse(document) {
        Value::Object(fields) => fields,
        value => Fields::from_iter([("value".to_owned(), value)]),
    }
}

/// Parses JSON that the database has written. A value that is too deep even for a stored document
/// stays text.
pub fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|_| {
        // `serde_json` reads 127 levels, but release 0.1.1 has stored up to 129.
        let document = EncodedDocument::from_json(json.as_bytes(), &STORED);
        document.and_then(|document| document.deserialize()).unwrap_or_else(|_| json.into())
    })
}

/// Writes rows that are in memory as CSV. Returns the first cell that would be a formula.
pub fn write_csv(
    out: &mut (dyn Write + Send),
    names: Vec<String>,
    rows: &[Fields],
    for_spreadsheets: bool,
) -> io::Result<Option<Formula>> {
    let style = if for_spreadsheets { Style::Spreadsheet } else { Style::Plain };
    let mut csv = CsvWriter::new(names, ',', style);
    csv.write_names(out)?;
    rows.iter().try_for_each(|row| csv.write_record(out, row))?;
    Ok(csv.formula)
}

/// The names of the columns for some documents.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    known: HashSet<String>,
}

impl Columns {
    /// Adds the fields of one more document.
    pub fn add(&mut self, fields: &Fields) {
        for name in fields.keys() {
            if !self.known.contains(name) {
                self.known.insert(name.clone());
                self.names.push(name.clone());
            }
        }
    }

    /// The columns in the order in which they are shown.
    pub fn in_order(mut self) -> Vec<String> {
        self.names.sort_by_key(|name| match name.as_str() {
            "_id" => 0,
            "_version" | "_created_at" | "_updated_at" => 2,
            _ => 1,
        });
        self.names
    }
}

#[cfg(test)]
mod tests {
    //! Proves the order of columns, and that the deepest stored document has columns too.

    use super::{Columns, fields};

    #[test]
    fn a_document_of_129_levels_has_its_fields() {
        let arrays = format!("{}{}", "[".repeat(128), "]".repeat(128));
        let fields = fields(&format!(r#"{{"_id": "a", "deep": {arrays}}}"#));
        assert_eq!(fields["_id"], "a");
        assert_eq!(fields["deep"].to_string(), arrays);
    }

    #[test]
    fn the_id_is_first_and_other_metadata_is_last() {
        let mut columns = Columns::default();
        columns.add(&fields(r#"{"_id": "a", "x": 1, "_version": 1}"#));
        columns.add(&fields(r#"{"_id": "b", "y": 1, "x": 2, "_version": 1}"#));
        assert_eq!(columns.in_order(), ["_id", "x", "y", "_version"]);
        assert_eq!(fields("[1]"), fields(r#"{"value": [1]}"#));
    }
}
