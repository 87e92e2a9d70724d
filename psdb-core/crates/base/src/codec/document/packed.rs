//! The packed form, in which a tree stores a document that has long arrays of floats.
//!
//! ```text
//! document   | version u8 = 3 | piece ... | length u32 | the rest of the object's body |
//! piece      | length u32 | bytes of the body before an array's body | count u32 | width u8 | floats |
//! ```
//! The floats have no tags and no table. Each has 4 bytes if that is exact for all of its array,
//! and otherwise 8. All other bytes stay as they are, including sizes and offsets.
//!
//! Invariant: unpacking returns exactly the bytes that were packed. So digests, messages and
//! backups never see this form.

use bytes::Bytes;

use super::layout::{ARRAY, ArrayRef, FLOAT, OBJECT, ObjectRef, VERSION, content, eight};
use super::table::TableSize;
use super::{EncodedDocument, damaged};
use crate::types::{PlantedBug, Result, is_planted};

const PACKED_VERSION: u8 = 3;
/// A shorter array saves too little to copy its document for each read.
const MIN_FLOATS: usize = 16;
/// A float with its tag.
const ITEM_BYTES: usize = 9;

/// Whether a value of a tree has to be unpacked.
#[inline]
pub fn is_packed(stored: &[u8]) -> bool {
    stored.first() == Some(&PACKED_VERSION)
}

impl EncodedDocument {
    /// The packed form; `None` if the document has no array to pack.
    pub fn packed(&self) -> Option<Vec<u8>> {
        let mut arrays = Vec::new();
        find_in_object(self.root(), &mut arrays);
        if arrays.is_empty() {
            return None;
        }

        let mut packed = vec![PACKED_VERSION];
        let mut rest = self.root().body;
        for array in arrays {
            let before = array.body.as_ptr().addr() - rest.as_ptr().addr();
            write_bytes(&rest[..before], &mut packed);
            write_floats(array, &mut packed);
            rest = &rest[before + array.body.len()..];
        }
        write_bytes(rest, &mut packed);
        Some(packed)
    }

    /// As [`EncodedDocument::from_bytes`], for a value of a tree.
    pub fn from_stored(stored: Bytes) -> Result<Self> {
        if !is_packed(&stored) {
            return Self::from_bytes(stored);
        }
        Self::from_bytes(unpack(&stored).ok_or_else(|| damaged("its packed arrays are cut off"))?)
    }

    /// As [`EncodedDocument::from_verified`], for a value of a tree.
    #[inline]
    pub fn from_verified_stored(stored: Bytes) -> Self {
        if is_packed(&stored) {
            Self::from_verified_packed(&stored)
        } else {
            EncodedDocument(stored)
        }
    }

    /// The same, for a value that [`is_packed`].
    pub fn from_verified_packed(stored: &[u8]) -> Self {
        EncodedDocument(unpack(stored).expect("stored documents were checked"))
    }
}

fn find_in_object<'d>(object: ObjectRef<'d>, found: &mut Vec<ArrayRef<'d>>) {
    (0..object.len()).for_each(|index| find(object.unread(index).1, found));
}

/// Adds the arrays to pack in the value at the beginning of `bytes`, in the order of their places.
fn find<'d>(bytes: &'d [u8], found: &mut Vec<ArrayRef<'d>>) {
    if !matches!(bytes[0], ARRAY | OBJECT) || content(&bytes[1..]).len() < MIN_FLOATS * ITEM_BYTES {
        return;
    }
    let body = content(&bytes[1..]);
    let array = ArrayRef { body };
    if bytes[0] == OBJECT {
        find_in_object(ObjectRef { body }, found);
    } else if array.len() >= MIN_FLOATS && array.unread().all(|item| item[0] == FLOAT) {
        found.push(array);
    } else {
        array.unread().for_each(|item| find(item, found));
    }
}

fn write_bytes(bytes: &[u8], packed: &mut Vec<u8>) {
    packed.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    packed.extend_from_slice(bytes);
}

fn write_floats(array: ArrayRef<'_>, packed: &mut Vec<u8>) {
    let floats = || array.unread().map(|item| f64::from_le_bytes(eight(&item[1..])));
    // A process may be set to flush subnormal numbers to zero when it converts them.
    let is_single = |float: f64| {
        f64::from(float as f32).to_bits() == float.to_bits() && !(float as f32).is_subnormal()
    };

    packed.extend_from_slice(&(array.len() as u32).to_le_bytes());
    if floats().all(is_single) || is_planted(PlantedBug::PackingRounds) {
        packed.push(4);
        packed.extend(floats().flat_map(|float| (float as f32).to_le_bytes()));
    } else {
        packed.push(8);
        packed.extend(floats().flat_map(f64::to_le_bytes));
    }
}

/// The result is less than four times as long as `stored`, whatever that is.
fn unpack(stored: &[u8]) -> Option<Bytes> {
    let mut rest = stored.get(1..)?;
    let mut document = Vec::with_capacity(stored.len());
    document.push(VERSION);
    loop {
        let length = take_number(&mut rest)?;
        document.extend_from_slice(rest.split_off(..length)?);
        if rest.is_empty() {
            return Some(document.into_boxed_slice().into());
        }

        let count = take_number(&mut rest)?;
        let width = usize::from(*rest.split_off_first().filter(|width| matches!(width, 4 | 8))?);
        let floats = rest.split_off(..count.checked_mul(width)?)?;
        let table = TableSize::of(count * ITEM_BYTES, count, 0);
        let start = document.len();
        document.reserve(table.bytes() + count * ITEM_BYTES + rest.len());
        document.resize(start + table.bytes() + count * ITEM_BYTES, FLOAT);

        let (numbers, items) = document[start..].split_at_mut(table.bytes());
        if table.width == 2 {
            fill_table::<2>(numbers);
        } else {
            fill_table::<4>(numbers);
        }
        let items = items.as_chunks_mut::<ITEM_BYTES>().0.iter_mut().map(|[_, bytes @ ..]| bytes);
        if width == 4 {
            for (item, float) in items.zip(floats.as_chunks().0) {
                *item = f64::from(f32::from_le_bytes(*float)).to_le_bytes();
            }
        } else {
            items.zip(floats.as_chunks().0).for_each(|(item, float)| *item = *float);
        }
    }
}

/// Writes the table of an array of floats.
fn fill_table<const WIDTH: usize>(table: &mut [u8]) {
    let first = table.len();
    let (count, offsets) = table.split_at_mut(WIDTH);
    count.copy_from_slice(&(offsets.len() / WIDTH).to_le_bytes()[..WIDTH]);
    for (at, offset) in offsets.as_chunks_mut::<WIDTH>().0.iter_mut().enumerate() {
        offset.copy_from_slice(&(first + at * ITEM_BYTES).to_le_bytes()[..WIDTH]);
    }
}

fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.split_off(..4)?.first_chunk()?) as usize)
}

#[cfg(test)]
mod tests {
    //! Proves that packing changes no bit, saves what it should, and that any bytes are safe.

    use proptest::prelude::*;

    use super::*;
    use crate::types::Value;

    fn document(value: Value) -> EncodedDocument {
        let fields = vec![("v".into(), value), ("after".into(), Value::Null)];
        EncodedDocument::from_value(&Value::Object(fields)).unwrap()
    }

    /// Returns the packed length of `count` floats, of which one is `odd`.
    fn packed_length(count: usize, odd: Value) -> Option<usize> {
        let floats = (1..count).map(|n| Value::Float(n as f64 / 4.0));
        let document = document(Value::Array(floats.chain([odd]).collect()));
        let packed = Bytes::from(document.packed()?);
        assert_eq!(EncodedDocument::from_stored(packed.clone()).unwrap(), document);
        assert!(EncodedDocument::from_bytes(packed.clone()).is_err(), "no client may send it");
        Some(packed.len())
    }

    #[test]
    fn floats_take_four_bytes_only_if_all_are_exact() {
        let singles = [-0.0, 1.0, f64::from(0.1_f32), f32::MAX.into(), f32::MIN_POSITIVE.into()];
        let doubles = [0.1, 16_777_217.0, 1e39, 5e-324, f32::from_bits(1).into()];
        // The table of an array gets wide between the last two.
        for count in [16, 384, 5_957, 5_958] {
            for (width, floats) in [(4, singles), (8, doubles)] {
                for float in floats {
                    let length = packed_length(count, Value::Float(float)).unwrap();
                    assert!((0..50).contains(&(length - width * count)), "{float}: {length}");
                }
            }
        }
        assert_eq!(packed_length(15, Value::Float(1.0)), None);
        assert_eq!(packed_length(100, Value::Int(1)), None);
    }

    fn value() -> impl Strategy<Value = Value> {
        let floats = |float: BoxedStrategy<f64>| {
            prop::collection::vec(float.prop_map(Value::Float), 14..20).prop_map(Value::Array)
        };
        let leaf = prop_oneof![
            floats(prop::num::f64::NORMAL.boxed()),
            floats(prop::num::f32::NORMAL.prop_map(f64::from).boxed()),
            Just(Value::Null),
        ];
        leaf.prop_recursive(3, 30, 12, |inner| {
            (prop::collection::vec(inner, 0..12), any::<bool>()).prop_map(|(items, is_array)| {
                let names = (0..12).rev().map(|n| n.to_string());
                if is_array {
                    Value::Array(items)
                } else {
                    Value::Object(names.zip(items).collect())
                }
            })
        })
    }

    proptest! {
        #[test]
        fn nested_arrays_return_as_they_were(value in value(), at: usize, byte: u8) {
            let document = document(value);
            let Some(mut packed) = document.packed() else { return Ok(()) };
            prop_assert_eq!(EncodedDocument::from_verified_packed(&packed), document);

            let at = at % packed.len();
            prop_assert!(EncodedDocument::from_stored(packed[..at].to_vec().into()).is_err());
            packed[at] = byte;
            prop_assert!(unpack(&packed).is_none_or(|bytes| bytes.len() < 4 * packed.len()));
        }
    }
}
