//! The aggregates of `Database::group`, exact sums, and the size of a value in memory.
//!
//! **See also:** `pipeline::group`, which computes groups.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

mod sum;

use serde::{Deserialize, Serialize};

pub use sum::Sum;

use crate::types::Value;

/// The value that is computed for each group. Every lambda is Python text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Aggregate {
    /// How many documents there are.
    Count,
    /// The sum of a lambda's values.
    Sum(String),
    /// The mean of a lambda's values, a float.
    Average(String),
    /// The smallest of a lambda's values, in the sort order.
    Min(String),
    /// The largest of a lambda's values, in the sort order.
    Max(String),
    /// All of a lambda's values, in `_id` order.
    Collect(String),
}

impl Aggregate {
    /// The sum of the values that a lambda returns.
    pub fn sum(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Sum(lambda.into())
    }

    /// The mean of the values that a lambda returns.
    pub fn average(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Average(lambda.into())
    }

    /// The smallest value that a lambda returns.
    pub fn min(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Min(lambda.into())
    }

    /// The largest value that a lambda returns.
    pub fn max(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Max(lambda.into())
    }

    /// All values that a lambda returns.
    pub fn collect(lambda: impl Into<String>) -> Aggregate {
        Aggregate::Collect(lambda.into())
    }

    pub fn lambda(&self) -> Option<&str> {
        match self {
            Aggregate::Count => None,
            Aggregate::Sum(lambda)
            | Aggregate::Average(lambda)
            | Aggregate::Min(lambda)
            | Aggregate::Max(lambda)
            | Aggregate::Collect(lambda) => Some(lambda),
        }
    }
}

/// About how many bytes a value takes in memory.
pub fn size(value: &Value) -> u64 {
    let inner: u64 = match value {
        Value::String(text) => text.len() as u64,
        Value::Array(values) => values.iter().map(size).sum(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| name.len() as u64 + 24 + size(value)).sum()
        }
        _ => 0,
    };
    32 + inner
}
