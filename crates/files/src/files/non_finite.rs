//! Replaces `NaN`, `Infinity` and `-Infinity`, which Python writes into JSON although JSON does not
//! have them.

use super::csv::notes::escaped;

const WORDS: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// A JSON text without these words.
pub(super) struct Replaced {
    pub(super) text: Vec<u8>,
    /// The first word that was replaced.
    pub(super) word: &'static str,
    /// The last name of a field before that word.
    pub(super) field: String,
}

/// Replaces each word outside of strings by null, or by a string. `None` if `text` has none.
pub(super) fn replace(text: &[u8], as_text: bool) -> Option<Replaced> {
    let mut replaced = Vec::new();
    let mut first = None;
    let (mut string, mut field) = (0..0, 0..0);
    let (mut at, mut copied) = (0, 0);
    while at < text.len() {
        if text[at] == b'"' {
            let start = at + 1;
            at = start;
            while *text.get(at)? != b'"' {
                at += if text[at] == b'\\' { 2 } else { 1 };
            }
            string = start..at;
        } else if text[at] == b':' {
            field = string.clone();
        } else if let Some(word) = WORDS.iter().find(|w| text[at..].starts_with(w.as_bytes())) {
            first.get_or_insert((*word, field.clone()));
            replaced.extend_from_slice(&text[copied..at]);
            replaced.extend(if as_text { format!("\"{word}\"") } else { "null".into() }.bytes());
            copied = at + word.len();
            at = copied - 1;
        }
        at += 1;
    }

    let (word, field) = first?;
    replaced.extend_from_slice(&text[copied..]);
    let field = escaped(&text[field]);
    Some(Replaced { text: replaced, word, field })
}
