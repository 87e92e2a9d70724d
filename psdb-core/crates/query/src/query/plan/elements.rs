//! What `any` and `all` over a generator say about fields.
//!
//! | the lambda | is served by an index on |
//! |---|---|
//! | `any(t in d["tags"] for t in wanted)`, the same with `all` | `tags` |
//! | `any(x > 5 for x in d["n"])` | `n` |
//! | `any(i["sku"] == s for i in d["items"])` | `lambda d: [i.get("sku") for i in d["items"]]` |
//!
//! No such condition is complete, so the lambda runs on each document that is found.

use super::condition::{Shape, Test, constant};
use super::field::{Field, Fields, Indexed, Missing};
use super::spans::Spans;
use crate::query::eval::code::{Clause, Code, Element, Target};
use crate::query::eval::object::Builtin;
use crate::query::syntax::ast::{Comparator, Made};
use crate::types::Value;

/// How many values of `all` are used. More would hardly narrow the search.
const REQUIRED_VALUES: usize = 8;

/// A comprehension with one variable.
struct Loop<'c> {
    element: &'c Code,
    slot: usize,
    source: &'c Code,
    has_conditions: bool,
}

/// What a call of `any` or `all` requires.
pub(super) fn shape_of(code: &Code, indexed: &Indexed, fields: Fields<'_>) -> Option<Shape> {
    let Code::Call(call) = code else { return None };
    let [Element { spread: false, code: argument }] = &*call.arguments.by_position else {
        return None;
    };
    let each = Loop::of(argument).filter(|_| call.arguments.by_name.is_empty())?;
    let shape = match call.function {
        Code::Builtin(Builtin::Any) => {
            each.any_wanted(fields).or_else(|| each.any_element(indexed, fields))
        }
        Code::Builtin(Builtin::All) if !each.has_conditions => each.all_wanted(fields),
        _ => None,
    };
    Some(Shape::All(vec![shape?, Shape::Known(None)]))
}

impl<'c> Loop<'c> {
    fn of(code: &'c Code) -> Option<Loop<'c>> {
        let Code::Comprehension(parts) = code else { return None };
        let [Clause { target: Target::Slot(slot), source, conditions }] = &*parts.clauses else {
            return None;
        };
        let (element, has_conditions) = (&parts.element, !conditions.is_empty());
        matches!(parts.made, Made::List | Made::Generator).then_some(Loop {
            element,
            slot: *slot,
            source,
            has_conditions,
        })
    }

    fn is_variable(&self, code: &Code) -> bool {
        matches!(code, Code::Variable { depth: 0, slot, .. } if *slot == self.slot)
    }

    /// For `t in field for t in constants`: the field, and the constants.
    fn wanted(&self, fields: Fields<'_>) -> Option<(Field, Vec<Value>)> {
        let Code::Compare(first, rest) = self.element else { return None };
        let [(Comparator::In, container)] = &**rest else { return None };
        let (Code::List(items) | Code::Tuple(items) | Code::Set(items)) = self.source else {
            return None;
        };
        let value = |item: &Element| {
            constant(&item.code).filter(|value| !item.spread && !matches!(value, Value::Array(_)))
        };
        let field = fields(container).filter(|it| self.is_variable(first) && !it.is_element)?;
        Some((field, items.iter().map(value).collect::<Option<_>>()?))
    }

    fn any_wanted(&self, fields: Fields<'_>) -> Option<Shape> {
        let (field, values) = self.wanted(fields)?;
        let text = format!("any of {} values in {}", values.len(), field.path);
        let spans = Spans::union_of(values.iter().map(Spans::holding)).inexact();
        Some(field.condition(spans, text.into())?.into())
    }

    fn all_wanted(&self, fields: Fields<'_>) -> Option<Shape> {
        let (field, values) = self.wanted(fields)?;
        let holds = |value: &Value| {
            let text = format!("{} in {}", value.to_json(), field.path);
            Shape::Known(field.clone().tested(Test::Holds, value, text.into()))
        };
        Some(Shape::All(values.iter().take(REQUIRED_VALUES).map(holds).collect()))
    }

    /// What the test requires of one element of a field.
    fn any_element(&self, indexed: &Indexed, fields: Fields<'_>) -> Option<Shape> {
        let list = fields(self.source).filter(|list| !list.is_element);
        let list = list.filter(Field::has_no_elements_if_missing)?;
        let of_element = |code: &Code| {
            let field = if self.is_variable(code) {
                Field::required(list.path.clone())
            } else {
                self.listing(indexed, &list, code)?
            };
            Some(Field { is_element: true, ..field })
        };
        // The loops inside have other variables.
        Some(Shape::of_fields(self.element, None, &of_element))
    }

    /// The lambda of an index that lists, for each element of `list`, the field that `code` reads.
    fn listing(&self, indexed: &Indexed, list: &Field, code: &Code) -> Option<Field> {
        let wanted = self.path_in_element(code)?;
        indexed.find(&|lambda| {
            let is_list = matches!(lambda, Code::Comprehension(it) if it.made == Made::List);
            Loop::of(lambda).filter(|other| is_list && !other.has_conditions).is_some_and(|other| {
                Field::of(other.source).is_some_and(|source| source.path == list.path)
                    && other.path_in_element(other.element).is_some_and(|it| it.path == wanted.path)
            })
        })
    }

    fn path_in_element(&self, code: &Code) -> Option<Field> {
        let field = Field::inside(code, &|code| self.is_variable(code))?;
        matches!(field.missing, Missing::Raises | Missing::Reads(Value::Null)).then_some(field)
    }
}

impl Field {
    fn has_no_elements_if_missing(&self) -> bool {
        match &self.missing {
            Missing::Raises => true,
            Missing::Reads(default) => !default.truthy(),
            Missing::Unknown | Missing::Computed => false,
        }
    }
}
