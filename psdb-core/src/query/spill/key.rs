//! The keys of records: bytes that sort as values do, and that are equal if the values are.
//!
//! They are the keys of indexes (`codec::key`), but never cut, and exact for all integers. No key
//! is the beginning of another, so keys can follow each other, and inverted keys sort in reverse.

use crate::codec::{ValueRef, key};
use crate::types::Value;

const UNCUT: usize = usize::MAX / 4;

/// Appends the key of a value in a document.
#[inline]
pub(crate) fn of_ref(value: ValueRef<'_>, out: &mut Vec<u8>) {
    key::encode_value(value, UNCUT, out);
}

/// Appends the key of a computed value.
pub(crate) fn of_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Array(values) => {
            out.push(key::ARRAY);
            for value in values {
                of_value(value, out);
            }
            out.push(0);
        }
        Value::Object(fields) => {
            out.push(key::OBJECT);
            for (name, value) in fields {
                of_ref(ValueRef::Str(name), out);
                of_value(value, out);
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

/// Turns a key into one that sorts in reverse.
pub(crate) fn invert(key: &mut [u8]) {
    for byte in key {
        *byte = !*byte;
    }
}
