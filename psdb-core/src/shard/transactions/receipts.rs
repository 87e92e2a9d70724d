//! Receipts: the outcomes of transactions that have a name.
//!
//! ```text
//! tree receipts        name, 8 bytes ─▶ frame: the note; none if the name can never commit
//! tree receipts/ages   time, name    ─▶ nothing
//! ```
//! Each new receipt removes up to two old ones, so no timer is needed.

use bytes::Bytes;

use crate::codec::frame;
use crate::raft::StateError;
use crate::shard::persistence::damaged;
use crate::storage::Store;
use crate::types::Timestamp;

pub(super) const RECEIPTS: &[u8] = b"receipts";
const AGES: &[u8] = b"receipts/ages";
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

/// Reads the value of a name in the tree of receipts.
pub(super) fn decode(value: Option<Bytes>) -> Result<Known, StateError> {
    let Some(value) = value else { return Ok(Known::Nothing) };
    let note: Option<Bytes> = frame::decode(&value).map_err(|error| damaged(error.to_string()))?;
    Ok(note.map_or(Known::Aborted, Known::Committed))
}

pub(super) fn get(trees: &Store, name: u64) -> Result<Known, StateError> {
    decode(trees.get(RECEIPTS, &name.to_be_bytes())?)
}

/// Stores the outcome of a name that has none.
pub(super) fn put(
    trees: &mut Store,
    name: u64,
    note: Option<&Bytes>,
    now: Timestamp,
) -> Result<(), StateError> {
    let limit = now.0.saturating_sub(KEPT_MILLIS).to_be_bytes();
    let oldest = trees.snapshot().iter(AGES).take(2).collect::<Result<Vec<_>, _>>()?;
    for (key, _) in oldest.iter().filter(|(key, _)| key[..] < limit[..]) {
        trees.remove(AGES, key)?;
        trees.remove(RECEIPTS, key.get(limit.len()..).unwrap_or_default())?;
    }

    trees.insert(RECEIPTS, &name.to_be_bytes(), &frame::encode(&note))?;
    trees.insert(AGES, &[now.0.to_be_bytes(), name.to_be_bytes()].concat(), &[])?;
    Ok(())
}
