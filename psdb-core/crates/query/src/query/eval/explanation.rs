//! Adds the field and the cure to the message of an exception.
//!
//! ```text
//! TypeError: '>' not supported ... (d["n"] is a str); ..., or filter with ...
//! ```
//! A message names the types of fields, and none of their values.

use super::code::Code;
use super::datetime::calls::PARTS;
use super::logic::is_missing;
use super::object::{Object, Type};
use crate::codec::ValueRef;
use crate::query::plan::instants::time_read_by;
use crate::types::{PyError, Value};

/// The most fields that a message names.
const MAX_FIELDS: usize = 3;
/// The cure that always helps.
const CORRECT: &str = "correct the lambda or the document";

/// A lambda, and what it was evaluated with.
#[derive(Clone, Copy)]
pub(super) struct Evaluated<'a> {
    pub(super) whole: &'a Code,
    pub(super) document: ValueRef<'a>,
    pub(super) parameters: &'a [Value],
}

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

/// The exception of a filter that would be true if `sum`, `min` or `max` left out some elements.
pub(super) fn of_elements(cause: &PyError) -> PyError {
    let element = if is_missing(cause) { format!("x.get({})", cause.message) } else { "x".into() };
    let cure = format!("leave out such elements: for x in ... if {element} is not None");
    PyError { message: format!("{}; {cure}", cause.message), kind: cause.kind }
}

/// The error of a patch whose value is unknown.
pub(super) fn of_unknown(cause: &PyError, failed: &Code, lambda: Evaluated<'_>) -> PyError {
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
    Evaluated { whole, document, parameters }: Evaluated<'_>,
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
        _ if let Code::Binary(_, _, divisor) = failed
            && let (Some(names), "ZeroDivisionError") = (names_of(divisor), raised.kind) =>
        {
            format!("{CORRECT}, or filter with {} != 0", optional_text(&names))
        }
        _ if is_of_type && fields.iter().any(|field| field.kind == Type::NoneType) => {
            let tests = fields.iter().take(MAX_FIELDS).map(|it| format!("{} is not None", it.text));
            format!("{CORRECT}, or filter with {}", tests.collect::<Vec<_>>().join(" and "))
        }
        [ReadField { kind: Type::Int | Type::Float, .. }]
            if is_of_type && let Some(number) = quoted_number(failed, parameters) =>
        {
            format!("compare with the number {number:.40}, without quotes")
        }
        [ReadField { text, kind: Type::Str, .. }] if is_of_type && needs_time(failed) => {
            format!(
                "read the time with datetime.fromisoformat({text}) or datetime.strptime({text}, ...)"
            )
        }
        [ReadField { text, optional, kind }] if is_of_type => {
            let first = match kind {
                Type::List if failed.step().is_some() => {
                    format!("read its elements with ... for x in {text} or the step unnest")
                }
                _ if failed.step().is_some() => CORRECT.to_owned(),
                Type::Int | Type::Float => format!("write str({text}) where {text} is not None"),
                Type::Str if raised.kind == "TypeError" && !matches!(failed, Code::Search(_)) => {
                    format!("convert it with float({text}) or datetime.strptime({text}, ...)")
                }
                _ => CORRECT.to_owned(),
            };
            format!("{first}, or filter with type({optional}) is not {}", kind.name())
        }
        [ReadField { text, .. }]
            if raised.kind == "ValueError" && time_read_by(failed).is_some() =>
        {
            format!(
                "read another spelling with datetime.strptime({text}, ...), or correct the document"
            )
        }
        _ => format!("{CORRECT}, or let a filter exclude it"),
    };
    let message = format!("{}{named}; {cure}", raised.message);
    PyError { message, kind: raised.kind }
}

/// The text of a number that `code` compares with.
fn quoted_number<'a>(code: &'a Code, parameters: &'a [Value]) -> Option<&'a str> {
    let Code::Compare(first, rest) = code else { return None };
    let operands = rest.iter().map(|(_, operand)| operand).chain([&**first]);
    let mut texts = operands.filter_map(|operand| match operand {
        Code::Str(text) => Some(&**text),
        Code::Parameter(slot) if let Value::String(text) = &parameters[*slot] => Some(text),
        _ => None,
    });
    texts.find(|text| text.parse().is_ok_and(f64::is_finite))
}

/// Whether `code` reads an attribute or calls a method of a time.
fn needs_time(code: &Code) -> bool {
    match code {
        Code::Attribute(_, name) => PARTS.contains(&&**name),
        Code::MethodCall(call) => {
            call.method.is_some_and(|it| it.belongs_to(Type::DateTime) && !it.belongs_to(Type::Str))
        }
        _ => false,
    }
}

/// The end of the message if the value of the lambda `code` has the wrong type `kind`.
pub(crate) fn of_result(code: Option<&Code>, kind: &str, needs_number: bool) -> String {
    match code.and_then(names_of) {
        Some(names) => {
            let (field, optional) = (path_text(&names), optional_text(&names));
            let first = match kind {
                "str" if needs_number => format!("convert it with float({field})"),
                _ => CORRECT.to_owned(),
            };
            format!(" (from {field}); {first}, or filter with type({optional}) is not {kind}")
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
    format!("{}.get({})", optional_object("d", parents), quoted(last))
}

/// The text of the object at a path in `root`, which is empty if it is missing or null.
fn optional_object(root: &str, names: &[&str]) -> String {
    let inside = |owner, name: &&str| format!("({owner}.get({}) or {{}})", quoted(name));
    names.iter().fold(root.to_owned(), inside)
}

/// The object that lacks a field, and the name of the field, as they are written in a lambda.
fn spelled(cause: &PyError, read: Option<&Code>) -> (String, String) {
    let (root, names) = read.unwrap_or(&Code::None).path();
    let root = match root {
        Code::Document => "d",
        Code::Variable { name, .. } => name,
        _ => "(...)",
    };
    match names.split_last() {
        Some((last, parents)) => (optional_object(root, parents), quoted(last)),
        None => ("(...)".into(), cause.message.clone()),
    }
}

/// The fields of the document that `code` reads, each as far as the document has its path.
fn fields_of(code: &Code, document: ValueRef<'_>) -> Vec<ReadField> {
    let mut paths: Vec<(Vec<String>, ReadField)> = Vec::new();
    code.visit_all(&mut |code| {
        let Some(names) = names_of(code) else { return };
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

/// The path of the field of the document that `code` reads.
fn names_of(code: &Code) -> Option<Vec<&str>> {
    let (root, names) = code.path();
    (matches!(root, Code::Document) && !names.is_empty()).then_some(names)
}

fn quoted(name: &str) -> String {
    const MAX_NAME_BYTES: usize = 200;
    Value::from(&name[..name.floor_char_boundary(MAX_NAME_BYTES)]).to_json()
}
