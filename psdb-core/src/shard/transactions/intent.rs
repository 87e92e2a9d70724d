//! The intent of a prepared part. It has the final documents, and it is the lock on them and on
//! what the transaction has read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::conflict::{Change, KEPT_BYTES, ReadSet};
use crate::protocol::{Reads, Receipt, TransactionId, TransactionLock};
use crate::shard::database::Effect;
use crate::types::{DatabaseId, DocumentId, LogIndex, PlantedBug, ShardId, is_planted};

/// The stored form of an intent.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StoredIntent {
    pub(crate) id: TransactionId,
    /// The entry that has prepared it.
    pub(crate) index: LogIndex,
    /// The other shards, each with the entry up to which the transaction has checked it.
    pub(crate) others: Vec<(ShardId, LogIndex)>,
    /// How long the leader leaves the decision to the client.
    pub(crate) patience: Duration,
    pub(super) receipt: Option<Receipt>,
    pub(super) reads: Vec<Reads>,
    /// Each document in its stored form; `None` deletes it.
    pub(super) writes: Vec<(DatabaseId, DocumentId, Option<Bytes>)>,
}

/// A prepared part.
pub(crate) struct Intent {
    pub(crate) stored: StoredIntent,
    reads: ReadSet,
    /// The ids that it writes.
    written: ReadSet,
    changes: Vec<Change>,
}

/// The intents of a shard, oldest first. Cloning is cheap.
pub(crate) type Intents = Arc<Vec<Arc<Intent>>>;

/// The effects of a part, by database.
pub(super) type Effects = Vec<(DatabaseId, Vec<Effect>)>;

impl Intent {
    pub(super) fn new(stored: StoredIntent, effects: &Effects) -> Intent {
        let changes = changes_of(effects);
        let keys_in = |database: &DatabaseId| {
            let changes = changes.iter().filter(|change| change.database == *database);
            Reads::of_keys(*database, changes.filter_map(|change| change.key).collect())
        };
        let written = ReadSet::new(effects.iter().map(|(database, _)| keys_in(database)).collect());
        Intent { reads: ReadSet::new(stored.reads.clone()), stored, written, changes }
    }

    /// The same part without what it reads and writes in a database.
    pub(super) fn without(&self, database: DatabaseId) -> Intent {
        let (mut stored, mut changes) = (self.stored.clone(), self.changes.clone());
        let mut written = self.written.reads().to_vec();
        stored.reads.retain(|reads| reads.database != database);
        stored.writes.retain(|(of, ..)| *of != database);
        changes.retain(|change| change.database != database);
        written.retain(|keys| keys.database != database);
        let (reads, written) = (ReadSet::new(stored.reads.clone()), ReadSet::new(written));
        Intent { stored, reads, written, changes }
    }

    /// Whether it changes what these reads would return.
    pub(crate) fn writes(&self, reads: &ReadSet) -> bool {
        self.changes.iter().any(|change| reads.meets(change))
    }

    /// Whether it writes to a database: the document with this hash of its id, or any.
    pub(crate) fn writes_in(&self, database: DatabaseId, key: Option<u64>) -> bool {
        self.written.meets_by_id(&Change { database, key, documents: None })
    }

    /// Whether it forbids a change.
    pub(super) fn locks(&self, change: &Change) -> bool {
        self.written.meets_by_id(change)
            || if is_planted(PlantedBug::PreparedFiltersSkipped) {
                self.reads.meets_by_id(change)
            } else {
                self.reads.meets(change)
            }
    }

    /// Whether it may forbid a change of these documents.
    pub(crate) fn may_lock(&self, documents: &Reads) -> bool {
        self.reads.filters_on(documents.database) > 0
            || self
                .reads
                .reads()
                .iter()
                .chain(self.written.reads())
                .any(|it| it.overlaps(documents))
    }

    /// Whether its transaction has this idempotency key.
    pub(crate) fn has_name(&self, name: u64) -> bool {
        self.stored.receipt.as_ref().is_some_and(|receipt| receipt.name == name)
    }

    /// Its lock, without the documents.
    pub(crate) fn lock(&self) -> TransactionLock {
        TransactionLock { record: self.stored.index, database: None, key: None }
    }

    /// Whether it has locked a filter of this database.
    pub(super) fn has_filters(&self, database: DatabaseId) -> bool {
        self.reads.filters_on(database) > 0
    }

    /// About how many bytes it takes.
    pub(super) fn size_bytes(&self) -> usize {
        let StoredIntent { reads, writes, receipt, .. } = &self.stored;
        let written = writes.iter().map(|(_, id, document)| {
            128 + id.as_str().len() + document.as_ref().map_or(0, Bytes::len)
        });
        let others = reads.iter().map(|reads| 2 * reads.size_bytes());
        let note = receipt.as_ref().map_or(0, |receipt| receipt.note.len());
        256 + note + written.chain(others).sum::<usize>()
    }
}

/// The changes of a part, with as many documents as fit.
pub(super) fn changes_of(effects: &Effects) -> Vec<Change> {
    let (mut changes, mut room) = (Vec::new(), KEPT_BYTES);
    for (database, effects) in effects {
        changes.extend(effects.iter().map(|effect| Change::of(*database, effect, &mut room)));
    }
    changes
}
