//! How a query finds its documents: a scan of all documents, or ranges of indexes.
//!
//! **See also:** `planner`, which chooses a plan, and `execute`, which runs it.

pub(super) mod access_paths;
pub(super) mod condition;
mod elements;
pub(super) mod field;
pub(super) mod index_order;
pub(super) mod instants;
pub(super) mod planner;
pub(super) mod point;
pub(super) mod ranges;
pub(super) mod ranking;
pub(super) mod spans;
pub(super) mod words;

use std::fmt;
use std::sync::Arc;

use super::PlanTree;
use crate::types::{DocumentId, Value};
use ranges::IndexRanges;
use ranking::Ranking;
use words::WordsAccess;

/// How documents are found. The whole filter runs on every document that the plan yields, unless
/// the keys alone are certain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Plan {
    /// All documents, in `_id` order.
    #[default]
    Scan,
    /// The documents that indexes find, each once.
    Find(Access),
    /// The documents of an index, in its order, until there are enough.
    InOrder {
        ranges: Arc<IndexRanges>,
        /// In how many fields, from the first one on, all entries have the same value.
        fixed: usize,
        descending: bool,
    },
}

/// The documents to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// None, since these conditions exclude each other.
    Nothing(String),
    /// The documents that have an entry in these ranges.
    Index(Arc<IndexRanges>),
    /// The documents that have some words.
    Words(WordsAccess),
    /// The documents of any of these: a union.
    Either(Vec<Access>),
    /// The documents of all of these: an intersection.
    Both(Vec<Access>),
}

/// A plan and its expected cost.
#[derive(Clone, Debug, Default)]
pub(super) struct ChosenPlan {
    pub(super) plan: Plan,
    /// How many documents the plan is expected to read.
    pub(super) documents: u64,
    /// Whether the entries of the plan decide the whole filter, except where a range is not exact
    /// or a value was cut.
    pub(super) is_complete: bool,
    /// The ids of all its documents in ascending order, if the planner has found them already.
    pub(super) known_ids: Option<Vec<DocumentId>>,
    /// Whether the results would take too much memory if they were all sorted. They are read in the
    /// order of an index instead, page by page.
    pub(super) is_large: bool,
    /// Whether this is a scan although an index could be used, because the index would not save
    /// enough.
    pub(super) by_choice: bool,
    /// Search indexes that find the first results of a sort. Then `plan` runs only if they fail to.
    pub(super) ranking: Option<Arc<Ranking>>,
}

impl fmt::Display for IndexRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {}", self.name)?;
        if self.conditions.is_empty() {
            return Ok(());
        }
        write!(f, " where {}", self.conditions.join(" and "))
    }
}

impl Access {
    /// Whether it reads a text index.
    fn has_words(&self) -> bool {
        match self {
            Access::Nothing(_) | Access::Index(_) => false,
            Access::Words(_) => true,
            Access::Either(parts) | Access::Both(parts) => parts.iter().any(Access::has_words),
        }
    }

    /// This access as a step of the plan that a user sees.
    pub(super) fn tree(&self) -> PlanTree {
        let nothing =
            |why: &str| PlanTree::new("nothing", format!("no documents: {why} exclude each other"));
        match self {
            Access::Nothing(why) => nothing(why),
            Access::Index(index) if index.ranges.is_empty() && index.conditions.len() > 1 => {
                nothing(&index.conditions.join(" and "))
            }
            Access::Index(ranges) => index_tree("index", ranges, ""),
            Access::Words(words) => words.tree(),
            Access::Either(parts) => PlanTree::new("union", "documents of any of these")
                .over(parts.iter().map(Access::tree)),
            Access::Both(parts) => PlanTree::new("intersection", "documents of all of these")
                .over(parts.iter().map(Access::tree)),
        }
    }
}

impl Plan {
    /// This plan as a step of the plan that a user sees.
    pub(super) fn tree(&self) -> PlanTree {
        match self {
            Plan::Scan => PlanTree::new("scan", "scan of all documents"),
            Plan::Find(access) => access.tree(),
            Plan::InOrder { ranges, descending, .. } => {
                let how = if *descending { ", from its end" } else { ", in its order" };
                index_tree("index_in_order", ranges, how)
            }
        }
    }
}

/// A step that reads ranges of an index.
fn index_tree(step: &str, ranges: &IndexRanges, how: &str) -> PlanTree {
    let condition = |text: &Arc<str>| Value::String(text.to_string());
    let conditions = ranges.conditions.iter().map(condition).collect();
    let shown: Vec<Value> = ranges.ranges.iter().take(MAX_LISTED_RANGES).map(range_value).collect();

    let count = match ranges.ranges.len() {
        1 => String::new(),
        several => format!(", {several} ranges"),
    };

    PlanTree::new(step, format!("{ranges}{count}{how}"))
        .fact("index", Value::String(ranges.name.as_str().to_owned()))
        .fact("conditions", Value::Array(conditions))
        .fact("ranges", Value::Int(ranges.ranges.len() as i128))
        .fact("keys", Value::Array(shown))
}

/// How many ranges a step lists. The others are only counted.
const MAX_LISTED_RANGES: usize = 8;

/// The two ends of a range in hexadecimal digits.
fn range_value(range: &ranges::KeyRange) -> Value {
    Value::Array(vec![Value::String(hex(&range.low)), Value::String(hex(&range.high))])
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        for digit in [byte >> 4, byte & 15] {
            text.extend(char::from_digit(u32::from(digit), 16));
        }
    }
    text
}
