//! Why an evaluation ends without a value: an unknown value, a Python exception, or a limit.
//!
//! An exception concerns one document, which a query may skip. A limit ends the whole query, and so
//! does an operation that PSDB refuses, for example because Python does not define its result.
//!
//! **See also:** [`crate::Error::InvalidQuery`] for errors in the text of a lambda.

use super::object::Object;
use crate::query::limits::MESSAGE_BYTES;
use crate::types::{Error, PyError};

/// Why the evaluation of a lambda on a document ended without a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EvalError {
    /// The lambda raised an exception, as Python would.
    Raised(PyError),
    /// The lambda exceeded a limit or needs something that PSDB does not support. The text tells
    /// which. The whole query ends.
    Limit(String),
    /// The query was cancelled.
    Cancelled,
    /// A field is missing, or an operand is `None`. Python would raise this exception. It never
    /// leaves an evaluation.
    Unknown(PyError),
}

impl EvalError {
    /// The same exception as the cause of an unknown value.
    pub(crate) fn into_unknown(self) -> EvalError {
        if let EvalError::Raised(cause) = self { EvalError::Unknown(cause) } else { self }
    }

    /// The error of the request, if a lambda has failed on the document with this id.
    pub fn on_document(self, id: &str) -> Error {
        match self {
            EvalError::Raised(raised) | EvalError::Unknown(raised) => {
                Error::LambdaRaised { id: id.into(), raised: raised.to_string() }
            }
            EvalError::Limit(limit) => Error::QueryLimit { limit },
            EvalError::Cancelled => Error::Cancelled,
        }
    }
}

impl Object<'_> {
    /// An exception that this operand has caused. That of `None` is an unknown value.
    pub(crate) fn caused(&self, error: EvalError) -> EvalError {
        if let Object::None = self { error.into_unknown() } else { error }
    }

    /// The error for an operand of this type.
    pub(crate) fn type_error(&self, message: impl Into<String>) -> EvalError {
        self.caused(type_error(message))
    }

    /// Of two operands, one that is `None` if there is one.
    pub(crate) fn or_none<'o>(&'o self, other: &'o Self) -> &'o Self {
        if let Object::None = other { other } else { self }
    }
}

/// The result of an evaluation, or of a step of it.
pub(crate) type Eval<T> = Result<T, EvalError>;

/// A Python exception of class `kind`.
pub(crate) fn raised(kind: &'static str, message: impl Into<String>) -> EvalError {
    EvalError::Raised(PyError { kind, message: shortened(message.into()) })
}

pub(crate) fn type_error(message: impl Into<String>) -> EvalError {
    raised("TypeError", message)
}

pub(crate) fn value_error(message: impl Into<String>) -> EvalError {
    raised("ValueError", message)
}

/// The error for an operation that PSDB refuses. `message` tells the user what to do instead.
pub(crate) fn refused(message: impl Into<String>) -> EvalError {
    EvalError::Limit(shortened(message.into()))
}

/// Cuts a message that quotes a long value. Each shard sends its first one to the client.
fn shortened(message: String) -> String {
    if message.len() <= MESSAGE_BYTES {
        return message;
    }
    format!("{}...", &message[..message.floor_char_boundary(MESSAGE_BYTES)])
}
