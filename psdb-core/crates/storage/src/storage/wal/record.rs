//! The records of the log: those that callers submit, and those that the log writes for itself.
//!
//! ```text
//! Append      1 | stream u64 | index u64 | length u32 | payload
//! Truncate    2 | stream u64 | from u64
//! Purge       3 | stream u64 | through u64 | length u32 | note
//! Slot        4 | stream u64 | slot u8 | length u32 | payload
//! Forget      5 | stream u64
//! Checkpoint  6 | streams u32                           begins a segment; then, for each stream,
//! State       7 | stream u64 | present u8 | first u64 | next u64 | floor u64 | length u32 | note,
//!                 and its Slots
//! Seal        8                                         alone in the last batch of a clean stop
//! Repeat      9 | stream u64 | index u64 | length u32 | payload     a live entry, written again
//! ```
//!
//! All numbers are little-endian. In a State, bit 0 of `present` is set if `first` and `next` have
//! a value, and bit 1 if `floor` has one. A number without a value is 0.
//!
//! Invariants:
//! 1. An encoded record decodes to an equal one, and decoding ignores no byte.
//! 2. Decoding allocates memory only after it has checked that the bytes are there.
//!
//! The records have no checksums of their own; their `batch` has one.

use bytes::Bytes;

use super::streams::{Bounds, Live, StreamState};

const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const PURGE: u8 = 3;
const SLOT: u8 = 4;
const FORGET: u8 = 5;
const CHECKPOINT: u8 = 6;
const STATE: u8 = 7;
const SEAL: u8 = 8;
const REPEAT: u8 = 9;

const HAS_LIVE: u8 = 1;
const HAS_FLOOR: u8 = 2;

/// One change to one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Adds the entry at `index`, which must be one above the last entry or the floor. The first
    /// entry of a stream may have any index.
    Append {
        /// The stream of the entry.
        stream: u64,
        /// The position of the entry.
        index: u64,
        /// The content of the entry.
        payload: Bytes,
    },
    /// Removes the entries from `from` on. `from` must be above the floor.
    Truncate {
        /// The stream of the entries.
        stream: u64,
        /// The first index to remove.
        from: u64,
    },
    /// Removes the entries up to `through`, which becomes the floor. `through` may be above the
    /// last entry. It must not be below the present floor, nor more than one below the first entry.
    Purge {
        /// The stream of the entries.
        stream: u64,
        /// The last index to remove.
        through: u64,
        /// Stored with the floor, and returned with it when the log is opened; up to 1 MiB.
        note: Bytes,
    },
    /// Sets one slot of a stream.
    Slot {
        /// The stream of the slot.
        stream: u64,
        /// The number of the slot.
        slot: u8,
        /// The new content; up to 1 MiB.
        payload: Bytes,
    },
    /// Removes a stream with its entries, slots and floor. The stream may begin again later.
    Forget {
        /// The stream.
        stream: u64,
    },
}

impl Record {
    /// The stream that the record changes.
    pub fn stream(&self) -> u64 {
        match self {
            Record::Append { stream, .. }
            | Record::Truncate { stream, .. }
            | Record::Purge { stream, .. }
            | Record::Slot { stream, .. }
            | Record::Forget { stream } => *stream,
        }
    }

    /// The number of bytes that [`Record::encode`] adds.
    pub(super) fn encoded_len(&self) -> usize {
        match self {
            Record::Append { payload, .. } => 21 + payload.len(),
            Record::Truncate { .. } => 17,
            Record::Purge { note, .. } => 21 + note.len(),
            Record::Slot { payload, .. } => 14 + payload.len(),
            Record::Forget { .. } => 9,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let mut head = |kind: u8, stream: u64| {
            out.push(kind);
            out.extend_from_slice(&stream.to_le_bytes());
        };
        match self {
            Record::Append { stream, index, payload } => {
                head(APPEND, *stream);
                out.extend_from_slice(&index.to_le_bytes());
                put_bytes(out, payload);
            }
            Record::Truncate { stream, from } => {
                head(TRUNCATE, *stream);
                out.extend_from_slice(&from.to_le_bytes());
            }
            Record::Purge { stream, through, note } => {
                head(PURGE, *stream);
                out.extend_from_slice(&through.to_le_bytes());
                put_bytes(out, note);
            }
            Record::Slot { stream, slot, payload } => {
                head(SLOT, *stream);
                out.push(*slot);
                put_bytes(out, payload);
            }
            Record::Forget { stream } => head(FORGET, *stream),
        }
    }
}

/// Anything that a batch can contain.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part {
    Record(Record),
    /// Begins a segment. The states of `streams` streams follow.
    Checkpoint {
        streams: u32,
    },
    /// The bounds and the note of one stream. Its slots follow as records.
    State {
        stream: u64,
        bounds: Bounds,
        note: Bytes,
    },
    /// The log was closed here.
    Seal,
    /// A second copy of a live entry, so that the segment with the first copy can be removed.
    Repeat {
        stream: u64,
        index: u64,
        payload: Bytes,
    },
}

/// Encodes the content of the batch that begins a segment.
pub(super) fn encode_checkpoint<'a>(
    streams: impl ExactSizeIterator<Item = (&'a u64, &'a StreamState)>,
    out: &mut Vec<u8>,
) {
    out.push(CHECKPOINT);
    out.extend_from_slice(&(streams.len() as u32).to_le_bytes());
    for (stream, state) in streams {
        let Bounds { live, floor } = state.bounds;
        out.push(STATE);
        out.extend_from_slice(&stream.to_le_bytes());

        let present = if live.is_some() { HAS_LIVE } else { 0 };
        out.push(present | if floor.is_some() { HAS_FLOOR } else { 0 });
        let Live { first, next } = live.unwrap_or(Live { first: 0, next: 0 });
        out.extend_from_slice(&first.to_le_bytes());
        out.extend_from_slice(&next.to_le_bytes());
        out.extend_from_slice(&floor.unwrap_or(0).to_le_bytes());
        put_bytes(out, &state.note);

        for (slot, payload) in &state.slots {
            let payload = payload.clone();
            Record::Slot { stream: *stream, slot: *slot, payload }.encode(out);
        }
    }
}

/// Encodes the content of the batch that ends a cleanly closed log.
pub(super) fn encode_seal(out: &mut Vec<u8>) {
    out.push(SEAL);
}

/// Encodes a second copy of an entry.
pub(super) fn encode_repeat(stream: u64, index: u64, payload: &Bytes, out: &mut Vec<u8>) {
    out.push(REPEAT);
    out.extend_from_slice(&stream.to_le_bytes());
    out.extend_from_slice(&index.to_le_bytes());
    put_bytes(out, payload);
}

/// The encoded size of an entry in a batch.
pub(super) fn repeat_bytes(payload: &Bytes) -> u64 {
    21 + payload.len() as u64
}

fn put_bytes(out: &mut Vec<u8>, bytes: &Bytes) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

/// Decodes the parts of a batch one after the other. The bytes may be anything.
pub(super) struct Parts<'a> {
    rest: &'a [u8],
}

impl<'a> Parts<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Parts<'a> {
        Parts { rest: bytes }
    }

    /// How many bytes follow the last part.
    pub(super) fn rest_bytes(&self) -> usize {
        self.rest.len()
    }

    /// The next part, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Part>, String> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let [kind] = self.array()?;
        let part = match kind {
            CHECKPOINT => Part::Checkpoint { streams: u32::from_le_bytes(self.array()?) },
            STATE => self.state()?,
            SEAL => Part::Seal,
            REPEAT => {
                Part::Repeat { stream: self.u64()?, index: self.u64()?, payload: self.bytes()? }
            }
            kind => Part::Record(self.record(kind)?),
        };
        Ok(Some(part))
    }

    fn record(&mut self, kind: u8) -> Result<Record, String> {
        if !(APPEND..=FORGET).contains(&kind) {
            return Err(format!("a record has the unknown kind {kind}"));
        }
        let stream = self.u64()?;
        Ok(match kind {
            APPEND => Record::Append { stream, index: self.u64()?, payload: self.bytes()? },
            TRUNCATE => Record::Truncate { stream, from: self.u64()? },
            PURGE => Record::Purge { stream, through: self.u64()?, note: self.bytes()? },
            SLOT => {
                let [slot] = self.array()?;
                Record::Slot { stream, slot, payload: self.bytes()? }
            }
            _ => Record::Forget { stream },
        })
    }

    fn state(&mut self) -> Result<Part, String> {
        let stream = self.u64()?;
        let [present] = self.array()?;
        let live = Live { first: self.u64()?, next: self.u64()? };
        let floor = self.u64()?;
        if present > HAS_LIVE | HAS_FLOOR {
            return Err(format!("a checkpoint has the unknown flags {present:#04x}"));
        }
        let bounds = Bounds {
            live: (present & HAS_LIVE != 0).then_some(live),
            floor: (present & HAS_FLOOR != 0).then_some(floor),
        };
        Ok(Part::State { stream, bounds, note: self.bytes()? })
    }

    fn u64(&mut self) -> Result<u64, String> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        let (head, rest) = self.rest.split_first_chunk().ok_or("a record is cut short")?;
        self.rest = rest;
        Ok(*head)
    }

    fn bytes(&mut self) -> Result<Bytes, String> {
        let length = u32::from_le_bytes(self.array()?) as usize;
        let (head, rest) = self.rest.split_at_checked(length).ok_or("a payload is cut short")?;
        self.rest = rest;
        // Copy the bytes, so that one live entry does not keep the whole batch in memory.
        Ok(Bytes::copy_from_slice(head))
    }
}

#[cfg(test)]
mod tests {
    //! Proves that records survive encoding, and that no cut or flipped bytes cause a panic.

    use super::*;

    fn samples() -> Vec<Record> {
        let bytes = Bytes::from_static(b"some bytes");
        vec![
            Record::Append { stream: 1, index: u64::MAX, payload: bytes.clone() },
            Record::Truncate { stream: 2, from: 3 },
            Record::Purge { stream: 3, through: 0, note: bytes.clone() },
            Record::Slot { stream: u64::MAX, slot: 255, payload: Bytes::new() },
            Record::Forget { stream: 5 },
        ]
    }

    fn decode(bytes: &[u8]) -> Result<Vec<Part>, String> {
        let mut parts = Parts::new(bytes);
        std::iter::from_fn(|| parts.next().transpose()).collect()
    }

    #[test]
    fn records_survive_encoding_and_have_the_computed_length() {
        let mut bytes = Vec::new();
        for record in samples() {
            let before = bytes.len();
            record.encode(&mut bytes);
            assert_eq!(bytes.len() - before, record.encoded_len());
        }
        let expected: Vec<Part> = samples().into_iter().map(Part::Record).collect();
        assert_eq!(decode(&bytes).unwrap(), expected);
    }

    #[test]
    fn cut_and_flipped_bytes_are_errors_or_other_records() {
        for record in samples() {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            for cut in 1..bytes.len() {
                decode(&bytes[..cut]).unwrap_err();
            }
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 0x80;
                if let Ok(parts) = decode(&flipped) {
                    assert_ne!(parts, [Part::Record(record.clone())]);
                }
            }
        }
    }
}
