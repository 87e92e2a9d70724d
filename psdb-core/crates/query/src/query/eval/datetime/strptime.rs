//! Reads a time by a format such as `%d.%m.%Y`, as CPython does in the C locale.
//!
//! CPython turns the format into a regular expression. So a code takes the longest text that it
//! can, and a shorter one if the rest of the format would not match otherwise.
//!
//! **Not supported:** weeks (`%U %W %G %V`), `%Z` with `%z`, and digits beyond ASCII.

use super::strftime::{MONTHS, WEEKDAYS};
use super::{DateTime, SECOND, calendar};
use crate::query::eval::exception::{Eval, refused, value_error};
use crate::query::eval::meter::Meter;
use crate::query::eval::object::repr::quote;
use crate::query::eval::object::unicode;

/// The longest text that a code takes, in bytes: `+01:00:00.000000`.
const MAX_FIELD_BYTES: usize = 16;

/// A part of a format.
#[derive(Clone, Copy, PartialEq)]
enum Piece {
    Char(char),
    /// One or more.
    Spaces,
    Code(char),
}

/// Codes with their values.
type Found = Vec<(char, i64)>;

/// `datetime.strptime(text, format)`. The parts of the result may be out of range.
pub(super) fn read(text: &str, format: &str, meter: &Meter) -> Eval<DateTime> {
    meter.allocate(8 * format.len() as u64)?;
    meter.charge(4 * (format.len() + text.len()) as u64)?;
    if !text.is_ascii() && text.chars().any(|c| !c.is_ascii() && unicode::decimal(c).is_some()) {
        return Err(refused("digits beyond ASCII in the text of strptime are not supported"));
    }
    let mut pieces = Vec::new();
    add_pieces(format, &mut pieces)?;

    let mut found = Found::new();
    match matched(&pieces, text, &mut found, meter)? {
        Some("") => time_of(&found),
        Some(rest) => Err(value_error(format!("unconverted data remains: {rest}"))),
        None => {
            let mut message = "time data ".to_owned();
            quote(text, &mut message, meter)?;
            message.push_str(" does not match format ");
            quote(format, &mut message, meter)?;
            Err(value_error(message))
        }
    }
}

fn add_pieces(format: &str, pieces: &mut Vec<Piece>) -> Eval<()> {
    let mut chars = format.chars();
    while let Some(c) = chars.next() {
        let piece = match (c, if c == '%' { chars.next() } else { None }) {
            ('%', None) => return Err(value_error(format!("stray % in format '{format}'"))),
            (_, Some('%')) => Piece::Char('%'),
            (_, Some(code @ ('c' | 'x' | 'X'))) => {
                let parts = ["%a %b %d %X %Y", "%m/%d/%y", "%H:%M:%S"];
                add_pieces(parts["cxX".find(code).unwrap_or(0)], pieces)?;
                continue;
            }
            (_, Some(code)) if !"aAbBdfHIjmMpSuwyYzZUWGV".contains(code) => {
                let is_escaped = "\\.^$*+?(){}[]|".contains(code) || unicode::is_space(code);
                let code = if is_escaped { '\\' } else { code };
                let code = if code == '\\' { "%".to_owned() } else { code.to_string() };
                let message = format!("'{code}' is a bad directive in format '{format}'");
                return Err(value_error(message));
            }
            (_, Some(code)) => {
                let is_same = |piece: &Piece| match piece {
                    Piece::Code('z' | 'Z') => matches!(code, 'z' | 'Z'),
                    piece => *piece == Piece::Code(code),
                };
                if "UWGV".contains(code) || pieces.iter().any(is_same) {
                    let message = format!("the code %{code} of strptime is not supported here");
                    return Err(refused(message));
                }
                Piece::Code(code)
            }
            _ if !unicode::is_space(c) => Piece::Char(c),
            _ if pieces.last() == Some(&Piece::Spaces) => continue,
            _ => Piece::Spaces,
        };
        pieces.push(piece);
    }
    Ok(())
}

/// Matches the beginning of `text`, and returns its rest. No code occurs twice, which limits the
/// depth of the recursion.
fn matched<'t>(
    pieces: &[Piece],
    mut text: &'t str,
    found: &mut Found,
    meter: &Meter,
) -> Eval<Option<&'t str>> {
    for (at, piece) in pieces.iter().enumerate() {
        let rest = match *piece {
            Piece::Char(c) => text.strip_prefix(|it: char| it.to_lowercase().eq(c.to_lowercase())),
            Piece::Spaces => {
                Some(text.trim_start_matches(unicode::is_space)).filter(|it| it.len() < text.len())
            }
            Piece::Code(code) => {
                meter.charge(4)?;
                for len in (1..=MAX_FIELD_BYTES).rev() {
                    let Some((field, rest)) = text.split_at_checked(len) else { continue };
                    let Some(value) = value_of(code, field) else { continue };
                    found.push((code, value));
                    if let Some(rest) = matched(&pieces[at + 1..], rest, found, meter)? {
                        return Ok(Some(rest));
                    }
                    found.pop();
                }
                None
            }
        };
        let Some(rest) = rest else { return Ok(None) };
        meter.charge((text.len() - rest.len()) as u64)?;
        text = rest;
    }
    Ok(Some(text))
}

/// The value of a code whose whole text is `field`.
fn value_of(code: char, field: &str) -> Option<i64> {
    let among = |names: &[&str], len: usize| {
        let is_it = |name: &&str| name[..len.min(name.len())].eq_ignore_ascii_case(field);
        names.iter().position(is_it).map(|at| at as i64 + 1)
    };
    let (digits, values) = match code {
        'a' => return among(&WEEKDAYS, 3),
        'A' => return among(&WEEKDAYS, usize::MAX),
        'b' => return among(&MONTHS, 3),
        'B' => return among(&MONTHS, usize::MAX),
        'p' => return among(&["am", "pm"], 2),
        'Z' => return among(&["utc", "gmt"], 3),
        'z' => return offset(field),
        'f' => return fraction(field),
        'd' if field.len() == 2 && field.starts_with(' ') => return value_of(code, &field[1..]),
        'd' => (1..=2, 1..=31),
        'H' => (1..=2, 0..=23),
        'I' | 'm' => (1..=2, 1..=12),
        'j' => (1..=3, 1..=366),
        'M' => (1..=2, 0..=59),
        'S' => (1..=2, 0..=61),
        'u' => (1..=1, 1..=7),
        'w' => (1..=1, 0..=6),
        'y' => (2..=2, 0..=99),
        _ => (4..=4, 0..=9_999),
    };
    number(digits.contains(&field.len()).then_some(field)?).filter(|it| values.contains(it))
}

fn number(field: &str) -> Option<i64> {
    field.bytes().all(|byte| byte.is_ascii_digit()).then(|| field.parse().ok())?
}

/// The microseconds in the digits after a decimal point.
fn fraction(digits: &str) -> Option<i64> {
    let missing = 6_usize.checked_sub(digits.len())?;
    Some(number(digits)? * 10_i64.pow(missing as u32))
}

/// The microseconds of `Z`, `+0100`, `+01:00` or `-01:00:30.5`.
fn offset(field: &str) -> Option<i64> {
    if field == "Z" {
        return Some(0);
    }
    let rest = field.strip_prefix(['+', '-'])?;
    let (clock, parts) = rest.split_once('.').map_or((rest, None), |(a, b)| (a, Some(b)));
    let (hours, mut rest) = clock.split_at_checked(2)?;
    let colon = if rest.starts_with(':') { ":" } else { "" };
    let mut seconds = 3_600 * number(hours)?;
    for unit in [60, 1] {
        if unit == 1 && rest.is_empty() && parts.is_none() {
            break;
        }
        let (count, more) = rest.strip_prefix(colon)?.split_at_checked(2)?;
        seconds += unit * number(count).filter(|count| *count < 60)?;
        rest = more;
    }
    let east = SECOND * seconds + parts.map_or(Some(0), fraction)?;
    rest.is_empty().then_some(if field.starts_with('-') { -east } else { east })
}

fn time_of(found: &Found) -> Eval<DateTime> {
    let mut time = DateTime::at_day(calendar::number([1_900, 1, 1]));
    let mut day_of_year = None;
    for &(code, value) in found {
        match code {
            'Y' => time.year = value,
            'y' => time.year = value + if value < 69 { 2_000 } else { 1_900 },
            'm' | 'b' | 'B' => time.month = value,
            'd' => time.day = value,
            'j' => day_of_year = Some(value),
            'H' => time.hour = value,
            'I' => time.hour = value % 12 + if found.contains(&('p', 2)) { 12 } else { 0 },
            'M' => time.minute = value,
            'S' => time.second = value,
            'f' => time.microsecond = value,
            'z' => time.offset = Some(value),
            _ => {}
        }
    }
    if time.year == 0 {
        return Err(value_error("year 0 is out of range"));
    }
    if let Some(day) = day_of_year {
        [time.year, time.month, time.day] =
            calendar::day(calendar::number([time.year, 1, 1]) + day - 1);
    }
    Ok(time)
}
