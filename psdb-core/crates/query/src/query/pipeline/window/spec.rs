//! The description of a window step.

use serde::{Deserialize, Serialize};

use crate::query::Lambda;
use crate::query::pipeline::{Function, SortKey};

/// Fields that depend on the other results of the same partition, as with `OVER` in SQL.
///
/// The results come in the order of their partitions, and within each in the order of the window.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
#[must_use = "a window does nothing until it is a step of a pipeline"]
pub struct Window {
    /// Results with equal values of these lambdas are one partition. Without any, all results are.
    pub partition: Vec<Lambda>,
    /// The order within a partition. Results with equal keys are *ties*, and keep their order.
    pub order: Vec<SortKey>,
    /// The name and the function of each new field.
    pub functions: Vec<(String, WindowFunction)>,
}

/// What a window computes for each result.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum WindowFunction {
    /// Its position, from 1.
    RowNumber,
    /// The position of the first of its ties: 1, 1, 3.
    Rank,
    /// The same without gaps: 1, 1, 2.
    DenseRank,
    /// Its bucket, from 1, if the partition is cut into this many. The larger ones come first.
    Ntile(u64),
    /// The value of the result this many positions before it; null outside the partition.
    Lag(Lambda, u64),
    /// The value of the result this many positions behind it; null outside the partition.
    Lead(Lambda, u64),
    /// The value of the first result of its frame.
    First(Lambda, Frame),
    /// The value of the last result of its frame.
    Last(Lambda, Frame),
    /// An aggregate of the results of its frame.
    Aggregate(Function, Frame),
}

/// Which results of its partition count for a result. It is always one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Frame {
    /// How many before it. `u64::MAX` means all.
    pub preceding: u64,
    /// How many behind it. `u64::MAX` means all.
    pub following: u64,
    /// Whether the ties behind it count in any case.
    pub with_ties: bool,
}

impl Window {
    /// One partition of all results.
    pub fn all() -> Window {
        Window::default()
    }

    /// One partition for each value of `key`.
    pub fn by(key: impl Into<Lambda>) -> Window {
        Window::all().and_by(key)
    }

    /// Adds a further key of the partitions.
    pub fn and_by(mut self, key: impl Into<Lambda>) -> Window {
        self.partition.push(key.into());
        self
    }

    /// Orders each partition by the first key, then by the next.
    pub fn order(self, keys: impl Into<Vec<SortKey>>) -> Window {
        Window { order: keys.into(), ..self }
    }

    /// Adds a field.
    pub fn with(mut self, name: &str, function: WindowFunction) -> Window {
        self.functions.push((name.to_owned(), function));
        self
    }

    /// Adds [`WindowFunction::Aggregate`].
    pub fn aggregate(self, name: &str, function: Function, frame: Frame) -> Window {
        self.with(name, WindowFunction::Aggregate(function, frame))
    }
}

impl Frame {
    /// The whole partition.
    pub const PARTITION: Frame = Frame::rows(u64::MAX, u64::MAX);
    /// From the first result of the partition to the current one.
    pub const RUNNING: Frame = Frame::rows(u64::MAX, 0);

    /// The current result, with this many before it and behind it.
    pub const fn rows(preceding: u64, following: u64) -> Frame {
        Frame { preceding, following, with_ties: false }
    }

    /// Also the ties behind the current result. [`Frame::RUNNING`] with them is the default of SQL.
    pub const fn with_ties(self) -> Frame {
        Frame { with_ties: true, ..self }
    }
}
