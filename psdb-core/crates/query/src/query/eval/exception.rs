//! Why an evaluation ends without a value: a Python exception, or a limit of PSDB.
//!
//! An exception concerns one document, which then does not match. A limit ends the whole query, and
//! so does an operation that PSDB refuses, for example because Python does not define its result.
//!
//! **See also:** [`crate::Error::InvalidQuery`] for errors in the text of a lambda.

use crate::query::limits::MESSAGE_BYTES;
use crate::types::PyError;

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
