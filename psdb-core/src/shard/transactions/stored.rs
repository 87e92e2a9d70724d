//! The tree that keeps the transactions of a shard over a checkpoint.
//!
//! ```text
//! tree transactions   "c", id ─▶ frame: the other shards     committed here, maybe not there
//!                     "f"     ─▶ frame: the floor
//!                     "o", id ─▶ frame: its place in feeds   only if one is on
//!                     "v"     ─▶ frame: the votes on what is applied   from level 6 on
//!                     "p", n  ─▶ frame: the n-th intent      n: 4 bytes, id: 16, big-endian
//! ```
//! A shard that has never had a transaction over several shards has no such tree.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::Transactions;
use super::intent::{Intent, StoredIntent};
use crate::codec::digest::Hasher;
use crate::codec::{EncodedDocument, frame};
use crate::format;
use crate::protocol::{Reads, TransactionId};
use crate::raft::StateError;
use crate::shard::database::Effect;
use crate::shard::persistence::{damaged, documents_tree};
use crate::storage::{Snapshot, Store};
use crate::types::{DatabaseId, DocumentId, LogIndex, PlantedBug, ShardId, is_planted};

const TREE: &[u8] = b"transactions";

/// The writes of a transaction that a shard has prepared and not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreparedWrites {
    /// The attempt.
    pub id: TransactionId,
    /// The other shards. It is committed if each of them has it prepared or committed.
    pub participants: Vec<ShardId>,
    /// Each document in its stored form; `None` deletes it.
    pub writes: Vec<(DatabaseId, DocumentId, Option<Bytes>)>,
}

/// The prepared transactions in the trees of a shard.
///
/// # Errors
///
/// [`StateError`] if the trees are damaged.
pub fn prepared_writes(trees: &Snapshot) -> Result<Vec<PreparedWrites>, StateError> {
    let shown = |intent: &Arc<Intent>| PreparedWrites {
        id: intent.stored.id,
        participants: intent.stored.others.iter().map(|(shard, _)| *shard).collect(),
        writes: intent.stored.writes.clone(),
    };
    Ok(Transactions::open(trees)?.intents.iter().map(shown).collect())
}

/// The transactions that a shard has applied, and that other shards may still have prepared.
///
/// # Errors
///
/// [`StateError`] if the trees are damaged.
pub fn committed_transactions(trees: &Snapshot) -> Result<Vec<TransactionId>, StateError> {
    Ok(Transactions::open(trees)?.committed.into_keys().collect())
}

impl Transactions {
    pub(in crate::shard) fn open(trees: &Snapshot) -> Result<Transactions, StateError> {
        let mut all = Transactions::default();
        for entry in trees.iter(TREE) {
            let (key, value) = entry?;
            match key.split_first() {
                Some((b'c', id)) if let Ok(id) = id.try_into() => {
                    all.committed.insert(TransactionId::from_be_bytes(id), decode(&value)?);
                }
                Some((b'o', id)) if let Ok(id) = id.try_into() => {
                    let order = decoded(format::FEED_ORDER.decode(&value))?;
                    all.orders.insert(TransactionId::from_be_bytes(id), order);
                }
                Some((b'f', [])) => all.floor = decode(&value)?,
                Some((b'v', [])) => all.needs = Arc::new(decode(&value)?),
                Some((b'p', _)) => {
                    let intent = with_documents(trees, decoded(format::INTENT.decode(&value))?)?;
                    Arc::make_mut(&mut all.intents).push(Arc::new(intent));
                }
                _ => return Err(damaged(format!("a transaction has the key {key:02x?}"))),
            }
        }
        Ok(all)
    }

    pub(in crate::shard) fn flush(
        &mut self,
        trees: &mut Store,
        level: u32,
    ) -> Result<(), StateError> {
        if !std::mem::take(&mut self.is_changed) {
            return Ok(());
        }
        trees.remove_tree(TREE)?;
        for (id, order) in &self.orders {
            trees.insert(
                TREE,
                &[&b"o"[..], &id.to_be_bytes()].concat(),
                &format::FEED_ORDER.encode(level, order),
            )?;
        }
        for (id, others) in &self.committed {
            trees.insert(TREE, &[&b"c"[..], &id.to_be_bytes()].concat(), &frame::encode(others))?;
        }
        if self.floor > LogIndex(0) {
            trees.insert(TREE, b"f", &frame::encode(&self.floor))?;
        }
        if !self.needs.is_empty() {
            trees.insert(TREE, b"v", &frame::encode(&*self.needs))?;
        }
        let intents = self.intents.iter().filter(|_| !is_planted(PlantedBug::RecordsNotStored));
        for (n, intent) in (0_u32..).zip(intents) {
            let key = [&b"p"[..], &n.to_be_bytes()].concat();
            trees.insert(TREE, &key, &format::INTENT.encode(level, &intent.stored))?;
        }
        Ok(())
    }

    pub(in crate::shard) fn hash_into(&self, hasher: &mut Hasher) {
        let prepared = self.intents.iter().map(|intent| &intent.stored.id);
        for id in prepared.chain(self.committed.keys()).chain(self.orders.keys()) {
            hasher.bytes(&id.to_be_bytes());
        }
        if self.floor > LogIndex(0) {
            hasher.number(self.floor.0);
        }
    }
}

/// An intent with the documents that it replaces. They are locked, so they are as they were.
fn with_documents(trees: &Snapshot, stored: StoredIntent) -> Result<Intent, StateError> {
    if stored.reads.iter().any(Reads::lacks_stemmer) {
        return Err(StateError::NoStemmers);
    }
    let document = |bytes: Option<Bytes>| {
        let document = bytes.map(EncodedDocument::from_stored).transpose();
        document.map_err(|error| damaged(error.to_string()))
    };
    let mut effects = Vec::new();
    for writes in stored.writes.chunk_by(|a, b| a.0 == b.0) {
        let tree = documents_tree(writes[0].0);
        let effect = |(_, id, after): &(_, DocumentId, Option<Bytes>)| {
            let before = document(trees.get(&tree, id.as_str().as_bytes())?)?;
            Ok(Effect { id: id.clone(), before, after: document(after.clone())? })
        };
        effects.push((writes[0].0, writes.iter().map(effect).collect::<Result<_, StateError>>()?));
    }
    Ok(Intent::new(stored, &effects))
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, StateError> {
    decoded(frame::decode(value))
}

fn decoded<T>(result: Result<T, frame::FrameError>) -> Result<T, StateError> {
    result.map_err(|error| damaged(error.to_string()))
}
