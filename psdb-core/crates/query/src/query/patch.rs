//! Lambdas as patches: what they return for a document, and which names a patch may add.

use super::syntax::ast::Node;
use super::syntax::printer::print_expression;
use super::{EvalError, Meter, Program, id_of};
use crate::codec::{EncodedDocument, RESERVED_FIELDS};
use crate::types::{DocumentId, Error, Result, Value};

/// How much of a name or a value an error repeats.
const SHOWN_BYTES: usize = 60;

/// The fields that a lambda has returned for `document`.
///
/// The lambda may return the whole document, as in `{**d, 'n': 1}`. So fields of PSDB may be among
/// them, if they are unchanged.
///
/// # Errors
///
/// [`Error::LambdaRaised`], [`Error::QueryLimit`], and [`Error::InvalidDocument`] if it returns
/// anything but fields that can be set.
#[doc(hidden)]
pub fn computed_fields(
    lambda: &Program,
    document: &EncodedDocument,
    meter: &Meter,
) -> Result<EncodedDocument> {
    let value = lambda.evaluate_within(document, meter).map_err(|error| match error {
        EvalError::Raised(raised) => {
            let id = DocumentId::from(id_of(document));
            Error::LambdaRaised { id, raised: raised.to_string() }
        }
        EvalError::Limit(limit) => Error::QueryLimit { limit },
    })?;
    let Value::Object(fields) = value else {
        let kind = value.type_name();
        return Err(invalid(format!(
            "the lambda returned a value of the type {kind}; return the fields to set, such as \
             {{'n': d['n'] + 1}}"
        )));
    };

    let mut kept = Vec::with_capacity(fields.len());
    for (name, value) in fields {
        let present = document.get(&name);
        if name == "_id" || RESERVED_FIELDS.contains(&name.as_str()) {
            if present.is_none_or(|present| present.to_value() != value) {
                return Err(match name.as_str() {
                    "_id" => invalid("the lambda returned another _id, which cannot be changed"),
                    _ => Error::ReservedField { field: name },
                });
            }
            continue;
        }
        kept.push((name, value));
    }
    EncodedDocument::from_value(&Value::Object(kept))
}

/// Whether a name is an operator or a path in other databases, such as `$inc` or `a.b`.
#[doc(hidden)]
pub fn is_operator_or_path(name: &str) -> bool {
    name.starts_with('$') || name.contains('.')
}

/// Refuses a patch that would add an operator or a path to `old`, as the name of a field.
#[doc(hidden)]
pub fn check_names(fields: &EncodedDocument, old: &EncodedDocument) -> Result<()> {
    let is_refused = |name: &str| is_operator_or_path(name) && old.get(name).is_none();
    let Some((name, value)) = fields.root().iter().find(|(name, _)| is_refused(name)) else {
        return Ok(());
    };
    let shown = &name[..name.floor_char_boundary(SHOWN_BYTES)];
    let kind = if name.starts_with('$') { "operators" } else { "paths" };
    Err(invalid(format!(
        "{shown:?} would be the name of a new field, because a patch has no {kind}; write lambda \
         d: {}, or use replace to store a field with this name",
        meant_by(shown, &value.to_value()),
    )))
}

/// The body of the lambda that does what an operator or a path does in MongoDB. Of several fields
/// it has the first.
fn meant_by(name: &str, value: &Value) -> String {
    let (operator, path, value) = match value {
        _ if !name.starts_with('$') => ("$set", name, value),
        Value::Object(fields) if let Some((path, value)) = fields.first() => {
            (name, &path[..path.floor_char_boundary(SHOWN_BYTES)], value)
        }
        _ => ("$inc", "n", &Value::Int(1)),
    };
    let value = Some(python_text(value)).filter(|text| text.len() <= SHOWN_BYTES);
    let value = value.as_deref().unwrap_or("VALUE");

    let mut keys: Vec<_> = path.split('.').map(|key| python_text(&key.into())).collect();
    let last = keys.pop().unwrap_or_default();
    let read = |keys: &[String]| keys.iter().fold("d".to_owned(), |of, key| format!("{of}[{key}]"));
    let owner = read(&keys);
    let computed = match operator {
        "$set" => value.to_owned(),
        "$inc" => format!("{owner}.get({last}, 0) + {value}"),
        "$mul" => format!("{owner}.get({last}, 0) * {value}"),
        "$min" | "$max" => format!("{}({owner}[{last}], {value})", &operator[1..]),
        "$push" => format!("[*{owner}.get({last}, []), {value}]"),
        "$pull" => format!("[x for x in {owner}[{last}] if x != {value}]"),
        "$unset" => return format!("{{}} with the option unset={path}"),
        _ => return format!("{{{last}: ...}} with the new value"),
    };

    // Each object on the path keeps its other fields.
    let entry = (0..keys.len()).rev().fold(format!("{last}: {computed}"), |entry, at| {
        format!("{}: {{**{}, {entry}}}", keys[at], read(&keys[..=at]))
    });
    format!("{{{entry}}}")
}

fn python_text(value: &Value) -> String {
    print_expression(&Node::of_value(value))
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidDocument { reason: reason.into() }
}
