//! The cryptography of encryption at rest, from `ring` and `argon2`.
//!
//! ```text
//! secret, salt ── Argon2id ──▶ key
//! key, first half of a nonce ── HKDF-SHA256 ──▶ the key of one record
//! that key, second half ── AES-256-GCM ──▶ ciphertext, tag
//! ```
//! Invariant: every constant here is a part of the stored format.
//!
//! **See also:** decision 0050, for why each record has its own key.

use argon2::{Algorithm, Argon2, Params, Version};
use psdb_core::internal::env::encryption::{Algorithms, Cipher, KeyBytes, Nonce, Salt, Tag};
use ring::aead::{self, AES_256_GCM, Aad, LessSafeKey};
use ring::hkdf::{HKDF_SHA256, Prk};
use ring::rand::{SecureRandom as _, SystemRandom};

/// The costs of Argon2id that OWASP recommends.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;

/// The algorithms of version 1 of the file `data-keys`.
pub(crate) struct Standard;

struct AesGcm(Prk);

impl Algorithms for Standard {
    fn fill_random(&self, bytes: &mut [u8]) {
        // Nothing may be written with a nonce that is not random.
        SystemRandom::new().fill(bytes).expect("the system has random numbers");
    }

    fn stretch(&self, secret: &[u8], salt: &Salt) -> KeyBytes {
        let costs = Params::new(MEMORY_KIB, PASSES, 1, None).expect("the costs are valid");
        let mut key = KeyBytes::default();
        Argon2::new(Algorithm::Argon2id, Version::V0x13, costs)
            .hash_password_into(secret, salt, &mut key)
            .expect("the lengths are valid");
        key
    }

    fn cipher(&self, key: &KeyBytes) -> Box<dyn Cipher> {
        // A uniform key needs no extraction (RFC 5869, section 3.3).
        Box::new(AesGcm(Prk::new_less_safe(HKDF_SHA256, key)))
    }
}

impl AesGcm {
    fn for_record(&self, nonce: &Nonce) -> (LessSafeKey, aead::Nonce) {
        let (halves, _) = nonce.as_chunks();
        let info = [&halves[0][..]];
        let key = self.0.expand(&info, &AES_256_GCM).expect("a key is short enough");
        (LessSafeKey::new(key.into()), aead::Nonce::assume_unique_for_key(halves[1]))
    }
}

impl Cipher for AesGcm {
    fn encrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8]) -> Tag {
        let (key, nonce) = self.for_record(nonce);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(context), bytes);
        tag.expect("a record is below 64 GiB").as_ref().try_into().expect("a tag has 16 bytes")
    }

    fn decrypt(&self, nonce: &Nonce, context: &[u8], bytes: &mut [u8], tag: &Tag) -> bool {
        let (key, nonce) = self.for_record(nonce);
        key.open_in_place_separate_tag(nonce, Aad::from(context), (*tag).into(), bytes, 0..).is_ok()
    }
}
