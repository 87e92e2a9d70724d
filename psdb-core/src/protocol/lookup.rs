//! Lookups: short reads on all shards of a worker, in one request.
//!
//! The worker sends no message to answer them. Its answers are therefore not confirmed: its state
//! may be old without its knowing. But each worker also reports on its replicas, and the client
//! uses an answer only if a majority of the shard's voters agrees with the replica that gave it.
//!
//! | `asks_any_replica` | who answers | the voters agree on |
//! |---|---|---|
//! | no | the leader | the term |
//! | yes | any replica that has applied its whole log | the end of the log |
//!
//! **See also:** `raft::group::reads::report` for why this is linearizable.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ShardResponse;
use crate::types::{DatabaseId, LogIndex, NodeId, ShardId, Term};

/// What one worker is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookups {
    /// The database. A lookup of another database gets no answer.
    pub database: DatabaseId,
    /// The shards on which the client needs reports, also those that other workers answer.
    pub shards: Vec<ShardId>,
    /// The reads that this worker is to answer.
    pub lookups: Vec<Lookup>,
    /// Whether replicas that do not lead answer too.
    pub asks_any_replica: bool,
}

/// One read, for some shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    /// The frame of a [`super::ShardRequest`] that reads one document by its id, or starts a query.
    pub request: Bytes,
    /// The shards on which it runs.
    pub shards: Vec<ShardId>,
}

/// The answer to [`Lookups`] that only leaders answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LookedUp {
    /// A report of each requested shard that has a replica on this worker.
    pub terms: Vec<TermReport>,
    /// An answer for each shard of each lookup, in their order. It is complete and has no cursor.
    /// `None` stands for a read that takes long or fails, or whose shard is not led here; the
    /// client sends it again by itself. The same holds for answers that are missing at the end.
    #[serde(deserialize_with = "crate::types::nested")]
    pub answers: Vec<Option<ShardResponse>>,
}

/// The term of one replica, after the request arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermReport {
    /// Its shard.
    pub shard: ShardId,
    /// Its number in Raft.
    pub replica: NodeId,
    /// It has not voted in a later term.
    pub term: Term,
    /// If it has answered as the leader: the voters, of which a majority must have this term.
    pub voters: Option<Vec<NodeId>>,
}

/// The answer to [`Lookups`] that any replica may answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplicaLookedUp {
    /// A report of each requested shard that has a replica on this worker.
    pub logs: Vec<LogReport>,
    /// As [`LookedUp::answers`].
    #[serde(deserialize_with = "crate::types::nested")]
    pub answers: Vec<Option<ShardResponse>>,
}

/// The end of the log of one replica, after the request arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// Its shard.
    pub shard: ShardId,
    /// Its number in Raft.
    pub replica: NodeId,
    /// It has acknowledged no later entry that may be committed.
    pub end: LogIndex,
    /// If it has answered from the state after that entry: the voters, of which a majority must
    /// have this end.
    pub voters: Option<Vec<NodeId>>,
}
