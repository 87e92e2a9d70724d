//! The data keys of one directory, and the records that they encrypt.
//!
//! ```text
//! | number of the key u32 | nonce, 24 bytes | ciphertext | tag, 16 bytes |
//! ```
//! Invariant: keys are numbered from 1, and are never removed. So every record stays readable.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::{Algorithms, Cipher, KeyBytes, Nonce, Salt, Tag};
use crate::env::lock::{RwLock, rank};
use crate::types::{PlantedBug, is_planted};

/// Numbered keys. One of them encrypts, and all decrypt.
pub struct Keyring {
    algorithms: &'static dyn Algorithms,
    keys: RwLock<Keys, rank::Keyring>,
    current: AtomicU32,
}

#[derive(Default)]
struct Keys {
    ciphers: Vec<Arc<dyn Cipher>>,
    /// The salt of the file from which they came.
    origin: Salt,
}

impl Keyring {
    /// By how many bytes a record is longer than its content.
    pub const OVERHEAD_BYTES: usize = 4 + size_of::<Nonce>() + size_of::<Tag>();

    /// A keyring that encrypts with the first of `keys`.
    pub fn new(algorithms: &'static dyn Algorithms, keys: &[KeyBytes]) -> Keyring {
        Keyring::of_file(algorithms, keys, Salt::default())
    }

    /// The same for the keys of the file that has the salt `origin`.
    pub fn of_file(
        algorithms: &'static dyn Algorithms,
        keys: &[KeyBytes],
        origin: Salt,
    ) -> Keyring {
        let keyring = Keyring { algorithms, keys: RwLock::default(), current: 1.into() };
        keyring.extend_to(keys, origin);
        keyring
    }

    /// Returns a new key.
    pub fn random_key(algorithms: &dyn Algorithms) -> KeyBytes {
        let mut key = KeyBytes::default();
        algorithms.fill_random(&mut key);
        key
    }

    /// Adds the keys with which those of a newer file are more than its own.
    pub fn extend_to(&self, keys: &[KeyBytes], origin: Salt) {
        let mut own = self.keys.write();
        let new = keys.iter().skip(own.ciphers.len());
        own.ciphers.extend(new.map(|key| Arc::from(self.algorithms.cipher(key))));
        own.origin = origin;
    }

    /// The number of its keys, and the salt of their file.
    pub fn origin(&self) -> (u32, Salt) {
        let keys = self.keys.read();
        (keys.ciphers.len() as u32, keys.origin)
    }

    /// The number of the key that encrypts.
    pub fn current(&self) -> u32 {
        self.current.load(Ordering::SeqCst)
    }

    /// Encrypts with another of its keys from now on.
    pub fn switch_to(&self, number: u32) {
        self.current.store(number, Ordering::SeqCst);
    }

    /// The number of the key of a record.
    pub fn key_of(record: &[u8]) -> Option<u32> {
        record.first_chunk().copied().map(u32::from_le_bytes)
    }

    /// Appends the record of `content` to `out`. It decrypts only with the same `context`.
    pub fn encrypt(&self, context: &[u8], content: &[u8], out: &mut Vec<u8>) {
        let number = self.current();
        let cipher = self.cipher(number).expect("the current key is in the keyring");
        let mut nonce = Nonce::default();
        self.algorithms.fill_random(&mut nonce);
        if is_planted(PlantedBug::NonceRepeats) && context.len() == 16 {
            // The stream and the index of an entry, which a crash gives to another one.
            nonce = std::array::from_fn(|at| context[at % 16]);
        }

        out.reserve(content.len() + Keyring::OVERHEAD_BYTES);
        out.extend_from_slice(&number.to_le_bytes());
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(content);
        let tag = cipher.encrypt(&nonce, context, &mut out[start..]);
        out.extend_from_slice(&tag);
    }

    /// Decrypts a record in place, and returns its content. `None` if it is not authentic.
    pub fn decrypt<'a>(&self, context: &[u8], record: &'a mut [u8]) -> Option<&'a [u8]> {
        let cipher = self.cipher(Keyring::key_of(record)?)?;
        let (nonce, rest) = record[4..].split_first_chunk_mut()?;
        let (content, tag) = rest.split_last_chunk_mut()?;
        cipher.decrypt(nonce, context, content, tag).then_some(content)
    }

    fn cipher(&self, number: u32) -> Option<Arc<dyn Cipher>> {
        self.keys.read().ciphers.get(number.checked_sub(1)? as usize).cloned()
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("current", &self.current).finish_non_exhaustive()
    }
}
