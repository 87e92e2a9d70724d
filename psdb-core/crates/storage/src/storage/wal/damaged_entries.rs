//! Proves that the damage of a batch is confined to the payloads of some entries.
//!
//! A batch has one checksum, so a wrong byte could be anywhere: in a vote, too. But the payload of
//! an entry is a frame, with a CRC-32 of its own. Two texts of one length and one CRC-32 can stand
//! in for each other inside any longer text, and its CRC-32 stays. So each invalid frame is
//! replaced by a valid one with its checksum. If the batch is valid then, all its other bytes are.
//!
//! Invariant: a stand-in is never returned. Its content is wrong. The caller gets the damaged
//! payload, whose own checksum shows that.

use std::ops::Range;

use super::record::{Part, Parts, Record};
use crate::codec::frame;

/// The length and the checksum of a frame, before the bytes that the checksum covers.
const FRAME_HEADER_BYTES: usize = 8;
/// The polynomial of CRC-32, with the lowest power in the highest bit.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Returns whether all damage of `records` is in payloads of entries. `is_valid` says whether
/// records have the checksum of their batch.
pub(super) fn is_confined(records: &[u8], is_valid: impl Fn(&[u8]) -> bool) -> bool {
    let Some(damaged) = invalid_payloads(records) else { return false };
    // Either the checksums of these frames are damaged, or their contents are.
    [fit_checksum, fit_content].into_iter().any(|fit: fn(&mut [u8], &mut [u8])| {
        let mut records = records.to_vec();
        for place in &damaged {
            let (header, content) = records[place.clone()].split_at_mut(FRAME_HEADER_BYTES);
            let (length, checksum) = header.split_at_mut(4);
            length.copy_from_slice(&(content.len() as u32).to_le_bytes());
            fit(checksum, content);
        }
        is_valid(&records)
    })
}

/// The places of the payloads that are no valid frames; `None` if the records cannot be decoded.
fn invalid_payloads(records: &[u8]) -> Option<Vec<Range<usize>>> {
    let mut parts = Parts::new(records);
    let mut invalid = Vec::new();
    while let Some(part) = parts.next().ok()? {
        if let Part::Record(Record::Append { payload, .. }) | Part::Repeat { payload, .. } = part
            && payload.len() >= FRAME_HEADER_BYTES + 4
            && !frame::is_intact(&payload)
        {
            let end = records.len() - parts.rest_bytes();
            invalid.push(end - payload.len()..end);
        }
    }
    Some(invalid)
}

fn fit_checksum(checksum: &mut [u8], content: &mut [u8]) {
    checksum.copy_from_slice(&crc32fast::hash(content).to_le_bytes());
}

/// Chooses the last four bytes of `content` so that it has `checksum`.
fn fit_content(checksum: &mut [u8], content: &mut [u8]) {
    let (first, last) = content.split_at_mut(content.len() - 4);
    // Run the register backwards over these bytes.
    let mut register = !u32::from_le_bytes([checksum[0], checksum[1], checksum[2], checksum[3]]);
    for _ in 0..32 {
        register =
            if register >> 31 == 1 { (register ^ POLYNOMIAL) << 1 | 1 } else { register << 1 };
    }
    last.copy_from_slice(&(register ^ !crc32fast::hash(first)).to_le_bytes());
}
