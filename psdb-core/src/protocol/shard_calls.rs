//! The calls that a client makes to a shard, each with the type of its response.
//!
//! A row has the fields of a call, the request that it sends, its response type, and the message
//! that carries that:
//!
//! ```text
//! Call { field: Type } = request; -> Response { Message(pattern) => response }
//! ```
//! [`ShardRequest`] and [`TransactionRequest`] describe the requests. Writes are not here: the
//! answer to a [`super::CommitRequest`] depends on its work.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;

use super::{
    ConstraintRequest, ConstraintResponse, DatabaseTotals, DocumentBlock, FeedPage, FeedRequest,
    IndexStatus, Page, Reads, RecordPage, RequestOptions, ShardEnvelope, ShardRequest,
    ShardResponse, ShardStats, SkippedDocuments, TransactionRequest, TransactionResponse,
};
use crate::query::pipeline::ShardPart;
use crate::query::search::{ScoredWords, TextCounts};
use crate::query::{Bindings, PlanTree};
use crate::types::{DatabaseId, DocumentId, Error, LogIndex, Result, ShardId};

/// A request to a shard.
pub(crate) trait ShardCall: Into<ShardEnvelope> + Send {
    type Response;

    /// Takes the response out of its message. Fails if the message answers another request.
    fn response(from: ShardId, message: ShardResponse) -> Result<Self::Response>;

    /// The same call with other options.
    fn with(self, change: impl FnOnce(&mut RequestOptions)) -> WithOptions<Self> {
        let mut envelope = self.into();
        change(&mut envelope.options);
        WithOptions(envelope, PhantomData)
    }

    /// The same query with values for its parameters.
    fn bound(self, bindings: &Bindings) -> WithOptions<Self> {
        self.with(|options| options.bindings = bindings.clone())
    }
}

/// The call `C` with options.
pub(crate) struct WithOptions<C>(ShardEnvelope, PhantomData<C>);

impl<C> From<WithOptions<C>> for ShardEnvelope {
    fn from(call: WithOptions<C>) -> ShardEnvelope {
        call.0
    }
}

impl<C: ShardCall> ShardCall for WithOptions<C> {
    type Response = C::Response;

    fn response(from: ShardId, message: ShardResponse) -> Result<C::Response> {
        C::response(from, message)
    }
}

/// What one step of the search for documents that break a rule has found.
pub(crate) struct FoundViolators {
    pub(crate) count: u64,
    pub(crate) examples: Vec<(DocumentId, String)>,
    pub(crate) next: Option<DocumentId>,
}

/// The error for an answer of `shard` that does not belong to its request.
pub(crate) fn unexpected(shard: ShardId) -> Error {
    Error::unexpected_response(&format!("shard {shard}"))
}

macro_rules! calls {
    ($(
        $name:ident { $($field:ident: $type:ty),* } = $request:expr;
            -> $response:ty { $message:pat $(if $guard:expr)? => $value:expr }
    )*) => {$(
        pub(crate) struct $name { $(pub(crate) $field: $type),* }

        impl From<$name> for ShardEnvelope {
            fn from($name { $($field),* }: $name) -> ShardEnvelope {
                $request.into()
            }
        }

        impl ShardCall for $name {
            type Response = $response;

            fn response(from: ShardId, message: ShardResponse) -> Result<$response> {
                match message {
                    $message $(if $guard)? => Ok($value),
                    _ => Err(unexpected(from)),
                }
            }
        }
    )*};
}

calls! {
    Get { database: DatabaseId, id: DocumentId }
        = ShardRequest::Get { database, ids: vec![id], may_end_early: false };
        -> Option<Bytes>
        { ShardResponse::Documents(mut found) if found.len() == 1 => found.pop().flatten() }
    GetFirst { database: DatabaseId, ids: Vec<DocumentId> }
        = ShardRequest::Get { database, ids, may_end_early: true };
        -> Vec<Option<Bytes>> { ShardResponse::Documents(found) => found }

    Find { database: DatabaseId, handle: u64, query: super::Query }
        = ShardRequest::Query { database, handle, query };
        -> Page { ShardResponse::Page(page) => page }
    Count { database: DatabaseId, handle: u64, filter: Option<String>, deny_full_scan: bool }
        = ShardRequest::Count { database, handle, filter, deny_full_scan };
        -> (u64, SkippedDocuments) { ShardResponse::Count { count, skipped } => (count, skipped) }
    CountWords { database: DatabaseId, handle: u64, scored: Vec<ScoredWords>, deny_full_scan: bool }
        = ShardRequest::CountWords { database, handle, scored, deny_full_scan };
        -> Vec<TextCounts> { ShardResponse::WordCounts(counts) => counts }
    Explain { database: DatabaseId, handle: u64, query: super::Query, analyze: bool }
        = ShardRequest::Explain { database, handle, query, analyze };
        -> PlanTree { ShardResponse::Explained(tree) => tree }
    RunPipeline { database: DatabaseId, handle: u64, part: Box<ShardPart> }
        = ShardRequest::Pipeline { database, handle, part, explain: false };
        -> Box<RecordPage> { ShardResponse::Records(page) => page }
    ExplainPipeline { database: DatabaseId, handle: u64, part: Box<ShardPart> }
        = ShardRequest::Pipeline { database, handle, part, explain: true };
        -> PlanTree { ShardResponse::Explained(tree) => tree }

    Stats { database: DatabaseId } = ShardRequest::Stats { database };
        -> ShardStats { ShardResponse::Stats(stats) => stats }
    StatsOf { databases: Vec<DatabaseId> } = ShardRequest::StatsOf { databases };
        -> Vec<Option<ShardStats>> { ShardResponse::StatsOf(all) => all }
    Indexes { database: DatabaseId } = ShardRequest::Indexes { database };
        -> Vec<IndexStatus> { ShardResponse::Indexes(all) => all }
    IndexRoom { database: DatabaseId } = ShardRequest::IndexRoom { database };
        -> () { ShardResponse::IndexRoom => () }
    Backlog { database: DatabaseId }
        = ShardRequest::Constraint { database, request: ConstraintRequest::Backlog };
        -> u64 { ShardResponse::Constraint(ConstraintResponse::Backlog(documents)) => documents }
    Violators { database: DatabaseId, rule: super::IndexDefinition, after: Option<DocumentId> }
        = ShardRequest::Constraint {
            database, request: ConstraintRequest::Violators { rule, after }
        };
        -> FoundViolators {
            ShardResponse::Constraint(ConstraintResponse::Violators { count, examples, next })
                => FoundViolators { count, examples, next }
        }

    FeedState { database: DatabaseId } = ShardRequest::FeedState { database };
        -> Option<Box<super::FeedState>> { ShardResponse::FeedState(state) => state }
    ReadFeed { request: Box<FeedRequest> } = ShardRequest::Feed(request);
        -> FeedPage { ShardResponse::Feed(page) => *page }

    Snapshot { handle: u64, databases: Vec<DatabaseId>, saved: Vec<DatabaseTotals> }
        = ShardRequest::Snapshot { handle, databases, saved };
        -> (Vec<DatabaseTotals>, u64)
        { ShardResponse::Snapshot { totals, cursor } => (totals, cursor) }
    NextBlocks { handle: u64, cursor: u64, known: Vec<(DatabaseId, u64)> }
        = ShardRequest::NextBlocks { handle, cursor, known };
        -> (Vec<DocumentBlock>, Option<u64>)
        { ShardResponse::Blocks { blocks, cursor } => (blocks, cursor) }

    Migrate { batch: Box<super::MigrationBatch> } = ShardRequest::Migrate(batch);
        -> () { ShardResponse::DatabaseChanged { .. } => () }

    Queue { holder: u64, documents: Vec<Reads>, time: Duration, drains: bool }
        = TransactionRequest::Queue { holder, documents, time, drains };
        -> bool {
            ShardResponse::Transaction(
                answer @ (TransactionResponse::Done | TransactionResponse::Queued)
            ) => answer == TransactionResponse::Done
        }
    Outcome { name: u64, settles: bool } = TransactionRequest::Outcome { name, settles };
        -> Option<Bytes> { ShardResponse::Transaction(TransactionResponse::Outcome(note)) => note }
    HasForgotten {} = TransactionRequest::HasForgotten;
        -> bool { ShardResponse::Transaction(TransactionResponse::HasForgotten(has)) => has }

    GetLevel {} = ShardRequest::Level; -> u32 { ShardResponse::Level(level) => level }
    IndexBefore { age: Duration } = ShardRequest::IndexBefore { age };
        -> LogIndex { ShardResponse::ReadIndex(index) => index }
}
