//! Encryption at rest: the keys, and how they reach the code that writes files.
//!
//! ```text
//! EncryptionKey (the user's) ── opens the file of the data keys ──▶ Keyring ──▶ Disk::keyring
//! ```
//! This crate has no cryptography, because good libraries for it have C or assembly code. A key
//! brings its [`Algorithms`], and the crate `psdb` implements them.
//!
//! - `key`: the user's key. `keyring`: data keys, and the records that they encrypt.
//! - `keyed_disk`: a disk with the keyring of one directory.
//! - `private_file`: temporary files, whose keys are only in memory.
//!
//! Invariant: no key or nonce comes from an `Env`, whose random numbers can have a seed.
//!
//! **See also:** `storage::data_keys` for the files of the keys; decision 0050 for the nonces.

mod key;
mod keyed_disk;
mod keyring;
mod private_file;

pub use key::EncryptionKey;
pub use keyed_disk::with_keyring;
pub use keyring::Keyring;
pub(super) use private_file::create_private_file;

use super::Env;

/// A key of 256 bits.
pub type KeyBytes = [u8; 32];
/// Random bytes that no two records share.
pub type Nonce = [u8; 24];
/// Proves that a record is unchanged.
pub type Tag = [u8; 16];
/// Random bytes that make each derivation from a user's key different.
pub type Salt = [u8; 16];

/// The cryptography that a key brings with it.
pub trait Algorithms: Send + Sync {
    /// Fills `bytes` from the secure generator of the system.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Derives a key from a passphrase. This is slow on purpose.
    fn stretch(&self, secret: &[u8], salt: &Salt) -> KeyBytes;

    /// Prepares a key for many records.
    fn cipher(&self, key: &KeyBytes) -> Box<dyn Cipher>;
}

/// Authenticated encryption with one key. `context` is authenticated, and is not stored.
pub trait Cipher: Send + Sync {
    /// Encrypts `bytes` in place.
    fn encrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8]) -> Tag;

    /// Decrypts `bytes` in place. Returns whether they are authentic.
    fn decrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8], tag: &Tag) -> bool;
}

impl Env {
    /// The same environment for encrypted directories. A new one is created with `key`, and an
    /// existing one must have it. Temporary files are encrypted too.
    pub fn with_key(self, key: EncryptionKey) -> Env {
        Env { algorithms: Some(key.algorithms()), key: Some(key), ..self }
    }
}
