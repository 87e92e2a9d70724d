//! Writes one value of a column as JSON, by the type that the schema gives it.
//!
//! | Parquet | JSON |
//! |---|---|
//! | integers, floats, decimals | a number. `NaN` and `Infinity` are written as Python does |
//! | date, time | `2024-02-29`, `12:30:00.250` |
//! | timestamp without a zone | `2024-02-29T12:30:00`, as in a workbook |
//! | timestamp in UTC | `2024-02-29T12:30:00.000000Z`, as the Python package stores it |
//! | interval | `P1M2DT3.5S` |
//! | UUID | `c8edabc3-f738-4ca3-b68d-ab92a91478a3` |
//! | JSON | its value |
//! | other bytes | base64 |
//!
//! A date outside of the years 0 to 9999, such as the infinity of DuckDB, stays a number.

use std::fmt::Debug;
use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::Type;

use super::wrong;
use crate::Value;
use crate::files::csv::{is_json, write_text};
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::extended_json::time;

const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
/// The Julian day of 1970-01-01.
const JULIAN_1970: i128 = 2_440_588;
/// The most bytes and the most places of a decimal. Arrow has up to 32 and 76.
const MAX_DECIMAL: usize = 128;
/// The number of decimal digits that a 64-bit float always keeps.
const EXACT_DIGITS: usize = 15;

/// A value as a page has it.
#[derive(Clone, Copy)]
pub(super) enum Stored<'a> {
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    /// The timestamp of Spark and Impala: the nanoseconds of the day in two words, and the day.
    Int96(&'a [u32]),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// What the values of a column stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// Themselves.
    Plain,
    Unsigned,
    Decimal {
        scale: usize,
    },
    Half,
    Date,
    Time {
        unit_nanos: i128,
    },
    Timestamp {
        unit_nanos: i128,
        is_utc: bool,
    },
    Interval,
    Text,
    Json,
    Uuid,
    Binary,
}

/// What became of a value.
pub(super) enum Written {
    Exactly,
    /// A number that a float may not keep.
    WithManyDigits,
    /// It is left out, because no document has room for it.
    TooLarge,
}

impl Meaning {
    /// The meaning of a primitive field. Older files have only a converted type.
    pub(super) fn of(field: &Type) -> Meaning {
        use ConvertedType as Old;
        let nanos = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000_000,
            TimeUnit::MICROS => 1_000,
            TimeUnit::NANOS => 1,
        };
        let timestamp = |unit, is_utc| Meaning::Timestamp { unit_nanos: nanos(unit), is_utc };
        let info = field.get_basic_info();
        match (info.logical_type_ref(), info.converted_type()) {
            (Some(LogicalType::Timestamp(it)), _) => timestamp(&it.unit, it.is_adjusted_to_u_t_c),
            (Some(LogicalType::Time(it)), _) => Meaning::Time { unit_nanos: nanos(&it.unit) },
            (Some(LogicalType::Uuid), _) => Meaning::Uuid,
            (Some(LogicalType::Float16), _) => Meaning::Half,
            (Some(LogicalType::Unknown), _) => Meaning::Plain,
            (_, Old::UTF8 | Old::ENUM) => Meaning::Text,
            (_, Old::JSON) => Meaning::Json,
            (_, Old::DECIMAL) => Meaning::Decimal { scale: field.get_scale().max(0) as usize },
            (_, Old::DATE) => Meaning::Date,
            (_, Old::TIME_MILLIS) => Meaning::Time { unit_nanos: nanos(&TimeUnit::MILLIS) },
            (_, Old::TIME_MICROS) => Meaning::Time { unit_nanos: nanos(&TimeUnit::MICROS) },
            (_, Old::TIMESTAMP_MILLIS) => timestamp(&TimeUnit::MILLIS, true),
            (_, Old::TIMESTAMP_MICROS) => timestamp(&TimeUnit::MICROS, true),
            (_, Old::UINT_8 | Old::UINT_16 | Old::UINT_32 | Old::UINT_64) => Meaning::Unsigned,
            (_, Old::INTERVAL) => Meaning::Interval,
            _ => match field.get_physical_type() {
                Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Meaning::Binary,
                _ => Meaning::Plain,
            },
        }
    }

    /// Appends a value.
    pub(super) fn write(self, stored: Stored<'_>, json: &mut Vec<u8>) -> Result<Written> {
        match (self, stored) {
            (_, Stored::Bytes(bytes)) if bytes.len() > MAX_LINE_BYTES => {
                return Ok(Written::TooLarge);
            }
            (Meaning::Decimal { scale }, _) => return write_number(stored, scale, json),
            (_, Stored::Bytes(bytes)) => self.write_bytes(bytes, json)?,
            (Meaning::Unsigned, Stored::Int32(bits)) => write!(json, "{}", bits as u32)?,
            (Meaning::Unsigned, Stored::Int64(bits)) => write!(json, "{}", bits as u64)?,
            (_, Stored::Int32(number)) => self.write_integer(number.into(), json)?,
            (_, Stored::Int64(number)) => self.write_integer(number.into(), json)?,
            (_, Stored::Int96(words)) => {
                let &[low, high, day] = words else { return Err(wrong("a timestamp is cut off")) };
                let days = i128::from(day as i32) - JULIAN_1970;
                let nanos = days * DAY_NANOS + (i128::from(high as i32) << 32 | i128::from(low));
                Meaning::Timestamp { unit_nanos: 1, is_utc: false }.write_integer(nanos, json)?;
            }
            (_, Stored::Boolean(value)) => write!(json, "{value}")?,
            (_, Stored::Float(number)) => write_float(number, json)?,
            (_, Stored::Double(number)) => write_float(number, json)?,
        }
        Ok(Written::Exactly)
    }

    fn write_integer(self, number: i128, json: &mut Vec<u8>) -> Result<()> {
        let text = match self {
            Meaning::Date => date(number),
            Meaning::Time { unit_nanos } => {
                let nanos = number * unit_nanos;
                (0..=DAY_NANOS).contains(&nanos).then(|| clock(nanos, 0))
            }
            Meaning::Timestamp { unit_nanos, is_utc } => {
                let nanos = number * unit_nanos;
                // Before a `Z`, only fractions of the same length sort like their times.
                let (digits, zone) = if is_utc { (6, "Z") } else { (0, "") };
                let clock = clock(nanos.rem_euclid(DAY_NANOS), digits);
                date(nanos.div_euclid(DAY_NANOS)).map(|date| format!("{date}T{clock}{zone}"))
            }
            _ => None,
        };
        match text {
            Some(text) => write!(json, "\"{text}\"")?,
            None => write!(json, "{number}")?,
        }
        Ok(())
    }

    fn write_bytes(self, bytes: &[u8], json: &mut Vec<u8>) -> Result<()> {
        match (self, bytes) {
            (Meaning::Json, _) if is_json(bytes) => json.extend_from_slice(bytes.trim_ascii()),
            (Meaning::Text | Meaning::Json, _) => write_text(bytes, json),
            (Meaning::Half, &[low, high]) => {
                write_float(half(u16::from_le_bytes([low, high])), json)?;
            }
            (Meaning::Uuid, _) if let Ok(bytes) = bytes.try_into() => {
                write!(json, "\"{}\"", bson::Uuid::from_bytes(bytes))?;
            }
            (Meaning::Interval, _) if let (&[months, days, millis], []) = bytes.as_chunks() => {
                let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
                write!(json, "\"P{months}M{days}DT{}S\"", f64::from(millis) / 1_000.0)?;
            }
            _ => write!(json, "\"{}\"", STANDARD.encode(bytes))?,
        }
        Ok(())
    }
}

/// Appends a decimal with all of its digits.
pub(super) fn write_decimal(stored: Stored<'_>, scale: usize, json: &mut Vec<u8>) -> Result<()> {
    let signed = match stored {
        Stored::Int32(number) => number.to_string(),
        Stored::Int64(number) => number.to_string(),
        Stored::Bytes(bytes) if bytes.len() <= MAX_DECIMAL => integer_text(bytes),
        _ => return Err(wrong("a decimal has too many digits")),
    };
    if scale > MAX_DECIMAL {
        return Err(wrong("a decimal has too many places"));
    }

    let (sign, digits) = signed.split_at(usize::from(signed.starts_with('-')));
    let digits = format!("{digits:0>width$}", width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    Ok(write!(json, "{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })?)
}

/// Appends a decimal as a number that a document can have.
fn write_number(stored: Stored<'_>, scale: usize, json: &mut Vec<u8>) -> Result<Written> {
    let start = json.len();
    write_decimal(stored, scale, json)?;
    let text = String::from_utf8_lossy(&json[start..]);
    if text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok() {
        return Ok(Written::Exactly);
    }

    let digits = text.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count();
    if scale == 0 {
        json.extend_from_slice(b".0");
    }
    Ok(if digits > EXACT_DIGITS { Written::WithManyDigits } else { Written::Exactly })
}

/// The digits of an integer in two's complement, with its highest byte first.
fn integer_text(bytes: &[u8]) -> String {
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    if bytes.len() <= size_of::<i128>() {
        let append = |number: i128, byte: &u8| number << 8 | i128::from(*byte);
        return bytes.iter().fold(-i128::from(is_negative), append).to_string();
    }

    // The lowest digit comes first. A negative number is its inverted bytes plus one.
    let mut digits = vec![0];
    let mut multiply_and_add = |factor: u32, mut carry: u32| {
        for digit in &mut digits {
            carry += *digit * factor;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    };
    for byte in bytes {
        multiply_and_add(256, u32::from(if is_negative { !byte } else { *byte }));
    }
    multiply_and_add(1, is_negative.into());
    let digits = digits.into_iter().rev().filter_map(|digit| char::from_digit(digit, 10));
    is_negative.then_some('-').into_iter().chain(digits).collect()
}

/// Appends the shortest digits that give this float again, so a 32-bit 0.1 is 0.1.
fn write_float<T: Copy + Debug + Into<f64>>(number: T, json: &mut Vec<u8>) -> Result<()> {
    match number.into() {
        f64::INFINITY => write!(json, "Infinity")?,
        f64::NEG_INFINITY => write!(json, "-Infinity")?,
        _ => write!(json, "{number:?}")?,
    }
    Ok(())
}

/// The value of a 16-bit float.
fn half(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff));
    let size = match exponent {
        0 => fraction * 2_f64.powi(-24),
        0x1f if fraction == 0.0 => f64::INFINITY,
        0x1f => f64::NAN,
        _ => (1_024.0 + fraction) * 2_f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

/// The date that is this many days after 1970; `None` outside of the years 0 to 9999.
fn date(days: i128) -> Option<String> {
    let Value::String(mut text) = time(i64::try_from(days * 86_400_000).ok()?) else { return None };
    text.truncate("2024-02-29".len());
    Some(text)
}

/// A time of day, whose fraction has 0, 3, 6 or 9 digits, and at least `min_digits`.
fn clock(nanos: i128, min_digits: usize) -> String {
    let seconds = nanos / SECOND_NANOS;
    let mut fraction = format!("{:09}", nanos % SECOND_NANOS);
    while fraction.len() > min_digits && fraction.ends_with("000") {
        fraction.truncate(fraction.len() - 3);
    }
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{:02}:{:02}:{:02}{point}{fraction}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
