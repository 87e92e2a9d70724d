//! An encrypted temporary file. Its key is only in memory, so no later process can read it.
//!
//! It only grows. Each full block is one record, with its number as the context. The last, partial
//! block stays in memory, so no record is ever written twice.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use super::Keyring;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, File, OpenMode};
use crate::types::{PlantedBug, is_planted};

const BLOCK_BYTES: usize = 16 << 10;
const RECORD_BYTES: usize = BLOCK_BYTES + Keyring::OVERHEAD_BYTES;

struct PrivateFile {
    file: Arc<dyn File>,
    keyring: Keyring,
    state: Mutex<Blocks, rank::PrivateFile>,
}

#[derive(Default)]
struct Blocks {
    /// How many are in the file.
    written: u64,
    partial: Vec<u8>,
    /// The one that was read last, with its number. The next read usually continues in it.
    last_read: Option<(u64, Vec<u8>)>,
}

impl Blocks {
    fn len(&self) -> u64 {
        self.written * BLOCK_BYTES as u64 + self.partial.len() as u64
    }
}

/// Creates a file that is written only at its end, and read only through the result. It is
/// encrypted if `env` has algorithms. This blocks.
pub(in crate::env) fn create_private_file(env: &Env, path: &Path) -> io::Result<Arc<dyn File>> {
    let file = env.disk.open(path, OpenMode::Create)?;
    let is_snapshot = path.extension().is_some();
    let bug = if is_snapshot { PlantedBug::PlainSnapshot } else { PlantedBug::PlainSpill };
    let Some(algorithms) = env.algorithms.filter(|_| !is_planted(bug)) else {
        return Ok(file);
    };
    let keyring = Keyring::new(algorithms, &[Keyring::random_key(algorithms)]);
    Ok(Arc::new(PrivateFile { file, keyring, state: Mutex::default() }))
}

impl PrivateFile {
    fn read_block(&self, number: u64) -> io::Result<Vec<u8>> {
        let mut record = vec![0; RECORD_BYTES];
        self.file.read_exact_at(&mut record, number * RECORD_BYTES as u64)?;
        let block = self.keyring.decrypt(&number.to_le_bytes(), &mut record);
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "a temporary file is damaged");
        block.map(<[u8]>::to_vec).ok_or_else(damaged)
    }
}

impl File for PrivateFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let state = &mut *self.state.lock();
        if offset >= state.len() {
            return Ok(0);
        }
        let number = offset / BLOCK_BYTES as u64;
        let block = match &mut state.last_read {
            _ if number == state.written => &state.partial,
            Some((known, block)) if *known == number => block,
            last => &last.insert((number, self.read_block(number)?)).1,
        };
        io::Read::read(&mut &block[offset as usize % BLOCK_BYTES..], buffer)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        if offset != state.len() {
            return Err(io::Error::other("a temporary file is written only at its end"));
        }
        if state.partial.len() + data.len() < BLOCK_BYTES {
            state.partial.extend_from_slice(data);
            return Ok(());
        }

        let bytes = [&state.partial, data].concat();
        let (blocks, partial) = bytes.as_chunks::<BLOCK_BYTES>();
        let mut records = Vec::with_capacity(blocks.len() * RECORD_BYTES);
        for (number, block) in (state.written..).zip(blocks) {
            self.keyring.encrypt(&number.to_le_bytes(), block, &mut records);
        }
        self.file.write_at(&records, state.written * RECORD_BYTES as u64)?;
        state.written += blocks.len() as u64;
        state.partial = partial.to_vec();
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.state.lock().len())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl fmt::Debug for PrivateFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateFile").field("file", &self.file).finish_non_exhaustive()
    }
}
