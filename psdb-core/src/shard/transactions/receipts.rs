//! Receipts: the outcomes of transactions that have an idempotency key.
//!
//! ```text
//! tree receipts         key, 8 bytes  ─▶ frame: the note; none if the key can never commit
//! tree receipts/ages    time, key     ─▶ nothing
//! tree receipts/of/ID   key           ─▶ the note, if it belongs to this database
//! tree receipts/facts   "lost", "lag" ─▶ see [`LOST`] and [`LAG`]; from level 5 on
//! ```
//! Each new receipt removes up to two old ones, so no timer is needed. From level 5 on, the jumps
//! of the clock that the log has make no receipt older. The log lacks those while the shard was
//! stopped, so a receipt is also at most [`MAX_STEP_MILLIS`] younger than the one before it.
//!
//! The note of a write to a database can have one of its documents. So from level 5 on, `receipts`
//! only names the database ([`DatabaseNote`]), and the note goes when the database is closed.

use std::ops::Bound;

use bytes::Bytes;

use crate::codec::frame;
use crate::protocol::DatabaseNote;
use crate::raft::StateError;
use crate::shard::persistence::damaged;
use crate::storage::{Direction, Snapshot, Store};
use crate::types::{DatabaseId, Feature, Timestamp};

const RECEIPTS: &[u8] = b"receipts";
const AGES: &[u8] = b"receipts/ages";
const FACTS: &[u8] = b"receipts/facts";
/// This key exists once a receipt was removed.
const LOST: &[u8] = b"lost";
/// This key has the milliseconds by which the times of new receipts are behind the clock.
const LAG: &[u8] = b"lag";
/// A longer time between two receipts counts only as this long.
const MAX_STEP_MILLIS: u64 = 10 * 60_000;
/// How long a receipt is kept: the hour that is promised, and one more for clocks that differ.
const KEPT_MILLIS: u64 = 2 * 3_600_000;

/// What a shard knows of an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Known {
    Nothing,
    /// No transaction can commit under it.
    Aborted,
    /// A transaction is committed under it, with this note.
    Committed(Bytes),
}

/// What a shard knows of an idempotency key. The note is empty if its database was closed.
pub(in crate::shard) fn known_name(trees: &Snapshot, name: u64) -> Result<Known, StateError> {
    let name = name.to_be_bytes();
    let known = decode(trees.get(RECEIPTS, &name)?)?;
    let Some(database) = known.database() else { return Ok(known) };
    Ok(Known::Committed(trees.get(&tree_of(database), &name)?.unwrap_or_default()))
}

/// Whether the shard has removed a receipt because of its age.
pub(in crate::shard) fn has_forgotten_names(trees: &Snapshot) -> Result<bool, StateError> {
    Ok(trees.get(FACTS, LOST)?.is_some())
}

/// As [`known_name`], but a note that belongs to a database is not read.
pub(super) fn get(trees: &Store, name: u64) -> Result<Known, StateError> {
    decode(trees.get(RECEIPTS, &name.to_be_bytes())?)
}

/// Stores the outcome of an idempotency key that has none.
pub(super) fn put(
    trees: &mut Store,
    name: u64,
    note: Option<&Bytes>,
    (now, level): (Timestamp, u32),
) -> Result<(), StateError> {
    let has_facts = Feature::DatabaseReceipts.exists_at(level);
    let now = if has_facts { steady_time(trees, now)? } else { now };
    let limit = now.0.saturating_sub(KEPT_MILLIS).to_be_bytes();
    let oldest = trees.snapshot().iter(AGES).take(2).collect::<Result<Vec<_>, _>>()?;
    for (key, _) in oldest.iter().filter(|(key, _)| key[..] < limit[..]) {
        let old = key.get(limit.len()..).unwrap_or_default();
        if let Some(database) = decode(trees.get(RECEIPTS, old)?)?.database() {
            trees.remove(&tree_of(database), old)?;
        }
        trees.remove(AGES, key)?;
        trees.remove(RECEIPTS, old)?;
        if has_facts && trees.get(FACTS, LOST)?.is_none() {
            trees.insert(FACTS, LOST, &[])?;
        }
    }

    trees.insert(RECEIPTS, &name.to_be_bytes(), &frame::encode(&note))?;
    trees.insert(AGES, &[now.0.to_be_bytes(), name.to_be_bytes()].concat(), &[])?;
    Ok(())
}

/// The time of a new receipt: that of the clock, without its jumps.
fn steady_time(trees: &mut Store, now: Timestamp) -> Result<Timestamp, StateError> {
    let ages = trees.snapshot();
    let last = ages.range(AGES, Bound::Unbounded, Bound::Unbounded, Direction::Descending).next();
    drop(ages);
    let Some((key, _)) = last.transpose()? else { return Ok(now) };
    let newest = number(&key)?;

    // A lag wraps around if the clock was set back.
    let shown = now.0.wrapping_sub(lag(trees)?);
    if shown.abs_diff(newest) <= MAX_STEP_MILLIS {
        return Ok(Timestamp(shown));
    }
    let steady = shown.clamp(newest, newest.saturating_add(MAX_STEP_MILLIS));
    trees.insert(FACTS, LAG, &now.0.wrapping_sub(steady).to_be_bytes())?;
    Ok(Timestamp(steady))
}

/// Leaves a jump of the clock out of the times of later receipts.
pub(in crate::shard) fn skip_time(trees: &mut Store, millis: u64) -> Result<(), StateError> {
    if trees.entries(AGES) > 0 {
        let lag = lag(trees)?.wrapping_add(millis);
        trees.insert(FACTS, LAG, &lag.to_be_bytes())?;
    }
    Ok(())
}

fn lag(trees: &Store) -> Result<u64, StateError> {
    trees.get(FACTS, LAG)?.map_or(Ok(0), |lag| number(&lag))
}

/// The number with which a key or a value begins.
fn number(bytes: &[u8]) -> Result<u64, StateError> {
    let number = bytes.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    number.ok_or_else(|| damaged("a time of the receipts is too short".to_owned()))
}

/// Stores the commit of an idempotency key that has no outcome. The note is kept only if its
/// database `is_open`.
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

/// Reads the value of an idempotency key in the tree of receipts.
fn decode(value: Option<Bytes>) -> Result<Known, StateError> {
    let Some(value) = value else { return Ok(Known::Nothing) };
    let note: Option<Bytes> = frame::decode(&value).map_err(|error| damaged(error.to_string()))?;
    Ok(note.map_or(Known::Aborted, Known::Committed))
}
