//! The requests and replies that masters and shards understand.
//!
//! Both sides encode them with [`Framed`]. So a damaged message is an error and never a wrong
//! answer. The options of a request are in its `envelope`.
//!
//! One row of `calls` or `shard_calls` defines a request, its response and its operation (`table`).
//! A new field or variant goes last, and a new field has `#[serde(default)]` (`codec::wire`). That
//! also holds for the types that are stored (`format`).
//!
//! **See also:** `raft::network::message` for the messages between the replicas of a group.

mod access;
mod activity;
mod backup;
pub(crate) mod calls;
mod change;
mod commit;
mod compaction;
mod constraint;
mod definition;
mod definition_checks;
mod envelope;
mod feed;
mod feed_record;
mod framed;
mod horizon;
mod introduction;
mod lock;
mod lookup;
mod master;
mod migration;
mod node_check;
mod operation;
mod owner;
mod problem;
mod release;
mod resharding;
mod saved_users;
mod shard;
pub(crate) mod shard_calls;
mod shard_recovery;
mod survey;
mod table;
mod token_floor;
mod transaction;

pub use access::{
    ACCESS_LEASE, AccessChange, AccessResponse, AccessRules, Hidden, Need, Right, Role, ShardNeed,
    TokenHash, TokenRecord, UserRecord, need_of_lock,
};
pub use activity::{SlowQuery, WorkerActivity};
pub use backup::{DatabaseTotals, DocumentBlock};
pub use calls::{AccessRequest, LockRequest, MasterRequest};
pub use change::{DocumentChange, Edit, Fields, Returned, Target};
pub(crate) use commit::KEPT_DOCUMENT_BYTES;
pub use commit::{
    Commit, CommitRequest, CommitResult, Commits, Committed, Expected, Kept, ManyStep, Memo, Note,
    Progress, Work,
};
pub use compaction::CompactedWorker;
pub(crate) use constraint::VIOLATOR_EXAMPLES;
pub use constraint::{ConstraintRequest, ConstraintResponse};
pub use definition::{Definition, DefinitionName, Pending, Searched};
pub(crate) use envelope::ReadFrom;
pub use envelope::{Envelope, RequestKind, RequestOptions, ShardEnvelope};
pub(crate) use feed::SNAPSHOT_PAGE_BYTES;
pub use feed::{
    Clearing, FeedOrder, FeedPage, FeedRequest, FeedSettings, FeedState, Stamp, Wanted,
};
pub(crate) use feed_record::{Cause, Delta, FeedRecord};
pub use framed::Framed;
pub use horizon::{Horizon, Votes};
pub use introduction::{Introduction, Stage};
pub use lock::{LockClaim, LockInfo, LockLease, LockResponse};
pub use lookup::{LogReport, LookedUp, Lookup, Lookups, ReplicaLookedUp, TermReport};
pub use master::{
    Condition, DatabaseEntry, DatabaseState, Heartbeat, HeartbeatReply, MasterInfo, MasterResponse,
    NodeProblem, ShardInfo, ShardLoad, WorkerInfo, WorkerStatus, WorkerTraits,
};
pub(crate) use migration::migration_overtaken;
pub use migration::{MigrationBatch, MigrationMark, MigrationPhase};
pub use node_check::NodeCheck;
pub(crate) use node_check::{FilesCheck, ReplicaCheck};
pub use operation::{Effect, LimitClass, Operation};
pub use owner::{Ownable, RequestOwner, UserKey};
pub use problem::ProblemKind;
pub use problem::{Finding, Symptom};
pub use release::NodeRelease;
pub use resharding::{
    FormerLayout, LayoutName, Resharding, Scanned, TransitRequest, TransitResponse, TransitStep,
    Unsent,
};
pub(crate) use resharding::{LEFT_VERSION, check_shard_count, next_feed};
pub use saved_users::{SavedToken, SavedUser, SavedUsers};
pub use shard::{
    After, IndexState, IndexStatus, Order, Page, Query, RecordPage, Row, ShardResponse, ShardStats,
    SkippedDocuments, WriteOp, WriteReceipt, Written,
};
pub use shard_calls::{ShardRequest, TransactionRequest};
pub use shard_recovery::{Grant, KnownDatabase, RecoveryDecision, ShardRecovery, SurvivingReplica};
pub(crate) use shard_recovery::{KnownDefinitions, SurvivingContent};
pub use survey::{Recovery, ShardSurvey, WorkerSurvey};
pub use token_floor::TokenMark;
pub(crate) use token_floor::clock_floor;
pub(crate) use transaction::MAX_HOLD;
pub(crate) use transaction::{DatabaseNote, key_of};
pub use transaction::{
    ReadFilter, Reads, Receipt, Seen, TransactionId, TransactionLock, TransactionPart,
    TransactionResponse, Writes,
};

use serde::{Deserialize, Serialize};

use crate::types::{Address, Error};

/// The answer to a request that only a group's leader can serve.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply<T> {
    /// The answer.
    Done(T),
    /// This node does not lead the group, and did nothing. Has the leader's address, if the node
    /// knows it.
    NotLeader(Option<Address>),
    /// This node has no replica of the group, and did nothing. Get the shard map again.
    NotHere,
    /// The request failed. The error says whether it may have been applied.
    Failed(Error),
}
