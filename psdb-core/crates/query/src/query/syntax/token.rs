//! The tokens of a lambda. The `lexer` cuts the text into them.

use num_bigint::BigInt;

/// A token and its place in the text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Token {
    pub(crate) kind: TokenKind,
    /// The character at which it begins, from 1.
    pub(crate) column: u32,
}

/// The kind of a token, with its value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TokenKind {
    Int(BigInt),
    Float(f64),
    Str(String),
    FString(Vec<Piece>),
    /// A name or a keyword.
    Name(String),
    /// An operator or a bracket, as written.
    Op(&'static str),
    End,
}

/// A part of an f-string.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Piece {
    Text(String),
    Field(Field),
}

/// The field `{tokens!conversion:spec}` in an f-string.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Field {
    /// The tokens of the expression. The last one is [`TokenKind::End`].
    pub(crate) tokens: Vec<Token>,
    /// `s`, `r` or `a`.
    pub(crate) conversion: Option<char>,
    pub(crate) spec: Vec<Piece>,
}

impl TokenKind {
    /// The token as it is named in an error.
    pub(crate) fn shown(&self) -> String {
        match self {
            TokenKind::Int(value) => value.to_string(),
            TokenKind::Float(value) => format!("{value:?}"),
            TokenKind::Str(_) => "a string".into(),
            TokenKind::FString(_) => "an f-string".into(),
            TokenKind::Name(name) => format!("'{name}'"),
            TokenKind::Op(op) => format!("'{op}'"),
            TokenKind::End => "the end".into(),
        }
    }
}
