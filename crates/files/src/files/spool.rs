//! An encrypted temporary file in `TMPDIR`, which is written once and then read from its start.

use std::io::{self, Read, Write};

use crate::Error;
use crate::encryption::client_env;
use crate::env::{Env, SpillLimits};
use crate::internal::env::TemporaryFile;

pub(super) struct Spool {
    file: TemporaryFile,
    written: u64,
    read: u64,
}

impl Spool {
    pub(super) fn create() -> io::Result<Spool> {
        Ok(Spool { file: unlimited_file()?, written: 0, read: 0 })
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.append(bytes).map_err(failed)?;
        self.written += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (self.written - self.read).min(buffer.len() as u64) as usize;
        self.file.read_at(&mut buffer[..count], self.read).map_err(failed)?;
        self.read += count as u64;
        Ok(count)
    }
}

/// An encrypted temporary file that only the disk limits.
pub(super) fn unlimited_file() -> io::Result<TemporaryFile> {
    unlimited_env(SpillLimits::default().memory_bytes).temporary_file().map_err(failed)
}

/// An environment whose temporary files only the disk limits. A sort in it has this much memory.
pub(super) fn unlimited_env(memory_bytes: u64) -> Env {
    let env = client_env();
    env.set_spill_limits(SpillLimits { memory_bytes, disk_bytes: u64::MAX });
    env
}

/// Leaves out the words about queries.
pub(super) fn failed(error: Error) -> io::Error {
    match error {
        Error::QueryLimit { limit } => io::Error::other(limit),
        error => io::Error::other(error),
    }
}
