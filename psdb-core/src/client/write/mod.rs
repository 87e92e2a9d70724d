//! Writes of documents. Each call becomes commits in the log of one shard, or of several.
//!
//! ```text
//! insert   new documents ───────────────┬─► commits: the client has made them
//! one      given fields, a deletion ────┘
//!          a lambda, upsert, unset ─────┬─► change: the leader plans it
//! claim    the first match of a lambda ─┘
//! many     all matches of a lambda ───────► steps that the leader plans
//! ```
//!
//! Invariant: an error says whether the call may have been applied, by any attempt that the client
//! knows of.
//!
//! **See also:** `route::shard_write` has the retry loop.

pub(super) mod atomic;
pub(super) mod change;
pub(super) mod claim;
pub(super) mod commits;
pub(super) mod insert;
pub(super) mod insert_error;
mod key;
pub(super) mod many;
pub(super) mod once;
pub(super) mod one;
mod optimistic;
pub(super) mod patch;
mod reinsert;
pub(super) mod runs;
