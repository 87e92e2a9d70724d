//! Requests that the client of an embedded database passes to its worker without a message.
//!
//! They borrow their parts, and have no request id: they are never lost or repeated. A worker may
//! decline each of them, and the client then sends a message.
//!
//! **See also:** `worker::write::small_writes` and `worker::write::transactions::requests`, which
//! answer them.

use crate::protocol::{Commit, DocumentChange, Expected, Seen, TransactionPart};
use crate::query::BoundPrograms;
use crate::types::{DatabaseId, DocumentId, ShardId};

/// A write without an idempotency key.
#[derive(Clone, Copy)]
pub struct SmallWrite<'a> {
    pub(crate) shard: ShardId,
    pub(crate) work: SmallWork<'a>,
}

/// What a [`SmallWrite`] asks for. Its response is that to the message.
#[derive(Clone, Copy)]
pub(crate) enum SmallWork<'a> {
    /// As `Work::Commits`.
    Commits(DatabaseId, &'a [Commit]),
    /// As `Work::Change`, by an id.
    Change(DatabaseId, (&'a DocumentChange, &'a BoundPrograms), &'a [Expected]),
    /// As `TransactionRequest::Prepare`, for the only part of a transaction.
    Vote(&'a TransactionPart),
}

/// A read by ids in a transaction.
pub struct SmallRead<'a> {
    pub(crate) shard: ShardId,
    pub(crate) database: DatabaseId,
    pub(crate) ids: &'a [DocumentId],
    /// What the transaction has read before.
    pub(crate) seen: Seen,
}
