//! `ParquetCopies`: takes the Parquet that pyarrow makes of the Arrow files of an import.

use std::path::PathBuf;

use pyo3::prelude::*;

#[pyclass(module = "psdb._native")]
pub(crate) struct ParquetCopies(pub(crate) psdb::internal::files::ParquetCopies);

#[pymethods]
impl ParquetCopies {
    #[new]
    fn new() -> ParquetCopies {
        ParquetCopies(psdb::internal::files::ParquetCopies::default())
    }

    fn append(&mut self, py: Python<'_>, original: PathBuf, bytes: &[u8]) -> PyResult<()> {
        Ok(py.detach(|| self.0.append(&original, bytes))?)
    }
}
