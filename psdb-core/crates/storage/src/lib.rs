//! The B+ trees and the write-ahead log of PSDB.
//!
//! This crate is a part of `psdb-core`, which has its module under the same name. Depend on that
//! crate: this one has no API of its own.

pub mod storage;

// The code and its examples name these as `psdb-core` does.
pub use psdb_core_base::*;
