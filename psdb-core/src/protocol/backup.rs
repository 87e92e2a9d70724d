//! What shards send to a backup: documents in blocks, and totals to compare them with.
//!
//! A shard cuts its documents into blocks by their ids alone. So two snapshots have the same blocks
//! where they have the same documents, on any replica. A client that has a block already gets only
//! its digest.
//!
//! **See also:** `worker::read::backup` cuts the blocks, `client::backup::save` stores them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::digest;
use crate::types::{DatabaseId, DocumentId};

/// What one shard has of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseTotals {
    /// The database.
    pub database: DatabaseId,
    /// How many documents there are.
    pub documents: u64,
    /// How many bytes these have in encoded form.
    pub bytes: u64,
    /// The sum of their digests (`codec::digest`). It does not depend on their order.
    pub digest: u64,
}

impl DatabaseTotals {
    /// Nothing yet of this database.
    pub fn empty(database: DatabaseId) -> DatabaseTotals {
        DatabaseTotals { database, documents: 0, bytes: 0, digest: 0 }
    }

    /// Whether both count the same documents, of whatever database.
    pub(crate) fn has_documents_of(&self, other: &DatabaseTotals) -> bool {
        *self == DatabaseTotals { database: self.database, ..*other }
    }

    /// Counts one more document.
    pub fn add(&mut self, encoded: &[u8]) {
        self.documents += 1;
        self.bytes += encoded.len() as u64;
        self.digest = self.digest.wrapping_add(digest::hash(encoded));
    }

    /// Counts what another shard or another block has of the same database.
    pub fn include(&mut self, other: &DatabaseTotals) {
        self.documents += other.documents;
        self.bytes += other.bytes;
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

/// Documents of one database whose ids follow each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocumentBlock {
    /// How many documents there are, with their bytes and their digest.
    pub totals: DatabaseTotals,
    /// The id of the last one.
    pub last: DocumentId,
    /// The encoded documents; `None` if the client has them already.
    pub documents: Option<Vec<Bytes>>,
}
