//! Finds the words, quotes, brackets and comments of a command, also of an incomplete one.
//!
//! The parser takes one [`word`] or [`quoted`] part at a time. The line editor cuts the whole text
//! into [`lexemes`], for colours, for completion, and to find the end of a command.
//!
//! ```text
//! query 'lambda d: d["year"] < 1960' limit 3
//! Word  Quote  Name Symbol Text ...    Word Word
//! ```
//!
//! Invariants:
//! 1. The quotes around a part have no escapes. The strings in a lambda or a document have.
//! 2. The lexemes cover the whole text, in its order.

use std::ops::Range;

/// A part of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lexeme {
    pub(crate) range: Range<usize>,
    pub(crate) kind: LexemeKind,
}

/// What a lexeme is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LexemeKind {
    Space,
    /// The name of the command, an option, a number or a name outside of lambdas and documents.
    Word,
    /// A quote around a whole lambda.
    Quote,
    /// A keyword of Python.
    Keyword,
    Name,
    Number,
    /// A string, with its quotes.
    Text {
        closed: bool,
    },
    OpeningBracket,
    ClosingBracket,
    Symbol,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Python,
    /// Only its strings and brackets are told apart, so that a long paste is scanned quickly.
    Json,
}

const KEYWORDS: [&str; 13] = [
    "lambda", "and", "or", "not", "in", "is", "if", "else", "for", "None", "True", "False", "null",
];

/// Whether a line is a comment. A `#` after the start of a command begins none.
pub(crate) fn is_comment(line: &str) -> bool {
    line.trim_ascii_start().starts_with('#')
}

/// Whether a text is meant as a lambda, even if it is not a valid one.
pub(crate) fn is_lambda(text: &str) -> bool {
    let rest = text.trim_ascii_start().strip_prefix("lambda");
    rest.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_whitespace() || c == ':'))
}

/// Returns the first word of `text` and what follows it. The word may be empty.
pub(crate) fn word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    text.split_at(length_of(text, |c| !c.is_ascii_whitespace()))
}

/// If `text` starts with a quote, returns what is inside, and what follows if the quote is closed.
pub(crate) fn quoted(text: &str) -> Option<(&str, Option<&str>)> {
    let mut parts = text.strip_prefix(['\'', '"'])?.splitn(2, text.chars().next()?);
    Some((parts.next()?, parts.next()))
}

/// Cuts `text` into lexemes.
pub(crate) fn lexemes(text: &str) -> Vec<Lexeme> {
    let mut lexemes = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        let lexeme = |length: usize, kind| Lexeme { range: at..at + length, kind };
        match quoted(rest) {
            Some((inside, after)) if inside.trim_start().starts_with("lambda") => {
                let end = at + 1 + inside.len();
                lexemes.push(lexeme(1, LexemeKind::Quote));
                lexemes.extend(code(&text[..end], at + 1, Syntax::Python));
                lexemes
                    .extend(after.map(|_| Lexeme { range: end..end + 1, kind: LexemeKind::Quote }));
            }
            Some((_, after)) => {
                let length = rest.len() - after.map_or(0, str::len);
                lexemes.push(lexeme(length, LexemeKind::Text { closed: after.is_some() }));
            }
            // A lambda without quotes and a document go to the end of the command.
            None if rest.starts_with("lambda") || rest.starts_with(['{', '[']) => {
                lexemes.extend(code(text, at, Syntax::Python));
            }
            None => lexemes.push(match length_of(rest, char::is_whitespace) {
                0 => lexeme(length_of(rest, |c| !c.is_whitespace()), LexemeKind::Word),
                spaces => lexeme(spaces, LexemeKind::Space),
            }),
        }
        at = lexemes.last().expect("each case adds a piece").range.end;
    }
    lexemes
}

/// Whether the bracket with which `json` begins is closed.
pub(crate) fn is_json_closed(json: &str) -> bool {
    let mut depth = 0;
    code(json, 0, Syntax::Json).any(|lexeme| {
        depth += i64::from(lexeme.kind == LexemeKind::OpeningBracket);
        depth -= i64::from(lexeme.kind == LexemeKind::ClosingBracket);
        depth <= 0
    })
}

/// Whether `lexeme` has this text, and is not a string.
pub(crate) fn is(text: &str, lexeme: &Lexeme, expected: &str) -> bool {
    !matches!(lexeme.kind, LexemeKind::Text { .. }) && &text[lexeme.range.clone()] == expected
}

/// The characters between the quotes of a string.
pub(crate) fn inside<'a>(text: &'a str, lexeme: &Lexeme) -> &'a str {
    let end = match lexeme.kind {
        LexemeKind::Text { closed: true } => lexeme.range.end - 1,
        _ => lexeme.range.end,
    };
    &text[lexeme.range.start + 1..end]
}

/// Cuts the lambda or the document that begins at `at`.
fn code(text: &str, mut at: usize, syntax: Syntax) -> impl Iterator<Item = Lexeme> {
    let is_plain = |c| !matches!(c, '"' | '[' | ']' | '{' | '}');
    std::iter::from_fn(move || {
        let rest = &text[at..];
        let (length, kind) = match rest.chars().next()? {
            first if syntax == Syntax::Json && is_plain(first) => {
                (length_of(rest, is_plain), LexemeKind::Symbol)
            }
            '\'' | '"' => string(rest.as_bytes()),
            '(' | '[' | '{' => (1, LexemeKind::OpeningBracket),
            ')' | ']' | '}' => (1, LexemeKind::ClosingBracket),
            '0'..='9' => {
                let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_');
                (length_of(rest, is_part), LexemeKind::Number)
            }
            first if first.is_whitespace() => {
                (length_of(rest, char::is_whitespace), LexemeKind::Space)
            }
            first if first.is_alphabetic() || first == '_' => {
                let name = &rest[..length_of(rest, |c| c.is_alphanumeric() || c == '_')];
                (
                    name.len(),
                    if KEYWORDS.contains(&name) { LexemeKind::Keyword } else { LexemeKind::Name },
                )
            }
            first => (first.len_utf8(), LexemeKind::Symbol),
        };
        at += length;
        Some(Lexeme { range: at - length..at, kind })
    })
}

/// The length and the kind of the string at the start of `text`.
fn string(text: &[u8]) -> (usize, LexemeKind) {
    let mut at = 1;
    while at < text.len() && text[at] != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    (text.len().min(at + 1), LexemeKind::Text { closed: at < text.len() })
}

fn length_of(text: &str, is_part: impl Fn(char) -> bool) -> usize {
    text.find(|c| !is_part(c)).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    //! Proves that the lexemes cover the text, and what they are.

    use super::{LexemeKind, lexemes};

    fn kinds(text: &str) -> Vec<(&str, LexemeKind)> {
        let lexemes = lexemes(text);
        let mut end = 0;
        for lexeme in &lexemes {
            assert_eq!(lexeme.range.start, end, "{text}: {lexemes:?}");
            end = lexeme.range.end;
        }
        assert_eq!(end, text.len(), "{text}: {lexemes:?}");
        let shown = lexemes.iter().filter(|lexeme| lexeme.kind != LexemeKind::Space);
        shown.map(|lexeme| (&text[lexeme.range.clone()], lexeme.kind)).collect()
    }

    #[test]
    fn a_lambda_in_quotes_ends_at_its_quote() {
        let closed = LexemeKind::Text { closed: true };
        assert_eq!(
            kinds(r#"query 'lambda d: d["é"] < 1.5' limit 3"#),
            [
                ("query", LexemeKind::Word),
                ("'", LexemeKind::Quote),
                ("lambda", LexemeKind::Keyword),
                ("d", LexemeKind::Name),
                (":", LexemeKind::Symbol),
                ("d", LexemeKind::Name),
                ("[", LexemeKind::OpeningBracket),
                ("\"é\"", closed),
                ("]", LexemeKind::ClosingBracket),
                ("<", LexemeKind::Symbol),
                ("1.5", LexemeKind::Number),
                ("'", LexemeKind::Quote),
                ("limit", LexemeKind::Word),
                ("3", LexemeKind::Word),
            ]
        );
    }

    #[test]
    fn any_text_is_covered() {
        for text in ["", "'", "read 'a b", "insert {\"a\": \"\\", "count lambda d: 'é", "\"lambda"]
        {
            kinds(text);
        }
        assert_eq!(kinds("read 'a")[1], ("'a", LexemeKind::Text { closed: false }));
    }
}
