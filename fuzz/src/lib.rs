//! What the fuzz targets share. Targets for text begin with the files in `seeds`. Targets for
//! binary forms make valid bytes, and read their input as changes to them.

use std::path::Path;

use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::env::SimDisk;

/// A document with a value of each type.
pub const DOCUMENT: &str = r#"{"a": 3, "s": "Hello", "l": [1, "x", null, true], "m": {"x": 1.5}}"#;

/// Applies changes: each has an offset of three bytes, a count, and the new bytes. The count 255
/// cuts off the rest.
pub fn changed(valid: &[u8], mut changes: &[u8]) -> Vec<u8> {
    let mut bytes = valid.to_vec();
    while let Some((&[a, b, c, count], rest)) = changes.split_first_chunk() {
        let at = u32::from_le_bytes([a, b, c, 0]) as usize % bytes.len();
        if count == u8::MAX {
            bytes.truncate(at);
            break;
        }

        let count = usize::from(count % 16).min(rest.len()).min(bytes.len() - at);
        bytes[at..at + count].copy_from_slice(&rest[..count]);
        changes = &rest[count..];
    }
    bytes
}

/// Copies the files of a folder to a new disk. The first byte of the input chooses one of them, and
/// the rest changes it.
pub fn with_changed_file(valid: &SimDisk, folder: &str, input: &[u8]) -> SimDisk {
    let folder = Path::new(folder);
    let (chosen, changes) = input.split_first().unwrap_or((&0, &[]));
    let disk = SimDisk::volatile();
    disk.create_dir_all(folder).expect("a folder");

    let names = valid.list(folder).expect("a folder");
    for (number, name) in names.iter().enumerate() {
        let file = valid.open(&folder.join(name), OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("a read");
        if number == usize::from(*chosen) % names.len() && !bytes.is_empty() {
            bytes = changed(&bytes, changes);
        }

        let copy = disk.open(&folder.join(name), OpenMode::Create).expect("a file");
        copy.write_at(&bytes, 0).expect("a write");
    }
    disk
}

/// Runs `work` with virtual time.
pub fn run<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(work)
}
