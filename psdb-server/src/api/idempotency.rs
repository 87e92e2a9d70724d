//! Idempotency keys: the `request_id` of a write, with which a caller can send the write again.
//!
//! A document without an `_id` gets an `_id` made from the key, since a retry has to insert the
//! same document on the same shard. The key belongs to the request's user (`Api::client`), but
//! this `_id` does not: if another write has taken it, the insertion fails.
//!
//! **See also:** `psdb::client::NamedRequest`.

use std::time::Duration;

use psdb::client::NamedRequest;
use psdb::proto::v1;
use psdb::{Client, DocumentId, Error, Outcome, Result};

/// A client that writes under the key of the request, if the request has one.
pub(super) fn with_key(client: Client, request: Option<&v1::RequestId>) -> Result<Client> {
    let Some(request) = request else { return Ok(client) };
    Ok(client.named(key_of(request)?))
}

/// Does the same as [`with_key`], for a write in which every document gets its `_id` from the key.
pub(super) fn with_key_for_ids(client: Client, request: Option<&v1::RequestId>) -> Result<Client> {
    let Some(request) = request else { return Ok(client) };
    Ok(client.named(key_of(request)?.with_ids_from_name()))
}

/// The key in a request.
pub(super) fn key_of(request: &v1::RequestId) -> Result<NamedRequest> {
    let key = NamedRequest::new(&request.id, request.retry)?;
    Ok(match request.first_sent_millis_ago {
        0 => key,
        millis => key.first_sent_ago(Duration::from_millis(millis)),
    })
}

/// The same error with an unknown outcome, for a request about a write that may have been applied.
pub(super) fn unsettled(error: Error) -> Error {
    match error.outcome() {
        Outcome::Unknown => error,
        Outcome::NotApplied => Error::Unsettled { cause: Box::new(error) },
    }
}

/// The `_id` for a document without one; `None` if the request has no key.
pub(super) fn default_id(request: Option<&v1::RequestId>) -> Option<DocumentId> {
    request.map(|request| DocumentId::from(request.id.as_str()))
}

/// The `_id` for the document at `position` of a message, if it has none.
pub(super) fn default_id_at(
    request: Option<&v1::RequestId>,
    position: usize,
) -> Option<DocumentId> {
    request.map(|request| DocumentId::from(format!("{}-{position}", request.id)))
}
