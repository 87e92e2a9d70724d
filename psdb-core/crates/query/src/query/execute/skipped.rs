//! What becomes of a document on which a lambda raises: it ends the request, or is skipped.
//!
//! The [`Meter`] of the request says which.

use std::fmt::Display;

use super::executor::id_of;
use crate::codec::ObjectRef;
use crate::query::{EvalError, Meter, Program};
use crate::types::{DocumentId, Result};

/// The documents that a request has left out, because a lambda raised on them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skipped {
    /// How many there are so far.
    pub count: u64,
    /// The first of them in `_id` order, and the exception, such as `ZeroDivisionError: ...`.
    pub first: Option<(DocumentId, String)>,
}

impl Skipped {
    /// Adds the documents that another part of the same scan has skipped.
    pub(crate) fn join(&mut self, later: Skipped) {
        self.count += later.count;
        self.first = self.first.take().or(later.first);
    }

    /// The value in `evaluated`. Returns `None` for a document that is skipped.
    pub(crate) fn value<T>(
        &mut self,
        document: ObjectRef<'_>,
        evaluated: Result<T, EvalError>,
        meter: &Meter,
    ) -> Result<Option<T>> {
        match evaluated {
            Ok(value) => Ok(Some(value)),
            Err(EvalError::Raised(_)) if meter.excuses(id_of(document)) => Ok(None),
            Err(EvalError::Raised(raised)) if meter.skips_errors() => {
                self.add(document, &raised);
                Ok(None)
            }
            Err(error) => Err(error.on_document(id_of(document))),
        }
    }

    /// Whether `filter` is true of `document`. Every document matches if there is no filter.
    #[inline]
    pub fn matches<'d>(
        &mut self,
        filter: Option<&Program>,
        document: impl Into<ObjectRef<'d>>,
        meter: &Meter,
    ) -> Result<bool> {
        let Some(filter) = filter else { return Ok(true) };
        let document = document.into();
        match filter.matches_within(document, meter) {
            Ok(matches) => Ok(matches),
            Err(EvalError::Limit(limit)) if meter.skips_costly() => {
                self.add(document, &format_args!("QueryLimit: {limit}"));
                Ok(false)
            }
            failed => Ok(self.value(document, failed, meter)?.unwrap_or(false)),
        }
    }

    fn add(&mut self, document: ObjectRef<'_>, raised: &dyn Display) {
        self.count += 1;
        let id = id_of(document);
        if self.first.as_ref().is_none_or(|(first, _)| id < first.as_str()) {
            self.first = Some((DocumentId::from(id), raised.to_string()));
        }
    }
}
