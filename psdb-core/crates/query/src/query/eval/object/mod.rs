//! The values that a lambda computes with: Python's objects, and values that stay in the encoded
//! document.
//!
//! - here: [`Object`], with what all objects have: a type, a truth value, a JSON form.
//! - `text`: strings, borrowed from the document or owned.
//! - `compare`: equality and order. `hash`: hashes. `dict`: dicts and sets.
//! - `integer`: integers of any size. `range`: ranges.
//! - `repr`: the text of an object, as Python writes it. `float`: the text of a float.
//! - `types`: the names of types, built-in functions and methods.
//! - `iterate`: iterators. `function`: lambdas and their variables.
//! - `unicode`, `unicode_tables`: classes of characters, as in CPython 3.11.
//!
//! Objects never change, except iterators. So several owners can share an object, and lists of the
//! document are not copied. An object borrows from the document and from the program, for `'a`.
//!
//! Invariant: an integer that fits an `i128` is never [`Object::Big`].

pub(crate) mod compare;
pub(crate) mod dict;
pub(crate) mod float;
pub(crate) mod function;
pub(crate) mod hash;
pub(crate) mod integer;
pub(crate) mod iterate;
pub(crate) mod range;
pub(crate) mod repr;
pub(crate) mod text;
pub(crate) mod types;
pub(crate) mod unicode;
#[rustfmt::skip]
mod unicode_tables;

use std::cell::RefCell;
use std::rc::Rc;

use num_bigint::BigInt;

use super::exception::{Eval, EvalError, refused};
use super::meter::Meter;
use super::times::Noting;
use crate::codec::{ArrayRef, ObjectRef, ValueRef};
use crate::types::Value;

pub(super) use dict::Dict;
pub(super) use function::{Frame, Function};
pub(super) use iterate::Iter;
pub(super) use range::Range;
pub(super) use text::Text;
pub(in crate::query) use types::{Builtin, Method, Type};

use super::datetime::time::{self, Time};

/// A value of Python.
#[derive(Clone, Debug)]
pub(crate) enum Object<'a> {
    None,
    Bool(bool),
    Int(i128),
    /// An integer that does not fit an `i128`.
    Big(Rc<BigInt>),
    Float(f64),
    Str(Text<'a>),
    List(Rc<Vec<Object<'a>>>),
    Tuple(Rc<Vec<Object<'a>>>),
    /// A list of the document.
    Array(ArrayRef<'a>),
    Dict(Rc<Dict<'a>>),
    /// A dict of the document.
    Fields(ObjectRef<'a>),
    /// A set, stored as the keys of a dict.
    Set(Rc<Dict<'a>>),
    Range(Rc<Range>),
    /// The result of `keys()`, `values()` or `items()`.
    View(Rc<View<'a>>),
    Iterator(Rc<RefCell<Iter<'a>>>),
    Function(Rc<Function<'a>>),
    Builtin(Builtin),
    Type(Type),
    /// A method with its object, such as `d.name.lower`.
    Method(Rc<(Object<'a>, Method)>),
    /// A method of a type, such as `str.lower`.
    Unbound(Type, Method),
    Time(Rc<Time>),
    Match(Rc<RegexMatch>),
}

/// A view on a dict.
#[derive(Clone, Debug)]
pub(crate) struct View<'a> {
    pub(crate) shows: Shows,
    pub(crate) dict: Object<'a>,
}

/// What a view shows of each entry of its dict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shows {
    Keys,
    Values,
    Items,
}

/// A match of a regular expression.
#[derive(Debug)]
pub(crate) struct RegexMatch {
    /// The text that has matched.
    pub(crate) text: Box<str>,
    /// The first byte of each group in `text`, and the byte after its last. Group 0 is the match.
    pub(crate) groups: Vec<Option<(usize, usize)>>,
    pub(crate) names: Vec<Option<String>>,
    /// How many of the first groups are certainly those of Python.
    pub(crate) certain: usize,
}

impl<'a> Object<'a> {
    /// The object for a value of the document, which stays where it is.
    #[inline]
    pub(crate) fn of(value: ValueRef<'a>) -> Object<'a> {
        match value {
            ValueRef::Null => Object::None,
            ValueRef::Bool(value) => Object::Bool(value),
            ValueRef::Int(value) => Object::Int(value),
            ValueRef::Float(value) => Object::Float(value),
            ValueRef::Str(text) => Object::Str(Text::Borrowed(text)),
            ValueRef::Array(array) => Object::Array(array),
            ValueRef::Object(fields) => Object::Fields(fields),
        }
    }

    pub(crate) fn str(text: impl Into<String>) -> Object<'a> {
        Object::Str(Text::Owned(text.into().into()))
    }

    pub(crate) fn list(items: Vec<Object<'a>>) -> Object<'a> {
        Object::List(Rc::new(items))
    }

    pub(crate) fn tuple(items: Vec<Object<'a>>) -> Object<'a> {
        Object::Tuple(Rc::new(items))
    }

    pub(crate) fn iterator(iter: Iter<'a>) -> Object<'a> {
        Object::Iterator(Rc::new(RefCell::new(iter)))
    }

    /// The type, as `type()` returns it.
    pub(crate) fn kind(&self) -> Type {
        match self {
            Object::None => Type::NoneType,
            Object::Bool(_) => Type::Bool,
            Object::Int(_) | Object::Big(_) => Type::Int,
            Object::Float(_) => Type::Float,
            Object::Str(_) => Type::Str,
            Object::List(_) | Object::Array(_) => Type::List,
            Object::Tuple(_) => Type::Tuple,
            Object::Dict(_) | Object::Fields(_) => Type::Dict,
            Object::Set(_) => Type::Set,
            Object::Range(_) => Type::Range,
            Object::View(view) => match view.shows {
                Shows::Keys => Type::Keys,
                Shows::Values => Type::Values,
                Shows::Items => Type::Items,
            },
            Object::Iterator(iter) => iter.try_borrow().map_or(Type::Generator, |i| i.kind()),
            Object::Function(_) => Type::Function,
            Object::Type(_) => Type::Type,
            Object::Builtin(_) | Object::Method(_) => Type::Builtin,
            Object::Unbound(..) => Type::MethodDescriptor,
            Object::Time(time) => time.kind(),
            Object::Match(_) => Type::Match,
        }
    }

    /// The value, if it is one of the module `datetime`.
    pub(crate) fn time(&self) -> Option<&Time> {
        match self {
            Object::Time(time) => Some(time),
            _ => None,
        }
    }

    /// The name of the type, as messages show it.
    pub(crate) fn type_name(&self) -> &'static str {
        self.kind().name()
    }

    /// Whether this object counts as true in a condition.
    #[inline]
    pub(crate) fn truthy(&self) -> bool {
        match self {
            Object::Bool(value) => *value,
            Object::None => false,
            Object::Int(value) => *value != 0,
            Object::Float(value) => *value != 0.0,
            Object::Str(text) => !text.is_empty(),
            Object::Time(time) => {
                !matches!(**time, Time::Delta(_) | Time::Relative(_)) || time.key().1 != 0
            }
            _ => self.len().is_none_or(|len| len > 0),
        }
    }

    /// The number of elements. `None` for objects without a length and for strings. A range counts
    /// as 1 if it has elements, since its length may not fit.
    fn len(&self) -> Option<usize> {
        Some(match self {
            Object::List(items) | Object::Tuple(items) => items.len(),
            Object::Array(array) => array.len(),
            Object::Dict(dict) | Object::Set(dict) => dict.len(),
            Object::Fields(fields) => fields.len(),
            Object::Range(range) => usize::from(!range.is_empty()),
            Object::View(view) => return view.dict.len(),
            _ => return None,
        })
    }

    /// The result of `len()`, or `None` for objects without a length.
    pub(crate) fn length(&self) -> Option<i128> {
        match self {
            Object::Str(text) => Some(text.chars_count() as i128),
            Object::Range(range) => Some(range.len()),
            _ => self.len().map(|len| len as i128),
        }
    }

    /// The items of a list or a tuple, or `None` for other objects.
    pub(crate) fn sequence(&self) -> Option<Vec<Object<'a>>> {
        match self {
            Object::List(items) | Object::Tuple(items) => Some(items.to_vec()),
            Object::Array(array) => Some(array.iter().map(Object::of).collect()),
            _ => None,
        }
    }

    /// Converts this object to JSON, for results and for sort keys. Tuples become arrays, times
    /// and dates become text, and a `timedelta` becomes its seconds.
    ///
    /// # Errors
    ///
    /// [`crate::query::EvalError::Limit`] if JSON cannot represent the object.
    pub(crate) fn to_value(&self, meter: &Meter) -> Eval<Value> {
        self.to_noted_value(meter, &mut Noting::default())
    }

    /// As [`Object::to_value`], and notes which texts of the result are times.
    pub(crate) fn to_noted_value(&self, meter: &Meter, noting: &mut Noting) -> Eval<Value> {
        let unfit = || refused(format!("a result of type {} is not JSON", self.type_name()));
        Ok(match self {
            Object::None => Value::Null,
            Object::Bool(value) => Value::Bool(*value),
            Object::Int(value) => Value::Int(*value),
            Object::Big(_) => return Err(refused("a result is an integer beyond 2^127")),
            Object::Float(value) if !value.is_finite() => return Err(not_finite(*value)),
            Object::Float(value) => Value::Float(*value),
            Object::Str(text) => {
                meter.allocate(text.len() as u64)?;
                noting.string();
                Value::String(text.to_string())
            }
            Object::List(items) | Object::Tuple(items) => {
                meter.allocate(items.len() as u64 * 32)?;
                let values = items.iter().map(|item| item.to_noted_value(meter, noting));
                Value::Array(values.collect::<Eval<_>>()?)
            }
            Object::Array(array) => {
                meter.allocate(array.len() as u64 * 32)?;
                let values = array.iter().map(|v| Object::of(v).to_noted_value(meter, noting));
                Value::Array(values.collect::<Eval<_>>()?)
            }
            Object::Fields(fields) => {
                meter.allocate(fields.len() as u64 * 64)?;
                let field = |(name, value): (&str, ValueRef<'a>)| {
                    meter.allocate(name.len() as u64)?;
                    Ok((name.to_owned(), Object::of(value).to_noted_value(meter, noting)?))
                };
                Value::Object(fields.iter().map(field).collect::<Eval<_>>()?)
            }
            Object::Dict(dict) => {
                meter.allocate(dict.len() as u64 * 64)?;
                let field = |(key, value): &(Object<'a>, Object<'a>)| match key {
                    Object::Str(name) => {
                        meter.allocate(name.len() as u64)?;
                        Ok((name.to_string(), value.to_noted_value(meter, noting)?))
                    }
                    _ => Err(refused(format!(
                        "a result is a dict with a key of type {}; JSON has strings only",
                        key.type_name()
                    ))),
                };
                Value::Object(dict.entries().iter().map(field).collect::<Eval<_>>()?)
            }
            Object::Range(_) | Object::View(_) | Object::Iterator(_) | Object::Set(_) => {
                return Err(refused(format!(
                    "a result of type {} is not JSON; put list() or sorted() around it",
                    self.type_name()
                )));
            }
            Object::Time(time) => match &**time {
                Time::DateTime(time) => {
                    noting.time();
                    Value::String(time.isoformat())
                }
                Time::Date(_) => {
                    noting.string();
                    Value::String(time.text())
                }
                Time::Delta(length) => Value::Float(time::seconds(*length)?),
                Time::Zone(_) | Time::NamedZone(_) | Time::Relative(_) => return Err(unfit()),
            },
            _ => return Err(unfit()),
        })
    }
}

/// The error for NaN or an infinity, which JSON cannot represent.
pub(crate) fn not_finite(value: f64) -> EvalError {
    refused(if value.is_nan() {
        "a result is NaN, which is not JSON; give None in its place"
    } else {
        "a result is infinite, which is not JSON; give None or a large number in its place"
    })
}
