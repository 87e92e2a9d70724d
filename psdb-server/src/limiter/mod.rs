//! Protects every service: limits the number of requests and their time, and catches panics.
//!
//! | what happens | without the limiter | with it |
//! |---|---|---|
//! | a handler panics | CANCELLED | INTERNAL, outcome unknown |
//! | the caller's deadline passes | CANCELLED | DEADLINE_EXCEEDED, outcome unknown |
//! | a message is too large | OUT_OF_RANGE | INVALID_ARGUMENT, not applied |
//! | too many requests at once | they queue without bound | RESOURCE_EXHAUSTED, not applied |
//! | a status is too long for clients | they lose the call, or the connection | its text is cut |
//!
//! It also gives each request a number, which the log lines of all nodes about it have.
//!
//! Invariant: the limiter reports *not applied* only for requests that no handler has seen.
//!
//! **Not supported:** permissions.

mod admission;
mod deadline;
mod request_number;
mod run;

pub(crate) use admission::MAX_REQUESTS;
pub(crate) use deadline::time_left;
pub(crate) use run::Limiter;
