//! Receipts: the outcomes of transactions that have a name.
//!
//! ```text
//! tree receipts         name, 8 bytes ─▶ frame: the note; none if the name can never commit
//! tree receipts/ages    time, name    ─▶ nothing
//! tree receipts/of/ID   name          ─▶ the note, if it belongs to this database
//! tree receipts/lost    nothing       ─▶ nothing; from level 5 on, once a receipt was removed
//! ```
//! Each new receipt removes up to two old ones, so no timer is needed.
//!
//! The note of a write to a database can have one of its documents. So from level 5 on, `receipts`
//! only names the database ([`DatabaseNote`]), and the note goes when the database is closed.

use bytes::Bytes;

use crate::codec::frame;
use crate::protocol::DatabaseNote;
use crate::raft::StateError;
use crate::shard::persistence::damaged;
use crate::storage::{Snapshot, Store};
use crate::types::{DatabaseId, Feature, Timestamp};

const RECEIPTS: &[u8] = b"receipts";
const AGES: &[u8] = b"receipts/ages";
const LOST: &[u8] = b"receipts/lost";
/// How long a receipt is kept: the hour that is promised, and one more for clocks that differ.
const KEPT_MILLIS: u64 = 2 * 3_600_000;

/// What a shard knows of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    Nothing,
    /// No transaction can commit under it.
    Aborted,
    /// A transaction is committed under it, with this note.
    Committed(Bytes),
}

/// What a shard knows of a name. The note is empty if its database was closed.
pub(in crate::shard) fn known_name(trees: &Snapshot, name: u64) -> Result<Known, StateError> {
    let name = name.to_be_bytes();
    let known = decode(trees.get(RECEIPTS, &name)?)?;
    let Some(database) = known.database() else { return Ok(known) };
    Ok(Known::Committed(trees.get(&tree_of(database), &name)?.unwrap_or_default()))
}

/// Whether the shard has removed a receipt because of its age.
pub(in crate::shard) fn has_forgotten_names(trees: &Snapshot) -> Result<bool, StateError> {
    Ok(trees.get(LOST, &[])?.is_some())
}

/// As [`known_name`], but a note that belongs to a database is not read.
pub(super) fn get(trees: &Store, name: u64) -> Result<Known, StateError> {
    decode(trees.get(RECEIPTS, &name.to_be_bytes())?)
}

/// Stores the outcome of a name that has none.
pub(super) fn put(
    trees: &mut Store,
    name: u64,
    note: Option<&Bytes>,
    (now, level): (Timestamp, u32),
) -> Result<(), StateError> {
    let limit = now.0.saturating_sub(KEPT_MILLIS).to_be_bytes();
    let oldest = trees.snapshot().iter(AGES).take(2).collect::<Result<Vec<_>, _>>()?;
    for (key, _) in oldest.iter().filter(|(key, _)| key[..] < limit[..]) {
        let old = key.get(limit.len()..).unwrap_or_default();
        if let Some(database) = decode(trees.get(RECEIPTS, old)?)?.database() {
            trees.remove(&tree_of(database), old)?;
        }
        trees.remove(AGES, key)?;
        trees.remove(RECEIPTS, old)?;
        if Feature::DatabaseReceipts.exists_at(level) && trees.get(LOST, &[])?.is_none() {
            trees.insert(LOST, &[], &[])?;
        }
    }

    trees.insert(RECEIPTS, &name.to_be_bytes(), &frame::encode(&note))?;
    trees.insert(AGES, &[now.0.to_be_bytes(), name.to_be_bytes()].concat(), &[])?;
    Ok(())
}

/// Stores the commit of a name that has no outcome. The note is kept only if its database
/// `is_open`.
pub(super) fn put_in_database(
    trees: &mut Store,
    name: u64,
    (DatabaseNote { database, note }, is_open): (DatabaseNote, bool),
    time_and_level: (Timestamp, u32),
) -> Result<(), StateError> {
    put(
        trees,
        name,
        Some(&DatabaseNote { database, note: Bytes::new() }.encode()),
        time_and_level,
    )?;
    if is_open {
        trees.insert(&tree_of(database), &name.to_be_bytes(), &note)?;
    }
    Ok(())
}

/// Removes the notes that belong to a database.
pub(in crate::shard) fn drop_notes(
    trees: &mut Store,
    database: DatabaseId,
) -> Result<(), StateError> {
    Ok(trees.drop_tree(&tree_of(database))?)
}

impl Known {
    /// The database that has the note.
    fn database(&self) -> Option<DatabaseId> {
        let Known::Committed(note) = self else { return None };
        DatabaseNote::decode(note).map(|note| note.database)
    }
}

fn tree_of(database: DatabaseId) -> Vec<u8> {
    format!("receipts/of/{}", database.0).into_bytes()
}

/// Reads the value of a name in the tree of receipts.
fn decode(value: Option<Bytes>) -> Result<Known, StateError> {
    let Some(value) = value else { return Ok(Known::Nothing) };
    let note: Option<Bytes> = frame::decode(&value).map_err(|error| damaged(error.to_string()))?;
    Ok(note.map_or(Known::Aborted, Known::Committed))
}
