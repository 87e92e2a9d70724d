//! Lambdas as patches: what they return for a document, and which names a patch may add.

use std::cell::LazyCell;

use super::syntax::ast::Node;
use super::syntax::printer::print_expression;
use super::{Meter, Program, id_of};
use crate::codec::document::ValueRef;
use crate::codec::{EncodedDocument, RESERVED_FIELDS};
use crate::types::{Error, Result, Value};

/// How much of a name or a value an error repeats.
const SHOWN_BYTES: usize = 60;
/// Names that are no operators: attributes of XML, references, and keywords of JSON Schema.
const NAMES_OF_DATA: &str =
    "$ $db $id $ref $schema $defs $comment $anchor $vocabulary $dynamicRef $dynamicAnchor";

/// The fields that a lambda has returned for `document`.
///
/// The lambda may return the whole document, as in `{**d, 'n': 1}`. So fields of PSDB may be among
/// them, if they are unchanged.
///
/// # Errors
///
/// [`Error::LambdaRaised`], [`Error::QueryLimit`], and [`Error::InvalidDocument`] if it returns
/// anything but fields that can be set.
pub fn computed_fields(
    lambda: &Program,
    document: &EncodedDocument,
    meter: &Meter,
) -> Result<EncodedDocument> {
    let value = lambda.evaluate_patch(document, meter);
    let value = value.map_err(|error| error.on_document(id_of(document)))?;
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
pub fn is_operator_or_path(name: &str) -> bool {
    name.starts_with('$') || name.contains('.')
}

/// Whether a name is an operator of updates in MongoDB.
pub fn is_update_operator(name: &str) -> bool {
    let operators = "$set $unset $inc $mul $min $max $push $pull $pullAll $pop $addToSet $rename \
                     $setOnInsert $currentDate $bit";
    name.starts_with('$') && operators.split(' ').any(|it| it == name)
}

/// Refuses a patch that would add an operator or a path to `old`, as the name of a field.
///
/// An earlier release may have stored `$inc` in `old`. A patch that `is_given` as JSON still means
/// the operator with it, while a lambda may only pass the field on.
pub fn check_names(fields: &EncodedDocument, old: &EncodedDocument, is_given: bool) -> Result<()> {
    let is_refused = |name: &str| {
        is_operator_or_path(name)
            && (old.get(name).is_none() || is_given && is_update_operator(name))
    };
    refuse_names(fields, is_refused, ("a patch", "write"))
}

/// Refuses fields that are given to replace those of `old`, if they are an update for MongoDB.
///
/// A known operator is refused unless `old` has it unchanged and loses no field. Another name with
/// `$` may be a misspelt operator or data. It is refused for two of these signs: it is new, it
/// holds an object, and `old` loses a field.
pub fn check_replacement(fields: &EncodedDocument, old: Option<&EncodedDocument>) -> Result<()> {
    let loses_field = LazyCell::new(|| {
        let is_own = |name: &str| name == "_id" || RESERVED_FIELDS.contains(&name);
        let mut names = old.into_iter().flat_map(|old| old.root().iter());
        names.any(|(name, _)| !is_own(name) && fields.get(name).is_none())
    });
    let is_refused = |name: &str| {
        if !name.starts_with('$') || NAMES_OF_DATA.split(' ').any(|it| it == name) {
            return false;
        }
        let (before, value) = (old.and_then(|old| old.get(name)), fields.get(name));
        if is_update_operator(name) {
            let both = before.zip(value).map(|(old, new)| (old.to_value(), new.to_value()));
            return *loses_field || both.is_none_or(|(old, new)| !old.py_eq(&new));
        }
        let signs = [before.is_none(), matches!(value, Some(ValueRef::Object(_))), *loses_field];
        signs.into_iter().filter(|it| *it).count() >= 2
    };
    refuse_names(fields, is_refused, ("a replacement", "use update, and write"))
}

/// Refuses `fields` for the first such name. The error says `what` they are, and the `cure`.
fn refuse_names(
    fields: &EncodedDocument,
    is_refused: impl Fn(&str) -> bool,
    (what, cure): (&str, &str),
) -> Result<()> {
    let Some((name, value)) = fields.root().iter().find(|(name, _)| is_refused(name)) else {
        return Ok(());
    };
    let shown = &name[..name.floor_char_boundary(SHOWN_BYTES)];
    let (kind, how) =
        if name.starts_with('$') { ("operators", " with a lambda") } else { ("paths", "") };
    let has_others = fields.root().iter().nth(1).is_some();
    Err(invalid(format!(
        "{shown:?} would be the name of a field, because {what} has no {kind}; {cure} \
         lambda d: {}, or use replace{how} to store a field with this name",
        meant_by(shown, &value.to_value(), has_others),
    )))
}

/// The body of the lambda that does what an operator or a path does in MongoDB. It has `...` for
/// each part that it lacks, so that it does not run as a part of the update.
fn meant_by(name: &str, value: &Value, mut has_others: bool) -> String {
    let (operator, path, value) = match value {
        _ if !name.starts_with('$') => ("$set", name, value),
        Value::Object(fields) if let Some((path, value)) = fields.first() => {
            has_others |= fields.len() > 1;
            (name, &path[..path.floor_char_boundary(SHOWN_BYTES)], value)
        }
        _ => return "{NAME: VALUE, ...}".into(),
    };
    // Such a value has operators of its own, as `$each`.
    let is_plain = |text: &String| text.len() <= SHOWN_BYTES && !text.starts_with("{'$");
    let value = Some(python_text(value)).filter(is_plain);
    let value = value.as_deref().unwrap_or("...");

    // The whole array is computed, if the path goes on with a position in it.
    let is_position = |key: &&str| key.starts_with(|it: char| it.is_ascii_digit() || it == '$');
    let names = path.split('.').enumerate().take_while(|(at, key)| *at == 0 || !is_position(key));
    let mut keys: Vec<_> = names.map(|(_, key)| python_text(&key.into())).collect();
    let has_position = keys.len() < path.split('.').count();

    let last = keys.pop().unwrap_or_default();
    let read = |keys: &[String]| keys.iter().fold("d".to_owned(), |of, key| format!("{of}[{key}]"));
    let owner = read(&keys);
    let others = if has_others { ", ..." } else { "" };
    let computed = match operator {
        "$unset" if !has_others => return format!("{{}} with the option unset={path}"),
        "$unset" => return format!("{{...}} with the option unset={path}"),
        _ if has_position => format!("[... for i, x in enumerate({owner}[{last}])]"),
        "$set" => value.to_owned(),
        "$inc" => format!("{owner}.get({last}, 0) + {value}"),
        "$mul" => format!("{owner}.get({last}, 0) * {value}"),
        "$min" | "$max" => format!("{}({owner}[{last}], {value})", &operator[1..]),
        "$push" => format!("[*{owner}.get({last}, []), {value}]"),
        "$pull" => format!("[x for x in {owner}[{last}] if x != {value}]"),
        _ => "...".to_owned(),
    };

    // Each object on the path keeps its other fields.
    let entry = (0..keys.len()).rev().fold(format!("{last}: {computed}"), |entry, at| {
        format!("{}: {{**{}, {entry}}}", keys[at], read(&keys[..=at]))
    });
    format!("{{{entry}{others}}}")
}

fn python_text(value: &Value) -> String {
    print_expression(&Node::of_value(value))
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidDocument { reason: reason.into() }
}
