//! Encrypted frames: how notes, entries of the log and records of backups are stored with a key.
//!
//! ```text
//! | length u32 | crc32 u32 | 128 | the plain frame, as a record of the keyring |
//! ```
//! The checksum tells damage from a wrong key. An earlier release refuses the version 128.

use bytes::Bytes;

use crate::codec::frame;
use crate::env::encryption::Keyring;

/// Returns `plain` as it is stored: encrypted if there is a keyring.
pub fn encrypt(keyring: Option<&Keyring>, context: &[u8], plain: Bytes) -> Bytes {
    let Some(keyring) = keyring else { return plain };
    let mut bytes = Vec::new();
    frame::write_with(frame::ENCRYPTED_VERSION, &mut bytes, |payload| {
        keyring.encrypt(context, &plain, payload);
    });
    bytes.into()
}

/// Reverses [`encrypt`]. `None` if there is a keyring, and `stored` is damaged or not authentic.
pub fn decrypt(keyring: Option<&Keyring>, context: &[u8], stored: Bytes) -> Option<Bytes> {
    let Some(keyring) = keyring else { return Some(stored) };
    let mut record = frame::payload_of(frame::ENCRYPTED_VERSION, &stored).ok()?.to_vec();
    keyring.decrypt(context, &mut record).map(Bytes::copy_from_slice)
}

/// The number of the key of an intact encrypted frame; `None` for all other bytes.
pub(super) fn key_of(stored: &[u8]) -> Option<u32> {
    Keyring::key_of(frame::payload_of(frame::ENCRYPTED_VERSION, stored).ok()?)
}
