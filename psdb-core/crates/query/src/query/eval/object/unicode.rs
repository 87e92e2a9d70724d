//! Classes and cases of characters as in CPython 3.11, which has Unicode 14.
//!
//! The classes come from tables that are made with CPython (`scripts/regenerate-unicode-tables`).
//! The upper and lower cases come from Rust, which has a newer Unicode. So a case is used only if
//! all its characters exist in Unicode 14.
//!
//! **Not supported:** normalization.

use super::unicode_tables::{
    ALPHABETIC, CASE_FOLD, CASE_IGNORABLE, CASED, DECIMAL, DIGIT, LOWER, MARK, NUMERIC, PRINTABLE,
    TITLE, UPPER,
};
use crate::query::eval::exception::Eval;
use crate::query::eval::meter::Meter;

type Ranges = [(u32, u32)];

fn within(c: char, ranges: &Ranges) -> bool {
    let code = c as u32;
    let at = ranges.partition_point(|(_, last)| *last < code);
    ranges.get(at).is_some_and(|(first, _)| *first <= code)
}

pub(in crate::query) fn is_printable(c: char) -> bool {
    within(c, &PRINTABLE)
}

pub(in crate::query) fn is_alpha(c: char) -> bool {
    if c.is_ascii() { c.is_ascii_alphabetic() } else { within(c, &ALPHABETIC) }
}

/// Whether `c` is a decimal digit or a special form of one, such as a superscript.
pub(in crate::query) fn is_digit(c: char) -> bool {
    if c.is_ascii() { c.is_ascii_digit() } else { within(c, &DIGIT) }
}

pub(in crate::query) fn is_alnum(c: char) -> bool {
    is_alpha(c) || is_digit(c) || within(c, &NUMERIC)
}

/// Whether `c` belongs to the character before it, as an accent does.
pub(in crate::query) fn is_mark(c: char) -> bool {
    within(c, &MARK)
}

pub(in crate::query) fn is_space(c: char) -> bool {
    matches!(c, '\t'..='\r' | '\x1c'..='\x20' | '\u{85}' | '\u{a0}' | '\u{1680}'
        | '\u{2000}'..='\u{200a}' | '\u{2028}' | '\u{2029}' | '\u{202f}' | '\u{205f}' | '\u{3000}')
}

pub(in crate::query) fn is_upper(c: char) -> bool {
    if c.is_ascii() { c.is_ascii_uppercase() } else { within(c, &UPPER) }
}

pub(in crate::query) fn is_lower(c: char) -> bool {
    if c.is_ascii() { c.is_ascii_lowercase() } else { within(c, &LOWER) }
}

/// Whether `c` has title case. Such a character joins a large and a small letter, as `ǅ` does.
pub(in crate::query) fn is_title(c: char) -> bool {
    matches!(c, '\u{1c5}' | '\u{1c8}' | '\u{1cb}' | '\u{1f2}' | '\u{1f88}'..='\u{1f8f}'
        | '\u{1f98}'..='\u{1f9f}' | '\u{1fa8}'..='\u{1faf}' | '\u{1fbc}' | '\u{1fcc}' | '\u{1ffc}')
}

/// Whether `c` has a case, in the sense of Unicode.
pub(in crate::query) fn is_cased(c: char) -> bool {
    within(c, &CASED)
}

/// The value of a decimal digit of any script.
pub(in crate::query) fn decimal(c: char) -> Option<u32> {
    if c.is_ascii() {
        return c.to_digit(10);
    }
    let code = c as u32;
    let at = DECIMAL.partition_point(|(_, last)| *last < code);
    let (first, last) = DECIMAL.get(at)?;
    (*first <= code && code <= *last).then(|| (code - first) % 10)
}

/// Appends `mapped`, the other case of `c`. Appends `c` itself if Unicode 14 lacks one of them.
fn append_case(c: char, mapped: impl Iterator<Item = char> + Clone, out: &mut String) {
    if mapped.clone().all(|m| m == c || is_printable(m)) && (c.is_ascii() || is_printable(c)) {
        out.extend(mapped);
    } else {
        out.push(c);
    }
}

/// Calls `mapped` for each character with its position in bytes. Returns the text that the calls
/// append.
fn map_chars(
    text: &str,
    meter: &Meter,
    mut mapped: impl FnMut(usize, char, &mut String) -> Eval<()>,
) -> Eval<String> {
    meter.allocate(text.len() as u64)?;
    let mut out = String::with_capacity(text.len());
    for chunk in meter.chunks(text) {
        let (start, chunk) = chunk?;
        for (at, c) in chunk.char_indices() {
            mapped(start + at, c, &mut out)?;
        }
    }
    meter.allocate(out.len().saturating_sub(text.len()) as u64)?;
    Ok(out)
}

pub(in crate::query) fn upper(text: &str, meter: &Meter) -> Eval<String> {
    map_chars(text, meter, |_, c, out| {
        append_case(c, c.to_uppercase(), out);
        Ok(())
    })
}

pub(in crate::query) fn lower(text: &str, meter: &Meter) -> Eval<String> {
    map_chars(text, meter, |at, c, out| append_lower(text, at, c, out, meter))
}

/// Appends the lower case of `c`, which is at byte `at`. A sigma at the end of a word has a form of
/// its own.
fn append_lower(text: &str, at: usize, c: char, out: &mut String, meter: &Meter) -> Eval<()> {
    if c != 'Σ' {
        append_case(c, c.to_lowercase(), out);
        return Ok(());
    }
    let ends = is_cased_first(text[..at].chars().rev(), meter)?
        && !is_cased_first(text[at + c.len_utf8()..].chars(), meter)?;
    out.push(if ends { 'ς' } else { 'σ' });
    Ok(())
}

/// Whether the first character that is not ignored for cases, as an apostrophe is, has a case.
fn is_cased_first(chars: impl Iterator<Item = char>, meter: &Meter) -> Eval<bool> {
    for c in chars {
        meter.step()?;
        if !within(c, &CASE_IGNORABLE) {
            return Ok(is_cased(c));
        }
    }
    Ok(false)
}

/// Appends the title case of `c`.
fn append_title(c: char, out: &mut String) {
    if c.is_ascii() {
        out.push(c.to_ascii_uppercase());
        return;
    }
    match TITLE.binary_search_by_key(&c, |(from, _)| *from) {
        Ok(at) => out.push_str(TITLE[at].1),
        Err(_) => append_case(c, c.to_uppercase(), out),
    }
}

/// `str.title`: the first letter of every run of letters in title case, the others in lower case.
pub(in crate::query) fn title(text: &str, meter: &Meter) -> Eval<String> {
    let mut inside = false;
    map_chars(text, meter, |at, c, out| {
        if std::mem::replace(&mut inside, is_cased(c)) {
            return append_lower(text, at, c, out, meter);
        }
        append_title(c, out);
        Ok(())
    })
}

/// `str.capitalize`: the first character in title case, the others in lower case.
pub(in crate::query) fn capitalize(text: &str, meter: &Meter) -> Eval<String> {
    map_chars(text, meter, |at, c, out| {
        if at > 0 {
            return append_lower(text, at, c, out, meter);
        }
        append_title(c, out);
        Ok(())
    })
}

/// `str.casefold`: as lower case, but more spellings become equal, such as `ß` and `ss`.
pub(in crate::query) fn casefold(text: &str, meter: &Meter) -> Eval<String> {
    map_chars(text, meter, |_, c, out| {
        append_folded(c, out);
        Ok(())
    })
}

/// Appends what `str.casefold` makes of `c`.
pub(in crate::query) fn append_folded(c: char, out: &mut String) {
    match CASE_FOLD.binary_search_by_key(&c, |(from, _)| *from) {
        Ok(at) => out.push_str(CASE_FOLD[at].1),
        Err(_) => append_case(c, c.to_lowercase(), out),
    }
}
