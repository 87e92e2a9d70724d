//! Estimates how long a regular expression may take for each byte of a text.
//!
//! The regex crate builds an automaton while it searches. With the automaton a byte takes one or
//! two nanoseconds. In three cases the crate uses a slower method, which follows all places of the
//! pattern where a match is possible: if the automaton grows too large, to find the bounds of
//! groups, and if `\b` meets text beyond ASCII. A call cannot be interrupted, and it is not known
//! in advance which method it will use. So the estimate is for the worst case. It depends on:
//!
//! ```text
//! places    characters and classes, each counted as often as it is repeated
//! choices   classes, repetitions and alternatives in groups; the automaton stays small with few
//! groups    the slower method records their bounds at each place
//! ```
//! The numbers were measured with patterns that are slow on purpose.
//!
//! Any text has an estimate. Whether it is a valid pattern is checked later, by the regex crate.

use crate::query::limits::MATCHING;

/// Beyond this number, each further choice may double the size of the automaton.
const FEW_CHOICES: u64 = 8;
/// Beyond this number of places, the states of the automaton are large.
const FEW_PLACES: u64 = 64;
/// The estimated time that is charged as one step, in nanoseconds. The estimate is for the slowest
/// possible match.
const NANOS_PER_STEP: u64 = 128;

/// The size of a pattern or of a part of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    places: u64,
    choices: u64,
    /// Classes such as `\w`, which need much memory when compiled.
    tables: u64,
}

/// What determines the cost of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Effort {
    size: Size,
    pub(super) groups: u64,
    /// Whether the pattern contains `\b` or `\B`.
    bounded: bool,
}

impl Size {
    fn add(&mut self, other: Size) {
        self.places = self.places.saturating_add(other.places);
        self.choices = self.choices.saturating_add(other.choices);
        self.tables = self.tables.saturating_add(other.tables);
    }

    fn times(self, count: u64) -> Size {
        Size {
            places: self.places.saturating_mul(count),
            choices: self.choices.saturating_mul(count),
            tables: self.tables.saturating_mul(count),
        }
    }
}

impl Effort {
    /// The effort of `pattern`. A text that is not a valid pattern also has one, of any size.
    pub(super) fn of(pattern: &str) -> Effort {
        let mut effort = Effort { size: Size::default(), groups: 0, bounded: false };
        // The sizes of all open groups so far. The last one is the innermost.
        let mut open = vec![Size::default()];
        let mut last = Size::default();
        let mut rest = pattern;
        while let Some(c) = rest.chars().next() {
            let (part, len) = match c {
                '\\' => {
                    let escaped = rest[1..].chars().next().unwrap_or('\\');
                    effort.bounded |= matches!(escaped, 'b' | 'B');
                    (escape(escaped), 1 + escaped.len_utf8())
                }
                '[' => class(rest),
                '(' => {
                    let len = group_start(rest);
                    effort.groups += u64::from(len != 3);
                    open.push(Size::default());
                    rest = &rest[len..];
                    continue;
                }
                ')' => (if open.len() > 1 { open.pop().unwrap_or_default() } else { last }, 1),
                '*' | '+' | '?' => (Size { choices: 1, ..Size::default() }, 1),
                '|' => (Size { choices: u64::from(open.len() > 1), ..Size::default() }, 1),
                '{' => repetition(rest, last),
                '.' => (Size { places: 1, choices: 1, tables: 0 }, 1),
                _ => (Size { places: 1, ..Size::default() }, c.len_utf8()),
            };

            if let Some(group) = open.last_mut() {
                group.add(part);
            }

            match c {
                '*' | '+' | '?' => {}
                // In `a{2}{3}`, all of `a{2}` is repeated.
                '{' => last.add(part),
                _ => last = part,
            }
            // `len` is too large if a backslash ends the pattern.
            rest = rest.get(len..).unwrap_or_default();
        }
        for group in open {
            effort.size.add(group);
        }
        effort
    }

    /// The longest time that a byte of the text may take, in nanoseconds.
    fn for_a_byte(&self) -> u64 {
        let Size { places, choices, .. } = self.size;
        let follows = places.saturating_mul(14 + self.groups / 4);
        match choices <= FEW_CHOICES && places <= FEW_PLACES {
            true if self.groups == 0 && !self.bounded => 25,
            true => 25 + follows,
            false => follows.saturating_add(400),
        }
    }

    /// The steps to charge for a search in `bytes` bytes of text. Returns `None` if it could take
    /// longer than [`MATCHING`].
    pub(super) fn steps(&self, bytes: usize) -> Option<u64> {
        let time = (bytes as u64).saturating_mul(self.for_a_byte());
        (u128::from(time) <= MATCHING.as_nanos()).then_some(time / NANOS_PER_STEP)
    }

    /// Whether the regex crate keeps little memory for the next search with the same pattern. It
    /// keeps the bounds of all groups for each place of the pattern.
    pub(super) fn needs_little_memory(&self) -> bool {
        self.size.places.saturating_mul(self.groups + 1) <= 1 << 16
    }

    /// The steps to charge for compiling the pattern.
    pub(super) fn steps_to_compile(&self) -> u64 {
        let Size { places, tables, .. } = self.size;
        let steps = places.saturating_mul(100).saturating_add(tables.saturating_mul(10_000));
        // Compiling stops when the result is too large, so its cost has an upper limit.
        steps.clamp(10_000, 1_000_000)
    }
}

fn escape(c: char) -> Size {
    let is_table = u64::from(matches!(c, 'd' | 'D' | 'w' | 'W' | 's' | 'S'));
    Size { places: 1, choices: is_table, tables: is_table }
}

/// The size of the class in brackets at the start of `rest`, and its length in bytes.
fn class(rest: &str) -> (Size, usize) {
    let mut size = Size { places: 1, choices: 1, tables: 0 };
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            _ if escaped => {
                size.tables += escape(c).tables;
                escaped = false;
            }
            '\\' => escaped = true,
            // In the first place it is a member of the class.
            ']' if at > 1 && &rest[..at] != "[^" => return (size, at + 1),
            _ => {}
        }
    }
    (size, rest.len())
}

/// The length of the opening of a group, which is `(`, `(?:` or `(?P<name>`.
fn group_start(rest: &str) -> usize {
    match rest.strip_prefix("(?") {
        Some(more) if more.starts_with(':') => 3,
        Some(more) => more.find('>').map_or(rest.len(), |at| 2 + at + 1),
        None => 1,
    }
}

/// What a repetition (`{2}`, `{2,}` or `{2,5}`) adds to the size of the repeated part, which has
/// been counted once, and the length of the repetition.
fn repetition(rest: &str, repeated: Size) -> (Size, usize) {
    let Some(end) = rest.find('}') else { return (Size::default(), rest.len()) };
    let counts = rest[1..end].split(',').map(|count| count.trim().parse::<u64>());
    let most = counts.map(|count| count.unwrap_or(0)).max().unwrap_or(0);
    let mut more = repeated.times(most.saturating_sub(1));
    more.choices = more.choices.saturating_add(1);
    (more, end + 1)
}

#[cfg(test)]
mod tests {
    //! Proves that the size of a pattern counts repetitions as the regex crate expands them.

    use proptest::prelude::*;

    use super::{Effort, Size};

    proptest! {
        /// No text causes a panic, not even one that ends after `{` or a backslash.
        #[test]
        fn any_text_has_an_effort(text in r"([\\{}()\[\]|*?+<>:,^P]|[0-9]|é|\PC){0,12}") {
            let _ = Effort::of(&text);
        }
    }

    #[test]
    fn repeated_parts_count_as_often_as_they_are_repeated() {
        for (pattern, places, choices, tables, groups) in [
            ("", 0, 0, 0, 0),
            ("error|warning", 12, 0, 0, 0),
            (r"\w+@\w+\.com", 7, 4, 2, 0),
            (r"\[[^]\]a]\]", 3, 1, 0, 0),
            ("a{3}", 3, 1, 0, 0),
            ("a{2,5}b{2,}", 7, 2, 0, 0),
            ("(?:a[bc]){10}", 20, 11, 0, 0),
            ("(?P<x>a|b)(?:(c)d{2}){3}", 11, 5, 0, 2),
            ("(?:.{10}){10}{10}", 1_000, 1_111, 0, 0),
            (r"(?:[\w\s]é){4}", 8, 5, 8, 0),
            ("a{99999999999}{99999999999}", u64::MAX, 100_000_000_000, 0, 0),
            // Not valid patterns. The regex crate refuses them later.
            ("{", 0, 0, 0, 0),
            (r"a\", 2, 0, 0, 0),
        ] {
            let effort = Effort::of(pattern);
            assert_eq!(effort.size, Size { places, choices, tables }, "{pattern}");
            assert_eq!(effort.groups, groups, "{pattern}");
        }
    }

    #[test]
    fn what_might_take_too_long_is_none() {
        let steps = |pattern: &str, bytes| Effort::of(pattern).steps(bytes);
        assert!(steps("error.*timeout", 2 << 20).is_some());
        assert!(steps("error.*timeout", 3 << 20).is_none());
        assert!(steps("1[01]{20}x", 50_000).is_some());
        assert!(steps("1[01]{20}x", 100_000).is_none());
        assert!(steps(r"\bfoo\b", 1 << 20).is_none());
        assert!(steps("(a|b){1000}", 1_000).is_some_and(|steps| steps > 100_000));
    }
}
