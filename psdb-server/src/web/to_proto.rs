//! Encodes the fields of a request, from JSON or from a URL, as protobuf.
//!
//! Encoded fields can be appended in any order: a later value replaces an earlier one, and two
//! messages in one field are merged.
//!
//! Invariant: nothing is ignored. A misspelt `filter` would change all documents.

use std::collections::BTreeSet;

use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;

use super::failure::{HttpRefusal, quoted};
use super::json::JsonText;
use super::schema::{FieldSchema, FieldType, MessageSchema};

/// The most elements in one list or map. Each takes more memory than its text.
const MAX_ELEMENTS: usize = 100_000;

/// What is wrong, and in which field.
pub(super) struct FieldMistake {
    path: String,
    text: String,
}

type Encoded = Result<(), FieldMistake>;

impl FieldMistake {
    pub(super) fn new(text: impl Into<String>) -> FieldMistake {
        FieldMistake { path: String::new(), text: text.into() }
    }

    /// The same mistake, seen from the message or list around it.
    fn inside(self, name: &str) -> FieldMistake {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        FieldMistake { path: format!("{name}{dot}{}", self.path), ..self }
    }

    /// The refusal of a request. `whole` is the part of it that was read.
    pub(super) fn status(self, whole: &str) -> Status {
        let FieldMistake { path, text } = self;
        if path.is_empty() {
            return HttpRefusal::INVALID.status(format!("{whole} {text}"));
        }
        HttpRefusal::INVALID.status_in(format!("'{path}' {text}"), Some(&path))
    }
}

/// Appends the members of an object.
pub(super) fn object(message: &MessageSchema, json: JsonText<'_>, out: &mut Vec<u8>) -> Encoded {
    let mut seen = Vec::new();
    let mut chosen = None;
    for (key, json) in json.members().ok_or_else(|| FieldMistake::new("must be an object"))? {
        let field = field_of(message, &key.string().unwrap_or_default())?;
        if seen.contains(&field.number) {
            return Err(FieldMistake::new("is given twice").inside(&field.name));
        }
        seen.push(field.number);

        // Null means an absent field, unless the field takes any JSON value.
        if json.text() == "null" && (field.is_list || !matches!(field.kind, FieldType::Json)) {
            continue;
        }
        if field.is_choice
            && let Some(other) = chosen.replace(&field.name)
        {
            return Err(FieldMistake::new(format!(
                "has both '{other}' and '{}'; use one",
                field.name
            )));
        }
        let encode = if field.is_list { list } else { value };
        encode(field, json, out).map_err(|mistake| mistake.inside(&field.name))?;
    }
    Ok(())
}

/// Appends the field at a path such as `order.key`. A string needs no quotes here.
pub(super) fn text(message: &MessageSchema, path: &str, given: &str, out: &mut Vec<u8>) -> Encoded {
    let (name, rest) = path.split_once('.').map_or((path, None), |(name, rest)| (name, Some(rest)));
    let field = field_of(message, name)?;
    let encoded = match (&field.kind, rest) {
        (FieldType::Message(inner), Some(rest)) => {
            nested(field.number, out, |out| text(inner, rest, given, out))
        }
        (_, Some(_)) => Err(FieldMistake::new("has no fields")),
        (FieldType::Json | FieldType::Values | FieldType::Message(_), None) => {
            JsonText::parse(given.as_bytes())
                .map_err(FieldMistake::new)
                .and_then(|json| value(field, json, out))
        }
        (_, None) => scalar(field, given, out),
    };
    encoded.map_err(|mistake| mistake.inside(name))
}

/// Appends a field with a length: a string, bytes or a message.
pub(super) fn bytes(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn field_of<'m>(message: &'m MessageSchema, name: &str) -> Result<&'m FieldSchema, FieldMistake> {
    message.field(name).ok_or_else(|| {
        let names: Vec<_> = message.fields.iter().map(|field| field.name.as_str()).collect();
        let names = if names.is_empty() { "none on this route".into() } else { names.join(", ") };
        FieldMistake::new(format!("has no field {}; it takes {names}", quoted(name)))
    })
}

fn list(field: &FieldSchema, json: JsonText<'_>, out: &mut Vec<u8>) -> Encoded {
    let elements = json.elements().ok_or_else(|| FieldMistake::new("must be an array"))?;
    for (position, element) in elements.enumerate() {
        check_room(position)?;
        value(field, element, out).map_err(|mistake| mistake.inside(&format!("[{position}]")))?;
    }
    Ok(())
}

fn value(field: &FieldSchema, json: JsonText<'_>, out: &mut Vec<u8>) -> Encoded {
    match &field.kind {
        FieldType::Message(inner) => nested(field.number, out, |out| object(inner, json, out)),
        FieldType::Values => map(field.number, json, out),
        FieldType::Text | FieldType::Named(_) => {
            let string =
                json.string().ok_or_else(|| FieldMistake::new("must be a valid string"))?;
            scalar(field, &string, out)
        }
        FieldType::Json
        | FieldType::Flag
        | FieldType::Count(_)
        | FieldType::Integer
        | FieldType::Fraction => scalar(field, json.text(), out),
    }
}

fn map(number: u32, json: JsonText<'_>, out: &mut Vec<u8>) -> Encoded {
    let mut names = BTreeSet::new();
    for (key, json) in json.members().ok_or_else(|| FieldMistake::new("must be an object"))? {
        check_room(names.len())?;
        let name = key.string().ok_or_else(|| FieldMistake::new("has a name that is not valid"))?;
        let mut entry = Vec::new();
        bytes(1, name.as_bytes(), &mut entry);
        bytes(2, json.text().as_bytes(), &mut entry);
        bytes(number, &entry, out);
        if let Some(name) = names.replace(name) {
            return Err(FieldMistake::new(format!("has {} twice", quoted(&name))));
        }
    }
    Ok(())
}

fn scalar(field: &FieldSchema, text: &str, out: &mut Vec<u8>) -> Encoded {
    let must_be = |what: &str| FieldMistake::new(format!("must be {what}, not {}", quoted(text)));
    let among = |name: &str| name.eq_ignore_ascii_case(text);
    let number = match &field.kind {
        FieldType::Flag => {
            ["false", "true"].into_iter().position(among).ok_or_else(|| must_be("true or false"))?
                as u64
        }
        FieldType::Named(names) => {
            let found = names.iter().map(String::as_str).position(among);
            found.ok_or_else(|| must_be(&format!("one of {}", names[1..].join(", "))))? as u64
        }
        FieldType::Count(max) => {
            // Some languages write every number with a fraction.
            let number = text.strip_suffix(".0").unwrap_or(text).parse().ok();
            number
                .filter(|it| it <= max)
                .ok_or_else(|| must_be(&format!("a whole number from 0 to {max}")))?
        }
        FieldType::Integer => {
            let number = text.strip_suffix(".0").unwrap_or(text).parse::<i64>();
            number.map_err(|_| must_be("a whole number of 64 bits"))?.cast_unsigned()
        }
        FieldType::Fraction => {
            let number = text.parse().map_err(|_| must_be("a number"))?;
            prost::encoding::double::encode(field.number, &number, out);
            return Ok(());
        }
        _ => {
            bytes(field.number, text.as_bytes(), out);
            return Ok(());
        }
    };
    prost::encoding::uint64::encode(field.number, &number, out);
    Ok(())
}

fn nested(number: u32, out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>) -> Encoded) -> Encoded {
    let mut inner = Vec::new();
    fill(&mut inner)?;
    bytes(number, &inner, out);
    Ok(())
}

fn check_room(elements: usize) -> Encoded {
    if elements == MAX_ELEMENTS {
        return Err(FieldMistake::new(format!(
            "has over {MAX_ELEMENTS} elements; send it in parts"
        )));
    }
    Ok(())
}
