//! Tokens: bytes that a client keeps for the cluster and sends back. It cannot change them
//! unnoticed.
//!
//! ```text
//! base64url( | payload | SipHash-2-4-128 of it under the key, 16 bytes | )
//! ```
//!
//! The payload is authenticated, not encrypted. SipHash with a secret key is made for this: without
//! the key, a client cannot compute the tag of another payload.
//!
//! Invariant: bytes that [`PageKey::open`] returns were sealed with the same key, and are
//! unchanged.
//!
//! **See also:** `metadata`, which keeps the key, and `client`, which seals page tokens.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher24;

const TAG_BYTES: usize = 16;

/// The secret key that signs page tokens. It is the same on all nodes of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageKey([u8; 16]);

impl PageKey {
    /// The key with these bytes, which must be random.
    pub fn new(bytes: [u8; 16]) -> PageKey {
        PageKey(bytes)
    }

    /// Encodes `payload` and its tag as a text of letters, digits, `-` and `_`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_base as psdb_core;
    /// use psdb_core::codec::PageKey;
    ///
    /// let key = PageKey::new(*b"sixteen secrets!");
    /// let text = key.seal(b"after 41");
    /// assert_eq!(key.open(&text).as_deref(), Some(&b"after 41"[..]));
    /// assert_eq!(PageKey::new([0; 16]).open(&text), None);
    /// ```
    pub fn seal(&self, payload: &[u8]) -> String {
        let tag = self.tag(payload);
        URL_SAFE_NO_PAD.encode([payload, &tag].concat())
    }

    /// The payload of a text that was sealed with this key; `None` for any other text.
    pub fn open(&self, text: &str) -> Option<Vec<u8>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let tag = bytes.split_off(bytes.len().checked_sub(TAG_BYTES)?);
        // Compare all bytes, so that the time does not show how many of them are right.
        let wrong = tag.iter().zip(self.tag(&bytes)).fold(0, |wrong, (a, b)| wrong | (a ^ b));
        (wrong == 0).then_some(bytes)
    }

    /// The keyed hash of `payload`.
    pub fn tag(&self, payload: &[u8]) -> [u8; TAG_BYTES] {
        SipHasher24::new_with_key(&self.0).hash(payload).as_bytes()
    }
}

impl fmt::Debug for PageKey {
    /// Keeps the key out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PageKey(..)")
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a sealed text returns its payload, that every change of it is detected, and that
    //! the tags are those of the published SipHash.

    use base64::Engine as _;
    use proptest::prelude::*;

    use super::{PageKey, URL_SAFE_NO_PAD};

    fn encode(bytes: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn decode(text: &str) -> Option<Vec<u8>> {
        URL_SAFE_NO_PAD.decode(text).ok()
    }

    #[test]
    fn base64_is_that_of_rfc_4648() {
        for (bytes, text) in [
            ("", ""),
            ("f", "Zg"),
            ("fo", "Zm8"),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg"),
            ("fooba", "Zm9vYmE"),
            ("foobar", "Zm9vYmFy"),
        ] {
            assert_eq!(encode(bytes.as_bytes()), text);
            assert_eq!(decode(text).as_deref(), Some(bytes.as_bytes()));
        }
        assert_eq!(encode(&[0xfb, 0xff]), "-_8");
        for wrong in ["Z", "Zh", "Zm9", "Zm9vY", "Zm9v=", "Zm9 ", "é"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn tags_are_those_of_the_reference_implementation() {
        // Its first test vector for 128 bits: the key has the bytes 0 to 15, the input is empty.
        let key = PageKey::new(std::array::from_fn(|byte| byte as u8));
        let expected = [
            0xa3, 0x81, 0x7f, 0x04, 0xba, 0x25, 0xa8, 0xe6, 0x6d, 0xf6, 0x72, 0x14, 0xc7, 0x55,
            0x02, 0x93,
        ];
        assert_eq!(key.tag(&[]), expected);
        assert_eq!(format!("{key:?}"), "PageKey(..)");
    }

    proptest! {
        #[test]
        fn every_change_of_one_bit_is_detected(
            payload in proptest::collection::vec(any::<u8>(), 0..80),
            key: [u8; 16],
            bit: prop::sample::Index,
        ) {
            let key = PageKey::new(key);
            let text = key.seal(&payload);
            prop_assert_eq!(key.open(&text), Some(payload));
            let mut bytes = decode(&text).expect("it was encoded");
            let bit = bit.index(bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(key.open(&encode(&bytes)), None);
        }

        #[test]
        fn no_text_causes_a_panic(text in "[A-Za-z0-9_=é-]{0,40}") {
            let key = PageKey::new([7; 16]);
            prop_assert_eq!(key.open(&text), None);
        }
    }
}
