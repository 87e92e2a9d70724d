//! Finds the shard of a document and the workers of a shard.
//!
//! A database has a consistent-hash ring of its shards. The `_id` of a document is a key on this
//! ring and belongs to one shard. So a client needs only the ring's few parameters to find a
//! document. The workers of a shard are chosen on a ring of workers, which limits the load of each
//! worker.
//!
//! - `hash`: the 64-bit hash function, which never changes.
//! - `ring`: `HashRing`, with virtual nodes.
//! - `bounded`: the ring with bounded loads.
//! - `shard_map`: which workers hold which shard, at one epoch.
//!
//! This is layer 2: pure functions and plain data.
//!
//! **See also:** `master::placement`, which decides placements, and `client`, which sends requests.

mod bounded;
mod hash;
mod ring;
mod shard_map;

#[cfg(test)]
mod tests;

pub use hash::HashVersion;
pub(crate) use ring::shard_name;
pub use ring::{HashRing, RingSpec, Successors};

pub(crate) use internal::*;

pub(crate) mod internal {
    pub use crate::sharding::bounded::bounded_capacity;
    pub use crate::sharding::ring::document_ring;
    pub use crate::sharding::shard_map::{Move, Placement, ShardMap};
}
pub(crate) use shard_map::EMBEDDED_SHARDS;

/// How many shards a new database gets by default, in a cluster with `shards`.
pub(crate) fn default_shards(shards: u32) -> u32 {
    (shards / 4).max(1)
}
