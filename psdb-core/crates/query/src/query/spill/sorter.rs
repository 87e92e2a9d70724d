//! Collects records, and turns them into sorted runs.
//!
//! With a limit, only the first records are kept (top k). Once there are enough, a later key is
//! refused before its value is made.

use super::records::{Record, append};
use super::runs::Runs;
use crate::env::Env;
use crate::types::Result;

/// With a limit, the records are cut down to it when they are twice as many, and at least these.
const MIN_CUT_RECORDS: u64 = 256;

/// Records that are being collected.
pub struct Sorter {
    memory_bytes: usize,
    /// How many of the first records are needed.
    limit: u64,
    /// No key from this one on is needed.
    bound: Option<Vec<u8>>,
    buffer: Vec<u8>,
    entries: Vec<Entry>,
    /// How many records were pushed.
    count: u64,
    runs: Runs,
}

/// A record in the buffer.
#[derive(Clone, Copy)]
struct Entry {
    /// The first bytes of its key, which mostly decide the order.
    head: [u64; 2],
    at: usize,
}

impl Sorter {
    /// A sorter with the memory and the temporary files of `env`. It keeps `limit` records.
    pub fn new(env: &Env, limit: Option<u64>) -> Sorter {
        Sorter {
            memory_bytes: env.sort_memory_bytes(),
            limit: limit.unwrap_or(u64::MAX),
            bound: None,
            buffer: Vec::new(),
            entries: Vec::new(),
            count: 0,
            runs: Runs::new(env),
        }
    }

    /// Whether a key that begins with these bytes may be among the first.
    #[inline]
    pub(crate) fn wants(&self, key: &[u8]) -> bool {
        self.bound.as_deref().is_none_or(|bound| key < bound)
    }

    /// Adds a record whose value consists of these parts.
    pub fn push(&mut self, key: &[u8], value: &[&[u8]]) -> Result<()> {
        let head = super::key::head(key);
        self.entries
            .push(Entry { head: [(head >> 64) as u64, head as u64], at: self.buffer.len() });
        append(&mut self.buffer, key, value);
        self.count += 1;

        let is_full = self.held_bytes() > self.memory_bytes;
        let records = self.entries.len() as u64;
        if records > self.limit && (is_full || records / 2 >= self.limit.max(MIN_CUT_RECORDS)) {
            self.cut();
        }
        // Half, so that each cut pays for its sort.
        if is_full && self.held_bytes() > self.memory_bytes / 2 {
            self.end_run(true)
        } else {
            Ok(())
        }
    }

    /// How many records were pushed.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Whether the records fill a page, or are as many as the limit.
    pub(crate) fn has_enough(&self) -> bool {
        self.buffer.len() >= super::PAGE_BYTES || self.count >= self.limit || !self.runs.is_empty()
    }

    /// Sorts the last records.
    pub fn finish(mut self) -> Result<Runs> {
        // Results may wait for their reader, beside those of many other shards.
        let spills = self.buffer.len() > self.memory_bytes / 4;
        self.end_run(spills)?;
        Ok(self.runs)
    }

    fn held_bytes(&self) -> usize {
        self.buffer.len() + size_of_val(self.entries.as_slice())
    }

    /// Sorts the entries, and drops those beyond the limit.
    fn sort(&mut self) {
        let buffer = &self.buffer;
        let key = |entry: &Entry| Record::first(&buffer[entry.at..]).map(|record| record.key);
        self.entries.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(&key(b))));
        if self.entries.len() as u64 >= self.limit {
            self.entries.truncate(self.limit as usize);
            self.bound = Some(self.entries.last().and_then(key).unwrap_or_default().to_vec());
        }
    }

    /// Keeps only the first records.
    fn cut(&mut self) {
        self.sort();
        let mut kept = Vec::new();
        for entry in &mut self.entries {
            let record = Record::first(&self.buffer[entry.at..]);
            entry.at = kept.len();
            kept.extend_from_slice(record.expect("the sorter wrote it").bytes);
        }
        self.buffer = kept;
    }

    fn end_run(&mut self, spills: bool) -> Result<()> {
        self.sort();
        let mut records = self.entries.iter().filter_map(|it| Record::first(&self.buffer[it.at..]));
        self.runs.add(spills, &mut |block, max_bytes| {
            while block.len() < max_bytes
                && let Some(record) = records.next()
            {
                block.extend_from_slice(record.bytes);
            }
            Ok(())
        })?;
        self.buffer.clear();
        self.entries.clear();
        Ok(())
    }
}
