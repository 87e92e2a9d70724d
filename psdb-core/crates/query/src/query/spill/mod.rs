//! Sorts any number of records within a fixed amount of memory: an external merge sort.
//!
//! ```text
//! push ─► buffer ── full ─► sorted run ─► blocks in a temporary file ─┐
//!            └───── at the end: a last run, in memory if it is small ─┴─► merge ─► pages
//! ```
//! - `records`: keys with values, and their merge. `key`: bytes that sort as values do.
//! - `sorter`: makes the runs. `runs`: keeps and merges them. `blocks`: their parts.
//! - `spool`: keeps records in their order, for a window.
//!
//! Sorts, groups, windows and samples all are sorts of records, so they spill in the same way.

mod blocks;
pub(super) mod key;
mod records;
mod runs;
mod sorter;
mod spool;
#[cfg(test)]
mod tests;

pub use records::{Merger, Records, append_bytes};
pub(crate) use records::{Record, append};
pub use runs::{Runs, Sorted};
pub use sorter::Sorter;
pub(super) use spool::{Spool, SpoolReader};

/// About how many bytes of records are passed on at once.
pub const PAGE_BYTES: usize = 1 << 20;
