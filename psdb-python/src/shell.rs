//! The command `psdb`, for `python -m psdb`. It shares the engine with the rest of this module.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::PathBuf;

use pyo3::prelude::*;

/// Runs a command line, and returns its exit code.
#[pyfunction]
pub(crate) fn shell(py: Python<'_>, words: Vec<OsString>, manual: PathBuf) -> u8 {
    py.detach(|| {
        let exit = psdb_cli::main(words, Some(manual));
        // Only a program in Rust does this at its end.
        let _closed = std::io::stdout().flush();
        exit
    })
}
