//! The calls that the benchmarks `lookups` and `http` make on a cluster.

mod callers;
mod rows;
mod web;

pub use callers::{Call, Caller};
pub use rows::{MOST_CLIENTS, Operation, Row};
