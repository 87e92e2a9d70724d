//! What the requests to a shard carry, and the answers.
//!
//! Documents are sent in binary form ([`crate::codec::EncodedDocument`]), and queries as the text
//! of Python lambdas, with the values of their parameters in the [`super::Envelope`].
//!
//! The results of a query come in pages. The answer to [`ShardRequest::Query`] has the first page.
//! [`ShardRequest::NextPage`] returns the others. Meanwhile the worker keeps a cursor with a
//! snapshot of the shard, which costs O(1). So all pages show the same state.
//!
//! If a request takes long, the worker answers [`ShardResponse::Working`], and the client asks
//! again with [`ShardRequest::NextPage`] (long poll). So each message is answered soon, however
//! long the query takes.
//!
//! The client chooses a random *handle* for each query. With it, [`ShardRequest::CloseCursor`]
//! stops a query even before its first answer has arrived.
//!
//! **See also:** `shard_calls` for the requests; `worker` and `shard`, which answer them.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::backup::{DatabaseTotals, DocumentBlock};
use super::{
    Commit, CommitRequest, Committed, ConstraintResponse, Definition, FeedPage, FeedState, Horizon,
    LookedUp, ReplicaLookedUp, ShardRequest, TransactionRequest, TransactionResponse, Work,
};
use crate::query::pipeline::Report;
use crate::query::search::TextCounts;
use crate::query::{Asked, Brief, ByPurpose, Lambda, PlanTree, Program, QuerySpec, Skipped};
use crate::types::{Address, DatabaseId, DocumentId, Error, LogIndex, RequestId, Term, Value};

impl ShardRequest {
    /// Returns the database and the handle, if this request starts a query.
    pub fn query(&self) -> Option<(DatabaseId, u64)> {
        match self {
            ShardRequest::Query { database, handle, .. }
            | ShardRequest::Pipeline { database, handle, .. }
            | ShardRequest::Count { database, handle, .. }
            | ShardRequest::CountWords { database, handle, .. }
            | ShardRequest::Explain { database, handle, .. } => Some((*database, *handle)),
            ShardRequest::Commit(CommitRequest { database, work: Work::Many(step), .. }) => {
                Some((*database, step.handle))
            }
            _ => None,
        }
    }

    /// Returns the database, if this is a query that may be short enough for a lookup.
    pub(crate) fn lookup_database(&self) -> Option<DatabaseId> {
        match self {
            ShardRequest::Pipeline { .. }
            | ShardRequest::CountWords { .. }
            | ShardRequest::Explain { .. } => None,
            request => request.query().map(|(database, _)| database),
        }
    }

    /// About how many bytes the documents in this request take.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            ShardRequest::Commit(CommitRequest { work: Work::Commits { commits, .. }, .. }) => {
                commits.iter().map(Commit::size_bytes).sum()
            }
            ShardRequest::Pipeline { part, .. } => part.size_bytes(),
            ShardRequest::Migrate(batch) => batch.size_bytes(),
            ShardRequest::Transaction(request) => match &**request {
                TransactionRequest::Prepare { part, .. } => part.size_bytes(),
                _ => 0,
            },
            _ => 0,
        }
    }

    /// Replaces the request id, if this is a write.
    pub(crate) fn set_request_id(&mut self, id: RequestId) {
        match self {
            ShardRequest::Commit(CommitRequest { request, .. }) => *request = id,
            ShardRequest::Transaction(request) => {
                if let TransactionRequest::Prepare { request, .. } = &mut **request {
                    *request = id;
                }
            }
            _ => {}
        }
    }

    /// The database whose documents this request writes.
    pub(crate) fn written_database(&self) -> Option<DatabaseId> {
        match self {
            ShardRequest::Commit(CommitRequest { database, .. }) => Some(*database),
            _ => None,
        }
    }
}

/// One operation on one document.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WriteOp {
    /// Stores a new document.
    Insert {
        /// The new document's id.
        id: DocumentId,
        /// The encoded fields, without metadata.
        body: Bytes,
    },
    /// Sets the top-level fields of `patch` in the document. The other fields stay.
    Update {
        /// The document.
        id: DocumentId,
        /// The encoded fields to set.
        patch: Bytes,
        /// The version it must have, if that matters.
        if_version: Option<u64>,
    },
    /// Replaces all fields of the document.
    Replace {
        /// The document.
        id: DocumentId,
        /// The encoded new fields.
        body: Bytes,
        /// The version it must have, if that matters.
        if_version: Option<u64>,
    },
    /// Deletes the document.
    Delete {
        /// The document.
        id: DocumentId,
        /// The version it must have, if that matters.
        if_version: Option<u64>,
    },
    /// Stores a document of a backup exactly as it was, with its version and its times. If the same
    /// document is stored already, nothing changes.
    Restore {
        /// The encoded document, with its metadata.
        document: Bytes,
    },
}

impl WriteOp {
    /// Whether the document has a version and times that its sender chooses.
    pub(crate) fn is_restore(&self) -> bool {
        matches!(self, WriteOp::Restore { .. })
    }

    /// The document; `None` for a restored one, whose id is among its fields.
    pub(crate) fn id(&self) -> Option<&DocumentId> {
        match self {
            WriteOp::Insert { id, .. }
            | WriteOp::Update { id, .. }
            | WriteOp::Replace { id, .. }
            | WriteOp::Delete { id, .. } => Some(id),
            WriteOp::Restore { .. } => None,
        }
    }

    /// The encoded fields that it sets; `None` for a deletion and for a restored document.
    pub(crate) fn fields(&self) -> Option<&Bytes> {
        match self {
            WriteOp::Insert { body, .. }
            | WriteOp::Replace { body, .. }
            | WriteOp::Update { patch: body, .. } => Some(body),
            WriteOp::Delete { .. } | WriteOp::Restore { .. } => None,
        }
    }

    /// About how many bytes the operation takes in a message.
    pub(crate) fn size_bytes(&self) -> usize {
        /// Room for what is neither the id nor the document.
        const OVERHEAD: usize = 24;
        let (id, document) = match self {
            WriteOp::Insert { id, body } | WriteOp::Replace { id, body, .. } => {
                (Some(id), body.len())
            }
            WriteOp::Update { id, patch, .. } => (Some(id), patch.len()),
            WriteOp::Delete { id, .. } => (Some(id), 0),
            WriteOp::Restore { document } => (None, document.len()),
        };
        id.map_or(0, |id| id.as_str().len()) + document + OVERHEAD
    }
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The document's new version. For a deletion, the version that was deleted.
    pub version: u64,
}

/// The results of a write, and its position in the shard's log.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteReceipt {
    /// The term of its log entry.
    pub term: Term,
    /// The index of its log entry.
    pub index: LogIndex,
    /// The result of each operation, in order.
    pub results: Vec<Result<Written, Error>>,
}

/// A key to sort by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The lambda that computes the key.
    pub key: String,
    /// Whether the largest key comes first.
    pub descending: bool,
}

/// A query, as each shard gets it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Query {
    /// The lambda that selects documents; `None` selects all.
    pub filter: Option<String>,
    /// The order of the results; `None` for the order of `_id`.
    pub order: Option<Order>,
    /// How many results this shard has to return at most: the user's skip + limit.
    pub limit: Option<u64>,
    /// The lambda that computes the result for each document; `None` for the documents themselves.
    pub select: Option<String>,
    /// Whether its lambdas are evaluated as in Python, and on every document.
    pub strict: bool,
    /// Whether to refuse a query that has to read every document.
    pub deny_full_scan: bool,
    /// Returns only results after this position in the order.
    pub after: Option<After>,
}

impl Query {
    /// What each shard has to do for a query.
    pub(crate) fn of(spec: QuerySpec) -> Query {
        let QuerySpec { filter, sort, descending, skip, limit, select, strict, .. } = spec;
        Query {
            filter: filter.map(Lambda::into_text),
            order: sort.map(|key| Order { key: key.into_text(), descending }),
            limit: limit.map(|limit| limit.saturating_add(skip)),
            select: select.map(Lambda::into_text),
            strict,
            deny_full_scan: false,
            after: None,
        }
    }

    /// The texts of its lambdas.
    pub(crate) fn lambdas(&self) -> ByPurpose<Option<&str>> {
        let key = self.order.as_ref().map(|order| order.key.as_str());
        [self.filter.as_deref(), key, self.select.as_deref()]
    }

    pub(crate) fn lambdas_mut(&mut self) -> ByPurpose<Option<&mut String>> {
        let key = self.order.as_mut().map(|order| &mut order.key);
        [self.filter.as_mut(), key, self.select.as_mut()]
    }

    /// This query with its compiled lambdas.
    pub(crate) fn asked<'q>(&self, programs: &'q ByPurpose<Option<Program>>) -> Asked<'q> {
        let [filter, key, select] = programs.each_ref().map(Option::as_ref);
        let order = key.zip(self.order.as_ref().map(|order| order.descending));
        Asked { filter, order, limit: self.limit, select, strict: self.strict }
    }

    /// As [`Query::asked`], to be run within a small budget.
    pub(crate) fn brief<'q>(&'q self, programs: &'q ByPurpose<Option<Program>>) -> Brief<'q> {
        let after = self.after.as_ref().map(|after| (&after.key, &after.id));
        let deny_full_scan = self.deny_full_scan;
        Brief {
            asked: self.asked(programs),
            after,
            deny_full_scan,
            is_count: false,
            skips_errors: false,
        }
    }
}

/// The position of a result in the order of a query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct After {
    /// Its sort key, if the query has an order.
    pub key: Option<Value>,
    /// The id of its document.
    pub id: DocumentId,
}

/// The documents that a request with `skip_errors` has left out, because a lambda raised on them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedDocuments {
    /// How many there were.
    pub count: u64,
    /// The first of them in `_id` order: its id, and the exception.
    pub first: Option<(DocumentId, String)>,
}

impl SkippedDocuments {
    pub(crate) fn of(skipped: Skipped) -> SkippedDocuments {
        SkippedDocuments { count: skipped.count, first: skipped.first }
    }

    /// Counts these documents too.
    pub(crate) fn add(&mut self, more: SkippedDocuments) {
        self.count += more.count;
        self.first = match (self.first.take(), more.first) {
            (Some(a), Some(b)) => Some(if b.0 < a.0 { b } else { a }),
            (a, b) => a.or(b),
        };
    }
}

/// One result of a query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Row {
    /// An encoded document.
    Document(Bytes),
    /// What the query's `select` returns for the document with this id.
    Selected(DocumentId, Value),
}

/// A part of a query's results.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// Results in the query's order, each with its sort key if the query has an order.
    pub rows: Vec<(Option<Value>, Row)>,
    /// The cursor for the next page; `None` if this is the last page.
    pub cursor: Option<u64>,
    /// All documents skipped up to this page.
    pub skipped: SkippedDocuments,
    /// That of the state, in the first page.
    pub horizon: Horizon,
}

/// A part of what a shard computes for a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecordPage {
    /// The next results or parts of groups, in the order of their keys.
    pub records: Bytes,
    /// The cursor for the next page; `None` if this is the last page.
    pub cursor: Option<u64>,
    /// What the steps have counted up to this page.
    pub report: Report,
    /// That of the state, in the first page.
    pub horizon: Horizon,
}

/// The size of one database on one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStats {
    /// How many documents there are.
    pub documents: u64,
    /// How many bytes these have in encoded form.
    pub bytes: u64,
}

/// Whether an index is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexState {
    /// It lacks documents, and queries do not use it.
    Building,
    /// It has all documents.
    Ready,
}

/// An index of one database on one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexStatus {
    /// What the shard has under its name.
    pub definition: Definition,
    /// Whether it is complete.
    pub state: IndexState,
    /// How many entries it has: one for each document, and one more for each element of an array.
    pub entries: u64,
    /// How many documents have been added to it.
    pub documents_done: u64,
    /// How many documents there are.
    pub documents: u64,
    /// See `IndexInfo::unindexed`. Only the answer to [`ShardRequest::Indexes`] has it.
    pub unindexed: u64,
}

/// The answer to a [`ShardRequest`], inside a [`super::Reply`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ShardResponse {
    /// The database was opened, cleared or closed.
    DatabaseChanged {
        /// How many documents were removed.
        removed: u64,
    },
    /// The requested documents; `None` for an id without a document.
    Documents(Vec<Option<Bytes>>),
    /// A part of a query's results.
    Page(Page),
    /// The answer takes longer. Send [`ShardRequest::NextPage`] to this replica.
    Working {
        /// The cursor for that request.
        cursor: u64,
    },
    /// The query was stopped.
    CursorClosed,
    /// How many documents matched.
    Count {
        /// The number.
        count: u64,
        /// The documents that were skipped.
        skipped: SkippedDocuments,
        /// That of the state.
        horizon: Horizon,
    },
    /// The plan of a query.
    Explained(PlanTree),
    /// The size of a database.
    Stats(ShardStats),
    /// The state of the indexes of a database, in the order of their definitions.
    Indexes(Vec<IndexStatus>),
    /// An index in the group's log.
    ReadIndex(LogIndex),
    /// The answer to a stale read.
    Stale {
        /// How old the answer may be: it was correct at some moment since then.
        age: Duration,
        /// The answer.
        #[serde(deserialize_with = "crate::types::nested")]
        response: Box<ShardResponse>,
    },
    /// How far the change of members is.
    Reconfigured {
        /// Whether the group has exactly the requested members, and no change is under way.
        done: bool,
        /// How many log entries the slowest of the new members lacks.
        behind: u64,
    },
    /// The request was done, and there is nothing to return.
    Done,
    /// A snapshot was taken.
    Snapshot {
        /// What it has of each requested database, in their order.
        totals: Vec<DatabaseTotals>,
        /// The cursor for the first blocks.
        cursor: u64,
    },
    /// The next documents of a snapshot.
    Blocks {
        /// The documents.
        blocks: Vec<DocumentBlock>,
        /// The cursor for the next blocks; `None` if these are the last.
        cursor: Option<u64>,
    },
    /// The level of the group.
    Level(u32),
    /// The answer to a [`ShardRequest::Commit`].
    Committed(Box<Committed>),
    /// The answer to [`ShardRequest::Lookups`] that only leaders answer.
    LookedUp(LookedUp),
    /// The answer to [`ShardRequest::Transaction`].
    Transaction(TransactionResponse),
    /// The answer to [`ShardRequest::Constraint`].
    Constraint(ConstraintResponse),
    /// A part of the answer to [`ShardRequest::Pipeline`].
    Records(Box<RecordPage>),
    /// The answer to [`ShardRequest::WhoLeads`].
    Leader(Option<Address>),
    /// The answer to [`ShardRequest::FeedState`]; `None` if the feed is off.
    FeedState(Option<Box<FeedState>>),
    /// The answer to [`ShardRequest::Feed`].
    Feed(Box<FeedPage>),
    /// The answer to [`ShardRequest::StatsOf`], in its order; `None` if a database is not open.
    StatsOf(Vec<Option<ShardStats>>),
    /// The answer to [`ShardRequest::Lookups`] that any replica may answer.
    ReplicaLookedUp(ReplicaLookedUp),
    /// The answer to [`ShardRequest::Transit`].
    Transit(Box<super::TransitResponse>),
    /// The answer to [`ShardRequest::CountWords`], in its order.
    WordCounts(Vec<TextCounts>),
}

impl ShardResponse {
    /// Whether the replica keeps a cursor with further results.
    pub(crate) fn has_cursor(&self) -> bool {
        match self {
            ShardResponse::Page(page) => page.cursor.is_some(),
            ShardResponse::Records(page) => page.cursor.is_some(),
            ShardResponse::Snapshot { .. } => true,
            _ => false,
        }
    }

    /// That of its state, if it is the first answer to a query.
    pub(crate) fn horizon(&self) -> Option<&Horizon> {
        match self {
            ShardResponse::Page(Page { horizon, .. }) | ShardResponse::Count { horizon, .. } => {
                Some(horizon)
            }
            ShardResponse::Records(page) => Some(&page.horizon),
            _ => None,
        }
    }

    /// The same answer to a query, from a state with this horizon.
    pub(crate) fn within(mut self, of_state: Horizon) -> ShardResponse {
        match &mut self {
            ShardResponse::Page(Page { horizon, .. }) | ShardResponse::Count { horizon, .. } => {
                *horizon = of_state;
            }
            ShardResponse::Records(page) => page.horizon = of_state,
            _ => {}
        }
        self
    }

    /// The index of the log entry, if this is the answer to a write that has one.
    pub(crate) fn written_at(&self) -> Option<LogIndex> {
        match self {
            ShardResponse::Committed(committed) => Some(committed.index),
            ShardResponse::Transaction(TransactionResponse::Voted { index, .. }) => Some(*index),
            _ => None,
        }
    }
}
