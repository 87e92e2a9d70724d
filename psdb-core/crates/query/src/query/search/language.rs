//! The languages whose words have stems.
//!
//! The stemmers are those of Snowball. Their version is a part of the format of text indexes, so
//! `Cargo.toml` fixes it.

use std::fmt;

use frostem::Algorithm;

use super::stems;
use crate::types::{Error, Result};

/// The name that stands for no stemming.
const NONE: &str = "none";

/// Other crates of a program may add algorithms to the library, so this list says which are ours.
#[cfg(not(feature = "stemmers"))]
const STEMMED: [Algorithm; 1] = [Algorithm::English];
#[cfg(feature = "stemmers")]
const STEMMED: [Algorithm; 33] = [
    Algorithm::Arabic,
    Algorithm::Armenian,
    Algorithm::Basque,
    Algorithm::Catalan,
    Algorithm::Czech,
    Algorithm::Danish,
    Algorithm::Dutch,
    Algorithm::English,
    Algorithm::Estonian,
    Algorithm::Finnish,
    Algorithm::French,
    Algorithm::German,
    Algorithm::Greek,
    Algorithm::Hindi,
    Algorithm::Hungarian,
    Algorithm::Indonesian,
    Algorithm::Irish,
    Algorithm::Italian,
    Algorithm::Lithuanian,
    Algorithm::Nepali,
    Algorithm::Norwegian,
    Algorithm::Persian,
    Algorithm::Polish,
    Algorithm::Portuguese,
    Algorithm::Romanian,
    Algorithm::Russian,
    Algorithm::Serbian,
    Algorithm::Spanish,
    Algorithm::Swedish,
    Algorithm::Tamil,
    Algorithm::Turkish,
    Algorithm::Ukrainian,
    Algorithm::Yiddish,
];

/// The language of texts in a search. It decides which forms of a word count as the same word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Language(Option<Algorithm>);

impl Language {
    /// No stemming: `run` and `running` are different words. It suits any script.
    pub const NONE: Language = Language(None);
    pub(super) const ENGLISH: Language = Language(Some(Algorithm::English));

    /// Returns the language with this English name or ISO 639 code, in any letter case, or
    /// [`Language::NONE`] for `none`.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`], which lists the languages.
    pub fn named(name: &str) -> Result<Language> {
        Language::read(name).map_err(|reason| Error::InvalidRequest { reason })
    }

    /// As [`Language::named`], with the text of the error.
    pub(in crate::query) fn read(name: &str) -> Result<Language, String> {
        if name.eq_ignore_ascii_case(NONE) {
            return Ok(Language::NONE);
        }
        let known = Algorithm::from_name(name).ok().filter(|it| STEMMED.contains(it));
        known.map(|algorithm| Language(Some(algorithm))).ok_or_else(|| {
            if !cfg!(feature = "stemmers") {
                return format!(
                    "there is no stemmer for '{name:.32}'; this build has only 'english' and \
                     '{NONE}', since it lacks the feature `stemmers` of psdb-core"
                );
            }
            let names = STEMMED.map(Algorithm::name).join(", ");
            format!(
                "there is no stemmer for '{name:.32}'; write '{NONE}', which suits any language \
                 and script, or one of {names}"
            )
        })
    }

    /// Returns [`Language::NONE`], then the others in the order of their names.
    pub fn all() -> impl Iterator<Item = Language> {
        [Language::NONE].into_iter().chain(STEMMED.map(|algorithm| Language(Some(algorithm))))
    }

    /// Returns its name, such as `english`.
    pub fn name(self) -> &'static str {
        self.0.map_or(NONE, Algorithm::name)
    }

    /// Whether its lower case of `I` is `ı`.
    pub(super) fn is_turkish(self) -> bool {
        self.name() == "turkish"
    }

    /// Calls `take` with the stem of a word in lower case.
    pub(super) fn stem(self, word: &str, take: impl FnOnce(&str)) {
        match self.0 {
            Some(algorithm) => stems::stem(algorithm, word, take),
            None => take(word),
        }
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
