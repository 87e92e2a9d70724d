//! Records that are written once and then read in their order, at several positions at once.
//!
//! The first ones stay in memory, as many as a sort keeps there. Each reader holds one block.

use super::blocks::{Block, BlockWriter};
use super::records::{Record, Records};
use crate::env::Env;
use crate::types::Result;

/// A list of records of any length.
pub(crate) struct Spool {
    writer: BlockWriter,
    blocks: Vec<Block>,
    /// The records that are in no block yet.
    last: Vec<u8>,
    count: u64,
}

/// A position in a [`Spool`], which only moves forward.
#[derive(Default)]
pub(crate) struct SpoolReader {
    next_block: usize,
    records: Records,
    /// That of the first of `records`.
    position: u64,
}

impl Spool {
    pub(crate) fn new(env: &Env) -> Spool {
        Spool { writer: BlockWriter::new(env), blocks: Vec::new(), last: Vec::new(), count: 0 }
    }

    pub(crate) fn push(&mut self, record: Record<'_>) -> Result<()> {
        self.last.extend_from_slice(record.bytes);
        self.count += 1;
        if self.last.len() < self.writer.block_bytes() { Ok(()) } else { self.flush() }
    }

    /// Makes all records readable.
    pub(crate) fn flush(&mut self) -> Result<()> {
        if !self.last.is_empty() {
            let room = self.writer.env.sort_memory_bytes();
            let spills = self.writer.held_bytes + self.last.len() > room;
            self.blocks.push(self.writer.keep(&self.last, spills)?);
            self.last.clear();
        }
        Ok(())
    }

    /// Drops all records, and their file.
    pub(crate) fn clear(&mut self) {
        self.blocks.clear();
        self.last.clear();
        (self.count, self.writer.held_bytes, self.writer.file) = (0, 0, None);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// How many bytes it has ever written to disk.
    pub(crate) fn spilled_bytes(&self) -> u64 {
        self.writer.spilled_bytes
    }
}

impl SpoolReader {
    /// The record at `position`, which is below the count of `spool`, and not below that of the
    /// last call.
    #[inline]
    pub(crate) fn at(&mut self, spool: &Spool, position: u64) -> Result<Record<'_>> {
        debug_assert!(position >= self.position, "a reader cannot go back");
        loop {
            while self.position < position && self.records.take().is_some() {
                self.position += 1;
            }
            if !self.records.is_empty() {
                return Ok(self.records.peek().expect("there is one"));
            }
            self.records = spool.blocks[self.next_block].read()?;
            self.next_block += 1;
        }
    }
}
