//! Commits: the one way in which documents are written.
//!
//! ```text
//! client   CommitRequest { work }     commits, or what the leader has to plan
//! log      Commits { commits, memo }  each commit: conditions and mutations, all or nothing
//! answer   Committed { results, memo }
//! ```
//! The shard keeps the answer under the request id. With the memo in it, a repeated request learns
//! everything that the first attempt has done, also if another client sends it.
//!
//! Each part is an enum, or a list of enums. So a later level adds variants, and needs no new
//! message.
//!
//! **See also:** `shard::write` applies commits, `worker::write::changes` and `worker::write::many`
//! plan them, `client::write` sends them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{DocumentChange, Edit, Returned, SkippedDocuments, WriteOp, WriteReceipt, Written};
use crate::query::Bindings;
use crate::types::{DatabaseId, DocumentId, Error, LogIndex, RequestId, ShardId, Term, Timestamp};

/// The largest returned document that is kept for a retry, in its stored form.
pub(crate) const KEPT_DOCUMENT_BYTES: usize = 256 << 10;

/// Mutations that are applied together if all conditions hold and none is refused. Otherwise
/// nothing changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Commit {
    /// What has to be true before the first mutation.
    pub conditions: Vec<Expected>,
    /// The mutations, in order.
    pub mutations: Vec<WriteOp>,
}

impl Commit {
    /// A commit of one mutation without conditions.
    pub(crate) fn of(mutation: WriteOp) -> Commit {
        Commit { conditions: Vec::new(), mutations: vec![mutation] }
    }

    /// The documents that it changes, except restored ones.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &DocumentId> {
        self.mutations.iter().filter_map(WriteOp::id)
    }

    /// Whether it stores anything.
    pub(crate) fn grows(&self) -> bool {
        self.mutations.iter().any(|mutation| !matches!(mutation, WriteOp::Delete { .. }))
    }

    /// About how many bytes it takes in a message.
    pub(crate) fn size_bytes(&self) -> usize {
        let conditions = self.conditions.iter().map(|condition| condition.id().as_str().len() + 16);
        conditions.chain(self.mutations.iter().map(WriteOp::size_bytes)).sum()
    }
}

/// A condition on one document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// There is no document with this id.
    Absent(DocumentId),
    /// The document is the one that the leader has read.
    Unchanged {
        /// Its id.
        id: DocumentId,
        /// The hash of its stored form.
        digest: u64,
    },
    /// The document is the one that an earlier commit of the same entry was planned to leave.
    Planned {
        /// Its id.
        id: DocumentId,
        /// The hash of its stored form up to its times, which depend on the entry.
        digest: u64,
    },
    /// The document exists, and is not another one that was inserted under its id later.
    CreatedAt {
        /// Its id.
        id: DocumentId,
        /// Its `_created_at`.
        time: Timestamp,
    },
    /// It always holds. The commit gives the document fields that it had earlier, so an expiry
    /// accepts whatever time they have.
    Undone(DocumentId),
}

impl Expected {
    /// The document that the condition is about.
    pub(crate) fn id(&self) -> &DocumentId {
        match self {
            Expected::Absent(id)
            | Expected::Undone(id)
            | Expected::Unchanged { id, .. }
            | Expected::Planned { id, .. }
            | Expected::CreatedAt { id, .. } => id,
        }
    }
}

/// A write to one database on one shard.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommitRequest {
    /// Makes a repeated request apply once.
    pub request: RequestId,
    /// The database.
    pub database: DatabaseId,
    /// See [`Memo::content`].
    pub content: Option<u64>,
    /// What to write.
    pub work: Work,
}

/// What a [`CommitRequest`] asks for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Work {
    /// These commits. Each succeeds or fails by itself.
    Commits {
        /// The commits, in order.
        commits: Vec<Commit>,
        /// Whether to answer with [`Note::Ids`].
        keeps_ids: bool,
    },
    /// A change of one document, which the leader computes.
    Change {
        /// The change.
        change: DocumentChange,
        /// Further conditions of the caller.
        conditions: Vec<Expected>,
        /// The values of the parameters of its lambdas.
        bindings: Box<Bindings>,
    },
    /// The next step of a change of all documents that match.
    Many(Box<ManyStep>),
    /// Writes no document, and keeps [`Note::Chosen`] under the request id.
    Choose(Option<ShardId>),
    /// Writes nothing. Returns the newest answer under the idempotency key, or [`Note::Unused`].
    Recall,
}

/// One step of a change of all documents that a lambda matches.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ManyStep {
    /// A random number with which the search can be stopped, as that of a query.
    pub handle: u64,
    /// The lambda.
    pub filter: String,
    /// What to do with each document.
    pub edit: Edit,
    /// The values of the parameters of both lambdas.
    pub bindings: Bindings,
    /// Whether to refuse a filter that has to read every document.
    pub deny_full_scan: bool,
    /// Whether to leave out the documents on which a lambda raises.
    pub skips_errors: bool,
    /// The most documents to change in this step.
    pub max_documents: u32,
    /// What the steps before have done.
    pub progress: Progress,
}

/// How far a change of many documents is on one shard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// How many steps were made.
    pub steps: u64,
    /// The last id that the search has looked at.
    pub after: Option<DocumentId>,
    /// Whether the search has looked at all documents.
    pub is_searched: bool,
    /// The documents that changed between a plan and its entry. They are checked again.
    pub again: Vec<DocumentId>,
    /// How many documents were changed.
    pub changed: u64,
    /// The documents that were skipped.
    pub skipped: SkippedDocuments,
    /// Why the change has ended early.
    pub failure: Option<Error>,
}

/// Commits for one database, as the log has them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Commits {
    /// The database.
    pub database: DatabaseId,
    /// The commits, in order. Each succeeds or fails by itself.
    pub commits: Vec<Commit>,
    /// What to keep with their results.
    pub memo: Memo,
}

/// What a retry has to know besides the results.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Memo {
    /// The hash of the whole call, if it has an idempotency key. It distinguishes a retry from
    /// another write under the same key.
    pub content: Option<u64>,
    /// What the commits mean.
    pub note: Note,
}

/// What the commits of a request mean.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Note {
    /// The results say everything.
    #[default]
    None,
    /// The ids of the mutations, except restored documents. The client has generated some of them.
    Ids(Vec<DocumentId>),
    /// The only commit changes a document as the leader has planned it.
    Change {
        /// The document.
        id: DocumentId,
        /// Which document to answer with.
        returned: Returned,
    },
    /// A change is refused. The only commit checks that the reason is true.
    Refused(Error),
    /// No document matches the filter of a change.
    NoMatch,
    /// The shard on which all attempts of this call search; `None` if no shard has a match.
    Chosen(Option<ShardId>),
    /// The progress after this step, without the results of its commits.
    Many(Box<Progress>),
    /// The idempotency key has no answer. This is never in the log.
    Unused,
}

/// The result of one commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CommitResult {
    /// It was applied.
    Applied {
        /// The version that its last mutation has written or deleted; 0 without mutations.
        version: u64,
    },
    /// This document is not the one that the commit was planned for.
    Conflict(DocumentId),
    /// A mutation, or a condition of the caller, was refused.
    Refused(Error),
    /// This document would gain a value of a unique index. That needs a transaction.
    Unclaimed(DocumentId),
}

impl CommitResult {
    /// The result as the caller of a write gets it.
    pub(crate) fn into_written(self) -> Result<Written, Error> {
        match self {
            CommitResult::Applied { version } => Ok(Written { version }),
            CommitResult::Refused(error) => Err(error),
            CommitResult::Unclaimed(_) => Err(Error::Unclaimed),
            // Only leaders plan, and they plan again after a conflict.
            CommitResult::Conflict(_) => Err(Error::unexpected_response("a shard")),
        }
    }
}

/// The document that a change returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    /// None was requested, or there was none.
    #[default]
    Nothing,
    /// Its stored form.
    Document(Bytes),
    /// It is too large to be kept. These facts tell whether a document at hand is this one.
    TooLarge {
        /// The hash of its stored form.
        digest: u64,
        /// Its `_created_at`.
        created_at: Timestamp,
        /// Its `_updated_at`.
        updated_at: Timestamp,
    },
}

/// The answer to a [`CommitRequest`]. It is the same for all attempts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Committed {
    /// The term of the log entry.
    pub term: Term,
    /// The index of the log entry.
    pub index: LogIndex,
    /// The result of each commit, in order.
    pub results: Vec<CommitResult>,
    /// The memo of the first attempt.
    pub memo: Memo,
    /// The document that [`Note::Change`] asks for.
    pub document: Kept,
}

impl Committed {
    /// The document that has changed since the leader planned a single change. The request then has
    /// no answer yet, and is planned again.
    pub(crate) fn outdated(&self) -> Option<&DocumentId> {
        match (&self.memo.note, self.results.first()) {
            (Note::Change { .. } | Note::Refused(_), Some(CommitResult::Conflict(id))) => Some(id),
            _ => None,
        }
    }

    /// The results, with their position in the log.
    pub(crate) fn into_receipt(self) -> WriteReceipt {
        let results = self.results.into_iter().map(CommitResult::into_written).collect();
        WriteReceipt { term: self.term, index: self.index, results }
    }
}
