//! `Field`: an expression that only reads one field of the document, and its value if the field is
//! missing.
//!
//! ```text
//! d["addr"]["city"]   d.addr.city           addr.city; raises if anything is missing
//! d["addr"].get("city")                     addr.city; None if city is missing
//! d.get("addr", {}).get("city", "?")        addr.city; "?" if anything is missing
//! ```
//! An expression counts as a field too if an index has the same lambda ([`Indexed`]).
//!
//! Invariant: if the field exists, the expression has the value of the field.
//!
//! **Not supported:** positions in arrays.

use super::access_paths::usable;
use super::condition::constant;
use crate::query::eval::code::{Code, Get, Key};
use crate::query::eval::object::{Method, Type};
use crate::query::{Program, SourceIndex};
use crate::types::{FieldPath, Value};

/// The result of an expression whose field is missing.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Missing {
    /// It always raises.
    Raises,
    /// It returns this value, or raises.
    Reads(Value),
    /// Nothing is known about the result.
    Unknown,
}

/// An expression that reads one field.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Field {
    pub(crate) path: FieldPath,
    pub(crate) missing: Missing,
}

/// The lambdas of indexes.
#[derive(Debug, Default)]
pub(crate) struct Indexed(Vec<Program>);

impl Indexed {
    pub(crate) fn of(indexes: &[SourceIndex]) -> Indexed {
        let paths = usable(indexes).flat_map(|index| index.fields.paths());
        let lambdas = paths.filter_map(|path| Program::compile(path.lambda()?).ok());
        // A constant in a condition has to stay a constant.
        Indexed(lambdas.filter(|program| constant(program.code()).is_none()).collect())
    }

    /// Whether one of these indexes has a lambda.
    pub(crate) fn are_any(indexes: &[SourceIndex]) -> bool {
        usable(indexes).flat_map(|index| index.fields.paths()).any(|path| path.lambda().is_some())
    }

    /// The field that `code` reads, or the lambda that has the same code.
    pub(crate) fn field(&self, code: &Code) -> Option<Field> {
        Field::of(code).or_else(|| {
            let same = self.0.iter().find(|program| program.code() == code)?;
            Some(Field { path: FieldPath::of_lambda(same.text()), missing: Missing::Raises })
        })
    }
}

impl Field {
    /// The field that `code` reads, if `code` does nothing else.
    pub(crate) fn of(code: &Code) -> Option<Field> {
        let mut names = Vec::new();
        let missing = read_path(code, &mut names)?;
        let path = FieldPath::of(names);
        Some(Field { path, missing })
    }

    /// The field `name` in a test whether it exists.
    pub(crate) fn presence(name: &str) -> Field {
        Field { path: FieldPath::of([name]), missing: Missing::Raises }
    }
}

/// Adds the names of the path that `code` reads. Returns the result for a missing field, or `None`
/// if `code` does something else.
fn read_path<'c>(code: &'c Code, names: &mut Vec<&'c str>) -> Option<Missing> {
    let (target, name, missing) = match code {
        Code::Field(target, field) => (&**target, &*field.name, Missing::Raises),
        Code::Attribute(target, name) => {
            // A method is not a field. Numbers and strings have methods of their own.
            let is_method = match **target {
                Code::Document => Method::named(name).is_some_and(|m| m.belongs_to(Type::Dict)),
                _ => {
                    Method::named(name).is_some_and(|m| !m.is_of_times())
                        || BUILTIN_ATTRIBUTES.contains(&&**name)
                }
            };
            if is_method {
                return None;
            }
            (&**target, &**name, Missing::Raises)
        }
        // A default is always evaluated. If it raises, the expression raises even if the field
        // exists.
        Code::Get(parts) if parts.default_never_raises() => {
            let Get { target, key: Key::Constant(field), default } = &**parts else { return None };
            (target, &*field.name, default.as_ref().map_or(Missing::Reads(Value::Null), default_of))
        }
        _ => return None,
    };

    if !matches!(target, Code::Document) {
        // If the first part is missing, reading the second part from the default must raise, or
        // have the same result as a missing field.
        match read_path(target, names)? {
            Missing::Unknown => return None,
            Missing::Raises | Missing::Reads(_) => {}
        }
    }

    names.push(name);
    Some(missing)
}

/// Attributes of Python's numbers and ranges. The query language refuses them.
const BUILTIN_ATTRIBUTES: [&str; 7] =
    ["real", "imag", "numerator", "denominator", "start", "stop", "step"];

/// The result of `get` with this default, if the field is missing.
fn default_of(code: &Code) -> Missing {
    match code {
        Code::Dict(entries) if entries.is_empty() => Missing::Reads(Value::Object(Vec::new())),
        other => constant(other).map_or(Missing::Unknown, Missing::Reads),
    }
}
