//! `strip`, `lstrip` and `rstrip`.
//!
//! The characters to remove are put into a set first. So the work grows with the length of the text
//! plus the number of these characters, and not with their product.
//!
//! **See also:** [`super::strings`] for `removeprefix` and `removesuffix`.

use std::collections::BTreeSet;

use super::super::Context;
use super::super::arguments::Given;
use crate::query::eval::exception::{Eval, type_error};
use crate::query::eval::meter::Meter;
use crate::query::eval::object::{Method, Object, Text, unicode};

/// The characters to remove.
enum Stripped {
    Blanks,
    These {
        /// One bit for each ASCII character.
        ascii: u128,
        others: BTreeSet<char>,
    },
}

impl Stripped {
    fn of(chars: &str, meter: &Meter) -> Eval<Stripped> {
        let mut ascii = 0;
        let mut others = BTreeSet::new();
        for chunk in meter.chunks(chars) {
            for c in chunk?.1.chars() {
                if c.is_ascii() {
                    ascii |= 1 << u32::from(c);
                } else if others.insert(c) {
                    meter.allocate(16)?;
                }
            }
        }
        Ok(Stripped::These { ascii, others })
    }

    fn has(&self, c: char) -> bool {
        match self {
            Stripped::Blanks => unicode::is_space(c),
            Stripped::These { ascii, .. } if c.is_ascii() => (ascii >> u32::from(c)) & 1 == 1,
            Stripped::These { others, .. } => others.contains(&c),
        }
    }

    /// The length in bytes of what is removed from one end of a text.
    fn len(&self, from_end: impl Iterator<Item = char>, meter: &Meter) -> Eval<usize> {
        let mut len = 0;
        for c in from_end.take_while(|c| self.has(*c)) {
            meter.step()?;
            len += c.len_utf8();
        }
        Ok(len)
    }
}

impl<'a> Context<'a> {
    pub(super) fn strip(
        &mut self,
        text: &Text<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = method.name();
        given.no_names(format_args!("str.{name}"))?;
        let [chars] = given.up_to(name, 0)?;
        let stripped = match chars {
            None | Some(Object::None) => Stripped::Blanks,
            Some(Object::Str(chars)) => Stripped::of(&chars, self.meter)?,
            Some(_) => return Err(type_error(format!("{name} arg must be None or str"))),
        };

        let mut kept = &**text;
        if method != Method::RStrip {
            kept = &kept[stripped.len(kept.chars(), self.meter)?..];
        }
        if method != Method::LStrip {
            kept = &kept[..kept.len() - stripped.len(kept.chars().rev(), self.meter)?];
        }
        Ok(Object::Str(text.part(kept, self.meter)?))
    }
}
