//! The keys of encrypted directories and backups.

use std::path::PathBuf;

use psdb::{EncryptionKey, encryption};
use pyo3::prelude::*;

use crate::call::Call;
use crate::failure::OrRaise as _;
use crate::process::Process;
use crate::reply::data;

/// A key, whose `repr` does not show it.
#[pyclass(frozen, from_py_object, module = "psdb._native")]
#[derive(Clone)]
pub(crate) struct Key(pub(crate) EncryptionKey);

#[pyfunction]
pub(crate) fn key(py: Python<'_>, secret: &[u8]) -> PyResult<Key> {
    encryption::key(secret).map(Key).or_raise(py)
}

#[pyfunction]
pub(crate) fn key_from_file(py: Python<'_>, file: PathBuf) -> PyResult<Key> {
    encryption::key_from_file(file).map(Key).or_raise(py)
}

#[pyfunction]
pub(crate) fn rotate_key(
    py: Python<'_>,
    directory: PathBuf,
    key: Key,
    new_key: Option<Key>,
) -> PyResult<Call> {
    Ok(Call::new(Process::current(py)?, async move {
        Ok(data!(encryption::rotate_key(directory, key.0, new_key.map(|key| key.0)).await?))
    }))
}
