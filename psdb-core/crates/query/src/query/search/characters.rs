//! What the analysis does with characters: their classes, their normal form, their accents.
//!
//! Most characters have a normal form that does not depend on their neighbours. A table has these,
//! and is filled when a script is first met. Only other words take the long way.
//!
//! Invariant: both ways have the same result.

use std::sync::OnceLock;

use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfkc_quick};

use super::Language;
use crate::query::eval::object::unicode;

const PAGE_CHARACTERS: usize = 128;

/// The characters up to U+FFFF.
static TABLE: [OnceLock<Box<[Character]>>; 512] = [const { OnceLock::new() }; 512];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Separator,
    Letter,
    /// A superscript digit or a number in a circle. It is no part of the word before it.
    Raised,
    /// Such as `½`.
    Fraction,
    Unspaced,
    /// It belongs to the character before it.
    Mark,
}

#[derive(Clone, Copy)]
struct Character {
    class: Class,
    /// Its canonical combining class. Marks with one are sorted by it.
    order: u8,
    /// What [`fold`] makes of it, if that is one character whatever its neighbours are.
    folded: Option<char>,
    /// The same for [`without_accents`].
    bare: Option<char>,
}

impl Character {
    fn of(c: char) -> Option<Character> {
        let (page, at) = (c as usize / PAGE_CHARACTERS, c as usize % PAGE_CHARACTERS);
        let codes = page * PAGE_CHARACTERS..(page + 1) * PAGE_CHARACTERS;
        let fill =
            || codes.filter_map(|code| char::from_u32(code as u32)).map(Character::new).collect();
        TABLE.get(page)?.get_or_init(fill).get(at).copied()
    }

    fn new(c: char) -> Character {
        let order = canonical_combining_class(c);
        let is_stable = |c: &char| {
            is_nfkc_quick([*c].into_iter()) == IsNormalized::Yes
                && canonical_combining_class(*c) == order
        };
        let alone = |map: &dyn Fn(&str, &mut String)| {
            let mut out = String::new();
            map(c.encode_utf8(&mut [0; 4]), &mut out);
            out.parse().ok().filter(|mapped| is_stable(&c) && is_stable(mapped))
        };
        let folded = alone(&|word, out| fold_any(word, false, out));
        Character { class: Class::by_rules(c), order, folded, bare: alone(&strip_any) }
    }
}

impl Class {
    #[inline]
    pub(super) fn of(c: char) -> Class {
        match c {
            'a'..='z' | 'A'..='Z' | '0'..='9' => Class::Letter,
            '\0'..='\x7f' => Class::Separator,
            _ => Character::of(c).map_or_else(|| Class::by_rules(c), |known| known.class),
        }
    }

    fn by_rules(c: char) -> Class {
        match c {
            // Han, also where later versions of Unicode have added to it.
            '\u{3400}'..='\u{4dbf}'
            | '\u{4e00}'..='\u{9fff}'
            | '\u{20000}'..='\u{2f7ff}'
            | '\u{30000}'..='\u{3fffd}' => Class::Unspaced,
            '²' | '³' | '¹' | '⁰' | '⁴'..='⁹' | '①'..='⒛' => Class::Raised,
            '¼'..='¾' | '⅐'..='⅟' | '↉' => Class::Fraction,
            // The vowels and final consonants of Hangul, and the marks of narrow Katakana.
            '\u{1160}'..='\u{11ff}' | '\u{ff9e}' | '\u{ff9f}' => Class::Mark,
            _ if is_ignored(c) || unicode::is_mark(c) => Class::Mark,
            _ if !unicode::is_alnum(c) => Class::Separator,
            // Thai, Lao, Myanmar, Hangul, Khmer, Kana, and further Han.
            '\u{e00}'..='\u{eff}'
            | '\u{1000}'..='\u{109f}'
            | '\u{1100}'..='\u{115f}'
            | '\u{1780}'..='\u{17ff}'
            | '\u{3005}'..='\u{31ff}'
            | '\u{ac00}'..='\u{d7ff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{ff66}'..='\u{ffdc}'
            | '\u{2f800}'..='\u{2fa1f}' => Class::Unspaced,
            _ => Class::Letter,
        }
    }
}

/// Whether a character only changes how its word looks: a soft hyphen, a joiner, a mark of
/// direction, a variation selector, or the tatweel of Arabic.
fn is_ignored(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{640}' | '\u{200c}'..='\u{200f}' | '\u{2060}' | '\u{fe00}'..='\u{fe0f}'
        | '\u{feff}' | '\u{e0100}'..='\u{e01ef}')
}

/// Puts the normal form of a word in lower case into `out`.
#[inline]
pub(super) fn fold(word: &str, language: Language, out: &mut String) {
    out.clear();
    let is_turkish = language.is_turkish() && word.contains('I');
    if word.is_ascii() && !is_turkish {
        out.push_str(word);
        out.make_ascii_lowercase();
    } else if is_turkish || map_each(word, |known| known.folded, out).is_none() {
        fold_any(word, language.is_turkish(), out);
    }
}

/// Puts a word without its accents, and without the vowel marks of Hebrew and Arabic, into `out`.
#[inline]
pub(super) fn without_accents(word: &str, out: &mut String) {
    out.clear();
    if word.is_ascii() {
        out.push_str(word);
    } else if map_each(word, |known| known.bare, out).is_none() {
        strip_any(word, out);
    }
}

/// Maps a word by the table. Returns `None` if that is not possible.
fn map_each(word: &str, map: fn(Character) -> Option<char>, out: &mut String) -> Option<()> {
    let mut order = 0;
    for c in word.chars() {
        let known = Character::of(c).filter(|known| known.order == 0 || known.order >= order)?;
        order = known.order;
        out.push(map(known)?);
    }
    Some(())
}

fn fold_any(word: &str, is_turkish: bool, out: &mut String) {
    out.clear();
    let mut lower = String::with_capacity(word.len());
    for c in word.chars().filter(|c| !is_ignored(*c)).nfkc() {
        match c {
            'I' if is_turkish => lower.push('ı'),
            'İ' => lower.push('i'),
            // Such as the brackets of `⑴`.
            _ if Class::by_rules(c) == Class::Separator => {}
            _ => match unicode::decimal(c).and_then(|digit| char::from_digit(digit, 10)) {
                Some(digit) => lower.push(digit),
                None => unicode::append_folded(c, &mut lower),
            },
        }
    }
    out.extend(lower.nfc());
}

fn strip_any(word: &str, out: &mut String) {
    out.clear();
    let mut bare = String::with_capacity(word.len());
    for c in word.nfd() {
        match c {
            // `й` is a letter of its own.
            '\u{306}' if bare.ends_with('и') => bare.push(c),
            '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5c7}' | '\u{64b}'..='\u{65f}' | '\u{670}' => {}
            'æ' => bare.push_str("ae"),
            'œ' => bare.push_str("oe"),
            'đ' => bare.push('d'),
            'ı' => bare.push('i'),
            'ł' => bare.push('l'),
            'ø' => bare.push('o'),
            _ => bare.push(c),
        }
    }
    out.extend(bare.nfc());
}

#[cfg(test)]
mod tests {
    //! Proves that the table changes no result.

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::{Language, fold, fold_any, strip_any, without_accents};

    proptest! {
        #![proptest_config(ProptestConfig { cases: 20_000, rng_seed: RngSeed::Fixed(61), ..ProptestConfig::default() })]

        #[test]
        fn both_ways_agree(
            word in "[a-zA-Z0-9À-ɏ]{0,4}|[I\u{300}-\u{6ff}]{1,4}|[\u{900}-\u{1200}]{1,3}|[ぁ-ヾ가-힣ḁ-῾]{1,3}|[\\pL\\pN\\pM]{1,3}",
        ) {
            let (mut short, mut long) = (String::new(), String::new());
            for language in [Language::NONE, Language::named("turkish").unwrap()] {
                fold(&word, language, &mut short);
                fold_any(&word, language.is_turkish(), &mut long);
                prop_assert_eq!(&short, &long);
            }
            without_accents(&word, &mut short);
            strip_any(&word, &mut long);
            prop_assert_eq!(short, long);
        }
    }
}
