//! The table of the requests that clients, masters and other workers send to a shard.
//!
//! A request that names several databases needs a permission for each of its *steps*
//! ([`ShardRequest::steps`]), besides the one in its row.
//!
//! **See also:** `table` for how to read a row; `shard` for pages and long polls;
//! `worker/service.rs`, which answers the requests.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::table::requests;
use super::{
    CommitRequest, ConstraintRequest, ConstraintResponse, DatabaseTotals, Definition,
    DocumentBlock, FeedOrder, FeedPage, FeedRequest, IndexStatus, Operation, Reads, RecordPage,
    RequestOptions, Seen, ShardEnvelope, ShardResponse, ShardStats, SkippedDocuments,
    TransactionId, TransactionPart, TransactionResponse, Votes, Work, WriteOp,
};
use crate::query::pipeline::ShardPart;
use crate::query::search::{ScoredWords, TextCounts};
use crate::query::{Bindings, PlanTree};
use crate::types::{
    Address, DatabaseId, DocumentId, Epoch, Error, LogIndex, NodeId, RequestId, Result, ShardId,
};
use Subject::{AllDatabases, Cursor, Database, Nothing};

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

/// What a request to a shard works on.
pub(super) enum Subject {
    Database(DatabaseId),
    /// The database of the query with this handle.
    Cursor(u64),
    AllDatabases,
    Nothing,
}

/// Defines a call: its fields, the request that it sends, and its response.
macro_rules! call {
    (
        $(#[$attribute:meta])*
        $name:ident { $($field:ident: $type:ty),* } = $request:expr;
            -> $response:ty { $($message:pat $(if $guard:expr)? => $value:expr),+ }
    ) => {
        $(#[$attribute])*
        #[allow(dead_code, reason = "some senders need the whole reply, and send the variant")]
        pub(crate) struct $name { $(pub(crate) $field: $type),* }

        impl From<$name> for ShardEnvelope {
            fn from($name { $($field),* }: $name) -> ShardEnvelope {
                $request.into()
            }
        }

        impl ShardCall for $name {
            type Response = $response;

            fn response(from: ShardId, message: ShardResponse) -> Result<$response> {
                #[allow(clippy::enum_glob_use, reason = "the rows name the variants")]
                use ShardResponse::*;
                match message {
                    $($message $(if $guard)? => Ok($value),)+
                    _ => Err(unexpected(from)),
                }
            }
        }
    };
}

requests! {
    /// A request to the shard of the message's group.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum ShardRequest for Subject {
        /// Opens a database on this shard, with its indexes. If it is open, nothing changes.
        OpenDatabase {
            /// Its id.
            database: DatabaseId,
            /// Its secondary indexes.
            indexes: Vec<Definition>,
        } -> u64 { DatabaseChanged { removed } => removed } for nodes;
        /// Removes all documents of a database.
        ClearDatabase {
            /// Its id.
            database: DatabaseId,
            /// The id of this request. Each token clears the database only once.
            token: u64,
        } -> u64 { DatabaseChanged { removed } => removed } for nodes;
        /// Removes a database with all its documents permanently. If it is removed, nothing
        /// changes.
        CloseDatabase {
            /// Its id.
            database: DatabaseId,
        } -> u64 { DatabaseChanged { removed } => removed } for nodes;
        /// Reads documents by id; linearizable.
        Get as GetMany {
            /// The database.
            database: DatabaseId,
            /// The ids. The documents are returned in this order.
            ids: Vec<DocumentId>,
            /// Whether the answer may lack the last documents. It then ends after the one with
            /// which it reaches 1 MiB, or before one that is locked.
            may_end_early: bool,
        } -> Vec<Option<Bytes>> { Documents(found) => found } for Get(Database(*database));
        /// Starts a query. The results are linearizable at its start.
        Query as Find {
            /// The database.
            database: DatabaseId,
            /// A random number with which the query can be stopped.
            handle: u64,
            /// The query.
            query: super::Query,
        } -> super::Page { Page(page) => page } for Query(Database(*database));
        /// Returns the next page of a query or a pipeline, or waits for an answer that takes long.
        NextPage {
            /// The handle of the query.
            handle: u64,
            /// The cursor in the last answer.
            cursor: u64,
        } for Query(Cursor(*handle));
        /// Stops a query at any time, and drops its cursors.
        CloseCursor {
            /// The handle of the query.
            handle: u64,
        } -> () { CursorClosed => () } for Query(Cursor(*handle));
        /// Counts the documents that a lambda matches, or all; linearizable.
        Count {
            /// The database.
            database: DatabaseId,
            /// A random number with which the query can be stopped.
            handle: u64,
            /// The lambda, or `None` for all documents.
            filter: Option<String>,
            /// Whether to refuse a query that has to read every document.
            deny_full_scan: bool,
        } -> (u64, SkippedDocuments) { Count { count, skipped, .. } => (count, skipped) }
            for Count(Database(*database));
        /// Returns the plan of a query on this shard. Can also run the query and return figures.
        Explain {
            /// The database.
            database: DatabaseId,
            /// A random number with which the query can be stopped.
            handle: u64,
            /// The query.
            query: super::Query,
            /// Whether to run it.
            analyze: bool,
        } -> PlanTree { Explained(tree) => tree } for Explain(Database(*database));
        /// Returns how many documents and bytes one database has on this shard; linearizable.
        Stats {
            /// The database.
            database: DatabaseId,
        } -> ShardStats { Stats(stats) => stats } for GetDatabase(Database(*database));
        /// Replaces the index definitions of a database, unless the shard has later ones. Returns
        /// the state of the indexes. The shard builds new indexes by itself, so the masters repeat
        /// this request until all are ready.
        EnsureIndexes {
            /// The database.
            database: DatabaseId,
            /// The version of the definitions. It is 0 when the database is opened, and grows with
            /// every change.
            version: u64,
            /// All its indexes.
            definitions: Vec<Definition>,
        } -> Vec<IndexStatus> { Indexes(all) => all } for nodes;
        /// Returns the state of the indexes of a database; linearizable.
        Indexes {
            /// The database.
            database: DatabaseId,
        } -> Vec<IndexStatus> { Indexes(all) => all } for ListIndexes(Database(*database));
        /// Returns the last applied index of the group. The leader answers it after its read
        /// barrier.
        ReadIndex -> LogIndex { ReadIndex(index) => index } for Route(Nothing);
        /// Takes the next step towards exactly these members of the shard's group. The masters
        /// repeat this request until it is done.
        Reconfigure {
            /// The epoch of the shard map that requires this. The request is refused if the group
            /// has members from a later map.
            epoch: Epoch,
            /// The members by their numbers in Raft, with the address of each.
            members: BTreeMap<NodeId, Address>,
        } -> (bool, u64) { Reconfigured { done, behind } => (done, behind) } for nodes;
        /// Hands the lead of the shard's group over to another member. The answer may come
        /// while the election goes on.
        HandOver {
            /// Its number in Raft.
            to: NodeId,
        } -> () { Done => () } for nodes;
        /// Returns an index up to which everything had been applied `age` ago. The leader answers
        /// it.
        IndexBefore {
            /// How long ago.
            age: Duration,
        } -> LogIndex { ReadIndex(index) => index } for Route(Nothing);
        /// Takes a snapshot of these databases for a backup, all at the same moment. The snapshot
        /// is linearizable.
        // A restore compares the totals of its database. The documents need `NextBlocks`.
        Snapshot {
            /// A random number with which the backup can be stopped.
            handle: u64,
            /// The databases.
            databases: Vec<DatabaseId>,
            /// What the last backup has. A database that still has these totals is not read, and
            /// has no blocks in the answers.
            saved: Vec<DatabaseTotals>,
        } -> (Vec<DatabaseTotals>, u64) { Snapshot { totals, cursor } => (totals, cursor) }
            for Backup(if let [only] = databases[..] { Database(only) } else { AllDatabases });
        /// Returns the next documents of a snapshot.
        NextBlocks {
            /// The handle of the snapshot.
            handle: u64,
            /// The cursor in the last answer.
            cursor: u64,
            /// The blocks that the client has, by database and digest. They are answered without
            /// their documents.
            known: Vec<(DatabaseId, u64)>,
        } -> (Vec<DocumentBlock>, Option<u64>) { Blocks { blocks, cursor } => (blocks, cursor) }
            for Backup(AllDatabases);
        /// Returns the level of the group.
        Level as GetLevel -> u32 { Level(level) => level } for Route(Nothing);
        /// Writes documents.
        Commit(request: CommitRequest) -> super::Committed { Committed(answer) => *answer }
            for { Some((operation_of_work(&request.work), Database(request.database))) };
        /// Short reads on all shards of the worker. The message may name any group
        /// that has a replica there.
        // The worker only reads, and only from this database, whatever the lookups say.
        Lookups(lookups: super::Lookups) for Query(Database(lookups.database));
        /// A request of a transaction or a snapshot.
        Transaction(request: Box<TransactionRequest>) for { request.part_of() };
        /// A question about the constraints of a database.
        Constraint {
            /// The database.
            database: DatabaseId,
            /// The question.
            request: ConstraintRequest,
        } for {
            let operation = match request {
                ConstraintRequest::Backlog => Operation::ListConstraints,
                // The search reads all documents, also where full scans are denied.
                ConstraintRequest::Violators { .. } => Operation::SetRule,
            };
            Some((operation, Database(*database)))
        };
        /// Starts the first steps of a pipeline. The results are linearizable at its start.
        // The documents of a join are a part of the request, so the worker reads no others.
        Pipeline {
            /// The database.
            database: DatabaseId,
            /// A random number with which the pipeline can be stopped.
            handle: u64,
            /// The steps, with the values of their parameters.
            part: Box<ShardPart>,
            /// Whether to return only how the documents would be found.
            explain: bool,
        } for Pipeline(Database(*database));
        /// Returns the leader. Any replica answers. If its leader is silent, it first waits for a
        /// new one.
        WhoLeads -> Option<Address> { Leader(leader) => leader } for Route(Nothing);
        /// Fails with `DiskFull` if an index of the database waits for space.
        IndexRoom {
            /// The database.
            database: DatabaseId,
        } -> () { Done => () } for ListIndexes(Database(*database));
        /// Returns the state of the feed of a database; linearizable.
        FeedState {
            /// The database.
            database: DatabaseId,
        } -> Option<Box<super::FeedState>> { FeedState(state) => state }
            for GetFeed(Database(*database));
        /// Returns records of a feed, and may wait for them.
        Feed as ReadFeed(request: Box<FeedRequest>) -> FeedPage { Feed(page) => *page }
            for Watch(Database(request.database));
        /// As [`ShardRequest::Stats`], for several databases.
        // Its databases are among its steps.
        StatsOf {
            /// The databases.
            databases: Vec<DatabaseId>,
        } -> Vec<Option<ShardStats>> { StatsOf(all) => all } for ListDatabases(Nothing);
        /// Says that the client still has a query, so that its cursors do not expire.
        KeepCursor {
            /// The handle of the query.
            handle: u64,
        } -> () { Done => () } for Query(Cursor(*handle));
        /// A part of a resharding, from the masters.
        Transit(request: Box<super::TransitRequest>)
            -> super::TransitResponse { Transit(response) => *response }
            for nodes;
        /// Changes the copy of a migration.
        Migrate(batch: Box<super::MigrationBatch>) -> () { DatabaseChanged { .. } => () }
            for Migrate(Database(batch.database));
        /// Returns the counts from which a client computes the weights of text scores.
        CountWords {
            /// The database.
            database: DatabaseId,
            /// A random number with which the query can be stopped.
            handle: u64,
            /// The scores.
            scored: Vec<ScoredWords>,
            /// Whether to refuse a count that has to read every document.
            deny_full_scan: bool,
        } -> Vec<TextCounts> { WordCounts(counts) => counts } for Query(Database(*database));
    }
}

requests! {
    /// A request of a transaction or a snapshot to one shard. Its databases are among its steps.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum TransactionRequest for Subject {
        /// Checks that earlier reads are unchanged.
        Read {
            /// The earlier reads.
            seen: Seen,
        } for Begin(Nothing);
        /// Ends a hold.
        Release {
            /// Its number.
            holder: u64,
        } -> () { Transaction(TransactionResponse::Done) => () } for Begin(Nothing);
        /// Asks for the vote of the shard. If there are no other shards, it also commits.
        Prepare {
            /// Makes a repeated request get the first vote.
            request: RequestId,
            /// The number of the hold that ends with this request.
            holder: u64,
            /// The part for this shard.
            part: TransactionPart,
        } for Begin(Nothing);
        /// Applies or drops a prepared part. Does nothing if the shard does not have it.
        Finish {
            /// The attempt.
            id: TransactionId,
            /// Whether all shards have voted yes.
            commits: bool,
            /// The orders of all votes, joined.
            order: FeedOrder,
            /// The votes of the shards on which it writes documents, if there are several.
            votes: Votes,
        } -> () { Transaction(TransactionResponse::Done) => () }
            for { Some((if *commits { Operation::Commit } else { Operation::Abort }, Nothing)) };
        /// Returns whether a transaction with this idempotency key is committed.
        Outcome {
            /// See [`super::Receipt::name`].
            name: u64,
            /// Whether a "no" has to be permanent.
            settles: bool,
        } -> Option<Bytes> { Transaction(TransactionResponse::Outcome(note)) => note }
            for GetOutcome(Nothing);
        /// Returns the vote of the shard. If it has not voted, it will vote no. For leaders.
        Inquire {
            /// The attempt.
            id: TransactionId,
            /// Its [`Seen::since`] for this shard.
            since: LogIndex,
        } -> (bool, FeedOrder, LogIndex) {
            Transaction(TransactionResponse::Voted { refusal, order, index })
                => (refusal.is_none(), order, index)
        } for nodes;
        /// Returns the attempts that are prepared and not finished. For leaders.
        Undecided -> Vec<TransactionId> { Transaction(TransactionResponse::Undecided(ids)) => ids }
            for nodes;
        /// Keeps the present state of some databases until [`TransactionRequest::Unpin`].
        Pin {
            /// A random number that names the snapshot.
            handle: u64,
            /// The databases.
            databases: Vec<DatabaseId>,
        } for Begin(Nothing);
        /// Drops a state that this replica keeps.
        Unpin {
            /// The number of the snapshot.
            handle: u64,
        } -> () { Transaction(TransactionResponse::Done) => () } for Begin(Nothing);
        /// Keeps a pinned state for longer.
        At {
            /// The number of the snapshot.
            handle: u64,
        } for Begin(Nothing);
        /// Returns whether the shard has forgotten any outcome.
        HasForgotten -> bool { Transaction(TransactionResponse::HasForgotten(has)) => has }
            for GetOutcome(Nothing);
        /// Queues for documents, and then keeps other writers from them for a short time. After
        /// [`TransactionResponse::Queued`] the caller asks again, or loses its place.
        Queue {
            /// A random number of the caller.
            holder: u64,
            /// The documents.
            documents: Vec<Reads>,
            /// For how long.
            time: Duration,
            /// Whether to wait for the writes that are under way.
            drains: bool,
        } -> bool {
            Transaction(TransactionResponse::Done) => true,
            Transaction(TransactionResponse::Queued) => false
        } for Begin(Nothing);
    }
}

call! {
    /// Reads one document.
    Get { database: DatabaseId, id: DocumentId }
        = ShardRequest::Get { database, ids: vec![id], may_end_early: false };
        -> Option<Bytes> { Documents(mut found) if found.len() == 1 => found.pop().flatten() }
}

call! {
    RunPipeline { database: DatabaseId, handle: u64, part: Box<ShardPart> }
        = ShardRequest::Pipeline { database, handle, part, explain: false };
        -> Box<RecordPage> { Records(page) => page }
}

call! {
    ExplainPipeline { database: DatabaseId, handle: u64, part: Box<ShardPart> }
        = ShardRequest::Pipeline { database, handle, part, explain: true };
        -> PlanTree { Explained(tree) => tree }
}

call! {
    Backlog { database: DatabaseId }
        = ShardRequest::Constraint { database, request: ConstraintRequest::Backlog };
        -> u64 { Constraint(ConstraintResponse::Backlog(documents)) => documents }
}

call! {
    Violators { database: DatabaseId, rule: Definition, after: Option<DocumentId> }
        = ShardRequest::Constraint {
            database, request: ConstraintRequest::Violators { rule, after }
        };
        -> FoundViolators {
            Constraint(ConstraintResponse::Violators { count, examples, next })
                => FoundViolators { count, examples, next }
        }
}

fn operation_of_work(work: &Work) -> Operation {
    match work {
        Work::Commits { commits, .. } => operation_of_commits(commits),
        _ => Operation::Update,
    }
}

/// Versions and times are not for writers, so a write with them is a restore.
pub(super) fn operation_of_commits(commits: &[super::Commit]) -> Operation {
    let mut writes = commits.iter().flat_map(|commit| &commit.mutations);
    if writes.any(WriteOp::is_restore) { Operation::Restore } else { Operation::Update }
}
