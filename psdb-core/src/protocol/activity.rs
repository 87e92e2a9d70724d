//! What a worker has answered since its start, which it tells on request.
//!
//! **See also:** `worker::activity`, which counts, and `Client::activity`, which asks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{DatabaseId, ShardId, Timestamp};

/// A worker's answer to [`super::MasterRequest::GetActivity`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerActivity {
    /// The name of the worker.
    pub name: String,
    /// How long it has counted.
    pub uptime: Duration,
    /// How many reads by id and short lookups fell into each bucket.
    pub reads: Vec<u64>,
    /// The same for writes.
    pub writes: Vec<u64>,
    /// The same for the pages of queries.
    pub queries: Vec<u64>,
    /// The latest slow queries, the oldest first.
    pub slow_queries: Vec<SlowQuery>,
}

impl WorkerActivity {
    /// The upper limits of the buckets. One more bucket has all longer requests.
    pub const BUCKET_MICROS: [u64; 16] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 5_000_000, 10_000_000,
    ];
}

/// A query that has taken long on one shard. Its texts are cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowQuery {
    /// When it ended.
    pub time: Timestamp,
    /// What it has read. Its lambdas may have constants, so they need the permission to read this.
    pub database: DatabaseId,
    /// Where it ran.
    pub shard: ShardId,
    /// How long it took.
    pub took: Duration,
    /// Its filter, its sort key and what it selects. A missing one is empty.
    pub lambdas: [String; 3],
    /// Its plan, without conditions and bounds.
    pub plan: String,
}
