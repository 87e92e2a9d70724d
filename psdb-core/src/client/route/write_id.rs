//! The request id of one write to a group, for all its attempts.
//!
//! A group that has forgotten some sessions refuses a write of a client that it does not know
//! ([`Error::SessionEvicted`]): it may have applied this write before. The id then gets a higher
//! `observed` index: all that the group had applied before the write was first sent. With it the
//! group can tell that the write is new.
//!
//! Invariant: the `observed` index of an id was applied before the write was first sent, or no
//! attempt of the write was applied.
//!
//! [`Error::SessionEvicted`]: crate::Error::SessionEvicted

use std::time::Duration;

use super::idempotency::NamedRequest;
use super::session::{Session, Ticket};
use crate::env::{Env, Instant};
use crate::protocol::{Envelope, RequestOwner};
use crate::types::{GroupId, LogIndex, RequestId};

/// The request id of a write: a number of the client's session, or made from an idempotency key.
pub(crate) struct WriteId<'a> {
    env: &'a Env,
    session: &'a Session,
    group: GroupId,
    pub(crate) request: RequestId,
    /// `None` for a write with an idempotency key.
    ticket: Option<Ticket>,
    /// `None` for a write without an idempotency key. Its id is random, so no other write has it.
    pub(crate) owner: Option<RequestOwner>,
    begun: Instant,
    /// How long before `begun` the write was first sent; `None` if not known, or after
    /// [`WriteId::take_age`].
    sent_ago: Option<Duration>,
}

impl<'a> WriteId<'a> {
    /// The id of a write. `name` is the caller's idempotency key, with the number of this write
    /// among the key's writes to this group.
    pub(crate) fn new(
        env: &'a Env,
        session: &'a Session,
        group: GroupId,
        name: Option<(NamedRequest, u64)>,
    ) -> WriteId<'a> {
        let begun = env.instant();
        let Some((idempotency_key, number)) = name else {
            let ticket = session.begin(group);
            let request = ticket.request;
            return WriteId {
                env,
                session,
                group,
                request,
                ticket: Some(ticket),
                owner: None,
                begun,
                sent_ago: None,
            };
        };

        // A retry was first sent earlier, maybe before what this client has observed.
        let observed =
            if idempotency_key.is_retry() { LogIndex(0) } else { session.observed(group) };
        let sent_ago = if idempotency_key.is_retry() {
            idempotency_key.sent_ago()
        } else {
            Some(Duration::ZERO)
        };
        let request = idempotency_key.request(number, observed);
        let owner = Some(idempotency_key.owner());
        WriteId { env, session, group, request, ticket: None, owner, begun, sent_ago }
    }

    /// The message for `request`, which has this id.
    pub(crate) fn owned<R>(&self, request: R) -> Envelope<R> {
        Envelope::from(request).owned_by(self.owner)
    }

    /// Makes this the id of a write that no caller sends before it has the answer from the entry
    /// `index`. The group may then forget the earlier answers of the idempotency key.
    pub(crate) fn follow(&mut self, index: LogIndex) {
        if self.ticket.is_none() {
            self.request.settled_below = self.request.sequence;
            self.request.observed = self.request.observed.max(index);
        }
    }

    /// Makes this the id of a new write that has observed `horizon`. Call it only if no attempt
    /// under the old id was applied.
    pub(crate) fn renew(&mut self, horizon: LogIndex) {
        self.session.observe(self.group, horizon);
        if self.ticket.is_some() {
            let ticket = self.session.begin(self.group);
            self.request = ticket.request;
            self.ticket = Some(ticket);
        } else {
            self.request.observed = horizon;
        }
    }

    /// How long ago the write was first sent, if that is known. Returns it once only: a group's
    /// answer would be the same each time.
    pub(crate) fn take_age(&mut self) -> Option<Duration> {
        let before = self.sent_ago.take()?;
        Some(before + self.env.instant().elapsed_since(self.begun))
    }
}
