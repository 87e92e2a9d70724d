//! Runs a planned query: reads documents or index entries, filters, sorts and combines them.

pub(super) mod aggregate;
pub(super) mod brief;
pub(super) mod executor;
pub(super) mod id_stream;
pub(super) mod index_only;
pub(super) mod index_order_scan;
pub(super) mod index_scan;
pub(super) mod ordered_ids;
pub(super) mod parallel;
pub(super) mod prefetch;
pub(super) mod resume;
pub(super) mod selection;
pub(super) mod skipped;
mod spilled;
mod time_order_scan;
pub(super) mod top_k;
