//! Unpacks the files that released builds have written.

use std::path::{Path, PathBuf};

use lzma_rust2::XzReader;
use tempfile::TempDir;

/// Unpacks an archive of `tests/released` into a temporary directory.
pub(crate) fn unpack(name: &str) -> TempDir {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name);
    let packed = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let place = tempfile::tempdir().expect("a directory");
    let unpacked = tar::Archive::new(XzReader::new(&packed[..], false)).unpack(place.path());
    unpacked.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    place
}

pub(crate) fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
