//! Python's module `re`. The time of one search grows linearly with the text.
//!
//! Only patterns that mean the same to Python and to the regex crate are accepted. Patterns that
//! are too large when compiled are refused. A search cannot be interrupted, so [`super::pattern`]
//! estimates its cost in the worst case, and a search that could take too long is refused.
//!
//! **Not supported:** look-around, backreferences, possessive repetition, the positions of groups.

use std::rc::Rc;

use regex::{Regex, RegexBuilder};

use super::Context;
use super::arguments::{Given, index_of};
use super::exception::{Eval, EvalError, raised, refused};
use super::meter::Meter;
use super::object::integer::Integer;
use super::object::{Builtin, Method, Object, RegexMatch, Text};
use super::pattern::Effort;
use super::regex_syntax::{Pattern, Piece, check_supported, repeats_nothing, replacement};

/// The largest compiled pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// The most groups of a pattern. The regex crate keeps the bounds of all groups for each place of
/// the pattern.
const MAX_GROUPS: u64 = 100;
/// The steps for each of several matches, besides those for its text.
const MATCH_STEPS: u64 = 16;

/// The bounds of each group of a match, in bytes. Group 0 is the match.
type Groups = Vec<Option<(usize, usize)>>;

thread_local! {
    /// The patterns that this thread compiled last. A query uses few patterns, and each of them on
    /// every document.
    static COMPILED: std::cell::RefCell<Vec<Rc<Compiled>>> =
        const { std::cell::RefCell::new(Vec::new()) };
}

/// A compiled pattern. It is shared and not cloned, since a clone would build its automaton again.
struct Compiled {
    /// As it was written.
    pattern: String,
    /// As the regex crate has read it.
    text: String,
    regex: Regex,
    effort: Effort,
    /// How many of the first groups are certainly those of Python.
    certain: usize,
}

/// How many compiled patterns are kept.
const MAX_KEPT_PATTERNS: usize = 16;

impl<'a> Context<'a> {
    pub(super) fn regular_expression(
        &mut self,
        builtin: Builtin,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        let name = builtin.name().trim_start_matches("re.");
        let [pattern, with, text, count, flags] = if builtin == Builtin::ReSub {
            given.named(name, ["pattern", "repl", "string", "count", "flags"], 3)?
        } else {
            let [pattern, text, flags] = given.named(name, ["pattern", "string", "flags"], 2)?;
            [pattern, None, text, None, flags]
        };
        let (pattern, text) = match (pattern, text) {
            (Some(Object::Str(pattern)), Some(Object::Str(text))) => (pattern, text),
            (Some(Object::Str(_)), Some(other)) => {
                let kind = other.type_name();
                return Err(
                    other.type_error(format!("expected string or bytes-like object, got '{kind}'"))
                );
            }
            (other, _) => {
                let message = "first argument must be string or compiled pattern";
                return Err(other.unwrap_or(Object::None).type_error(message));
            }
        };

        self.meter.charge(pattern.len() as u64 / 4)?;

        let flags = flags.as_ref().map_or(Ok(0), index_of)?;
        let pattern = Pattern::new(&pattern, flags.into())?;
        let anchors = match builtin {
            Builtin::ReMatch => [r"\A(?:", ")"],
            Builtin::ReFullMatch => [r"\A(?:", r")\z"],
            _ => ["", ""],
        };
        let (whole, ends) = pattern.translated(anchors, text.is_empty())?;
        if ends && text.ends_with('\n') {
            let message = "'$' is not supported in a text that ends with a newline; strip() it";
            return Err(refused(message));
        }

        let compiled = self.compiled(&pattern, whole)?;
        let meter = self.meter;
        let all = |most| {
            search_all((&pattern, &compiled), &text, most, meter)
                .map_err(|it| with_advice(it, name, meter))
        };
        if let Some(with) = with {
            let count = count.as_ref().map_or(Ok(0), index_of)?;
            let most = if count == 0 { usize::MAX } else { usize::try_from(count).unwrap_or(0) };
            let matches = all(most)?;
            return self.replaced(&compiled, &text, &matches, &with).map(Object::str);
        }
        if builtin == Builtin::ReFindAll {
            let matches = all(usize::MAX)?;
            return listed(&matches, &text, meter);
        }
        let groups = search(&compiled, &text, 0, meter)?;
        groups.map_or(Ok(Object::None), |groups| found(&compiled, &text, &groups, meter))
    }

    /// The result of `re.sub`. `with` is a text, or a function of a match.
    fn replaced(
        &mut self,
        compiled: &Compiled,
        text: &str,
        matches: &[Groups],
        with: &Object<'a>,
    ) -> Eval<String> {
        let meter = self.meter;
        let group = |name: &str| {
            let named = || compiled.regex.capture_names().position(|other| other == Some(name));
            name.parse().ok().filter(|at| *at < compiled.regex.captures_len()).or_else(named)
        };
        let pieces = match with {
            Object::Str(with) => {
                meter.allocate(32 * with.len() as u64)?;
                Some(replacement(with, &group)?)
            }
            Object::Function(_) | Object::Builtin(_) | Object::Type(_) | Object::Method(_) => None,
            other => {
                let kind = other.type_name();
                return Err(
                    other.type_error(format!("re.sub() needs a text or a function, not {kind}"))
                );
            }
        };

        let (mut out, mut copied) = (String::new(), 0);
        let mut append = |part: &str| {
            meter.step()?;
            meter.allocate(2 * part.len() as u64).map(|()| out.push_str(part))
        };
        for groups in matches {
            let (start, end) = groups[0].unwrap_or_default();
            append(&text[copied..start])?;
            copied = end;
            for piece in pieces.iter().flatten() {
                append(match piece {
                    Piece::Text(plain) => plain,
                    Piece::Group(at) => groups[*at].map_or("", |(start, end)| &text[start..end]),
                })?;
            }
            if pieces.is_none() {
                match self.call(with, vec![found(compiled, text, groups, meter)?])? {
                    Object::Str(part) => append(&part)?,
                    Object::None => {}
                    other => {
                        let kind = other.type_name();
                        return Err(
                            other.type_error(format!("expected str instance, {kind} found"))
                        );
                    }
                }
            }
        }
        append(&text[copied..])?;
        Ok(out)
    }

    /// Returns the compiled form of `whole`, which is `pattern` with its anchors.
    fn compiled(&mut self, pattern: &Pattern<'_>, whole: String) -> Eval<Rc<Compiled>> {
        let known = COMPILED.with_borrow(|compiled| {
            compiled.iter().find(|compiled| compiled.text == whole).cloned()
        });
        if let Some(compiled) = known {
            return Ok(compiled);
        }

        self.meter.charge(100 * whole.len() as u64)?;
        check_supported(pattern.body)?;
        let certain = if repeats_nothing(pattern.body)? {
            usize::from(!pattern.may_prefer_nothing())
        } else {
            usize::MAX
        };
        let pattern = pattern.body;
        let effort = Effort::of(pattern);
        if effort.groups > MAX_GROUPS {
            let message = format!("a pattern with more than {MAX_GROUPS} groups is not supported");
            return Err(refused(message));
        }
        self.meter.charge(effort.steps_to_compile())?;

        let regex = RegexBuilder::new(&whole).size_limit(MAX_PATTERN_BYTES).build();
        let regex = regex.map_err(|error| {
            let reason = error.to_string();
            let last = reason.lines().last().unwrap_or("").trim_start_matches("error: ");
            refused(format!("the pattern {pattern:?} is not supported: {last}"))
        })?;

        let compiled =
            Rc::new(Compiled { pattern: pattern.to_owned(), text: whole, regex, effort, certain });
        if compiled.effort.needs_little_memory() {
            COMPILED.with_borrow_mut(|all| {
                if all.len() == MAX_KEPT_PATTERNS {
                    all.remove(0);
                }
                all.push(Rc::clone(&compiled));
            });
        }
        Ok(compiled)
    }

    /// Calls `group` or `groups` of a match.
    pub(super) fn match_method(
        &self,
        (receiver, found): (&Object<'a>, &RegexMatch),
        method: Method,
        given: Given<'a>,
    ) -> Eval<Object<'a>> {
        self.meter.allocate(32 * (found.groups.len() + given.by_position.len()) as u64)?;
        if method == Method::Groups {
            let [default] = given.named("groups", ["default"], 0)?;
            let group =
                |at: usize| match (self.group(receiver, &Object::Int(at as i128))?, &default) {
                    (Object::None, Some(default)) => Ok(default.clone()),
                    (group, _) => Ok(group),
                };
            return (1..found.groups.len()).map(group).collect::<Eval<_>>().map(Object::tuple);
        }
        given.no_names("group")?;
        match &given.by_position[..] {
            [] => self.group(receiver, &Object::Int(0)),
            [only] => self.group(receiver, only),
            all => all
                .iter()
                .map(|it| self.group(receiver, it))
                .collect::<Eval<_>>()
                .map(Object::tuple),
        }
    }

    /// `match[group]`, by number or by name.
    pub(super) fn group(&self, found: &Object<'a>, group: &Object<'a>) -> Eval<Object<'a>> {
        let Object::Match(found) = found else { return Ok(Object::None) };
        let index = match group {
            Object::Str(name) => {
                found.names.iter().position(|other| other.as_deref() == Some(&**name))
            }
            _ => Integer::of(group).and_then(|value| usize::try_from(value.clamped()).ok()),
        };
        let Some(group) = index.and_then(|index| found.groups.get(index)) else {
            return Err(raised("IndexError", "no such group"));
        };
        if index >= Some(found.certain) {
            return Err(uncertain());
        }
        let Some((start, end)) = *group else { return Ok(Object::None) };
        self.meter.allocate((end - start) as u64)?;
        Ok(Object::Str(Text::Owned(found.text[start..end].into())))
    }
}

/// The error for reading what a pattern has matched, if it [`repeats_nothing`].
fn uncertain() -> EvalError {
    refused(
        "the groups of a pattern that repeats an empty match are not supported; write (a+)* for \
         (a*)*",
    )
}

/// Says what to do if `function` has used up the steps of a document.
fn with_advice(error: EvalError, function: &str, meter: &Meter) -> EvalError {
    match error {
        EvalError::Limit(limit) if meter.is_document_spent() => EvalError::Limit(format!(
            "{limit}: re.{function}() searches the rest of the text for each match; use \
                 replace(), split() or count() of strings, or cut the text"
        )),
        other => other,
    }
}

/// The match whose groups have these bounds in `text`.
fn found<'a>(compiled: &Compiled, text: &str, groups: &Groups, meter: &Meter) -> Eval<Object<'a>> {
    let (start, end) = groups[0].unwrap_or_default();
    meter.allocate((end - start + 64 * groups.len()) as u64)?;
    let groups = groups.iter().map(|it| it.map(|(a, b)| (a - start, b - start))).collect();
    let certain = compiled.certain;
    let names = compiled.regex.capture_names().map(|name| name.map(str::to_owned)).collect();
    Ok(Object::Match(Rc::new(RegexMatch { text: text[start..end].into(), groups, names, certain })))
}

/// The first match from the byte `from` on.
fn search(compiled: &Compiled, text: &str, from: usize, meter: &Meter) -> Eval<Option<Groups>> {
    // Even for a match at its beginning, a search may read the whole text.
    let Some(steps) = compiled.effort.steps(text.len() - from) else {
        return Err(refused(format!(
            "matching {:?} in a text of {} bytes might take too long; cut the text or simplify the \
             pattern",
            compiled.pattern,
            text.len()
        )));
    };
    meter.charge(steps)?;
    let captures = compiled.regex.captures_at(text, from);
    Ok(captures.map(|it| it.iter().map(|group| group.map(|g| (g.start(), g.end()))).collect()))
}

/// The first `most` matches that do not overlap.
fn search_all(
    (pattern, compiled): (&Pattern<'_>, &Compiled),
    text: &str,
    most: usize,
    meter: &Meter,
) -> Eval<Vec<Groups>> {
    if compiled.certain < compiled.regex.captures_len() {
        return Err(uncertain());
    }
    let may_prefer_nothing = pattern.may_prefer_nothing();
    let (mut all, mut from) = (Vec::new(), 0);
    while all.len() < most
        && let Some(groups) = search(compiled, text, from, meter)?
    {
        meter.charge(MATCH_STEPS)?;
        meter.allocate(64 * groups.len() as u64)?;
        let (start, end) = groups[0].unwrap_or_default();
        all.push(groups);
        from = end;
        if start == end {
            let Some(next) = text[end..].chars().next() else { break };
            // Python would now look for a longer match at the same place.
            if may_prefer_nothing && all.len() < most {
                return Err(refused(format!(
                    "the pattern {:?}: empty matches with '|' or lazy repetition are not supported",
                    compiled.pattern
                )));
            }
            from += next.len_utf8();
        }
    }
    Ok(all)
}

/// The result of `re.findall`: for each match its text, its only group, or a tuple of its groups.
fn listed<'a>(matches: &[Groups], text: &Text<'a>, meter: &Meter) -> Eval<Object<'a>> {
    let part = |group: &Option<(usize, usize)>| {
        let (start, end) = group.unwrap_or_default();
        text.part(&text[start..end], meter).map(Object::Str)
    };
    let item = |groups: &Groups| match &groups[..] {
        [only] | [_, only] => part(only),
        all => all[1..].iter().map(part).collect::<Eval<_>>().map(Object::tuple),
    };
    matches.iter().map(item).collect::<Eval<_>>().map(Object::list)
}
