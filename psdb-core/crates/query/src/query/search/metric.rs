//! Cosine, dot product and distance of two vectors, exactly.
//!
//! Invariant: sums are in the order of the elements, so all machines have the same result.

use crate::codec::ValueRef;
use crate::query::Meter;
use crate::query::eval::exception::{Eval, raised, value_error};
use crate::query::eval::object::Object;

/// How many elements count as one step.
const ELEMENTS_PER_STEP: usize = 4;

/// How two vectors are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The cosine of their angle, from -1 to 1.
    Cosine,
    /// Their dot product.
    Dot,
    /// Their Euclidean distance.
    Distance,
}

impl Metric {
    /// Returns the metric whose function in lambdas has this name.
    pub fn named(name: &str) -> Option<Metric> {
        [Metric::Cosine, Metric::Dot, Metric::Distance].into_iter().find(|it| it.name() == name)
    }

    /// Returns `cosine`, `dot` or `distance`.
    pub fn name(self) -> &'static str {
        match self {
            Metric::Cosine => "cosine",
            Metric::Dot => "dot",
            Metric::Distance => "distance",
        }
    }

    /// Returns whether a sort has to be descending, so that the nearest vector comes first.
    pub fn is_descending(self) -> bool {
        self != Metric::Distance
    }

    /// The value for two vectors.
    pub(in crate::query) fn of(self, a: &[f64], b: &[f64]) -> Eval<f64> {
        if a.len() != b.len() {
            return Err(value_error(format!(
                "the vectors have {} and {} elements",
                a.len(),
                b.len()
            )));
        }
        let pairs = a.iter().zip(b);
        let value = match self {
            Metric::Dot => pairs.fold(0.0, |sum, (a, b)| sum + a * b),
            Metric::Distance => pairs.fold(0.0, |sum, (a, b)| sum + (a - b) * (a - b)).sqrt(),
            Metric::Cosine => {
                let [mut ab, mut aa, mut bb] = [0.0_f64; 3];
                for (a, b) in pairs {
                    (ab, aa, bb) = (ab + a * b, aa + a * a, bb + b * b);
                }
                let lengths = aa.sqrt() * bb.sqrt();
                if lengths == 0.0 {
                    return Err(value_error("a vector of zeros has no cosine").into_unknown());
                }
                if lengths.is_finite() { (ab / lengths).clamp(-1.0, 1.0) } else { lengths }
            }
        };
        if value.is_finite() { Ok(value) } else { Err(raised("OverflowError", "math range error")) }
    }
}

/// The elements of a list of numbers.
pub(in crate::query) fn elements(vector: &Object<'_>, meter: &Meter) -> Eval<Vec<f64>> {
    let number = |element: &Object<'_>| match element {
        Object::Float(number) => Ok(*number),
        Object::Int(number) => Ok(*number as f64),
        other => {
            Err(other.type_error(format!("a vector must have numbers, not {}", other.type_name())))
        }
    };
    let room = |length: usize| {
        meter.charge((length / ELEMENTS_PER_STEP) as u64)?;
        meter.allocate(8 * length as u64).map(|()| Vec::with_capacity(length))
    };

    match vector {
        Object::Array(array) => {
            let mut numbers = room(array.len())?;
            for element in array.iter() {
                numbers.push(match element {
                    ValueRef::Float(number) => number,
                    other => number(&Object::of(other))?,
                });
            }
            Ok(numbers)
        }
        Object::List(items) | Object::Tuple(items) => {
            let mut numbers = room(items.len())?;
            for item in items.iter() {
                numbers.push(number(item)?);
            }
            Ok(numbers)
        }
        other => {
            Err(other.type_error(format!("a vector must be a list, not {}", other.type_name())))
        }
    }
}
