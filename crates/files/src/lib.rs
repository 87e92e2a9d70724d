//! The file formats that PSDB imports and exports.
//!
//! This crate is a part of `psdb`, which has its module under the same name. Depend on that crate:
//! this one has no API of its own.

pub mod files;

// The code names these as `psdb` does.
#[allow(clippy::wildcard_imports, reason = "psdb has all names of psdb-core")]
use psdb_core::*;
use psdb_operations::{duration, encryption, operations};
