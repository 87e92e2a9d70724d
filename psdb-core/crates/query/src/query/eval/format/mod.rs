//! Formatting: f-strings, `str.format` and rounding.
//!
//! - here: f-strings, and formatting a value by its type. `spec`: reading a format.
//! - `numeric`: numbers. `template`: `str.format`. `rounding`: `round()`.
//!
//! **Not supported:** `%` on strings.

mod numeric;
pub(super) mod rounding;
mod spec;
pub(super) mod template;

use super::code::Part;
use super::datetime::strftime;
use super::datetime::time::Time;
use super::exception::{Eval, refused, value_error};
use super::object::integer::{Integer, work};
use super::object::{Object, repr};
use super::{Context, Env};
use spec::Spec;

impl<'a> Context<'a> {
    pub(super) fn fstring(&mut self, parts: &'a [Part], env: &Env<'a>) -> Eval<Object<'a>> {
        Ok(Object::str(self.formatted_parts(parts, env)?))
    }

    fn formatted_parts(&mut self, parts: &'a [Part], env: &Env<'a>) -> Eval<String> {
        let mut out = String::new();
        for part in parts {
            match part {
                Part::Text(text) => {
                    self.meter.allocate(text.len() as u64)?;
                    out.push_str(text);
                }
                Part::Field { value, conversion, spec } => {
                    let value = self.eval(value, env)?;
                    let value = self.converted(&value, *conversion)?;
                    let spec = self.formatted_parts(spec, env)?;
                    out.push_str(&self.format(&value, &spec)?);
                }
            }
        }
        Ok(out)
    }

    /// Applies the conversion `!s`, `!r` or `!a`, if there is one.
    fn converted(&mut self, value: &Object<'a>, conversion: Option<char>) -> Eval<Object<'a>> {
        Ok(match conversion {
            Some('s') => Object::Str(repr::str(value, self.meter)?),
            Some('r') => Object::str(repr::repr(value, self.meter)?),
            Some('a') => Object::str(repr::ascii(value, self.meter)?),
            _ => value.clone(),
        })
    }

    /// `format(value, spec)`.
    pub(super) fn format(&mut self, value: &Object<'a>, spec: &str) -> Eval<String> {
        if spec.is_empty() {
            let text = repr::str(value, self.meter)?;
            self.meter.allocate(text.len() as u64)?;
            return Ok(text.to_string());
        }

        // A format may be the result of an expression, so it may be long.
        self.meter.allocate(4 * spec.len() as u64)?;
        self.meter.charge(spec.len() as u64 / 4)?;

        let name = value.type_name();
        match value {
            Object::Str(text) => {
                let spec = Spec::read(spec, "str")?;
                self.make_room(&spec, text.len())?;
                text_formatted(text, &spec)
            }
            Object::Float(number) => {
                let spec = Spec::read(spec, "float")?;
                self.make_room(&spec, 400)?;
                numeric::float(*number, &spec, "float")
            }
            Object::Time(_) if self.meter.has_earlier_times() => {
                Err(refused("formats of times are not supported"))
            }
            _ => match (Integer::of(value), value.time()) {
                (_, Some(Time::DateTime(time) | Time::Date(time))) => {
                    strftime::write(time, spec, self.meter)
                }
                (Some(integer), _) => {
                    let spec = Spec::read(spec, "int")?;
                    self.make_room(&spec, 2_000)?;
                    self.meter.charge(work(integer.bits(), integer.bits()))?;
                    numeric::integer(&integer, &spec, name)
                }
                _ => Err(value
                    .type_error(format!("unsupported format string passed to {name}.__format__"))),
            },
        }
    }
}

impl Context<'_> {
    /// Charges for formatting a text of `len` bytes.
    fn make_room(&self, spec: &Spec, len: usize) -> Eval<()> {
        let fill = spec.fill.map_or(1, char::len_utf8) as u64;
        let width = spec.width as u64;
        let precision = spec.precision.unwrap_or(0) as u64;

        // Groups are built digit by digit.
        if spec.grouping.is_some() {
            self.meter.charge(width.saturating_mul(2))?;
        }

        // The fill is built first, and then copied to the result.
        let filled = width.saturating_mul(2 * fill);
        self.meter.allocate(filled.saturating_add(len as u64))?;
        self.meter.sweep(usize::try_from(filled).unwrap_or(usize::MAX))?;
        self.meter.charge(precision.min(10_000))
    }
}

/// Formats a string.
fn text_formatted(text: &str, spec: &Spec) -> Eval<String> {
    if let Some(kind) = spec.kind.filter(|kind| *kind != 's') {
        return Err(spec::unknown_code(kind, "str"));
    }
    if let Some(sign) = spec.sign {
        let what = if sign == ' ' { "Space" } else { "Sign" };
        return Err(value_error(format!("{what} not allowed in string format specifier")));
    }
    if spec.coerce_zero {
        let message = "Negative zero coercion (z) not allowed in string format specifier";
        return Err(value_error(message));
    }
    if spec.alternate {
        return Err(value_error("Alternate form (#) not allowed in string format specifier"));
    }
    if spec.align == Some('=') {
        return Err(value_error("'=' alignment not allowed in string format specifier"));
    }

    let end = spec.precision.and_then(|precision| text.char_indices().nth(precision));
    Ok(spec.padded("", &text[..end.map_or(text.len(), |(at, _)| at)], '<'))
}
