//! Cuts a command into pieces while a user types it: words, quotes, and the parts of a lambda.
//!
//! The line editor uses the pieces for colours, for completion, and to find out whether a lambda
//! goes on in the next line. A wrong piece only has the wrong colour. `parse` reads the command
//! when it is complete.
//!
//! ```text
//! query 'lambda d: d["year"] < 1960' limit 3
//! Word  Quote  Name Symbol Text ...    Word Word
//! ```
//! Invariant: the pieces cover the whole text, in its order.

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
    Symbol,
}

const KEYWORDS: [&str; 13] = [
    "lambda", "and", "or", "not", "in", "is", "if", "else", "for", "None", "True", "False", "null",
];

/// Cuts `text` into pieces.
pub(crate) fn pieces(text: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        if first.is_whitespace() {
            let length = rest.find(|c: char| !c.is_whitespace()).unwrap_or(rest.len());
            at = push(&mut pieces, at, length, Kind::Space);
        } else if matches!(first, '\'' | '"') {
            at = quoted(text, at, first, &mut pieces);
        } else if rest.starts_with("lambda") || first == '{' || first == '[' {
            // A lambda without quotes and a document go to the end of the command.
            code(text, at..text.len(), &mut pieces);
            at = text.len();
        } else {
            let length = rest.find(char::is_whitespace).unwrap_or(rest.len());
            at = push(&mut pieces, at, length, Kind::Word);
        }
    }
    pieces
}

/// Whether the last lambda of `text` goes on: a bracket or the quote around it is open.
///
/// An empty line ends the command all the same, so a wrong bracket does not hold the user. A string
/// cannot go on in the next line, so an open one is a mistake, which is reported at once.
pub(crate) fn has_open_lambda(text: &str) -> bool {
    let is_ended = text.rsplit_once('\n').is_some_and(|(_, last)| last.trim().is_empty());
    let pieces = pieces(text);
    let has_lambda = pieces.iter().any(|piece| is(text, piece, "lambda"));
    let has_open_text = pieces.iter().any(|piece| piece.kind == Kind::Text { closed: false });
    if is_ended || !has_lambda || has_open_text {
        return false;
    }

    let quotes = pieces.iter().filter(|piece| piece.kind == Kind::Quote).count();
    let mut depth = 0_i64;
    for piece in pieces.iter().filter(|piece| piece.kind == Kind::Symbol) {
        match &text[piece.range.clone()] {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
    }
    quotes % 2 == 1 || depth > 0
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

/// Adds a piece, and returns where it ends.
fn push(pieces: &mut Vec<Piece>, at: usize, length: usize, kind: Kind) -> usize {
    pieces.push(Piece { range: at..at + length, kind });
    at + length
}

/// Cuts a part in quotes, which is a lambda or a name. There are no escapes in it.
fn quoted(text: &str, at: usize, quote: char, pieces: &mut Vec<Piece>) -> usize {
    let length = text[at + 1..].find(quote);
    let end = length.map_or(text.len(), |length| at + 1 + length);
    if !text[at + 1..end].trim_start().starts_with("lambda") {
        let closed = length.is_some();
        return push(pieces, at, end - at + usize::from(closed), Kind::Text { closed });
    }

    push(pieces, at, 1, Kind::Quote);
    code(text, at + 1..end, pieces);
    if length.is_some() { push(pieces, end, 1, Kind::Quote) } else { end }
}

/// Cuts a lambda or a document.
fn code(text: &str, range: Range<usize>, pieces: &mut Vec<Piece>) {
    let mut at = range.start;
    while let Some(first) = text[at..range.end].chars().next() {
        let rest = &text[at..range.end];
        let length_of =
            |part: fn(char) -> bool| rest.find(|c: char| !part(c)).unwrap_or(rest.len());
        at = match first {
            '\'' | '"' => {
                let (length, closed) = string_length(rest, first);
                push(pieces, at, length, Kind::Text { closed })
            }
            _ if first.is_whitespace() => {
                push(pieces, at, length_of(char::is_whitespace), Kind::Space)
            }
            _ if first.is_ascii_digit() => {
                let length = length_of(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_'));
                push(pieces, at, length, Kind::Number)
            }
            _ if first.is_alphabetic() || first == '_' => {
                let length = length_of(|c| c.is_alphanumeric() || c == '_');
                let kind =
                    if KEYWORDS.contains(&&rest[..length]) { Kind::Keyword } else { Kind::Name };
                push(pieces, at, length, kind)
            }
            _ => push(pieces, at, first.len_utf8(), Kind::Symbol),
        };
    }
}

/// The length of the string at the start of `text`, and whether its quote is closed.
fn string_length(text: &str, quote: char) -> (usize, bool) {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            c if c == quote => return (at + 1, true),
            _ => {}
        }
    }
    (text.len(), false)
}

#[cfg(test)]
mod tests {
    //! Proves that the pieces cover the text, what they are, and when a lambda goes on.

    use super::{Kind, has_open_lambda, pieces};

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
                ("[", Kind::Symbol),
                ("\"é\"", closed),
                ("]", Kind::Symbol),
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

    #[test]
    fn a_lambda_goes_on_while_a_bracket_or_its_quote_is_open() {
        for open in [
            "query lambda d: (d[\"x\"] > 1",
            "query 'lambda d: d[\"x\"] > 1",
            "query 'lambda d: True' sort 'lambda d: (",
            "query lambda d: (\n  d[\"x\"] > 1",
        ] {
            assert!(has_open_lambda(open), "{open}");
        }
        for closed in [
            "query lambda d: d[\"x\"] == \"it's (\"",
            "query 'lambda d: d[\"x\"]' limit 3",
            "query lambda d: (\n",
            "query lambda d: d[\"x",
            "query lambda d: )(",
            "read 'a",
            "count",
        ] {
            assert!(!has_open_lambda(closed), "{closed}");
        }
    }
}
