//! Decides the type of each column of a CSV file.
//!
//! A column has one type, which all of its values need: otherwise `02134` and `12345` of one column
//! would be a text and a number. A column has numbers if each value is written again as it was
//! read. So `02134`, `1.10`, `123e4` and numbers with too many digits stay text.
//!
//! | value | can be |
//! |---|---|
//! | `12`, `-7` | a number |
//! | `12.5`, `1.5e-07` | a number with a decimal point |
//! | `12,5` | a number with a decimal comma, if commas do not separate the values |
//! | `true`, `False`, `TRUE` | a boolean |
//! | `NULL`, `\N`, `NA`, `N/A`, `#N/A`, `NaN` | nothing, in a column of numbers or booleans |
//! | `"12"` | text |
//!
//! A file has either decimal points or decimal commas. With a tab or `|` between the values,
//! `1,234` can be a thousand too, so another value such as `1,5` must show that it is a comma.

use super::rows::Cell;

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    Text,
    Number,
    Boolean,
    /// Each value is JSON, such as `[1, 2]`.
    Json,
}

impl ColumnType {
    /// The type with this name on the command line.
    pub fn named(name: &str) -> Option<ColumnType> {
        match name {
            "text" => Some(ColumnType::Text),
            "number" => Some(ColumnType::Number),
            "boolean" => Some(ColumnType::Boolean),
            "json" => Some(ColumnType::Json),
            _ => None,
        }
    }
}

// The kinds of values that a column has.
const WHOLE: u8 = 1;
const POINT: u8 = 2;
const COMMA: u8 = 4;
/// A comma with three digits after it, which may stand for a thousand.
const THOUSAND: u8 = 8;
const BOOLEAN: u8 = 16;
const TEXT: u8 = 32;

/// What is known about the values of all columns.
#[derive(Debug, Default)]
pub(super) struct Kinds(Vec<u8>);

impl Kinds {
    pub(super) fn new(columns: usize) -> Kinds {
        Kinds(vec![0; columns])
    }

    /// Adds the value of a column.
    pub(super) fn add(&mut self, column: usize, cell: Cell<'_>) {
        if let Some(kinds) = self.0.get_mut(column)
            && *kinds & TEXT == 0
        {
            *kinds |= kind(cell);
        }
    }

    /// The types of all columns.
    pub(super) fn types(&self, separator: u8) -> Vec<ColumnType> {
        let may_have_commas = separator != b',';
        let proof = if separator == b';' { COMMA | THOUSAND } else { COMMA };
        let has_commas = may_have_commas
            && self
                .0
                .iter()
                .any(|kinds| kinds & proof != 0 && kinds & !(WHOLE | COMMA | THOUSAND) == 0);
        let number = if has_commas { WHOLE | COMMA | THOUSAND } else { WHOLE | POINT };

        let decide = |kinds: &u8| match *kinds {
            0 => ColumnType::Text,
            BOOLEAN => ColumnType::Boolean,
            kinds if kinds & !number == 0 => ColumnType::Number,
            _ => ColumnType::Text,
        };
        self.0.iter().map(decide).collect()
    }
}

/// The kind of one value; 0 if it says nothing about its column.
fn kind(cell: Cell<'_>) -> u8 {
    let text = cell.trimmed();
    if text.is_empty() || (!cell.is_quoted && (text == b"null" || is_no_value(text))) {
        return 0;
    }
    if cell.is_quoted {
        return TEXT;
    }
    if text.eq_ignore_ascii_case(b"true") || text.eq_ignore_ascii_case(b"false") {
        return BOOLEAN;
    }
    number_kind(text)
}

/// Whether programs write this text for a number that they do not have.
pub(super) fn is_no_value(text: &[u8]) -> bool {
    matches!(text, b"NULL" | b"\\N" | b"NA" | b"N/A" | b"#N/A" | b"NaN" | b"nan")
}

fn number_kind(text: &[u8]) -> u8 {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (whole, rest) = unsigned.split_at(digits);
    if digits == 0 || (digits > 1 && whole[0] == b'0') {
        return TEXT;
    }

    let Some((mark, fraction)) = rest.split_first() else {
        let is_kept = match std::str::from_utf8(text) {
            _ if text == b"-0" => false,
            Ok(text) => text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok(),
            Err(_) => false,
        };
        return if is_kept { WHOLE } else { TEXT };
    };
    let is_fraction = !fraction.is_empty() && fraction.iter().all(u8::is_ascii_digit);
    match mark {
        b'.' if is_fraction && is_kept(text, digits, fraction) => POINT,
        b'.' if is_scientific(fraction) && is_finite(text) => POINT,
        b',' if is_fraction && is_kept(text, digits, fraction) => {
            if fraction.len() == 3 && whole != b"0" { THOUSAND } else { COMMA }
        }
        _ => TEXT,
    }
}

/// Whether a number with this fraction is written again with the same digits.
fn is_kept(text: &[u8], digits: usize, fraction: &[u8]) -> bool {
    if fraction.len() > 1 && fraction.ends_with(b"0") {
        return false;
    }
    // A double keeps 15 digits. With more it depends on the number.
    if digits + fraction.len() <= 15 {
        return true;
    }
    let text = String::from_utf8_lossy(text).replace(',', ".");
    text.parse::<f64>().is_ok_and(|number| format!("{number:?}") == text)
}

/// Whether this is the rest of a number such as `1.5e-07`, which only programs write.
fn is_scientific(fraction: &[u8]) -> bool {
    let Some(at) = fraction.iter().position(|byte| matches!(byte, b'e' | b'E')) else {
        return false;
    };
    let is_digits = |text: &[u8]| !text.is_empty() && text.iter().all(u8::is_ascii_digit);
    let exponent = &fraction[at + 1..];
    let power = exponent.strip_prefix(b"+").or_else(|| exponent.strip_prefix(b"-"));
    is_digits(&fraction[..at]) && power.is_some_and(is_digits)
}

/// Whether a number fits into a double.
fn is_finite(text: &[u8]) -> bool {
    String::from_utf8_lossy(text).parse::<f64>().is_ok_and(f64::is_finite)
}

#[cfg(test)]
mod tests {
    //! Proves which columns have numbers and booleans.

    use super::{ColumnType, Kinds};
    use crate::files::csv::rows::Cell;

    /// The type of a column with these values. A value in `<>` has quotes.
    fn column(values: &[&str], separator: u8) -> ColumnType {
        let mut kinds = Kinds::new(1);
        for value in values {
            let inside = value.strip_prefix('<').and_then(|value| value.strip_suffix('>'));
            let text = inside.unwrap_or(value).as_bytes();
            kinds.add(0, Cell { text, is_quoted: inside.is_some() });
        }
        kinds.types(separator)[0]
    }

    #[test]
    fn a_column_has_numbers_if_each_one_is_written_again_as_it_was() {
        for values in [
            &["12", "-7", "0", "18446744073709551615", "-9223372036854775808"][..],
            &["12.5", "7", "0.1", "-3.0", "3.141592653589793"],
            &["1.5e-07", "2.50E+03", "1"],
            &["", "12", "null", "NA", " 5 ", "<>"],
        ] {
            assert_eq!(column(values, b','), ColumnType::Number, "{values:?}");
        }
        for value in [
            "02134",
            "00",
            "-0",
            "1.10",
            "1.",
            ".5",
            "+5",
            "123e4",
            "5E2",
            "1e20",
            "1e400",
            "1.5e400",
            "12345678901234567890123",
            "0.12345678901234567890",
            "0x10",
            "1 000",
            "1_000",
            "12%",
            "12,5",
            "<12>",
            "x",
            "1.2.3",
            "2024-01-01",
            "٣",
        ] {
            assert_eq!(column(&["12", value, "7"], b','), ColumnType::Text, "{value}");
        }
        assert_eq!(column(&["", "null"], b','), ColumnType::Text);
    }

    #[test]
    fn a_decimal_comma_needs_another_separator() {
        for (values, separator, expected) in [
            (&["12,5", "7,25", "3"][..], b';', ColumnType::Number),
            (&["1,234"], b';', ColumnType::Number),
            (&["1,234"], b'\t', ColumnType::Text),
            (&["1,234", "1,5"], b'\t', ColumnType::Number),
            (&["12.5", "3"], b';', ColumnType::Number),
            (&["12.5", "12,5"], b';', ColumnType::Text),
            (&["1.234,5"], b';', ColumnType::Text),
            (&["12,50"], b';', ColumnType::Text),
        ] {
            assert_eq!(column(values, separator), expected, "{values:?}");
        }
        // In a file with decimal commas a point stands for a thousand.
        let mut kinds = Kinds::new(2);
        for (column, text) in [(0, "12,5"), (1, "1.234")] {
            kinds.add(column, Cell { text: text.as_bytes(), is_quoted: false });
        }
        assert_eq!(kinds.types(b';'), [ColumnType::Number, ColumnType::Text]);
    }

    #[test]
    fn a_column_has_booleans_if_all_values_are() {
        assert_eq!(column(&["true", "False", "TRUE", "", "NULL"], b','), ColumnType::Boolean);
        for values in [["true", "maybe"], ["true", "1"], ["true", "<false>"]] {
            assert_eq!(column(&values, b','), ColumnType::Text, "{values:?}");
        }
    }
}
