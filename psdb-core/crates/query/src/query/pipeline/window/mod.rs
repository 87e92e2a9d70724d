//! Window functions, for partitions of any size.
//!
//! ```text
//! rows ─► Recorder ─► sort ─► WindowReader: one partition into a spool, and out again ─► rows
//! ```
//! - `record`: runs all lambdas on a row, where the steps before run, and makes one record.
//! - `reader`: reads a partition at several positions: the current row, and the ends of frames.
//! - `aggregate`: the value of a frame that rows enter and leave.
//!
//! Invariant: both ends of a frame only move forward, so each row enters and leaves it once.

mod aggregate;
mod reader;
mod record;
mod spec;

use serde::{Deserialize, Serialize};

pub use reader::{WindowProgress, WindowReader};
pub(super) use record::{Recorder, check};
pub use spec::{Frame, Window, WindowFunction};

use super::segment::{Call, Fields, Key, Measure};

/// A compiled window step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Windowing {
    pub(super) partition: Vec<Call>,
    pub(super) order: Vec<Key>,
    pub(super) columns: Vec<Column>,
    /// The fields of its rows that later steps read.
    pub(super) kept: Fields,
}

/// A new field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    /// Its name, and what it needs of each row.
    pub(super) measure: Measure,
    pub(super) role: Role,
}

/// A [`WindowFunction`] without its lambdas.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Role {
    RowNumber,
    Rank,
    DenseRank,
    Ntile(u64),
    Lag(u64),
    Lead(u64),
    First(Frame),
    Last(Frame),
    Aggregate(Frame),
}

impl Role {
    pub(super) fn is_aggregate(self) -> bool {
        matches!(self, Role::Aggregate(_))
    }
}
