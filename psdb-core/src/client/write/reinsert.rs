//! Judges documents that exist when an insertion is repeated after its shard has forgotten it.
//!
//! The `_id` of such a document is made from the idempotency key. An earlier attempt may have
//! inserted it, but another user may have had the same key, and any write may name this `_id`.
//!
//! | the stored document | the result |
//! |---|---|
//! | has the fields of the insertion | inserted |
//! | has other fields, and version 1 | `DocumentExists`: another write has inserted it |
//! | has other fields, and was changed | `DocumentExists`, with an unknown outcome |
//!
//! Invariant: a document counts as inserted only if its fields are stored.
//!
//! **See also:** `idempotency` says when an insertion is repeated.

use bytes::Bytes;

use crate::client::route::router::RouterCore;
use crate::codec::EncodedDocument;
use crate::env::Instant;
use crate::protocol::{Commit, WriteOp, Written, shard_calls};
use crate::types::{DatabaseId, DocumentId, Error, Result, ShardId};

impl RouterCore {
    /// Replaces the results of those `commits` that have found their `_id` taken.
    pub(crate) async fn judge_existing(
        &self,
        place: (ShardId, DatabaseId),
        commits: &[Commit],
        results: &mut [Result<Written>],
        deadline: Instant,
    ) {
        for (commit, result) in commits.iter().zip(results) {
            if let ([WriteOp::Insert { id, body }], Err(Error::DocumentExists { .. })) =
                (&commit.mutations[..], &*result)
            {
                let stored = self.stored(place, id, deadline).await.map_err(Error::unsettled);
                *result = stored.and_then(|stored| judge(id, body, stored));
            }
        }
    }

    /// Reads one document. The documents of another write can be large, so each is read alone.
    async fn stored(
        &self,
        (shard, database): (ShardId, DatabaseId),
        id: &DocumentId,
        deadline: Instant,
    ) -> Result<Option<EncodedDocument>> {
        let found = self.ask_shard(shard, shard_calls::Get { database, id: id.clone() }, deadline);
        found.await?.map(|document| self.received(document)).transpose()
    }
}

fn judge(id: &DocumentId, body: &Bytes, stored: Option<EncodedDocument>) -> Result<Written> {
    let exists = Error::DocumentExists { id: id.clone() };
    match stored {
        Some(stored) if stored.without_metadata().bytes() == body => Ok(Written { version: 1 }),
        Some(stored) if stored.metadata()?.version == 1 => Err(exists),
        _ => Err(exists.unsettled()),
    }
}
