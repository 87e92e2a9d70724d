//! Finds the words, quotes, brackets and comments of a command, also of an incomplete one.
//!
//! The parser takes one [`word`] or [`quoted`] part at a time. The line editor cuts the whole text
//! into [`pieces`], for colours, for completion, and to find the end of a command.
//!
//! ```text
//! query 'lambda d: d["year"] < 1960' limit 3
//! Word  Quote  Name Symbol Text ...    Word Word
//! ```
//!
//! Invariants:
//! 1. The quotes around a part have no escapes. The strings in a lambda or a document have.
//! 2. The pieces cover the whole text, in its order.

use std::ops::Range;

/// A part of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) range: Range<usize>,
    pub(crate) kind: Kind,
}

/// What a piece is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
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
    /// It has no single quotes and no round brackets.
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

/// Returns the first word of `text`, which is empty if there is none, and what follows it.
pub(crate) fn word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    text.split_at(length_of(text, |c| !c.is_ascii_whitespace()))
}

/// If `text` starts with a quote, returns what is inside, and what follows if the quote is closed.
pub(crate) fn quoted(text: &str) -> Option<(&str, Option<&str>)> {
    let mut parts = text.strip_prefix(['\'', '"'])?.splitn(2, text.chars().next()?);
    Some((parts.next()?, parts.next()))
}

/// Cuts `text` into pieces.
pub(crate) fn pieces(text: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        let piece = |length: usize, kind| Piece { range: at..at + length, kind };
        match quoted(rest) {
            Some((inside, after)) if inside.trim_start().starts_with("lambda") => {
                let end = at + 1 + inside.len();
                pieces.push(piece(1, Kind::Quote));
                pieces.extend(code(&text[..end], at + 1, Syntax::Python));
                pieces.extend(after.map(|_| Piece { range: end..end + 1, kind: Kind::Quote }));
            }
            Some((_, after)) => {
                let length = rest.len() - after.map_or(0, str::len);
                pieces.push(piece(length, Kind::Text { closed: after.is_some() }));
            }
            // A lambda without quotes and a document go to the end of the command.
            None if rest.starts_with("lambda") || rest.starts_with(['{', '[']) => {
                pieces.extend(code(text, at, Syntax::Python));
            }
            None => pieces.push(match length_of(rest, char::is_whitespace) {
                0 => piece(length_of(rest, |c| !c.is_whitespace()), Kind::Word),
                spaces => piece(spaces, Kind::Space),
            }),
        }
        at = pieces.last().expect("each case adds a piece").range.end;
    }
    pieces
}

/// Whether the bracket with which `json` begins is closed.
pub(crate) fn is_json_closed(json: &str) -> bool {
    let mut depth = 0;
    code(json, 0, Syntax::Json).any(|piece| {
        depth += i64::from(piece.kind == Kind::OpeningBracket);
        depth -= i64::from(piece.kind == Kind::ClosingBracket);
        depth <= 0
    })
}

/// Whether `piece` has this text, and is not a string.
pub(crate) fn is(text: &str, piece: &Piece, expected: &str) -> bool {
    !matches!(piece.kind, Kind::Text { .. }) && &text[piece.range.clone()] == expected
}

/// The characters between the quotes of a string.
pub(crate) fn inside<'a>(text: &'a str, piece: &Piece) -> &'a str {
    let end = match piece.kind {
        Kind::Text { closed: true } => piece.range.end - 1,
        _ => piece.range.end,
    };
    &text[piece.range.start + 1..end]
}

/// Cuts the lambda or the document that begins at `at`.
fn code(text: &str, mut at: usize, syntax: Syntax) -> impl Iterator<Item = Piece> {
    std::iter::from_fn(move || {
        let rest = &text[at..];
        let (length, kind) = match rest.chars().next()? {
            '\'' | '(' | ')' if syntax == Syntax::Json => (1, Kind::Symbol),
            '\'' | '"' => string(rest.as_bytes()),
            '(' | '[' | '{' => (1, Kind::OpeningBracket),
            ')' | ']' | '}' => (1, Kind::ClosingBracket),
            '0'..='9' => {
                let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_');
                (length_of(rest, is_part), Kind::Number)
            }
            first if first.is_whitespace() => (length_of(rest, char::is_whitespace), Kind::Space),
            first if first.is_alphabetic() || first == '_' => {
                let name = &rest[..length_of(rest, |c| c.is_alphanumeric() || c == '_')];
                (name.len(), if KEYWORDS.contains(&name) { Kind::Keyword } else { Kind::Name })
            }
            first => (first.len_utf8(), Kind::Symbol),
        };
        at += length;
        Some(Piece { range: at - length..at, kind })
    })
}

/// The length and the kind of the string at the start of `text`.
fn string(text: &[u8]) -> (usize, Kind) {
    let mut at = 1;
    while at < text.len() && text[at] != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    (text.len().min(at + 1), Kind::Text { closed: at < text.len() })
}

fn length_of(text: &str, is_part: impl Fn(char) -> bool) -> usize {
    text.find(|c| !is_part(c)).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    //! Proves that the pieces cover the text, and what they are.

    use super::{Kind, pieces};

    fn kinds(text: &str) -> Vec<(&str, Kind)> {
        let pieces = pieces(text);
        let mut end = 0;
        for piece in &pieces {
            assert_eq!(piece.range.start, end, "{text}: {pieces:?}");
            end = piece.range.end;
        }
        assert_eq!(end, text.len(), "{text}: {pieces:?}");
        let shown = pieces.iter().filter(|piece| piece.kind != Kind::Space);
        shown.map(|piece| (&text[piece.range.clone()], piece.kind)).collect()
    }

    #[test]
    fn a_lambda_in_quotes_ends_at_its_quote() {
        let closed = Kind::Text { closed: true };
        assert_eq!(
            kinds(r#"query 'lambda d: d["é"] < 1.5' limit 3"#),
            [
                ("query", Kind::Word),
                ("'", Kind::Quote),
                ("lambda", Kind::Keyword),
                ("d", Kind::Name),
                (":", Kind::Symbol),
                ("d", Kind::Name),
                ("[", Kind::OpeningBracket),
                ("\"é\"", closed),
                ("]", Kind::ClosingBracket),
                ("<", Kind::Symbol),
                ("1.5", Kind::Number),
                ("'", Kind::Quote),
                ("limit", Kind::Word),
                ("3", Kind::Word),
            ]
        );
    }

    #[test]
    fn any_text_is_covered() {
        for text in ["", "'", "read 'a b", "insert {\"a\": \"\\", "count lambda d: 'é", "\"lambda"]
        {
            kinds(text);
        }
        assert_eq!(kinds("read 'a")[1], ("'a", Kind::Text { closed: false }));
    }
}
