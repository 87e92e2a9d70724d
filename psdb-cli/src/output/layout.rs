//! Lays out JSON for a terminal: with colours, and indented where it does not fit on a line.
//!
//! ```text
//! {
//!   "title": "Ran",
//!   "made": {"country": "Japan", "studio": "Toho"},
//!   ...
//! ```
//! Numbers keep all their digits and fields their order, because the text is only cut and joined
//! again. What is printed is still valid JSON.

use std::fmt::Write as _;

use anstyle::{AnsiColor, Style};
use unicode_width::UnicodeWidthStr as _;

use super::controls::one_line;

const INDENT: usize = 2;

/// The colours of the parts of a document.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Colors {
    pub(crate) name: Style,
    pub(crate) text: Style,
    pub(crate) number: Style,
    /// `true`, `false` and `null`.
    pub(crate) word: Style,
    /// What PSDB adds to each document, and notes below an answer.
    pub(crate) dimmed: Style,
}

impl Colors {
    pub(crate) const NONE: Colors = Colors {
        name: Style::new(),
        text: Style::new(),
        number: Style::new(),
        word: Style::new(),
        dimmed: Style::new(),
    };

    /// Colours that can be read on dark and on light terminals.
    pub(crate) const ANSI: Colors = Colors {
        name: AnsiColor::Cyan.on_default(),
        text: AnsiColor::Green.on_default(),
        number: AnsiColor::Yellow.on_default(),
        word: AnsiColor::Magenta.on_default(),
        dimmed: Style::new().dimmed(),
    };
}

/// A part of a JSON text.
enum Node<'a> {
    /// A string, a number, `true`, `false` or `null`.
    Scalar(&'a str),
    List(Vec<Node<'a>>, usize),
    /// Names and values. The number is the width of the object on one line.
    Object(Vec<(&'a str, Node<'a>)>, usize),
}

/// The document on one line.
pub(crate) fn on_one_line(json: &str, colors: &Colors) -> String {
    laid_out(json, usize::MAX, colors)
}

/// The document on as many lines as it needs to be at most `width` columns wide. Only a long string
/// is wider.
pub(crate) fn indented(json: &str, width: usize, colors: &Colors) -> String {
    laid_out(json, width, colors)
}

fn laid_out(json: &str, width: usize, colors: &Colors) -> String {
    let node = Reader { text: json, at: 0 }.node();
    let mut writer = Writer { text: String::with_capacity(json.len() * 2), width, colors };
    writer.node(&node, 0, 0, false);
    writer.text
}

/// Reads JSON that the database has written, so it is valid.
struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn node(&mut self) -> Node<'a> {
        match self.peek() {
            Some(b'{') => {
                let mut members = Vec::new();
                let mut width = 0;
                while self.goes_on(b'}') {
                    let name = self.scalar();
                    self.goes_on(b':');
                    let value = self.node();
                    width += name.width() + value.width() + 4;
                    members.push((name, value));
                }
                Node::Object(members, width.max(2))
            }
            Some(b'[') => {
                let mut elements = Vec::new();
                let mut width = 0;
                while self.goes_on(b']') {
                    let element = self.node();
                    width += element.width() + 2;
                    elements.push(element);
                }
                Node::List(elements, width.max(2))
            }
            _ => Node::Scalar(self.scalar()),
        }
    }

    /// The next byte that is no space.
    fn peek(&mut self) -> Option<u8> {
        let rest = &self.text.as_bytes()[self.at..];
        self.at += rest.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        self.text.as_bytes().get(self.at).copied()
    }

    /// Takes the bracket or comma before the next part. Returns whether there is another part, or
    /// takes `end` and returns `false`.
    fn goes_on(&mut self, end: u8) -> bool {
        if self.peek().is_none() {
            return false;
        }
        if self.peek() != Some(end) {
            self.at += 1;
        }
        if self.peek() == Some(end) {
            self.at += 1;
            return false;
        }
        self.peek().is_some()
    }

    fn scalar(&mut self) -> &'a str {
        self.peek();
        let rest = &self.text[self.at..];
        let mut escaped = false;
        let is_text = rest.starts_with('"');
        let length = rest.bytes().enumerate().skip(1).find_map(|(at, byte)| match byte {
            _ if escaped => {
                escaped = false;
                None
            }
            b'\\' => {
                escaped = true;
                None
            }
            b'"' if is_text => Some(at + 1),
            b',' | b'}' | b']' | b' ' | b'\n' if !is_text => Some(at),
            _ => None,
        });
        let length = length.unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }
}

impl Node<'_> {
    /// The number of columns that it takes on one line.
    fn width(&self) -> usize {
        match self {
            Node::Scalar(text) => text.width(),
            Node::List(_, width) | Node::Object(_, width) => *width,
        }
    }
}

struct Writer<'a> {
    text: String,
    width: usize,
    colors: &'a Colors,
}

impl Writer<'_> {
    /// Writes a part that begins in `column`, in a line with this indent.
    fn node(&mut self, node: &Node<'_>, indent: usize, column: usize, dimmed: bool) {
        // One column is for the comma behind it.
        let fits = node.width().saturating_add(column + 1) <= self.width;
        match node {
            Node::Scalar(text) => {
                let style = match text.as_bytes().first() {
                    _ if dimmed => self.colors.dimmed,
                    Some(b'"') => self.colors.text,
                    Some(b't' | b'f' | b'n') => self.colors.word,
                    _ => self.colors.number,
                };
                self.styled(text, style);
            }
            Node::List(elements, _) => {
                self.parts('[', elements.len(), ']', fits, indent, |writer, position, column| {
                    writer.node(&elements[position], indent + INDENT, column, dimmed);
                });
            }
            Node::Object(members, _) => {
                self.parts('{', members.len(), '}', fits, indent, |writer, position, column| {
                    let (name, value) = &members[position];
                    let is_added =
                        matches!(*name, "\"_version\"" | "\"_created_at\"" | "\"_updated_at\"");
                    let dimmed = dimmed || (indent == 0 && is_added);
                    let style = if dimmed { writer.colors.dimmed } else { writer.colors.name };
                    writer.styled(name, style);
                    writer.text.push_str(": ");
                    let column = column.saturating_add(name.width() + 2);
                    writer.node(value, indent + INDENT, column, dimmed);
                });
            }
        }
    }

    /// Writes the parts of a list or an object between its brackets, on one line if it `fits`.
    fn parts(
        &mut self,
        open: char,
        count: usize,
        close: char,
        fits: bool,
        indent: usize,
        mut part: impl FnMut(&mut Self, usize, usize),
    ) {
        self.text.push(open);
        for position in 0..count {
            if fits {
                self.text.push_str(if position > 0 { ", " } else { "" });
                // It is known that all parts fit.
                part(self, position, 0);
            } else {
                let comma = if position > 0 { "," } else { "" };
                // Writing to a String cannot fail.
                let _ = write!(self.text, "{comma}\n{:1$}", "", indent + INDENT);
                part(self, position, indent + INDENT);
            }
        }
        if !fits && count > 0 {
            let _ = write!(self.text, "\n{:indent$}", "");
        }
        self.text.push(close);
    }

    /// Writes text in a style. Control characters that JSON allows are escaped, because a terminal
    /// interprets them.
    fn styled(&mut self, text: &str, style: Style) {
        let _ = write!(self.text, "{style}{}{style:#}", one_line(text));
    }
}

#[cfg(test)]
mod tests {
    //! Proves the layout, and that what is printed is the same JSON.

    use super::{Colors, indented, on_one_line};

    const FILM: &str = r#"{"_id": "ran", "made": {"country": "Japan", "by": ["Toho", "x, ]}\""]}, "n": 18446744073709551615, "part": 1.50, "none": [], "empty": {}, "_version": 1}"#;

    #[test]
    fn a_document_that_fits_is_one_line() {
        assert_eq!(on_one_line(FILM, &Colors::NONE), FILM);
        assert_eq!(indented(FILM, 200, &Colors::NONE), FILM);
        for scalar in ["1", "\"a b\"", "null", "-1.5e3", "[]", "{}", "[[1], {\"a\": [true]}]"] {
            assert_eq!(indented(scalar, 80, &Colors::NONE), scalar);
        }
    }

    #[test]
    fn a_wide_document_is_indented_where_it_does_not_fit() {
        let expected = r#"{
  "_id": "ran",
  "made": {
    "country": "Japan",
    "by": ["Toho", "x, ]}\""]
  },
  "n": 18446744073709551615,
  "part": 1.50,
  "none": [],
  "empty": {},
  "_version": 1
}"#;
        assert_eq!(indented(FILM, 40, &Colors::NONE), expected);
        for width in 0..120 {
            let text = indented(FILM, width, &Colors::NONE);
            let value: serde_json::Value = serde_json::from_str(&text).expect("JSON");
            assert_eq!(value, serde_json::from_str::<serde_json::Value>(FILM).expect("JSON"));
        }
    }

    #[test]
    fn colors_surround_the_parts() {
        let text = on_one_line("{\"a\": \"\u{85}\", \"_version\": 1}", &Colors::ANSI);
        assert_eq!(
            text,
            "{\u{1b}[36m\"a\"\u{1b}[0m: \u{1b}[32m\"\\u0085\"\u{1b}[0m, \
             \u{1b}[2m\"_version\"\u{1b}[0m: \u{1b}[2m1\u{1b}[0m}"
        );
    }
}
