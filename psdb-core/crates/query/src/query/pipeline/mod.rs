//! Pipelines: steps that filter, compute, unnest, join, group and sort, in any order.
//!
//! Start one with `Database::pipeline`. This module has the types that
//! describe its steps.
//!
//! ```text
//! PipelineSpec ─► plan ─► segment | segment | ...
//!                            │         └─ in the client (runner)
//!                            └─ on every shard (part) ─► pages of records ─► merged by the client
//! ```
//! Every result has a *place*: bytes whose order is the order of the results. It begins as the id
//! of a document. `unnest` and `join` append a number, `sort` puts its keys in front, and `group`
//! replaces it with its keys. Results travel as records whose keys are their places, so shards,
//! cores and temporary files are all merged in the same way.
//!
//! Invariant: results and their places depend neither on the number of shards, nor on indexes, nor
//! on where a step runs, nor on what was spilled.

mod group;
mod job;
mod join;
mod named_fields;
mod notes;
mod part;
mod plan;
mod report;
mod row;
mod runner;
mod segment;
mod spec;

pub use group::Reducer;
pub use join::{JOIN_BYTES, Table};
pub use named_fields::Unseen;
pub use notes::{JoinedField, Noting};
pub use part::PartRun;
pub use part::ShardPart;
pub use plan::{Plan, Planned};
pub use report::Report;
pub use row::{check_rows, records_of, value_of};
pub use runner::{Progress, Runner};
pub use segment::{Action, End, Grouping, Joining, Label, Segment};
pub use spec::{Function, Join, PipelineSpec, SortKey, Step, Summary};
