//! Reads the time in a field, by which a document expires.
//!
//! | the field has | its time |
//! |---|---|
//! | a text that `datetime.fromisoformat` reads | that time; in UTC if it has no offset |
//! | a number from 10^11 on | these milliseconds since 1970 |
//! | with the unit of seconds, a number from 10^8 on | these seconds since 1970 |
//! | anything else, or nothing | none |
//!
//! A smaller number is a time before March 1973. It is more likely a count of seconds, or a 0 for
//! "never", and its document would be deleted at once. Parts of a millisecond are rounded up.
//!
//! Every replica computes these times for its index, so they are a part of the on-disk format.

use std::str::FromStr;
use std::sync::Arc;

use super::index_lambda::holding;
use crate::codec::ObjectRef;
use crate::codec::document::ValueRef;
use crate::codec::entry::Compute;
use crate::types::{Error, FieldPath, Timestamp, Value};

/// What the numbers in the field of an expiry count, since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimeUnit {
    /// Milliseconds, as in JavaScript and Java.
    #[default]
    Milliseconds,
    /// Seconds, as Python's `time.time()` and JSON Web Tokens have them.
    Seconds,
}

impl TimeUnit {
    /// Its name in commands and in JSON: `milliseconds` or `seconds`.
    pub fn as_str(self) -> &'static str {
        match self {
            TimeUnit::Milliseconds => "milliseconds",
            TimeUnit::Seconds => "seconds",
        }
    }

    fn millis(self) -> u32 {
        match self {
            TimeUnit::Milliseconds => 1,
            TimeUnit::Seconds => 1_000,
        }
    }
}

impl FromStr for TimeUnit {
    type Err = Error;

    fn from_str(text: &str) -> Result<TimeUnit, Error> {
        match text.to_ascii_lowercase().as_str() {
            "milliseconds" | "ms" => Ok(TimeUnit::Milliseconds),
            "seconds" | "s" => Ok(TimeUnit::Seconds),
            _ => Err(Error::InvalidRequest {
                reason: format!(
                    "'{text:.60}' is no unit of an expiry; write seconds or milliseconds"
                ),
            }),
        }
    }
}

/// The time at `path`, if there is one.
#[doc(hidden)]
pub fn time_at(path: &FieldPath, unit: TimeUnit, document: ObjectRef<'_>) -> Option<Timestamp> {
    time_in(value_at(path, document)?, unit)
}

/// The value at `path`, which leads only through objects.
#[doc(hidden)]
pub fn value_at<'d>(path: &FieldPath, document: ObjectRef<'d>) -> Option<ValueRef<'d>> {
    path.names().try_fold(ValueRef::Object(document), |value, name| match value {
        ValueRef::Object(object) => object.get(name),
        _ => None,
    })
}

/// The time that a value means, if any.
#[doc(hidden)]
pub fn time_in(value: ValueRef<'_>, unit: TimeUnit) -> Option<Timestamp> {
    match value {
        ValueRef::Str(text) => Timestamp::from_iso(text),
        ValueRef::Int(number) => {
            Timestamp::from_large(u64::try_from(number).ok()?.saturating_mul(unit.millis().into()))
        }
        ValueRef::Float(number) => {
            Timestamp::from_large((number * f64::from(unit.millis())).ceil() as u64)
        }
        _ => None,
    }
}

/// Computes the values of an index of these times, in milliseconds.
#[doc(hidden)]
pub fn compile(path: FieldPath, unit: TimeUnit) -> Compute {
    Compute(Arc::new(move |document| holding(Value::Int(time_at(&path, unit, document)?.0.into()))))
}

#[cfg(test)]
mod tests {
    //! Proves which values are times. The expected ones are those of Python's `timestamp()`.

    use super::{TimeUnit, time_at};
    use crate::codec::EncodedDocument;
    use crate::types::{FieldPath, Limits};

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
