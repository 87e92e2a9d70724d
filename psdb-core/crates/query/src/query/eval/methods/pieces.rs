//! Methods of strings that split, search, replace and join.

use std::ops::Range;

use super::super::Context;
use super::super::arguments::{Given, argument_kind, c_int, index_of, machine_index};
use crate::query::eval::exception::{Eval, type_error, value_error};
use crate::query::eval::meter::Meter;
use crate::query::eval::object::integer::Integer;
use crate::query::eval::object::{Method, Object, Text, unicode};

/// Converts two positions in characters, which may be negative as in a slice, to a range of bytes.
///
/// Returns `None` if the start is after the stop or beyond the end of the text. In such a range
/// even the empty string is not found.
pub(super) fn within(
    text: &Text<'_>,
    start: Option<Object<'_>>,
    stop: Option<Object<'_>>,
) -> Eval<Option<Range<usize>>> {
    if start.is_none() && stop.is_none() {
        return Ok(Some(0..text.len()));
    }
    let len = text.chars_count() as i64;
    let place = |bound: Option<Object<'_>>, default: i64| match bound {
        None | Some(Object::None) => Ok(default),
        Some(value) if Integer::of(&value).is_none() => {
            Err(type_error("slice indices must be integers or None or have an __index__ method"))
        }
        Some(value) => {
            let index = index_of(&value)?;
            Ok(if index < 0 { (index + len).max(0) } else { index })
        }
    };

    let start = place(start, 0)?;
    let stop = place(stop, len)?.min(len);
    if start > stop {
        return Ok(None);
    }
    Ok(Some(text.byte_of(start as usize)..text.byte_of(stop as usize)))
}

/// Checks the number of arguments of a method such as `find(part, start, stop)`.
pub(super) fn check_argument_count(name: &str, count: usize) -> Eval<()> {
    let (how, most) = match count {
        1..=3 => return Ok(()),
        0 => ("at least", "1 argument"),
        _ => ("at most", "3 arguments"),
    };
    Err(type_error(format!("{name}() takes {how} {most} ({count} given)")))
}

/// Collects parts of a string, and charges the meter for each part.
struct Pieces<'m, 'a> {
    text: &'m Text<'a>,
    meter: &'m Meter,
    found: Vec<Object<'a>>,
}

impl Pieces<'_, '_> {
    fn push(&mut self, piece: &str) -> Eval<()> {
        self.meter.allocate(48)?;
        self.meter.step()?;
        self.found.push(Object::Str(self.text.part(piece, self.meter)?));
        Ok(())
    }

    fn add<'t>(&mut self, mut pieces: impl Iterator<Item = &'t str>) -> Eval<()> {
        pieces.try_for_each(|piece| self.push(piece))
    }
}

impl<'a> Context<'a> {
    /// `split` and `rsplit`.
    pub(super) fn split(
        &mut self,
        text: &Text<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let [separator, limit] = given.named(method.name(), ["sep", "maxsplit"], 0)?;
        let limit = match limit {
            None => usize::MAX,
            Some(limit) => usize::try_from(machine_index(&limit)?).unwrap_or(usize::MAX),
        };
        self.meter.sweep(text.len())?;

        let from_left = method == Method::Split;
        let mut pieces = Pieces { text, meter: self.meter, found: Vec::new() };

        match separator {
            None | Some(Object::None) if from_left => split_blanks(&mut pieces, limit)?,
            None | Some(Object::None) => rsplit_blanks(&mut pieces, limit)?,
            Some(Object::Str(separator)) => {
                if separator.is_empty() {
                    return Err(value_error("empty separator"));
                }
                self.meter.sweep(separator.len())?;
                let most = limit.saturating_add(1);
                if from_left {
                    pieces.add(text.splitn(most, &*separator))?;
                } else {
                    pieces.add(text.rsplitn(most, &*separator))?;
                    pieces.found.reverse();
                }
            }
            Some(other) => {
                let kind = other.type_name();
                return Err(type_error(format!("must be str or None, not {kind}")));
            }
        }
        Ok(Object::list(pieces.found))
    }

    pub(super) fn split_lines(&mut self, text: &Text<'a>, given: Given<'a>) -> Eval<Object<'a>> {
        let [keep] = given.named("splitlines", ["keepends"], 0)?;
        let keep = match keep {
            None => false,
            Some(keep) => c_int(&keep)? != 0,
        };
        let ends = |c: char| {
            matches!(
                c,
                '\n' | '\r' | '\x0b' | '\x0c' | '\x1c'
                    ..='\x1e' | '\u{85}' | '\u{2028}' | '\u{2029}'
            )
        };

        self.meter.sweep(text.len())?;
        let mut lines = Pieces { text, meter: self.meter, found: Vec::new() };
        let mut start = 0;
        while start < text.len() {
            let rest = &text[start..];
            let len = rest.find(ends).unwrap_or(rest.len());

            // A line ending of two bytes, of one character, or the end of the text.
            let end = match rest[len..].chars().next() {
                Some('\r') if rest[len..].starts_with("\r\n") => len + 2,
                Some(c) => len + c.len_utf8(),
                None => len,
            };
            lines.push(&rest[..if keep { end } else { len }])?;
            start += end;
        }
        Ok(Object::list(lines.found))
    }

    pub(super) fn join(&mut self, separator: &str, source: &Object<'a>) -> Eval<Object<'a>> {
        if self.is_not_iterable(source) {
            return Err(source.type_error("can only join an iterable"));
        }
        let items = self.collect(source)?;
        let mut joined = String::new();
        for (at, item) in items.iter().enumerate() {
            let Object::Str(text) = item else {
                let kind = item.type_name();
                return Err(item.type_error(format!(
                    "sequence item {at}: expected str instance, {kind} found"
                )));
            };
            self.meter.allocate((text.len() + separator.len()) as u64)?;
            if at > 0 {
                joined.push_str(separator);
            }
            joined.push_str(text);
        }
        Ok(Object::str(joined))
    }

    pub(super) fn replace(&mut self, text: &Text<'a>, given: Given<'a>) -> Eval<Object<'a>> {
        given.no_names("str.replace")?;
        let [from, to, limit] = given.up_to("replace", 2)?;

        let string = |argument: Option<Object<'a>>, at: usize| match argument {
            Some(Object::Str(text)) => Ok(text),
            other => {
                let other = other.unwrap_or(Object::None);
                let kind = argument_kind(&other);
                Err(other.type_error(format!("replace() argument {at} must be str, not {kind}")))
            }
        };
        let from = string(from, 1)?;
        let to = string(to, 2)?;
        let limit = match limit {
            None => usize::MAX,
            Some(limit) => usize::try_from(machine_index(&limit)?).unwrap_or(usize::MAX),
        };

        self.meter.sweep(text.len() + from.len())?;
        let mut replaced = String::new();
        let mut done = 0; // the bytes of `text` that are copied or replaced so far
        for (at, part) in text.match_indices(&*from).take(limit) {
            self.meter.allocate((at - done + to.len()) as u64)?;
            self.meter.step()?;
            replaced.push_str(&text[done..at]);
            replaced.push_str(&to);
            done = at + part.len();
        }

        self.meter.allocate((text.len() - done) as u64)?;
        replaced.push_str(&text[done..]);
        Ok(Object::str(replaced))
    }

    pub(super) fn partition(
        &mut self,
        text: &Text<'a>,
        separator: &Object<'a>,
    ) -> Eval<Object<'a>> {
        let Object::Str(separator) = separator else {
            let kind = separator.type_name();
            return Err(separator.type_error(format!("must be str, not {kind}")));
        };
        if separator.is_empty() {
            return Err(value_error("empty separator"));
        }
        self.meter.allocate(160)?;
        self.meter.sweep(text.len() + separator.len())?;
        let part = |part| text.part(part, self.meter);
        let empty = || Text::Borrowed("");
        let parts = match text.split_once(&**separator) {
            Some((before, after)) => [part(before)?, separator.clone(), part(after)?],
            None => [text.clone(), empty(), empty()],
        };
        Ok(Object::tuple(parts.into_iter().map(Object::Str).collect()))
    }

    /// `find`, `rfind`, `index` and `count`.
    pub(super) fn search(
        &mut self,
        text: &Text<'a>,
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = method.name();
        given.no_names(format_args!("str.{name}"))?;
        check_argument_count(name, given.by_position.len())?;
        let [part, start, stop] = given.up_to(name, 1)?;
        let range = within(text, start, stop)?;

        let part = match part {
            Some(Object::Str(part)) => part,
            other => {
                let other = other.unwrap_or(Object::None);
                return Err(other.type_error(format!("must be str, not {}", other.type_name())));
            }
        };

        self.meter.sweep(text.len() + part.len())?;
        let first = range.as_ref().map_or(0, |range| range.start);
        let inside = range.map(|range| &text[range]);

        if method == Method::Count {
            let mut count = 0;
            if part.is_empty() {
                count = inside.map_or(0, |inside| inside.chars().count() + 1);
            } else {
                for _ in inside.into_iter().flat_map(|inside| inside.matches(&*part)) {
                    self.meter.step()?;
                    count += 1;
                }
            }
            return Ok(Object::Int(count as i128));
        }

        // The result is a position in characters.
        let found = inside.and_then(|inside| match method {
            Method::RFind => inside.rfind(&*part),
            _ => inside.find(&*part),
        });

        match found {
            Some(at) => Ok(Object::Int(text[..first + at].chars().count() as i128)),
            None if method == Method::Index => Err(value_error("substring not found")),
            None => Ok(Object::Int(-1)),
        }
    }
}

fn split_blanks(pieces: &mut Pieces<'_, '_>, limit: usize) -> Eval<()> {
    let mut rest = pieces.text.trim_start_matches(unicode::is_space);
    while !rest.is_empty() {
        if pieces.found.len() == limit {
            return pieces.push(rest);
        }
        let end = rest.find(unicode::is_space).unwrap_or(rest.len());
        pieces.push(&rest[..end])?;
        rest = rest[end..].trim_start_matches(unicode::is_space);
    }
    Ok(())
}

fn rsplit_blanks(pieces: &mut Pieces<'_, '_>, limit: usize) -> Eval<()> {
    let mut rest = pieces.text.trim_end_matches(unicode::is_space);
    while !rest.is_empty() {
        if pieces.found.len() == limit {
            pieces.push(rest)?;
            break;
        }
        let blank = rest.char_indices().rev().find(|(_, c)| unicode::is_space(*c));
        let start = blank.map_or(0, |(at, c)| at + c.len_utf8());
        pieces.push(&rest[start..])?;
        rest = rest[..start].trim_end_matches(unicode::is_space);
    }
    pieces.found.reverse();
    Ok(())
}
