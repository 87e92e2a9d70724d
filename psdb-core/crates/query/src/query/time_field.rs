//! Reads the time in a field, by which a document expires, and finds the values that are unclear.
//!
//! | the field has | it is clear with the unit |
//! |---|---|
//! | nothing, null or 0, which mean "never" | any |
//! | a text with an offset that `datetime.fromisoformat` reads | any |
//! | a number that is in the years 2001 to 11476 as seconds | `seconds`, `auto` |
//! | a number that is in those years as milliseconds | `milliseconds`, `auto` |
//!
//! Writes of unclear values are refused, but older documents may have them. With `auto` these never
//! expire. The other units read a text without an offset as UTC, and have no last year. Parts of a
//! millisecond are rounded up.
//!
//! `auto` also refuses a number by which the document would have expired long before its write.
//!
//! Every replica computes these times for its index, so they are a part of the on-disk format.

use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use super::index_lambda::holding;
use crate::codec::ObjectRef;
use crate::codec::document::ValueRef;
use crate::codec::entry::Compute;
use crate::types::date_time::DateTime;
use crate::types::{Error, FieldPath, Timestamp, Value};

/// The numbers that can be times. They leave out durations of up to 31 years, which as times would
/// be long past. They include the last second of 9999, which many programs write for "never".
const SECONDS: Range<f64> = 1e9..3e11;
const MILLISECONDS: Range<f64> = 1e12..3e14;
/// A number that would end a document for longer than this before its write may be a duration: two
/// weeks in milliseconds are a time of 2008 in seconds.
const YEAR_MILLIS: u64 = 365 * 86_400_000;

/// What the numbers in the field of an expiry count, since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum TimeUnit {
    /// Milliseconds, as in JavaScript and Java.
    Milliseconds,
    /// Seconds, as Python's `time.time()` and JSON Web Tokens have them.
    Seconds,
    /// Either, told apart by size: seconds from 10^9 to 3 × 10^11, milliseconds from 10^12 on.
    #[default]
    Auto,
}

/// Why an expiry cannot rely on a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unclear {
    /// A date or a time without an offset.
    NoZone,
    /// A number that is a time only in the other unit, which is this one.
    OtherUnit(TimeUnit),
    /// A number that is a time in neither unit.
    NoUnit,
    /// A number that is a duration, or an end long before the write.
    LongPast,
    /// An array, at the end of the path or on its way.
    Array,
    /// Anything else.
    NoTime,
}

impl TimeUnit {
    /// Its name in commands and in JSON: `milliseconds`, `seconds` or `auto`.
    pub fn as_str(self) -> &'static str {
        match self {
            TimeUnit::Milliseconds => "milliseconds",
            TimeUnit::Seconds => "seconds",
            TimeUnit::Auto => "auto",
        }
    }

    /// The unit that a number clearly has for an expiry with this one.
    fn of(self, number: f64) -> Result<TimeUnit, Unclear> {
        let only = match number {
            _ if SECONDS.contains(&number) => TimeUnit::Seconds,
            _ if MILLISECONDS.contains(&number) => TimeUnit::Milliseconds,
            _ => return Err(Unclear::NoUnit),
        };
        if self == only || self == TimeUnit::Auto {
            Ok(only)
        } else {
            Err(Unclear::OtherUnit(only))
        }
    }
}

impl FromStr for TimeUnit {
    type Err = Error;

    fn from_str(text: &str) -> Result<TimeUnit, Error> {
        match text.to_ascii_lowercase().as_str() {
            "milliseconds" | "ms" => Ok(TimeUnit::Milliseconds),
            "seconds" | "s" => Ok(TimeUnit::Seconds),
            "auto" => Ok(TimeUnit::Auto),
            _ => Err(Error::InvalidRequest {
                reason: format!(
                    "'{text:.60}' is no unit of an expiry; write auto, seconds or milliseconds"
                ),
            }),
        }
    }
}

/// The time at `path`, if there is one.
pub fn time_at(path: &FieldPath, unit: TimeUnit, document: ObjectRef<'_>) -> Option<Timestamp> {
    time_in(value_at(path, document)?, unit)
}

/// The value at `path`, which leads only through objects.
pub fn value_at<'d>(path: &FieldPath, document: ObjectRef<'d>) -> Option<ValueRef<'d>> {
    path.names().try_fold(ValueRef::Object(document), |value, name| match value {
        ValueRef::Object(object) => object.get(name),
        _ => None,
    })
}

/// The time that a value means, if any.
fn time_in(value: ValueRef<'_>, unit: TimeUnit) -> Option<Timestamp> {
    let millis_each = |number: f64| {
        let unit = if unit == TimeUnit::Auto { unit.of(number).ok()? } else { unit };
        Some(if unit == TimeUnit::Seconds { 1_000_u32 } else { 1 })
    };
    match value {
        ValueRef::Str(text) => {
            Timestamp::from_iso(text).filter(|_| unit != TimeUnit::Auto || has_zone(text))
        }
        ValueRef::Int(number) => {
            let each = millis_each(number as f64)?;
            Timestamp::from_large(u64::try_from(number).ok()?.saturating_mul(each.into()))
        }
        ValueRef::Float(number) => {
            Timestamp::from_large((number * f64::from(millis_each(number)?)).ceil() as u64)
        }
        _ => None,
    }
}

/// Whether a text that is a time has an offset. Most end with `Z`, and are not parsed again.
fn has_zone(time: &str) -> bool {
    time.ends_with('Z') || DateTime::parse(time).is_some_and(|time| time.offset.is_some())
}

/// Why the value at `path` is unclear, unless it is clear or the document had it `before`.
///
/// The expiry adds `age_millis` to the time.
pub fn unclear_at(
    path: &FieldPath,
    (unit, age_millis): (TimeUnit, u64),
    document: ObjectRef<'_>,
    before: Option<ObjectRef<'_>>,
) -> Option<Unclear> {
    let value = value_or_array_at(path, document)?;
    let may_be_duration = || unit == TimeUnit::Auto && is_long_past(value, age_millis, document);
    let unclear =
        unclear(value, unit).or_else(|| may_be_duration().then_some(Unclear::LongPast))?;

    // A program that reads a document and stores it again may write the same value in another form.
    let is_same = |old: ValueRef<'_>| match (old, value) {
        (ValueRef::Str(old), ValueRef::Str(new)) if unclear == Unclear::NoZone => {
            DateTime::parse(old).is_some_and(|it| it.offset.is_none())
                && Timestamp::from_iso(old) == Timestamp::from_iso(new)
        }
        (ValueRef::Int(whole), ValueRef::Float(float))
        | (ValueRef::Float(float), ValueRef::Int(whole)) => {
            (whole as f64).total_cmp(&float).is_eq()
        }
        _ => old == value,
    };
    let old = before.and_then(|before| value_or_array_at(path, before));
    (!old.is_some_and(is_same)).then_some(unclear)
}

/// Whether a value is a number that ends `document` more than a year before it was written.
fn is_long_past(value: ValueRef<'_>, age_millis: u64, document: ObjectRef<'_>) -> bool {
    let millis = |value| Some(time_in(value, TimeUnit::Auto)?.as_millis());
    let past = || {
        let end = millis(value)?.saturating_add(age_millis);
        millis(document.get("_updated_at")?)?.checked_sub(end)
    };
    matches!(value, ValueRef::Int(_) | ValueRef::Float(_)) && past() > Some(YEAR_MILLIS)
}

/// The value at `path`, or the array with elements that the path leads into.
fn value_or_array_at<'d>(path: &FieldPath, document: ObjectRef<'d>) -> Option<ValueRef<'d>> {
    path.names().try_fold(ValueRef::Object(document), |value, name| match value {
        ValueRef::Object(object) => object.get(name),
        ValueRef::Array(elements) => elements.iter().next().map(|_| value),
        _ => None,
    })
}

fn unclear(value: ValueRef<'_>, unit: TimeUnit) -> Option<Unclear> {
    match value {
        ValueRef::Null | ValueRef::Int(0) | ValueRef::Float(0.0) => None,
        ValueRef::Int(number) => unit.of(number as f64).err(),
        ValueRef::Float(number) => unit.of(number).err(),
        ValueRef::Str(text) => {
            match DateTime::parse(text).filter(|time| time.out_of_range().is_none()) {
                Some(time) => time.offset.is_none().then_some(Unclear::NoZone),
                None => Some(Unclear::NoTime),
            }
        }
        ValueRef::Array(_) => Some(Unclear::Array),
        ValueRef::Bool(_) | ValueRef::Object(_) => Some(Unclear::NoTime),
    }
}

impl Unclear {
    /// Says what is wrong with the field at `path`, and what to do. It shows no value.
    pub fn describe(self, path: &FieldPath) -> String {
        let what = match self {
            Unclear::NoZone => {
                "a date or a time without a zone; write it with its offset, as in \
                 2030-01-01T12:00Z; in Python, use datetime.now(UTC) or add .astimezone()"
            }
            Unclear::OtherUnit(TimeUnit::Seconds) => {
                "a number of the size of seconds since 1970, but the expiry counts milliseconds; \
                 write milliseconds, or set the expiry with the unit 'auto'"
            }
            Unclear::OtherUnit(_) => {
                "a number of the size of milliseconds since 1970, but the expiry counts seconds; \
                 write seconds, or set the expiry with the unit 'auto'"
            }
            Unclear::NoUnit => {
                "a number that is a duration, or too small or too large for a time; write seconds \
                 or milliseconds since 1970, a text such as 2030-01-01T12:00Z, or null for never"
            }
            Unclear::LongPast => {
                "a number that is a duration, or by which the document expired more than a year \
                 before its write; add the present time to a duration. If such documents are to be \
                 deleted, write a text such as 2020-01-01T12:00Z, or set the expiry with the unit \
                 'seconds' or 'milliseconds'"
            }
            Unclear::Array => "an array in its path; write one time, outside of arrays",
            Unclear::NoTime => {
                "a value that is no time; write a text such as 2030-01-01T12:00Z, a number since \
                 1970, or null for never"
            }
        };
        format!("'{path}' has {what}")
    }
}

/// Computes the values of an index of these times, in milliseconds.
pub fn compile(path: FieldPath, unit: TimeUnit) -> Compute {
    Compute(Arc::new(move |document| holding(Value::Int(time_at(&path, unit, document)?.0.into()))))
}

#[cfg(test)]
mod tests {
    //! Proves which values are times. The expected ones are those of Python's `timestamp()`.

    use super::{TimeUnit, Unclear, time_at, unclear_at};
    use crate::codec::EncodedDocument;
    use crate::types::{FieldPath, Limits};

    fn document(json: &str) -> EncodedDocument {
        let text = format!(r#"{{"a": {json}}}"#);
        EncodedDocument::from_json(text.as_bytes(), &Limits::DEFAULT).expect("valid")
    }

    #[test]
    fn a_value_is_a_clear_time_or_never_or_unclear() {
        use TimeUnit::{Auto, Milliseconds, Seconds};

        let (path, noon) = (FieldPath::new("a"), 1_709_208_000_000);
        for (json, unit, expected) in [
            (r#""2024-02-29T12:00Z""#, Auto, Ok(Some(noon))),
            (r#""2024-02-29T04:00-08:00""#, Auto, Ok(Some(noon))),
            ("1709208000", Auto, Ok(Some(noon))),
            ("1709208000.25", Auto, Ok(Some(noon + 250))),
            ("1709208000000", Auto, Ok(Some(noon))),
            ("99999999999", Auto, Ok(Some(99_999_999_999_000))),
            ("253402300799", Seconds, Ok(Some(253_402_300_799_000))),
            ("253402300799", Auto, Ok(Some(253_402_300_799_000))),
            ("null", Auto, Ok(None)),
            ("0", Seconds, Ok(None)),
            ("0.0", Auto, Ok(None)),
            ("253402300799", Milliseconds, Err(Unclear::OtherUnit(Seconds))),
            ("1709208000", Milliseconds, Err(Unclear::OtherUnit(Seconds))),
            ("1709208000000", Seconds, Err(Unclear::OtherUnit(Milliseconds))),
            ("1709208000000000", Auto, Err(Unclear::NoUnit)),
            ("3600", Auto, Err(Unclear::NoUnit)),
            ("1209600000", Auto, Ok(Some(1_209_600_000_000))),
            ("315360000", Auto, Err(Unclear::NoUnit)),
            ("315360000", Seconds, Err(Unclear::NoUnit)),
            ("315360000000", Auto, Err(Unclear::NoUnit)),
            ("315360000000", Milliseconds, Err(Unclear::NoUnit)),
            ("-1", Auto, Err(Unclear::NoUnit)),
            (r#""2024-02-29T12:00""#, Auto, Err(Unclear::NoZone)),
            (r#""2024-02-29""#, Auto, Err(Unclear::NoZone)),
            (r#""2024-02-29""#, Seconds, Err(Unclear::NoZone)),
            (r#""2023-02-29T12:00Z""#, Auto, Err(Unclear::NoTime)),
            (r#""1709208000""#, Auto, Err(Unclear::NoTime)),
            ("false", Auto, Err(Unclear::NoTime)),
            ("[1709208000]", Auto, Err(Unclear::Array)),
        ] {
            let document = document(json);
            let time = time_at(&path, unit, document.root()).map(|time| time.0);
            let found = unclear_at(&path, (unit, 0), document.root(), None).map_or(Ok(time), Err);
            assert_eq!(found, expected, "{json} in {unit:?}");
            assert!(found.is_ok() || unit != Auto || time.is_none(), "{json} would expire");
        }
    }

    #[test]
    fn an_unclear_value_may_stay() {
        for (path, before, after, expected) in [
            ("a", r#""soon""#, r#""soon""#, None),
            ("a", r#""soon""#, r#""later""#, Some(Unclear::NoTime)),
            ("a", "60", "60.0", None),
            ("a", "60", "61", Some(Unclear::NoUnit)),
            ("a", r#""2024-02-29 12:00""#, r#""2024-02-29T12:00:00.000000""#, None),
            ("a", r#""2024-02-29 12:00""#, r#""2024-02-29 13:00""#, Some(Unclear::NoZone)),
            ("a", r#""2024-02-29 12:00Z""#, r#""2024-02-29 12:00""#, Some(Unclear::NoZone)),
            ("a.b", "null", r#"[{"b": 1709208000}]"#, Some(Unclear::Array)),
            ("a.b", "null", "[]", None),
        ] {
            let (path, old, new) = (FieldPath::new(path), document(before), document(after));
            let found = unclear_at(&path, (TimeUnit::Auto, 0), new.root(), Some(old.root()));
            assert_eq!(found, expected, "{before} to {after}");
        }
    }

    #[test]
    fn texts_and_large_numbers_are_times() {
        let noon = 1_709_208_000_000;
        for (json, millis) in [
            (r#""2024-02-29T12:00:00.000Z""#, Some(noon)),
            (r#""2024-02-29 12:00""#, Some(noon)),
            (r#""2024-02-29T13:30+01:30""#, Some(noon)),
            (r#""20240229T040000-0800""#, Some(noon)),
            (r#""2024-W09-4T12""#, Some(noon)),
            (r#""2024-02-29""#, Some(noon - 12 * 3_600_000)),
            (r#""2024-02-29T12:00:00.000001Z""#, Some(noon + 1)),
            (r#""1969-07-20T20:17Z""#, Some(0)),
            ("1709208000000", Some(noon)),
            ("1709208000000.25", Some(noon + 1)),
            ("1709208000", None),
            ("0", None),
            ("-1709208000000.0", None),
            (r#""2023-02-29""#, None),
            (r#""never""#, None),
            (r#"["2024-02-29"]"#, None),
            ("true", None),
            ("null", None),
        ] {
            let text = format!(r#"{{"a": {{"b": {json}}}}}"#);
            let document = EncodedDocument::from_json(text.as_bytes(), &Limits::DEFAULT);
            let time = time_at(
                &FieldPath::new("a.b"),
                TimeUnit::Milliseconds,
                document.expect("valid").root(),
            );
            assert_eq!(time.map(|time| time.0), millis, "{json}");
        }
    }
}
