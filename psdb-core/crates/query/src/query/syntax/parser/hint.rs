//! Errors with a hint, for text that is not valid in a PSDB lambda but is valid in Python or in
//! another language.
//!
//! **See also:** `compiler`, for unknown names.

use super::Parser;
use crate::query::syntax::lexer::invalid;
use crate::query::syntax::token::TokenKind;
use crate::types::{Error, Result};

const KEYWORDS: [&str; 35] = [
    "False", "None", "True", "and", "as", "assert", "async", "await", "break", "class", "continue",
    "def", "del", "elif", "else", "except", "finally", "for", "from", "global", "if", "import",
    "in", "is", "lambda", "nonlocal", "not", "or", "pass", "raise", "return", "try", "while",
    "with", "yield",
];

/// Whether this word is reserved in Python.
pub(in crate::query) fn is_keyword(name: &str) -> bool {
    KEYWORDS.contains(&name)
}

/// Refuses names such as `__class__`, which give access to the internals of Python.
pub(super) fn refuse_dunder(name: &str, column: u32) -> Result<()> {
    if name.starts_with("__") {
        let message = format!("'{name}': names with two underscores are refused");
        return Err(invalid(message, column, Some("write d[\"...\"] for such a field")));
    }
    Ok(())
}

impl Parser<'_> {
    /// The error for the next token, where one of `expected_ops` would be valid.
    pub(super) fn out_of_place(&self, expected_ops: &[&str]) -> Error {
        let column = self.column();
        let (message, hint) = match self.peek() {
            TokenKind::Op(":=") => ("':=' is not supported", "write the value where it is used"),
            TokenKind::Op("=") => ("'=' assigns, which a lambda cannot", "write == to compare"),
            TokenKind::Op("!") => ("'!' is not an operator", "write not"),
            TokenKind::Op("@") => ("'@' is not supported", ""),
            TokenKind::Op(";") => ("a lambda is one expression", "leave out the ';'"),
            TokenKind::Op("&") if self.peek_after() == &TokenKind::Op("&") => {
                ("'&&' is not an operator", "write and")
            }
            TokenKind::Op("|") if self.peek_after() == &TokenKind::Op("|") => {
                ("'||' is not an operator", "write or")
            }
            TokenKind::Op(
                "**=" | "//=" | "<<=" | ">>=" | "+=" | "-=" | "*=" | "/=" | "%=" | "&=" | "|="
                | "^=" | "@=",
            ) => ("a lambda cannot assign", "write == to compare"),
            TokenKind::Name(name) if name == "for" => {
                ("'for' is not expected here", "put brackets around: [x for x in ...]")
            }
            TokenKind::Op(",") => ("',' is not expected here", "put brackets around a tuple"),
            _ => return self.plain_message(expected_ops),
        };
        invalid(message, column, (!hint.is_empty()).then_some(hint))
    }

    /// The error without a hint.
    fn plain_message(&self, expected_ops: &[&str]) -> Error {
        let found = self.peek().shown();
        let message = match expected_ops {
            [] => format!("{found} is not expected here"),
            _ => {
                let expected_ops: Vec<String> =
                    expected_ops.iter().map(|op| format!("'{op}'")).collect();
                format!("{} was expected, not {found}", expected_ops.join(" or "))
            }
        };
        invalid(message, self.column(), None)
    }

    /// The error for a token at which no expression can begin.
    pub(super) fn no_expression(&self) -> Error {
        let column = self.column();
        let TokenKind::Name(name) = self.peek() else {
            let before = self.at.checked_sub(1).map(|at| &self.tokens[at].kind);
            let hint = match (before, self.peek()) {
                (Some(TokenKind::Op("&")), TokenKind::Op("&")) => Some("write and for &&"),
                (Some(TokenKind::Op("|")), TokenKind::Op("|")) => Some("write or for ||"),
                (_, TokenKind::Op("!")) => Some("write not for !"),
                (_, TokenKind::Op("...")) => Some("... is not supported"),
                _ => None,
            };
            return self.unexpected_with("an expression was expected", hint);
        };

        let hint = match name.as_str() {
            "import" | "from" => "nothing can be imported; re, math and datetime are there",
            "def" | "class" | "return" | "while" | "for" | "try" | "with" => {
                "a lambda is one expression; a comprehension can loop"
            }
            "await" | "async" | "yield" => "a lambda cannot wait",
            _ => return invalid(format!("'{name}' is not expected here"), column, None),
        };
        invalid(format!("'{name}' is not supported"), column, Some(hint))
    }
}
