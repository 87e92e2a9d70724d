//! What `psdb` and `psdb-files` both need: operations as data, durations, and the cipher.
//!
//! This crate is a part of `psdb`, which has its modules under the same names. Depend on that
//! crate: this one has no API of its own.

pub mod duration;
pub mod encryption;
pub mod operations;
