//! Reads what `mongodump` writes: the documents of a collection, an archive of several, or a
//! folder.
//!
//! ```text
//! users.bson      document, document, ...
//! archive         magic, header, a document for each collection, end,
//!                 (collection, document, document, ..., end), ...
//! ```
//! A document begins with its length. The end of a part is written as the length -1. An archive can
//! have the documents of a collection in several parts.
//!
//! The values become what Extended JSON becomes ([`extended_json`](super::extended_json)).
//!
//! Invariant: lengths and types come from the file, so each is checked before it is used.

pub mod dump;
mod partial_filter;

use std::io;

use crate::{Limits, Value};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bson::{RawBsonRef, RawDocument};

use super::document;
use super::document_reader::{Record, invalid};
use super::extended_json::{binary_text, time};
use super::window::Window;
use dump::{Collection, collection};

/// The length that stands for the end of a part.
const END: u32 = u32::MAX;
/// The longest document of MongoDB, with room for what its own tools add.
const MAX_DOCUMENT_BYTES: usize = 48 << 20;

/// Reads documents of one file or archive.
pub(crate) struct BsonDocuments {
    window: Window,
    /// The number of documents so far.
    number: u64,
    /// The collection of the next document. In an archive it is `None` between two parts.
    collection: Option<usize>,
    /// The database and the name of each collection of an archive.
    names: Vec<(String, String)>,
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
    /// Reads a file with the documents of one collection.
    pub(crate) fn file(window: Window, collection: usize) -> BsonDocuments {
        let collection = Some(collection);
        BsonDocuments { window, number: 0, collection, names: Vec::new(), is_at_end: false }
    }

    /// Reads the beginning of an archive, which names its collections.
    pub(crate) fn archive(window: Window) -> io::Result<(BsonDocuments, Vec<Collection>)> {
        let mut documents = BsonDocuments {
            window,
            number: 0,
            collection: None,
            names: Vec::new(),
            is_at_end: false,
        };
        documents.window.peek()?;
        documents.window.consume(4);

        let mut collections = Vec::new();
        let mut is_header = true;
        loop {
            let length = match documents.next().map_err(io::Error::other)? {
                Next::Document(length) => length,
                Next::EndOfPart => return Ok((documents, collections)),
                Next::EndOfFile => return Err(damaged("the list of collections is not complete")),
            };
            let value = value_of(&documents.window.bytes()[..length]).map_err(io::Error::other)?;
            documents.window.consume(length);
            if std::mem::take(&mut is_header) {
                continue;
            }
            let (database, name) = (text(&value, "db"), text(&value, "collection"));
            collections.push(collection(&database, &name, &text(&value, "metadata")));
            documents.names.push((database, name));
        }
    }

    /// The next document; `None` at the end.
    #[allow(clippy::unnecessary_wraps, reason = "as the other readers of documents")]
    pub(crate) fn next_record(&mut self) -> io::Result<Option<Record>> {
        while !self.is_at_end {
            let length = match self.next() {
                Ok(Next::Document(length)) => length,
                Ok(Next::EndOfPart) if !self.names.is_empty() => {
                    self.collection = None;
                    continue;
                }
                Ok(Next::EndOfFile) => return Ok(None),
                Ok(Next::EndOfPart) => return Ok(Some(self.stop("it has a wrong length"))),
                Err(reason) => return Ok(Some(self.stop(&reason))),
            };

            let value = value_of(&self.window.bytes()[..length]);
            self.window.consume(length);
            let Some(collection) = self.collection else {
                let header = value.unwrap_or(Value::Null);
                let name = (text(&header, "db"), text(&header, "collection"));
                self.collection = self.names.iter().position(|known| *known == name);
                if self.collection.is_none() {
                    return Ok(Some(self.stop("the archive has a part without a collection")));
                }
                continue;
            };

            self.number += 1;
            let document = value.map_err(invalid).and_then(document::from_value);
            return Ok(Some(Record { line: self.number, document, collection }));
        }
        Ok(None)
    }

    /// Finds out what comes next, and reads it into the window.
    fn next(&mut self) -> Result<Next, String> {
        self.fill(4)?;
        let Some(length) = self.window.bytes().first_chunk::<4>() else {
            let is_end = self.window.bytes().is_empty();
            return if is_end { Ok(Next::EndOfFile) } else { Err("the file is cut off".into()) };
        };
        let length = u32::from_le_bytes(*length);
        if length == END {
            self.window.consume(4);
            return Ok(Next::EndOfPart);
        }

        let length = length as usize;
        if !(5..=MAX_DOCUMENT_BYTES).contains(&length) {
            return Err(format!("it has a wrong length, {length} bytes"));
        }
        self.fill(length)?;
        if self.window.bytes().len() < length {
            return Err("the file is cut off inside it".into());
        }
        Ok(Next::Document(length))
    }

    /// Reads until there are `count` bytes, or all that the file has.
    fn fill(&mut self, count: usize) -> Result<(), String> {
        while self.window.bytes().len() < count {
            if !self.window.read_more().map_err(|error| error.to_string())? {
                break;
            }
        }
        Ok(())
    }

    /// Ends the reading with an error, since the next document cannot be found.
    fn stop(&mut self, reason: &str) -> Record {
        self.is_at_end = true;
        let error = invalid(format!("{reason}; nothing after it was read"));
        Record::new(self.number + 1, Err(error))
    }
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// A field of an object that is a text, or an empty text.
fn text(value: &Value, field: &str) -> String {
    let Value::Object(fields) = value else { return String::new() };
    match fields.iter().find(|(name, _)| name == field) {
        Some((_, Value::String(text))) => text.clone(),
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
