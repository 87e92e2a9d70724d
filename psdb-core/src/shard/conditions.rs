//! The conditions of commits: how they are made from a document, and when they hold.
//!
//! A version cannot identify a document, because it begins at 1 again after a deletion. So the
//! leader's conditions have a hash of what it has read, and the caller's have the time of creation.
//!
//! **See also:** `just_deleted`, which makes that time differ between the documents of one id.

use crate::codec::digest;
use crate::codec::{EncodedDocument, Metadata};
use crate::protocol::Expected;
use crate::types::{DocumentId, Error, PlantedBug, Result, is_planted};

/// The condition that a document is still this stored one.
pub(crate) fn unchanged(id: DocumentId, stored: &EncodedDocument) -> Expected {
    Expected::Unchanged { id, digest: digest::hash(stored.bytes()) }
}

/// The condition that a document is this one, whatever its times are.
pub(crate) fn as_planned(id: DocumentId, planned: &EncodedDocument) -> Expected {
    Expected::Planned { id, digest: digest::hash(planned.bytes_before_times()) }
}

/// Whether a condition holds for the document under its id.
///
/// # Errors
///
/// The refusal for the caller, if its own condition does not hold.
pub(crate) fn holds(condition: &Expected, found: Option<&EncodedDocument>) -> Result<bool> {
    match (condition, found) {
        (Expected::Absent(_), found) => Ok(found.is_none()),
        (Expected::Undone(_), _) => Ok(true),
        (Expected::Unchanged { .. } | Expected::Planned { .. }, None) => Ok(false),
        (Expected::Unchanged { digest, .. }, Some(found)) => {
            Ok(*digest == digest::hash(found.bytes()) || is_planted(PlantedBug::ConditionByVersion))
        }
        (Expected::Planned { digest, .. }, Some(found)) => {
            Ok(*digest == digest::hash(found.bytes_before_times()))
        }
        (Expected::CreatedAt { id, .. }, None) => Err(Error::DocumentNotFound { id: id.clone() }),
        (Expected::CreatedAt { time, .. }, Some(found)) => {
            let Metadata { id, version, created_at, .. } = found.metadata()?;
            if created_at == *time {
                return Ok(true);
            }
            Err(Error::VersionConflict { id, expected: version, actual: version })
        }
    }
}
