//! `Scope`: the client for one request about documents, inside a transaction or outside.
//!
//! The code that answers such a request does not know the difference.

use std::ops::Deref;

use psdb::proto::v1;
use psdb::protocol::{Need, Role};
use psdb::transport::BoxFuture;
use psdb::{Client, Error, Result};
use tonic::{Request, Status};

use super::open_transactions::Call;
use super::permit::Permit;
use super::{Api, failed, idempotency};

/// What a request works on, and how.
#[derive(Clone, Copy)]
pub(super) struct Target<'r> {
    pub(super) role: Role,
    pub(super) database: &'r str,
    /// Empty outside of a transaction.
    pub(super) transaction: &'r str,
    pub(super) key: Option<&'r v1::RequestId>,
}

impl<'r> Target<'r> {
    /// A read outside of a transaction.
    pub(super) fn reading(database: &'r str) -> Target<'r> {
        Target { role: Role::Read, database, transaction: "", key: None }
    }

    pub(super) fn need(self) -> Need<'r> {
        Need::Database(self.role, self.database)
    }
}

/// A request about the documents of one database.
pub(super) trait Targeted {
    fn target(&self) -> Target<'_>;
}

/// Implements [`Targeted`] for requests with the usual fields.
macro_rules! targeted {
    (reads: $($read:ident),*; writes: $($write:ident),*;) => {
        $(impl Targeted for v1::$read {
            fn target(&self) -> Target<'_> {
                Target { transaction: &self.transaction, ..Target::reading(&self.database) }
            }
        })*
        $(impl Targeted for v1::$write {
            fn target(&self) -> Target<'_> {
                Target {
                    role: Role::Write,
                    database: &self.database,
                    transaction: &self.transaction,
                    key: self.request_id.as_ref(),
                }
            }
        })*
    };
}

targeted! {
    reads: GetDocumentRequest, GetDocumentByIndexRequest, QueryDocumentsRequest,
        CountDocumentsRequest, GroupDocumentsRequest, ListDistinctValuesRequest;
    writes: InsertDocumentRequest, InsertDocumentsRequest, UpdateDocumentRequest,
        ReplaceDocumentRequest, DeleteDocumentRequest, UpsertDocumentByIndexRequest,
        FindAndUpdateDocumentRequest, FindAndDeleteDocumentRequest, UpdateDocumentsRequest,
        DeleteDocumentsRequest;
}

impl Targeted for v1::ExplainQueryRequest {
    fn target(&self) -> Target<'_> {
        self.query.as_ref().map_or(Target::reading(""), Targeted::target)
    }
}

/// A client for one request. Keep it until the request is answered.
pub(super) struct Scope {
    client: Client,
    call: Option<Call>,
}

impl Scope {
    /// The result of a write, unless the node has no room for it in its transaction.
    pub(super) fn kept<T>(&self, written: Result<T>) -> Result<T> {
        self.call.as_ref().map_or(Ok(()), Call::count).and(written)
    }
}

impl Deref for Scope {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Api {
    /// As [`Api::client`], with the transaction or the idempotency key of the request.
    pub(super) fn scope<'a>(
        &'a self,
        request: &'a Request<impl Targeted>,
    ) -> BoxFuture<'a, Result<Scope, Status>> {
        self.admit_to(request.get_ref().target(), self.permit(request))
    }

    /// The part of [`Api::scope`] that is compiled once for all types of requests.
    #[inline(never)]
    fn admit_to<'a>(
        &'a self,
        target: Target<'a>,
        permit: Permit,
    ) -> BoxFuture<'a, Result<Scope, Status>> {
        Box::pin(async move {
            permit.note_transaction(target.transaction);
            permit.describe(target.need(), target.need().action()).await;
            self.scope_of(target, &permit).await.map_err(failed)
        })
    }

    /// The client for a request, or for one message of a stream, if its user may send it now.
    pub(super) async fn scope_of(&self, target: Target<'_>, permit: &Permit) -> Result<Scope> {
        let user = permit.admit(target.need()).await?;
        if target.transaction.is_empty() {
            let client = self.client_of(user, permit.timeout);
            return Ok(Scope { client: idempotency::with_key(client, target.key)?, call: None });
        }

        if target.key.is_some() {
            let reason = "a request in a transaction has no request_id; name the transaction";
            return Err(Error::InvalidRequest { reason: reason.into() });
        }
        let (client, call) = self.transactions.enter(permit.owner().await?, target)?;
        Ok(Scope { client: client.with_timeout(permit.timeout), call })
    }
}
