//! Adds the field and the cure to the message of an exception.
//!
//! ```text
//! TypeError: '>' not supported ... (d["n"] is a str); ..., or filter with ...
//! ```
//! A message names the types of fields, and none of their values.

use super::code::{Code, Key};
use super::logic::is_missing;
use super::object::{Object, Type};
use crate::codec::ValueRef;
use crate::types::{PyError, Value};

/// The most fields that a message names.
const MAX_FIELDS: usize = 3;
/// The cure that always helps.
const CORRECT: &str = "correct the lambda or the document";

/// A field that an expression reads, with its type in the document.
struct ReadField {
    text: String,
    /// The same, but it is `None` where the field is missing.
    optional: String,
    kind: Type,
}

/// The `KeyError` of a filter that would be true with `None` for the field that `read` misses.
pub(super) fn both_spellings(cause: &PyError, read: Option<&Code>) -> PyError {
    let (owner, name) = spelled(cause, read);
    let cure = format!(
        "write {owner}.get({name}) to take a missing field as None, or {name} in {owner} and ... \
         to leave it out"
    );
    PyError { message: format!("{}; {cure}", cause.message), kind: cause.kind }
}

/// The error of a patch whose value is unknown.
pub(super) fn of_unknown(cause: &PyError, failed: &Code, lambda: (&Code, ValueRef<'_>)) -> PyError {
    if !is_missing(cause) {
        return of_raised(cause, failed, lambda);
    }
    let (owner, name) = spelled(cause, Some(failed));
    let cure = format!("write {owner}.get({name}, ...) with a value for a missing field");
    PyError { message: format!("{}; {cure}", cause.message), kind: cause.kind }
}

/// The exception of the expression `failed`, which is a part of `whole`.
pub(super) fn of_raised(
    raised: &PyError,
    failed: &Code,
    (whole, document): (&Code, ValueRef<'_>),
) -> PyError {
    let own = fields_of(failed, document);
    let is_of_type = matches!(raised.kind, "TypeError" | "AttributeError") && !own.is_empty();
    let fields = if own.is_empty() { fields_of(whole, document) } else { own };

    let named = fields.iter().take(MAX_FIELDS).map(|ReadField { text, kind, .. }| match kind {
        _ if !is_of_type => format!("from {text}"),
        Type::NoneType => format!("{text} is None"),
        Type::Int => format!("{text} is an int"),
        kind => format!("{text} is a {}", kind.name()),
    });
    let named = named.collect::<Vec<_>>().join(", ");
    let named = if named.is_empty() { named } else { format!(" ({named})") };

    let cure = match &fields[..] {
        [ReadField { text, kind: Type::NoneType, .. }] if is_of_type => {
            format!("{CORRECT}, or filter with {text} is not None")
        }
        [ReadField { text, optional, kind }] if is_of_type => {
            let is_number = matches!(kind, Type::Int | Type::Float);
            let first = match raised.kind {
                "AttributeError" if is_number => format!("write str({text}) for its text"),
                _ => CORRECT.to_owned(),
            };
            format!("{first}, or filter with type({optional}) is not {}", kind.name())
        }
        _ => format!("{CORRECT}, or let a filter exclude it"),
    };
    let message = format!("{}{named}; {cure}", raised.message);
    PyError { message, kind: raised.kind }
}

/// The end of the message if the value of the lambda `code` has the wrong type `kind`.
pub(crate) fn of_result(code: Option<&Code>, kind: &str) -> String {
    match code.and_then(names_of).filter(|names| !names.is_empty()) {
        Some(names) => {
            let (field, optional) = (path_text(&names), optional_text(&names));
            format!(" (from {field}); {CORRECT}, or filter with type({optional}) is not {kind}")
        }
        None => format!("; {CORRECT}, or let a filter exclude it"),
    }
}

fn path_text(names: &[&str]) -> String {
    names.iter().fold("d".to_owned(), |owner, name| format!("{owner}[{}]", quoted(name)))
}

/// A filter with this raises on no document that lacks the field.
fn optional_text(names: &[&str]) -> String {
    let Some((last, parents)) = names.split_last() else { return "d".to_owned() };
    let inside = |owner, name: &&str| format!("({owner}.get({}) or {{}})", quoted(name));
    format!("{}.get({})", parents.iter().fold("d".to_owned(), inside), quoted(last))
}

/// The object that lacks a field, and the name of the field, as they are written in a lambda.
fn spelled(cause: &PyError, read: Option<&Code>) -> (String, String) {
    match read.and_then(step_of) {
        Some((owner, name)) => (text_of(owner).unwrap_or_else(|| "(...)".into()), quoted(name)),
        None => ("(...)".into(), cause.message.clone()),
    }
}

/// The fields of the document that `code` reads, each as far as the document has its path.
fn fields_of(code: &Code, document: ValueRef<'_>) -> Vec<ReadField> {
    let mut paths: Vec<(Vec<String>, ReadField)> = Vec::new();
    code.visit_all(&mut |code| {
        let Some(names) = names_of(code).filter(|names| !names.is_empty()) else { return };
        let inside = |value, name: &&str| match value {
            ValueRef::Object(object) => object.get(name),
            _ => None,
        };
        // A path is visited before its beginnings.
        let is_known = |(path, _): &(Vec<String>, _)| path.iter().take(names.len()).eq(&names);
        if let Some(value) = names.iter().try_fold(document, inside)
            && !paths.iter().any(is_known)
        {
            let (text, optional) = (path_text(&names), optional_text(&names));
            let read = ReadField { text, optional, kind: Object::of(value).kind() };
            paths.push((names.into_iter().map(Into::into).collect(), read));
        }
    });
    paths.into_iter().rev().map(|(_, read)| read).collect()
}

/// The object and the name, if `code` reads a field.
fn step_of(code: &Code) -> Option<(&Code, &str)> {
    match code {
        Code::Field(owner, field) => Some((owner, &field.name)),
        Code::Attribute(owner, name) => Some((owner, name)),
        Code::Get(parts) => match &parts.key {
            Key::Constant(field) => Some((&parts.target, &field.name)),
            Key::Computed(_) => None,
        },
        _ => None,
    }
}

/// The path in the document that `code` reads.
fn names_of(code: &Code) -> Option<Vec<&str>> {
    if let Code::Document = code {
        return Some(Vec::new());
    }
    let (owner, name) = step_of(code)?;
    Some([names_of(owner.without_empty_default())?, vec![name]].concat())
}

/// The text of a variable, or of a field in it.
fn text_of(code: &Code) -> Option<String> {
    match code {
        Code::Document => Some("d".into()),
        Code::Variable { name, .. } => Some(name.to_string()),
        _ => {
            step_of(code).and_then(|(of, name)| Some(format!("{}[{}]", text_of(of)?, quoted(name))))
        }
    }
}

fn quoted(name: &str) -> String {
    const MAX_NAME_BYTES: usize = 200;
    Value::from(&name[..name.floor_char_boundary(MAX_NAME_BYTES)]).to_json()
}
