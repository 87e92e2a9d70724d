//! Decides the type of each column of a CSV file, from all of its values. In a survey of several
//! files, the columns with the same name are one.
//!
//! A column has one type: otherwise `02134` and `12345` of one column would be a text and a number.
//! It has numbers if all values are plain numbers ([`values`](super::values)) or null words, and no
//! two of them become equal ([`collisions`](super::collisions)).
//!
//! `12.345` and `1,234` are ambiguous. Another value of the column, such as `1.5` or `1,203,417`,
//! shows the decimal mark. If none does, the other columns do. If none does, the delimiter decides:
//!
//! | delimiter | `12.345` | `1,234` |
//! |---|---|---|
//! | comma | 12.345 | 1234 |
//! | semicolon | text | 1.234 |
//! | others | 12.345 | text |
//!
//! A value such as `2,3` is as often a list, so it does not make 12345 of `12.345` in another
//! column. Between commas, a column with decimal commas stays text, and `1,234` stays text with it.

use std::collections::HashMap;

use super::amounts::Units;
use super::collisions::{Decimals, REMEMBERED_NUMBERS};
use super::notes::{NoteTopic, escaped, shown};
use super::rows::{CsvCell, CsvRow};
use super::values::{NullWords, Spelling, boolean, is_infinity, looks_missing, other_mark};
use super::{Column, CsvTable, Rules};

/// A column is text, and no longer looked at, when its words outnumber its numbers by this many.
const SETTLED_WORDS: u64 = 1_000;

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ColumnType {
    /// Each value stays as it is written.
    Text,
    /// Each value is a number.
    Number,
    /// Each value is true or false.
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

/// What is known about the values of all columns.
#[derive(Debug)]
pub(crate) struct Survey {
    columns: Vec<Evidence>,
    /// The position in `columns` of each name, and of each column of the last table.
    by_name: HashMap<String, usize>,
    of_table: Vec<usize>,
    /// The number of tables that have begun.
    tables: usize,
    /// How many more decimal numbers may be remembered.
    budget: usize,
}

/// What is known about the values of one column.
#[derive(Debug, Default)]
struct Evidence {
    /// Whether more values change nothing.
    is_settled: bool,
    /// How many values look like numbers, how many are booleans, and how many are neither.
    numbers: u64,
    booleans: u64,
    words: u64,
    /// How many of the words are infinity.
    infinities: u64,
    has_integers: bool,
    /// Whether a value that needs its decimal mark is longer than `2,3`.
    has_long_decimals: bool,
    /// The first value that keeps the column text.
    odd: Option<(Example, Odd)>,
    null_word: Option<Example>,
    /// The first value that needs a decimal point, and the first that needs a decimal comma.
    needs: [Option<Example>; 2],
    /// The first ambiguous value with a point, and the first with a comma.
    ambiguous: [Option<Example>; 2],
    decimals: Decimals,
    units: Units,
}

/// A value for a note.
#[derive(Clone, Debug)]
struct Example {
    /// The position of its table in the survey.
    table: usize,
    line: u64,
    /// Shortened and escaped.
    text: String,
}

/// Why a value keeps its column text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Odd {
    Word,
    Infinity,
    Amount,
    OtherUnit,
    Unusual,
    Code,
    Quoted,
    Collision,
    OtherMark,
    NotGivenMark,
    Ambiguous(u8),
}

impl Default for Survey {
    fn default() -> Survey {
        let (columns, by_name, of_table) = Default::default();
        Survey { columns, by_name, of_table, tables: 0, budget: REMEMBERED_NUMBERS }
    }
}

impl Survey {
    /// Begins the rows of another table, and returns its position.
    pub(super) fn begin(&mut self, columns: &[Column]) -> usize {
        self.of_table.clear();
        for column in columns {
            let at = *self.by_name.entry(column.name.clone()).or_insert(self.columns.len());
            if at == self.columns.len() {
                self.columns.push(Evidence {
                    is_settled: !matches!(column.kind, None | Some(ColumnType::Number)),
                    decimals: Decimals::of(&column.name),
                    ..Evidence::default()
                });
            }
            self.of_table.push(at);
        }
        self.tables += 1;
        self.tables - 1
    }

    pub(super) fn add(&mut self, row: &CsvRow, rules: &Rules) {
        for (at, cell) in self.of_table.iter().zip(row.cells()) {
            let evidence = &mut self.columns[*at];
            if !evidence.is_settled {
                evidence.add(cell, (self.tables - 1, row.line), rules, &mut self.budget);
            }
        }
    }

    /// Sets the type and the decimal mark of each column of a table, if it is in this survey.
    pub(crate) fn decide(&self, table: &mut CsvTable) {
        let Some(position) = table.position else { return };
        let CsvTable { columns, rules, notes, total, .. } = table;
        let showing = |mark: u8| {
            let columns = self.columns.iter();
            columns.filter(move |column| column.odd.is_none() && column.decimal() == Some(mark))
        };
        let is_shown = |mark: u8| showing(mark).next().is_some();
        // Between commas, `"1,2"` is more often a list than a number.
        let is_comma_shown = is_shown(b',') && rules.delimiter != b',';
        let of_file = match (is_shown(b'.'), is_comma_shown) {
            (true, false) => Some(b'.'),
            (false, true) => Some(b','),
            _ => None,
        };
        let usual = if is_comma_shown && rules.delimiter == b';' { b',' } else { b'.' };
        let allowed = rules.marks.decimal.or(of_file).unwrap_or(usual);

        let is_weak = of_file == Some(b',') && !showing(b',').any(|it| it.has_long_decimals);
        let undecided = match rules.delimiter {
            b',' => is_shown(b',').then_some(b','),
            b';' => Some(b'.'),
            _ => Some(b','),
        };

        for (at, column) in columns.iter_mut().enumerate() {
            let evidence = &self.columns[self.by_name[&column.name]];
            let of_others = of_file.filter(|_| !is_weak || !evidence.has_ambiguous(b'.'));
            column.decimal = evidence.decimal().or(of_others);
            column.is_doubtful = evidence.is_doubtful(of_others, rules.delimiter);
            if column.kind.is_some() {
                continue;
            }

            column.has_values = evidence.numbers + evidence.booleans + evidence.words > 0;
            let odd = evidence.first_odd(allowed, undecided.filter(|_| column.decimal.is_none()));
            column.kind = Some(match (evidence.numbers, evidence.booleans, evidence.words) {
                (0, 1.., 0) => ColumnType::Boolean,
                (1.., _, _) if odd.is_none() => ColumnType::Number,
                _ => ColumnType::Text,
            });
            if let Some((example, odd)) = odd {
                let is_row_name = at == 0 && rules.has_row_names && odd == Odd::Quoted;
                if example.table == position && evidence.is_mostly_numbers() && !is_row_name {
                    let note = || evidence.stays_text(&column.name, example, odd, rules);
                    notes.add(NoteTopic::StaysText, note);
                }
            } else if evidence.decimals.is_unsure() {
                notes.add(NoteTopic::Ambiguous, || {
                    format!(
                        "column {0} is read as numbers, but has too many to compare them all, so \
                         values that differ may become equal; --text {0} keeps them",
                        shown(&column.name)
                    )
                });
            }
        }
        if let Some(note) = total.take() {
            notes.add_single(note);
        }
    }
}

impl Evidence {
    fn add(
        &mut self,
        cell: CsvCell<'_>,
        (table, line): (usize, u64),
        rules: &Rules,
        budget: &mut usize,
    ) {
        let text = cell.text.trim_ascii();
        let example = || Example { table, line, text: escaped(text) };
        if text.is_empty() {
            return;
        }
        if rules.null_words.has(text) {
            self.null_word.get_or_insert_with(example);
            return;
        }

        // Quotes say "text", unless the value needs them or the file has them everywhere.
        let is_quoted = cell.is_quoted && !rules.is_all_quoted && !text.contains(&rules.delimiter);
        if !is_quoted && boolean(text).is_some() {
            self.booleans += 1;
            self.odd.get_or_insert_with(|| (example(), Odd::Word));
            return;
        }

        let odd = match rules.marks.read(text, b'.') {
            Some(number) if number.spelling == Spelling::Code => Some(Odd::Code),
            Some(mut number) => {
                if let Some(mark) = rules.marks.ambiguous(&number) {
                    self.ambiguous[slot(mark)].get_or_insert_with(example);
                    number = rules.marks.read(text, mark).unwrap_or(number);
                } else if let Some(mark) = number.decimal {
                    self.needs[slot(mark)].get_or_insert_with(example);
                    self.has_long_decimals |= text.len() > "2,3".len();
                }
                self.has_integers |= number.is_integer();

                if number.spelling == Spelling::Unusual {
                    Some(Odd::Unusual)
                } else if is_quoted {
                    Some(Odd::Quoted)
                } else if rules.marks.reads_amounts && !self.units.accept(&number) {
                    Some(Odd::OtherUnit)
                } else {
                    let collides = self.odd.is_none() && self.decimals.collides(&number, budget);
                    collides.then_some(Odd::Collision)
                }
            }
            None if is_infinity(text) => Some(Odd::Infinity),
            None if rules.marks.has_others(text) => Some(Odd::NotGivenMark),
            None if rules.marks.is_amount(text) => Some(Odd::Amount),
            None => Some(Odd::Word),
        };

        self.infinities += u64::from(odd == Some(Odd::Infinity));
        match odd {
            Some(Odd::Word | Odd::Infinity | Odd::Code) => self.words += 1,
            _ => self.numbers += 1,
        }
        if let Some(odd) = odd {
            self.odd.get_or_insert_with(|| (example(), odd));
            self.is_settled = self.words > self.numbers + SETTLED_WORDS;
        }
    }

    fn is_mostly_numbers(&self) -> bool {
        self.numbers > 0 && self.numbers + self.infinities >= self.words + self.booleans
    }

    fn has_ambiguous(&self, mark: u8) -> bool {
        self.ambiguous[slot(mark)].is_some()
    }

    /// The decimal mark that the values of the column show.
    fn decimal(&self) -> Option<u8> {
        match self.needs {
            [Some(_), None] => Some(b'.'),
            [None, Some(_)] => Some(b','),
            _ => None,
        }
    }

    /// Whether the reading of an ambiguous value is a guess that the user should know.
    fn is_doubtful(&self, of_file: Option<u8>, delimiter: u8) -> bool {
        // `12.345` is suspicious beside a value such as `987`.
        match (self.decimal(), of_file) {
            (Some(_), _) => false,
            (None, Some(decimal)) => self.has_ambiguous(other_mark(decimal)) || self.has_integers,
            (None, None) => self.has_ambiguous(b',') || delimiter != b',' || self.has_integers,
        }
    }

    /// The value that keeps the column text. `allowed` is the decimal mark that values may need,
    /// and `undecided` the mark that is not guessed in ambiguous values.
    fn first_odd(&self, allowed: u8, undecided: Option<u8>) -> Option<(&Example, Odd)> {
        if let Some((example, odd)) = &self.odd {
            return Some((example, *odd));
        }
        if let Some(example) = &self.needs[slot(other_mark(allowed))] {
            return Some((example, Odd::OtherMark));
        }
        let mark = undecided?;
        self.ambiguous[slot(mark)].as_ref().map(|example| (example, Odd::Ambiguous(mark)))
    }

    fn stays_text(&self, name: &str, example: &Example, odd: Odd, rules: &Rules) -> String {
        let Example { line, text, .. } = example;
        let name = escaped(name);
        let as_number = |why: &str| format!("{why}; --types '{name}=number' reads numbers");
        let as_text = |why: &str| format!("{why}; --text '{name}' confirms that it is text");
        let why = match odd {
            Odd::Word if text.trim_start_matches('\u{feff}') == name => {
                "repeats the header; remove that line from the file".to_owned()
            }
            Odd::Word if looks_missing(text) => {
                // The option replaces the null words, so the advice repeats those in use.
                let others = match (&rules.null_words, &self.null_word) {
                    (NullWords::Given(words), _) if !words.is_empty() => {
                        escaped(words.join(",")) + ","
                    }
                    (_, Some(word)) => format!("{},", word.text),
                    (_, None) => String::new(),
                };
                format!("is not a number; --null '{others}{text}' reads it as null")
            }
            Odd::Word => as_text("is not a number"),
            Odd::Infinity => as_text("is infinite, and a document has only finite numbers"),
            Odd::NotGivenMark => as_text("has other marks than --decimal or --thousands allows"),
            Odd::Amount => as_text("has a unit or a sign; --amounts reads it as a number"),
            Odd::OtherUnit => as_number("has another unit than an earlier value"),
            Odd::Unusual => as_number("is an unusual way to write a number"),
            Odd::Code => as_number("would change as a number"),
            Odd::Quoted => as_number("is in quotes"),
            Odd::Collision => as_number("would become equal to an earlier, different value"),
            Odd::OtherMark => as_number("has another decimal mark than is expected in this file"),
            Odd::Ambiguous(mark) => format!(
                "is ambiguous; --thousands '{0}' reads it as a whole number, --decimal '{0}' as a \
                 fraction",
                char::from(mark)
            ),
        };
        format!("column '{name}' stays text: '{text}' in line {line} {why}")
    }
}

/// The position of a point or a comma in the pairs of [`Evidence`].
fn slot(mark: u8) -> usize {
    usize::from(mark == b',')
}
