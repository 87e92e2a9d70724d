//! Encrypts the payloads of entries where they enter the log, and decrypts them where they leave.
//!
//! Each payload becomes a frame of its own. So the log finds its end and confines damage without a
//! key. Floors and slots have no documents, and stay plain.
//!
//! Invariant: a payload that is not authentic at its stream and index is a damaged entry.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Record, RecoveredStream};
use crate::env::Disk;
use crate::storage::encrypted_frame;

fn context(stream: u64, index: u64) -> [u8; 16] {
    (u128::from(index) << 64 | u128::from(stream)).to_le_bytes()
}

pub(super) fn encrypt(disk: &dyn Disk, stream: u64, index: u64, payload: Bytes) -> Bytes {
    encrypted_frame::encrypt(disk.keyring().map(AsRef::as_ref), &context(stream, index), payload)
}

pub(super) fn decrypt(disk: &dyn Disk, stream: u64, index: u64, stored: Bytes) -> Bytes {
    encrypted_frame::decrypt(disk.keyring().map(AsRef::as_ref), &context(stream, index), stored)
        .unwrap_or_default()
}

pub(super) fn encrypt_records(disk: &dyn Disk, mut records: Vec<Record>) -> Vec<Record> {
    for record in &mut records {
        if let Record::Append { stream, index, payload } = record {
            *payload = encrypt(disk, *stream, *index, std::mem::take(payload));
        }
    }
    records
}

pub(super) fn decrypt_streams(disk: &dyn Disk, streams: &mut BTreeMap<u64, RecoveredStream>) {
    for (stream, held) in streams {
        for (index, payload) in &mut held.entries {
            *payload = decrypt(disk, *stream, *index, std::mem::take(payload));
        }
    }
}

/// Returns a stored payload with the current key. A damaged one stays as it is.
pub(super) fn renew(disk: &dyn Disk, stream: u64, index: u64, stored: Bytes) -> Bytes {
    let Some(keyring) = disk.keyring() else { return stored };
    if encrypted_frame::key_of(&stored).is_none_or(|number| number == keyring.current()) {
        return stored;
    }
    encrypt(disk, stream, index, decrypt(disk, stream, index, stored))
}
