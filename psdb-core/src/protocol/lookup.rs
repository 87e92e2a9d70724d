//! Lookups: short reads on all shards of a worker, in one request.
//!
//! The worker sends no message to answer them. Its answers are therefore not confirmed: it may have
//! lost the lead without knowing it. But each worker also reports the terms of its replicas, and
//! the client uses an answer only if a majority of the shard's voters has the leader's term.
//!
//! **See also:** `raft::group::reads::term_report` for why this is linearizable.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ShardResponse;
use crate::types::{DatabaseId, NodeId, ShardId, Term};

/// What one worker is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookups {
    /// The database. A lookup of another database gets no answer.
    pub database: DatabaseId,
    /// The shards whose terms the client needs, also those that other workers lead.
    pub shards: Vec<ShardId>,
    /// The reads for the shards that this worker leads.
    pub lookups: Vec<Lookup>,
}

/// One read, for some shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    /// The frame of a [`super::ShardRequest`] that reads one document by its id, or starts a query.
    pub request: Bytes,
    /// The shards on which it runs.
    pub shards: Vec<ShardId>,
}

/// The answer to [`Lookups`].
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
