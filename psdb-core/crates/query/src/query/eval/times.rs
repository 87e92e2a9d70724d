//! Records which texts of a result are times.
//!
//! A lambda may return times, but JSON has no type for them, so users see the ISO 8601 text. That
//! text does not compare as times do: `12:00+02:00` would come after `11:00+00:00`, and would not
//! equal `10:00+00:00`. So code that sorts or groups results keeps the positions of the times
//! beside each result, and compares their keys ([`DateTime::key`]).
//!
//! ```text
//! lambda d: [d["n"], datetime.fromisoformat(d["at"])]     ["a", "2024-02-29T12:30:00+01:00"], {1}
//! ```
//! Positions count the strings of the result from 0. Names of fields do not count, since they are
//! never times.

use std::borrow::Cow;

use super::datetime::DateTime;
use crate::types::Value;

/// The positions of the times among the strings of a value, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Times {
    places: Vec<u32>,
}

/// Records the times of a value while the value is built.
#[derive(Debug, Default)]
pub(crate) struct Noting {
    /// The number of strings so far.
    strings: u32,
    times: Times,
}

impl Noting {
    /// Records that the next string is not a time.
    pub(crate) fn string(&mut self) {
        self.strings += 1;
    }

    /// Records that the next string is a time.
    pub(crate) fn time(&mut self) {
        self.times.places.push(self.strings);
        self.strings += 1;
    }

    pub(crate) fn done(self) -> Times {
        self.times
    }
}

impl Times {
    /// The value for comparisons: it has the keys of the times in place of their texts.
    pub(crate) fn key<'v>(&self, value: &'v Value) -> Cow<'v, Value> {
        if self.places.is_empty() {
            return Cow::Borrowed(value);
        }
        Cow::Owned(self.keyed(value.clone()))
    }

    /// As [`Times::key`], for a value that the caller owns.
    pub(crate) fn keyed(&self, mut value: Value) -> Value {
        if !self.places.is_empty() {
            self.replace(&mut value, &mut 0);
        }
        value
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Whether the whole value is one time.
    pub(crate) fn are_all(&self, value: &Value) -> bool {
        matches!(value, Value::String(_)) && !self.is_empty()
    }

    /// Replaces the texts of times with their keys. `strings` is the number of strings so far.
    fn replace(&self, value: &mut Value, strings: &mut u32) {
        match value {
            Value::String(text) => {
                if self.places.binary_search(strings).is_ok()
                    && let Some(time) = DateTime::parse(text)
                {
                    *text = time.key();
                }
                *strings += 1;
            }
            Value::Array(values) => {
                for value in values {
                    self.replace(value, strings);
                }
            }
            Value::Object(fields) => {
                for (_, value) in fields {
                    self.replace(value, strings);
                }
            }
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => {}
        }
    }
}
