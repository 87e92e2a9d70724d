//! Writes the binary form of a document, one value after the other.
//!
//! The caller opens a container, writes its items and closes it again. A stack has the offsets of
//! the items of every open container. Closing a container moves its items back, to make room for
//! its table in front of them. So a byte is moved once for each container that it is in.
//!
//! Invariants:
//! 1. The caller closes every container that it opens, and names every value inside an object.
//! 2. [`Builder::close_object`] refuses an object with the same name twice.
//!
//! **Not supported:** limits of size and nesting. `size` checks them.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::iter::empty;
use std::ops::Range;

use bytes::Bytes;

use super::layout::{
    ARRAY, FALSE, FLOAT, INT, LARGE_INT, NULL, OBJECT, ObjectRef, SORTED_ABOVE, STRING, TRUE,
    VERSION, ValueRef, are_equal, text, word,
};
use super::table::{Table, TableSize};
use crate::codec::key::head;
use crate::types::Value;

/// The list of offsets has room for this many items from the start.
const USUAL_ITEMS: usize = 32;
/// The room for a document whose size is not known. Most patches need no more.
const SMALL_BYTES: usize = 64;

/// An object with the same name twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DuplicateName(pub(crate) String);

/// A document that is being written. Its outermost object is open from the start.
pub struct Builder {
    bytes: Vec<u8>,
    /// The innermost open container.
    open: OpenContainer,
    /// The containers around it, the outermost first.
    outer: Vec<OpenContainer>,
    /// The offsets of the items of all open containers, each from the beginning of its body.
    offsets: Vec<u32>,
}

#[derive(Clone, Copy)]
struct OpenContainer {
    /// The position at which the body begins.
    body: usize,
    /// The place of its first offset in the list of all offsets.
    first_offset: usize,
}

/// An entry in the order by name.
struct Ranked {
    /// The first bytes of its name. Mostly they decide the order.
    head: u64,
    /// Its index in the order of writing.
    index: u32,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder::with_capacity(SMALL_BYTES)
    }
}

impl Builder {
    /// A builder with memory for a document of about `bytes` bytes. The document keeps this memory.
    pub(crate) fn with_capacity(bytes: usize) -> Builder {
        let mut document = Vec::with_capacity(bytes);
        document.push(VERSION);
        let root = OpenContainer { body: 1, first_offset: 0 };
        let offsets = Vec::with_capacity(USUAL_ITEMS);
        Builder { bytes: document, open: root, outer: Vec::new(), offsets }
    }

    /// The document will have at least this many bytes. A table takes two or more for each item.
    pub fn least_bytes(&self) -> usize {
        self.bytes.len() + 2 * self.offsets.len()
    }

    /// Begins the next field of the open object; its value must follow.
    #[inline]
    pub fn name(&mut self, name: &str) {
        self.add_offset();
        self.sized(name.as_bytes());
    }

    /// Begins the next element of the open array; its value must follow.
    pub(crate) fn element(&mut self) {
        self.add_offset();
    }

    fn add_offset(&mut self) {
        self.offsets.push((self.bytes.len() - self.open.body) as u32);
    }

    /// Writes a length and the bytes.
    #[inline]
    fn sized(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn null(&mut self) {
        self.bytes.push(NULL);
    }

    pub(crate) fn bool(&mut self, value: bool) {
        self.bytes.push(if value { TRUE } else { FALSE });
    }

    /// Writes an integer. Returns false, and writes nothing, if it is out of range.
    pub(crate) fn int(&mut self, value: i128) -> bool {
        if let Ok(value) = i64::try_from(value) {
            self.bytes.push(INT);
            self.bytes.extend_from_slice(&value.to_le_bytes());
        } else if let Ok(value) = u64::try_from(value) {
            self.bytes.push(LARGE_INT);
            self.bytes.extend_from_slice(&value.to_le_bytes());
        } else {
            return false;
        }
        true
    }

    pub(crate) fn float(&mut self, value: f64) {
        self.bytes.push(FLOAT);
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    #[inline]
    pub fn string(&mut self, text: &str) {
        self.bytes.push(STRING);
        self.sized(text.as_bytes());
    }

    pub(crate) fn open_array(&mut self) {
        self.open_container(ARRAY);
    }

    pub(crate) fn open_object(&mut self) {
        self.open_container(OBJECT);
    }

    fn open_container(&mut self, tag: u8) {
        self.bytes.push(tag);
        self.bytes.extend_from_slice(&[0; 4]);
        let first_offset = self.offsets.len();
        self.outer.push(self.open);
        self.open = OpenContainer { body: self.bytes.len(), first_offset };
    }

    /// Returns the innermost container, and goes on with the one around it.
    fn leave(&mut self) -> OpenContainer {
        let outer = self.outer.pop().expect("a container below the root is open");
        std::mem::replace(&mut self.open, outer)
    }

    pub(crate) fn close_array(&mut self) {
        let open = self.leave();
        self.insert_table(open, empty());
        self.patch_size(open.body);
    }

    pub(crate) fn close_object(&mut self) -> Result<(), DuplicateName> {
        let open = self.leave();
        self.finish_object(open)?;
        self.patch_size(open.body);
        Ok(())
    }

    fn finish_object(&mut self, open: OpenContainer) -> Result<(), DuplicateName> {
        let order = self.order(open)?;
        self.insert_table(open, order.iter().map(|ranked| ranked.index));
        Ok(())
    }

    /// The entries sorted by name. An object with few fields has no order, so its names are only
    /// compared.
    fn order(&self, open: OpenContainer) -> Result<Vec<Ranked>, DuplicateName> {
        let offsets = &self.offsets[open.first_offset..];
        let name = |index: u32| {
            let at = open.body + offsets[index as usize] as usize;
            &self.bytes[at + 4..at + 4 + word(&self.bytes, at)]
        };
        let count = offsets.len() as u32;
        let is_new = |index: u32| (0..index).all(|earlier| !are_equal(name(earlier), name(index)));
        if offsets.len() <= SORTED_ABOVE && (1..count).all(is_new) {
            return Ok(Vec::new());
        }

        let ranked = |index: u32| Ranked { head: head(name(index)), index };
        let mut order: Vec<Ranked> = (0..count).map(ranked).collect();
        order.sort_unstable_by(|a, b| {
            a.head.cmp(&b.head).then_with(|| name(a.index).cmp(name(b.index)))
        });
        let are_same = |a: &Ranked, b: &Ranked| a.head == b.head && name(a.index) == name(b.index);
        match order.windows(2).find(|pair| are_same(&pair[0], &pair[1])) {
            Some(pair) => {
                let name = String::from_utf8_lossy(name(pair[0].index));
                Err(DuplicateName(name.into_owned()))
            }
            None => Ok(order),
        }
    }

    /// Inserts the table of the container in front of its items.
    fn insert_table(&mut self, open: OpenContainer, order: impl ExactSizeIterator<Item = u32>) {
        // Move the items back.
        let offsets = &self.offsets[open.first_offset..];
        let end = self.bytes.len();
        let table = TableSize::of(end - open.body, offsets.len(), order.len());
        self.bytes.resize(end + table.bytes(), 0);
        self.bytes.copy_within(open.body..end, open.body + table.bytes());

        let room = &mut self.bytes[open.body..open.body + table.bytes()];
        if table.width == 2 {
            write_table::<2>(room, offsets, order);
        } else {
            write_table::<4>(room, offsets, order);
        }
        self.offsets.truncate(open.first_offset);
    }

    /// Writes the size of a closed container in front of its body.
    fn patch_size(&mut self, body: usize) {
        let size = (self.bytes.len() - body) as u32;
        self.bytes[body - 4..body].copy_from_slice(&size.to_le_bytes());
    }

    /// Closes the outermost object and returns the document's bytes. Nothing can be written after
    /// this.
    pub(crate) fn finish(&mut self) -> Result<Bytes, DuplicateName> {
        assert!(self.outer.is_empty(), "{} containers were left open", self.outer.len());
        self.finish_object(self.open)?;
        Ok(Bytes::from(std::mem::take(&mut self.bytes)))
    }

    /// As [`Builder::finish`], for a document that has the names of `old` in their order, and maybe
    /// more between them. If it has no more, they need not be sorted again.
    pub(super) fn finish_from(&mut self, old: ObjectRef<'_>) -> Result<Bytes, DuplicateName> {
        let table = Table::of(old.body);
        if self.offsets.len() != table.count() {
            return self.finish();
        }
        let ranks = if table.count() > SORTED_ABOVE { 0..table.count() } else { 0..0 };
        self.insert_table(self.open, ranks.map(|rank| table.ranked(rank) as u32));
        Ok(Bytes::from(std::mem::take(&mut self.bytes)))
    }

    /// As [`Builder::finish`], but the builder keeps its memory, for [`Builder::restart`].
    pub fn root(&mut self) -> Result<ObjectRef<'_>, DuplicateName> {
        assert!(self.outer.is_empty(), "{} containers were left open", self.outer.len());
        self.finish_object(self.open)?;
        Ok(ObjectRef { body: &self.bytes[1..] })
    }

    /// Drops what was written, and begins another document.
    pub fn restart(&mut self) {
        self.bytes.truncate(1);
        self.open = OpenContainer { body: 1, first_offset: 0 };
        self.outer.clear();
        self.offsets.clear();
    }

    /// Copies the fields at these positions of another object, names included.
    pub fn copy_fields(&mut self, object: ObjectRef<'_>, fields: Range<usize>) {
        // The entries follow one another up to the end of the body.
        let table = Table::of(object.body);
        let begin = |field: usize| {
            if field < table.count() { table.item(field) } else { object.body.len() }
        };
        let entries = begin(fields.start)..begin(fields.end);

        let at = self.bytes.len() - self.open.body;
        self.offsets.extend(fields.map(|field| (at + table.item(field) - entries.start) as u32));
        self.bytes.extend_from_slice(&object.body[entries]);
    }

    /// As [`Builder::copy_fields`], with the fields of `patch`. One whose name is among `fields`
    /// takes that place, and the others come last.
    pub(super) fn merge_fields(
        &mut self,
        object: ObjectRef<'_>,
        fields: Range<usize>,
        patch: ObjectRef<'_>,
    ) {
        let place_of = |at: usize| {
            let place = object.index_of(text(patch.unread(at).0));
            place.filter(|place| fields.contains(place)).unwrap_or(fields.end)
        };
        let mut places: Vec<_> = (0..patch.len()).map(|at| (place_of(at), at)).collect();
        places.sort_unstable();

        let mut next = fields.start;
        for (place, at) in places {
            self.copy_fields(object, next..place);
            self.copy_fields(patch, at..at + 1);
            next = fields.end.min(place + 1);
        }
        self.copy_fields(object, next..fields.end);
    }

    /// Copies a value of another document.
    pub fn value_ref(&mut self, value: ValueRef<'_>) {
        match value {
            ValueRef::Null => self.null(),
            ValueRef::Bool(value) => self.bool(value),
            ValueRef::Int(value) => {
                let in_range = self.int(value);
                assert!(in_range, "an encoded integer is in range");
            }
            ValueRef::Float(value) => self.float(value),
            ValueRef::Str(text) => self.string(text),
            ValueRef::Array(array) => self.raw(ARRAY, array.body),
            ValueRef::Object(object) => self.raw(OBJECT, object.body),
        }
    }

    /// Copies a whole body. All its offsets are relative, so they stay right.
    fn raw(&mut self, tag: u8, body: &[u8]) {
        self.bytes.push(tag);
        self.sized(body);
    }

    /// Writes a decoded value. Returns the reason if it cannot be stored.
    pub fn value(&mut self, value: &Value) -> Result<(), String> {
        match value {
            Value::Null => self.null(),
            Value::Bool(value) => self.bool(*value),
            Value::Int(value) => {
                if !self.int(*value) {
                    return Err(format!("integer {value} is not within -2^63 to 2^64-1"));
                }
            }
            Value::Float(value) if value.is_finite() => self.float(*value),
            Value::Float(value) => return Err(format!("{value} is not a JSON number")),
            Value::String(text) => self.string(text),
            Value::Array(values) => {
                self.open_array();
                for value in values {
                    self.element();
                    self.value(value)?;
                }
                self.close_array();
            }
            Value::Object(fields) => {
                self.open_object();
                self.fields(fields)?;
                self.close_object().map_err(|DuplicateName(name)| duplicate(&name))?;
            }
        }
        Ok(())
    }

    pub(crate) fn fields(&mut self, fields: &[(String, Value)]) -> Result<(), String> {
        for (name, value) in fields {
            self.name(name);
            self.value(value)?;
        }
        Ok(())
    }
}

/// Fills `room` with a table whose numbers have `WIDTH` bytes. The items follow `room`.
fn write_table<const WIDTH: usize>(
    room: &mut [u8],
    offsets: &[u32],
    order: impl Iterator<Item = u32>,
) {
    let put = |place: &mut [u8; WIDTH], number: u32| {
        place.copy_from_slice(&number.to_le_bytes()[..WIDTH]);
    };
    let moved_by = room.len() as u32;
    let (places, ranks) = room.as_chunks_mut::<WIDTH>().0.split_at_mut(1 + offsets.len());

    put(&mut places[0], offsets.len() as u32);
    places[1..].iter_mut().zip(offsets).for_each(|(place, offset)| put(place, offset + moved_by));
    ranks.iter_mut().zip(order).for_each(|(place, index)| put(place, index));
}

/// The message for an object with the same name twice.
pub(crate) fn duplicate(name: &str) -> String {
    format!("field {name:?} is given twice in one object")
}
