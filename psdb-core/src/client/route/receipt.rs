//! The results of inserting and of changing one document.

use serde::{Deserialize, Serialize};

use crate::types::{DocumentId, LogIndex, ShardId, Term};

/// A document that was inserted, and the position of this write in its shard's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inserted {
    /// The document's id, given or generated.
    pub id: DocumentId,
    /// Its version, which is 1.
    pub version: u64,
    /// The shard that holds it.
    pub shard: ShardId,
    /// The term of the write.
    pub term: Term,
    /// The index of the write in the shard's log.
    pub index: LogIndex,
}

/// A document that was changed, and the position of this write in its shard's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updated {
    /// The document's version after the change; of a deleted document, its last version.
    pub version: u64,
    /// The shard that holds it.
    pub shard: ShardId,
    /// The term of the write.
    pub term: Term,
    /// The index of the write in the shard's log.
    pub index: LogIndex,
}
