//! `Permit`: what the user of a request may do, for as long as the request lasts.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use http::Extensions;
use psdb::protocol::{Need, Role};
use tonic::{Request, Status};

use super::{Api, failed};
use crate::access::{Access, Bearer, Slot};

type Messages<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The user of a request.
#[derive(Clone)]
pub(super) struct Permit {
    access: Arc<Access>,
    pub(super) bearer: Bearer,
    /// For the audit log.
    slot: Arc<Slot>,
}

impl Api {
    /// The user of this request.
    pub(super) fn permit<T>(&self, request: &Request<T>) -> Permit {
        self.permit_of(request.extensions())
    }

    pub(super) fn permit_of(&self, request: &Extensions) -> Permit {
        let bearer = request.get().cloned().unwrap_or(Bearer::Unknown);
        let slot = request.get().cloned().unwrap_or_default();
        Permit { access: self.access.clone(), bearer, slot }
    }
}

impl Permit {
    /// Checks whether the user may do this now.
    async fn check(&self, need: Need<'_>) -> psdb::Result<()> {
        self.access.check(&self.bearer, need).await
    }

    /// Checks whether the user may write now to the database that a stream has named.
    pub(super) async fn check_stream_into(&self, database: &str) -> psdb::Result<()> {
        self.slot.note_database(database);
        self.check(Need::Database(Role::Write, database)).await
    }

    /// Whether the user may see something, for lists.
    pub(super) async fn may_see(&self, need: Need<'_>) -> bool {
        self.access.may_see(&self.bearer, need).await
    }

    /// Ends a stream from a database when its user may not read the database any more.
    pub(super) fn guard<T: Send + 'static>(
        self,
        database: String,
        messages: Messages<T>,
    ) -> Messages<T> {
        let begin = Some((self, database, messages));
        Box::pin(unfold(begin, |state| async {
            let (permit, database, mut messages) = state?;
            let message = messages.next().await?;
            match permit.check(Need::Database(Role::Read, &database)).await {
                Ok(()) => Some((message, Some((permit, database, messages)))),
                Err(refusal) => Some((Err(failed(refusal)), None)),
            }
        }))
    }
}
