//! Blocks of records, in memory or in a temporary file.
//!
//! If a block cannot be written, it stays in memory, up to [`FALLBACK_FACTOR`] times the memory of
//! a sort. So a full disk only fails queries that are large.

use std::sync::Arc;

use bytes::Bytes;

use super::records::{Records, make_room};
use crate::env::{Env, TemporaryFile};
use crate::types::Result;

/// The memory of a sort has room for this many blocks.
const BLOCKS_IN_MEMORY: usize = 256;
const FALLBACK_FACTOR: usize = 4;

/// Some records that follow each other.
pub(super) enum Block {
    InMemory(Bytes),
    OnDisk { file: Arc<TemporaryFile>, offset: u64, len: usize, checksum: u32 },
}

/// Makes blocks, and counts their bytes.
pub(super) struct BlockWriter {
    pub(super) env: Env,
    /// It is deleted with the last of its blocks.
    pub(super) file: Option<Arc<TemporaryFile>>,
    /// The bytes of the blocks in memory.
    pub(super) held_bytes: usize,
    pub(super) spilled_bytes: u64,
}

impl Block {
    pub(super) fn read(&self) -> Result<Records> {
        Ok(match self {
            Block::InMemory(bytes) => Records::new(bytes.clone()),
            Block::OnDisk { file, offset, len, checksum } => {
                Records::new(file.read(*offset, *len, *checksum)?)
            }
        })
    }
}

impl BlockWriter {
    pub(super) fn new(env: &Env) -> BlockWriter {
        BlockWriter { env: env.clone(), file: None, held_bytes: 0, spilled_bytes: 0 }
    }

    /// A block ends with the record with which it reaches this size.
    pub(super) fn block_bytes(&self) -> usize {
        (self.env.sort_memory_bytes() / BLOCKS_IN_MEMORY).clamp(64, 64 << 10)
    }

    pub(super) fn keep(&mut self, bytes: &[u8], spills: bool) -> Result<Block> {
        let room = FALLBACK_FACTOR * self.env.sort_memory_bytes();
        match spills.then(|| self.write(bytes)) {
            Some(Ok(block)) => Ok(block),
            Some(Err(error)) if self.held_bytes + bytes.len() > room => Err(error),
            _ => {
                self.held_bytes += bytes.len();
                let mut kept = Vec::new();
                make_room(&mut kept, bytes.len(), self.block_bytes());
                kept.extend_from_slice(bytes);
                Ok(Block::InMemory(kept.into()))
            }
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<Block> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(Arc::new(self.env.temporary_file()?)).clone(),
        };
        let offset = file.append(bytes)?;
        self.spilled_bytes += bytes.len() as u64;
        Ok(Block::OnDisk { file, offset, len: bytes.len(), checksum: crc32fast::hash(bytes) })
    }
}
