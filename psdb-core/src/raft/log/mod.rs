//! The log of a group: its entries in the shared write-ahead log, and how long they are kept.

pub(super) mod retention;
pub(super) mod store;
