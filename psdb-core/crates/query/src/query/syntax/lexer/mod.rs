//! Cuts the text of a lambda into tokens, like Python's tokenizer.
//!
//! - This file reads blanks, comments, names and operators.
//! - `number`: integers of any size, and floats.
//! - `string`: strings with all kinds of quotes, and their escapes.
//! - `fstring`: f-strings, whose fields have tokens again.
//!
//! A lambda is one logical line: a line may end only inside brackets. Python syntax that PSDB does
//! not support (bytes, complex numbers, `:=`) is refused with its column and a hint.

mod fstring;
mod number;
mod string;

use super::token::{Token, TokenKind};
use crate::query::limits::{LIST_CODE_CHARS, LIST_TEXT_BYTES, TEXT_BYTES};
use crate::types::{Error, Result};

/// All operators and brackets. Longer ones come first, so that `**` is not read as two `*`.
const OPERATORS: [&str; 48] = [
    "**=", "//=", "<<=", ">>=", "...", ":=", "**", "//", "==", "!=", "<=", ">=", "<<", ">>", "->",
    "+=", "-=", "*=", "/=", "%=", "&=", "|=", "^=", "@=", "+", "-", "*", "/", "%", "<", ">", "(",
    ")", "[", "]", "{", "}", ",", ":", ".", "=", "&", "|", "^", "~", "@", ";", "!",
];

/// The error for an invalid lambda. `column` says where.
pub(crate) fn invalid(message: impl Into<String>, column: u32, hint: Option<&str>) -> Error {
    Error::InvalidQuery { message: message.into(), column, hint: hint.map(str::to_owned) }
}

/// Cuts `text` into tokens. The last one is [`TokenKind::End`].
pub(crate) fn tokens(text: &str) -> Result<Vec<Token>> {
    let too_long = |limit: usize, hint| {
        Err(invalid(format!("the lambda has {} bytes, the limit is {limit}", text.len()), 1, hint))
    };
    if text.len() > LIST_TEXT_BYTES {
        return too_long(LIST_TEXT_BYTES, None);
    }

    let chars: Vec<char> = text.chars().collect();
    let tokens = Lexer::new(&chars, 0, chars.len()).all()?;
    if text.len() > TEXT_BYTES && code_chars(&tokens) > LIST_CODE_CHARS {
        return too_long(TEXT_BYTES, Some("only lists of numbers and texts may be longer"));
    }
    Ok(tokens)
}

/// How many characters are no elements of lists of constants.
fn code_chars(tokens: &[Token]) -> u32 {
    let is_code = |pair: &&[Token]| match &pair[0].kind {
        TokenKind::Int(_) | TokenKind::Float(_) | TokenKind::Str(_) => {
            !matches!(pair[1].kind, TokenKind::Op("," | ":"))
        }
        TokenKind::Op("," | ":" | "-") => false,
        _ => true,
    };
    tokens.windows(2).filter(is_code).map(|pair| pair[1].column - pair[0].column).sum()
}

/// Cuts the characters from `at` to `end` into tokens.
struct Lexer<'t> {
    chars: &'t [char],
    at: usize,
    end: usize,
    /// How many brackets are open.
    brackets: usize,
    /// Whether this is the expression in a field of an f-string. It may have several lines, and has
    /// no comments.
    in_field: bool,
}

impl<'t> Lexer<'t> {
    fn new(chars: &'t [char], at: usize, end: usize) -> Lexer<'t> {
        Lexer { chars, at, end, brackets: 0, in_field: false }
    }

    fn all(mut self) -> Result<Vec<Token>> {
        let mut tokens = Vec::new();
        loop {
            let token = self.next()?;
            let ended = token.kind == TokenKind::End;
            tokens.push(token);
            if ended {
                return Ok(tokens);
            }
        }
    }

    fn peek(&self, ahead: usize) -> Option<char> {
        let at = self.at + ahead;
        if at < self.end { self.chars.get(at).copied() } else { None }
    }

    fn column(&self) -> u32 {
        self.at as u32 + 1
    }

    /// Skips blanks and comments.
    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            match self.peek(0) {
                Some(' ' | '\t' | '\x0c') => self.at += 1,
                Some('\n' | '\r') if self.brackets > 0 || self.in_field => self.at += 1,
                Some('\n' | '\r') => {
                    let rest = &self.chars[self.at..self.end];
                    let ends = rest.iter().all(|c| matches!(c, ' ' | '\t' | '\x0c' | '\n' | '\r'));
                    if !ends {
                        let hint = Some("write it on one line, or in brackets");
                        return Err(invalid("a line ends here", self.column(), hint));
                    }
                    self.at = self.end;
                }
                Some('\\') if matches!(self.peek(1), Some('\n')) => self.at += 2,
                Some('#') if !self.in_field => {
                    while self.peek(0).is_some_and(|c| c != '\n') {
                        self.at += 1;
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    fn next(&mut self) -> Result<Token> {
        self.skip_blanks()?;
        let column = self.column();
        let kind = match self.peek(0) {
            None => TokenKind::End,
            Some('"' | '\'') => TokenKind::Str(self.string(false)?),
            Some(c) if c.is_ascii_digit() => self.number()?,
            Some('.') if self.peek(1).is_some_and(|c| c.is_ascii_digit()) => self.number()?,
            Some(c) if c == '_' || c.is_alphabetic() => self.name()?,
            // A long list has many commas, and the search among all operators is slow.
            Some(',') => {
                self.at += 1;
                TokenKind::Op(",")
            }
            Some(c) => self.operator(c)?,
        };
        Ok(Token { kind, column })
    }

    fn operator(&mut self, first: char) -> Result<TokenKind> {
        let found = OPERATORS
            .iter()
            .find(|op| op.chars().enumerate().all(|(ahead, c)| self.peek(ahead) == Some(c)));
        let Some(operator) = found else {
            return Err(invalid(format!("unexpected character {first:?}"), self.column(), None));
        };
        match *operator {
            "(" | "[" | "{" => self.brackets += 1,
            ")" | "]" | "}" => self.brackets = self.brackets.saturating_sub(1),
            _ => {}
        }
        self.at += operator.len();
        Ok(TokenKind::Op(operator))
    }

    /// Reads a name, or a string with a prefix such as `r`.
    fn name(&mut self) -> Result<TokenKind> {
        let start = self.at;
        let column = self.column();
        while self.peek(0).is_some_and(|c| c == '_' || c.is_alphanumeric()) {
            self.at += 1;
        }

        let name: String = self.chars[start..self.at].iter().collect();
        if !matches!(self.peek(0), Some('"' | '\'')) {
            return Ok(TokenKind::Name(name));
        }

        match name.to_ascii_lowercase().as_str() {
            "r" => Ok(TokenKind::Str(self.string(true)?)),
            "u" => Ok(TokenKind::Str(self.string(false)?)),
            "f" => self.fstring(false),
            "rf" | "fr" => self.fstring(true),
            "b" | "rb" | "br" => {
                Err(invalid("bytes are not JSON", column, Some("leave out the b prefix")))
            }
            _ => Ok(TokenKind::Name(name)),
        }
    }
}
