//! Changes of one document that the leader of its shard plans: with a lambda as the patch, with
//! `upsert` or `unset`, or with a document as the answer.
//!
//! If another write comes in between, the leader plans again. So neither the client nor the caller
//! needs a loop.
//!
//! **See also:** `worker::changes`.

use bytes::Bytes;

use crate::client::database::{Database, shard_of};
use crate::client::document::FromDocument;
use crate::client::legacy;
use crate::client::route::receipt::Updated;
use crate::client::transaction::Editing;
use crate::codec::frame;
use crate::protocol::{CommitResult, Committed, DocumentChange, Expected, Kept, Note, Work};
use crate::query::Bindings;
use crate::types::{DocumentId, Error, Result, ShardId, validate_document_id};

/// A changed document, and the position of the change.
pub(crate) struct Changed {
    pub(crate) updated: Updated,
    pub(crate) document: Option<Bytes>,
}

impl Changed {
    /// Reads the answer to a change; `None` if no document matches.
    pub(crate) fn of(shard: ShardId, committed: Committed) -> Result<Option<Changed>> {
        let Committed { term, index, mut results, memo, document } = committed;
        let (id, version) = match (memo.note, results.pop()) {
            (Note::NoMatch, _) => return Ok(None),
            (Note::Refused(error), _) | (_, Some(CommitResult::Refused(error))) => {
                return Err(error);
            }
            (Note::Change { id, .. }, Some(CommitResult::Applied { version })) => (id, version),
            _ => return Err(Error::unexpected_response(&format!("shard {shard}"))),
        };
        let document = match document {
            Kept::Nothing => None,
            Kept::Document(document) => Some(document),
            Kept::TooLarge { .. } => return Err(Error::ContentLost { id, version }),
        };
        Ok(Some(Changed { updated: Updated { version, shard, term, index }, document }))
    }
}

impl Database {
    /// Changes a document by its id. With `needs_commits`, a shard that cannot check the
    /// `conditions` refuses the change.
    pub(crate) async fn change_by_id(
        &self,
        id: &DocumentId,
        (change, bindings): (&DocumentChange, &Bindings),
        (conditions, needs_commits): (&[Expected], bool),
    ) -> Result<Changed> {
        if let Some(transaction) = self.transaction() {
            validate_document_id(id.as_str())?;
            let changed =
                transaction.change(self, Editing::of_change(change, bindings, conditions));
            return changed.await?.ok_or_else(|| Error::DocumentNotFound { id: id.clone() });
        }

        let router = self.router();
        let call = self
            .begin_call(&|content| content.bytes(&frame::encode(&(change, conditions, bindings))));
        let changed = self.write_routed(call, |route| async move {
            let place @ (shard, _) = (shard_of(&route, id)?, route.info.id);
            if needs_commits {
                Box::pin(self.require_commits(shard, call)).await?;
            }
            if router.has_commits(shard, call).await? {
                let (change, conditions) = (change.clone(), conditions.to_vec());
                let work =
                    Work::Change { change, conditions, bindings: Box::new(bindings.clone()) };
                if let Some(committed) = router.begin_write(place, call, 1).commit(work).await? {
                    return Changed::of(shard, committed);
                }
            }
            let change = change.with_constants(bindings).map_err(|error| call.unsent(error))?;
            legacy::change(router, place, &change, call, 0).await
        });
        changed.await?.ok_or_else(|| Error::DocumentNotFound { id: id.clone() })
    }

    /// The document that a change has returned.
    pub(crate) fn read_changed<T: FromDocument>(&self, document: Bytes) -> Result<T> {
        T::from_document(self.router().received(document)?)
    }
}
