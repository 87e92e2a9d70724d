//! The frozen forms of what is stored, and their conversions to and from today's types.
//!
//! Invariant: a form here never changes. Logs of all releases are replayed, and replicas compare
//! the bytes of their states.

pub(crate) mod error;
