//! Methods of all types.
//!
//! - here: finding the code for a method; methods of lists, tuples, ranges, dicts and sets.
//! - `strings`: methods of strings that return strings or truth values.
//! - `strip`: methods that remove characters from the ends of a string.
//! - `pieces`: methods that split, search, replace and join strings.
//!
//! **Not supported:** methods that change their object, such as `append`. Objects never change.

mod pieces;
mod strings;
mod strip;

use super::Context;
use super::arguments::{Given, index_of};
use super::exception::{Eval, type_error, value_error};
use super::object::compare::{elements_equal, set_contains, subset};
use super::object::integer::Integer;
use super::object::{Dict, Method, Object, Shows, Type, View};
use crate::query::syntax::ast::Binary;

impl<'a> Context<'a> {
    /// Whether objects of type `kind` have this method.
    pub(super) fn has_method(&self, kind: Type, method: Method) -> bool {
        let is_later = || kind.is_time() && method != Method::IsoFormat;
        method.belongs_to(kind) && !(self.meter.has_earlier_times() && is_later())
    }

    /// Calls a method that belongs to the receiver's type.
    pub(super) fn method(
        &mut self,
        receiver: &Object<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        match (receiver, method) {
            (Object::Str(text), _) => self.text_method(text, method, given),
            (_, Method::Get) => self.dict_get(receiver, given),
            (_, Method::Keys | Method::Values | Method::Items) => {
                given.no_names(format_args!("dict.{}", method.name()))?;
                let count = given.by_position.len();
                if count > 0 {
                    let name = method.name();
                    return Err(type_error(format!(
                        "dict.{name}() takes no arguments ({count} given)"
                    )));
                }
                let shows = match method {
                    Method::Keys => Shows::Keys,
                    Method::Values => Shows::Values,
                    _ => Shows::Items,
                };
                Ok(Object::View(View { shows, dict: receiver.clone() }.into()))
            }
            (_, Method::Index) => self.index(receiver, given),
            (_, Method::Count) => {
                let name = format!("{}.count", receiver.type_name());
                let wanted = given.one(&name)?;
                let mut count = 0;
                for item in self.collect(receiver)? {
                    self.meter.step()?;
                    count += i128::from(elements_equal(&item, &wanted, self.meter)?);
                }
                Ok(Object::Int(count))
            }
            (Object::Match(found), _) => self.match_method((receiver, found), method, given),
            (Object::Time(time), _) => self.time_method(time, method, given),
            _ => self.set_method(receiver, method, given),
        }
    }

    fn dict_get(&mut self, dict: &Object<'a>, given: Given<'a>) -> Eval<Object<'a>> {
        given.no_names("dict.get")?;
        let [key, default] = given.up_to("get", 1)?;
        let key = key.unwrap_or(Object::None);
        let found = super::object::compare::lookup(dict, &key, self.meter)?;
        Ok(found.or(default).unwrap_or(Object::None))
    }

    /// `index` of lists, tuples and ranges.
    fn index(&mut self, sequence: &Object<'a>, given: Given<'a>) -> Eval<Object<'a>> {
        let name = sequence.type_name();
        if let Object::Range(range) = sequence {
            let wanted = given.one("range.index")?;
            let position = Integer::of(&wanted).map(|value| range.position(value.clamped()));
            return match position {
                Some(Some(position)) => Ok(Object::Int(position)),
                None => {
                    for (at, item) in self.collect(sequence)?.iter().enumerate() {
                        if elements_equal(item, &wanted, self.meter)? {
                            return Ok(Object::Int(at as i128));
                        }
                    }
                    Err(value_error("sequence.index(x): x not in sequence"))
                }
                Some(None) => {
                    let wanted = super::object::repr::repr(&wanted, self.meter)?;
                    Err(value_error(format!("{wanted} is not in range")))
                }
            };
        }

        given.no_names(format_args!("{name}.index"))?;
        let [wanted, start, stop] = given.up_to("index", 1)?;
        let wanted = wanted.unwrap_or(Object::None);
        let items = self.collect(sequence)?;

        let bound = |bound: Option<Object<'a>>, default: usize| match bound {
            None => Ok(default),
            Some(value) if Integer::of(&value).is_none() => {
                Err(type_error("slice indices must be integers or have an __index__ method"))
            }
            Some(value) => {
                let index = index_of(&value)?;
                let index = if index < 0 { index + items.len() as i64 } else { index };
                Ok(index.clamp(0, items.len() as i64) as usize)
            }
        };
        let start = bound(start, 0)?;
        let stop = bound(stop, items.len())?;

        for (at, item) in items.iter().enumerate().take(stop).skip(start) {
            self.meter.step()?;
            if elements_equal(item, &wanted, self.meter)? {
                return Ok(Object::Int(at as i128));
            }
        }

        if name == "tuple" {
            return Err(value_error("tuple.index(x): x not in tuple"));
        }
        let wanted = super::object::repr::repr(&wanted, self.meter)?;
        Err(value_error(format!("{wanted} is not in list")))
    }

    /// The elements of `other` that are in `set`.
    fn common(&mut self, set: &Object<'a>, other: &Object<'a>) -> Eval<Object<'a>> {
        let mut common = Dict::default();
        for item in self.collect_unordered(other)? {
            if set_contains(set, &item, self.meter)? {
                common.add(item, self.meter)?;
            }
        }
        Ok(Object::Set(common.into()))
    }

    fn set_method(
        &mut self,
        set: &Object<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = method.name();
        given.no_names(format_args!("set.{name}"))?;

        // Methods that return a truth value return here.
        let operator = match method {
            Method::Union => Binary::BitOr,
            Method::Intersection => Binary::BitAnd,
            Method::Difference => Binary::Subtract,
            Method::SymmetricDifference => Binary::BitXor,
            _ => {
                let other = given.one(&format!("{}.{name}", set.type_name()))?;
                let set = self.set_of(set)?;
                let other = self.set_of(&other)?;
                return Ok(Object::Bool(match method {
                    Method::IsSubset => subset(&set, &other, self.meter)?,
                    Method::IsSuperset => subset(&other, &set, self.meter)?,
                    _ => self.combine(Binary::BitAnd, &set, &other)?.length() == Some(0),
                }));
            }
        };

        if method == Method::SymmetricDifference {
            let other = given.one("set.symmetric_difference")?;
            let other = self.set_of(&other)?;
            return self.combine(operator, set, &other);
        }

        // The others take any number of arguments.
        let mut result = set.clone();
        for other in &given.by_position {
            if method == Method::Intersection && !matches!(other, Object::Set(_)) {
                result = self.common(&result, other)?;
                continue;
            }
            let other = self.set_of(other)?;
            result = self.combine(operator, &result, &other)?;
        }
        Ok(result)
    }
}
