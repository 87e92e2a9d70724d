//! Small files of a directory, which are read and replaced as a whole.
//!
//! Invariant: after a crash such a file is the old one or the new one.

use std::io;
use std::path::Path;

use bytes::Bytes;

use super::StorageError;
use crate::env::{Disk, OpenMode};

const MAX_BYTES: u64 = 1 << 20;

/// Reads a file. `None` if there is no such file.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Bytes>, StorageError> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("open", path, error)),
    };

    let read_failed = |error| StorageError::io("read", path, error);
    let length = file.len().map_err(read_failed)?;
    if length > MAX_BYTES {
        let reason = format!("it has {length} bytes; the limit is {MAX_BYTES}");
        return Err(StorageError::corrupt(path, 0, reason));
    }

    let mut bytes = vec![0; length as usize];
    let read = file.read_at(&mut bytes, 0).map_err(read_failed)?;
    bytes.truncate(read);
    Ok(Some(bytes.into()))
}

/// Replaces a file durably.
pub(super) fn replace(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let part = dir.join(format!("{name}.part"));
    let file = disk.open(&part, OpenMode::Create)?;
    // A crash may have left a longer file.
    file.set_len(0)?;
    file.write_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&part, &dir.join(name))?;
    disk.sync_dir(dir)
}
