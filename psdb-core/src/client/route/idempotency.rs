//! Idempotency keys: a caller gives its write a key, and can send it again through any client.
//!
//! A key belongs to its user. The key of a write of documents also belongs to the database. Other
//! users, and writes to other databases, can use the same key for something else.
//!
//! A key is a session of its own with one write in it (or one for each batch, if a write is sent in
//! several batches). The groups remember this session like any other. A group may have forgotten it
//! when a retry comes, and then cannot distinguish the retry from a new write. So the caller must
//! say that it is a retry.
//!
//! A group remembers the writes of the last hour. So for a retry that the group does not know, the
//! time matters when the write was first sent:
//!
//! - Within the last hour: no earlier attempt was applied, so the retry is.
//! - Longer ago, or the caller does not say: the retry fails with [`Error::SessionEvicted`], and
//!   its outcome is unknown.
//! - The write only inserts documents whose `_id` is made from the key: the retry is applied at any
//!   time. A document that exists counts as inserted if it has the same fields (`reinsert`). A
//!   document that was deleted since is inserted again.
//!
//! Invariant: a retry is never applied as a new write, except for these insertions.
//!
//! **Not supported:** detecting that a key was used on another shard, for a write by `_id`. It is
//! then applied as a new one.

use std::time::Duration;

use crate::protocol::{Commit, RequestOwner, UserKey, WriteOp};
use crate::sharding::HashVersion;
use crate::types::{ClientId, DatabaseId, DocumentId, Error, LogIndex, RequestId, Result, ShardId};

/// The longest key, in bytes.
const NAME_BYTES: usize = 64;

/// An idempotency key: the caller's own name for one write, by which the write is applied once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamedRequest {
    session: ClientId,
    user: Option<UserKey>,
    retry: bool,
    sent_ago: Option<Duration>,
    names_documents: bool,
    /// The shard that keeps the receipt of a transaction with this key, if the key does not select
    /// it.
    home: Option<ShardId>,
}

impl NamedRequest {
    /// Makes a key from `name`: 1 to 64 of `A-Z a-z 0-9 _ -`, such as a UUID. Use it for no other
    /// write of this user to this database.
    ///
    /// Set `retry` if the write may have been sent before with this key.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidName`] if `name` has other characters or another length.
    pub fn new(name: &str, retry: bool) -> Result<NamedRequest> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        if name.is_empty() || name.len() > NAME_BYTES || !name.chars().all(allowed) {
            return Err(Error::InvalidName {
                kind: "request id".into(),
                name: name.chars().take(NAME_BYTES).collect(),
                reason: format!("1 to {NAME_BYTES} of A-Z, a-z, 0-9, '_' and '-' are allowed"),
            });
        }
        Ok(NamedRequest {
            session: session_of(name),
            user: None,
            retry,
            sent_ago: None,
            names_documents: false,
            home: None,
        })
    }

    /// Marks the write as a retry that was first sent `age` ago. Within an hour after the first
    /// sending, a retry is applied if no earlier attempt was, however many other writes there were.
    pub fn first_sent_ago(self, age: Duration) -> NamedRequest {
        NamedRequest { retry: true, sent_ago: Some(age), ..self }
    }

    /// The same key, as one of this user.
    pub(crate) fn of_user(self, user: Option<UserKey>) -> NamedRequest {
        NamedRequest { user, ..self }
    }

    /// The key of one of the transactions that a write to `database` needs. The shard `home` of
    /// that database keeps its receipt.
    pub(crate) fn part_in(
        self,
        (database, home): (DatabaseId, ShardId),
        [a, b]: [u64; 2],
    ) -> NamedRequest {
        let own = [self.session.0, a, b, database.0].map(u64::to_le_bytes).concat();
        let session = ClientId(HashVersion::V1.hash(&[b"part-in/", &own]));
        NamedRequest { session, home: Some(home), ..self }
    }

    /// As [`NamedRequest::part_in`], but the same for all databases that ever have this name.
    pub(crate) fn part_by_name(self, database: &str, [a, b]: [u64; 2]) -> NamedRequest {
        let own = [self.session.0, a, b].map(u64::to_le_bytes).concat();
        let session = HashVersion::V1.hash(&[b"part/", &own, database.as_bytes()]);
        NamedRequest { session: ClientId(session), ..self }
    }

    /// The shard that keeps the receipt of a [`NamedRequest::part_in`].
    pub(crate) fn home(self) -> Option<ShardId> {
        self.home
    }

    /// The hash of the key.
    pub(crate) fn hash(self) -> u64 {
        self.session.0
    }

    /// Who sends the write.
    pub(crate) fn owner(self) -> RequestOwner {
        RequestOwner { user: self.user, has_key: true, is_first: !self.retry }
    }

    /// How long ago the write was first sent, if that is known.
    pub(crate) fn sent_ago(self) -> Option<Duration> {
        self.sent_ago
    }

    /// An id that decides a shard for all attempts: that of the document at `position`, if its
    /// own id is generated or not known yet.
    pub(crate) fn stand_in(self, position: usize) -> DocumentId {
        format!("{:016x}-{position}", self.session.0).into()
    }

    /// See [`NamedRequest::with_ids_from_name`].
    pub(crate) fn names_documents(self) -> bool {
        self.names_documents
    }

    /// Whether these commits only insert documents whose `_id` is made from this key.
    pub(crate) fn makes_ids_of(self, commits: &[Commit]) -> bool {
        let is_insert = |operation: &WriteOp| matches!(operation, WriteOp::Insert { .. });
        self.names_documents && commits.iter().flat_map(|commit| &commit.mutations).all(is_insert)
    }

    /// Whether the write may have been sent before.
    pub(crate) fn is_retry(self) -> bool {
        self.retry
    }

    /// The request id of the key's write number `sequence` to one group.
    pub(crate) fn request(self, sequence: u64, observed: LogIndex) -> RequestId {
        RequestId { client: self.session, sequence, settled_below: 1, observed }
    }
}

impl NamedRequest {
    /// Declares that each inserted document has an `_id` made from this key. Such documents can be
    /// inserted again at any time. If another document has the `_id`, the insertion fails with
    /// [`Error::DocumentExists`].
    pub fn with_ids_from_name(self) -> NamedRequest {
        NamedRequest { names_documents: true, ..self }
    }
}

/// The session of a key.
fn session_of(name: &str) -> ClientId {
    // The prefix separates keys from other texts that are hashed with the ring's hash function.
    ClientId(HashVersion::V1.hash(&[b"request/", name.as_bytes()]))
}
