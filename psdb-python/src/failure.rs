//! Why a call has failed, and the exception that Python gets for it.

use std::io;

use psdb::files::FileError;
use psdb::internal::wire::status;
use psdb::{Error, Limits};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::reply::Reply;

/// The error of a call. It holds no Python object, so any thread can make and drop it.
pub(crate) enum Failure {
    /// An error of the database, with what the front end adds.
    Database { error: Box<Error>, message: Option<String>, details: Vec<(&'static str, Reply)> },
    /// An error of a file that the caller has named. It becomes the usual `OSError`.
    File(io::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Database { error: Box::new(error), message: None, details: Vec::new() }
    }
}

impl Failure {
    /// A failed import or export. `message` names the file.
    pub(crate) fn of_file(cause: FileError, message: String) -> Failure {
        let error = match cause {
            FileError::Open(error) | FileError::Read(error) | FileError::Write(error) => {
                return Failure::File(io::Error::new(error.kind(), message));
            }
            FileError::Database(error) | FileError::Document { error, .. } => error,
            other => refused(other.to_string()),
        };
        Failure::Database { error: Box::new(error), message: Some(message), details: Vec::new() }
    }

    /// The same failure after `changed` documents were changed.
    pub(crate) fn after(self, changed: u64) -> Failure {
        let (cause, message) = match self {
            Failure::Database { error, message, .. } => (error, message),
            Failure::File(error) => (Box::new(Error::Storage { reason: error.to_string() }), None),
        };
        let error = Box::new(Error::PartlyDone { changed, cause });
        let message = message.map(|message| format!("{message}; {changed} were stored before"));
        Failure::Database { error, message, details: Vec::new() }
    }

    /// Adds an item to `details` of the exception.
    pub(crate) fn with(mut self, name: &'static str, value: Reply) -> Failure {
        if let Failure::Database { details, .. } = &mut self {
            details.push((name, value));
        }
        self
    }

    pub(crate) fn raised(self, py: Python<'_>) -> PyErr {
        self.exception(py).unwrap_or_else(|error| error)
    }

    fn exception(self, py: Python<'_>) -> PyResult<PyErr> {
        let (error, message, more) = match self {
            Failure::Database { error, message, details } => (*error, message, details),
            Failure::File(error) => return Ok(error.into()),
        };
        let details = PyDict::new(py);
        for (name, value) in status::numbers(&error, Limits::DEFAULT.document_bytes) {
            details.set_item(name, value)?;
        }
        if let Error::PartlyDone { changed, .. } = error {
            details.set_item("changed", changed)?;
        }
        for (name, value) in more {
            details.set_item(name, value.into_python(py)?)?;
        }

        let arguments = (
            message.unwrap_or_else(|| error.to_string()),
            status::reason(&error),
            error.code().as_str(),
            error.outcome().as_str(),
            error.is_retryable(),
            details,
        );
        Ok(PyErr::from_value(py.import("psdb._errors")?.call_method1("of_database", arguments)?))
    }
}

/// Raises the error of a result.
pub(crate) trait OrRaise<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T>;
}

impl<T> OrRaise<T> for psdb::Result<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T> {
        self.map_err(|error| Failure::from(error).raised(py))
    }
}

pub(crate) fn refused(reason: impl Into<String>) -> Error {
    Error::InvalidRequest { reason: reason.into() }
}

/// The exception `psdb.Closed`.
pub(crate) fn closed(py: Python<'_>, message: impl Into<String>) -> PyErr {
    named(py, "Closed", message.into())
}

/// The exception `psdb.InvalidValue`.
pub(crate) fn invalid_value(py: Python<'_>, message: impl Into<String>) -> PyErr {
    named(py, "InvalidValue", message.into())
}

fn named(py: Python<'_>, class: &str, message: String) -> PyErr {
    let made = py.import("psdb._errors").and_then(|errors| errors.call_method1(class, (message,)));
    made.map_or_else(|error| error, PyErr::from_value)
}
