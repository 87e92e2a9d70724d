//! What the user says about a CSV file. Each option overrules one guess of the reader.

use super::notes::shown;
use super::range::CellRange;
use super::types::ColumnType;

/// The most rows of a header.
const MAX_HEADER_ROWS: u64 = 10;

/// What the user says about a CSV file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CsvOptions {
    /// Types of columns that are not detected. `*` is every column that is not named.
    pub types: Vec<(String, ColumnType)>,
    /// Whether the file is said to be TSV.
    pub(crate) has_tabs: bool,
    /// Whether the columns of `types` may be in other files of the import.
    pub(crate) may_lack_columns: bool,
    /// The character between values.
    pub delimiter: Option<char>,
    /// The character around values.
    pub quote: Mark,
    /// The line that names the columns.
    pub header: Header,
    /// The number of rows of the header, from 1 to 10. Their names are joined with spaces. By
    /// default it has one, and a second row that looks like a part of it gets a note.
    pub header_rows: Option<u64>,
    /// The number of rows at the end that are left out. Empty rows do not count.
    pub skip_footer: u64,
    /// The cells that are read, header included, such as `B3:F20` or `B3:F`.
    pub range: Option<String>,
    /// Read `$5` and `5 kg` as 5, `37%` as 0.37, and `(5)` as -5, if a column has one unit.
    pub amounts: bool,
    /// The decimal mark: a point or a comma.
    pub decimal: Option<char>,
    /// The character between groups of digits.
    pub thousands: Mark,
    /// The values that stand for null in every column, instead of the usual ones.
    pub null_words: Option<Vec<String>>,
}

/// A character with a special meaning in a CSV file, which a file may also lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// The content of the file decides.
    #[default]
    Detected,
    /// No character has this meaning.
    None,
    /// This character has it.
    Char(char),
}

/// Which line of a table names its columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Header {
    /// The content of the file decides.
    #[default]
    Detected,
    /// No line does. The columns are named `column_1`, `column_2` and so on.
    None,
    /// This line does, counted from 1. The lines above it are left out.
    Line(u64),
}

impl CsvOptions {
    /// Checks that the options are valid and do not contradict each other.
    ///
    /// # Errors
    ///
    /// A text that names the options and the cause.
    pub(crate) fn check(&self) -> Result<(), String> {
        let show = |c: char| shown(c.to_string());
        let quote = match self.quote {
            Mark::Detected => Some('"'),
            Mark::None => None,
            Mark::Char(quote) => Some(quote),
        };
        if let Some(c) = self.delimiter
            && (!c.is_ascii() || c.is_ascii_alphanumeric() || matches!(c, '\n' | '\r'))
        {
            return Err(format!(
                "'--delimiter' is an ASCII character other than a letter, a digit or a line end, \
                 not {}",
                show(c)
            ));
        }
        if let Some(c) = quote.filter(|c| !c.is_ascii_punctuation()) {
            return Err(format!("'--quote' is ASCII punctuation or none, not {}", show(c)));
        }
        if let Some(c) = quote.filter(|c| self.delimiter == Some(*c)) {
            return Err(format!(
                "{} cannot be both the delimiter and the quote; change '--delimiter' or '--quote'",
                show(c)
            ));
        }
        if self.header == Header::Line(0) {
            return Err("'--header-line' counts from 1; without a header, use '--no-header'".into());
        }
        if self.header_rows.is_some_and(|rows| !(1..=MAX_HEADER_ROWS).contains(&rows)) {
            return Err(format!("'--header-rows' is a number from 1 to {MAX_HEADER_ROWS}"));
        }
        if self.header_rows.is_some() && self.header == Header::None {
            return Err("'--header-rows' cannot be combined with '--no-header'".into());
        }
        let range = self.range.as_deref().map(CellRange::parse).transpose()?;
        if let (Some(range), Header::Line(line)) = (range, self.header)
            && !range.lines.contains(&line)
        {
            return Err(format!("'--header-line' names line {line}, which is not in '--range'"));
        }

        if let Some(c) = self.decimal.filter(|c| !matches!(c, '.' | ',')) {
            return Err(format!("'--decimal' is a point or a comma, not {}", show(c)));
        }
        if let Mark::Char(c) = self.thousands {
            if !matches!(c, '.' | ',' | '\'' | '_' | ' ') {
                return Err(format!(
                    "'--thousands' is a point, a comma, an apostrophe, _, a space or none, not {}",
                    show(c)
                ));
            }
            if self.decimal == Some(c) {
                return Err(format!("'--decimal' and '--thousands' cannot both be {}", show(c)));
            }
        }

        for (at, (name, kind)) in self.types.iter().enumerate() {
            if self.types[..at].iter().any(|(other, earlier)| other == name && earlier != kind) {
                return Err(format!("'--text' and '--types' give {} two types", shown(name)));
            }
        }
        Ok(())
    }

    /// Whether the user says which type this column has.
    pub(crate) fn gives_type(&self, column: &str) -> bool {
        self.types.iter().any(|(name, _)| name == column || name == "*")
    }

    /// The cells that are read, by options that are checked.
    pub(crate) fn cells(&self) -> CellRange {
        self.range.as_deref().and_then(|range| CellRange::parse(range).ok()).unwrap_or_default()
    }

    /// Whether the user says how to read values, so that the rules of an export do not apply.
    pub(super) fn changes_values(&self) -> bool {
        !self.types.is_empty()
            || !matches!(self.quote, Mark::Detected | Mark::Char('"'))
            || self.decimal.is_some()
            || self.thousands != Mark::Detected
            || self.null_words.is_some()
            || self.amounts
    }
}
