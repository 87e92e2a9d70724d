//! Writes documents as CSV, with commas or tabs between the values.
//!
//! Values that are written here are equal when they are read again, except for
//! [`Style::Spreadsheet`]. The header of [`csv`](super) has the rules.

use std::fmt;
use std::io::{self, Write};

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::files::columns::Fields;

/// The first characters of a text that may be a formula in a spreadsheet.
const FORMULA_SIGNS: [char; 4] = ['=', '+', '-', '@'];
/// How many characters of a formula and of its column are reported.
const REPORTED_CHARACTERS: usize = 40;

/// How values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// Each value says what it is. No string is the text of an array or an object.
    Plain,
    /// The same, and strings that could be read as JSON are written as JSON strings.
    JsonStrings,
    /// For spreadsheets: null is an empty cell, and no string can be a formula.
    Spreadsheet,
}

/// A cell that a spreadsheet would run as a formula. Its text says so, and names the option that
/// prevents it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Formula {
    /// The name of its column, cut after 40 characters.
    pub column: String,
    /// Its text, cut after 40 characters; `None` if the name of the column is the formula.
    pub value: Option<String>,
}

impl fmt::Display for Formula {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "'{value}' in the column '{}'", self.column)?,
            None => write!(f, "the name of the column '{}'", self.column)?,
        }
        f.write_str(" would be a formula in a spreadsheet; --for-spreadsheets keeps it text")
    }
}

/// Writes the rows of one file.
pub(crate) struct CsvWriter {
    names: Vec<String>,
    delimiter: char,
    pub(crate) style: Style,
    /// The first formula that was written.
    pub(crate) formula: Option<Formula>,
}

impl CsvWriter {
    pub(crate) fn new(names: Vec<String>, delimiter: char, style: Style) -> CsvWriter {
        CsvWriter { names, delimiter, style, formula: None }
    }

    /// Writes the record that names the fields.
    pub(crate) fn write_names(&mut self, out: &mut (dyn Write + Send)) -> io::Result<()> {
        let CsvWriter { ref names, delimiter, style, .. } = *self;
        if style != Style::Spreadsheet {
            let name = names.iter().find(|name| is_formula(name));
            self.formula = name.map(|name| Formula { column: cut(name), value: None });
        }

        // Programs for spreadsheets read UTF-8 only after this mark.
        let mark = if style == Style::Spreadsheet { "\u{feff}" } else { "" };
        let mut names: Vec<String> = names.iter().map(|name| style.name(name, delimiter)).collect();
        if style == Style::JsonStrings
            && let Some(first) = names.first_mut()
        {
            *first = quote("_id");
        }
        writeln!(out, "{mark}{}", names.join(&delimiter.to_string()))
    }

    /// Writes one record, without the fields that have no column.
    pub(crate) fn write_record(
        &mut self,
        out: &mut (dyn Write + Send),
        fields: &Fields,
    ) -> io::Result<()> {
        for (position, name) in self.names.iter().enumerate() {
            if position > 0 {
                write!(out, "{}", self.delimiter)?;
            }
            let Some(value) = fields.get(name) else { continue };
            if self.formula.is_none()
                && self.style != Style::Spreadsheet
                && let Some(text) = value.as_str().filter(|text| is_formula(text))
            {
                self.formula = Some(Formula { column: cut(name), value: Some(cut(text)) });
            }
            out.write_all(self.style.cell(value, self.delimiter).as_bytes())?;
        }
        writeln!(out)
    }

    /// The first field that has no column.
    pub(crate) fn field_without_column<'a>(&self, fields: &'a Fields) -> Option<&'a String> {
        let with_column = self.names.iter().filter(|name| fields.contains_key(*name)).count();
        if with_column == fields.len() {
            return None;
        }
        fields.keys().find(|name| !self.names.contains(name))
    }
}

impl Style {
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

pub(crate) fn is_json(text: &[u8]) -> bool {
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
    let may_be_formula = text.starts_with(FORMULA_SIGNS) || text.starts_with(['\t', '\r']);
    let text = if may_be_formula { format!("'{text}") } else { text.to_owned() };
    if has_to_be_quoted(&text, delimiter) { quote(&text) } else { text }
}

/// Whether a spreadsheet would run a text. A sign alone and a number with a sign are no formulas.
fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches(['\t', '\r']);
    let Some(rest) = text.strip_prefix(FORMULA_SIGNS) else { return false };
    let has_only_digits = rest.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b','));
    let is_signed_number = text.starts_with(['+', '-']) && (has_only_digits || is_number(rest));
    !rest.is_empty() && !is_signed_number
}

/// The beginning of a text, on one line.
fn cut(text: &str) -> String {
    let more = text.chars().nth(REPORTED_CHARACTERS).map(|_| '\u{2026}');
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().take(REPORTED_CHARACTERS).map(plain).chain(more).collect()
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    //! Proves the form of numbers, and what spreadsheets get.

    use serde_json::json;

    use super::{CsvWriter, Style, is_formula, is_number};
    use crate::files::columns::Fields;

    #[test]
    fn numbers_are_written_as_json_writes_them() {
        for text in ["0", "-1", "10", "1.50", "-0.5e3", "1E+9", "1e400", "18446744073709551616"] {
            assert!(is_number(text), "{text}");
        }
        for text in ["", "-", "01", "1.", ".5", "+1", "1e", "0x1", "1 ", "NaN", "1_000", "1.2.3"] {
            assert!(!is_number(text), "{text}");
        }
    }

    /// The text of a file with one row, and what is said about its first formula.
    fn written(style: Style, row: &serde_json::Value) -> (String, Option<String>) {
        let row: &Fields = row.as_object().expect("an object");
        let mut csv = CsvWriter::new(row.keys().cloned().collect(), ',', style);
        let mut out = Vec::new();
        csv.write_names(&mut out).and_then(|()| csv.write_record(&mut out, row)).expect("memory");
        (String::from_utf8(out).expect("text"), csv.formula.map(|formula| formula.to_string()))
    }

    #[test]
    fn spreadsheets_get_no_formulas() {
        let row = json!({"a": "=1+1", "-x": null, "c": -5, "d": "@a,b", "e": "é", "f": "007"});
        let text = "\u{feff}a,'-x,c,d,e,f\n'=1+1,,-5,\"'@a,b\",é,007\n";
        assert_eq!(written(Style::Spreadsheet, &row), (text.to_owned(), None));
    }

    #[test]
    fn the_first_formula_is_reported_and_written_as_it_is() {
        let (text, said) = written(Style::Plain, &json!({"a": -5, "b": "=1+1", "c": "@x"}));
        assert_eq!(text, "a,b,c\n-5,=1+1,@x\n");
        assert!(said.expect("a formula").starts_with("'=1+1' in the column 'b' would be"));

        let (_, said) = written(Style::Plain, &json!({"a": "=1", "=b": 1}));
        assert!(said.expect("a formula").starts_with("the name of the column '=b' would be"));
        let (_, said) = written(Style::Plain, &json!({"a": "=\n".repeat(9_000)}));
        assert!(said.is_some_and(|said| said.len() < 160 && !said.contains('\n')));
    }

    #[test]
    fn numbers_with_a_sign_are_no_formulas() {
        for text in ["=1", "=A1", "+1+1", "-2+3", "-x", "@SUM(1)", "\t=1", "\r-A1", "+49 30 12"] {
            assert!(is_formula(text), "{text}");
        }
        for text in ["", "-", "=", "-5", "-0.50", "-1,5", "+7", "-1e-3", "a=1", "\tx", "a@b.c"] {
            assert!(!is_formula(text), "{text}");
        }
    }
}
