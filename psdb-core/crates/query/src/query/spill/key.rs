//! The keys of records: bytes that sort as values do, and that are equal if the values are.
//!
//! They are the keys of indexes (`codec::key`), but never cut, and exact for all integers. No key
//! is the beginning of another, so keys can follow each other, and inverted keys sort in reverse.

use crate::codec::{ValueRef, key};
use crate::sorted::Sort as _;
use crate::types::Value;

const UNCUT: usize = usize::MAX / 4;

/// Appends the key of a value in a document.
#[inline]
pub(crate) fn of_ref(value: ValueRef<'_>, out: &mut Vec<u8>) {
    key::encode_value(value, UNCUT, out);
}

/// Appends the key of a computed value.
pub(crate) fn of_value(value: &Value, out: &mut Vec<u8>) {
    write(value, false, out);
}

fn write(value: &Value, sorts_fields: bool, out: &mut Vec<u8>) {
    match value {
        Value::Array(values) => {
            out.push(key::ARRAY);
            for value in values {
                write(value, sorts_fields, out);
            }
            out.push(0);
        }
        Value::Object(fields) => {
            out.push(key::OBJECT);
            let mut fields: Vec<_> = fields.iter().collect();
            if sorts_fields {
                fields.sort_small_by(|a, b| a.0.cmp(&b.0));
            }
            for (name, value) in fields {
                of_ref(ValueRef::Str(name), out);
                write(value, sorts_fields, out);
            }
            out.push(0);
        }
        _ => key::encode_constant(value, UNCUT, out),
    }

    // Integers that are far from the next double have the same key in an index.
    if let Value::Int(number) = value
        && out.ends_with(&[0xff; 2])
    {
        out.extend_from_slice(&(number.cast_unsigned() ^ (1 << 127)).to_be_bytes());
    }
}

/// As [`of_value`], with the fields of objects in the order of their names. So values that are
/// equal in Python have equal keys.
pub(crate) fn of_equal(value: &Value, out: &mut Vec<u8>) {
    write(value, true, out);
}

/// Turns a key into one that sorts in reverse.
pub(crate) fn invert(key: &mut [u8]) {
    for byte in key {
        *byte = !*byte;
    }
}

/// The first bytes of a key as a number; missing ones count as zero. If two heads differ, their
/// keys have the same order.
#[inline]
pub(super) fn head(key: &[u8]) -> u128 {
    if let Some(head) = key.first_chunk() {
        return u128::from_be_bytes(*head);
    }
    let (first, rest) = key.split_at(key.len().min(8));
    u128::from(key::head(first)) << 64 | u128::from(key::head(rest))
}
