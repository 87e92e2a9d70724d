//! What every layer of PSDB uses: types, encodings, and the clock, randomness and disk.
//!
//! This crate is a part of `psdb-core`, which has its modules under the same names. Depend on that
//! crate: this one has no API of its own.

pub mod codec;
pub mod env;
pub mod sorted;
pub mod types;

// The examples name these as `psdb-core` does.
pub use types::*;
