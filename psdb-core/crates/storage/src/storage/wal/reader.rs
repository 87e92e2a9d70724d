//! Reads entries back from the segments while the log is being written.
//!
//! [`Streams`] knows which batch holds an entry. The batch is read and verified in the same way as
//! in recovery. Its records are applied in order, because a batch may append, truncate and append
//! again.
//!
//! In the meantime the writer may purge the entry, repeat it in another batch, or use the file for
//! another segment. So if the batch is not valid, the reader looks the entry up again. The log is
//! damaged only if the entry should still be in that batch.
//!
//! Invariants:
//! 1. An entry is returned only from a batch that is intact, except for payloads whose own checksum
//!    shows their damage.
//! 2. Only one batch is in memory at a time, in addition to the entries that are returned.
//!
//! **Not supported:** entries that are not durable yet. The caller that submitted them has them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::batch::{BatchReader, Found};
use super::encryption;
use super::entry_index::Place;
use super::record::{Part, Parts, Record};
use super::recovery::read_header;
use super::segment::file_name;
use super::streams::Streams;
use crate::env::lock::{Mutex, rank};
use crate::env::{Disk, File, OpenMode};
use crate::storage::StorageError;

/// Entries of one stream with their indexes.
pub(super) type Entries = Vec<(u64, Bytes)>;

/// Why the entries of a batch could not be read.
enum ReadFailure {
    /// The batch is not there or not valid. The writer may have moved the entries; if not, this
    /// reason describes the damage.
    Changed(String),
    Error(StorageError),
}

/// Which entries are read from one segment.
struct SegmentRequest {
    stream: u64,
    /// The first index that is not in the first batch.
    until: u64,
    range: Range<u64>,
    limit: usize,
}

/// Reads the segments of one log.
#[derive(Debug)]
pub(super) struct SegmentReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl SegmentReader {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path) -> SegmentReader {
        SegmentReader { disk, dir: dir.to_owned() }
    }

    pub(super) fn path(&self, segment: u64) -> PathBuf {
        self.dir.join(file_name(segment))
    }

    /// Returns live entries of a stream from the start of `range` on, until their payloads reach
    /// `limit` bytes, or the range or the log ends. Returns at least one if there is any.
    pub(super) fn entries(
        &self,
        streams: &Mutex<Streams, rank::WalLedger>,
        stream: u64,
        range: Range<u64>,
        limit: usize,
    ) -> Result<Entries, StorageError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut next = range.start;
        while next < range.end && (entries.is_empty() || bytes < limit) {
            let Some((place, until)) = streams.lock().find(stream, next) else { break };

            let request = SegmentRequest {
                stream,
                until,
                range: next..range.end,
                limit: limit.saturating_sub(bytes),
            };
            match self.segment_entries(streams, place, request) {
                Ok(found) => {
                    next += found.len() as u64;
                    bytes += found.iter().map(|(_, payload)| payload.len()).sum::<usize>();
                    entries.extend(found);
                }
                Err(ReadFailure::Error(error)) => return Err(error),
                // A caller that needs the rest reads again.
                Err(ReadFailure::Changed(_)) if !entries.is_empty() => break,
                // It is damage if the entry has not moved. Otherwise the loop tries its new place.
                Err(ReadFailure::Changed(reason)) => {
                    if streams.lock().find(stream, next).is_some_and(|(now, _)| now == place) {
                        let path = self.path(place.segment);
                        return Err(StorageError::corrupt(&path, place.offset, reason));
                    }
                }
            }
        }
        Ok(entries)
    }

    /// Returns entries from the batch at `place` and from later batches of the same segment.
    fn segment_entries(
        &self,
        streams: &Mutex<Streams, rank::WalLedger>,
        mut place: Place,
        SegmentRequest { stream, mut until, range, limit }: SegmentRequest,
    ) -> Result<Entries, ReadFailure> {
        let (file, path) = self.open(place.segment)?;
        let read_failed = |error| ReadFailure::Error(StorageError::io("read", &path, error));
        let header = read_header(&*file, place.segment).map_err(read_failed)?;
        let salt = header.map_err(ReadFailure::Changed)?.salt;
        let mut reader = BatchReader::new(&*file, salt).map_err(read_failed)?;

        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut next = range.start;
        loop {
            let in_batch = batch_entries(&mut reader, place.offset, stream).map_err(read_failed)?;
            let mut in_batch = match in_batch {
                Ok(in_batch) => in_batch,
                // The entries found so far are valid; the caller looks up the rest again.
                Err(_) if !entries.is_empty() => return Ok(entries),
                Err(reason) => return Err(ReadFailure::Changed(reason)),
            };
            while next < until.min(range.end) {
                let Some(payload) = in_batch.remove(&next) else {
                    let reason = format!("entry {next} is not there");
                    let is_first = entries.is_empty();
                    return if is_first { Err(ReadFailure::Changed(reason)) } else { Ok(entries) };
                };
                bytes += payload.len();
                entries.push((next, encryption::decrypt(&*self.disk, stream, next, payload)));
                next += 1;
                if bytes >= limit {
                    return Ok(entries);
                }
            }

            // Continue in the same file as long as the next entry is in this segment.
            let found = streams.lock().find(stream, next);
            match found {
                Some(found) if next < range.end && found.0.segment == place.segment => {
                    (place, until) = found;
                }
                _ => return Ok(entries),
            }
        }
    }

    fn open(&self, segment: u64) -> Result<(Arc<dyn File>, PathBuf), ReadFailure> {
        let path = self.path(segment);
        match self.disk.open(&path, OpenMode::Read) {
            Ok(file) => Ok((file, path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(ReadFailure::Changed("the segment is missing".to_owned()))
            }
            Err(error) => Err(ReadFailure::Error(StorageError::io("open", &path, error))),
        }
    }

    /// Returns the entries `indexes` of a stream, which are live and in the batch at `place`, as
    /// they are stored from now on. Only the writer calls this: no other task moves entries, so a
    /// missing one is damage.
    pub(super) fn batch_entries(
        &self,
        place: Place,
        stream: u64,
        indexes: Range<u64>,
    ) -> Result<Entries, StorageError> {
        let path = self.path(place.segment);
        let corrupt = |reason: String| StorageError::corrupt(&path, place.offset, reason);
        let read_failed = |error| StorageError::io("read", &path, error);
        let file = self.disk.open(&path, OpenMode::Read).map_err(read_failed)?;
        let header = read_header(&*file, place.segment).map_err(read_failed)?;
        let salt = header.map_err(corrupt)?.salt;
        let mut reader = BatchReader::new(&*file, salt).map_err(read_failed)?;

        let in_batch = batch_entries(&mut reader, place.offset, stream).map_err(read_failed)?;
        let in_batch = in_batch.map_err(corrupt)?;
        let entry = |index| {
            let payload = in_batch.get(&index).cloned();
            let payload = payload.ok_or_else(|| corrupt(format!("entry {index} is not there")))?;
            Ok((index, encryption::renew(&*self.disk, stream, index, payload)))
        };
        indexes.map(entry).collect()
    }
}

/// The entries of a stream after the batch at `offset` was applied. The inner error says why the
/// batch is not valid.
fn batch_entries(
    reader: &mut BatchReader<'_>,
    offset: u64,
    stream: u64,
) -> io::Result<Result<BTreeMap<u64, Bytes>, String>> {
    Ok(match reader.read_despite_entries(offset)? {
        Found::Batch(batch) => stream_entries(batch.records(), stream),
        Found::End => Err("the file ends here".to_owned()),
        Found::Damage(reason) => Err(reason),
    })
}

/// Applies the records of one batch, and returns the entries that the stream `wanted` then has.
fn stream_entries(records: &[u8], wanted: u64) -> Result<BTreeMap<u64, Bytes>, String> {
    let mut entries = BTreeMap::new();
    let mut parts = Parts::new(records);
    while let Some(part) = parts.next()? {
        match part {
            Part::Record(Record::Append { stream, index, payload })
            | Part::Repeat { stream, index, payload }
                if stream == wanted =>
            {
                entries.insert(index, payload);
            }
            Part::Record(Record::Truncate { stream, from }) if stream == wanted => {
                entries.split_off(&from);
            }
            Part::Record(Record::Forget { stream }) if stream == wanted => entries.clear(),
            _ => {}
        }
    }
    Ok(entries)
}
