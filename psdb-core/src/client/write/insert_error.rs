//! The error of a call that inserts many documents, with the result of each.

use std::fmt;

use crate::client::route::receipt::Inserted;
use crate::types::{Error, Outcome, Result};

/// A call has not inserted all of its documents. `?` turns it into its [`Error`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct InsertManyError {
    /// [`Error::PartlyDone`] if some documents were inserted, and otherwise why none was. Its
    /// outcome is unknown if any document may be stored.
    pub error: Error,
    /// The result of each document, in their order. Empty if the call has failed as a whole.
    pub results: Vec<Result<Inserted>>,
}

impl InsertManyError {
    /// The result of each document of a call, for a caller that handles the failed ones itself.
    ///
    /// # Errors
    ///
    /// The error of a call that has failed as a whole.
    pub fn results_of(
        ended: Result<Vec<Inserted>, InsertManyError>,
    ) -> Result<Vec<Result<Inserted>>> {
        match ended {
            Ok(inserted) => Ok(inserted.into_iter().map(Ok).collect()),
            Err(InsertManyError { error, results }) if results.is_empty() => Err(error),
            Err(InsertManyError { results, .. }) => Ok(results),
        }
    }
}

impl InsertManyError {
    /// Turns the results of single documents into the result of their whole call.
    ///
    /// # Errors
    ///
    /// If any of the results is an error.
    pub fn check(results: Vec<Result<Inserted>>) -> Result<Vec<Inserted>, InsertManyError> {
        let errors = || results.iter().filter_map(|result| result.as_ref().err());
        let Some(first) = errors().next() else {
            return Ok(results.into_iter().flatten().collect());
        };
        let error = match (results.len() - errors().count()) as u64 {
            0 => errors().find(|it| it.outcome() == Outcome::Unknown).unwrap_or(first).clone(),
            changed => Error::PartlyDone { changed, cause: Box::new(first.clone()) },
        };
        Err(InsertManyError { error, results })
    }
}

impl fmt::Debug for InsertManyError {
    /// Leaves out the results, of which there may be millions.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InsertManyError").field("error", &self.error).finish_non_exhaustive()
    }
}

impl From<Error> for InsertManyError {
    fn from(error: Error) -> InsertManyError {
        InsertManyError { error, results: Vec::new() }
    }
}

impl From<InsertManyError> for Error {
    fn from(failed: InsertManyError) -> Error {
        failed.error
    }
}

#[cfg(test)]
mod tests {
    //! Proves that no error denies a document that may be stored.

    use super::*;

    #[test]
    fn the_outcome_is_unknown_if_that_of_one_document_is() {
        let exists = Error::DocumentExists { id: "a".into() };
        let lost = Error::unexpected_response("a shard");
        for (errors, expected) in [([&exists, &exists], &exists), ([&exists, &lost], &lost)] {
            let results = Vec::from(errors.map(|error| Err(error.clone())));
            let failed = InsertManyError::check(results.clone()).expect_err("none is inserted");
            assert_eq!((&failed.error, &failed.results), (expected, &results));
        }
    }
}
