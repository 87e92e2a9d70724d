//! Keys for tests on one thread, with the cipher of the product. Their random numbers are the same
//! in each run, and their derivation is quick. Two texts with one key and nonce fail the test.

#[path = "../../../../crates/operations/src/encryption/algorithms.rs"]
pub(crate) mod algorithms;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};

use algorithms::Standard;
use psdb_core::EncryptionKey;
use psdb_core::internal::env::encryption::{Algorithms, Cipher, KeyBytes, Nonce, Salt, Tag};
use ring::digest::{SHA256, digest};

thread_local! {
    static DRAWS: Cell<u64> = const { Cell::new(0) };
    static TAGS: RefCell<HashMap<(KeyBytes, Nonce), Tag>> = RefCell::default();
    /// The keys that have decrypted something else than the files of the keys.
    pub(crate) static NEEDED_KEYS: RefCell<BTreeSet<KeyBytes>> = RefCell::default();
}

pub(crate) fn key(secret: &str) -> EncryptionKey {
    EncryptionKey::new(&Repeatable, secret.into(), || None)
}

struct Repeatable;

struct Watched(KeyBytes, Box<dyn Cipher>);

impl Algorithms for Repeatable {
    fn fill_random(&self, bytes: &mut [u8]) {
        let draw = DRAWS.replace(DRAWS.get() + 1);
        bytes.copy_from_slice(&digest(&SHA256, &draw.to_le_bytes()).as_ref()[..bytes.len()]);
    }

    fn stretch(&self, secret: &[u8], salt: &Salt) -> KeyBytes {
        digest(&SHA256, &[secret, salt].concat()).as_ref().try_into().expect("it has 32 bytes")
    }

    fn cipher(&self, key: &KeyBytes) -> Box<dyn Cipher> {
        Box::new(Watched(*key, Standard.cipher(key)))
    }
}

impl Cipher for Watched {
    fn encrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8]) -> Tag {
        let tag = self.1.encrypt(nonce, context, bytes);
        let earlier = TAGS.with_borrow_mut(|tags| tags.insert((self.0, *nonce), tag));
        assert!(earlier.is_none_or(|earlier| earlier == tag), "a nonce is used for two texts");
        tag
    }

    fn decrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8], tag: &Tag) -> bool {
        if !context.starts_with(b"data-keys") {
            NEEDED_KEYS.with_borrow_mut(|keys| keys.insert(self.0));
        }
        self.1.decrypt(nonce, context, bytes, tag)
    }
}
