//! Strings: borrowed from the document or from the program, or owned.
//!
//! Python counts and slices by character. Most strings are ASCII, where each character is a byte.

use std::ops::{Deref, Range};
use std::rc::Rc;

use crate::query::eval::exception::Eval;
use crate::query::eval::meter::Meter;

/// A string.
#[derive(Clone, Debug)]
pub(in crate::query) enum Text<'a> {
    Borrowed(&'a str),
    Owned(Rc<str>),
}

impl Deref for Text<'_> {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        match self {
            Text::Borrowed(text) => text,
            Text::Owned(text) => text,
        }
    }
}

impl<'a> Text<'a> {
    /// The number of characters.
    pub(in crate::query) fn chars_count(&self) -> usize {
        self.chars().count()
    }

    /// The part at `range`, in bytes, which must begin and end between characters. A part of a
    /// borrowed string is borrowed too.
    pub(in crate::query) fn slice(&self, range: Range<usize>) -> Text<'a> {
        match self {
            Text::Borrowed(text) => Text::Borrowed(&text[range]),
            Text::Owned(text) if range == (0..text.len()) => Text::Owned(Rc::clone(text)),
            Text::Owned(text) => Text::Owned(text[range].into()),
        }
    }

    /// Converts `part`, which must be a slice of this string, to a `Text`. Copies it only if this
    /// string is owned.
    pub(in crate::query) fn part(&self, part: &str, meter: &Meter) -> Eval<Text<'a>> {
        if let Text::Owned(_) = self {
            meter.allocate(part.len() as u64)?;
        }
        let start = part.as_ptr() as usize - self.as_ptr() as usize;
        Ok(self.slice(start..start + part.len()))
    }

    /// The position in bytes of the character at `index`, or the end of the text if there is none.
    pub(in crate::query) fn byte_of(&self, index: usize) -> usize {
        if self.is_ascii() {
            return index.min(self.len());
        }
        self.char_indices().nth(index).map_or(self.len(), |(at, _)| at)
    }

    /// The character at `index`.
    pub(in crate::query) fn char_at(&self, index: usize) -> Option<Text<'a>> {
        let start = self.byte_of(index);
        let c = self[start..].chars().next()?;
        Some(self.slice(start..start + c.len_utf8()))
    }
}
