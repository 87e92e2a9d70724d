//! Lambdas as patches: what they may return, and what they return for a document.

use super::{EvalError, Meter, Program, id_of};
use crate::codec::{EncodedDocument, RESERVED_FIELDS};
use crate::types::{DocumentId, Error, Result, Value};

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

/// Refuses names that are operators and paths in other databases. Here they would become names of
/// fields.
#[doc(hidden)]
pub fn check_names(fields: &EncodedDocument, old: &EncodedDocument) -> Result<()> {
    let is_new = |name: &&str| old.get(name).is_none();
    let is_strange = |name: &&str| name.starts_with('$') || name.contains('.');
    let names = fields.root().iter().map(|(name, _)| name);
    match names.filter(is_strange).find(is_new) {
        None => Ok(()),
        Some(name) => Err(invalid(format!(
            "{name:?} would be the name of a new field; compute a value with a lambda such as \
             lambda d: {{'n': d['n'] + 1}}, and set a field inside another with \
             lambda d: {{'a': {{**d['a'], 'b': 1}}}}"
        ))),
    }
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidDocument { reason: reason.into() }
}
