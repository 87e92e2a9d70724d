//! The paths of fields, as all front ends read and write them.

use psdb::FieldPath;
use psdb::query::Lambda;
use pyo3::prelude::*;

use crate::failure::{OrRaise as _, refused};

/// The names in a path.
#[pyfunction]
pub(crate) fn path_names(py: Python<'_>, path: &str) -> PyResult<Vec<String>> {
    let path = FieldPath::parse(path).map_err(refused).or_raise(py)?;
    Ok(path.names().map(str::to_owned).collect())
}

/// The path with these names, and the text of the lambda that reads it.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "Python's arguments are converted")]
pub(crate) fn path_texts(names: Vec<String>) -> (String, String) {
    let path = FieldPath::of(names.iter().map(String::as_str));
    (path.to_string(), Lambda::of_path(&path).into_text())
}
