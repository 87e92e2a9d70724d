//! Compares a feed with the answers that its writers got.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::{Event, Kind, Reading, Violation};
use crate::testing::serializability::End;

/// A plain write, or one attempt of a transaction. `N` names a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write<K, N> {
    /// What it does if it is applied.
    pub effects: Vec<Effect<K, N>>,
    /// What its client was told.
    pub end: End,
}

/// What a write does to one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect<K, N> {
    /// The key gets this value, which no other write stores there.
    Stores(K, N),
    /// The key is removed while it has this value. Other writes may try the same.
    Removes(K, N),
}

/// Checks that the feed has each acknowledged write and no refused one, and all or nothing of each
/// other write. A write is in one batch, unless a clear lies between its parts.
///
/// The reader has no filter, began before the writes, and has read to the end. `name` returns what
/// writers know of a value, such as a number in the document. Events of other writes are allowed.
///
/// # Errors
///
/// The first violation: [`Kind::Missing`], [`Kind::Unexpected`], [`Kind::Torn`], or
/// [`Kind::Duplicate`] for a write that was applied twice.
pub fn check_writes<K: Ord + Clone + Debug, V, N: Ord + Debug>(
    reading: &Reading<K, V>,
    writes: &[Write<K, N>],
    name: impl Fn(&V) -> N,
) -> Result<(), Violation> {
    // For each effect: how many clears came before it, and its batch.
    let mut places = BTreeMap::new();
    let mut clears = 0_usize;
    for (batch, events) in reading.batches.iter().enumerate() {
        for event in events {
            let effect = match event {
                Event::Change { key, after: Some(new), .. } => {
                    Effect::Stores(key.clone(), name(new))
                }
                Event::Change { key, before: Some(old), .. } => {
                    Effect::Removes(key.clone(), name(old))
                }
                Event::Change { .. } => continue,
                Event::Clear => {
                    clears += 1;
                    continue;
                }
            };
            if places.contains_key(&effect) {
                return Kind::Duplicate.because(format!("{effect:?} happened twice"));
            }
            places.insert(effect, (clears, batch));
        }
    }

    for write in writes {
        // A removal proves nothing, since it may be that of another write.
        let is_proof =
            |effect| matches!(effect, &Effect::Stores(..)) && places.contains_key(effect);
        match (write.end, write.effects.iter().any(is_proof)) {
            (End::Aborted, true) => return Kind::Unexpected.because(format!("{write:?} arrived")),
            (End::Committed, _) | (_, true) => {}
            _ => continue,
        }

        let mut found: Vec<_> = write.effects.iter().filter_map(|it| places.get(it)).collect();
        if let Some(effect) = write.effects.iter().find(|effect| !places.contains_key(effect)) {
            let kind = if found.is_empty() { Kind::Missing } else { Kind::Torn };
            return kind.because(format!("no event has {effect:?} of {write:?}"));
        }
        found.sort_unstable();
        found.dedup();
        if let Some([(_, first), (_, second)]) = found.windows(2).find(|it| it[0].0 == it[1].0) {
            return Kind::Torn.because(format!("{write:?} is in batches {first} and {second}"));
        }
    }
    Ok(())
}
