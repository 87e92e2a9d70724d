//! Reads what `mongodump` writes: the documents of a collection, an [`archive`] of several, or a
//! directory ([`folder`]).
//!
//! A file of one collection has its documents one after the other. Each begins with its length. The
//! values become what Extended JSON becomes ([`extended_json`](super::extended_json)).
//!
//! Invariant: lengths and types come from the file, so each is checked before it is used.

pub(crate) mod archive;
pub(crate) mod dump;
pub(crate) mod folder;
mod partial_filter;
pub(crate) mod text_index;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bson::{RawBsonRef, RawDocument};

use super::document::Converter;
use super::document_reader::{FileRecord, invalid};
use super::extended_json::{binary_text, time};
use super::window::ReadWindow;
use crate::{Limits, Value};

/// The length that stands for the end of a part of an archive.
const END: u32 = u32::MAX;
/// The longest document of MongoDB, with room for what its own tools add.
pub(super) const MAX_DOCUMENT_BYTES: usize = 48 << 20;

/// Reads the documents of one collection.
pub(crate) struct BsonDocuments {
    window: ReadWindow,
    converter: Converter,
    /// The number of documents so far.
    number: u64,
    /// The position of the collection in its dump.
    collection: usize,
    is_at_end: bool,
}

/// What comes next in a file.
enum Next {
    /// A document with this length.
    Document(usize),
    EndOfPart,
    EndOfFile,
}

impl BsonDocuments {
    pub(crate) fn new(window: ReadWindow, converter: Converter) -> BsonDocuments {
        BsonDocuments { window, converter, number: 0, collection: 0, is_at_end: false }
    }

    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> Option<FileRecord> {
        if self.is_at_end {
            return None;
        }
        let length = match next(&mut self.window) {
            Ok(Next::EndOfFile) => return None,
            Ok(Next::Document(length)) => Ok(length),
            Ok(Next::EndOfPart) => Err("it has a wrong length".to_owned()),
            Err(reason) => Err(reason),
        };
        let value = match length {
            Ok(length) => {
                let value = value_of(&self.window.bytes()[..length]);
                self.window.consume(length);
                value
            }
            Err(reason) => {
                self.is_at_end = true;
                Err(format!("{reason}; nothing after it was read"))
            }
        };

        self.number += 1;
        let document = value.map_err(invalid).and_then(|value| self.converter.dumped(value));
        Some(FileRecord { line: self.number, document, collection: self.collection, file: 0 })
    }
}

/// Whether `bytes` are one document. What is nested in it is not checked.
pub(super) fn is_document(bytes: &[u8]) -> bool {
    RawDocument::from_bytes(bytes).is_ok_and(|fields| fields.iter().all(|field| field.is_ok()))
}

/// Finds out what comes next, and reads it into the window.
fn next(window: &mut ReadWindow) -> Result<Next, String> {
    fill(window, 4)?;
    let Some(length) = window.bytes().first_chunk::<4>() else {
        let is_end = window.bytes().is_empty();
        return if is_end { Ok(Next::EndOfFile) } else { Err("the file is cut off".into()) };
    };
    let length = u32::from_le_bytes(*length);
    if length == END {
        window.consume(4);
        return Ok(Next::EndOfPart);
    }

    let length = length as usize;
    if !(5..=MAX_DOCUMENT_BYTES).contains(&length) {
        return Err(format!("it has a wrong length, {length} bytes"));
    }
    fill(window, length)?;
    if window.bytes().len() < length {
        return Err("the file is cut off inside it".into());
    }
    Ok(Next::Document(length))
}

/// Reads until there are `count` bytes, or all that the file has.
fn fill(window: &mut ReadWindow, count: usize) -> Result<(), String> {
    while window.bytes().len() < count && window.read_more().map_err(|error| error.to_string())? {}
    Ok(())
}

fn field<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Object(fields) = value else { return None };
    fields.iter().find(|(field, _)| field == name).map(|(_, value)| value)
}

/// A field of an object that is a text, or an empty text.
fn text(value: &Value, name: &str) -> String {
    match field(value, name) {
        Some(Value::String(text)) => text.clone(),
        _ => String::new(),
    }
}

/// Reads a BSON document.
fn value_of(bytes: &[u8]) -> Result<Value, String> {
    let document = RawDocument::from_bytes(bytes).map_err(|error| error.to_string())?;
    object(document, 1)
}

fn object(document: &RawDocument, depth: usize) -> Result<Value, String> {
    let limit = Limits::DEFAULT.nesting;
    if depth > limit {
        return Err(format!("it is nested deeper than {limit} levels"));
    }
    let mut fields = Vec::new();
    for field in document {
        let (name, value) = field.map_err(|error| error.to_string())?;
        fields.push((name.as_str().to_owned(), plain(value, depth)?));
    }
    Ok(Value::Object(fields))
}

/// The value that a BSON value becomes.
fn plain(value: RawBsonRef<'_>, depth: usize) -> Result<Value, String> {
    Ok(match value {
        RawBsonRef::Double(number) if number.is_finite() => Value::Float(number),
        RawBsonRef::Double(number) if number.is_nan() => Value::String("NaN".into()),
        RawBsonRef::Double(number) => {
            Value::String(if number > 0.0 { "Infinity" } else { "-Infinity" }.into())
        }
        RawBsonRef::String(text) | RawBsonRef::Symbol(text) | RawBsonRef::JavaScriptCode(text) => {
            Value::String(text.to_owned())
        }
        RawBsonRef::JavaScriptCodeWithScope(code) => Value::String(code.code.to_owned()),
        RawBsonRef::Array(array) => {
            let mut values = Vec::new();
            for value in array {
                let value = value.map_err(|error| error.to_string())?;
                let is_too_deep = depth >= Limits::DEFAULT.nesting;
                values.push(if is_too_deep { too_deep()? } else { plain(value, depth + 1)? });
            }
            Value::Array(values)
        }
        RawBsonRef::Document(document) => object(document, depth + 1)?,
        RawBsonRef::Boolean(value) => Value::Bool(value),
        RawBsonRef::Null | RawBsonRef::Undefined => Value::Null,
        RawBsonRef::RegularExpression(regex) => {
            Value::String(format!("/{}/{}", regex.pattern.as_str(), regex.options.as_str()))
        }
        RawBsonRef::Int32(number) => Value::Int(i128::from(number)),
        RawBsonRef::Int64(number) => Value::Int(i128::from(number)),
        RawBsonRef::Timestamp(timestamp) => Value::Object(vec![
            ("t".into(), Value::Int(i128::from(timestamp.time))),
            ("i".into(), Value::Int(i128::from(timestamp.increment))),
        ]),
        RawBsonRef::Binary(binary) => {
            let base64 = || STANDARD.encode(binary.bytes);
            binary_text(binary.subtype.into(), binary.bytes, base64)
        }
        RawBsonRef::ObjectId(id) => Value::String(id.to_hex()),
        RawBsonRef::DateTime(date) => time(date.timestamp_millis()),
        RawBsonRef::Decimal128(number) => Value::String(number.to_string()),
        RawBsonRef::MaxKey => Value::String("MaxKey".into()),
        RawBsonRef::MinKey => Value::String("MinKey".into()),
        RawBsonRef::DbPointer(_) => {
            return Err("a value has the old type DBPointer, which is not read".into());
        }
    })
}

fn too_deep() -> Result<Value, String> {
    Err(format!("it is nested deeper than {} levels", Limits::DEFAULT.nesting))
}

#[cfg(test)]
mod tests;
