//! Scopes: they keep apart the request ids of different users and databases.
//!
//! ```text
//! below level 4   session = the client's id
//! from level 4    session = keyed hash of the user, the database and the client's id
//! ```
//! The leader writes the scope into the log, together with the command. A leader may do that only
//! when the group has reached the level, so a command without a scope can arrive just after the
//! raise. It is refused, and the leader proposes it again.
//!
//! A session from before the raise does not say whose it is. So each scope that needs it gets a
//! copy, unless the request is known to be another one than the session has seen
//! ([`ScopedId::inherits`]).
//!
//! Invariants:
//! 1. From level 4 on, no request gets an answer that was recorded in another scope.
//! 2. A request that was applied below level 4 is not applied again above it.
//!
//! **See also:** `protocol::owner`, which tells the leader the user; `raft_state`, which copies
//! sessions.

use std::hash::Hasher as _;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use super::sessions::Session;
use crate::protocol::RequestOwner;
use crate::types::{ClientId, DatabaseId, RequestId};

/// The scope of a request id, as the log has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Scope {
    /// The session of the client in this scope.
    session: ClientId,
    /// See [`RequestOwner::is_first`].
    is_first: bool,
}

/// A request id with its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScopedId {
    /// The id as the client has sent it.
    pub(crate) id: RequestId,
    pub(crate) scope: Scope,
}

/// Whether a scope gets a copy of the session that its client's id had below level 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Inherits {
    /// The request may be one that this session has answered, or a later one of its client.
    Yes,
    /// The session is another caller's.
    No,
    /// The session is another caller's, unless an earlier attempt of this very call has made it.
    /// Only the client knows whether there was such an attempt.
    Unclear,
}

impl ScopedId {
    /// The id of a write to the documents of `database`, or with `None` of any other change.
    pub(crate) fn new(
        id: RequestId,
        owner: RequestOwner,
        database: Option<DatabaseId>,
    ) -> ScopedId {
        let mut hasher = SipHasher24::new_with_key(&owner.user.map_or([0; 16], |key| key.0));
        hasher.write(&id.client.0.to_le_bytes());
        if let Some(DatabaseId(database)) = database {
            hasher.write(&database.to_le_bytes());
        }
        let scope = Scope { session: ClientId(hasher.finish()), is_first: owner.is_first };
        ScopedId { id, scope }
    }

    /// The id of a request without a user and without a database.
    pub(crate) fn unowned(id: RequestId) -> ScopedId {
        ScopedId::new(id, RequestOwner::default(), None)
    }

    /// The id under which the request is recorded from level 4 on.
    pub(crate) fn in_scope(&self) -> RequestId {
        RequestId { client: self.scope.session, ..self.id }
    }

    /// Whether both may be attempts of one request, at any level.
    pub(crate) fn is_same(&self, other: &ScopedId) -> bool {
        (self.id.client, self.id.sequence) == (other.id.client, other.id.sequence)
    }

    /// Whether the scope of this request continues `earlier`, a session from below level 4.
    pub(super) fn inherits(&self, earlier: &Session) -> Inherits {
        if !earlier.has_seen(self.id.sequence) {
            Inherits::Yes
        } else if self.id.observed >= earlier.used() {
            // The request was first sent after the last use of the session.
            Inherits::No
        } else if self.scope.is_first {
            Inherits::Unclear
        } else {
            Inherits::Yes
        }
    }
}

#[cfg(test)]
mod tests;
