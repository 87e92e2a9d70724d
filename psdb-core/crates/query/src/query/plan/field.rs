//! `Field`: an expression that only reads one field of the document, and its value if the field is
//! missing.
//!
//! ```text
//! d["addr"]["city"]   d.addr.city           addr.city; unknown if anything is missing
//! d["addr"].get("city")                     addr.city; None if city is missing
//! d.get("addr", {}).get("city", "?")        addr.city; "?" if anything is missing
//! (d.get("addr") or {}).get("city")         addr.city; None also if addr is null
//! d["city"] if "city" in d else d["town"]   city; computed if it is missing
//! ```
//! An expression counts as a field too if an index has the same lambda ([`Indexed`]).
//!
//! Invariant: if the field exists, the expression has the value of the field.
//!
//! **Not supported:** positions in arrays.

use super::access_paths::usable;
use super::condition::constant;
use super::instants::time_read_by;
use crate::query::eval::code::{Code, Get, Key};
use crate::query::eval::object::{Method, Type};
use crate::query::syntax::ast::Comparator;
use crate::query::{Program, SourceIndex};
use crate::types::{FieldPath, Value};

/// The result of an expression whose field is missing.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Missing {
    /// It is unknown: Python raises.
    Raises,
    /// It returns this value, or is unknown.
    Reads(Value),
    /// It has a default, of which nothing is known.
    Unknown,
    /// Another expression takes its place, so the result can differ between documents.
    Computed,
}

/// An expression that reads one field.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Field {
    pub(crate) path: FieldPath,
    pub(crate) missing: Missing,
    /// Whether it stands for any one element of the field.
    pub(crate) is_element: bool,
}

/// Says which expressions are fields.
pub(crate) type Fields<'f> = &'f dyn Fn(&Code) -> Option<Field>;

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
        self.find(&|lambda| lambda == code).or_else(|| Field::of(code))
    }

    /// The first lambda whose code fits.
    pub(super) fn find(&self, fits: &dyn Fn(&Code) -> bool) -> Option<Field> {
        let found = self.0.iter().find(|program| fits(program.code()))?;
        Some(Field::required(FieldPath::of_lambda(found.text())))
    }
}

impl Field {
    /// The field that `code` reads, if `code` does nothing else.
    pub(crate) fn of(code: &Code) -> Option<Field> {
        Field::inside(code, &|code| matches!(code, Code::Document))
    }

    /// As [`Field::of`], with a path that begins at another value than the document.
    pub(super) fn inside(code: &Code, is_root: &dyn Fn(&Code) -> bool) -> Option<Field> {
        let mut names = Vec::new();
        let missing = read_path(code, is_root, &mut names)?;
        Some(Field { path: FieldPath::of(names), missing, is_element: false })
    }

    /// The field whose text `code` reads as a time, or as null if it is null.
    pub(crate) fn of_time(code: &Code) -> Option<Field> {
        let read = |code| time_read_by(code).filter(|(_, is_date)| !is_date).map(|it| it.0);
        let Code::Conditional(parts) = code else {
            let field = Field::of(read(code)?)?;
            return Some(match field.missing {
                Missing::Reads(Value::Null) => Field::required(field.path),
                _ => field,
            });
        };
        let [Code::Compare(tested, rest), Code::None, time] = &**parts else { return None };
        let is_null_test = **rest == [(Comparator::Is, Code::None)] && read(time) == Some(tested);
        Field::of(tested).filter(|_| is_null_test)
    }

    /// A field that has to exist.
    pub(crate) fn required(path: FieldPath) -> Field {
        Field { path, missing: Missing::Raises, is_element: false }
    }
}

/// Adds the names of the path that `code` reads. Returns the result for a missing field, or `None`
/// if `code` does something else.
fn read_path<'c>(
    code: &'c Code,
    is_root: &dyn Fn(&Code) -> bool,
    names: &mut Vec<&'c str>,
) -> Option<Missing> {
    let (target, name, mut missing) = match code {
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
        Code::Conditional(parts) => {
            let [Code::Compare(tested, rest), Code::Field(target, field), _] = &**parts else {
                return None;
            };
            let (Code::Str(name), [(Comparator::In, owner)]) = (&**tested, &**rest) else {
                return None;
            };
            if **name != *field.name || *owner != **target {
                return None;
            }
            (&**target, &*field.name, Missing::Computed)
        }
        _ => return None,
    };

    if !is_root(target) {
        // If the first part is missing, reading the second part from the default must be unknown,
        // or have the same result as a missing field.
        match read_path(target.without_empty_default(), is_root, names)? {
            Missing::Computed => missing = Missing::Computed,
            Missing::Raises | Missing::Reads(Value::Null | Value::Object(_)) => {}
            Missing::Unknown | Missing::Reads(_) => return None,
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
