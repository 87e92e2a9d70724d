//! Reads f-strings: text with fields `{expression = !conversion : format}`.
//!
//! As in Python 3.11, the end of the string is found first, like that of any string. So a field can
//! have neither a backslash nor the quote around the f-string. The expression in a field is cut
//! into tokens in place, so that its columns are correct.
//!
//! **See also:** `eval::format`, for formatting.

use super::{Lexer, invalid};
use crate::query::syntax::token::{Field, Piece, TokenKind};
use crate::types::Result;

/// How deep fields may nest inside formats, as in Python.
const MAX_NESTED_FORMATS: usize = 2;

impl Lexer<'_> {
    /// Reads an f-string. Its opening quote is next.
    pub(super) fn fstring(&mut self, raw: bool) -> Result<TokenKind> {
        let (start, end) = self.skip_quoted()?;
        let mut inside = Lexer::new(self.chars, start, end);
        let pieces = inside.pieces(raw, 0)?;
        Ok(TokenKind::FString(pieces))
    }

    /// Reads pieces up to the end of the string. In a format, up to the brace that closes its
    /// field.
    fn pieces(&mut self, raw: bool, depth: usize) -> Result<Vec<Piece>> {
        let mut pieces = Vec::new();
        let mut text = String::new();
        while let Some(c) = self.peek(0) {
            match c {
                '{' if self.peek(1) == Some('{') && depth == 0 => {
                    text.push('{');
                    self.at += 2;
                }
                '{' => {
                    if !text.is_empty() {
                        pieces.push(Piece::Text(std::mem::take(&mut text)));
                    }
                    self.field(raw, depth, &mut pieces)?;
                }
                '}' if depth > 0 => break,
                '}' if self.peek(1) == Some('}') => {
                    text.push('}');
                    self.at += 2;
                }
                '}' => {
                    let hint = Some("write }} for a brace");
                    return Err(invalid("a single '}' in an f-string", self.column(), hint));
                }
                _ if raw => {
                    text.push(c);
                    self.at += 1;
                }
                _ => self.character(c, &mut text)?,
            }
        }
        if !text.is_empty() {
            pieces.push(Piece::Text(text));
        }
        Ok(pieces)
    }

    /// Reads a field. Its opening brace is next.
    fn field(&mut self, raw: bool, depth: usize, pieces: &mut Vec<Piece>) -> Result<()> {
        let column = self.column();
        if depth >= MAX_NESTED_FORMATS {
            return Err(invalid("fields in formats nest too deeply", column, None));
        }

        // Find the end of the expression, and cut it into tokens.
        self.at += 1;
        let start = self.at;
        self.skip_expression()?;
        let mut inside = Lexer::new(self.chars, start, self.at);
        inside.in_field = true;
        let tokens = inside.all()?;
        if tokens.len() == 1 {
            let hint = Some("write {{ for a brace");
            return Err(invalid("a field of an f-string is empty", column, hint));
        }

        // A `=` after the expression also prints its text.
        let shown = self.peek(0) == Some('=');
        if shown {
            self.at += 1;
            while self.peek(0).is_some_and(|c| c.is_ascii_whitespace()) {
                self.at += 1;
            }
            pieces.push(Piece::Text(self.raw_text(start, self.at)));
        }

        let mut conversion = self.conversion()?;
        let mut spec = None;
        if self.peek(0) == Some(':') {
            self.at += 1;
            spec = Some(self.pieces(raw, depth + 1)?);
        }

        if self.peek(0) != Some('}') {
            return Err(invalid("'}' was expected in an f-string", self.column(), None));
        }
        self.at += 1;

        // With `=` alone, the value is printed with `repr`.
        if shown && conversion.is_none() && spec.is_none() {
            conversion = Some('r');
        }

        let spec = spec.unwrap_or_default();
        pieces.push(Piece::Field(Field { tokens, conversion, spec }));
        Ok(())
    }

    fn conversion(&mut self) -> Result<Option<char>> {
        if self.peek(0) != Some('!') {
            return Ok(None);
        }
        let conversion = self.peek(1);
        if !matches!(conversion, Some('s' | 'r' | 'a')) {
            let message = "the conversion must be !s, !r or !a";
            return Err(invalid(message, self.column(), None));
        }
        self.at += 2;
        Ok(conversion)
    }

    /// Skips the expression of a field, up to its `!`, `:`, `=` or `}`.
    fn skip_expression(&mut self) -> Result<()> {
        let mut depth = 0_usize;
        while let Some(c) = self.peek(0) {
            match c {
                '\\' => {
                    let message = "a backslash cannot stand in a field of an f-string";
                    return Err(invalid(message, self.column(), None));
                }
                '#' => {
                    let message = "'#' cannot stand in a field of an f-string";
                    return Err(invalid(message, self.column(), None));
                }
                '\'' | '"' => {
                    self.skip_quoted()?;
                    continue;
                }
                '(' | '[' | '{' => depth += 1,
                '}' if depth == 0 => return Ok(()),
                ')' | ']' | '}' => depth = depth.saturating_sub(1),
                '!' | '=' | '<' | '>' if depth == 0 && self.peek(1) == Some('=') => self.at += 1,
                '!' | ':' | '=' if depth == 0 => return Ok(()),
                _ => {}
            }
            self.at += 1;
        }
        Err(invalid("'}' was expected in an f-string", self.column(), None))
    }
}
