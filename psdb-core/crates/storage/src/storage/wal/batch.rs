//! A batch: the records that one write and one sync make durable.
//!
//! ```text
//! | marker u32 | length u32 | crc32 u32 | sequence u64 | previous crc32 u32 | records |
//! ```
//!
//! `length` is the size of the records. The checksum covers the segment's salt and the whole batch,
//! except the marker and the checksum itself. The salt is a random number of the segment, and the
//! marker is computed from it. So a payload is never read as a batch, even if it is a copy of a
//! log. The sequence and the previous checksum chain the batches of the whole log.
//!
//! Invariants:
//! 1. A batch that is valid in a segment was written to this segment.
//! 2. Reading never allocates more memory than the file is long.

use std::io;

use super::damaged_entries::is_confined;
use crate::env::File;

/// The size of a batch without its records.
pub(super) const HEADER_BYTES: usize = 24;
/// The most bytes that the records of one batch may have: 256 MiB.
pub(super) const MAX_RECORD_BYTES: usize = 256 << 20;
/// How many bytes of a file are read at once.
const WINDOW_BYTES: usize = 256 << 10;

/// The random number of a segment. Its marker and its checksums depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Salt(pub(super) u64);

impl Salt {
    /// The salt of segment `number`. Two segments of a log never have the same salt, even if the
    /// random numbers repeat, as they do when a simulation is restarted. This matters because a new
    /// segment may be written over the batches of an old one.
    pub(super) fn new(random: u64, number: u64) -> Salt {
        // Multiplying by an odd number maps different numbers to different results.
        Salt(random ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// The first four bytes of every batch in the segment; never all zero.
    fn marker(self) -> [u8; 4] {
        ((self.0 >> 32) as u32 | 1).to_le_bytes()
    }

    /// The checksum of a batch's header, from its sequence on, its length, and its records.
    fn checksum(self, header: &[u8; HEADER_BYTES], records: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.0.to_le_bytes());
        hasher.update(&header[4..8]);
        hasher.update(&header[12..]);
        hasher.update(records);
        hasher.finalize()
    }
}

/// The link to the next batch: its sequence, and the checksum of the batch before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) sequence: u64,
    pub(super) previous: u32,
}

impl Chain {
    /// The beginning of a log.
    pub(super) const START: Chain = Chain { sequence: 1, previous: 0 };

    /// The chain after a batch with the checksum `crc`.
    pub(super) fn followed_by(self, crc: u32) -> Chain {
        Chain { sequence: self.sequence.wrapping_add(1), previous: crc }
    }
}

/// A batch that is being encoded. It can be used again after [`BatchBuffer::clear`].
#[derive(Debug)]
pub(super) struct BatchBuffer(Vec<u8>);

impl BatchBuffer {
    pub(super) fn new() -> BatchBuffer {
        BatchBuffer(vec![0; HEADER_BYTES])
    }

    /// Removes the records, and frees the memory beyond `keep` bytes.
    pub(super) fn clear(&mut self, keep: usize) {
        self.0.truncate(HEADER_BYTES);
        self.0.shrink_to(keep);
    }

    /// The buffer to which records are appended.
    pub(super) fn records(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    /// The size of the whole batch.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Completes the header. Returns the bytes to write, and the chain after them.
    pub(super) fn finish(&mut self, salt: Salt, chain: Chain) -> (&[u8], Chain) {
        let length = self.0.len() - HEADER_BYTES;
        assert!(length <= MAX_RECORD_BYTES, "a batch of {length} bytes could not be read back");
        let (header, records) = self.0.split_first_chunk_mut().expect("a buffer has a header");

        header[..4].copy_from_slice(&salt.marker());
        header[4..8].copy_from_slice(&(length as u32).to_le_bytes());
        header[12..20].copy_from_slice(&chain.sequence.to_le_bytes());
        header[20..].copy_from_slice(&chain.previous.to_le_bytes());
        let crc = salt.checksum(header, records);
        header[8..12].copy_from_slice(&crc.to_le_bytes());
        (&self.0, chain.followed_by(crc))
    }
}

/// What is at an offset of a segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found<'a> {
    /// The end of the file.
    End,
    /// No valid batch of this segment, for this reason.
    Damage(String),
    /// A batch.
    Batch(Batch<'a>),
}

/// A batch whose checksum is right.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch<'a> {
    /// The header and the records, as they are in the file.
    pub(super) bytes: &'a [u8],
    /// The sequence of this batch, and the checksum of the one before.
    pub(super) chain: Chain,
    /// Its own checksum.
    pub(super) crc: u32,
}

impl<'a> Batch<'a> {
    pub(super) fn records(&self) -> &'a [u8] {
        &self.bytes[HEADER_BYTES..]
    }
}

/// Reads the batches of a file. It keeps one part of the file, the window, in memory.
pub(super) struct BatchReader<'f> {
    file: &'f dyn File,
    salt: Salt,
    len: u64,
    window: Vec<u8>,
    /// The offset at which the window begins.
    window_at: u64,
}

impl<'f> BatchReader<'f> {
    pub(super) fn new(file: &'f dyn File, salt: Salt) -> io::Result<BatchReader<'f>> {
        Ok(BatchReader { file, salt, len: file.len()?, window: Vec::new(), window_at: 0 })
    }

    /// Reads the batch at `offset`, if there is a valid one.
    pub(super) fn read(&mut self, offset: u64) -> io::Result<Found<'_>> {
        self.read_with(offset, false)
    }

    /// As [`BatchReader::read_or_reread`], but a batch counts as valid if only payloads of its
    /// entries are damaged.
    pub(super) fn read_despite_entries(&mut self, offset: u64) -> io::Result<Found<'_>> {
        let Found::Batch(Batch { bytes, chain, crc }) = self.read_or_reread(offset)? else {
            return self.read_with(offset, true);
        };
        let length = bytes.len();
        Ok(Found::Batch(Batch { bytes: self.bytes(offset, length)?, chain, crc }))
    }

    fn read_with(&mut self, offset: u64, allows_damaged_entries: bool) -> io::Result<Found<'_>> {
        let remaining = self.len.saturating_sub(offset);
        if remaining == 0 {
            return Ok(Found::End);
        }
        if remaining < HEADER_BYTES as u64 {
            return Ok(Found::Damage(format!("{remaining} bytes are too few for a batch")));
        }

        // Check the header.
        let salt = self.salt;
        let bytes = self.bytes(offset, HEADER_BYTES)?;
        let header: [u8; HEADER_BYTES] = bytes.try_into().expect("the slice has this length");
        if header[..4] != salt.marker() {
            return Ok(Found::Damage("no batch begins here".into()));
        }
        let length = u32_at(&header, 4) as usize;
        if length > MAX_RECORD_BYTES || (HEADER_BYTES + length) as u64 > remaining {
            return Ok(Found::Damage(format!("the length {length} goes past the end")));
        }

        // Check the records.
        let bytes = self.bytes(offset, HEADER_BYTES + length)?;
        let stored = u32_at(&header, 8);
        let records = &bytes[HEADER_BYTES..];
        let computed = salt.checksum(&header, records);
        let is_valid = |records: &[u8]| salt.checksum(&header, records) == stored;
        if stored != computed && !(allows_damaged_entries && is_confined(records, is_valid)) {
            let reason = format!("checksum {stored:#010x}, expected {computed:#010x}");
            return Ok(Found::Damage(reason));
        }

        let low = u64::from(u32_at(&header, 12));
        let high = u64::from(u32_at(&header, 16));
        let chain = Chain { sequence: low | high << 32, previous: u32_at(&header, 20) };
        Ok(Found::Batch(Batch { bytes, chain, crc: stored }))
    }

    /// As [`BatchReader::read`], but damage counts only if the file shows it twice.
    pub(super) fn read_or_reread(&mut self, offset: u64) -> io::Result<Found<'_>> {
        let Found::Batch(Batch { bytes, chain, crc }) = self.read(offset)? else {
            self.window.clear();
            return self.read(offset);
        };
        // The batch is still in the window, so this reads nothing.
        let length = bytes.len();
        Ok(Found::Batch(Batch { bytes: self.bytes(offset, length)?, chain, crc }))
    }

    /// The size of the torn batch at `offset`: the size in its header, but at most the rest of the
    /// file. 0 if no batch of this segment begins there.
    pub(super) fn begun_bytes(&mut self, offset: u64) -> io::Result<u64> {
        let remaining = self.len.saturating_sub(offset);
        let marker = self.salt.marker();
        if remaining < 4 || self.bytes(offset, 4)? != marker {
            return Ok(0);
        }
        if remaining < HEADER_BYTES as u64 {
            return Ok(remaining);
        }
        let header = self.bytes(offset, HEADER_BYTES)?;
        let length = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
        Ok(remaining.min(HEADER_BYTES as u64 + u64::from(length)))
    }

    /// Searches the file from `offset` on, byte by byte, for a valid batch with a sequence above
    /// that of `chain`. Returns its offset.
    pub(super) fn find_later(&mut self, mut offset: u64, chain: Chain) -> io::Result<Option<u64>> {
        let marker = self.salt.marker();
        while offset + (HEADER_BYTES as u64) <= self.len {
            let size = (self.len - offset).min(WINDOW_BYTES as u64) as usize;
            let window = self.bytes(offset, size)?;
            let Some(at) = window.windows(4).position(|bytes| bytes == marker) else {
                // The marker may begin in the last three bytes.
                offset += size as u64 - 3;
                continue;
            };
            offset += at as u64;
            if let Found::Batch(batch) = self.read(offset)?
                && batch.chain.sequence > chain.sequence
            {
                return Ok(Some(offset));
            }
            offset += 1;
        }
        Ok(None)
    }

    /// Returns `count` bytes at `offset`. The file must be long enough.
    fn bytes(&mut self, offset: u64, count: usize) -> io::Result<&[u8]> {
        let end = offset + count as u64;
        if offset < self.window_at || end > self.window_at + self.window.len() as u64 {
            let size = (self.len - offset).min(count.max(WINDOW_BYTES) as u64) as usize;
            self.window.resize(size, 0);
            self.window_at = offset;
            self.file.read_exact_at(&mut self.window, offset)?;
        }
        let start = (offset - self.window_at) as usize;
        Ok(&self.window[start..start + count])
    }
}

fn u32_at(header: &[u8; HEADER_BYTES], at: usize) -> u32 {
    let bytes = [header[at], header[at + 1], header[at + 2], header[at + 3]];
    u32::from_le_bytes(bytes)
}
