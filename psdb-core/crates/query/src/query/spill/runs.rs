//! Sorted runs of records, in memory or in a temporary file, and their merge.
//!
//! A run is a list of blocks, and a merge holds one block of each run. If these would not fit into
//! memory together, some runs are merged into longer ones first.

use std::collections::VecDeque;

use super::PAGE_BYTES;
use super::blocks::{Block, BlockWriter};
use super::records::{Merger, Records};
use crate::env::Env;
use crate::query::Meter;
use crate::types::Result;

/// Fills a block with the next records of a run, until it has this many bytes.
type Fill<'f> = dyn FnMut(&mut Vec<u8>, usize) -> Result<()> + 'f;

/// Sorted runs that are not merged yet.
pub struct Runs {
    unmerged: VecDeque<Run>,
    writer: BlockWriter,
}

#[derive(Default)]
struct Run {
    blocks: VecDeque<Block>,
    largest_bytes: usize,
}

/// Records in the order of their keys.
#[derive(Default)]
pub struct Sorted {
    runs: Vec<Run>,
    merger: Merger,
    /// How many more records are returned. `u64::MAX` stands for all.
    left: u64,
    held_bytes: usize,
}

impl Runs {
    pub(crate) fn new(env: &Env) -> Runs {
        Runs { unmerged: VecDeque::new(), writer: BlockWriter::new(env) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unmerged.is_empty()
    }

    /// Adds a run, which ends with the first empty block.
    pub(super) fn add(&mut self, spills: bool, fill: &mut Fill<'_>) -> Result<()> {
        let block_bytes = self.writer.block_bytes();
        let mut run = Run::default();
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            fill(&mut bytes, block_bytes)?;
            if bytes.is_empty() {
                break;
            }
            run.largest_bytes = run.largest_bytes.max(bytes.len());
            run.blocks.push_back(self.writer.keep(&bytes, spills)?);
        }
        self.unmerged.extend((!run.blocks.is_empty()).then_some(run));
        Ok(())
    }

    /// Adds the runs of another part of the same sort.
    pub(crate) fn join(&mut self, other: Runs) {
        self.unmerged.extend(other.unmerged);
        self.writer.held_bytes += other.writer.held_bytes;
        self.writer.spilled_bytes += other.writer.spilled_bytes;
    }

    /// The first `limit` records of all runs, and how many bytes were written to disk for them.
    pub fn merge(mut self, limit: Option<u64>, meter: &Meter) -> Result<(Sorted, u64)> {
        let (limit, room) = (limit.unwrap_or(u64::MAX), 2 * self.writer.env.sort_memory_bytes());
        // The runs that are still to be merged in this pass. Each pass writes a file of its own, so
        // that the file before is deleted.
        let mut pass = 0_usize;
        loop {
            let mut bytes = 0;
            let fit = |run: &&Run| {
                bytes += run.largest_bytes;
                bytes <= room
            };
            let count = self.unmerged.iter().take_while(fit).count().max(2);
            if count >= self.unmerged.len() {
                let sorted = Sorted::of(self.unmerged.into(), limit, self.writer.held_bytes)?;
                return Ok((sorted, self.writer.spilled_bytes));
            }

            if pass == 0 {
                (pass, self.writer.file) = (self.unmerged.len(), None);
            }
            pass = pass.saturating_sub(count);
            let mut some = Sorted::of(self.unmerged.drain(..count).collect(), limit, 0)?;
            self.add(true, &mut |block, max_bytes| {
                meter.copied(max_bytes)?;
                some.fill(block, max_bytes)
            })?;
        }
    }
}

impl Run {
    /// Its next block, which is empty after the last.
    fn next(&mut self) -> Result<Records> {
        self.blocks.pop_front().map_or_else(|| Ok(Records::default()), |block| block.read())
    }
}

impl Sorted {
    fn of(mut runs: Vec<Run>, left: u64, held_bytes: usize) -> Result<Sorted> {
        let mut merger = Merger::default();
        for (number, run) in runs.iter_mut().enumerate() {
            merger.add(number, run.next()?);
        }
        let at_hand: usize = runs.iter().map(|run| run.largest_bytes).sum();
        Ok(Sorted { runs, merger, left, held_bytes: held_bytes + at_hand })
    }

    /// The next records: about a page, and at least one if there is one.
    pub fn next_page(&mut self) -> Result<Records> {
        let mut page = Vec::new();
        self.fill(&mut page, PAGE_BYTES)?;
        let mut page = Records::new(page);
        if self.left != u64::MAX {
            let (first, count) = page.take_first(self.left);
            (page, self.left) = (first, self.left - count);
        }
        if self.is_finished() {
            *self = Sorted::default();
        }
        Ok(page)
    }

    fn fill(&mut self, out: &mut Vec<u8>, max_bytes: usize) -> Result<()> {
        while let Some(number) = self.merger.drain(out, max_bytes) {
            self.merger.add(number, self.runs[number].next()?);
        }
        Ok(())
    }

    /// Whether all records have been returned.
    pub(crate) fn is_finished(&self) -> bool {
        self.left == 0 || self.merger.is_empty()
    }

    /// About how many bytes it keeps in memory, at most.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes as u64
    }
}
