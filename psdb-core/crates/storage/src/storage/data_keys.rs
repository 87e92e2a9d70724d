//! The data keys of an encrypted directory, which has a database, a node or backups.
//!
//! ```text
//! DIR/data-keys         all data keys, encrypted with the user's key; two copies
//! DIR/data-keys.used    encrypted with the data key in use: whether all data have that key
//! DIR/data-keys.lock    held while a key is added, or a copy is repaired
//! ```
//! Any process can *rotate*: it adds a data key, and may choose another user's key. The owner of
//! the directory *adopts* the new key, encrypts its data again, and notes that it is *settled*.
//!
//! Invariants:
//! 1. A key encrypts data only after both files have it durably. No key is ever removed.
//! 2. A keyring is returned only if it decrypts `data-keys.used`, or that file is lost. So the
//!    keys of another directory, or an old copy of them, do not make intact data look damaged.
//! 3. Once a directory has data, the first file is written only under the lock, and the second
//!    only by the owner.
//!
//! **See also:** `raft::home::key_rotation`, which encrypts the data of a node again.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{LOG_TARGET, StorageError, encrypted_frame, small_file};
use crate::codec::frame;
use crate::env::encryption::{KeyBytes, Keyring, Salt};
use crate::env::{Disk, EncryptionKey};
use crate::types::{PlantedBug, is_planted};

const KEYS: &str = "data-keys";
const USED: &str = "data-keys.used";
const LOCK: &str = "data-keys.lock";
/// The version of the file of the keys. It also names the algorithms.
const VERSION: u32 = 1;
/// Each copy begins in its own block of the disk.
const BLOCK_BYTES: usize = 4_096;
/// So many keys fit into a small file twice.
const MAX_KEYS: usize = 10_000;

const MISSING: &str = "it is encrypted, and no key was given";
const WRONG: &str = "the key is wrong";
const PLAIN: &str = "a key was given, but it is not encrypted, or has lost its file 'data-keys'; \
                     only a new directory can be encrypted";
const FOREIGN: &str = "its file 'data-keys' is an old copy, or belongs to another directory";

#[derive(Serialize, Deserialize)]
struct KeyFile {
    version: u32,
    salt: Salt,
    /// The keys in their order, as one record.
    record: Vec<u8>,
    /// Where the file differs from two intact copies.
    #[serde(skip)]
    damaged_at: Option<usize>,
}

impl KeyFile {
    /// The number of its newest key.
    fn newest(&self) -> u32 {
        (self.record.len().saturating_sub(Keyring::OVERHEAD_BYTES) / size_of::<KeyBytes>()) as u32
    }

    fn encode(&self) -> Vec<u8> {
        let mut copy = frame::encode(self).to_vec();
        copy.resize(copy.len().next_multiple_of(BLOCK_BYTES), 0);
        copy.repeat(2)
    }
}

/// The key files of one directory. All methods block.
#[derive(Clone, Copy)]
pub struct DataKeys<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
}

impl<'a> DataKeys<'a> {
    pub fn of(disk: &'a dyn Disk, dir: &'a Path) -> DataKeys<'a> {
        DataKeys { disk, dir }
    }

    /// Whether a file of this name belongs to the keys.
    pub fn is_own_file(name: &str) -> bool {
        [KEYS, USED, LOCK].contains(&name.trim_end_matches(".part"))
    }

    /// Whether the directory is encrypted.
    pub fn exist(self) -> bool {
        [KEYS, USED].iter().any(|name| self.disk.exists(&self.dir.join(name)))
    }

    /// Returns the keyring, and changes nothing. `None` for a plain directory without a key, and
    /// for one that has no data yet.
    ///
    /// # Errors
    ///
    /// [`StorageError::WrongKey`], [`StorageError::Corrupt`], [`StorageError::NewerFormat`],
    /// [`StorageError::Io`].
    pub fn unlock(
        self,
        key: Option<&EncryptionKey>,
        has_data: bool,
    ) -> Result<Option<Arc<Keyring>>, StorageError> {
        match key {
            None if self.exist() => Err(self.refusal(MISSING)),
            Some(key) if has_data => Ok(Some(Arc::new(self.open(key)?.0))),
            _ => Ok(None),
        }
    }

    /// As [`DataKeys::unlock`], but a directory without data gets keys. The caller has locked it.
    pub fn unlock_or_create(
        self,
        key: Option<&EncryptionKey>,
        has_data: bool,
    ) -> Result<Option<Arc<Keyring>>, StorageError> {
        let Some(key) = key.filter(|_| !has_data) else { return self.unlock(key, has_data) };
        let keys = [Keyring::random_key(key.algorithms())];
        let keyring = Keyring::of_file(key.algorithms(), &keys, self.write_keys(key, &keys)?);
        self.write_use(&keyring, true)?;
        Ok(Some(Arc::new(keyring)))
    }

    /// Adds a data key, and encrypts all of them with `new_key`, or else with the present key.
    /// Returns the number of the added one.
    ///
    /// # Errors
    ///
    /// As for [`DataKeys::unlock`]; [`StorageError::InUse`] during another rotation.
    pub fn rotate(
        self,
        key: &EncryptionKey,
        new_key: Option<&EncryptionKey>,
    ) -> Result<u32, StorageError> {
        // Locking writes a file, which a refused call must not do.
        self.open(key)?;
        let _lock = self.lock()?;

        let (_, mut keys, present) = self.open(key)?;
        keys.push(Keyring::random_key(key.algorithms()));
        if keys.len() > MAX_KEYS {
            let [bytes, limit] = [keys.len(), MAX_KEYS].map(|n| (n * size_of::<KeyBytes>()) as u64);
            return Err(StorageError::TooLarge { what: "the list of data keys", bytes, limit });
        }
        self.write_keys(new_key.unwrap_or(&present), &keys)?;
        Ok(keys.len() as u32)
    }

    /// Lets the owner's keyring encrypt with the newest key, if a rotation has added one.
    ///
    /// # Errors
    ///
    /// As for [`DataKeys::unlock`]. The keyring then encrypts as before.
    pub fn adopt(self, key: &EncryptionKey, keyring: &Keyring) -> Result<(), StorageError> {
        if self.read_keys()?.newest() == keyring.current() {
            return Ok(());
        }
        let (newer, keys, _) = self.open(key)?;
        let mut proof = Vec::new();
        keyring.encrypt(&[], &[], &mut proof);
        newer.decrypt(&[], &mut proof).ok_or_else(|| self.refusal(FOREIGN))?;

        // The rotation may have been killed before its last sync.
        self.disk.sync_dir(self.dir).map_err(|error| StorageError::io("sync", self.dir, error))?;
        newer.switch_to(keys.len() as u32);
        self.write_use(&newer, false)?;
        keyring.extend_to(&keys, newer.origin().1);
        keyring.switch_to(newer.current());
        Ok(())
    }

    /// Notes that all data have the current key of the owner's keyring.
    pub fn settle(self, keyring: &Keyring) -> Result<(), StorageError> {
        self.write_use(keyring, true)
    }

    /// Checks both copies of the keys, if the directory has any.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] if one is damaged, and as for [`DataKeys::unlock`].
    pub fn check(self) -> Result<(), StorageError> {
        if self.exist()
            && let Some(at) = self.read_keys()?.damaged_at
        {
            let reason = "one of the two copies of the keys is damaged";
            return Err(StorageError::corrupt(&self.dir.join(KEYS), at as u64, reason));
        }
        Ok(())
    }

    /// Writes the keys again if one of their copies is damaged. Returns whether it did.
    ///
    /// # Errors
    ///
    /// As for [`DataKeys::rotate`].
    pub fn repair(self) -> Result<bool, StorageError> {
        let Err(damage) = self.check() else { return Ok(false) };
        // Without an intact copy, not even the lock is written.
        self.read_keys()?;

        let _lock = self.lock()?;
        self.replace(KEYS, &self.read_keys()?.encode())?;
        tracing::warn!(target: LOG_TARGET, %damage, "the data keys were written again");
        Ok(true)
    }

    /// Whether all data have the newest key.
    ///
    /// # Errors
    ///
    /// As for [`DataKeys::unlock`], if the file cannot be that of the owner's keyring.
    pub fn is_settled(self, keyring: &Keyring) -> Result<bool, StorageError> {
        // In this order, an adoption between the two does no harm.
        let (known, origin) = keyring.origin();
        let file = self.read_keys()?;
        let newest = file.newest();
        if newest < known || newest == known && file.salt != origin {
            return Err(self.refusal(FOREIGN));
        }

        let used = self.read_use()?.filter(|(number, _)| *number == newest);
        Ok(used.is_some_and(|(_, stored)| decode_use(keyring, stored) == Some(true)))
    }

    /// Returns the keyring, its keys, and the user's key that has opened them.
    fn open(
        self,
        key: &EncryptionKey,
    ) -> Result<(Keyring, Vec<KeyBytes>, EncryptionKey), StorageError> {
        if !self.exist() {
            return Err(self.refusal(PLAIN));
        }
        // In this order, a rotation between the two reads does no harm.
        let used = self.read_use()?;
        let file = self.read_keys()?;
        let attempt = |key: EncryptionKey| {
            let mut record = file.record.clone();
            let keys = key.keyring(&file.salt).decrypt(KEYS.as_bytes(), &mut record)?;
            Some((keys.as_chunks().0.to_vec(), key))
        };
        let Some((keys, key)) = attempt(key.clone()).or_else(|| attempt(key.successor()?)) else {
            if is_planted(PlantedBug::WrongKeyAccepted) {
                return Ok((key.keyring(&file.salt), Vec::new(), key.clone()));
            }
            return Err(self.refusal(WRONG));
        };

        let keyring = Keyring::of_file(key.algorithms(), &keys, file.salt);
        if let Some((number, stored)) = used {
            decode_use(&keyring, stored).ok_or_else(|| self.refusal(FOREIGN))?;
            keyring.switch_to(number);
        }
        Ok((keyring, keys, key))
    }

    fn lock(self) -> Result<Box<dyn Send + Sync>, StorageError> {
        let path = self.dir.join(LOCK);
        self.disk.lock(&path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StorageError::InUse { path: self.dir.join(KEYS) },
            _ => StorageError::io("lock", &path, error),
        })
    }

    fn read_keys(self) -> Result<KeyFile, StorageError> {
        let path = self.dir.join(KEYS);
        let bytes = small_file::read(self.disk, &path)?;
        let bytes = bytes.ok_or_else(|| StorageError::lost_keys(self.dir))?;
        let copy_at = |at: usize| {
            let length = u32::from_le_bytes(*bytes[at..].first_chunk()?) as usize;
            frame::decode::<KeyFile>(bytes[at..].get(..length + 8)?).ok()
        };
        let Some(file) = (0..bytes.len()).step_by(BLOCK_BYTES).find_map(copy_at) else {
            return Err(StorageError::corrupt(&path, 0, "both copies of the keys are damaged"));
        };
        StorageError::check_version(&path, "key file", file.version, VERSION)?;

        let intact = file.encode();
        let damaged_at = (0..intact.len()).find(|at| bytes.get(*at) != Some(&intact[*at]));
        Ok(KeyFile { damaged_at, ..file })
    }

    /// Returns the salt of the new file.
    fn write_keys(self, key: &EncryptionKey, keys: &[KeyBytes]) -> Result<Salt, StorageError> {
        let (mut salt, mut record) = (Salt::default(), Vec::new());
        key.algorithms().fill_random(&mut salt);
        key.keyring(&salt).encrypt(KEYS.as_bytes(), keys.as_flattened(), &mut record);
        self.replace(KEYS, &KeyFile { version: VERSION, salt, record, damaged_at: None }.encode())?;
        Ok(salt)
    }

    /// The number of the key in use, and its note. `None` if that is missing, or damaged twice.
    fn read_use(self) -> Result<Option<(u32, Bytes)>, StorageError> {
        for _ in 0..2 {
            let stored = small_file::read(self.disk, &self.dir.join(USED))?.unwrap_or_default();
            if let Some(number) = encrypted_frame::key_of(&stored) {
                return Ok(Some((number, stored)));
            }
        }
        Ok(None)
    }

    fn write_use(self, keyring: &Keyring, is_settled: bool) -> Result<(), StorageError> {
        let plain = frame::encode(&is_settled);
        self.replace(USED, &encrypted_frame::encrypt(Some(keyring), USED.as_bytes(), plain))
    }

    fn replace(self, name: &str, bytes: &[u8]) -> Result<(), StorageError> {
        let replaced = small_file::replace(self.disk, self.dir, name, bytes);
        replaced.map_err(|error| StorageError::io("write", &self.dir.join(name), error))
    }

    fn refusal(self, reason: &'static str) -> StorageError {
        StorageError::WrongKey { path: self.dir.to_owned(), reason }
    }
}

fn decode_use(keyring: &Keyring, stored: Bytes) -> Option<bool> {
    frame::decode(&encrypted_frame::decrypt(Some(keyring), USED.as_bytes(), stored)?).ok()
}
