//! `psdb._native`: the operations of PSDB for the Python package in `python/psdb`.
//!
//! ```text
//! Python objects ─► `input` ─► a method of `Client` ─► `Call` ─► `Reply` ─► Python objects
//!                                                       ├ wait: on this thread, without the GIL
//!                                                       └ start: as a task, which rings a `Bell`
//! ```
//! A method only decodes its arguments and returns a call. So blocking code and `asyncio` use the
//! same methods. Lambdas arrive as text with values; the Python package translates real ones.
//!
//! Invariants:
//! 1. No thread of PSDB runs Python code or waits for the GIL.
//! 2. What a process has made is neither used nor dropped in a child after `fork` (`process`).

// PyO3 passes most arguments by value, and Python names them.
#![allow(clippy::needless_pass_by_value, clippy::too_many_arguments)]

mod administration;
mod bell;
mod call;
mod client;
mod connection;
mod databases;
mod documents;
mod exit;
mod failure;
mod faults;
mod feed_reader;
mod feeds;
mod files;
mod forks;
mod input;
mod keys;
mod known_texts;
mod locks;
mod mutex;
mod names;
mod parquet_copies;
mod paths;
mod process;
mod reply;
mod rows;
mod search;
mod shell;
mod specs;
mod transactions;
mod users;

use pyo3::prelude::*;

// The GIL keeps other threads out of the locks of this crate while one forks.
#[pymodule(name = "_native", gil_used = true)]
fn native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    forks::watch(module.py())?;
    exit::watch(module.py())?;
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<bell::Bell>()?;
    module.add_class::<call::Call>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<rows::Rows>()?;
    module.add_class::<documents::Documents>()?;
    module.add_class::<databases::Databases>()?;
    module.add_class::<administration::Administration>()?;
    module.add_class::<feeds::Feeds>()?;
    module.add_class::<feed_reader::FeedReader>()?;
    module.add_class::<known_texts::BoundText>()?;
    module.add_class::<locks::Locks>()?;
    module.add_class::<users::Users>()?;
    module.add_class::<files::Files>()?;
    module.add_class::<parquet_copies::ParquetCopies>()?;
    module.add_class::<faults::Faults>()?;
    module.add_class::<transactions::Transaction>()?;
    module.add_class::<transactions::Attempts>()?;
    module.add_function(wrap_pyfunction!(connection::open, module)?)?;
    module.add_function(wrap_pyfunction!(connection::memory, module)?)?;
    module.add_function(wrap_pyfunction!(connection::cluster, module)?)?;
    module.add_function(wrap_pyfunction!(connection::connect, module)?)?;
    module.add_class::<keys::Key>()?;
    module.add_function(wrap_pyfunction!(keys::key, module)?)?;
    module.add_function(wrap_pyfunction!(keys::key_from_file, module)?)?;
    module.add_function(wrap_pyfunction!(keys::rotate_key, module)?)?;
    module.add_function(wrap_pyfunction!(files::matching_paths, module)?)?;
    module.add_function(wrap_pyfunction!(files::prune_backups, module)?)?;
    module.add_function(wrap_pyfunction!(files::verify_backup, module)?)?;
    module.add_function(wrap_pyfunction!(input::stored, module)?)?;
    module.add_function(wrap_pyfunction!(known_texts::known_text, module)?)?;
    module.add_function(wrap_pyfunction!(known_texts::note_text, module)?)?;
    module.add_function(wrap_pyfunction!(paths::path_names, module)?)?;
    module.add_function(wrap_pyfunction!(paths::path_texts, module)?)?;
    module.add_function(wrap_pyfunction!(search::search_function, module)?)?;
    module.add_function(wrap_pyfunction!(specs::renamed_text, module)?)?;
    module.add_function(wrap_pyfunction!(shell::shell, module)?)?;
    #[cfg(debug_assertions)]
    module.add_function(wrap_pyfunction!(call::planted_panic, module)?)?;
    Ok(())
}
