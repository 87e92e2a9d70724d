//! The document that writers store and readers decode.

use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

pub const DATABASE: &str = "items";
const TEXT_BYTES: usize = 950;
/// A prime, so that texts repeat only after this many documents.
const TEXTS: usize = 1_000_003;

/// Random letters, which no engine can compress to nothing. Each text is a slice of them.
static LETTERS: LazyLock<String> = LazyLock::new(|| {
    let mut state = 1_u64;
    let letter = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'a' + ((state >> 33) % 26) as u8)
    };
    (0..TEXTS + TEXT_BYTES).map(letter).collect()
});

/// A document of 1 KB. Its number decides its id and its text.
#[derive(Serialize, Deserialize)]
pub struct Item {
    #[serde(rename = "_id")]
    pub id: String,
    pub number: u64,
    text: String,
}

impl Item {
    pub fn new(number: u64) -> Item {
        Item { id: id(number), number, text: text(number).to_owned() }
    }

    pub fn from_json(json: &[u8]) -> Item {
        serde_json::from_slice(json).expect("an item")
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("JSON")
    }

    pub fn is_intact(&self) -> bool {
        self.text == text(self.number)
    }
}

pub fn id(number: u64) -> String {
    format!("{number:012}")
}

/// Returns numbers that no write of this run has used.
pub fn new_numbers(count: u64) -> Range<u64> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let first = NEXT.fetch_add(count, Ordering::Relaxed);
    first..first + count
}

fn text(number: u64) -> &'static str {
    &LETTERS[number as usize * TEXT_BYTES % TEXTS..][..TEXT_BYTES]
}
