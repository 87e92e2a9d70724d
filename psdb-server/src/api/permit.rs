//! `Permit`: what the user of a request may do, for as long as the request lasts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use http::Extensions;
use psdb::internal::protocol::{Effect, Need, Operation, Role, UserKey};
use psdb::internal::wire::methods::Target;
use tonic::Request;
use tonic::metadata::MetadataMap;

use super::streams::MessageStream;
use super::{Api, failed, timeout_of};
use crate::access::{Access, AuditSlot, Bearer, Owner, describe};

/// The user of a request.
#[derive(Clone)]
pub(super) struct Permit {
    access: Arc<Access>,
    pub(super) bearer: Bearer,
    /// The timeout of the request.
    pub(super) timeout: Duration,
    /// For the audit log.
    slot: Arc<AuditSlot>,
}

/// The permissions that a transaction or a stream needs: a role for each of its databases.
#[derive(Default)]
pub(super) struct Needs {
    roles: BTreeMap<String, Role>,
    writes: bool,
    bytes: usize,
}

impl Needs {
    pub(super) fn add(&mut self, target: Target<'_>) {
        let Need::Database(role, database) = target.need() else { return };
        self.writes |= target.operation.effect() != Effect::Reads;
        if let Some(known) = self.roles.get_mut(database) {
            *known = role.max(*known);
        } else {
            self.bytes += size_of::<(String, Role)>() + database.len();
            self.roles.insert(database.to_owned(), role);
        }
    }

    /// About how much memory they have.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// What they are needed for, for the audit log.
    pub(super) fn action(&self) -> String {
        self.iter().map(|need| need.action()).collect::<Vec<_>>().join(", ")
    }

    fn iter(&self) -> impl Iterator<Item = Need<'_>> {
        self.roles.iter().map(|(database, role)| Need::Database(*role, database))
    }
}

impl Api {
    /// The user of this request.
    pub(super) fn permit<T>(&self, request: &Request<T>) -> Permit {
        self.permit_of(request.metadata(), request.extensions())
    }

    fn permit_of(&self, headers: &MetadataMap, request: &Extensions) -> Permit {
        let bearer = request.get().cloned().unwrap_or(Bearer::Unknown);
        let slot = request.get().cloned().unwrap_or_default();
        Permit { access: self.access.clone(), bearer, timeout: timeout_of(headers), slot }
    }
}

impl Permit {
    /// Describes the request for the audit log. Only the first description counts.
    pub(super) async fn describe(&self, operation: Operation, subject: &str) {
        self.describe_as(operation.effect(), describe(operation, subject, &[])).await;
    }

    /// As [`Permit::describe`], with more details than an operation and its subject have.
    pub(super) async fn describe_as(&self, effect: Effect, action: String) {
        self.access.describe(&self.slot, &self.bearer, effect, action).await;
    }

    /// Notes the database of a stream for the audit log.
    pub(super) fn note_database(&self, name: &str) {
        self.slot.note_database(name);
    }

    /// Notes the transaction of the request for the audit log, unless `id` is empty.
    pub(super) fn note_transaction(&self, id: &str) {
        if !id.is_empty() {
            self.slot.note_transaction(id);
        }
    }

    /// Checks whether the user may do this now, and returns its key.
    pub(super) async fn admit(&self, need: Need<'_>) -> psdb::Result<Option<UserKey>> {
        self.access.admit(&self.bearer, need).await
    }

    /// Waits until the user may not do this any more, and returns the refusal.
    pub(super) async fn revoked(&self, need: Need<'_>) -> psdb::Error {
        self.access.revoked(&self.bearer, need).await
    }

    /// Runs `work`, and drops it as soon as the user may not do this any more.
    pub(super) async fn unless_revoked<T>(
        &self,
        need: Need<'_>,
        work: impl Future<Output = T>,
    ) -> psdb::Result<T> {
        tokio::select! {
            biased;
            refusal = self.revoked(need) => Err(refusal),
            done = work => Ok(done),
        }
    }

    /// The user as the owner of transactions, if it may send requests now.
    pub(super) async fn owner(&self) -> psdb::Result<Owner> {
        self.access.owner(&self.bearer).await
    }

    /// Describes a request for several databases, and does the same as [`Permit::admit`].
    pub(super) async fn admit_all(&self, needs: &Needs) -> psdb::Result<Option<UserKey>> {
        let effect = if needs.writes { Effect::Writes } else { Effect::Reads };
        self.describe_as(effect, needs.action()).await;
        self.checker().await?(needs)?;
        self.admit(Need::User).await
    }

    /// A function that checks needs by the present rules, and does not wait.
    pub(super) async fn checker(&self) -> psdb::Result<impl FnOnce(&Needs) -> psdb::Result<()>> {
        let rules = self.access.rules().await?;
        Ok(move |needs: &Needs| {
            needs.iter().try_for_each(|need| self.access.check_by(&rules, &self.bearer, need))
        })
    }

    /// Whether the user may see something, for lists.
    pub(super) async fn may_see(&self, need: Need<'_>) -> bool {
        self.access.may_see(&self.bearer, need).await
    }

    /// Ends a stream when its user has lost one of the permissions for it.
    pub(super) fn guard<T: Send + 'static>(
        self,
        needs: Needs,
        messages: MessageStream<T>,
    ) -> MessageStream<T> {
        let begin = Some((self, needs, messages));
        Box::pin(unfold(begin, move |state| async move {
            let (permit, needs, mut messages) = state?;
            let message = messages.next().await?;
            match permit.checker().await.and_then(|check| check(&needs)) {
                Ok(()) => Some((message, Some((permit, needs, messages)))),
                Err(refusal) => Some((Err(failed(refusal)), None)),
            }
        }))
    }
}
