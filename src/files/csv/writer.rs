//! Writes documents as CSV, with commas or tabs between the values.
//!
//! Values that are written here are equal when they are read again, except for
//! [`Style::Spreadsheet`]. The header of [`csv`](super) has the rules.

use std::io::{self, Write};

use serde::de::IgnoredAny;
use serde_json::Value;

/// How values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Each value says what it is. No string is the text of an array or an object.
    Plain,
    /// The same, and strings that could be read as JSON are written as JSON strings.
    JsonStrings,
    /// For spreadsheets: null is an empty cell, and no string can be a formula.
    Spreadsheet,
}

/// Writes one record.
pub fn write_record<'a>(
    out: &mut (dyn Write + Send),
    cells: impl Iterator<Item = Option<&'a Value>>,
) -> io::Result<()> {
    Style::Plain.write_record(out, ',', cells)
}

/// Writes the record that names the fields.
pub fn write_names(out: &mut (dyn Write + Send), names: &[String]) -> io::Result<()> {
    Style::Plain.write_names(out, ',', names)
}

impl Style {
    /// Writes one record.
    pub(crate) fn write_record<'a>(
        self,
        out: &mut (dyn Write + Send),
        delimiter: char,
        cells: impl Iterator<Item = Option<&'a Value>>,
    ) -> io::Result<()> {
        for (position, value) in cells.enumerate() {
            if position > 0 {
                write!(out, "{delimiter}")?;
            }
            if let Some(value) = value {
                out.write_all(self.cell(value, delimiter).as_bytes())?;
            }
        }
        writeln!(out)
    }

    /// Writes the record that names the fields.
    pub(crate) fn write_names(
        self,
        out: &mut (dyn Write + Send),
        delimiter: char,
        names: &[String],
    ) -> io::Result<()> {
        // Programs for spreadsheets read UTF-8 only after this mark.
        let mark = if self == Style::Spreadsheet { "\u{feff}" } else { "" };
        let mut names: Vec<String> = names.iter().map(|name| self.name(name, delimiter)).collect();
        if self == Style::JsonStrings
            && let Some(first) = names.first_mut()
        {
            *first = quote("_id");
        }
        writeln!(out, "{mark}{}", names.join(&delimiter.to_string()))
    }

    fn name(self, name: &str, delimiter: char) -> String {
        if self == Style::Spreadsheet {
            spreadsheet_text(name, delimiter)
        } else {
            text_cell(name, delimiter)
        }
    }

    fn cell(self, value: &Value, delimiter: char) -> String {
        match (self, value) {
            (Style::Spreadsheet, Value::Null) => String::new(),
            (Style::Spreadsheet, Value::String(text)) => spreadsheet_text(text, delimiter),
            (Style::JsonStrings, Value::String(text)) if could_be_json(text) => {
                quote(&value.to_string())
            }
            (_, Value::String(text)) => text_cell(text, delimiter),
            (_, Value::Array(_) | Value::Object(_)) => quote(&value.to_string()),
            (_, Value::Null | Value::Bool(_) | Value::Number(_)) => value.to_string(),
        }
    }
}

/// Whether a string is the text of an array or an object, so that [`Style::Plain`] cannot write it.
pub(crate) fn is_json_text(text: &str) -> bool {
    text.starts_with(['[', '{']) && is_json(text.as_bytes())
}

/// Whether a string in quotes would be read as JSON in a file with JSON strings.
fn could_be_json(text: &str) -> bool {
    text.starts_with(['[', '{', '"']) && is_json(text.as_bytes())
}

pub(super) fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}

/// Whether unquoted `text` is a number, a boolean or null.
pub(super) fn is_bare_json(text: &str) -> bool {
    matches!(text, "true" | "false" | "null") || is_number(text)
}

/// Whether `text` has the form of a JSON number. Its range is not checked.
pub(super) fn is_number(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (unsigned, None),
    };
    let (integer, fraction) = match mantissa.split_once('.') {
        Some((integer, fraction)) => (integer, Some(fraction)),
        None => (mantissa, None),
    };
    let exponent = exponent.map(|exponent| exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
    digits(integer)
        && (integer == "0" || !integer.starts_with('0'))
        && fraction.is_none_or(digits)
        && exponent.is_none_or(digits)
}

/// A string as a cell. It gets quotes if it would be read as something else without them.
fn text_cell(text: &str, delimiter: char) -> String {
    let plain = !text.is_empty()
        && !has_to_be_quoted(text, delimiter)
        && !is_bare_json(text)
        // Readers drop a byte order mark at the start of a file.
        && !text.starts_with('\u{feff}');
    if plain { text.to_owned() } else { quote(text) }
}

fn has_to_be_quoted(text: &str, delimiter: char) -> bool {
    text.contains([delimiter, '"', '\n', '\r'])
}

/// A string for a spreadsheet. An apostrophe in front keeps a formula as text.
fn spreadsheet_text(text: &str, delimiter: char) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    let text = if is_formula { format!("'{text}") } else { text.to_owned() };
    if has_to_be_quoted(&text, delimiter) { quote(&text) } else { text }
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    //! Proves the form of numbers, and what spreadsheets get.

    use serde_json::json;

    use super::{Style, is_number};

    #[test]
    fn numbers_are_written_as_json_writes_them() {
        for text in ["0", "-1", "10", "1.50", "-0.5e3", "1E+9", "1e400", "18446744073709551616"] {
            assert!(is_number(text), "{text}");
        }
        for text in ["", "-", "01", "1.", ".5", "+1", "1e", "0x1", "1 ", "NaN", "1_000", "1.2.3"] {
            assert!(!is_number(text), "{text}");
        }
    }

    #[test]
    fn spreadsheets_get_no_formulas() {
        let mut out = Vec::new();
        Style::Spreadsheet
            .write_names(&mut out, ',', &["_id".into(), "-x".into()])
            .expect("memory");
        let row = [json!("=1+1"), json!(null), json!(-5), json!("@a,b"), json!("é"), json!("007")];
        Style::Spreadsheet.write_record(&mut out, ',', row.iter().map(Some)).expect("memory");
        let text = String::from_utf8(out).expect("text");
        assert_eq!(text, "\u{feff}_id,'-x\n'=1+1,,-5,\"'@a,b\",é,007\n");
    }
}
