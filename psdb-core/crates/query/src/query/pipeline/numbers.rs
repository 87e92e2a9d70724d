//! What groups and windows do with the numbers of their aggregates.

use super::job::{Flow, Stop};
use super::row::Row;
use super::segment::{Call, Measure};
use crate::codec::ValueRef;
use crate::query::PyError;
use crate::query::eval::explanation;
use crate::query::program::Computed;
use crate::types::{Error, Value};

/// A value for a sum.
#[derive(Clone, Copy)]
pub(super) enum Number {
    Int(i128),
    Float(f64),
}

impl Number {
    pub(super) fn float(self) -> f64 {
        match self {
            Number::Int(number) => number as f64,
            Number::Float(number) => number,
        }
    }
}

#[inline]
pub(super) fn number(value: Computed<'_>, measure: &Measure) -> Flow<Number> {
    Ok(match value {
        Computed::Part(ValueRef::Int(number)) | Computed::New(Value::Int(number), _) => {
            Number::Int(number)
        }
        Computed::Part(ValueRef::Float(number)) | Computed::New(Value::Float(number), _) => {
            Number::Float(number)
        }
        Computed::Part(ValueRef::Bool(truth)) | Computed::New(Value::Bool(truth), _) => {
            Number::Int(truth.into())
        }
        other => return Err(no_number(&other, measure)),
    })
}

#[cold]
fn no_number(value: &Computed<'_>, measure: &Measure) -> Stop {
    let name = match value {
        Computed::Part(value) => Row::of(*value).type_name(),
        Computed::New(value, times) if times.are_all(value) => "datetime.datetime",
        Computed::New(value, _) => value.type_name(),
    };
    wrong_type(Needed::Number, name, measure.value.as_ref())
}

/// The type of value that a step needs from a lambda.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Needed {
    Number,
    List,
}

/// The exception of a step that has a value of the type `name` in place of the `needed` one.
pub(super) fn wrong_type(needed: Needed, name: &str, call: Option<&Call>) -> Stop {
    let needs = match needed {
        Needed::Number => "an aggregate needs a number",
        Needed::List => "unnest needs a list",
    };
    let code = call.map(|call| call.program().code());
    let cure = explanation::of_result(code, name, needed == Needed::Number);
    PyError { kind: "TypeError", message: format!("{needs}, not '{name}'{cure}") }.into()
}

/// The bits of a float, changed so that they sort as floats do.
pub(super) fn ordered(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 1 { !bits } else { bits | (1 << 63) }
}

/// The float that [`ordered`] has changed.
pub(super) fn unordered(bits: u64) -> f64 {
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}

/// The position of a percentile among `count` sorted values, from 0.
pub(super) fn rank(percent: f64, count: u64) -> f64 {
    percent * count.saturating_sub(1) as f64 / 100.0
}

/// The percentile at a [`rank`], from the values before and behind it.
pub(super) fn interpolated([low, high]: [f64; 2], rank: f64) -> f64 {
    match rank.fract() {
        0.0 => low,
        0.5 => low.midpoint(high),
        // Halves, since the difference may be beyond the largest float.
        part => low + (high / 2.0 - low / 2.0) * part * 2.0,
    }
}

/// The error for a sum that is not finite. `which` follows "the sum".
pub(super) fn overflow(which: &str) -> Error {
    let largest = f64::MAX;
    let limit =
        format!("the sum{which} is beyond the largest float, {largest:e}; sum smaller numbers");
    Error::QueryLimit { limit }
}
