//! Reads the text of one cell as a number, a boolean or null.
//!
//! ```text
//! number = [sign] digits {thousands-mark digits} [decimal-mark digits] [exponent]
//! ```
//! The decimal mark is a point or a comma, and the other of the two can separate thousands. So
//! `12.345` and `1,234` have two readings, and the caller says which mark it prefers.

use super::amounts::Amount;
use super::options::{CsvOptions, Mark};

/// The number of decimal digits that a 64-bit float always keeps.
const EXACT_DIGITS: usize = 15;
/// The number of decimal digits that are enough to write any 64-bit float.
const FLOAT_DIGITS: usize = 17;
/// The spaces that separate thousands.
const SPACES: [&str; 4] = [" ", "\u{a0}", "\u{202f}", "\u{2009}"];

/// The values that stand for null.
#[derive(Clone, Debug)]
pub(crate) enum NullWords {
    /// What programs write for a number that they do not have.
    Usual,
    Given(Vec<String>),
}

impl NullWords {
    pub(crate) fn of(options: &CsvOptions) -> NullWords {
        options.null_words.clone().map_or(NullWords::Usual, NullWords::Given)
    }

    pub(crate) fn has(&self, text: &[u8]) -> bool {
        const USUAL: [&[u8]; 8] =
            [b"null", b"\\N", b"NA", b"N/A", b"#N/A", b"<NA>", b"NaN", b"None"];
        match self {
            NullWords::Usual if text.first().is_some_and(u8::is_ascii_digit) => false,
            NullWords::Usual => USUAL.iter().any(|word| word.eq_ignore_ascii_case(text)),
            NullWords::Given(words) => words.iter().any(|word| word.as_bytes() == text),
        }
    }
}

/// Whether a text looks like a word for a missing value, so that `--null` would lose nothing.
pub(super) fn looks_missing(text: &str) -> bool {
    const WORDS: [&str; 13] = [
        "na",
        "nan",
        "nd",
        "ka",
        "null",
        "nil",
        "none",
        "missing",
        "unknown",
        "empty",
        "nodata",
        "notavailable",
        "undefined",
    ];
    let is_filler = |c: char| "-–—.?_*/\\<>()#! ".contains(c);
    let word = text.replace(is_filler, "").to_ascii_lowercase();
    // The errors of spreadsheets are like `#DIV/0!` and `#NAME?`.
    let is_error = text.starts_with('#') && text.ends_with(['!', '?']) && !text.contains(',');
    word.is_empty() || is_error || WORDS.contains(&word.as_str())
}

/// Whether a text is infinity, as R, Python and JavaScript write it.
pub(super) fn is_infinity(text: &[u8]) -> bool {
    let word = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"infinity")
}

/// Reads `true` and `false` in any letter case.
pub(super) fn boolean(text: &[u8]) -> Option<bool> {
    let is_true = text.eq_ignore_ascii_case(b"true");
    (is_true || text.eq_ignore_ascii_case(b"false")).then_some(is_true)
}

/// Reads a value of a column for which the user asks for booleans.
pub(crate) fn asked_boolean(text: &[u8]) -> Option<bool> {
    boolean(text).or_else(|| match text.to_ascii_lowercase().as_slice() {
        b"yes" | b"1" => Some(true),
        b"no" | b"0" => Some(false),
        _ => None,
    })
}

/// What the user says about the marks in numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Marks {
    pub(super) decimal: Option<u8>,
    thousands: Mark,
    /// Whether `$5` and `37%` are numbers.
    pub(crate) reads_amounts: bool,
}

impl Marks {
    /// The user says nothing.
    pub(super) const DETECTED: Marks =
        Marks { decimal: None, thousands: Mark::Detected, reads_amounts: false };

    pub(crate) fn of(options: &CsvOptions) -> Marks {
        let decimal = match (options.decimal, options.thousands) {
            (Some(','), _) | (None, Mark::Char('.')) => Some(b','),
            (Some(_), _) | (None, Mark::Char(',')) => Some(b'.'),
            (None, _) => None,
        };
        Marks { decimal, thousands: options.thousands, reads_amounts: options.amounts }
    }

    /// Reads a number. `preferred` is the decimal mark if both are possible.
    pub(crate) fn read(self, text: &[u8], preferred: u8) -> Option<NumberParts<'_>> {
        match self.read_plain(text, preferred) {
            None if self.reads_amounts => self.read_amount(text, preferred),
            plain => plain,
        }
    }

    /// Reads a number that may have a unit, or the sign of bookkeepers.
    fn read_amount(self, text: &[u8], preferred: u8) -> Option<NumberParts<'_>> {
        let Amount { digits, unit, is_negative } = Amount::of(text)?;
        let number = self.read_plain(digits.as_bytes(), preferred)?;
        let amount = NumberParts { is_negative, unit: unit.as_bytes(), ..number };
        // A percentage is written with an exponent, so it cannot have one of its own.
        (unit != "%" || number.exponent.is_empty()).then_some(amount)
    }

    /// Reads a number with nothing around it.
    pub(crate) fn read_plain(self, text: &[u8], preferred: u8) -> Option<NumberParts<'_>> {
        if let Some(decimal) = self.decimal {
            return parse(text, decimal, self.thousands);
        }
        parse(text, preferred, self.thousands)
            .or_else(|| parse(text, other_mark(preferred), self.thousands))
    }

    /// The mark of a number such as `12.345`, if it can be a decimal or a thousands mark.
    pub(crate) fn ambiguous(self, number: &NumberParts<'_>) -> Option<u8> {
        if self.decimal.is_some() || self.thousands != Mark::Detected {
            return None;
        }
        let (decimal, whole) = (number.decimal?, number.whole);
        match (number.groups, number.fraction.len()) {
            _ if !number.exponent.is_empty() => None,
            (0, 3) if (1..=3).contains(&whole.len()) && whole[0] != b'0' => Some(decimal),
            (1, 0) => Some(other_mark(decimal)),
            _ => None,
        }
    }

    /// If a guess about its marks made this a number and not a list: what an option does about it.
    pub(super) fn guess(self, number: &NumberParts<'_>, delimiter: u8) -> Option<&'static str> {
        let has_decimal_comma = number.has_decimal_mark && number.decimal == Some(b',');
        if number.groups > 0 && self.thousands == Mark::Detected {
            Some("--thousands none removes no thousands marks in any column")
        } else if has_decimal_comma && self.decimal.is_none() && delimiter != b';' {
            Some("--decimal ',' confirms the decimal comma")
        } else {
            None
        }
    }

    /// Whether a text that these marks do not read is a number with other marks.
    pub(super) fn has_others(self, text: &[u8]) -> bool {
        let thousands = if self.thousands == Mark::None { Mark::None } else { Mark::Detected };
        let others = Marks { decimal: None, thousands, ..self };
        (self.decimal.is_some() || self.thousands != thousands)
            && others.read(text, b'.').is_some_and(|number| number.spelling != Spelling::Code)
    }

    /// Whether a text is a number with something around it: `$5`, `5%`, `5 kg`, `(5)` or `5-`.
    pub(crate) fn is_amount(self, text: &[u8]) -> bool {
        self.read_amount(text, b'.').is_some_and(|number| number.spelling != Spelling::Code)
    }
}

/// How sure it is that a text is meant as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// `12`, `120.50`, `.5`, `1,234.5`, `1.5e-07`.
    Plain,
    /// `+5`, `5.`, `601 234 567`: also phone numbers and ordinals are written like this.
    Unusual,
    /// `02134`, `123e4`, too many digits: as a number it would lose something.
    Code,
}

/// The parts of a number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NumberParts<'a> {
    pub(super) is_negative: bool,
    /// The digits before the decimal mark, with the thousands marks.
    whole: &'a [u8],
    /// The number of thousands marks.
    groups: usize,
    has_decimal_mark: bool,
    pub(super) fraction: &'a [u8],
    /// With its `e`.
    pub(super) exponent: &'a [u8],
    /// The decimal mark that this reading depends on; `None` without a point or a comma.
    pub(crate) decimal: Option<u8>,
    /// Such as `$` or `%`; empty if it has none.
    pub(super) unit: &'a [u8],
    pub(crate) spelling: Spelling,
}

impl NumberParts<'_> {
    /// Appends the number as JSON.
    pub(super) fn write(&self, json: &mut Vec<u8>) {
        let zeros = self.whole.iter().take_while(|byte| **byte == b'0').count();
        let whole = &self.whole[zeros..];
        if self.is_negative && !(whole.is_empty() && self.is_integer()) {
            json.push(b'-');
        }
        match (whole.is_empty(), self.groups) {
            (true, _) => json.push(b'0'),
            (false, 0) => json.extend_from_slice(whole),
            (false, _) => json.extend(whole.iter().filter(|byte| byte.is_ascii_digit())),
        }
        if self.has_decimal_mark {
            json.push(b'.');
            json.extend_from_slice(if self.fraction.is_empty() { b"0" } else { self.fraction });
        }
        json.extend_from_slice(if self.unit == b"%" { b"e-2" } else { self.exponent });
    }

    pub(crate) fn to_json(self) -> String {
        let mut json = Vec::new();
        self.write(&mut json);
        String::from_utf8_lossy(&json).into_owned()
    }

    /// The same number with the shortest fraction.
    pub(super) fn without_trailing_zeros(mut self) -> Self {
        while let [rest @ .., b'0'] = self.fraction
            && !rest.is_empty()
        {
            self.fraction = rest;
        }
        self
    }

    pub(super) fn is_integer(&self) -> bool {
        !self.has_decimal_mark && self.exponent.is_empty()
    }

    /// Whether it may have more digits than a 64-bit float always keeps.
    pub(super) fn is_long(&self) -> bool {
        self.whole.len() + self.fraction.len() > EXACT_DIGITS
    }

    /// Whether it has more digits than any 64-bit float needs.
    pub(super) fn is_rounded(&self) -> bool {
        if self.is_integer() || self.whole.len() + self.fraction.len() <= FLOAT_DIGITS {
            return false;
        }
        let digits = self.digits().skip_while(|digit| *digit == b'0');
        digits.skip(FLOAT_DIGITS).any(|digit| digit != b'0')
    }

    pub(super) fn digits(&self) -> impl Iterator<Item = u8> {
        self.whole.iter().chain(self.fraction).copied().filter(u8::is_ascii_digit)
    }

    /// Whether the stored number has the size and the whole part of this one.
    fn fits(&self) -> bool {
        let is_small = self.whole.len() <= EXACT_DIGITS && self.fraction.len() < 300;
        if is_small && self.exponent.is_empty() {
            return true;
        }
        let json = self.to_json();
        if self.is_integer() {
            return json.parse::<i64>().is_ok() || json.parse::<u64>().is_ok();
        }
        let Ok(value) = json.parse::<f64>() else { return false };
        if self.exponent.is_empty() && self.whole.len() > EXACT_DIGITS {
            return json.split('.').next() == Some(&format!("{:.0}", value.trunc()));
        }
        value.is_finite() && (value != 0.0 || self.digits().all(|digit| digit == b'0'))
    }
}

/// The comma for a point, and the point for a comma.
pub(super) fn other_mark(mark: u8) -> u8 {
    if mark == b'.' { b',' } else { b'.' }
}

fn parse(text: &[u8], decimal: u8, thousands: Mark) -> Option<NumberParts<'_>> {
    let (sign, unsigned) = match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign, rest),
        [0xe2, 0x88, 0x92, rest @ ..] => (b'-', rest), // U+2212, the minus of typesetters
        _ => (0, text),
    };

    let (first, mut rest) = split_digits(unsigned);
    let mut number = NumberParts {
        is_negative: sign == b'-',
        whole: first,
        groups: 0,
        has_decimal_mark: false,
        fraction: &[],
        exponent: &[],
        decimal: None,
        unit: &[],
        spelling: Spelling::Plain,
    };
    // Most numbers are short, and have nothing but digits and a decimal mark.
    if sign != b'+' && text.len() <= EXACT_DIGITS && matches!(first, [_] | [b'1'..=b'9', ..]) {
        match rest {
            [] => return Some(number),
            [mark, fraction @ ..] if *mark == decimal && is_digits(fraction) => {
                return Some(NumberParts {
                    has_decimal_mark: true,
                    fraction,
                    decimal: Some(decimal),
                    ..number
                });
            }
            _ => {}
        }
    }

    let mark = thousands_mark(rest, decimal, thousands);
    let (mut groups, mut pairs, mut last) = (0, 0, 3);
    while let Some(after) = mark.and_then(|mark| rest.strip_prefix(mark)) {
        let (group, after) = split_digits(after);
        if !matches!(group.len(), 2 | 3) {
            return None;
        }
        (rest, last) = (after, group.len());
        groups += 1;
        pairs += usize::from(last == 2);
    }
    // In India all groups but the last have two digits.
    let is_indian = pairs > 0 && pairs + 1 == groups && first.len() <= 2;
    let is_grouped = matches!(first, [b'1'..=b'9', ..]) && first.len() <= 3 && last == 3;
    if groups > 0 && !(is_grouped && (pairs == 0 || is_indian)) {
        return None;
    }
    let whole = &unsigned[..unsigned.len() - rest.len()];

    let has_decimal_mark = rest.first() == Some(&decimal);
    let (fraction, exponent) =
        if has_decimal_mark { split_digits(&rest[1..]) } else { (&[][..], rest) };
    let (power, is_signed) = match exponent {
        [] => (&b"0"[..], false),
        [b'e' | b'E', b'+' | b'-', power @ ..] => (power, true),
        [b'e' | b'E', power @ ..] => (power, false),
        _ => return None,
    };
    if !is_digits(power) || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }

    let decimal_shown = has_decimal_mark || matches!(mark, Some(b"." | b","));
    number = NumberParts { whole, groups, has_decimal_mark, fraction, exponent, ..number };
    number.decimal = decimal_shown.then_some(decimal);

    let is_phone = sign == b'+' && !has_decimal_mark;
    let is_article = !(exponent.is_empty() || has_decimal_mark || (is_signed && first.len() == 1));
    let is_byte = |part: &[u8]| part.len() < 3 || part <= &b"255"[..];
    let is_address =
        || groups == 3 && mark == Some(b".") && whole.split(|b| *b == b'.').all(is_byte);
    let is_guessed = groups > 0 && thousands == Mark::Detected && !has_decimal_mark;
    if matches!(first, [b'0', _, ..])
        || is_article
        || (is_phone && whole.len() > 6)
        || (is_guessed && is_address())
        || !number.fits()
    {
        number.spelling = Spelling::Code;
    } else if is_phone
        || (has_decimal_mark && (fraction.is_empty() || (whole.is_empty() && decimal == b',')))
        || (is_guessed && (is_indian || mark == Some(b" ")))
    {
        number.spelling = Spelling::Unusual;
    }
    Some(number)
}

fn is_digits(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}

fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

/// The thousands mark at the beginning of `text`.
fn thousands_mark(text: &[u8], decimal: u8, thousands: Mark) -> Option<&'static [u8]> {
    if text.first().is_none_or(|first| *first == decimal) {
        return None;
    }
    let marks: &[&str] = match thousands {
        Mark::Detected => &[",", ".", "'", "’", SPACES[0], SPACES[1], SPACES[2], SPACES[3]],
        Mark::None => &[],
        Mark::Char(',') => &[","],
        Mark::Char('.') => &["."],
        Mark::Char('\'') => &["'", "’"],
        Mark::Char('_') => &["_"],
        Mark::Char(_) => &SPACES,
    };
    marks.iter().map(|mark| mark.as_bytes()).find(|mark| text.starts_with(mark))
}
