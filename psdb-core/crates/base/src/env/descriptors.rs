//! The limit for descriptors: how many files and connections the process may have open at the same
//! time.
//!
//! A process starts with a low soft limit, often 1,024, because some old programs cannot use more.
//! Other programs may raise it to the hard limit. The program decides that, so this library never
//! does it by itself. Windows has one high limit, which cannot be changed.
//!
//! **Not supported:** how many descriptors are in use.

use std::io;

use super::system;

/// The present limit: how many descriptors the process may have.
pub fn limit() -> u64 {
    system::descriptor_limit()
}

/// Raises the soft limit as far as the system allows, and returns the new limit.
///
/// # Errors
///
/// The error of the operating system. The limit has not changed then.
pub fn raise_limit() -> io::Result<u64> {
    system::raise_descriptor_limit()?;
    Ok(limit())
}
