//! Opens a log: reads all segments, finds the end, and cuts a torn batch off.
//!
//! Segments are replayed from the oldest to the newest. The checkpoint of the oldest segment has
//! the state of all streams at its beginning. Every later checkpoint must equal the state that was
//! replayed up to it.
//!
//! **Where a segment ends.** The header of the next segment has the sequence and the checksum of
//! the last batch before it. The segment ends with that batch, and the rest of its file was not
//! used.
//!
//! **Where the last segment ends.** It ends with its last batch whose checksum is right. What
//! follows is unused room, a *torn* batch, or both, and is cut off. Unused room may contain old
//! batches, from when the file was another segment, but those have another salt.
//!
//! **What is damage.** At most one batch is unsynced at any time. So a valid batch behind an
//! invalid one, such as the seal of a clean close, proves that the invalid one was durable. That is
//! reported, and nothing is changed. A segment's checkpoint cannot be torn: it was durable before
//! the segment got its name. If only payloads of entries are damaged (`damaged_entries`), the batch
//! is replayed, and these payloads are returned as they are. A log that ends before its `end_mark`
//! has lost durable batches, which is reported too.
//!
//! **Written once more.** After a failed sync, the system may show bytes that the disk does not
//! have, and another sync does not write them. Only the last batch or the name of the last segment
//! can be in that state. So the last batch is written again, with the same bytes at the same place.
//! If the last segment has only its checkpoint, the whole segment is created again.
//!
//! **After a clean close.** A seal has no records, and all before it was durable. So the seal is
//! written once more only when a batch is to follow it, and a log that is only read stays as it is.
//!
//! Invariants:
//! 1. Every acknowledged record is returned, and no record that was not submitted.
//! 2. If opening fails because of damage, nothing on the disk has changed.
//! 3. Everything that is returned survives a power loss right afterwards.
//! 4. One wrong read cuts nothing off, and is not written to the disk.
//!
//! **See also:** `salvage`, for a log that does not open.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::batch::{Batch, BatchBuffer, BatchReader, Chain, Found, Salt};
use super::end_mark::EndMark;
use super::record::{Part, Parts, Record, encode_checkpoint, repeat_bytes};
use super::segment::{self, HEADER_BYTES, Segment, SegmentHeader, file_name};
use super::streams::{Bounds, Live, StreamState, Streams};
use super::{RecoveredStream, WalOptions, WalReport, WalStats, encryption, preallocation};
use crate::codec::frame;
use crate::env::{Disk, Env, File, OpenMode};
use crate::sorted::{Sort as _, SortedMap};
use crate::storage::LOG_TARGET;
use crate::storage::{StorageError, encrypted_frame};
use crate::types::{PlantedBug, is_planted};

/// The size of the batches of a log that is made at once.
const MADE_BATCH_BYTES: usize = 1 << 20;
/// The most lost entries of a stream that are listed. A real stream has far fewer.
const MAX_LOST_ENTRIES: u64 = 1 << 24;

/// A log that is ready to be written to.
pub(super) struct RecoveredLog {
    /// What each stream holds, for the caller of [`super::Wal::open`].
    pub(super) contents: BTreeMap<u64, RecoveredStream>,
    /// The streams whose last record in the log forgets them.
    pub(super) forgotten: BTreeSet<u64>,
    pub(super) streams: Streams,
    pub(super) segment: Segment,
    /// The last batch, if that is a seal and was not written again.
    pub(super) seal: Option<Vec<u8>>,
    pub(super) chain: Chain,
    pub(super) stats: WalStats,
}

/// Reads the log in `dir` and cuts a torn batch off. Begins a new log if there is none. `dir` must
/// exist.
pub(super) fn recover(
    env: &Env,
    dir: &Path,
    options: WalOptions,
) -> Result<RecoveredLog, StorageError> {
    let disk = &**env.disk();
    let names = disk.list(dir).map_err(|error| StorageError::io("list", dir, error))?;
    let (mut replay, last, contents) = read_all(disk, dir, &names, OpenMode::Write)?;

    // The log is valid, so from here on the disk may be changed.
    for name in names.iter().filter(|name| segment::is_unfinished(name)) {
        let path = dir.join(name);
        disk.remove(&path).map_err(|error| StorageError::io("remove", &path, error))?;
    }

    let mut stats = WalStats::default();
    let (segment, seal) = match last {
        Some(last) if replay.is_sealed && last.torn_bytes == 0 => {
            let (segment, seal) = last.resume();
            (segment, Some(seal))
        }
        Some(last) => (last.make_durable(disk, dir, options, &mut stats)?, None),
        None => (first_segment(env, dir, options, &mut replay, &mut stats)?, None),
    };

    let chain = replay.chain.unwrap_or(Chain::START);
    let Replay { streams, forgotten, .. } = replay;
    Ok(RecoveredLog { contents, forgotten, streams, segment, seal, chain, stats })
}

/// Verifies the log in `dir` without changing anything.
pub(super) fn read_only(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<(WalReport, BTreeMap<u64, RecoveredStream>), StorageError> {
    let names = disk.list(dir).map_err(|error| StorageError::io("list", dir, error))?;
    let (replay, last, contents) = read_all(disk, dir, &names, OpenMode::Read)?;

    let entries = contents.values().map(|stream| stream.entries.len() as u64);
    let torn_bytes = last.map_or(0, |last| last.torn_bytes);
    let report = WalReport {
        segments: replay.streams.segments() as u64,
        streams: contents.len() as u64,
        entries: entries.sum(),
        torn_bytes,
        is_sealed: replay.is_sealed && torn_bytes == 0,
    };
    Ok((report, contents))
}

type ReadLog = (Replay, Option<LastSegment>, BTreeMap<u64, RecoveredStream>);

/// Reads all segments. `mode` is for the last one; the others are only read.
fn read_all(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    mode: OpenMode,
) -> Result<ReadLog, StorageError> {
    let numbers = segment_numbers(dir, names)?;
    let open = |number: &u64| {
        let mode = if Some(number) == numbers.last() { mode } else { OpenMode::Read };
        SegmentFile::open(disk, dir, *number, mode)
    };

    let mut replay = Replay::until(EndMark::read(disk, dir));
    let mut last = None;
    let mut rest = numbers.iter();
    let mut next = rest.next().map(open).transpose()?;
    while let Some(segment) = next.take() {
        // The next header says where this segment ends.
        next = rest.next().map(open).transpose()?;
        last = Some(replay.segment(segment, next.as_ref().map(|next| next.header.chain))?);
    }

    if let Some(last) = &last
        && let Some(mark) = replay.unreached_mark(last.segment.header.number)
    {
        let (offset, bytes) = &last.last_batch;
        return Err(if mark.segment > last.segment.header.number {
            StorageError::corrupt(&dir.join(file_name(mark.segment)), 0, "the segment is missing")
        } else {
            let reason = "the log ends here, but later writes were durable";
            StorageError::corrupt(&last.segment.path, offset + bytes.len() as u64, reason)
        });
    }

    // If a live entry is in no segment, then a segment before the oldest is missing.
    let before_oldest = numbers.first().map_or(1, |oldest| oldest.saturating_sub(1).max(1));
    let mut contents = replay.recovered_streams(&dir.join(file_name(before_oldest)))?;
    encryption::decrypt_streams(disk, &mut contents);
    Ok((replay, last, contents))
}

/// The numbers of the segments in order. They must be consecutive.
fn segment_numbers(dir: &Path, names: &[String]) -> Result<Vec<u64>, StorageError> {
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment::number_of(name)).collect();
    numbers.sort_small();
    if let Some(gap) = numbers.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        let path = dir.join(file_name(gap[0] + 1));
        return Err(StorageError::corrupt(&path, 0, "the segment is missing"));
    }
    Ok(numbers)
}

/// Begins a new log with an empty checkpoint.
fn first_segment(
    env: &Env,
    dir: &Path,
    options: WalOptions,
    replay: &mut Replay,
    stats: &mut WalStats,
) -> Result<Segment, StorageError> {
    EndMark::remove(&**env.disk(), dir)?;
    let number = 1;
    let salt = Salt::new(env.random_u64(), number);
    let header = SegmentHeader { number, salt, chain: Chain::START };
    let mut checkpoint = BatchBuffer::new();
    encode_checkpoint(SortedMap::new().iter(), checkpoint.records());
    let (bytes, chain) = checkpoint.finish(header.salt, header.chain);
    replay.chain = Some(chain);
    replay.streams.begin_segment(header.number);
    create_segment(&**env.disk(), dir, options, (header, bytes), stats)
}

/// Creates the segment `number` as a log that holds `streams`. After a crash it exists as a whole
/// or not at all.
pub(super) fn make(
    env: &Env,
    dir: &Path,
    number: u64,
    streams: &BTreeMap<u64, RecoveredStream>,
) -> Result<(), StorageError> {
    let salt = Salt::new(env.random_u64(), number);
    let header = SegmentHeader { number, salt, chain: Chain::START };

    // The checkpoint has everything but the entries.
    let states: SortedMap<u64, StreamState> =
        streams.iter().map(|(stream, held)| (*stream, state_without_entries(held))).collect();
    let mut checkpoint = BatchBuffer::new();
    encode_checkpoint(states.iter(), checkpoint.records());
    let (bytes, mut chain) = checkpoint.finish(header.salt, header.chain);
    let mut content = bytes.to_vec();

    // The entries follow in batches of their own.
    let mut batch = BatchBuffer::new();
    let entries = streams.iter().flat_map(|(stream, held)| {
        held.entries.iter().map(|(index, payload)| (*stream, *index, payload.clone()))
    });
    let mut entries = entries.peekable();
    while let Some((stream, index, payload)) = entries.next() {
        let payload = encryption::encrypt(&**env.disk(), stream, index, payload);
        Record::Append { stream, index, payload }.encode(batch.records());
        if entries.peek().is_none_or(|(_, _, next)| batch.len() + next.len() > MADE_BATCH_BYTES) {
            let bytes;
            (bytes, chain) = batch.finish(header.salt, chain);
            content.extend_from_slice(bytes);
            batch.clear(MADE_BATCH_BYTES);
        }
    }
    Segment::create(&**env.disk(), dir, header, &content, None)?;
    EndMark::remove(&**env.disk(), dir)
}

/// The state of a stream before its first entry is appended.
fn state_without_entries(held: &RecoveredStream) -> StreamState {
    let (floor, note) = match &held.floor {
        Some((floor, note)) => (Some(*floor), note.clone()),
        None => (None, Bytes::new()),
    };
    let live = floor.map(|floor| Live { first: floor + 1, next: floor + 1 });
    StreamState { bounds: Bounds { live, floor }, note, slots: held.slots.clone() }
}

fn create_segment(
    disk: &dyn Disk,
    dir: &Path,
    options: WalOptions,
    (header, checkpoint): (SegmentHeader, &[u8]),
    stats: &mut WalStats,
) -> Result<Segment, StorageError> {
    let capacity = preallocation::capacity(header.number, options.segment_bytes);
    let prepared = capacity.min(preallocation::OPENING_BYTES);
    let file = preallocation::prepared_file(disk, dir, header.number, prepared)?;
    let segment = Segment::create(disk, dir, header, checkpoint, Some(file))?;
    stats.bytes += segment.len;
    stats.syncs += 2;
    Ok(segment)
}

/// A segment whose header has been read.
pub(super) struct SegmentFile {
    file: Arc<dyn File>,
    path: PathBuf,
    pub(super) header: SegmentHeader,
}

impl SegmentFile {
    pub(super) fn open(
        disk: &dyn Disk,
        dir: &Path,
        number: u64,
        mode: OpenMode,
    ) -> Result<SegmentFile, StorageError> {
        let path = dir.join(file_name(number));
        let read_failed = |error| StorageError::io("read", &path, error);
        let file = disk.open(&path, mode).map_err(read_failed)?;
        segment::check_version(&*file, &path)?;
        match read_header(&*file, number).map_err(read_failed)? {
            Ok(header) => Ok(SegmentFile { file, path, header }),
            Err(reason) => Err(StorageError::corrupt(&path, 0, reason)),
        }
    }
}

/// The last segment, read to its end.
pub(super) struct LastSegment {
    segment: SegmentFile,
    /// Where the last valid batch begins, and its bytes.
    last_batch: (u64, Vec<u8>),
    /// The size of the torn batch that follows it; 0 if there is none.
    torn_bytes: u64,
}

impl LastSegment {
    /// Cuts off what follows the last batch, preallocates room for more, and makes sure that
    /// everything else is on the disk.
    fn make_durable(
        self,
        disk: &dyn Disk,
        dir: &Path,
        options: WalOptions,
        stats: &mut WalStats,
    ) -> Result<Segment, StorageError> {
        let LastSegment { segment, last_batch: (offset, bytes), torn_bytes } = &self;
        stats.torn_bytes = *torn_bytes;
        if *torn_bytes > 0 {
            let (path, end) = (segment.path.display(), offset + bytes.len() as u64);
            tracing::warn!(
                target: LOG_TARGET, %path, offset = end, torn_bytes,
                "cutting a torn batch off the log"
            );
        }

        // The last batch is the checkpoint: create the segment again.
        if *offset == HEADER_BYTES as u64 {
            return create_segment(disk, dir, options, (segment.header, bytes), stats);
        }

        let (segment, last) = self.resume();
        segment.rewrite_end(disk, dir, options, &last)?;
        disk.sync_dir(dir).map_err(|error| StorageError::io("sync", dir, error))?;
        stats.bytes += last.len() as u64;
        stats.syncs += 2;
        Ok(segment)
    }

    /// Returns the segment as it is, and its last batch.
    fn resume(self) -> (Segment, Vec<u8>) {
        let LastSegment { segment, last_batch: (offset, bytes), .. } = self;
        let SegmentFile { file, path, header } = segment;
        (Segment::resume(file, path, header, offset + bytes.len() as u64), bytes)
    }
}

/// The log as read so far.
#[derive(Default)]
pub(super) struct Replay {
    streams: Streams,
    /// The live entries of each stream, by index.
    entries: BTreeMap<u64, BTreeMap<u64, Bytes>>,
    /// The streams whose last record so far forgets them.
    forgotten: BTreeSet<u64>,
    /// The chain that the next batch must have; `None` before the first segment.
    chain: Option<Chain>,
    /// Whether the last batch so far is a seal.
    is_sealed: bool,
    end_mark: Option<EndMark>,
}

impl Replay {
    /// Begins a replay that should reach `end_mark`.
    pub(super) fn until(end_mark: Option<EndMark>) -> Replay {
        Replay { end_mark, ..Replay::default() }
    }

    /// Replays one segment until the chain reaches `end`, the chain in the header of the next
    /// segment. The last segment has no `end`, and may end with a torn batch.
    pub(super) fn segment(
        &mut self,
        segment: SegmentFile,
        end: Option<Chain>,
    ) -> Result<LastSegment, StorageError> {
        let SegmentFile { file, path, header } = &segment;
        let read_failed = |error| StorageError::io("read", path, error);
        let corrupt = |offset, reason| Err(StorageError::corrupt(path, offset, reason));

        let chain = self.chain.unwrap_or(header.chain);
        if chain != header.chain {
            return corrupt(0, "it does not follow the segment before it".to_owned());
        }
        self.chain = Some(chain);

        // Replay batch by batch. `damage` is why the loop ended before the chain reached `end`.
        let mut reader = BatchReader::new(&**file, header.salt).map_err(read_failed)?;
        let mut offset = HEADER_BYTES as u64;
        let mut last_offset = None;
        let mut later = None;
        let damage = loop {
            if last_offset.is_some() && end.is_some() && self.chain == end {
                break None;
            }
            let mut found = reader.read_or_reread(offset).map_err(read_failed)?;
            if let Found::Damage(reason) = found {
                // The last batch may be torn instead.
                let next = self.chain.unwrap_or(chain);
                later = if end.is_some() {
                    None
                } else {
                    reader.find_later(offset + 1, next).map_err(read_failed)?
                };
                let was_durable = later.is_some() || self.unreached_mark(header.number).is_some();
                found = if end.is_some() || was_durable {
                    reader.read_despite_entries(offset).map_err(read_failed)?
                } else {
                    Found::Damage(reason)
                };
            }
            match found {
                Found::Batch(batch) => {
                    if last_offset.is_some() {
                        self.streams.begin_batch(offset..offset + batch.bytes.len() as u64);
                    }
                    if let Err(reason) = self.batch(header.number, &batch, last_offset.is_none()) {
                        return corrupt(offset, reason);
                    }
                    (last_offset, later) = (Some(offset), None);
                    offset += batch.bytes.len() as u64;
                }
                Found::End if last_offset.is_none() => break None,
                Found::End => break Some("the file ends here".to_owned()),
                Found::Damage(reason) => break Some(reason),
            }
        };
        let Some(last_offset) = last_offset else {
            return corrupt(offset, damage.unwrap_or_else(|| "the checkpoint is missing".into()));
        };

        // Only the last segment may end with an invalid batch, and only if no valid one follows.
        if let Some(reason) = damage {
            if end.is_some() {
                return corrupt(offset, format!("{reason}, before the next segment begins"));
            }
            if let Some(later) = later {
                return corrupt(offset, format!("{reason}; a later batch is at offset {later}"));
            }
        }

        let torn_bytes = reader.begun_bytes(offset).map_err(read_failed)?;
        let last_batch = match reader.read_despite_entries(last_offset).map_err(read_failed)? {
            Found::Batch(batch) => batch.bytes.to_vec(),
            // Only that of the last segment is written again.
            _ if end.is_some() => Vec::new(),
            _ => return corrupt(last_offset, "this batch was valid a moment ago".into()),
        };
        Ok(LastSegment { segment, last_batch: (last_offset, last_batch), torn_bytes })
    }

    /// Replays a batch whose checksum is right.
    fn batch(&mut self, segment: u64, batch: &Batch<'_>, is_first: bool) -> Result<(), String> {
        let expected = self.chain.unwrap_or(batch.chain);
        if batch.chain != expected {
            let found = batch.chain.sequence;
            let expected = expected.sequence;
            return Err(format!("batch {found} stands where batch {expected} should follow"));
        }
        self.chain = Some(expected.followed_by(batch.crc));
        self.is_sealed = false;

        let mut parts = Parts::new(batch.records());
        if is_first {
            return self.checkpoint(segment, &mut parts);
        }
        while let Some(part) = parts.next()? {
            match part {
                Part::Record(record) => self.record(record)?,
                Part::Repeat { stream, index, payload } => self.repeat(stream, index, payload)?,
                Part::Seal => self.is_sealed = true,
                Part::Checkpoint { .. } | Part::State { .. } => {
                    return Err("a checkpoint stands in the middle of a segment".into());
                }
            }
        }
        Ok(())
    }

    fn record(&mut self, record: Record) -> Result<(), String> {
        self.streams.apply(&record)?;
        self.forgotten.remove(&record.stream());
        let entries = self.entries.entry(record.stream()).or_default();
        match record {
            Record::Append { index, payload, .. } => {
                entries.insert(index, payload);
            }
            Record::Truncate { from, .. } => {
                entries.split_off(&from);
            }
            Record::Purge { through, .. } => {
                // This cannot overflow: a purge of the highest index is refused.
                *entries = entries.split_off(&(through + 1));
            }
            Record::Slot { .. } => {}
            Record::Forget { stream } => {
                self.entries.remove(&stream);
                self.forgotten.insert(stream);
            }
        }
        Ok(())
    }

    fn repeat(&mut self, stream: u64, index: u64, payload: Bytes) -> Result<(), String> {
        self.streams.repeat(stream, index, repeat_bytes(&payload))?;
        let entries = self.entries.entry(stream).or_default();
        // Either copy may be damaged.
        let before = entries.get(&index).filter(|before| frame::is_intact(before));
        match before {
            // A new key gives the same entry other bytes.
            Some(before) if encrypted_frame::key_of(before).is_some() => {}
            Some(before) if *before != payload && frame::is_intact(&payload) => {
                return Err(format!(
                    "entry {index} of stream {stream} is repeated with another content"
                ));
            }
            Some(_) => {}
            None => drop(entries.insert(index, payload)),
        }
        Ok(())
    }

    /// Begins with the checkpoint of the oldest segment. Compares each later checkpoint with the
    /// state that was replayed up to it.
    fn checkpoint(&mut self, segment: u64, parts: &mut Parts<'_>) -> Result<(), String> {
        let states = read_checkpoint(parts)?;
        if self.streams.segments() == 0 {
            self.streams.restore(states);
        } else if states != *self.streams.states() {
            return Err("the checkpoint contradicts the segments before it".into());
        }
        self.streams.begin_segment(segment);
        Ok(())
    }

    /// Returns the end mark, if it is beyond this replay of the segments up to `segment`.
    pub(super) fn unreached_mark(&self, segment: u64) -> Option<EndMark> {
        let reached = EndMark { segment, sequence: self.chain?.sequence };
        self.end_mark.filter(|mark| *mark > reached)
    }

    /// Whether a checkpoint has been replayed.
    pub(super) fn has_begun(&self) -> bool {
        self.streams.segments() > 0
    }

    /// Returns what the streams hold so far. A live entry that is missing gets an empty payload.
    pub(super) fn contents(&self) -> BTreeMap<u64, RecoveredStream> {
        let mut contents = BTreeMap::new();
        for (stream, state) in self.streams.states() {
            let mut entries = self.entries.get(stream).cloned().unwrap_or_default();
            let Live { first, next } = state.bounds.live.unwrap_or(Live { first: 0, next: 0 });
            for index in first..next.min(first.saturating_add(MAX_LOST_ENTRIES)) {
                entries.entry(index).or_default();
            }
            let floor = state.bounds.floor.map(|index| (index, state.note.clone()));
            contents
                .insert(*stream, RecoveredStream { floor, entries, slots: state.slots.clone() });
        }
        contents
    }

    /// Returns what the streams hold, after a check that no live entry is missing. A missing one is
    /// reported for the segment `path`.
    fn recovered_streams(
        &mut self,
        path: &Path,
    ) -> Result<BTreeMap<u64, RecoveredStream>, StorageError> {
        let mut recovered = BTreeMap::new();
        for (stream, state) in self.streams.states() {
            let entries = self.entries.remove(stream).unwrap_or_default();
            if !are_complete(state.bounds, &entries) {
                let reason = format!("live entries of stream {stream} are in no segment");
                return Err(StorageError::corrupt(path, 0, reason));
            }
            let floor = state.bounds.floor.map(|index| (index, state.note.clone()));
            let mut entries = entries;
            if is_planted(PlantedBug::LogCut) {
                entries.pop_last();
            }
            let slots = state.slots.clone();
            recovered.insert(*stream, RecoveredStream { floor, entries, slots });
        }
        Ok(recovered)
    }
}

/// Whether `entries` are exactly the live ones.
fn are_complete(bounds: Bounds, entries: &BTreeMap<u64, Bytes>) -> bool {
    let Some(Live { first, next }) = bounds.live else { return entries.is_empty() };
    let count = next.checked_sub(first);
    count == Some(entries.len() as u64) && entries.keys().all(|index| (first..next).contains(index))
}

/// Reads the header of segment `number`. The inner error says why its bytes are not valid.
pub(super) fn read_header(
    file: &dyn File,
    number: u64,
) -> io::Result<Result<SegmentHeader, String>> {
    let mut bytes = [0; HEADER_BYTES];
    match file.read_exact_at(&mut bytes, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            return Ok(Err("the header is cut short".into()));
        }
        result => result?,
    }
    Ok(SegmentHeader::decode(&bytes).and_then(|header| {
        if header.number == number {
            Ok(header)
        } else {
            Err(format!("the header is that of segment {}", header.number))
        }
    }))
}

/// Reads the states of all streams from a checkpoint.
fn read_checkpoint(parts: &mut Parts<'_>) -> Result<SortedMap<u64, StreamState>, String> {
    let Some(Part::Checkpoint { streams: count }) = parts.next()? else {
        return Err("the segment does not begin with a checkpoint".into());
    };
    let mut states: SortedMap<u64, StreamState> = SortedMap::new();
    while let Some(part) = parts.next()? {
        match part {
            Part::State { stream, bounds, note } => {
                let state = StreamState { bounds, note, slots: BTreeMap::new() };
                states.insert(stream, state);
            }
            Part::Record(Record::Slot { stream, slot, payload }) => {
                let state = states.get_mut(&stream).ok_or("a slot comes before its stream")?;
                state.slots.insert(slot, payload);
            }
            _ => return Err("a checkpoint holds something else than streams".into()),
        }
    }
    if states.len() != count as usize {
        return Err(format!("a checkpoint of {count} streams has {}", states.len()));
    }
    Ok(states)
}
