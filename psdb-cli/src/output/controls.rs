//! Keeps the control characters in users' text away from the terminal.
//!
//! They are written as the escapes of JSON, which a lambda reads too. So JSON stays the same JSON,
//! and a name can be copied into a command.
//!
//! | way to the terminal | escaped by |
//! |---|---|
//! | standard output, in any format | [`Escaping`] |
//! | messages, and the parts of a line that has colours | [`printable`] or [`one_line`] |

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write};

/// Whether a terminal obeys the character: C0, DEL, C1, and those that override the direction of
/// text.
pub(crate) fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` with escapes instead of control characters. Line feeds stay.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    escaped(text, &['\n'])
}

/// As [`printable`], and line feeds are escaped too.
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, &[])
}

fn escaped<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let is_escaped = |c: char| is_control(c) && !kept.contains(&c);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }

    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        // Writing to a String cannot fail.
        let _ = match c {
            _ if !is_escaped(c) => escaped.write_char(c),
            '\n' | '\r' | '\t' => write!(escaped, "{}", c.escape_default()),
            _ => write!(escaped, "\\u{:04x}", u32::from(c)),
        };
    }
    Cow::Owned(escaped)
}

/// A terminal that gets no control characters but line ends and tabs, which separate records and
/// columns.
pub(super) struct Escaping<W> {
    terminal: W,
    /// The beginning of a character or of a line end, whose rest comes with the next write.
    begun: Vec<u8>,
}

impl<W> Escaping<W> {
    pub(super) fn new(terminal: W) -> Escaping<W> {
        Escaping { terminal, begun: Vec::new() }
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut all = std::mem::take(&mut self.begun);
        all.extend_from_slice(bytes);
        let unfinished = match all.last() {
            Some(b'\r') => 1,
            _ => all.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len()),
        };
        let begun = all.split_off(all.len() - unfinished);

        let text = String::from_utf8_lossy(&all).replace("\r\n", "\n");
        self.terminal.write_all(escaped(&text, &['\n', '\t']).as_bytes())?;
        self.begun = begun;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.terminal.flush()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that no control character passes, however the bytes are divided into writes.

    use std::io::Write as _;

    use super::{Escaping, one_line, printable};

    #[test]
    fn control_characters_become_escapes() {
        assert_eq!(printable("plain é"), "plain é");
        assert_eq!(printable("a\u{1b}[31mb\0\t\n"), "a\\u001b[31mb\\u0000\\t\n");
        assert_eq!(one_line("\u{202e}\u{9b}\n"), "\\u202e\\u009b\\n");
    }

    #[test]
    fn a_character_may_be_divided_between_writes() {
        let text = "é\u{9b}2J\t\u{202e}\r\u{1f600}\r\n";
        for size in 1..=text.len() {
            let mut out = Escaping::new(Vec::new());
            for part in text.as_bytes().chunks(size) {
                out.write_all(part).expect("memory");
            }
            let expected = "é\\u009b2J\t\\u202e\\r\u{1f600}\n";
            assert_eq!(String::from_utf8(out.terminal).expect("text"), expected, "{size}");
        }
    }
}
