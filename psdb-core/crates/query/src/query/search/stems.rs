//! Stems words, and remembers the stems of recent ones.
//!
//! Most words of a text are frequent, and a stemmer takes longer than all the rest of the analysis.
//!
//! Invariant: a remembered stem is the one that the stemmer gives, so no result depends on earlier
//! words or on the thread.

use std::cell::RefCell;

use frostem::{Algorithm, Stemmer};

/// The longest word or stem that is remembered, plus one.
const BYTES: usize = 32;
/// A thread has two to this power places, of 65 bytes each.
const PLACE_BITS: u32 = 12;

/// A word or a stem: its bytes, zeros, and its length in the last byte.
type Short = [u8; BYTES];

/// A word with its stem.
type Place = Option<(Algorithm, Short, Short)>;

thread_local! {
    /// A word has one place, and takes it from any other word.
    static PLACES: RefCell<Vec<Place>> = RefCell::new(vec![None; 1 << PLACE_BITS]);
}

/// Calls `take` with the stem of a word in lower case.
pub(super) fn stem(algorithm: Algorithm, word: &str, take: impl FnOnce(&str)) {
    let Some(key) = short(word) else { return take(&Stemmer::new(algorithm).stem(word)) };
    PLACES.with_borrow_mut(|places| {
        let place = &mut places[place_of(&key)];
        let known = place.as_ref().filter(|it| it.0 == algorithm && it.1 == key);
        if let Some(stem) = known.and_then(|(.., stem)| text_of(stem)) {
            return take(stem);
        }
        let stem = Stemmer::new(algorithm).stem(word);
        *place = short(&stem).map(|stem| (algorithm, key, stem));
        take(&stem);
    });
}

fn short(text: &str) -> Option<Short> {
    let mut short = [0; BYTES];
    short[..BYTES - 1].get_mut(..text.len())?.copy_from_slice(text.as_bytes());
    short[BYTES - 1] = text.len() as u8;
    Some(short)
}

fn text_of(short: &Short) -> Option<&str> {
    str::from_utf8(&short[..usize::from(short[BYTES - 1])]).ok()
}

fn place_of(word: &Short) -> usize {
    let mix = |hash: u64, some: &[u8; 8]| {
        (hash.rotate_left(23) ^ u64::from_le_bytes(*some)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    };
    (word.as_chunks().0.iter().fold(0, mix) >> (u64::BITS - PLACE_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_stem_is_that_of_the_stemmer() {
        let long = (0..BYTES).map(|length| format!("{}ungen", "a".repeat(length)));
        let many = (0..2 << PLACE_BITS).map(|number| format!("lauf{number}ationen"));
        for word in long.chain(many).chain(["", "running", "книгами"].map(String::from)) {
            for algorithm in [Algorithm::German, Algorithm::English, Algorithm::Russian] {
                let mut stems = Vec::new();
                for _ in 0..2 {
                    stem(algorithm, &word, |stem| stems.push(stem.to_owned()));
                }
                let right = Stemmer::new(algorithm).stem(&word);
                assert_eq!(stems, [&*right, &*right], "{word}");
            }
        }
    }
}
