//! The directory in which benchmarks keep their files.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// Creates a directory on a real disk. It is removed when the result is dropped. `/tmp` is not
/// used, because it may be in memory.
pub fn scratch() -> TempDir {
    tempfile::tempdir_in(scratch_place()).expect("a directory")
}

/// The directory that has all those of [`scratch`].
pub fn scratch_place() -> PathBuf {
    let place = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/scratch");
    std::fs::create_dir_all(&place).expect("a directory");
    place
}
