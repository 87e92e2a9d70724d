//! Methods of strings that return strings or truth values.
//!
//! **See also:** [`super::pieces`] for methods that return lists, positions and counts.

use super::super::arguments::{Given, argument_kind, machine_index};
use super::super::{Context, format};
use crate::query::eval::exception::{Eval, type_error};
use crate::query::eval::object::{Method, Object, Text, unicode};

impl<'a> Context<'a> {
    pub(super) fn text_method(
        &mut self,
        text: &Text<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        self.meter.charge(text.len() as u64 / 16)?;
        let name = method.name();
        match method {
            Method::Strip | Method::LStrip | Method::RStrip => self.strip(text, method, given),
            Method::StartsWith | Method::EndsWith => self.has_affix(text, method, given),
            Method::Split | Method::RSplit => self.split(text, method, given),
            Method::SplitLines => self.split_lines(text, given),
            Method::Join => self.join(text, &given.one("str.join")?),
            Method::Replace => self.replace(text, given),
            Method::Find | Method::RFind | Method::Index | Method::Count => {
                self.search(text, method, given)
            }
            Method::ZFill => self.zfill(text, &given.one("str.zfill")?),
            Method::RemovePrefix | Method::RemoveSuffix => {
                let argument = given.one(&format!("str.{name}"))?;
                let Object::Str(affix) = &argument else {
                    let kind = argument_kind(&argument);
                    return Err(
                        argument.type_error(format!("{name}() argument must be str, not {kind}"))
                    );
                };
                let cut = match method {
                    Method::RemovePrefix => text.strip_prefix(&**affix),
                    _ => text.strip_suffix(&**affix),
                };
                Ok(Object::Str(match cut {
                    Some(cut) => text.part(cut, self.meter)?,
                    None => text.clone(),
                }))
            }
            Method::Partition => self.partition(text, &given.one("str.partition")?),
            Method::Format => format::template::format(self, text, &given),
            _ => self.without_arguments(text, method, &given),
        }
    }

    /// Methods without arguments.
    fn without_arguments(
        &mut self,
        text: &Text<'a>,
        method: Method,
        given: &Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = method.name();
        given.no_names(format_args!("str.{name}"))?;

        let count = given.by_position.len();
        if count > 0 {
            return Err(type_error(format!("str.{name}() takes no arguments ({count} given)")));
        }

        let changes_case = matches!(method, Method::Lower | Method::CaseFold | Method::Upper);
        if changes_case && text.is_ascii() {
            self.meter.allocate(text.len() as u64)?;
            return Ok(Object::Str(ascii_case(text, method != Method::Upper)));
        }

        let meter = self.meter;
        let changed = match method {
            Method::IsDigit => return self.all_chars(text, unicode::is_digit),
            Method::IsAlpha => return self.all_chars(text, unicode::is_alpha),
            Method::IsAlnum => return self.all_chars(text, unicode::is_alnum),
            Method::IsSpace => return self.all_chars(text, unicode::is_space),
            Method::IsUpper => return self.has_case(text, unicode::is_upper, unicode::is_lower),
            Method::IsLower => return self.has_case(text, unicode::is_lower, unicode::is_upper),
            Method::Lower => unicode::lower(text, meter),
            Method::Upper => unicode::upper(text, meter),
            Method::Title => unicode::title(text, meter),
            Method::Capitalize => unicode::capitalize(text, meter),
            _ => unicode::casefold(text, meter),
        };
        changed.map(Object::str)
    }

    /// Whether the text has characters and `holds` returns true for all of them.
    fn all_chars(&self, text: &str, holds: fn(char) -> bool) -> Eval<Object<'a>> {
        for chunk in self.meter.chunks(text) {
            if !chunk?.1.chars().all(holds) {
                return Ok(Object::Bool(false));
            }
        }
        Ok(Object::Bool(!text.is_empty()))
    }

    /// Whether the text has a character of the right case and none of the wrong case.
    fn has_case(
        &self,
        text: &str,
        right: fn(char) -> bool,
        wrong: fn(char) -> bool,
    ) -> Eval<Object<'a>> {
        let mut found = false;
        for chunk in self.meter.chunks(text) {
            for c in chunk?.1.chars() {
                if wrong(c) || unicode::is_title(c) {
                    return Ok(Object::Bool(false));
                }
                found |= right(c);
            }
        }
        Ok(Object::Bool(found))
    }

    /// `startswith` and `endswith`.
    fn has_affix(&mut self, text: &Text<'a>, method: Method, given: Given<'a>) -> Eval<Object<'a>> {
        let name = method.name();
        given.no_names(format_args!("str.{name}"))?;
        super::pieces::check_argument_count(name, given.by_position.len())?;
        let [affix, start, stop] = given.up_to(name, 1)?;
        let affix = affix.unwrap_or(Object::None);
        let range = super::pieces::within(text, start, stop)?;

        let matches = |affix: &str| {
            let Some(range) = range.clone() else { return false };
            match method {
                Method::StartsWith => text[range].starts_with(affix),
                _ => text[range].ends_with(affix),
            }
        };

        match &affix {
            Object::Str(affix) => {
                self.meter.charge(affix.len() as u64 / 64)?;
                Ok(Object::Bool(matches(affix)))
            }
            Object::Tuple(affixes) => {
                for affix in affixes.iter() {
                    let Object::Str(affix) = affix else {
                        let kind = affix.type_name();
                        return Err(affix.type_error(format!(
                            "tuple for {name} must only contain str, not {kind}"
                        )));
                    };
                    self.meter.charge(1 + affix.len() as u64 / 64)?;
                    if matches(affix) {
                        return Ok(Object::Bool(true));
                    }
                }
                Ok(Object::Bool(false))
            }
            other => {
                let kind = other.type_name();
                Err(other.type_error(format!(
                    "{name} first arg must be str or a tuple of str, not {kind}"
                )))
            }
        }
    }

    fn zfill(&mut self, text: &Text<'a>, width: &Object<'a>) -> Eval<Object<'a>> {
        let width = machine_index(width)?;
        let len = text.chars_count() as i64;
        if width <= len {
            return Ok(Object::Str(text.clone()));
        }
        self.meter.allocate(width as u64)?;
        let zeros = "0".repeat((width - len) as usize);
        let signed = text.starts_with(['+', '-']);
        let (sign, digits) = text.split_at(usize::from(signed));
        Ok(Object::str(format!("{sign}{zeros}{digits}")))
    }
}

/// Converts ASCII text to lower or upper case. A text that has this case already is not copied.
fn ascii_case<'a>(text: &Text<'a>, lower: bool) -> Text<'a> {
    let changes =
        |byte: u8| if lower { byte.is_ascii_uppercase() } else { byte.is_ascii_lowercase() };
    if !text.bytes().any(changes) {
        return text.clone();
    }
    let changed = if lower { text.to_ascii_lowercase() } else { text.to_ascii_uppercase() };
    Text::Owned(changed.into())
}
