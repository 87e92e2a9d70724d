//! The binary form of documents, and reading it.
//!
//! ```text
//! document   | version u8 = 2 | object body |
//! value      | tag u8 | payload |
//!   0 null, 1 false, 2 true        no payload
//!   3 int                          i64
//!   4 large int                    u64, above i64::MAX
//!   5 float                        IEEE double, finite
//!   6 string                       | length u32 | UTF-8 |
//!   7 array                        | size u32 | array body |
//!   8 object                       | size u32 | object body |
//! array body   | count | offset of each value | values ... |
//! object body  | count | offset of each entry | order of each entry * | entries ... |
//! entry        | length u32 | name | value |
//! ```
//!
//! - Numbers are little-endian. Offsets count from the first byte of the body.
//! - The count, the offsets and the order are the *table* of a body. Its numbers are u16 in a body
//!   of less than 64 KiB, and u32 in a larger one.
//! - The table comes first. So a scan finds it in the memory that it loads anyway, together with
//!   the first fields.
//! - Fields keep the order in which they were written. An object with more than [`SORTED_ABOVE`]
//!   fields (*) also has a list of its entries by name, for binary search.
//! - Every document has exactly one encoding.
//!
//! Invariant: this module reads only bytes that `validate` has checked, or that `builder` has
//! written. An index out of bounds would be a bug there. It causes a panic, never a wrong answer.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]
#![allow(clippy::inline_always, reason = "a scan calls these for each document")]

use std::cmp::Ordering::{Equal, Greater, Less};
use std::hint::black_box;
use std::sync::atomic::{AtomicU32, Ordering};

use super::table::Table;
use crate::types::Value;

pub(crate) const VERSION: u8 = 2;
pub(crate) const SORTED_ABOVE: usize = 8;

pub(crate) const NULL: u8 = 0;
pub(crate) const FALSE: u8 = 1;
pub(crate) const TRUE: u8 = 2;
pub(crate) const INT: u8 = 3;
pub(crate) const LARGE_INT: u8 = 4;
pub(crate) const FLOAT: u8 = 5;
pub(crate) const STRING: u8 = 6;
pub(crate) const ARRAY: u8 = 7;
pub(crate) const OBJECT: u8 = 8;

/// A value inside an encoded document.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ValueRef<'a> {
    /// JSON `null`.
    Null,
    /// A truth value.
    Bool(bool),
    /// An integer from -2^63 to 2^64-1.
    Int(i128),
    /// Any other number; finite.
    Float(f64),
    /// A string.
    Str(&'a str),
    /// An array.
    Array(ArrayRef<'a>),
    /// An object.
    Object(ObjectRef<'a>),
}

/// A value of [`ObjectRef::iter_bytes`].
pub enum ValueOrBytes<'a> {
    /// The UTF-8 of a string.
    Text(&'a [u8]),
    /// Any other value.
    Other(ValueRef<'a>),
}

/// An array inside an encoded document. Equality is equality of the encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArrayRef<'a> {
    pub body: &'a [u8],
}

/// An object inside an encoded document. Equality includes the order of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectRef<'a> {
    pub body: &'a [u8],
}

/// The position of a field in the last document: its index in the order of writing. It is only a
/// guess for the next document: a right one saves a search, a wrong one does no harm. Threads may
/// share it.
///
/// It has no effect on results. So all places are equal, and a clone begins with 0.
#[derive(Debug, Default)]
pub struct Place(AtomicU32);

impl Clone for Place {
    fn clone(&self) -> Place {
        Place::default()
    }
}

impl PartialEq for Place {
    fn eq(&self, _: &Place) -> bool {
        true
    }
}

impl Eq for Place {}

#[inline]
pub(crate) fn word(bytes: &[u8], at: usize) -> usize {
    let word = &bytes[at..at + 4];
    u32::from_le_bytes([word[0], word[1], word[2], word[3]]) as usize
}

#[inline]
pub(super) fn eight(bytes: &[u8]) -> [u8; 8] {
    *bytes.first_chunk().expect("numbers were validated")
}

/// Whether two byte strings are equal. For short ones, such as names, this is faster than `==`,
/// which calls a function that also loads the memory behind them.
#[inline(always)]
pub fn are_equal(a: &[u8], b: &[u8]) -> bool {
    fn ends<const N: usize>(bytes: &[u8]) -> Option<(&[u8; N], &[u8; N])> {
        bytes.first_chunk().zip(bytes.last_chunk())
    }
    a.len() == b.len()
        && match a.len() {
            0 => true,
            1 => a[0] == b[0],
            2..4 => ends::<2>(a) == ends(b),
            4..8 => ends::<4>(a) == ends(b),
            8..=16 => ends::<8>(a) == ends(b),
            _ => a == b,
        }
}

/// The content of a string, an array or an object. `payload` are the bytes after its tag.
#[inline]
pub(super) fn content(payload: &[u8]) -> &[u8] {
    &payload[4..4 + word(payload, 0)]
}

/// Reads the value at the beginning of `bytes`. Other bytes may follow it.
#[inline]
fn read_value(bytes: &[u8]) -> ValueRef<'_> {
    let payload = &bytes[1..];
    match bytes[0] {
        NULL => ValueRef::Null,
        FALSE => ValueRef::Bool(false),
        TRUE => ValueRef::Bool(true),
        INT => ValueRef::Int(i128::from(i64::from_le_bytes(eight(payload)))),
        LARGE_INT => ValueRef::Int(i128::from(u64::from_le_bytes(eight(payload)))),
        FLOAT => ValueRef::Float(f64::from_le_bytes(eight(payload))),
        STRING => ValueRef::Str(text(content(payload))),
        ARRAY => ValueRef::Array(ArrayRef { body: content(payload) }),
        OBJECT => ValueRef::Object(ObjectRef { body: content(payload) }),
        tag => unreachable!("tag {tag} passed validation"),
    }
}

#[inline]
pub(super) fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("strings were validated")
}

impl<'a> ArrayRef<'a> {
    /// The number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        Table::of(self.body).count()
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The element at `index`, from 0.
    pub fn get(&self, index: usize) -> Option<ValueRef<'a>> {
        let table = Table::of(self.body);
        (index < table.count()).then(|| read_value(&self.body[table.item(index)..]))
    }

    /// The elements in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = ValueRef<'a>> + use<'a> {
        self.unread().map(read_value)
    }

    /// The bytes of each element, with all after it.
    #[inline]
    pub(super) fn unread(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let body = self.body;
        let table = Table::of(self.body);
        (0..table.count()).map(move |index| &body[table.item(index)..])
    }
}

impl<'a> ObjectRef<'a> {
    /// The number of fields.
    #[inline]
    pub fn len(&self) -> usize {
        Table::of(self.body).count()
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The field called `name`, found without decoding any other.
    pub fn get(&self, name: &str) -> Option<ValueRef<'a>> {
        self.find(name).map(|(_, value)| read_value(value))
    }

    /// As [`ObjectRef::get`], but looks first at `place`, where the last document had the field.
    ///
    /// Most documents of a database have their fields in the same order. So a query that keeps a
    /// place for each field needs one comparison instead of a search. This matters, because a scan
    /// spends most of its time on such searches.
    #[inline]
    pub fn get_near(&self, name: &str, place: &Place) -> Option<ValueRef<'a>> {
        self.find_near(name, place).map(read_value)
    }

    /// The bytes of the string in the field called `name`. `None` if the field is missing or is not
    /// a string. Searches as [`ObjectRef::get_near`] does.
    #[inline(always)]
    pub fn text_near(&self, name: &str, place: &Place) -> Option<&'a [u8]> {
        let value = self.find_near(name, place)?;
        (value[0] == STRING).then(|| content(&value[1..]))
    }

    /// The bytes of a field's value, and all after it.
    #[inline(always)]
    fn find_near(&self, name: &str, place: &Place) -> Option<&'a [u8]> {
        let near = place.0.load(Ordering::Relaxed) as usize;
        let table = Table::of(self.body);
        if near < table.count()
            && let Some(value) = self.value_if_named(table.item(near), name)
        {
            return Some(value);
        }
        self.find_and_note(name, place)
    }

    /// As [`ObjectRef::find_near`], for a field that is at another place.
    #[inline(never)]
    fn find_and_note(&self, name: &str, place: &Place) -> Option<&'a [u8]> {
        let (found, value) = self.find(name)?;
        place.0.store(found as u32, Ordering::Relaxed);
        Some(value)
    }

    /// The offset of the entry at `place`; 0 if the object has fewer fields.
    #[inline(always)]
    fn entry_near(&self, place: &Place) -> usize {
        let near = place.0.load(Ordering::Relaxed) as usize;
        let table = Table::of(self.body);
        if near < table.count() { table.item(near) } else { 0 }
    }

    /// Reads the byte at `at`, or the last one of a shorter object, so that it is in the
    /// processor's cache. The result has no meaning.
    #[inline]
    fn touch(&self, at: usize) -> u8 {
        self.body[at.min(self.body.len() - 1)]
    }

    /// The index of the field called `name`.
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.find(name).map(|(index, _)| index)
    }

    /// The index of the field called `name`, and the bytes of its value and all after it.
    fn find(&self, name: &str) -> Option<(usize, &'a [u8])> {
        let table = Table::of(self.body);
        let len = table.count();
        if len > SORTED_ABOVE {
            return self.search(name.as_bytes(), table, len);
        }
        (0..len).find_map(|index| Some((index, self.value_if_named(table.item(index), name)?)))
    }

    /// As [`ObjectRef::find`], by binary search.
    fn search(&self, name: &[u8], table: Table<'_>, len: usize) -> Option<(usize, &'a [u8])> {
        let mut low = 0;
        let mut high = len;
        while low < high {
            let middle = low.midpoint(high);
            let index = table.ranked(middle);
            let at = table.item(index);
            match self.name_at(at).cmp(name) {
                Less => low = middle + 1,
                Greater => high = middle,
                Equal => return Some((index, &self.body[at + 4 + name.len()..])),
            }
        }
        None
    }

    #[inline(always)]
    pub(super) fn name_at(&self, entry: usize) -> &'a [u8] {
        &self.body[entry + 4..entry + 4 + word(self.body, entry)]
    }

    #[inline(always)]
    fn value_if_named(&self, entry: usize, name: &str) -> Option<&'a [u8]> {
        are_equal(self.name_at(entry), name.as_bytes())
            .then(|| &self.body[entry + 4 + name.len()..])
    }

    /// The fields in the order in which they were written.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&'a str, ValueRef<'a>)> + use<'a> {
        let object = *self;
        (0..self.len()).map(move |index| {
            let (name, value) = object.unread(index);
            (text(name), read_value(value))
        })
    }

    /// As [`ObjectRef::iter`], for a reader that checks UTF-8 itself. A name is its bytes, and so
    /// is a value that is a string.
    pub fn iter_bytes(&self) -> impl Iterator<Item = (&'a [u8], ValueOrBytes<'a>)> {
        (0..self.len()).map(|index| match self.unread(index) {
            (name, [STRING, payload @ ..]) => (name, ValueOrBytes::Text(content(payload))),
            (name, value) => (name, ValueOrBytes::Other(read_value(value))),
        })
    }

    /// The bytes of the `index`-th field's name, and of its value with all after it.
    #[inline(always)]
    pub(super) fn unread(&self, index: usize) -> (&'a [u8], &'a [u8]) {
        let entry = &self.body[Table::of(self.body).item(index)..];
        entry[4..].split_at(word(entry, 0))
    }

    /// The value of the first field, if it is called `name`.
    pub fn first(&self, name: &str) -> Option<ValueRef<'a>> {
        self.at(0, name)
    }

    /// The value of the `index`-th field, if it is called `name`.
    pub(super) fn at(&self, index: usize, name: &str) -> Option<ValueRef<'a>> {
        let table = Table::of(self.body);
        (index < table.count())
            .then(|| self.value_if_named(table.item(index), name))?
            .map(read_value)
    }

    /// As [`ObjectRef::at`], for the bytes of a string.
    pub(super) fn text_at(&self, index: usize, name: &str) -> Option<&'a [u8]> {
        let table = Table::of(self.body);
        let value =
            (index < table.count()).then(|| self.value_if_named(table.item(index), name))??;
        (value[0] == STRING).then(|| content(&value[1..]))
    }
}

/// Most fields with a small value are not longer than this.
const SHORT_FIELD_BYTES: usize = 40;

/// Loads the fields at `places` into the processor's cache, for all `documents`. Both closures are
/// called several times, and must return the same items each time.
///
/// A scan spends most of its time on waiting for memory: first for the table of a document, then
/// for its fields. This function does it for many documents at once, in two rounds:
///
/// 1. It reads each document at the offset at which the first document has the field. That is
///    mostly right, because the documents of a database are similar, and needs no table.
/// 2. It reads each document at the offset in its own table, which is in the cache by then.
///
/// Within a round no read depends on another, so the processor waits for all of them together.
pub fn touch_fields<'d, 'p, D, P>(documents: impl Fn() -> D, places: impl Fn() -> P)
where
    D: Iterator<Item = ObjectRef<'d>>,
    P: Iterator<Item = &'p Place>,
{
    let Some(first) = documents().next() else { return };

    for place in places() {
        let guess = first.entry_near(place);
        let touch = |document: ObjectRef<'_>| {
            document.touch(0) ^ document.touch(guess) ^ document.touch(guess + SHORT_FIELD_BYTES)
        };
        black_box(documents().fold(0, |sum, document| sum ^ touch(document)));
    }

    black_box(documents().fold(0, |sum, document| {
        places().fold(sum, |sum, place| {
            let entry = document.entry_near(place);
            sum ^ document.touch(entry) ^ document.touch(entry + SHORT_FIELD_BYTES)
        })
    }));
}

impl ValueRef<'_> {
    /// Returns a decoded copy.
    pub fn to_value(self) -> Value {
        match self {
            ValueRef::Null => Value::Null,
            ValueRef::Bool(value) => Value::Bool(value),
            ValueRef::Int(value) => Value::Int(value),
            ValueRef::Float(value) => Value::Float(value),
            ValueRef::Str(text) => Value::String(text.to_owned()),
            ValueRef::Array(array) => Value::Array(array.iter().map(ValueRef::to_value).collect()),
            ValueRef::Object(object) => Value::Object(
                object.iter().map(|(name, value)| (name.to_owned(), value.to_value())).collect(),
            ),
        }
    }
}
