//! Translates patterns and replacements of Python's `re` for the regex crate. What the two would
//! read differently is refused.

use std::fmt::Write as _;

use super::exception::{Eval, refused};

/// The flags that are supported: their letters, names and values.
const FLAGS: [(char, &str, i128); 3] =
    [('i', "IGNORECASE", 2), ('m', "MULTILINE", 8), ('s', "DOTALL", 16)];

/// These letters are the same to Python if it ignores case. To the regex crate only two are.
const LETTERS_I: &str = "iIİı";

/// The most characters in the classes of a pattern that ignores case. Compiling looks up the other
/// case of each, and cannot be interrupted.
const MAX_FOLDED_CHARS: u64 = 2_500_000;

/// The value of a flag such as `re.I`.
pub(super) fn flag_named(name: &str) -> Option<i128> {
    let name = name.strip_prefix("re.")?;
    let is_it = |(letter, long, _): &&(char, &str, i128)| {
        name == *long || name.chars().eq([letter.to_ascii_uppercase()])
    };
    FLAGS.iter().find(is_it).map(|(.., value)| *value)
}

/// A pattern of Python, with its flags apart.
pub(super) struct Pattern<'p> {
    pub(super) body: &'p str,
    /// The letters of the flags.
    flags: String,
}

impl<'p> Pattern<'p> {
    /// Adds the flags at the beginning of `text`, such as `(?i)`, to `flags`.
    pub(super) fn new(text: &'p str, flags: i128) -> Eval<Pattern<'p>> {
        if FLAGS.iter().fold(flags, |rest, (.., value)| rest & !value) != 0 {
            return Err(refused("of the flags only re.I, re.M and re.S are supported"));
        }
        let are_flags =
            |letters: &str| !letters.is_empty() && letters.trim_matches(['i', 'm', 's']).is_empty();
        let inline = text.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
        let (inline, body) = inline.filter(|(it, _)| are_flags(it)).unwrap_or(("", text));
        let set = FLAGS.iter().filter(|(it, _, value)| flags & value != 0 || inline.contains(*it));
        Ok(Pattern { body, flags: set.map(|(letter, ..)| letter).collect() })
    }

    /// The pattern for the regex crate, between two anchors. Also returns whether it has a `$` for
    /// the end of the text. In Python that also matches before a newline at the end. The regex
    /// crate has nothing for that, so the caller refuses such texts.
    pub(super) fn translated(
        &self,
        [before, after]: [&str; 2],
        is_text_empty: bool,
    ) -> Eval<(String, bool)> {
        let ignores_case = self.flags.contains('i');
        let mut out = String::with_capacity(self.body.len() + 16);
        if !self.flags.is_empty() {
            let _ = write!(out, "(?{})", self.flags);
        }
        out.push_str(before);

        let (mut ends, mut folded) = (false, 0);
        let mut rest = self.body;
        while let Some(c) = rest.chars().next() {
            let part;
            (part, rest) = rest.split_at(part_length(rest));
            match c {
                '$' if !self.flags.contains('m') => {
                    ends = true;
                    out.push_str(r"\z");
                }
                // To the regex crate these are the bounds of a word.
                '\\' if part == r"\<" || part == r"\>" => out.push_str(&part[1..]),
                // In Python neither of the two matches in an empty text.
                '\\' if part == r"\B" && is_text_empty => out.push_str(r"\b"),
                '[' if ignores_case => {
                    folded += append_ignoring_case(part, &mut out);
                    if folded > MAX_FOLDED_CHARS {
                        return Err(refused("the classes of a pattern are too large for re.I"));
                    }
                }
                _ if ignores_case && LETTERS_I.contains(c) => {
                    let _ = write!(out, "[{LETTERS_I}]");
                }
                _ => out.push_str(part),
            }
        }
        Ok((out + after, ends))
    }

    /// Whether an empty match may be preferred to a longer one at the same place.
    pub(super) fn may_prefer_nothing(&self) -> bool {
        ["|", "*?", "+?", "??", "}?"].iter().any(|it| self.body.contains(it))
    }
}

/// The length of the character, escape, class or opening of a group at the start of `rest`.
fn part_length(rest: &str) -> usize {
    match rest.chars().next() {
        Some('\\') => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
        Some('[') => class_length(rest),
        Some('(') if rest.starts_with("(?P<") => rest.find('>').map_or(rest.len(), |at| at + 1),
        Some('(') if rest.starts_with("(?:") => 3,
        other => other.map_or(0, char::len_utf8),
    }
}

/// Whether a pattern repeats a group that can be empty. Python then matches the group once more
/// than the regex crate does. Refuses the repetitions that only the regex crate has.
pub(super) fn repeats_nothing(pattern: &str) -> Eval<bool> {
    let refuse = |what: &str| refused(format!("the pattern {pattern:?} is not supported: {what}"));
    // Whether these can be empty: an earlier alternative of the innermost group, this alternative
    // without its last part, and that part if it can be repeated.
    let (mut other, mut before, mut last) = (false, true, None);
    let (mut outer, mut found, mut rest) = (Vec::new(), false, pattern);
    while !rest.is_empty() {
        let part;
        (part, rest) = rest.split_at(part_length(rest));
        if ["*", "+", "?", "{"].contains(&part) {
            let mut is_optional = part != "+";
            if part == "{" {
                let counts;
                (counts, rest) = rest.split_once('}').unwrap_or_default();
                if counts.is_empty() || !counts.chars().all(|c| c.is_ascii_digit() || c == ',') {
                    return Err(refuse(
                        r"write a count as {1,2}, without spaces, and a brace as \{",
                    ));
                }
                is_optional =
                    counts.split(',').next().is_some_and(|it| it.trim_matches('0').is_empty());
            }
            let is_empty: bool = last.take().ok_or_else(|| refuse("nothing to repeat"))?;
            found |= is_empty && part != "?";
            before &= is_empty || is_optional;
            rest = rest.strip_prefix('?').unwrap_or(rest);
            continue;
        }

        before &= last.take().unwrap_or(true);
        match part {
            "^" | "$" | r"\A" | r"\b" | r"\B" => {}
            "|" => (other, before) = (other || before, true),
            ")" => {
                last = Some(other || before);
                (other, before) = outer.pop().ok_or_else(|| refuse("unopened group"))?;
            }
            _ if part.starts_with('(') => {
                outer.push((other, before));
                (other, before) = (false, true);
            }
            _ => last = Some(false),
        }
    }
    Ok(found)
}

/// The length of the class in brackets at the start of `rest`, in bytes.
fn class_length(rest: &str) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        // In the first place a bracket is a member of the class.
        if c == ']' && !escaped && at > 1 && &rest[..at] != "[^" {
            return at + 1;
        }
        escaped = !escaped && c == '\\';
    }
    rest.len()
}

/// Appends a class in brackets of a pattern that ignores case. Returns about how many characters
/// the regex crate looks up for it.
fn append_ignoring_case(class: &str, out: &mut String) -> u64 {
    let not = if class.starts_with("[^") { "^" } else { "" };
    let members = &class[1 + not.len()..];
    let (mut size, mut has_case, mut has_letter_i) = (0, false, false);

    let mut chars = members.strip_suffix(']').unwrap_or(members).chars();
    let next = |chars: &mut std::str::Chars<'_>| match chars.next()? {
        // An escaped letter is a control character, or a class that has both cases of its letters.
        '\\' => chars.next().map(|c| match c {
            'D' | 'S' | 'W' => ('\0', 1_100_000),
            'w' => ('\0', 20_000),
            _ => (if c.is_ascii_alphabetic() { '\0' } else { c }, 0),
        }),
        c => Some((c, 0)),
    };
    while let Some((first, more)) = next(&mut chars) {
        let mut last = first;
        if let Some(rest) = chars.as_str().strip_prefix('-').filter(|rest| !rest.is_empty()) {
            chars = rest.chars();
            last = next(&mut chars).map_or(first, |(last, _)| last);
        }
        size += more + 1 + u64::from(last).saturating_sub(first.into());
        has_case |= !last.is_ascii() || (first..=last).any(|c| c.is_ascii_alphabetic());
        has_letter_i |= LETTERS_I.chars().any(|letter| (first..=last).contains(&letter));
    }

    let escape = if members.starts_with('^') { r"\" } else { "" };
    let (times, _written) = match (has_case, has_letter_i) {
        (false, _) => (0, write!(out, "(?-i:{class})")),
        (true, false) => (1, out.write_str(class)),
        (true, true) => (2, write!(out, "[{not}[{escape}{members}{LETTERS_I}]")),
    };
    times * size
}

/// A part of the replacement in `re.sub`.
pub(super) enum Piece<'r> {
    Text(&'r str),
    Group(usize),
}

/// The parts of a replacement. `group` finds a group by its number or name.
pub(super) fn replacement<'r>(
    text: &'r str,
    group: &dyn Fn(&str) -> Option<usize>,
) -> Eval<Vec<Piece<'r>>> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        let digits = escape.bytes().take(3).take_while(u8::is_ascii_digit).count();
        let named = escape.strip_prefix("g<").and_then(|more| more.split_once('>'));
        let found = match (escape.chars().next(), named) {
            (_, Some((name, _))) => group(name).map(|at| (Piece::Group(at), name.len() + 3)),
            // A zero or three digits may be a character in octal.
            (Some('1'..='9'), _) if digits < 3 => {
                group(&escape[..digits]).map(|at| (Piece::Group(at), digits))
            }
            (Some(c), _) => match "abfnrtv\\".find(c) {
                Some(at) => Some((Piece::Text(&"\x07\x08\x0c\n\r\t\x0b\\"[at..=at]), 1)),
                None => (!c.is_ascii_alphanumeric()).then_some((Piece::Text("\\"), 0)),
            },
            (None, _) => None,
        };
        let Some((piece, len)) = found else {
            return Err(refused(format!(
                "the replacement {text:?}: \\{escape:.8} is neither a group nor a supported escape"
            )));
        };
        pieces.extend([Piece::Text(plain), piece]);
        rest = &escape[len..];
    }
    pieces.push(Piece::Text(rest));
    Ok(pieces)
}

/// Refuses patterns that Python and the regex crate read differently.
pub(super) fn check_supported(pattern: &str) -> Eval<()> {
    let refuse = |what: &str| Err(refused(format!("the pattern {pattern:?}: {what}")));
    let chars: Vec<char> = pattern.chars().collect();
    let mut at = 0;
    let mut in_class = false;

    while at < chars.len() {
        match (chars[at], chars.get(at + 1).copied()) {
            ('\\', Some(c)) => {
                let shared = "dDwWsSbBAnrtfv";
                if c.is_ascii_alphanumeric() && !shared.contains(c) {
                    return refuse(&format!("\\{c} is not supported"));
                }
                at += 1;
            }
            ('[', _) if in_class => return refuse("'[' inside of brackets must be escaped"),
            ('[', _) => in_class = true,
            (']', _) => in_class = false,
            ('&' | '~' | '-', Some(next)) if in_class && next == chars[at] => {
                return refuse("set operations are not supported");
            }
            ('(', Some('?')) if !in_class => {
                let rest: String = chars[at + 2..].iter().take(2).collect();
                let group = rest.starts_with(':') || rest.starts_with("P<");
                if !group {
                    return refuse(
                        "of groups with ? only (?: and (?P< are supported, and (?ims) at the start",
                    );
                }
            }
            ('*' | '+' | '?' | '}', Some('+')) if !in_class => {
                return refuse("possessive repetition is not supported");
            }
            _ => {}
        }
        at += 1;
    }
    Ok(())
}
