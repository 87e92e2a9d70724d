//! Routing: sends a request to the right node, and again if necessary.
//!
//! Invariant: this module imports nothing else of `client`.

pub(super) mod combiner;
pub(super) mod idempotency;
pub(super) mod long_poll;
pub(super) mod map_cache;
pub(super) mod query_handle;
pub(super) mod reinsert;
pub(super) mod router;
pub(super) mod session;
pub(super) mod write_id;
