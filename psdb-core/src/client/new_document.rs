//! A document on its way into a database, inside a transaction or outside.

use bytes::Bytes;

use crate::codec::EncodedDocument;
use crate::protocol::{Commit, Expected, WriteOp};
use crate::types::{DocumentId, Result, Timestamp};

/// A document that is about to be stored.
pub(crate) struct NewDocument {
    /// `None` if the client has to generate it.
    pub(crate) id: Option<DocumentId>,
    /// Its body, or its stored form if it `has_metadata`.
    pub(crate) bytes: Bytes,
    pub(crate) has_metadata: bool,
}

impl NewDocument {
    /// A document to insert.
    pub(crate) fn of_body(id: Option<DocumentId>, body: &EncodedDocument) -> NewDocument {
        NewDocument { id, bytes: body.bytes().clone(), has_metadata: false }
    }

    /// A document to store with its metadata.
    pub(crate) fn of_stored(stored: &EncodedDocument) -> Result<NewDocument> {
        let id = Some(stored.metadata()?.id);
        Ok(NewDocument { id, bytes: stored.bytes().clone(), has_metadata: true })
    }

    /// The commit that stores it. `is_repeat` if an earlier document of its call has this id.
    pub(crate) fn commit(&self, id: &DocumentId, is_repeat: bool) -> Commit {
        let mut commit = Commit::of(if self.has_metadata {
            WriteOp::Restore { document: self.bytes.clone() }
        } else {
            WriteOp::Insert { id: id.clone(), body: self.bytes.clone() }
        });
        if is_repeat {
            commit.conditions.push(Expected::CreatedAt { id: id.clone(), time: self.created_at() });
        }
        commit
    }

    /// When it was created, if it has metadata. A stored copy of it has the same time.
    fn created_at(&self) -> Timestamp {
        let stored = self.has_metadata.then(|| EncodedDocument::from_verified(self.bytes.clone()));
        stored.and_then(|it| it.metadata().ok()).map_or(Timestamp(0), |it| it.created_at)
    }
}
