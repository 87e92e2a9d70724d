//! Writes the fields of an encoded answer as JSON.
//!
//! A field with its default is written too, so that a caller finds `"count":0`. The messages come
//! from this process, so they are valid.

use prost::encoding::{WireType, decode_key, decode_varint};
use serde::Serialize;

use super::schema::{FieldSchema, FieldType, MessageSchema};

/// The value of a field, as protobuf has it. The other one of the two is empty.
#[derive(Clone, Copy, Default)]
struct Wire<'b> {
    number: u64,
    bytes: &'b [u8],
}

/// Appends the fields that `wanted` selects as members of an object, each after a comma.
pub(super) fn members(
    message: &MessageSchema,
    encoded: &[u8],
    wanted: fn(&FieldSchema) -> bool,
    out: &mut Vec<u8>,
) {
    for field in message.fields.iter().filter(|field| wanted(field)) {
        if field.is_list {
            key(b',', &field.name, out);
            enclosed(*b"[]", out, |out| {
                each(field, encoded, |element| {
                    out.push(b',');
                    value(&field.kind, element, out);
                });
            });
            continue;
        }

        let mut last = (!field.is_optional).then(Wire::default);
        each(field, encoded, |found| last = Some(found));
        if let Some(last) = last {
            key(b',', &field.name, out);
            value(&field.kind, last, out);
        }
    }
}

/// Appends a line for each element of each list.
pub(super) fn lines(message: &MessageSchema, encoded: &[u8], out: &mut Vec<u8>) {
    for field in message.fields.iter().filter(|field| field.is_list) {
        each(field, encoded, |element| {
            key(b'{', field.singular(), out);
            value(&field.kind, element, out);
            out.extend_from_slice(b"}\n");
        });
    }
}

/// Appends one element of a list of messages.
pub(super) fn element(list: &FieldSchema, encoded: &[u8], out: &mut Vec<u8>) {
    value(&list.kind, Wire { number: 0, bytes: encoded }, out);
}

/// The value of a field that is a text, if the message has such a field.
pub(super) fn text(message: &MessageSchema, name: &str, encoded: &[u8]) -> Option<String> {
    let mut last = Wire::default();
    each(message.field(name)?, encoded, |found| last = found);
    Some(String::from_utf8_lossy(last.bytes).into_owned())
}

/// Appends any value.
pub(super) fn write(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("memory accepts every write");
}

fn key(before: u8, name: &str, out: &mut Vec<u8>) {
    out.push(before);
    write(name, out);
    out.push(b':');
}

fn value(kind: &FieldType, Wire { number, bytes }: Wire<'_>, out: &mut Vec<u8>) {
    match kind {
        FieldType::Text => write(&*String::from_utf8_lossy(bytes), out),
        FieldType::Json => out.extend_from_slice(if bytes.is_empty() { b"null" } else { bytes }),
        FieldType::Flag => write(&(number != 0), out),
        FieldType::Count(_) => write(&number, out),
        FieldType::Integer => write(&number.cast_signed(), out),
        FieldType::Fraction => write(&f64::from_bits(number), out),
        FieldType::Named(names) => write(names[number as usize].as_str(), out),
        FieldType::Message(inner) => {
            enclosed(*b"{}", out, |out| members(inner, bytes, |_| true, out));
        }
        FieldType::Values => unreachable!("only requests have maps"),
    }
}

/// Puts brackets around items that each begin with a comma.
fn enclosed([open, close]: [u8; 2], out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    fill(out);
    match out.get_mut(start) {
        Some(comma) => *comma = open,
        None => out.push(open),
    }
    out.push(close);
}

/// Visits each value of a field.
fn each<'b>(field: &FieldSchema, mut encoded: &'b [u8], mut visit: impl FnMut(Wire<'b>)) {
    let is_packed = field.is_list && matches!(field.kind, FieldType::Count(_));
    while let Some((number, mut found)) = next(&mut encoded) {
        if number == field.number && !is_packed {
            visit(found);
        } else if number == field.number {
            while let Ok(number) = decode_varint(&mut found.bytes) {
                visit(Wire { number, bytes: &[] });
            }
        }
    }
}

/// Takes the next field, and returns its number and its value.
fn next<'b>(encoded: &mut &'b [u8]) -> Option<(u32, Wire<'b>)> {
    if encoded.is_empty() {
        return None;
    }
    let (field, kind) = decode_key(encoded).ok()?;
    let mut found = Wire::default();
    match kind {
        WireType::Varint => found.number = decode_varint(encoded).ok()?,
        WireType::SixtyFourBit => {
            found.number = u64::from_le_bytes(encoded.split_off(..8)?.try_into().ok()?);
        }
        _ => {
            let length = decode_varint(encoded).ok()? as usize;
            found.bytes = encoded.split_off(..length)?;
        }
    }
    Some((field, found))
}
